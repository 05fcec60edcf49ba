//! What the machine is kept in: an ordered map of bytes that takes batches all or nothing, and keeps them in order
//! when the power fails. Not here: what the keys and values mean (`record.rs`).

use std::sync::Arc;

use kv::engine::{Base, Headroom};
use kv::{Key, KeyRange, KvError};
use kv_fjall::Slice;
use kv_fjall::reader::{Show, Shown};
use types::Revision;

use super::memory::MemoryStore;
use super::record::Applied;

/// Changes that are made together: values to put, `None` to remove. Of a key that comes twice, the later counts.
pub(super) type Changes = Vec<(Slice, Option<Slice>)>;

/// The state of one machine, between an open and the end of the process or its replacement by a snapshot. Calls block.
///
/// The promise that all rests on: whenever the process or the power ends, the next open finds exactly what some number
/// of batches, from the first on, come to; at least all that a [`Self::persist`] which has returned had behind it.
pub(super) trait MachineStore: Send + Sync + 'static {
    /// Makes changes in memory. Only one caller at a time.
    ///
    /// # Errors
    /// When nobody can say what of it is there: the store takes no more.
    fn write(&self, changes: Changes) -> Result<(), KvError>;

    /// What is there now. Only for the one who writes, between two writes.
    fn view(&self, revision: Revision) -> Arc<dyn MachineView>;

    /// The newest value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError>;

    /// Makes durable all that was written before the call, and remembers, durable too, that `applied` is: a store that
    /// has less at the next open is refused. Beside writes, from any thread.
    ///
    /// # Errors
    /// As those of [`Self::write`].
    fn persist(&self, applied: &Applied) -> Result<(), KvError>;

    /// Bytes that its records take up, about.
    fn disk_bytes(&self) -> u64 {
        0
    }

    /// Bytes that are to stay free on its file system: what merges and deletes may need.
    fn spare_bytes(&self) -> u64 {
        0
    }

    /// Has what was deleted give its room back. `refresh` is to take a new view in place of a standing one. Blocks for
    /// seconds, beside writes.
    ///
    /// # Errors
    /// As those of [`Self::write`]: the store is to be opened again.
    fn reclaim(&self, _: Headroom, refresh: &dyn Fn()) -> Result<(), KvError> {
        refresh();
        Ok(())
    }

    /// Spares the next open a replay of the log. Durability does not depend on it. Blocks.
    fn flush(&self) -> Result<(), KvError> {
        Ok(())
    }

    /// Its number among the stores of its place.
    fn number(&self) -> u64;

    /// Says whether its files go once nobody uses them any more: those of a staged store do until it is promoted, and
    /// those of one that was replaced.
    fn retire(&self, retired: bool);

    /// The store, if it is one in memory.
    fn as_memory(&self) -> Option<&MemoryStore> {
        None
    }
}

/// A store as of one revision.
pub(super) trait MachineView: Shown {
    /// See [`Base::peek`].
    fn peek(
        &self,
        key: &Key,
        limit: usize,
    ) -> Result<Option<(Revision, Option<bytes::Bytes>)>, KvError>;

    /// See [`Base::keys`].
    fn keys<'a>(&'a self, range: &KeyRange) -> Box<dyn Iterator<Item = Result<Key, KvError>> + 'a>;

    /// Shows all keys from `start` on in order, the machine's own too, with what is stored under them, as long as
    /// `show` says so.
    fn walk(&self, start: &[u8], show: Show<'_>) -> Result<(), KvError>;
}

/// Where the stores of one replica are: the one in use, and those that are being filled by snapshots.
pub(super) trait MachinePlace: Send + Sync + 'static {
    /// Opens the store in use, or an empty one, and removes what a crash has left of others.
    fn open(&self) -> Result<Arc<dyn MachineStore>, KvError>;

    /// A new, empty store, which is lost with the process unless it is promoted.
    fn stage(&self) -> Result<Arc<dyn MachineStore>, KvError>;

    /// Makes a persisted store the one in use, durably and all at once.
    fn promote(&self, staged: &dyn MachineStore) -> Result<(), KvError>;
}

/// The newest view, as what a group is evaluated against.
pub(super) struct Newest<'a>(pub(super) &'a dyn MachineView);

impl Base for Newest<'_> {
    fn revision(&self) -> Revision {
        self.0.revision()
    }

    fn peek(
        &self,
        key: &Key,
        limit: usize,
    ) -> Result<Option<(Revision, Option<bytes::Bytes>)>, KvError> {
        self.0.peek(key, limit)
    }

    fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Result<Key, KvError>> {
        self.0.keys(range)
    }
}
