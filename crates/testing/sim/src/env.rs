//! What all parts of a simulated cluster share: time, dice, the trace, and the first thing that went wrong.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use runtime::{Entropy as _, SimEntropy};
use tokio::task::JoinHandle;

use crate::time::Timeline;
use crate::{Failure, Plan};

/// See the module.
pub(crate) struct Env {
    pub(crate) time: Arc<Timeline>,
    pub(crate) dice: Dice,
    trace: Mutex<Trace>,
    failure: Mutex<Option<Failure>>,
    only: Option<&'static str>,
    /// When each piece of work under way began.
    underway: Mutex<(u64, BTreeMap<u64, Duration>)>,
}

struct Trace {
    hash: u64,
    steps: u64,
    is_told: bool,
}

impl fmt::Write for Trace {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // FNV-1a.
        for byte in text.bytes() {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        Ok(())
    }
}

/// A piece of work; it ends when this is dropped.
pub(crate) struct Work {
    env: Arc<Env>,
    number: u64,
}

impl Env {
    /// For the life that `seed` and `plan` say.
    pub(crate) fn new(seed: u64, plan: &Plan) -> Arc<Self> {
        let Plan { is_told, only, .. } = *plan;
        Arc::new(Self {
            time: Arc::default(),
            dice: Dice::new(seed),
            trace: Mutex::new(Trace { hash: 0xcbf2_9ce4_8422_2325, steps: 0, is_told }),
            failure: Mutex::default(),
            only,
            underway: Mutex::default(),
        })
    }

    /// Writes a step down.
    pub(crate) fn note(&self, what: fmt::Arguments<'_>) {
        let (now, mut trace) = (self.time.now(), self.trace.lock());
        // Cannot fail: nothing is written anywhere.
        let _ = write!(trace, "{} {what}", now.as_micros());
        trace.steps += 1;
        if trace.is_told {
            println!("{:>11.6} {what}", now.as_secs_f64());
        }
    }

    /// How many steps there were, and a hash of them all.
    pub(crate) fn steps(&self) -> (u64, u64) {
        let trace = self.trace.lock();
        (trace.steps, trace.hash)
    }

    /// Something is wrong. The first counts.
    pub(crate) fn fail(&self, check: &'static str, what: String) {
        self.note(format_args!("FAILED {check}: {what}"));
        if self.only.is_none_or(|only| only == check) {
            self.failure.lock().get_or_insert(Failure { check, what });
        }
    }

    /// What went wrong first.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.failure.lock().clone()
    }

    /// Runs a task; a panic in it is a failure, and then there is no answer.
    pub(crate) fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        let env = self.clone();
        tokio::spawn(async move {
            match AssertUnwindSafe(task).catch_unwind().await {
                Ok(done) => Some(done),
                Err(panic) => {
                    env.fail("panic", message(&*panic));
                    None
                }
            }
        })
    }

    /// Waits a random time up to `most`.
    pub(crate) async fn dawdle(&self, most: Duration) {
        self.time.sleep(self.dice.upto(most)).await;
    }

    /// Notes that a piece of work begins.
    pub(crate) fn begin(self: &Arc<Self>) -> Work {
        let mut underway = self.underway.lock();
        underway.0 += 1;
        let number = underway.0;
        underway.1.insert(number, self.time.now());
        Work { env: self.clone(), number }
    }

    /// When the oldest piece of work under way began; now, when there is none.
    pub(crate) fn oldest_work(&self) -> Duration {
        self.underway.lock().1.values().min().copied().unwrap_or(self.time.now())
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.env.underway.lock().1.remove(&self.number);
    }
}

pub(crate) fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default()
}

/// Seeded dice.
pub(crate) struct Dice(SimEntropy);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SimEntropy::new(seed))
    }

    /// A number below `end`; 0 when `end` is 0.
    pub(crate) fn below(&self, end: u64) -> u64 {
        self.0.nonzero_u64().checked_rem(end).unwrap_or(0)
    }

    /// A number as large as there are.
    pub(crate) fn any(&self) -> u64 {
        self.0.nonzero_u64()
    }

    /// Whether something happens that happens in so many of a thousand cases.
    pub(crate) fn happens(&self, of_thousand: u64) -> bool {
        self.below(1000) < of_thousand
    }

    /// A time up to `most`.
    pub(crate) fn upto(&self, most: Duration) -> Duration {
        Duration::from_micros(self.below(most.as_micros() as u64 + 1))
    }

    /// One of these.
    pub(crate) fn pick<T: Copy>(&self, from: &[T]) -> Option<T> {
        from.get(self.below(from.len() as u64) as usize).copied()
    }
}
