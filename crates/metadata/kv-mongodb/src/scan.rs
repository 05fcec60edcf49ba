//! Pages and snapshots: reads at one time of the cluster.

use std::collections::VecDeque;
use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use kv::engine::PAGE_BYTES;
use kv::{Direction, Entry, Key, KeyRange, KvError, Page, Reader, Slices, Step, Versioned};
use mongodb::bson::Timestamp;
use types::{Revision, limits};

use crate::rows::{Row, head_id, record_id, record_ids};
use crate::shared::{Heads, Shared};
use crate::wire::{Find, Found, View};

/// What a scan first reads of its only slice, and of each of several. It reads more where the page goes on.
const FIRST_OF_ONE: usize = 128;
const FIRST_OF_SEVERAL: usize = 8;

/// The part of a range that lies in one slice.
struct Run {
    slice: usize,
    entries: VecDeque<Entry>,
    /// What is not read yet.
    rest: Option<KeyRange>,
    /// The size of its next read.
    next: usize,
}

impl Run {
    fn all_of(range: &KeyRange) -> Vec<Self> {
        let slices = Slices::of_range(range).iter();
        let next = if slices.clone().count() == 1 { FIRST_OF_ONE } else { FIRST_OF_SEVERAL };
        slices
            .map(|slice| Self { slice, entries: VecDeque::new(), rest: Some(range.clone()), next })
            .collect()
    }

    /// Passes over all that lies before `key`. A leap beyond what was read is likely followed by another.
    fn seek(&mut self, key: &Key) {
        self.entries.drain(..self.entries.partition_point(|entry| entry.key < *key));
        if self.rest.as_ref().is_some_and(|rest| rest.start() < key) {
            (self.rest, self.next) =
                (self.rest.take().and_then(|rest| rest.starting_at(key.clone())), FIRST_OF_SEVERAL);
        }
    }
}

impl Shared {
    async fn refill(
        &self,
        run: &mut Run,
        most: usize,
        way: Direction,
        time: Timestamp,
    ) -> Result<(), KvError> {
        let Some(range) = run.rest.take() else { return Ok(()) };
        let (ids, want) = (record_ids(run.slice, &range), run.next.min(most));
        let read = || async {
            let session = &mut self.wire.session().await?;
            self.wire.find(session, Find::range(&ids, want, way), View::At(time), PAGE_BYTES).await
        };
        let rows = self.repeatedly(Slices::one(run.slice), read).await?;
        run.entries = rows.iter().map(Row::entry).collect::<Result<_, _>>()?;
        let bytes: usize = run.entries.iter().map(|entry| entry.value.len()).sum();
        let last = run.entries.back().filter(|_| rows.len() == want || bytes >= PAGE_BYTES);
        run.rest = last.and_then(|last| range.beyond(&last.key, way));
        run.next = (8 * want).min(1 + PAGE_BYTES * rows.len() / bytes.max(1));
        Ok(())
    }

    /// The next entry of these runs. `most` bounds what is read ahead.
    async fn merge(
        &self,
        runs: &mut Vec<Run>,
        most: usize,
        way: Direction,
        time: Timestamp,
    ) -> Result<Option<Entry>, KvError> {
        let drained = runs.iter_mut().filter(|run| run.entries.is_empty());
        try_join_all(drained.map(|run| self.refill(run, most, way, time))).await?;
        runs.retain(|run| !run.entries.is_empty());
        let order =
            |one: &&mut Run, other: &&mut Run| one.entries[0].key.cmp(&other.entries[0].key);
        let first = if way == Direction::Forward {
            runs.iter_mut().min_by(order)
        } else {
            runs.iter_mut().max_by(order)
        };
        Ok(first.and_then(|run| run.entries.pop_front()))
    }

