//! Optimistic transactions: read, build a guarded batch, commit, and start over when a guard fails.
//!
//! [`transact`] owns the loop, the attempt limit and the back-off. The closure is one attempt. It commits with
//! [`commit_known`](crate::commit_known), which repeats an unknown outcome under the same batch id and fails on a fenced
//! session. Only a conflict starts another attempt: an error may follow a commit that took effect, so it ends the
//! transaction.
//!
//! ```text
//! kv::transact(runtime, || async {
//!     let (count, revision) = read(kv, &key).await?;
//!     let mut batch = Batch::default();
//!     batch.unchanged(key.clone(), revision).put(key.clone(), encode(count + 1));
//!     Ok(commit_known(kv, ids(), batch).await?.map(|_| count + 1))
//! })
//! ```
//!
//! An attempt is a closure that returns a future, because the compiler cannot prove an `AsyncFnMut`'s future `Send`. Such a
//! future cannot borrow the closure's captures mutably, so [`transact_with`] passes mutable state from attempt to attempt.

use std::time::Duration;

use runtime::{Backoff, Runtime};

use crate::KvError;

/// Most attempts of one transaction.
const ATTEMPTS_MAX: u32 = 32;
/// Attempts that start without a pause.
const PROMPT_ATTEMPTS: u32 = 3;
/// Bound of the first pause. It doubles with each attempt; the pause is a random time below it.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The bound stops doubling here.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Every attempt of a transaction conflicted with another writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("other writers keep changing the same records; nothing was written, try again")]
pub struct Contended;

impl From<Contended> for KvError {
    fn from(error: Contended) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// How one attempt of [`transact_with`] ended.
#[derive(Debug)]
pub enum Attempt<T, S> {
    /// The transaction is over, with this result.
    Done(T),
    /// What the attempt read was stale, and it wrote nothing. The next attempt gets this state.
    Retry(S),
}

/// Runs `attempt` until it returns a result. `None` means a conflict: the attempt wrote nothing and runs again.
///
/// # Errors
/// The first error of an attempt, or [`Contended`] after the last conflict.
pub async fn transact<T, E, F>(runtime: &Runtime, mut attempt: impl FnMut() -> F) -> Result<T, E>
where
    F: Future<Output = Result<Option<T>, E>>,
    E: From<Contended>,
{
    let mut conflicts = 0;
    loop {
        if let Some(result) = attempt().await? {
            return Ok(result);
        }
        conflicts += 1;
        back_off(runtime, conflicts).await?;
    }
}

/// [`transact`] for attempts that keep state, such as a cache or a blob that is already stored.
///
/// # Errors
/// As [`transact`].
pub async fn transact_with<T, S, E, F>(
    runtime: &Runtime,
    mut state: S,
    mut attempt: impl FnMut(S) -> F,
) -> Result<T, E>
where
    F: Future<Output = Result<Attempt<T, S>, E>>,
    E: From<Contended>,
{
    let mut conflicts = 0;
    loop {
        state = match attempt(state).await? {
            Attempt::Done(result) => return Ok(result),
            Attempt::Retry(state) => state,
        };
        conflicts += 1;
        back_off(runtime, conflicts).await?;
    }
}

/// Waits before the attempt that follows this many conflicts.
async fn back_off(runtime: &Runtime, conflicts: u32) -> Result<(), Contended> {
    if conflicts >= ATTEMPTS_MAX {
        return Err(Contended);
    }
    if let Some(doublings) = conflicts.checked_sub(PROMPT_ATTEMPTS) {
        let bound = Backoff::new(PAUSE_MIN, PAUSE_MAX).nth_pause(doublings);
        let micros = runtime.entropy.nonzero_u64() % bound.as_micros() as u64;
        runtime.clock.sleep(Duration::from_micros(micros)).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Poll, Waker};

    use runtime::{SimClock, SimEntropy};

    use super::*;

    fn simulated() -> (Runtime, Arc<SimClock>) {
        let clock = Arc::new(SimClock::default());
        (Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(1)) }, clock)
    }

    /// Polls `future` to its end, advancing the clock by the longest pause whenever it waits. Counts the waits.
    fn finish<T>(clock: &SimClock, future: impl Future<Output = T>) -> (T, u32) {
        let mut future = pin!(future);
        for waits in 0..1000 {
            if let Poll::Ready(done) = future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return (done, waits);
            }
            clock.advance(PAUSE_MAX);
        }
        panic!("the transaction does not end");
    }

    #[test]
    fn endless_conflicts_end_in_contention_after_bounded_pauses() {
        let ((runtime, clock), attempts) = (simulated(), Cell::new(0));
        let transaction = transact(&runtime, || async {
            attempts.set(attempts.get() + 1);
            Ok(None::<()>)
        });
        assert_eq!(finish(&clock, transaction), (Err(Contended), ATTEMPTS_MAX - PROMPT_ATTEMPTS));
        assert_eq!(attempts.get(), ATTEMPTS_MAX);
    }

    #[test]
    fn the_first_attempts_pass_their_state_on_without_a_pause() {
        let (runtime, clock) = simulated();
        let transaction = transact_with(&runtime, 1, |number| async move {
            Ok::<_, Contended>(match number {
                PROMPT_ATTEMPTS => Attempt::Done("last"),
                _ => Attempt::Retry(number + 1),
            })
        });
        assert_eq!(finish(&clock, transaction), (Ok("last"), 0));
    }

    #[test]
    fn an_error_is_not_retried() {
        let ((runtime, clock), attempts) = (simulated(), Cell::new(0));
        let transaction = transact(&runtime, || async {
            attempts.set(attempts.get() + 1);
            Err::<Option<()>, _>(KvError::SnapshotExpired)
        });
        assert!(matches!(finish(&clock, transaction).0, Err(KvError::SnapshotExpired)));
        assert_eq!(attempts.get(), 1);
    }
}
