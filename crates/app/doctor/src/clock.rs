//! The clock: whether a time server corrects it, and how it compares with the last time that the server recorded.

use std::path::Path;
use std::time::Duration;

use runtime::disk::RealDisk;
use runtime::{AHEAD_MAX, Clock as _, RealClock};
use types::UnixMillis;
use types::units::TimeSpan;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Clock;

/// A time server may step the clock back by this much without a finding.
const BEHIND_MAX: Duration = Duration::from_secs(60);

pub(crate) struct ClockFacts {
    pub(crate) now: UnixMillis,
    is_synchronised: Option<bool>,
    recorded: Result<Option<UnixMillis>, String>,
}

pub(crate) async fn gather(meta: &Path, limit: TimeLimit) -> ClockFacts {
    let meta = meta.to_owned();
    let read =
        move || host::clock::remembered(&RealDisk, &meta).map_err(|error| format!("{error:#}"));
    let recorded = limit.blocking(read).await.unwrap_or(Ok(None));
    ClockFacts {
        now: RealClock::new().now(),
        is_synchronised: runtime::is_synchronised(),
        recorded,
    }
}

pub(crate) fn judge(facts: &ClockFacts, has_peers: bool) -> DoctorFinding {
    let recorded = match &facts.recorded {
        Ok(recorded) => recorded.unwrap_or(facts.now),
        Err(reason) => {
            let advice = "check the time with `date`; the next start writes the file again";
            return Clock.warning(format!("the time of the last run is unknown: {reason}"), advice);
        }
    };
    let behind = Duration::from_millis(recorded.0.saturating_sub(facts.now.0));
    let ahead = Duration::from_millis(facts.now.0.saturating_sub(recorded.0));
    let unsynchronised =
        "no time server corrects the clock; signed requests fail when it is 15 minutes off";
    let synchronise = "run a time service such as chrony or systemd-timesyncd";
    match facts.is_synchronised {
        _ if behind > BEHIND_MAX => Clock.warning(
            format!("the clock is {} behind the time that the server last recorded", TimeSpan(behind)),
            "compare `date` with the true time, and set the clock if it is wrong",
        ),
        Some(true) => Clock.ok("a time server corrects the clock"),
        _ if ahead > AHEAD_MAX => Clock.warning(
            format!("the clock is {} ahead of the time that the server last recorded, so expired data is kept", TimeSpan(ahead)),
            "set the clock or, if it is right, run `undercroft clock confirm` while the server runs",
        ),
        Some(false) if has_peers => Clock.warning(unsynchronised, synchronise),
        Some(false) => Clock.note(unsynchronised, synchronise),
        None => Clock.note("the kernel does not say whether a time server corrects the clock", synchronise),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    #[test]
    fn the_clock_is_held_against_the_time_server_and_the_record() {
        const HOUR_MS: u64 = 3_600_000;
        let at = |hours: u64| Ok(Some(UnixMillis(hours * HOUR_MS)));
        for (is_synchronised, recorded, has_peers, level, words) in [
            (Some(true), at(0), true, Level::Ok, "corrects"),
            (Some(true), at(103), false, Level::Warning, "3 hours behind"),
            (Some(false), at(0), false, Level::Warning, "4 days ahead"),
            (Some(false), at(99), false, Level::Note, "chrony"),
            (Some(false), Ok(None), true, Level::Warning, "chrony"),
            (None, at(100), true, Level::Note, "does not say"),
            (Some(true), Err("damaged".to_owned()), false, Level::Warning, "damaged"),
        ] {
            let facts = ClockFacts { now: UnixMillis(100 * HOUR_MS), is_synchronised, recorded };
            judge(&facts, has_peers).assert_is(level, words);
        }
    }
}
