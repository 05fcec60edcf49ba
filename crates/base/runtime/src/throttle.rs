//! Background work takes turns, and yields to clients by how much they wait for the server.
//!
//! The *load* is the recent part of the time in which at least one client waits for the drives, the metadata or a processor.
//! A request that waits for its own client adds nothing. Background work that delays clients raises the load, and so slows
//! itself, down to a least share of the time. That share counts the time in which any lane works, so all lanes rest together
//! and their number does not change how long clients are undisturbed.
//!
//! Each lane runs one piece of work at a time, the more urgent kind first. A piece is small (about a tenth of a second), so
//! that urgent work never waits long. A piece that hangs, as a disk may, loses its lane.
//!
//! [`Urgency::Critical`] work is exempt: it takes no lane, never rests, and causes no rest.

mod pace;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::Clock;
use pace::{Background, Pace};

/// How urgent a piece of background work is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Data has no redundancy left: one more failure loses it.
    Critical,
    /// Bytes are at risk.
    Repair,
    /// Everything else.
    Upkeep,
}

/// See the module.
pub struct Throttle {
    clock: Arc<dyn Clock>,
    lanes: usize,
    free_lanes: Semaphore,
    /// Requests that wait for the server.
    busy: AtomicU64,
    /// Repairs that wait for a turn.
    urgent: AtomicU64,
    state: Mutex<State>,
}

struct State {
    pace: Pace,
    /// Turns begun so far: their numbers.
    turns: u64,
    /// When each turn that holds a lane began, by its number. Removing an entry frees its lane.
    running: BTreeMap<u64, Duration>,
}

/// How often resting work checks whether the load has fallen.
const LOOK: Duration = Duration::from_millis(20);
/// How long work that is not urgent lets repairs go first, at most.
const YIELD_MAX: Duration = Duration::from_secs(1);
/// A turn that takes longer does not hold its lane any more.
const TURN_MAX: Duration = Duration::from_secs(10);

/// Marks a client's request; ends when dropped.
pub struct Foreground {
    throttle: Arc<Throttle>,
    is_counted: Mutex<bool>,
}

/// The right to do one piece of background work; ends when dropped.
pub struct Turn<'a> {
    throttle: &'a Throttle,
    /// `None` for critical work.
    number: Option<u64>,
}

impl Throttle {
    /// A throttle with one lane. `share` is the part of the time that background work keeps under full load; it is clamped to
    /// 1 % to 100 %.
    pub fn new(clock: Arc<dyn Clock>, share: f64) -> Self {
        let pace = Pace::new(share.clamp(0.01, 1.0));
        Self {
            clock,
            lanes: 1,
            free_lanes: Semaphore::new(1),
            busy: AtomicU64::new(0),
            urgent: AtomicU64::new(0),
            state: Mutex::new(State { pace, turns: 0, running: BTreeMap::new() }),
        }
    }

    /// The same with this many lanes, at least one.
    pub fn with_lanes(self, lanes: usize) -> Self {
        let lanes = lanes.max(1);
        Self { lanes, free_lanes: Semaphore::new(lanes), ..self }
    }

    /// The number of turns that may run at once.
    pub fn lanes(&self) -> usize {
        self.lanes
    }

    /// To be held while a request of a client is served.
    pub fn foreground(self: &Arc<Self>) -> Foreground {
        let foreground = Foreground { throttle: self.clone(), is_counted: Mutex::new(false) };
        foreground.resume();
        foreground
    }

    /// Whether a client waits for the server, or did a moment ago.
    pub fn is_busy(&self) -> bool {
        self.current().pace.is_busy()
    }

    /// The load of this process's clients, 0 to 100.
    pub fn load_percent(&self) -> u8 {
        (self.current().pace.load() * 100.0).round() as u8
    }

    /// Reports the highest [`Self::load_percent`] of the other machines, whose clients use the same drives. It counts as this
    /// machine's load for a few seconds.
    pub fn set_peer_load(&self, percent: u8) {
        self.current().pace.set_peer_load(f64::from(percent.min(100)) / 100.0);
    }

