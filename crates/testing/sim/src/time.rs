//! Simulated time: it stands still while anybody can go on, and then jumps to the next moment that somebody waits for.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;
use types::UnixMillis;

/// One time for all machines.
#[derive(Default)]
pub(crate) struct Timeline(Mutex<State>);

#[derive(Default)]
struct State {
    now: Duration,
    next: u64,
    /// By the time of waking and the order of falling asleep.
    sleepers: BTreeMap<(Duration, u64), Waker>,
    /// Whether nobody can go on, and who moves time on then.
    is_idle: bool,
    mover: Option<Waker>,
}

impl Timeline {
    pub(crate) fn now(&self) -> Duration {
        self.0.lock().now
    }

    pub(crate) fn sleep(self: &Arc<Self>, time: Duration) -> Sleep {
        self.sleep_until(self.now() + time)
    }

    pub(crate) fn sleep_until(self: &Arc<Self>, until: Duration) -> Sleep {
        Sleep { timeline: self.clone(), until, place: None }
    }

    /// To be called whenever nobody can go on.
    pub(crate) fn idle(&self) {
        let mut state = self.0.lock();
        state.is_idle = true;
        let mover = state.mover.take();
        drop(state);
        mover.expect("somebody moves time on").wake();
    }

    /// Moves time on whenever it is told that nobody can go on. In a task of its own: whoever sleeps may have gone away, so
    /// that one jump is not always enough.
    pub(crate) async fn run(self: Arc<Self>) {
        std::future::poll_fn(|cx: &mut Context<'_>| {
            let is_idle = {
                let mut state = self.0.lock();
                state.mover = Some(cx.waker().clone());
                std::mem::take(&mut state.is_idle)
            };
            if is_idle {
                self.jump();
            }
            Poll::Pending
        })
        .await
    }

    /// Wakes the next sleeper.
    fn jump(&self) {
        let mut state = self.0.lock();
        let Some(((at, _), waker)) = state.sleepers.pop_first() else {
            panic!("everybody waits, and nobody for a moment that comes");
        };
        state.now = state.now.max(at);
        drop(state);
        waker.wake();
    }
}

/// See [`Timeline::sleep`].
pub(crate) struct Sleep {
    timeline: Arc<Timeline>,
    until: Duration,
    place: Option<u64>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let timeline = self.timeline.clone();
        let mut state = timeline.0.lock();
        if state.now >= self.until {
            return Poll::Ready(());
        }
        let place = self.place.unwrap_or(state.next);
        if self.place.is_none() {
            state.next += 1;
            self.place = Some(place);
        }
        state.sleepers.insert((self.until, place), cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(place) = self.place {
            self.timeline.0.lock().sleepers.remove(&(self.until, place));
        }
    }
}

/// The clock of one machine: its wall time may jump.
pub(crate) struct MachineClock {
    timeline: Arc<Timeline>,
    ahead_ms: AtomicI64,
}

impl MachineClock {
    pub(crate) fn new(timeline: Arc<Timeline>) -> Arc<Self> {
        Arc::new(Self { timeline, ahead_ms: AtomicI64::new(0) })
    }

    /// Sets the wall clock so far ahead of the others, or behind them.
    pub(crate) fn set_ahead_ms(&self, ahead: i64) {
        self.ahead_ms.store(ahead, Ordering::Relaxed);
    }
}

#[async_trait::async_trait]
impl Clock for MachineClock {
    fn now(&self) -> UnixMillis {
        let wall = 1_767_225_600_000 + self.ahead_ms.load(Ordering::Relaxed);
        UnixMillis(wall.max(0) as u64 + self.monotonic().as_millis() as u64)
    }

    fn monotonic(&self) -> Duration {
        self.timeline.now()
    }

    async fn sleep(&self, duration: Duration) {
        self.timeline.sleep(duration).await;
    }
}
