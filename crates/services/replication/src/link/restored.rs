//! What a link must respect after this site was restored: the target has seen a time that this site has forgotten.

use feed::LostSpan;
use object_records::name::REMOVED_KEPT_DAYS;
use object_records::version::Version;
use types::UnixMillis;

use super::OpenLink;
use crate::fault::{SendError, SendRefusal};
use crate::store::HeadAnswer;
use crate::task::TaskKind;

/// A day is the allowance for the clocks.
const PROVABLE_AGE_MAX_MS: u64 = (REMOVED_KEPT_DAYS - 1) * 24 * 3600 * 1000;
/// The machine that dated a version may lag behind the one that dated the backup.
const MACHINE_SKEW_MS: u64 = 60_000;
/// A target states its dates in whole seconds.
const HEADER_ROUNDING_MS: u64 = 2_000;

/// Whether a version of this `date` lies in a time that a restore has undone. The `spans` are in their order.
pub(super) fn lost_span_of(spans: &[LostSpan], date: UnixMillis) -> Option<&LostSpan> {
    let is_within = |(index, span): &(usize, &LostSpan)| {
        // The last span has no end, because a wrong clock may have dated the restore.
        let is_last = index + 1 == spans.len();
        let is_before_end = is_last || date.0 <= span.until_ms.0 + MACHINE_SKEW_MS;
        is_before_end && span.from_ms.is_none_or(|from| date.0 + MACHINE_SKEW_MS >= from.0)
    };
    spans.iter().enumerate().rfind(is_within).map(|(_, span)| span)
}

/// As [`lost_span_of`], but no span outlasts its restore. Other writers may share the target.
pub(super) fn was_undone(spans: &[LostSpan], date: UnixMillis) -> bool {
    lost_span_of(spans, date).is_some_and(|span| date.0 <= span.until_ms.0 + MACHINE_SKEW_MS)
}

/// Whether this site would still have the record of deleting a version of this `date` from a bucket that was `created`
/// then. Only that record tells a deleted version from a lost one: an import or a long upload has an old date too.
pub(super) fn would_remember_removal(
    spans: &[LostSpan],
    date: UnixMillis,
    created: UnixMillis,
    now: UnixMillis,
) -> bool {
    // A version of a lost time can have been fetched and deleted only since that restore.
    let span = lost_span_of(spans, date).filter(|span| span.from_ms.is_some());
    let earliest = span.map_or(date, |span| span.until_ms.max(date)).max(created);
    now.0.saturating_sub(earliest.0) <= PROVABLE_AGE_MAX_MS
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
        reason: TaskKind,
    ) -> Result<TaskKind, SendError> {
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
            stored.content().matches(object) == Some(true) && stored.has_headers(&object.headers)
        });
        match reason {
            _ if !is_equal => Err(SendRefusal::NewerAtTarget.into()),
            // An upload would give the object a new date, and the key's next old version would then replace it.
            TaskKind::Created => Ok(TaskKind::Scanned),
            _ => Ok(reason),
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
    fn only_a_record_that_would_still_exist_proves_that_a_version_was_not_deleted() {
        let twice = [span(Some(10), 12), span(Some(20), 300)];
        for (spans, date, created, now, is_proven) in [
            (&twice[..], 9, 0, 301, false),
            (&twice, 15, 0, 301, false),
            (&twice, 21, 0, 301, true),
            (&twice, 21, 0, 500, false),
            (&twice, 11, 0, 100, true),
            (&twice, 11, 0, 301, false),
            (&[span(Some(10), 0)], 11, 0, 12, true),
            (&[span(Some(10), 12)], 5, 0, 13, true),
            (&[span(Some(400), 402)], 5, 390, 403, true),
            (&[span(None, 12)], 5, 0, 13, true),
            (&[span(None, 300)], 5, 0, 301, false),
            (&[], 5, 0, 13, true),
        ] {
            let found = would_remember_removal(spans, day(date), day(created), day(now));
            assert_eq!(found, is_proven, "day {date} on day {now}");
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
