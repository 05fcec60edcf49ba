//! Notices that the other end of a connection has gone. The libraries ping, and this module judges the silence.
//!
//! QUIC's own idle timeout lasts at least three probe timeouts, which follow the measured round trip. An acknowledgement
//! that waits for a paused process counts as one round trip. After a pause of a minute, a connection to a machine that has
//! restarted would therefore swallow all calls for several minutes.
//!
//! hyper gives each ping a fixed time. On a busy narrow line the ping or its answer waits for longer behind other bytes, so
//! here the progress of those bytes counts as a sign of life too.

use std::time::Duration;

use runtime::Clock;

use crate::socket::Traffic;

pub(crate) const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A ping can wait for long only behind more bytes than this. The kernel of a paused process still acknowledges a few, so
/// the delivery of a shorter backlog proves nothing.
pub(crate) const BACKLOG_MIN_BYTES: u64 = 16 << 10;

/// Returns when `has_progressed`, which it calls every second, has said no for `limit`. It counts looks and not time, so a
/// pause of this process is one look.
pub(crate) async fn until_silent(
    clock: &dyn Clock,
    limit: Duration,
    mut has_progressed: impl FnMut() -> bool,
) {
    let mut silence = Duration::ZERO;
    while silence + LOOK_EVERY <= limit {
        clock.sleep(LOOK_EVERY).await;
        silence = if has_progressed() { Duration::ZERO } else { silence + LOOK_EVERY };
    }
}

/// Whether the change of a TCP connection's traffic between two looks shows that its peer lives.
pub(crate) fn shows_life(before: Traffic, now: Traffic) -> bool {
    let is_draining = before.backlog > BACKLOG_MIN_BYTES && now.delivered > before.delivered;
    now.received > before.received || is_draining
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use runtime::SimClock;

    use super::*;

    #[tokio::test]
    async fn only_looks_in_a_row_without_progress_are_silence() {
        let clock = SimClock::default();
        let has_progressed = Cell::new(false);
        let silent = until_silent(&clock, 5 * LOOK_EVERY, || has_progressed.take());
        let mut silent = std::pin::pin!(silent);
        let mut is_silent_after = async |time| {
            clock.advance(time);
            futures::poll!(&mut silent).is_ready()
        };
        assert!(!is_silent_after(Duration::ZERO).await);
        assert!(!is_silent_after(Duration::from_secs(600)).await, "this process was paused");
        for _ in 0..2 {
            has_progressed.set(true);
            for _ in 0..5 {
                assert!(!is_silent_after(LOOK_EVERY).await);
            }
        }
        assert!(is_silent_after(LOOK_EVERY).await);
    }

    #[test]
    fn a_backlog_that_drains_is_a_sign_of_life_and_an_acknowledged_ping_is_not() {
        let busy = Traffic { received: 10, delivered: 500, backlog: 1 << 20 };
        assert!(shows_life(busy, Traffic { delivered: 501, ..busy }));
        assert!(!shows_life(busy, Traffic { backlog: 2 << 20, ..busy }));
        let quiet = Traffic { backlog: 39, ..busy };
        assert!(!shows_life(quiet, Traffic { delivered: 539, ..quiet }));
        assert!(shows_life(quiet, Traffic { received: 11, ..quiet }));
    }
}
