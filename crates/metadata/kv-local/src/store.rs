//! What the embedded engine keeps in which keyspace, and what it reads of that when it opens.

use std::path::Path;
use std::sync::Arc;

use kv::engine::{Decided, Headroom, Memo, SessionRecord, SessionTable};
use kv::{Event, KvError, Versioned};
use kv_fjall::record::{
    FORMAT, FORMAT_KEY, IMPORT_KEY, OUTCOME_KEYS, REVISION_KEY, SESSION_KEYS, damaged,
    decode_outcome, decode_session, encode_outcome, encode_session, encode_value, outcome_key,
    session_key,
};
use kv_fjall::{Batch, Durability, IfAbsent, Library, Settings, Space, View};
use runtime::disk::Disk;
use types::Revision;

use super::LsmOptions;

/// Newest ended sessions whose outcomes survive an open.
const ENDED_WINDOWS_KEPT: usize = 2;
/// Items in one of the library's batches while outcomes are dropped.
const FORGET_ITEMS: usize = 4096;

/// The open library.
#[derive(Clone)]
pub(super) struct Store {
    library: Library,
    data: Space,
    meta: Space,
}

/// What the engine keeps in memory of the `meta` keyspace.
pub(super) struct Recovered {
    pub(super) revision: Revision,
    pub(super) sessions: SessionTable,
}

impl Store {
    /// Opens or makes the library's files in `dir`, which the caller has locked. Blocks.
    pub(super) fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        options: &LsmOptions,
        if_absent: IfAbsent,
    ) -> Result<(Self, Recovered), KvError> {
        let memtable_bytes = options.memtable_bytes;
        let keyspaces = [("data", memtable_bytes), ("meta", memtable_bytes.min(8 << 20))];
        let settings = Settings {
            if_absent,
            cache_bytes: options.cache_bytes,
            // Of two, the first would spin while the second merges tables.
            threads: 1,
            durability: Durability::EachBatch,
            keyspaces: &keyspaces,
            table_bytes: options.table_bytes,
        };
        let (library, spaces) = Library::open(disk, dir, &settings)?;
        let [data, meta] = <[Space; 2]>::try_from(spaces)
            .map_err(|_| damaged("the library does not give what it was asked for"))?;
        let store = Self { library, data, meta };
        store.check_format(if_absent)?;
        store.check_whole(dir)?;
        let recovered = store.recover()?;
        Ok((store, recovered))
    }

    fn check_format(&self, if_absent: IfAbsent) -> Result<(), KvError> {
        match self.meta.get(FORMAT_KEY)? {
            Some(found) if found == FORMAT => Ok(()),
            Some(found) if found.starts_with(&FORMAT[..4]) => Err(damaged(&format!(
                "the store has format {:?} and this program knows only {:?}; use the newer program",
                found, FORMAT
            ))),
            Some(_) => Err(damaged("the format record is not one")),
            // The library creates a database by itself if the drive leaves at the last moment.
            None if if_absent == IfAbsent::Refuse => Err(damaged("the store has no format record")),
            None if self.data.is_empty()? => {
                let mut batch = self.batch();
                batch.inner.insert(&self.meta, FORMAT_KEY, FORMAT);
                batch.commit()
            }
            None => Err(damaged("the store has data but no format record")),
        }
    }

    /// Refuses a store whose filling was interrupted.
    fn check_whole(&self, dir: &Path) -> Result<(), KvError> {
        if self.meta.get(IMPORT_KEY)?.is_none() {
            return Ok(());
        }
        let place = dir.parent().unwrap_or(dir).display();
        Err(KvError::Unavailable(format!(
            "the filling of {place} was interrupted and it holds only a part: remove {place} and begin again"
        )))
    }

    /// Whether there is no record at all.
    pub(super) fn is_empty(&self) -> Result<bool, KvError> {
        self.data.is_empty()
    }

    fn recover(&self) -> Result<Recovered, KvError> {
        let revision = match self.meta.get(REVISION_KEY)? {
            None => Revision(0),
            Some(bytes) => bytes
                .try_into()
                .map(|bytes| Revision(u64::from_be_bytes(bytes)))
                .map_err(|_| damaged("the newest revision does not parse"))?,
        };
        self.forget_ended()?;
        let mut sessions = SessionTable::default();
        for record in self.session_records()? {
            sessions.put(record);
        }
        for item in self.meta.prefix(&[OUTCOME_KEYS]) {
            let (key, value) = item?;
            let (id, memo) = decode_outcome(&key, &value)?;
            sessions.remember(id, memo);
        }
        Ok(Recovered { revision, sessions })
    }

    fn session_records(&self) -> Result<Vec<SessionRecord>, KvError> {
        let mut records = Vec::new();
        for item in self.meta.prefix(&[SESSION_KEYS]) {
            let (key, value) = item?;
            records.push(decode_session(&key, &value)?);
        }
        Ok(records)
    }

    /// Drops the outcomes of sessions that ended long ago; their records stay.
    fn forget_ended(&self) -> Result<(), KvError> {
        let mut ended = self.session_records()?;
        ended.retain(|record| record.info.ended.is_some());
        ended.sort_by_key(|record| std::cmp::Reverse(record.info.ended));
        for mut record in ended.into_iter().skip(ENDED_WINDOWS_KEPT) {
            if record.floor > record.info.last_sequence {
                continue;
            }
            // The record goes first: outcomes must never be missing while it says that they are there.
            record = SessionRecord::without_outcomes(record.info);
            let mut batch = self.batch();
            batch.put_session(&record);
            let mut prefix = vec![OUTCOME_KEYS];
            prefix.extend_from_slice(&record.info.id.to_bytes());
            for item in self.meta.prefix(&prefix) {
                let (key, _) = item?;
                batch.inner.remove(&self.meta, key);
                if batch.inner.change_count() >= FORGET_ITEMS {
                    std::mem::replace(&mut batch, self.batch()).commit()?;
                }
            }
            batch.commit()?;
        }
        Ok(())
    }

    /// A batch of the library, to be filled and committed by the one writing thread.
    pub(super) fn batch(&self) -> StoreBatch {
        StoreBatch { inner: self.library.batch(), store: self.clone() }
    }

    /// What is stored now. Only for the writing thread, and only while it is not writing.
    pub(super) fn view(&self, revision: Revision) -> Arc<View> {
        self.library.view(&self.data, revision)
    }

    /// See [`Library::spare_bytes`].
    pub(super) fn spare_bytes(&self) -> u64 {
        self.library.spare_bytes()
    }

    /// See [`Library::reclaim`].
    pub(super) fn reclaim(&self, headroom: Headroom, refresh: &dyn Fn()) -> Result<(), KvError> {
        self.library.reclaim(headroom, refresh)
    }

    /// Bytes on disk.
    pub(super) fn disk_bytes(&self) -> Result<u64, KvError> {
        self.library.disk_bytes()
    }
}

