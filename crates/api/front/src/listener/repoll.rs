//! Polls a connection again at once when it has woken itself.
//!
//! hyper passes each request's body through a channel whose two ends belong to one task. tokio takes such a wake for a yield: it
//! queues the task and wakes another thread to take it. On an idle server that costs more than a small request itself.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// After so many polls in a row the task does yield, so that a busy connection keeps no thread to itself.
const POLLS_MAX: usize = 3;

const RESTING: u8 = 0;
const POLLED: u8 = 1;
const WOKEN_WHILE_POLLED: u8 = 2;

/// Passes on only the wakes that come between two polls.
#[derive(Default)]
struct WakeRelay {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for WakeRelay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let note = |state| (state != RESTING).then_some(WOKEN_WHILE_POLLED);
        if self.state.try_update(Ordering::AcqRel, Ordering::Acquire, note).is_err() {
            self.task.wake();
        }
    }
}

/// Runs `future` to its end.
pub(super) async fn repolled<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let relay = Arc::new(WakeRelay::default());
    let waker = Waker::from(relay.clone());
    poll_fn(|task| {
        relay.task.register(task.waker());
        for _ in 0..POLLS_MAX {
            relay.state.store(POLLED, Ordering::Release);
            let outcome = future.as_mut().poll(&mut Context::from_waker(&waker));
            let is_woken = relay.state.swap(RESTING, Ordering::AcqRel) == WOKEN_WHILE_POLLED;
            if outcome.is_ready() || !is_woken {
                return outcome;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct WakeCount(AtomicUsize);

    impl Wake for WakeCount {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether one poll has ended `future`, and how often its task has been woken by then.
    fn poll_once(future: Pin<&mut impl Future>, count: &Arc<WakeCount>) -> (bool, usize) {
        let outcome = future.poll(&mut Context::from_waker(&count.clone().into()));
        (outcome.is_ready(), count.0.load(Ordering::Relaxed))
    }

    #[test]
    fn only_a_future_that_keeps_waking_itself_yields() {
        for (mut wakes, expected) in [(POLLS_MAX - 1, (true, 0)), (POLLS_MAX, (false, 1))] {
            let restless = pin!(poll_fn(|context| {
                let Some(left) = wakes.checked_sub(1) else { return Poll::Ready(()) };
                wakes = left;
                context.waker().wake_by_ref();
                Poll::Pending
            }));
            assert_eq!(poll_once(pin!(repolled(restless)), &Arc::default()), expected);
        }
    }

    #[test]
    fn a_wake_between_polls_reaches_the_task() {
        let (sender, receiver) = futures::channel::oneshot::channel();
        let receiver = pin!(receiver);
        let mut waiting = pin!(repolled(receiver));
        let count = Arc::default();
        assert_eq!(poll_once(waiting.as_mut(), &count), (false, 0));
        sender.send(()).unwrap();
        assert_eq!(poll_once(waiting, &count), (true, 1));
    }
}
