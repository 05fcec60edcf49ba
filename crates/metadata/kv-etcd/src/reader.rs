//! Reads: of the newest, and of one revision of etcd.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::engine::PAGE_BYTES;
use kv::{Direction, Entry, Key, KeyRange, KvError, Page, Reader, Versioned};
use types::{Revision, limits};

use super::Shared;
use super::client::{CallError, RangeRequest, RequestOp, SortOrder};
use super::compaction::Hold;
use super::layout::decode_record;
use super::store::EtcdStore;

/// Entries of the first request of a scan when nothing is known: some MiB, should all have the longest value.
const FIRST_ENTRIES: usize = 16;
/// Entries of the first request of a scan at most: what was short before may be long here.
const FIRST_ENTRIES_MAX: usize = 1024;
/// By how much a request of a scan may ask for more than the one before.
const GROWTH: usize = 8;

impl EtcdStore {
    /// One record at a revision of etcd; 0 is the newest.
    pub(super) async fn get(&self, key: &Key, at: i64) -> Result<Option<Versioned>, KvError> {
        let ask =
            RangeRequest { key: self.layout.key(key), revision: at, ..RangeRequest::default() };
        let answer = self.range(&ask).await.map_err(CallError::of_read)?;
        answer.kvs.first().map(|kv| decode_record(key, &kv.value)).transpose()
    }

    /// Several records at one revision.
    pub(super) async fn multi_get(
        &self,
        keys: &[Key],
        at: i64,
    ) -> Result<Vec<Option<Versioned>>, KvError> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let ops = keys.iter().map(|key| RequestOp::get(self.layout.key(key), at)).collect();
        let (_, found) = self.read_all(ops, at).await.map_err(CallError::of_read)?;
        let records = keys.iter().zip(&found);
        records
            .map(|(key, found)| {
                found.kvs.first().map(|kv| decode_record(key, &kv.value)).transpose()
            })
            .collect()
    }

    /// A page, in as many requests as it takes not to ask for much more than a page has. All see one revision.
    pub(super) async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
        at: i64,
    ) -> Result<Page, KvError> {
        let limit = limit.clamp(1, limits::KV_SCAN_MAX_ENTRIES);
        let (mut key, mut range_end) = self.layout.range(range);
        let mut page = Page::default();
        let (mut at, mut bytes, mut want) = (at, 0, self.first_entries());
        let order = match direction {
            // The order of its index. Whenever it is told to sort, it reads all of the range and cuts then.
            Direction::Forward => SortOrder::None,
            Direction::Backward => SortOrder::Descend,
        };
        loop {
            let ask = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                limit: want.min(limit - page.entries.len()) as i64,
                revision: at,
                sort_order: order as i32,
                ..RangeRequest::default()
            };
            let answer = match self.range(&ask).await {
                Err(CallError::TooLong(_)) if want > 1 => {
                    want /= 2;
                    continue;
                }
                answer => answer.map_err(CallError::of_read)?,
            };
            if at == 0 {
                at = answer.header.map_or(0, |header| header.revision);
            }
            page.more = answer.more;
            let count = answer.kvs.len();
            for kv in answer.kvs {
                // The page ended within what was asked for.
                if bytes >= PAGE_BYTES {
                    self.note_value_bytes(bytes, page.entries.len());
                    page.more = true;
                    return Ok(page);
                }
                let found = self.layout.parse(&kv.key)?;
                let Versioned { value, revision } = decode_record(&found, &kv.value)?;
                bytes += value.len();
                match direction {
                    Direction::Forward => key = self.layout.key(&found.successor()),
                    Direction::Backward => range_end = kv.key,
                }
                page.entries.push(Entry { key: found, value, revision });
            }
            if !page.more || count == 0 || page.entries.len() >= limit || bytes >= PAGE_BYTES {
                self.note_value_bytes(bytes, page.entries.len());
                return Ok(page);
            }
            let mean = bytes / page.entries.len().max(1) + 1;
            want = ((PAGE_BYTES - bytes) / mean).clamp(1, want * GROWTH);
        }
    }
}

impl EtcdStore {
    /// How many entries a scan asks for first: about a page, if values are as long as they were.
    fn first_entries(&self) -> usize {
        match self.value_bytes.load(Ordering::Relaxed) {
            0 => FIRST_ENTRIES,
            mean => (PAGE_BYTES / mean).clamp(FIRST_ENTRIES, FIRST_ENTRIES_MAX),
        }
    }

    /// Notes how long the values of a page were. Longer ones count at once, shorter ones by and by: too few entries
    /// cost a request, too many cost the server what nobody wants.
    fn note_value_bytes(&self, bytes: usize, entries: usize) {
        let Some(mean) = bytes.checked_div(entries) else { return };
        let known = self.value_bytes.load(Ordering::Relaxed);
        let slowly = known - known / 8;
        self.value_bytes.store(mean.max(slowly).max(1), Ordering::Relaxed);
    }
}

/// See [`Reader`].
pub(super) struct Snapshot {
    pub(super) shared: std::sync::Arc<Shared>,
    /// The revision of etcd.
    pub(super) at: i64,
    pub(super) revision: Revision,
    /// On the monotonic clock.
    pub(super) deadline: Duration,
    /// Keeps others from compacting it away, where its life is long.
    pub(super) _hold: Option<Hold>,
}

impl Snapshot {
    fn store(&self) -> Result<&EtcdStore, KvError> {
        self.shared.check_open()?;
        if self.shared.store.client.clock().monotonic() >= self.deadline {
            return Err(KvError::SnapshotExpired);
        }
        self.shared.store.seen.gone_back.check()?;
        Ok(&self.shared.store)
    }
}

#[async_trait::async_trait]
impl Reader for Snapshot {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.store()?.get(key, self.at).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.store()?.multi_get(keys, self.at).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        self.store()?.scan(range, limit, direction, self.at).await
    }
}
