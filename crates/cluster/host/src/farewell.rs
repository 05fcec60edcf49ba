//! One deadline for all that a stopping process still wants from other machines: it stores its last counts, ends its
//! writer session, and finishes the calls of its peers.
//!
//! When all machines stop together, the last ones have no quorum, and each of these steps would wait for its own timeout.
//! Docker kills a container 10 s after SIGTERM. No step makes anything durable that was acknowledged, and the next start
//! ends a session that stayed open. Clients' requests and this machine's own disks are not subject to the deadline.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use runtime::Clock;

/// The time that all steps share.
const SHARED_TIME: Duration = Duration::from_secs(3);
/// Each step gets at least this, so that a slow one does not fail those that would succeed at once.
const STEP_TIME_MIN: Duration = Duration::from_millis(250);

/// See the module.
pub struct Farewell {
    clock: Arc<dyn Clock>,
    /// On the monotonic clock.
    deadline: OnceLock<Duration>,
}

impl Farewell {
    /// The time runs from [`Self::begin`], or else from the first step.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, deadline: OnceLock::new() }
    }

    /// Starts the time, unless it runs already.
    pub fn begin(&self) {
        self.deadline();
    }

    /// How long the next step may wait.
    pub fn time_left(&self) -> Duration {
        self.deadline().saturating_sub(self.clock.monotonic()).max(STEP_TIME_MIN)
    }

    fn deadline(&self) -> Duration {
        *self.deadline.get_or_init(|| self.clock.monotonic() + SHARED_TIME)
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    #[test]
    fn steps_share_three_seconds_from_the_first_one_and_a_late_step_gets_a_moment() {
        let clock = Arc::new(SimClock::default());
        let farewell = Farewell::new(clock.clone());
        clock.advance(Duration::from_secs(3600));
        assert_eq!(farewell.time_left(), Duration::from_secs(3));
        clock.advance(Duration::from_secs(2));
        farewell.begin();
        assert_eq!(farewell.time_left(), Duration::from_secs(1));
        clock.advance(Duration::from_secs(2));
        assert_eq!(farewell.time_left(), Duration::from_millis(250));
    }
}