    /// Waits for a turn.
    pub async fn turn(&self, urgency: Urgency) -> Turn<'_> {
        if urgency == Urgency::Critical {
            return Turn { throttle: self, number: None };
        }
        let _waiting = (urgency == Urgency::Repair).then(|| Waiting::new(&self.urgent));
        let asked = self.clock.monotonic();
        let mut lane = self.free_lane().await;
        loop {
            let yields = urgency != Urgency::Repair
                && self.urgent.load(Ordering::Acquire) > 0
                && self.clock.monotonic() < asked + YIELD_MAX;
            if yields {
                drop(lane);
                self.clock.sleep(LOOK).await;
                lane = self.free_lane().await;
                continue;
            }
            match self.begin_turn() {
                Ok(turn) => {
                    lane.into_iter().for_each(SemaphorePermit::forget);
                    return turn;
                }
                // The lane is kept meanwhile, so that turns begin in the order of their arrival.
                Err(rest) => self.clock.sleep(rest.min(LOOK)).await,
            }
        }
    }

    /// Begins a turn in the caller's lane, or gives the rest that comes first.
    fn begin_turn(&self) -> Result<Turn<'_>, Duration> {
        let mut state = self.current();
        if let Some(rest) = state.pace.rest() {
            return Err(rest);
        }
        state.turns += 1;
        let number = state.turns;
        state.running.insert(number, self.clock.monotonic());
        Ok(Turn { throttle: self, number: Some(number) })
    }

    /// Waits for a lane; `None` never comes, because the semaphore is not closed.
    async fn free_lane(&self) -> Option<SemaphorePermit<'_>> {
        let mut lane = std::pin::pin!(self.free_lanes.acquire());
        loop {
            tokio::select! {
                biased;
                permit = &mut lane => return permit.ok(),
                () = self.clock.sleep(TURN_MAX) => drop(self.current()),
            }
        }
    }

    /// The state, brought up to the present. This also frees the lanes of turns that hang.
    fn current(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let now = self.clock.monotonic();
        let background =
            if state.running.is_empty() { Background::Idle } else { Background::Working };
        state.pace.advance(now, background);
        while let Some(oldest) = state.running.first_entry()
            && now >= *oldest.get() + TURN_MAX
        {
            oldest.remove();
            self.free_lanes.add_permits(1);
        }
        state
    }

    /// Called when the first request begins to wait, and when the last one stops.
    fn note_clients(&self) {
        let mut state = self.current();
        // Two such calls may overtake each other, so the count is read again under the lock.
        state.pace.set_waiting_clients(self.busy.load(Ordering::Acquire) > 0);
    }
}

impl Foreground {
    /// The request waits for its client, and adds no load until [`Self::resume`].
    pub fn pause(&self) {
        let mut is_counted = self.is_counted.lock();
        let was_counted = std::mem::replace(&mut *is_counted, false);
        if was_counted && self.throttle.busy.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.throttle.note_clients();
        }
    }

    /// The client waits for the server again.
    pub fn resume(&self) {
        let mut is_counted = self.is_counted.lock();
        let was_counted = std::mem::replace(&mut *is_counted, true);
        if !was_counted && self.throttle.busy.fetch_add(1, Ordering::AcqRel) == 0 {
            self.throttle.note_clients();
        }
    }
}

