//! Our one door to nondeterminism: clock, entropy, disk, threads and background workers.
//!
//! Every other crate takes what it needs of these as handles, so that a simulator can stand in for all of
//! them. Not here: the network (crate `net`) and the libraries that are exempt by name (`docs/internals/dependencies.md`).

mod backoff;
mod block_on;
mod blocking;
mod clock;
pub mod disk;
mod entropy;
mod fair;
mod panics;
pub mod processor;
mod proven;
mod thread;
mod throttle;
mod until;
mod worker;
mod workers;

use std::sync::Arc;

/// Makes an `async fn` return a boxed future, so that its own crate compiles it once, and the crates that await it do not.
///
/// The body becomes an `async move` block: an argument that it never names is dropped before the first poll.
pub use async_recursion::async_recursion as boxed;
pub use backoff::Backoff;
pub use block_on::{ShutDown, block_on};
pub use blocking::{BlockingPool, PoolFull, off_the_runtime};
pub use clock::{Clock, RealClock, SimClock, timeout};
pub use entropy::{Entropy, RealEntropy, SimEntropy};
pub use fair::{Claimant, FairPermit, FairSemaphore};
pub use panics::{Panicked, catch_async_panic, catch_panic, is_essential_thread, run_essential};
pub use proven::{AHEAD_MAX, ProvenClock, is_synchronised};
pub use thread::{Thread, spawn_detached, spawn_essential, spawn_thread};
pub use throttle::{Foreground, Throttle, Turn, Urgency};
pub use until::until;
pub use worker::{Gauge, Progress, Worker};
pub use workers::{Activity, UnknownWorker, WorkerState, Workers};

/// Target of the `tracing` spans that say where the time of a request goes. They are made only while somebody collects
/// traces (crate `otlp`), and no log has them.
pub const SPANS: &str = "spans";

/// The handles that nearly every component needs, passed as one.
#[derive(Clone)]
pub struct Runtime {
    /// Wall-clock and monotonic time, and sleeping.
    pub clock: Arc<dyn Clock>,
    /// Random bytes.
    pub entropy: Arc<dyn Entropy>,
}

impl Runtime {
    /// The operating system's clock and entropy.
    pub fn real() -> Self {
        Self { clock: Arc::new(RealClock::new()), entropy: Arc::new(RealEntropy) }
    }

    /// A clock that stands still until told, and entropy from `seed`.
    pub fn simulated(seed: u64) -> Self {
        Self { clock: Arc::new(SimClock::default()), entropy: Arc::new(SimEntropy::new(seed)) }
    }
}
