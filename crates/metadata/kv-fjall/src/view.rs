//! Reads at one point of a keyspace's history.
//!
//! Why a [`View`] of our own, when the library has snapshots: the library moves its visible sequence
//! number on not only when a batch is published but also when a flush or a compaction ends. A snapshot
//! taken between the allocation of a batch's number and the end of its commit can therefore see the batch
//! appear item by item. Views are taken only by the one thread that writes, between two writes, when
//! nothing is under way: whatever comes later has a number behind the view's.
use std::sync::Arc;

use fjall::{Keyspace, Readable as _, Snapshot};
use kv::engine::Base;
use kv::{Direction, Key, KeyRange, KvError, Page, Versioned};
use types::Revision;

use super::cache::PointCache;
use super::record::{decode_value, split_value, stored_key};
use super::{KeepOpen, Library, Space, failure};
use crate::reader::{Cursor, Show, Shown, Stored, page};

/// A keyspace as of one revision. Cheap to share; the library keeps what it shows until it is dropped.
pub struct View {
    snapshot: Snapshot,
    data: Keyspace,
    revision: Revision,
    /// The cache of this keyspace, and the number of the last batch that this view shows.
    cache: Option<(Arc<PointCache>, u64)>,
    keep_open: Arc<KeepOpen>,
}

fn unreadable(error: fjall::Error) -> KvError {
    failure("cannot read", error)
}

impl View {
    /// What is there now.
    pub(super) fn new(library: &Library, space: &Space, revision: Revision) -> Self {
        Self {
            cache: space.is_cached().then(|| (library.cache.clone(), library.cache.last_batch())),
            snapshot: library.database.snapshot(),
            data: space.keyspace.clone(),
            revision,
            keep_open: library.keep_open.clone(),
        }
    }

    /// One record, as stored.
    fn stored(&self, key: &Key) -> Result<Option<fjall::UserValue>, KvError> {
        self.snapshot.get(&self.data, key.as_bytes()).map_err(unreadable)
    }

    fn iterate(&self, range: &KeyRange) -> fjall::Iter {
        self.snapshot.range(&self.data, range.start().as_bytes()..range.end().as_bytes())
    }

    /// The keys of a range, ascending.
    pub fn stored_keys(
        &self,
        range: &KeyRange,
    ) -> impl Iterator<Item = Result<Key, KvError>> + use<> {
        self.iterate(range).map(|item| stored_key(&item.key().map_err(unreadable)?))
    }

    /// Shows all keys from `start` on, whatever they are, with what is stored under them, as long as `show` says so.
    pub fn walk(&self, start: &[u8], show: Show<'_>) -> Result<(), KvError> {
        for item in self.snapshot.range(&self.data, start..) {
            let (key, stored) = item.into_inner().map_err(unreadable)?;
            if show(&key, &stored).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl Shown for View {
    fn revision(&self) -> Revision {
        self.revision
    }

    /// Always reads the files: a replica's success here is the evidence against another replica's disk.
    fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let found = self.stored(key)?.map(|stored| decode_value(&stored)).transpose()?;
        if let Some((cache, batch)) = &self.cache {
            cache.fill(*batch, key.as_bytes(), found.clone());
        }
        Ok(found)
    }

    fn cached(&self, key: &Key) -> Option<Option<Versioned>> {
        let (cache, batch) = self.cache.as_ref()?;
        cache.get(*batch, key.as_bytes())
    }

    fn scan(&self, range: &KeyRange, limit: usize, direction: Direction) -> Result<Page, KvError> {
        let items = self.iterate(range).map(|item| item.into_inner().map_err(unreadable));
        match direction {
            Direction::Forward => page(items, limit),
            Direction::Backward => page(items.rev(), limit),
        }
    }

    fn cursor(&self, range: &KeyRange) -> Box<dyn Cursor> {
        let (snapshot, data) = (self.snapshot.clone(), self.data.clone());
        Box::new(Entries {
            items: None,
            pending: Some(range.clone()),
            snapshot,
            data,
            _keep_open: self.keep_open.clone(),
        })
    }
}

impl Base for View {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn peek(
        &self,
        key: &Key,
        limit: usize,
    ) -> Result<Option<(Revision, Option<bytes::Bytes>)>, KvError> {
        let Some(stored) = self.stored(key)? else { return Ok(None) };
        let (revision, value) = split_value(&stored)?;
        let short = value.len() <= limit;
        Ok(Some((revision, short.then(|| bytes::Bytes::copy_from_slice(value)))))
    }

    fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Result<Key, KvError>> {
        self.stored_keys(range)
    }
}

/// See [`Cursor`].
struct Entries {
    items: Option<fjall::Iter>,
    /// The range that the next read opens: opening and closing an iterator may block.
    pending: Option<KeyRange>,
    snapshot: Snapshot,
    data: Keyspace,
    _keep_open: Arc<KeepOpen>,
}

impl Cursor for Entries {
    fn next(&mut self) -> Option<Result<Stored, KvError>> {
        if let Some(range) = self.pending.take() {
            let range = range.start().as_bytes()..range.end().as_bytes();
            self.items = Some(self.snapshot.range(&self.data, range));
        }
        Some(self.items.as_mut()?.next()?.into_inner().map_err(unreadable))
    }

    fn seek(&mut self, rest: KeyRange) {
        self.pending = Some(rest);
    }
}
