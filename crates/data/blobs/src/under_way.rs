//! The places of the blobs that are being written, or wait for their record.
//!
//! Such a blob may have lost a shard, or have a placement from a time when drives were offline. It can be acknowledged at
//! any moment, so health must count it before it permits the loss of a drive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use erasure::Geometry;
use parking_lot::Mutex;
use types::DriveId;

use crate::{BlobStore, StoredBlob};

/// The shards that a write still has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WritePlaces {
    /// The number of shards that a read needs.
    pub needed: usize,
    /// Each has one shard.
    pub drives: BTreeSet<DriveId>,
}

/// A durable blob that no record names yet.
pub struct ListedBlob {
    /// The blob.
    pub blob: StoredBlob,
    /// Its owner keeps this until the record is committed, or the blob is given up.
    pub listed: ListedWrite,
}

#[derive(Default)]
pub(crate) struct WriteList {
    next: u64,
    writes: BTreeMap<u64, WritePlaces>,
}

/// Keeps a write in [`BlobStore::writes_under_way`] until it is dropped.
pub struct ListedWrite {
    list: Arc<Mutex<WriteList>>,
    number: u64,
}

impl ListedWrite {
    pub(crate) fn new(
        list: &Arc<Mutex<WriteList>>,
        geometry: Geometry,
        drives: BTreeSet<DriveId>,
    ) -> Self {
        let mut locked = list.lock();
        let number = locked.next;
        locked.next += 1;
        locked.writes.insert(number, WritePlaces { needed: geometry.data(), drives });
        Self { list: list.clone(), number }
    }

    pub(crate) fn add_drive(&self, drive: DriveId) {
        if let Some(places) = self.list.lock().writes.get_mut(&self.number) {
            places.drives.insert(drive);
        }
    }

    pub(crate) fn remove_drive(&self, drive: DriveId) {
        if let Some(places) = self.list.lock().writes.get_mut(&self.number) {
            places.drives.remove(&drive);
        }
    }
}

impl Drop for ListedWrite {
    fn drop(&mut self) {
        self.list.lock().writes.remove(&self.number);
    }
}

impl BlobStore {
    /// The running writes of this process, and each [`ListedBlob`] that it holds.
    pub fn writes_under_way(&self) -> Vec<WritePlaces> {
        self.inner.under_way.lock().writes.values().cloned().collect()
    }
}
