//! What a link must respect after this site was restored: the target has seen a time that this site has forgotten.

use feed::LostSpan;
use object_records::name::REMOVED_KEPT_DAYS;
use object_records::version::Version;
use types::UnixMillis;

use super::inspect::HeadAnswer;
use super::{OpenLink, SendError, SendReason};

/// A day is the allowance for the clocks.
const PROVABLE_AGE_MAX_MS: u64 = (REMOVED_KEPT_DAYS - 1) * 24 * 3600 * 1000;
/// The machine that dated a version may lag behind the one that dated the backup.
const MACHINE_SKEW_MS: u64 = 60_000;
/// A target states its dates in whole seconds.
const HEADER_ROUNDING_MS: u64 = 2_000;

const NEWER_AT_TARGET: &str = "the target's object was written after the backup that this site was restored from, and may be \
    the only copy, so it was kept. Copy it here with `undercroft mirror`, or overwrite it with `undercroft replicate \
    resync --revive`";

/// Why this site lacks a version that it has once sent, and whose removal it does not remember.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AbsenceCause {
    /// A restore has undone its write.
    Restore,
    /// It is older than the backup, which would hold it if it had not been deleted.
    Deletion,
    /// The record of its deletion may have expired.
    Unknown,
}

/// Explains the absence of a version of this `date`. The `spans` are in their order.
pub(super) fn absence_cause(spans: &[LostSpan], date: UnixMillis, now: UnixMillis) -> AbsenceCause {
    let provable_since = |since: UnixMillis| match now.0.saturating_sub(since.0) {
        0..=PROVABLE_AGE_MAX_MS => AbsenceCause::Restore,
        _ => AbsenceCause::Unknown,
    };
    for (index, span) in spans.iter().enumerate().rev() {
        // The last span has no end, because a wrong clock may have dated the restore.
        let is_last = index + 1 == spans.len();
        let is_before_end = is_last || date.0 <= span.until_ms.0 + MACHINE_SKEW_MS;
        match span.from_ms {
            _ if !is_before_end => {}
            None => return provable_since(date),
            // It can have been fetched and deleted only since the restore.
            Some(from) if date.0 + MACHINE_SKEW_MS >= from.0 => {
                return provable_since(span.until_ms.max(date));
            }
            Some(_) => {}
        }
    }
    if spans.is_empty() { provable_since(date) } else { AbsenceCause::Deletion }
}

/// Whether an object that the target stored at `written_at` may be a forgotten successor of the version of this `date`.
fn is_forgotten_successor(spans: &[LostSpan], date: UnixMillis, written_at: UnixMillis) -> bool {
    spans.iter().filter(|span| date <= span.until_ms).any(|span| {
        let from = span.from_ms.unwrap_or(date);
        written_at.0 + HEADER_ROUNDING_MS >= from.0
            && written_at.0 <= span.until_ms.0 + HEADER_ROUNDING_MS
    })
}

impl OpenLink {
    /// Refuses to send a version from before a restore over an object that the target has got since the backup. A target
    /// without our ids has one current object for a key, so the old version or marker would take its place.
    ///
    /// Returns the reason under which the delivery goes on.
    pub(super) async fn spare_forgotten_write(
        &self,
        key: &str,
        version: &Version,
        reason: SendReason,
    ) -> Result<SendReason, SendError> {
        let date = version.last_modified();
        if self.keeps_ids() || self.lost_spans.iter().all(|span| date > span.until_ms) {
            return Ok(reason);
        }
        let HeadAnswer::Object(stored) = self.look_for(key, version).await? else {
            return Ok(reason);
        };
        // An object without a date may be of any time.
        let is_successor = stored
            .written_at(self.clock.now())
            .is_none_or(|at| is_forgotten_successor(&self.lost_spans, date, at));
        if !is_successor {
            return Ok(reason);
        }
        let is_equal = version.object().is_some_and(|object| {
            stored.matches_bytes(object) == Some(true) && stored.has_headers(&object.headers)
        });
        match reason {
            _ if !is_equal => Err(SendError::Impossible(NEWER_AT_TARGET)),
            // An upload would give the object a new date, and the key's next old version would then replace it.
            SendReason::Created => Ok(SendReason::Scanned { revives: false }),
            SendReason::Changed | SendReason::Scanned { .. } => Ok(reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Revision;

    use super::*;

    fn day(number: u64) -> UnixMillis {
        UnixMillis(number * 24 * 3600 * 1000)
    }

    fn span(from: Option<u64>, until: u64) -> LostSpan {
        LostSpan { kept: Revision(1), from_ms: from.map(day), until_ms: day(until) }
    }

    #[test]
    fn only_a_version_of_a_lost_time_is_fetched() {
        use AbsenceCause::{Deletion, Restore, Unknown};
        let twice = [span(Some(10), 12), span(Some(20), 300)];
        for (spans, date, now, cause) in [
            (&twice[..], 9, 301, Deletion),
            (&twice, 15, 301, Deletion),
            (&twice, 21, 301, Restore),
            (&twice, 21, 500, Unknown),
            (&twice, 11, 100, Restore),
            (&twice, 11, 301, Unknown),
            (&[span(Some(10), 0)], 11, 12, Restore),
            (&[span(None, 12)], 5, 13, Restore),
            (&[span(None, 300)], 5, 301, Unknown),
            (&[span(None, 12), span(Some(20), 22)], 15, 23, Deletion),
            (&[], 5, 13, Restore),
        ] {
            assert_eq!(absence_cause(spans, day(date), day(now)), cause, "day {date} on day {now}");
        }
    }

    #[test]
    fn an_old_version_yields_only_to_a_write_of_a_lost_time() {
        let yields = |from, date, written| {
            is_forgotten_successor(&[span(from, 20)], day(date), day(written))
        };
        assert!(yields(Some(10), 5, 15) && yields(None, 5, 8));
        assert!(!yields(Some(10), 5, 8), "the backup knows that write");
        assert!(!yields(Some(10), 5, 21), "this site has sent it since the restore");
        assert!(!yields(Some(10), 21, 15), "a client has written the version since the restore");
    }
}
