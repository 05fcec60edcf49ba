//! Measures the age of a queue's messages on the sweeper's monotonic clock.
//!
//! A timestamp alone expires nothing, because the wall clock may be wrong here or on the machine that took the message. So
//! a message also waits until this process has known it for its whole retention.
//!
//! That rule alone would let weekly restarts keep messages without end. So those that are older than this process also
//! expire by their timestamps, with a margin for the largest error that [`runtime::Clock::certain`] accepts.

use std::collections::VecDeque;
use std::time::Duration;

use runtime::AHEAD_MAX;
use types::Revision;

/// The least time for which the sweeper knows a message before it trusts the timestamp.
const INHERITED_WAIT: Duration = Duration::from_secs(3600);
/// Bounds the memory of a queue. A message expires later by at most this fraction of its retention.
const SIGHTINGS_PER_RETENTION: u32 = 256;

/// The readings of one queue's counter. The default is for a queue that is younger than the sweeper.
#[derive(Default)]
pub(super) struct Sightings {
    /// Oldest first.
    recent: VecDeque<Sighting>,
    inherited: InheritedMessages,
}

/// All messages up to `revision` existed at the monotonic time `seen_at`.
#[derive(Clone, Copy)]
struct Sighting {
    revision: Revision,
    seen_at: Duration,
}

/// The messages that arrived before the sweeper began.
#[derive(Clone, Copy, Default)]
enum InheritedMessages {
    #[default]
    None,
    Unread,
    UpTo(Sighting),
}

/// The messages that have expired. They meet both conditions.
#[derive(Clone, Copy)]
pub(super) struct ExpiryBound {
    /// They were stored up to this revision.
    pub(super) last: Revision,
    /// Their timestamps are older than this.
    pub(super) stamped_age: Duration,
}

impl Sightings {
    /// For a queue that existed when the sweeper began.
    pub(super) fn of_older_queue() -> Self {
        Self { recent: VecDeque::new(), inherited: InheritedMessages::Unread }
    }

    /// Adds a reading of the counter, and forgets those that a later one has made needless.
    pub(super) fn note(&mut self, revision: Revision, now: Duration, retention: Duration) {
        let sighting = Sighting { revision, seen_at: now };
        if matches!(self.inherited, InheritedMessages::Unread) {
            self.inherited = InheritedMessages::UpTo(sighting);
        }
        let pause = retention / SIGHTINGS_PER_RETENTION;
        let is_news = |last: &Sighting| last.revision != revision && last.seen_at + pause <= now;
        if self.recent.back().is_none_or(is_news) {
            self.recent.push_back(sighting);
        }
        while self.recent.get(1).is_some_and(|next| next.seen_at + retention <= now) {
            self.recent.pop_front();
        }
    }

    /// `None` if no message has been known for long enough.
    pub(super) fn bound(&self, now: Duration, retention: Duration) -> Option<ExpiryBound> {
        match (self.recent.front(), self.inherited) {
            (Some(oldest), _) if oldest.seen_at + retention <= now => {
                Some(ExpiryBound { last: oldest.revision, stamped_age: retention })
            }
            (_, InheritedMessages::UpTo(first)) if first.seen_at + INHERITED_WAIT <= now => {
                Some(ExpiryBound { last: first.revision, stamped_age: retention + AHEAD_MAX })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_queue_takes_little_memory_and_expires_within_a_hundredth_of_its_retention() {
        let retention = Duration::from_secs(14 * 86_400);
        let mut sightings = Sightings::default();
        // Each revision is the second of its commit.
        for second in (1..3 * retention.as_secs()).step_by(30) {
            let now = Duration::from_secs(second);
            sightings.note(Revision(second), now, retention);
            assert!(sightings.recent.len() < 300);
            let last = sightings.bound(now, retention).map(|bound| bound.last.0);
            let age = Duration::from_secs(second - last.unwrap_or_default());
            assert!(last.is_none() || age >= retention);
            assert!(age < retention + retention / 100);
        }
    }
}