/// Writes that go into the library together.
pub(super) struct StoreBatch {
    inner: Batch,
    store: Store,
}

impl StoreBatch {
    /// Puts all that a group came to, given the sessions before it.
    pub(super) fn fill(&mut self, decided: &Decided, table: &SessionTable) {
        for (key, record) in &decided.records {
            match record {
                Some(Versioned { value, revision }) => self.inner.insert(
                    &self.store.data,
                    key.as_bytes(),
                    encode_value(*revision, value),
                ),
                None => self.inner.remove(&self.store.data, key.as_bytes()),
            }
        }
        for (id, memo) in &decided.outcomes {
            self.put_outcome(*id, *memo);
        }
        decided.sessions.values().for_each(|record| self.put_session(record));
        for session in &decided.forgotten {
            self.inner.remove(&self.store.meta, session_key(*session));
            for id in table.outcomes(*session) {
                self.inner.remove(&self.store.meta, outcome_key(id));
            }
        }
        self.inner.insert(&self.store.meta, REVISION_KEY, decided.revision.0.to_be_bytes());
    }

    /// How many items there are.
    pub(super) fn len(&self) -> usize {
        self.inner.change_count()
    }

    /// Says that the store is being filled.
    pub(super) fn mark_import(&mut self) {
        self.inner.insert(&self.store.meta, IMPORT_KEY, b"");
    }

    /// Puts or removes a record as another store had it.
    pub(super) fn put_event(&mut self, event: &Event) {
        let Event { key, value, revision } = event;
        match value {
            Some(value) => {
                let stored = encode_value(*revision, value);
                self.inner.insert(&self.store.data, key.as_bytes(), stored);
            }
            None => self.inner.remove(&self.store.data, key.as_bytes()),
        }
    }

    /// Says that the store is filled, and with what beside its records.
    pub(super) fn complete_import(&mut self, revision: Revision, sessions: &[SessionRecord]) {
        sessions.iter().for_each(|record| self.put_session(record));
        self.inner.insert(&self.store.meta, REVISION_KEY, revision.0.to_be_bytes());
        self.inner.remove(&self.store.meta, IMPORT_KEY);
    }

    /// Puts a session.
    fn put_session(&mut self, record: &SessionRecord) {
        let key = session_key(record.info.id);
        self.inner.insert(&self.store.meta, key, encode_session(record));
    }

    /// Puts an outcome.
    pub(super) fn put_outcome(&mut self, id: types::BatchId, memo: Memo) {
        self.inner.insert(&self.store.meta, outcome_key(id), encode_outcome(memo, id.sequence));
    }

    /// Writes all of it to the journal, syncs that, and only then lets it be seen.
    ///
    /// # Errors
    /// Whatever happened: nobody can say whether the batch will be there after the next open.
    pub(super) fn commit(self) -> Result<(), KvError> {
        self.inner.commit()
    }
}
