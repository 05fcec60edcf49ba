//! The round trips to other machines, as the census measures them once a second.
//!
//! They lengthen timeouts and decide how much work overlaps. Safety never depends on them.

use std::collections::BTreeMap;
use std::time::Duration;

use ::types::NodeId;
use parking_lot::Mutex;

use super::types::StoredMembership;

/// From this round trip on, messages overlap. On a faster line, waiting costs little and makes larger batches.
pub(super) const FAR: Duration = Duration::from_millis(20);
/// The estimate is the least of this many samples, so that a handshake or a pause of the peer does not count.
const SAMPLES: usize = 3;
/// A machine that has not answered for this long loses its estimate.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// The estimates of one process. A machine with too few samples counts as near, and so does this one.
#[derive(Default)]
pub(super) struct RoundTrips(Mutex<BTreeMap<NodeId, Samples>>);

#[derive(Default)]
struct Samples {
    /// The newest comes first.
    recent: [Duration; SAMPLES],
    answered_at: Duration,
}

impl Samples {
    fn estimate(&self) -> Duration {
        self.recent.into_iter().min().unwrap_or_default()
    }
}

impl RoundTrips {
    /// Records one exchange. Times are on the monotonic clock.
    pub(super) fn record(&self, node: NodeId, asked_at: Duration, answered_at: Duration) {
        let mut nodes = self.0.lock();
        nodes.retain(|_, samples| answered_at < samples.answered_at + FORGET_AFTER);
        let samples = nodes.entry(node).or_default();
        samples.recent.rotate_right(1);
        samples.recent[0] = answered_at.saturating_sub(asked_at);
        samples.answered_at = answered_at;
    }

    pub(super) fn to(&self, node: NodeId) -> Duration {
        self.0.lock().get(&node).map(Samples::estimate).unwrap_or_default()
    }

    pub(super) fn longest(&self) -> Duration {
        self.0.lock().values().map(Samples::estimate).max().unwrap_or_default()
    }

    /// The time within which the nearest majority of the voters answers.
    pub(super) fn to_majority(&self, membership: &StoredMembership) -> Duration {
        let nodes = membership.voter_ids().filter_map(|id| membership.get_node(&id));
        let mut times: Vec<Duration> = nodes.map(|at| self.to(at.node)).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_counts() {
        let trips = RoundTrips::default();
        let node = NodeId::new(2);
        let after = |millis| {
            trips.record(node, Duration::ZERO, Duration::from_millis(millis));
            trips.to(node).as_millis()
        };
        assert_eq!([2000, 500, 510, 4000, 520].map(after), [0, 0, 500, 500, 510]);
        assert_eq!(trips.longest(), Duration::from_millis(510));
        trips.record(NodeId::new(3), 2 * FORGET_AFTER, 2 * FORGET_AFTER);
        assert_eq!(trips.longest(), Duration::ZERO);
    }
}
