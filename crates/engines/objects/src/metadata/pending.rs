//! Bytes that wait for the commit that names them.

use std::time::Duration;

use blobs::{Held, ListedBlob, ListedWrite, StoredBlob};
use bytes::Bytes;
use object_records::Home;
use parking_lot::Mutex;

use crate::engine::Engine;

const DOUBTS_MAX: usize = 10_000;

/// Where a taken body is.
pub(crate) enum TakenBytes {
    /// In memory: the stored form of an inline body, and what pays for them.
    Inline { bytes: Bytes, _held: Held },
    /// On drives.
    Blob(Pending),
}

impl TakenBytes {
    /// The bytes to be stored beside a record; none for a blob.
    pub(crate) fn inline(&self) -> &[u8] {
        match self {
            Self::Inline { bytes, .. } => bytes,
            Self::Blob(_) => &[],
        }
    }

    /// The blob, if it is one.
    pub(crate) fn blob(&self) -> Option<&StoredBlob> {
        match self {
            Self::Inline { .. } => None,
            Self::Blob(pending) => Some(&pending.blob),
        }
    }
}

/// A durable blob that no record names yet. Dropping it while it is held discards its shards in the background. Dropping
/// it during its commit leaves it to the collector, which finds out what became of that.
pub(crate) struct Pending {
    blob: StoredBlob,
    engine: Engine,
    stage: Stage,
    pub(crate) home: Home,
    /// Start of its write, on the monotonic clock.
    began: Duration,
    _listed: ListedWrite,
}

#[derive(Clone, Copy)]
enum Stage {
    Held,
    InDoubt,
    Recorded,
}

impl Pending {
    /// Held.
    pub(crate) fn new(new: ListedBlob, engine: Engine, home: Home, began: Duration) -> Self {
        let ListedBlob { blob, listed } = new;
        Self { blob, engine, stage: Stage::Held, home, began, _listed: listed }
    }

    /// The blob.
    pub(crate) fn blob(&self) -> &StoredBlob {
        &self.blob
    }

    /// From now on nobody may discard it: a commit that names it is under way.
    pub(crate) fn release(&mut self) {
        self.stage = Stage::InDoubt;
    }

    /// It is certain that no record names it.
    pub(crate) fn hold(&mut self) {
        self.stage = Stage::Held;
    }

    /// Its record has committed as `recorded`.
    pub(crate) async fn confirm(&mut self, recorded: &StoredBlob) {
        self.engine.note_written(recorded);
        self.engine.recheck_slow_write(self.home, recorded, self.began).await;
        // Only now, so that the collector repeats a check that was cut short.
        self.stage = Stage::Recorded;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let inner = &self.engine.inner;
        match self.stage {
            Stage::Held => {
                // Without a runtime (the process is going down) its shards stay until the session's end proves that
                // they are garbage.
                let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
                let blobs = inner.blobs.clone();
                let blob = self.blob.clone();
                runtime.spawn(async move { blobs.discard(&blob).await });
            }
            Stage::InDoubt => {
                inner.doubts.add(DoubtedBlob { home: self.home, blob: self.blob.clone() });
            }
            Stage::Recorded => {}
        }
    }
}

/// A new blob whose commit was given up without an outcome. This process does not try it again.
pub(crate) struct DoubtedBlob {
    pub(crate) home: Home,
    pub(crate) blob: StoredBlob,
}

/// The blobs that wait for the collector (`collect/doubts.rs`). A scrub finds those that a process leaves here.
#[derive(Default)]
pub(crate) struct DoubtQueue(Mutex<Vec<DoubtedBlob>>);

impl DoubtQueue {
    fn add(&self, doubt: DoubtedBlob) {
        let mut waiting = self.0.lock();
        if waiting.len() < DOUBTS_MAX {
            waiting.push(doubt);
        } else {
            tracing::warn!(blob = %doubt.blob.id, "a write of unknown outcome is left to scrubbing");
        }
    }

    pub(crate) fn take(&self) -> Vec<DoubtedBlob> {
        std::mem::take(&mut self.0.lock())
    }
}