/// Counts one who waits.
struct Waiting<'a>(&'a AtomicU64);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicU64) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Drop for Foreground {
    fn drop(&mut self) {
        self.pause();
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        // A turn that hung has lost its lane already.
        if let Some(number) = self.number
            && self.throttle.current().running.remove(&number).is_some()
        {
            self.throttle.free_lanes.add_permits(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimClock;

    fn throttle() -> (Arc<SimClock>, Arc<Throttle>) {
        let clock = Arc::new(SimClock::default());
        (clock.clone(), Arc::new(Throttle::new(clock, 0.2)))
    }

    async fn settle() {
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
    }

    fn turn_at_once(throttle: &Throttle, urgency: Urgency) -> Option<Turn<'_>> {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        match std::pin::pin!(throttle.turn(urgency)).poll(&mut context) {
            std::task::Poll::Ready(turn) => Some(turn),
            std::task::Poll::Pending => None,
        }
    }

    #[test]
    fn lanes_work_together_and_rest_together() {
        let clock = Arc::new(SimClock::default());
        let throttle = Arc::new(Throttle::new(clock.clone(), 0.2).with_lanes(3));
        let _busy = throttle.foreground();
        let mut turns: Vec<_> =
            std::iter::from_fn(|| turn_at_once(&throttle, Urgency::Repair)).collect();
        assert_eq!(turns.len(), 3);
        clock.advance(Duration::from_secs(1));
        turns.pop();
        assert!(turn_at_once(&throttle, Urgency::Repair).is_none(), "a free lane rests too");
        turns.clear();
        clock.advance(Duration::from_millis(3990));
        assert!(turn_at_once(&throttle, Urgency::Repair).is_none());
        clock.advance(Duration::from_millis(10));
        assert!(turn_at_once(&throttle, Urgency::Repair).is_some());
    }

    #[test]
    fn a_request_that_waits_for_its_client_is_no_load() {
        let (clock, throttle) = throttle();
        let request = throttle.foreground();
        request.pause();
        request.pause();
        clock.advance(Duration::from_secs(2));
        assert_eq!(throttle.load_percent(), 0);
        request.resume();
        request.resume();
        clock.advance(Duration::from_secs(2));
        assert_eq!(throttle.load_percent(), 100);
        drop(request);
        clock.advance(Duration::from_secs(2));
        assert_eq!(throttle.load_percent(), 0);
    }

    #[tokio::test]
    async fn alone_it_may_work_all_the_time() {
        let (clock, throttle) = throttle();
        for _ in 0..3 {
            let turn = throttle.turn(Urgency::Upkeep).await;
            clock.advance(Duration::from_secs(1));
            drop(turn);
        }
    }

    #[tokio::test]
    async fn beside_foreground_work_it_rests_four_times_as_long_as_it_worked() {
        let (clock, throttle) = throttle();
        let busy = throttle.foreground();
        let turn = throttle.turn(Urgency::Upkeep).await;
        clock.advance(Duration::from_secs(1));
        drop(turn);
        let next = tokio::spawn({
            let throttle = throttle.clone();
            async move { drop(throttle.turn(Urgency::Repair).await) }
        });
        for _ in 0..39 {
            settle().await;
            clock.advance(Duration::from_millis(100));
        }
        settle().await;
        assert!(!next.is_finished());
        clock.advance(Duration::from_millis(200));
        settle().await;
        next.await.expect("it has rested enough");
        drop(busy);
    }

    #[tokio::test]
    async fn when_the_foreground_goes_quiet_it_goes_on() {
        let (clock, throttle) = throttle();
        let busy = throttle.foreground();
        let turn = throttle.turn(Urgency::Upkeep).await;
        clock.advance(Duration::from_secs(100));
        drop(turn);
        let next = tokio::spawn({
            let throttle = throttle.clone();
            async move { drop(throttle.turn(Urgency::Upkeep).await) }
        });
        settle().await;
        drop(busy);
        clock.advance(Duration::from_secs(1));
        settle().await;
        next.await.expect("nobody is disturbed");
    }

    #[test]
    fn critical_work_never_waits_and_causes_no_rest() {
        let (clock, throttle) = throttle();
        let _busy = throttle.foreground();
        let at_once = |urgency| turn_at_once(&throttle, urgency);
        let critical = at_once(Urgency::Critical).expect("the lane is free");
        clock.advance(Duration::from_secs(1));
        drop(critical);
        let upkeep = at_once(Urgency::Upkeep).expect("no rest is due");
        assert!(at_once(Urgency::Critical).is_some(), "the lane is taken");
        clock.advance(Duration::from_secs(1));
        drop(upkeep);
        assert!(at_once(Urgency::Repair).is_none() && at_once(Urgency::Critical).is_some());
    }

    #[tokio::test]
    async fn repairs_go_first() {
        let (clock, throttle) = throttle();
        let turn = throttle.turn(Urgency::Upkeep).await;
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = Vec::new();
        for urgency in [Urgency::Upkeep, Urgency::Repair] {
            let (throttle, order) = (throttle.clone(), order.clone());
            tasks.push(tokio::spawn(async move {
                let _turn = throttle.turn(urgency).await;
                order.lock().push(urgency);
            }));
            settle().await;
        }
        drop(turn);
        while order.lock().len() < 2 {
            settle().await;
            clock.advance(LOOK);
        }
        assert_eq!(*order.lock(), [Urgency::Repair, Urgency::Upkeep]);
        for task in tasks {
            task.await.expect("it is done");
        }
    }

    #[tokio::test]
    async fn one_that_hangs_does_not_hold_up_the_others_for_ever() {
        let (clock, throttle) = throttle();
        let hanging = throttle.turn(Urgency::Upkeep).await;
        let next = tokio::spawn({
            let (throttle, clock) = (throttle.clone(), clock.clone());
            async move {
                let _turn = throttle.turn(Urgency::Repair).await;
                clock.sleep(Duration::from_secs(1)).await;
            }
        });
        settle().await;
        clock.advance(TURN_MAX / 2);
        settle().await;
        assert_eq!(throttle.free_lanes.available_permits(), 0);
        clock.advance(TURN_MAX);
        settle().await;
        clock.advance(Duration::from_secs(1));
        next.await.expect("it was let by");
        assert_eq!(throttle.free_lanes.available_permits(), 1);
        // Whoever hung comes back, and the lane is as wide as it was.
        let other = throttle.turn(Urgency::Repair).await;
        drop(hanging);
        assert_eq!(throttle.free_lanes.available_permits(), 0);
        drop(other);
        assert_eq!(throttle.free_lanes.available_permits(), 1);
    }
}
