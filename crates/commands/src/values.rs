//! Parsers for the values of flags that several commands share.

use std::convert::Infallible;
use std::time::Duration;

use tenancy::Secret;
use types::NodeId;

/// Accepts any text, because clap would repeat a refused secret in its error. The code that uses the value validates it.
pub fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::new(text))
}

/// Reads a node's id as it is listed, or its number in `cluster.toml`.
pub fn node_id(text: &str) -> Result<NodeId, String> {
    let number = text.parse().ok().filter(|number| *number > 0 && text.len() < 2 * NodeId::LEN);
    number
        .map(NodeId::new)
        .map_or_else(|| text.parse().map_err(|_| "no id of a node".to_owned()), Ok)
}

/// Reads `500ms`, `90s`, `30m`, `12h`, `14d` or `0`; ten years are the most.
pub fn time(text: &str) -> Result<Duration, String> {
    const MAX_SECONDS: u64 = 10 * 366 * 24 * 3600;
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    if let Some(number) = text.strip_suffix("ms").filter(|number| !number.starts_with('+')) {
        let ms = number.parse::<u32>().map_err(|_| WRONG_TIME)?;
        return Ok(Duration::from_millis(ms.into()));
    }
    let seconds = text.char_indices().next_back().and_then(|(at, unit)| {
        let unit = match unit {
            's' => 1,
            'm' => 60,
            'h' => 3600,
            'd' => 24 * 3600,
            _ => return None,
        };
        let number = text.get(..at).filter(|number| number.bytes().all(|b| b.is_ascii_digit()))?;
        number.parse::<u64>().ok()?.checked_mul(unit).filter(|seconds| *seconds <= MAX_SECONDS)
    });
    seconds.map(Duration::from_secs).ok_or_else(|| WRONG_TIME.to_owned())
}

/// The length of a shortened day.
pub fn day_length(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    let day = Some(time(text)?).filter(|day| allowed.contains(day));
    day.ok_or_else(|| "a day lasts from 100ms to 1d".to_owned())
}

const WRONG_TIME: &str = "a number with ms, s, m, h or d (up to ten years), as in 12h, or 0";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_have_ids_and_numbers() {
        assert_eq!(node_id("3"), Ok(NodeId::new(3)));
        assert_eq!(node_id("0000000000000010"), Ok(NodeId::new(16)));
        for wrong in ["", "0", "-1", "x", "10000000000000000"] {
            assert!(node_id(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn times() {
        let seconds = |text| time(text).map(|time| time.as_secs()).ok();
        for (text, expected) in
            [("0", 0), ("0s", 0), ("90s", 90), ("30m", 1800), ("12h", 43_200), ("14d", 1_209_600)]
        {
            assert_eq!(seconds(text), Some(expected), "{text}");
        }
        assert_eq!(time("1500ms"), Ok(Duration::from_millis(1500)));
        let wrong = " d 14 -1d +1d 1.5h 14D 1w 4000d 99999999999999999999s 1é d1 ms +5ms 1sms";
        for wrong in wrong.split(' ').chain(["1 d"]) {
            assert_eq!(seconds(wrong), None, "{wrong}");
        }
    }
}
