//! Notices that the other end of a QUIC connection has gone, whatever the connection believes of its round trip.
//!
//! QUIC's own idle timeout lasts at least three probe timeouts, which follow the measured round trip. An acknowledgement
//! that waits for a paused process counts as one round trip. After a pause of a minute, a connection to a machine that has
//! restarted would therefore swallow all calls for several minutes.

use std::time::Duration;

use runtime::Clock;

use crate::limits::KEEP_ALIVE;

/// Twice the usual idle timeout, so that a slow line keeps the longer one that it needs.
const SILENT_LOOKS_MAX: u32 = 5;
const LOOK_EVERY: Duration = KEEP_ALIVE;

/// Returns when the number of `received` datagrams has stood still for too long. It counts looks and not time, so a pause
/// of this process is one look.
pub(crate) async fn until_silent(clock: &dyn Clock, received: impl Fn() -> u64) {
    let mut known = received();
    let mut silent_looks = 0;
    while silent_looks < SILENT_LOOKS_MAX {
        clock.sleep(LOOK_EVERY).await;
        let now = received();
        silent_looks = if now == known { silent_looks + 1 } else { 0 };
        known = now;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use runtime::SimClock;

    use super::*;

    #[tokio::test]
    async fn only_looks_in_a_row_without_a_datagram_are_silence() {
        let clock = SimClock::default();
        let received = Cell::new(0);
        let mut silent = std::pin::pin!(until_silent(&clock, || received.get()));
        let mut is_silent_after = async |time| {
            clock.advance(time);
            futures::poll!(&mut silent).is_ready()
        };
        assert!(!is_silent_after(Duration::ZERO).await);
        assert!(!is_silent_after(Duration::from_secs(600)).await, "this process was paused");
        for _ in 0..2 {
            received.set(received.get() + 1);
            for _ in 0..SILENT_LOOKS_MAX {
                assert!(!is_silent_after(LOOK_EVERY).await);
            }
        }
        assert!(is_silent_after(LOOK_EVERY).await);
    }
}
