//! A whole cluster in one thread, from one seed: gateways with real engines and their background workers, machines with real
//! drive stores on simulated disks, and between them the real carrier over a network that loses, delays and repeats.
//! While clients ask for things, machines lose their power, disks fail, drives come and go. What clients are told, and what
//! is on the drives, is checked all the time, and in the end everything must have come right.
//!
//! The same seed plays the same life, step by step. Simulated are time, chance, disks, the network and the metadata store,
//! which is one linearizable store (`kv::memory`) that may be slow or away: the real ones are tested where they are. Not
//! here: what happens between the threads of one process (`objects/tests/interleave`, and the tests of `shards`).

mod checks;
mod clients;
mod cluster;
mod content;
mod env;
mod faults;
mod gateway;
mod history;
mod machine;
mod network;
mod play;
mod records;
mod snapshots;
mod time;
mod truth;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use env::Env;

/// How a cluster is played.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plan {
    /// Whether each step is printed.
    pub is_told: bool,
    /// What is wrong with it on purpose, to see that it is noticed.
    pub weakness: Weakness,
    /// The only check that counts; `None` for all.
    pub only: Option<&'static str>,
    /// Whether the cluster uses format 3, and a client works with snapshots.
    pub has_snapshots: bool,
    /// Whether the metadata store has slices, whose heads drift apart.
    pub is_sliced: bool,
}

/// What a cluster does wrong on purpose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Weakness {
    /// Nothing.
    #[default]
    None,
    /// The metadata store ignores guards of records that must be what was read.
    ForgottenRevisions,
    /// The metadata store does a batch again that is repeated, and those of sessions that have ended.
    RepeatedBatches,
    /// The collector does not know which reads are open.
    ForgottenReads,
    /// Disks only say that they sync.
    LyingDisks,
    /// Nothing is repaired once the faults have ended.
    NoRepair,
    /// Nobody looks for shards without records once the faults have ended.
    NoScrub,
}

/// What a cluster came to.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Steps that were noted.
    pub steps: u64,
    /// A hash of all of them.
    pub hash: u64,
    /// What went wrong first.
    pub failure: Option<Failure>,
}

/// Something that must not be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Which check has noticed it.
    pub check: &'static str,
    /// What it says.
    pub what: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.what)
    }
}

/// Plays the cluster of a seed.
///
/// # Panics
/// When the operating system gives no runtime.
pub fn run(seed: u64, plan: Plan) -> Outcome {
    let env = Env::new(seed, &plan);
    let time = env.time.clone();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .on_thread_park(move || time.idle())
        .build()
        .expect("a runtime on this thread");
    let played = catch_unwind(AssertUnwindSafe(|| {
        runtime.block_on(async {
            env.spawn(env.time.clone().run());
            Box::pin(play::play(env.clone(), plan)).await;
        });
    }));
    if let Err(panic) = played {
        env.fail("panic", env::message(&*panic));
    }
    let (steps, hash) = env.steps();
    Outcome { steps, hash, failure: env.failure() }
}

/// The command that plays a seed again and prints its steps.
pub fn replay(seed: u64) -> String {
    format!("cargo run --release -p sim -- --seed {seed} --trace")
}