    pub(crate) async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        way: Direction,
        time: Timestamp,
    ) -> Result<Page, KvError> {
        let limit = limit.clamp(1, limits::KV_SCAN_MAX_ENTRIES);
        let (mut runs, mut page, mut bytes) = (Run::all_of(range), Page::default(), 0);
        while page.entries.len() < limit && bytes < PAGE_BYTES {
            let Some(entry) =
                self.merge(&mut runs, limit + 1 - page.entries.len(), way, time).await?
            else {
                break;
            };
            bytes += entry.value.len();
            page.entries.push(entry);
        }
        page.more = runs.iter().any(|run| !run.entries.is_empty() || run.rest.is_some());
        Ok(page)
    }

    async fn fetch_at(
        &self,
        slices: Slices,
        ids: Vec<String>,
        time: Timestamp,
    ) -> Result<Found, KvError> {
        let read = || async {
            self.wire
                .fetch(&mut self.wire.session().await?, ids.clone(), View::At(time), identity)
                .await
        };
        self.repeatedly(slices, read).await
    }

    pub(crate) async fn heads_at(&self, slices: Slices, time: Timestamp) -> Result<Heads, KvError> {
        let found = self.fetch_at(slices, slices.iter().map(head_id).collect(), time).await?;
        Ok(self.heads_in(&found, slices, &[])?)
    }
}

/// See [`Reader`]. It holds nothing on the server.
pub(crate) struct Snapshot {
    shared: Arc<Shared>,
    time: Timestamp,
    /// The slices whose commits `time` covers.
    slices: Slices,
    revision: Revision,
    end: Duration,
    /// Set for work that may outlast MongoDB's history, such as a backup.
    is_long: bool,
}

impl Snapshot {
    pub(crate) async fn open(
        shared: &Arc<Shared>,
        slices: Slices,
        life: Duration,
    ) -> Result<Box<dyn Reader>, KvError> {
        let slices = slices.and(Slices::one(slices.lowest()));
        let time = shared.fresh(slices).await?.time;
        let revision = shared
            .heads_at(slices, time)
            .await?
            .values()
            .map(|head| head.revision)
            .max()
            .unwrap_or_default();
        let end = shared.runtime.clock.monotonic().saturating_add(life);
        let is_long = life > crate::SNAPSHOT_LIFE;
        Ok(Box::new(Self { shared: shared.clone(), time, slices, revision, end, is_long }))
    }

    /// Long work that has lost its history would lose it again, so its error names the setting.
    fn explain(&self, error: KvError) -> KvError {
        match error {
            KvError::SnapshotExpired if self.is_long => KvError::Unavailable(
                "this work outlasted MongoDB's history: raise minSnapshotHistoryWindowInSeconds (300 by default) \
                 above its duration on all shards and config servers, and run it again"
                    .to_owned(),
            ),
            other => other,
        }
    }

    fn check(&self, wanted: Slices) -> Result<(), KvError> {
        if self.shared.runtime.clock.monotonic() >= self.end {
            return Err(KvError::SnapshotExpired);
        }
        if wanted.without(self.slices) != Slices::default() {
            return Err(KvError::Unavailable(
                "a shard of MongoDB was away when this read began".to_owned(),
            ));
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Reader for Snapshot {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        Ok(self.multi_get(std::slice::from_ref(key)).await?.pop().flatten())
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let slices = keys.iter().map(Slices::slice_of).collect();
        self.check(slices)?;
        let ids: Vec<String> = keys.iter().map(record_id).collect();
        let found = self
            .shared
            .fetch_at(slices, ids.clone(), self.time)
            .await
            .map_err(|error| self.explain(error))?;
        Ok(ids.iter().map(|id| found.get(id)?.as_ref().map(Row::versioned)).collect())
    }

    async fn scan(&self, range: &KeyRange, limit: usize, way: Direction) -> Result<Page, KvError> {
        self.check(Slices::of_range(range))?;
        self.shared.scan(range, limit, way, self.time).await.map_err(|error| self.explain(error))
    }

    /// A leap reads only the slices that it concerns.
    async fn visit(
        &self,
        range: &KeyRange,
        visit: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        self.check(Slices::of_range(range))?;
        let (mut runs, most) = (Run::all_of(range), limits::KV_SCAN_MAX_ENTRIES);
        while let Some(entry) = self
            .shared
            .merge(&mut runs, most, Direction::Forward, self.time)
            .await
            .map_err(|error| self.explain(error))?
        {
            match visit(entry.key.as_bytes(), &entry.value, entry.revision) {
                Step::Next => {}
                Step::SeekTo(key) => runs.iter_mut().for_each(|run| run.seek(&key)),
                Step::Stop => break,
            }
        }
        Ok(())
    }
}
