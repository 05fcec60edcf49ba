//! The clock that dates the end of holds. Other machines end them, so a slow clock here must not shorten one.

use std::sync::Arc;
use std::time::Duration;

use host::node::{Node, times_of_others};
use runtime::Clock;
use tokio::sync::Mutex;
use types::UnixMillis;

use crate::handles::Control;

/// A comparison with the peers is reused this long, because a silent peer delays each one.
const COMPARISON_LIFE: Duration = Duration::from_secs(60);

/// This machine's [timestamp](Clock::timestamp), or the median of all machines that answer if that is later.
pub(crate) struct HoldClock {
    clock: Arc<dyn Clock>,
    node: Option<Arc<Node>>,
    last: Mutex<Option<ClockComparison>>,
}

#[derive(Clone, Copy)]
struct ClockComparison {
    /// On the monotonic clock.
    at: Duration,
    median: UnixMillis,
}

impl HoldClock {
    pub(crate) fn of(control: &Control) -> Self {
        let node = control.membership.as_ref().map(|membership| membership.node.clone());
        Self { node, ..Self::without_peers(control.runtime.clock.clone()) }
    }

    pub(crate) fn without_peers(clock: Arc<dyn Clock>) -> Self {
        Self { clock, node: None, last: Mutex::default() }
    }

    /// The end of a hold that begins now and lasts for `term`.
    pub(crate) async fn after(&self, term: Duration) -> UnixMillis {
        let Some(node) = &self.node else { return later(self.clock.timestamp(), term) };
        let mut last = self.last.lock().await;
        let comparison = match *last {
            Some(last) if self.clock.monotonic() < last.at + COMPARISON_LIFE => last,
            _ => *last.insert(self.compare(node).await),
        };
        let median = later(comparison.median, self.clock.monotonic() - comparison.at);
        later(median.max(self.clock.timestamp()), term)
    }

    async fn compare(&self, node: &Node) -> ClockComparison {
        let peers = times_of_others(node).await;
        ClockComparison { at: self.clock.monotonic(), median: median(self.clock.now(), peers) }
    }
}

/// A tie goes to the later time, because a long hold costs only space.
fn median(own: UnixMillis, mut times: Vec<UnixMillis>) -> UnixMillis {
    times.push(own);
    times.sort_unstable();
    times[times.len() / 2]
}

fn later(time: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(u64::try_from(by.as_millis()).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_outvote_a_slow_clock_and_a_fast_one() {
        let [slow, right, fast] = [1, 5, 9].map(UnixMillis);
        assert_eq!(median(right, vec![]), right);
        assert_eq!(median(slow, vec![right]), right);
        assert_eq!(median(slow, vec![fast, right]), right);
        assert_eq!(median(right, vec![fast, right]), right);
    }
}
