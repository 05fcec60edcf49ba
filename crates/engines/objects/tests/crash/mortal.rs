//! A key-value store that dies at a certain call, and the disk with it: from then on it answers nobody, until it is
//! revived.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kv::interpose::{Call, Interposer};
use kv::{Batch, Kv, KvError, Outcome};
use types::BatchId;

/// What happens when it dies.
pub type LastWill = Box<dyn Fn() + Send + Sync>;

/// See the module.
pub struct Mortal {
    calls: AtomicU64,
    /// The call that it dies at, and whether that one is still done.
    end: AtomicU64,
    does_the_last: AtomicBool,
    dead: AtomicBool,
    will: LastWill,
}

/// Whether to do a call.
enum Life {
    Alive,
    Dying,
    Dead,
}

impl Mortal {
    /// Immortal until told otherwise.
    pub fn new(will: LastWill) -> Self {
        let (end, calls) = (AtomicU64::new(u64::MAX), AtomicU64::new(0));
        let (does_the_last, dead) = (AtomicBool::new(false), AtomicBool::new(false));
        Self { calls, end, does_the_last, dead, will }
    }

    /// Calls so far.
    pub fn calls(&self) -> u64 {
        self.calls.load(Ordering::SeqCst)
    }

    /// It dies after so many more calls, with the next.
    pub fn dies_after(&self, calls: u64, does_the_last: bool) {
        self.does_the_last.store(does_the_last, Ordering::SeqCst);
        self.end.store(self.calls() + calls, Ordering::SeqCst);
    }

    /// It dies now.
    pub fn die(&self) {
        if !self.dead.swap(true, Ordering::SeqCst) {
            (self.will)();
        }
    }

    fn enter(&self) -> Life {
        let call = self.calls.fetch_add(1, Ordering::SeqCst);
        if self.dead.load(Ordering::SeqCst) {
            return Life::Dead;
        }
        if call < self.end.load(Ordering::SeqCst) {
            return Life::Alive;
        }
        self.die();
        Life::Dying
    }
}

fn gone() -> KvError {
    KvError::Unavailable("the power has failed".to_owned())
}

#[async_trait::async_trait]
impl Interposer for Mortal {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        if matches!(call, Call::Watch | Call::Status | Call::Close) {
            return Ok(());
        }
        match self.enter() {
            Life::Alive => Ok(()),
            Life::Dying | Life::Dead => Err(gone()),
        }
    }

    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        match self.enter() {
            Life::Alive => inner.commit(id, batch).await,
            Life::Dying if self.does_the_last.load(Ordering::SeqCst) => {
                inner.commit(id, batch).await?;
                Ok(Outcome::Unknown)
            }
            Life::Dying | Life::Dead => Ok(Outcome::Unknown),
        }
    }
}
