//! The throttle's arithmetic: how much clients wait for the server, and how much rest background work owes them.

use std::time::Duration;

use super::TURN_MAX;

/// The time constant with which the load follows the clients.
const LOAD_MEMORY: Duration = Duration::from_millis(250);
/// Added to each wait of a client. It stands for the work on the connection, which the throttle does not see.
const LINGER: Duration = Duration::from_millis(1);
/// A report of the peers' load expires after this time.
const PEER_LOAD_LIFE: Duration = Duration::from_secs(3);
/// A shorter rest is deferred, because each rest drains all lanes.
const REST_MIN: Duration = Duration::from_millis(100);
/// A rest ends when less than this is left: timers are no finer.
const REST_GRAIN: Duration = Duration::from_millis(1);

/// What background work did during an interval.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Background {
    /// At least one lane held a turn.
    Working,
    Idle,
}

/// All times are those of the monotonic clock.
#[derive(Default)]
pub(super) struct Pace {
    least_share: f64,
    /// The time up to which the other fields are current.
    now: Duration,
    has_waiting_clients: bool,
    lingers_until: Duration,
    load: f64,
    peer_load: f64,
    peer_load_expires: Duration,
    owed: Duration,
    is_resting: bool,
}

impl Pace {
    /// `least_share` is above 0 and at most 1.
    pub(super) fn new(least_share: f64) -> Self {
        Self { least_share, ..Self::default() }
    }

    /// Accounts for the time since the last call. Call it before each change.
    pub(super) fn advance(&mut self, now: Duration, background: Background) {
        let elapsed = now.saturating_sub(self.now);
        let busy = match self.has_waiting_clients {
            true => elapsed,
            false => self.lingers_until.saturating_sub(self.now).min(elapsed),
        };
        self.now += elapsed;
        self.load = (1.0 - (1.0 - self.load) * decay(busy)) * decay(elapsed - busy);
        let rest_per_work = 1.0 / self.share() - 1.0;
        if background == Background::Working {
            self.owed += elapsed.mul_f64(rest_per_work);
        }
        // This bound falls with the load, so clients that leave also end the rest.
        self.owed = self.owed.min(TURN_MAX.mul_f64(rest_per_work));
        if background == Background::Idle {
            self.owed = self.owed.saturating_sub(elapsed);
        }
        self.is_resting = self.owed >= if self.is_resting { REST_GRAIN } else { REST_MIN };
    }

    pub(super) fn set_waiting_clients(&mut self, are_any: bool) {
        self.has_waiting_clients = are_any;
        self.lingers_until = self.now + LINGER;
    }

    pub(super) fn set_peer_load(&mut self, load: f64) {
        self.peer_load = load;
        self.peer_load_expires = self.now + PEER_LOAD_LIFE;
    }

    pub(super) fn is_busy(&self) -> bool {
        self.has_waiting_clients || self.now < self.lingers_until
    }

    pub(super) fn load(&self) -> f64 {
        self.load
    }

    /// What is left of the rest that is under way.
    pub(super) fn rest(&self) -> Option<Duration> {
        self.is_resting.then_some(self.owed)
    }

    /// The part of the time that background work may take now. It is the square of the clients' idle part, because queues
    /// grow long before a drive is fully used.
    fn share(&self) -> f64 {
        let peer_load = if self.now < self.peer_load_expires { self.peer_load } else { 0.0 };
        let idle = 1.0 - self.load.max(peer_load);
        (idle * idle).clamp(self.least_share, 1.0)
    }
}

/// The weight that a past load keeps after `time`.
fn decay(time: Duration) -> f64 {
    (-time.div_duration_f64(LOAD_MEMORY)).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of a minute in which tireless background work runs, if clients wait `busy_ms` of every 100 ms.
    fn percent_beside(busy_ms: u64, least_share: f64) -> u64 {
        let mut pace = Pace::new(least_share);
        let mut worked_ms = 0;
        for ms in 0..60_000 {
            let is_busy = ms % 100 < busy_ms;
            if is_busy != pace.has_waiting_clients {
                pace.set_waiting_clients(is_busy);
            }
            let works = pace.rest().is_none();
            worked_ms += u64::from(works);
            let background = if works { Background::Working } else { Background::Idle };
            pace.advance(Duration::from_millis(ms + 1), background);
        }
        worked_ms / 600
    }

    #[test]
    fn the_share_falls_with_the_time_that_clients_wait() {
        assert_eq!(percent_beside(0, 0.2), 100);
        assert!(percent_beside(3, 0.2) >= 90);
        assert!((40..60).contains(&percent_beside(30, 0.2)));
        assert_eq!(percent_beside(70, 0.2), 20);
        assert_eq!(percent_beside(100, 0.2), 20);
    }

    #[test]
    fn the_least_share_limits_or_favours_background_work() {
        assert_eq!(percent_beside(100, 0.05), 5);
        assert_eq!(percent_beside(100, 0.6), 60);
        assert_eq!(percent_beside(100, 1.0), 100);
    }

    #[test]
    fn the_load_of_peers_counts_until_it_expires() {
        let mut pace = Pace::new(0.25);
        pace.set_peer_load(1.0);
        pace.advance(Duration::from_secs(2), Background::Working);
        assert_eq!(pace.rest(), Some(Duration::from_secs(6)));
        assert!(pace.load() < 0.01, "a machine reports only its own clients");
        pace.advance(PEER_LOAD_LIFE, Background::Idle);
        assert_eq!(pace.rest(), None);
    }
}
