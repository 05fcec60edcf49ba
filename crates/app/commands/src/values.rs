//! Parsers for the values of flags that several commands share.

use std::convert::Infallible;
use std::time::Duration;

use tenancy::Secret;
use types::units::TimeSpan;
use types::{DriveId, JoinTokenId, NodeId};

/// Accepts any text, because clap would repeat a refused secret in its error. The code that uses the value validates it.
pub fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::new(text))
}

/// Reads a node's id as it is listed, or its number in `cluster.toml`.
pub fn node_id(text: &str) -> Result<NodeId, String> {
    let number = text.parse().ok().filter(|number| *number > 0 && text.len() < 2 * NodeId::LEN);
    number.map(NodeId::new).or_else(|| text.parse().ok()).ok_or_else(|| {
        "give the machine's id: the 16 characters that `undercroft node list` shows, or its `id` in the cluster file"
            .to_owned()
    })
}

/// Reads a drive's id as it is listed.
pub fn drive_id(text: &str) -> Result<DriveId, &'static str> {
    text.parse().map_err(|_| {
        "give the drive's id, not its path: the 16 characters in the column ID of `undercroft drive list`"
    })
}

/// Reads a join token's id as it is listed.
pub fn token_id(text: &str) -> Result<JoinTokenId, &'static str> {
    text.parse()
        .map_err(|_| "give the token's id: the 16 characters that `undercroft token list` shows")
}

/// Reads a [`TimeSpan`].
pub fn time(text: &str) -> Result<Duration, String> {
    text.parse::<TimeSpan>().map(|span| span.0).map_err(|cause| cause.to_string())
}

/// As [`time`], but only zero may lack a unit: `--retain 7` must not keep a backup's data for seven seconds.
pub fn long_time(text: &str) -> Result<Duration, String> {
    let has_unit = text.contains(char::is_alphabetic);
    let time = Some(time(text)?).filter(|time| has_unit || time.is_zero());
    time.ok_or_else(|| format!("add a unit, as in {text}s, {text}m, {text}h or {text}d"))
}

/// The length of a benchmark.
pub fn run_time(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(1)..=Duration::from_secs(7 * 24 * 3600);
    let time = Some(time(text)?).filter(|time| allowed.contains(time));
    time.ok_or_else(|| "give a time from 1ms to 7d".to_owned())
}

/// The length of a shortened day.
pub fn day_length(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    let day = Some(time(text)?).filter(|day| allowed.contains(day));
    day.ok_or_else(|| "a day lasts from 100ms to 1d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_have_ids_and_numbers() {
        assert_eq!(node_id("3"), Ok(NodeId::new(3)));
        assert_eq!(node_id("0000000000000010"), Ok(NodeId::new(16)));
        for wrong in ["", "0", "-1", "x", "10000000000000000"] {
            assert!(node_id(wrong).is_err_and(|why| why.contains("node list")), "{wrong}");
        }
    }

    #[test]
    fn a_refused_id_names_the_command_that_lists_ids() {
        assert_eq!(drive_id("0000000000000010"), Ok(DriveId::new(16)));
        assert!(drive_id("/mnt/ssd1").is_err_and(|why| why.contains("drive list")));
        assert!(token_id("1").is_err_and(|why| why.contains("token list")));
    }

    #[test]
    fn long_times_need_a_unit() {
        assert_eq!(time("7"), Ok(Duration::from_secs(7)));
        assert_eq!(long_time("7"), Err("add a unit, as in 7s, 7m, 7h or 7d".to_owned()));
        assert_eq!(long_time("7s"), time("7"));
        assert_eq!(long_time("0"), Ok(Duration::ZERO));
    }

    #[test]
    fn a_benchmark_lasts_up_to_a_week() {
        let accepted = ["0s", "1ms", "3", "168h", "169h"].map(|text| run_time(text).is_ok());
        assert_eq!(accepted, [false, true, true, true, false]);
    }
}
