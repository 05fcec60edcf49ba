//! Filling a store that was never written with what another one held: see [`Import`].
//!
//! A marker is written first and leaves with the batch that completes the store. Where it stands, the store holds
//! only a part and is not opened. While the import lasts, it is the one that writes; the commit thread refuses what
//! it is asked.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use kv::engine::{Headroom, SessionRecord, begin_again, headroom};
use kv::{Event, Import, KvError, SessionInfo};
use kv_fjall::reader::Shown as _;
use runtime::disk::{Disk, Space};
use runtime::off_the_runtime;
use types::Revision;

use super::Shared;
use super::store::{Store, StoreBatch};

/// What one batch of the library may hold while a store is filled: bounds memory, and what a sync is for.
const CHUNK_BYTES: usize = 4 << 20;
/// See [`CHUNK_BYTES`].
const CHUNK_ITEMS: usize = 16_384;

/// Who writes.
#[derive(Default)]
pub(super) struct Phase(AtomicU8);

const SERVES: u8 = 0;
const IS_FILLED: u8 = 1;
const WAS_GIVEN_UP: u8 = 2;

impl Phase {
    /// Nothing when the store serves, or else why it does not.
    pub(super) fn check(&self) -> Result<(), KvError> {
        match self.0.load(Ordering::Acquire) {
            SERVES => Ok(()),
            IS_FILLED => Err(KvError::Unavailable("the store is being filled".to_owned())),
            _ => Err(KvError::Unavailable("the filling of the store was given up".to_owned())),
        }
    }

    fn set(&self, phase: u8) {
        self.0.store(phase, Ordering::Release);
    }
}

/// The file system under a store, and how much room is to stay free on it.
pub(super) struct Room {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) reserve_bytes: u64,
}

impl Room {
    /// The file system's size, and what is left of it, to be compared with the reserve: see [`headroom::as_usual`]. `None`
    /// when the disk does not say.
    pub(super) fn space(&self, store: &Store) -> Option<Space> {
        let space = self.disk.space(&self.dir).inspect_err(|error| {
            tracing::debug!(%error, "cannot tell how much room is left");
        });
        let Space { total, available } = space.ok()?;
        let available = headroom::as_usual(available, store.spare_bytes(), self.reserve_bytes);
        Some(Space { total, available })
    }

    /// How much room is left, given a result of [`Self::space`].
    pub(super) fn headroom(&self, space: Option<Space>) -> Headroom {
        space.map_or(Headroom::Enough, |space| Headroom::of(space.available, self.reserve_bytes))
    }

    /// The warning for operators while the file system is full or nearly so, given a result of [`Self::space`].
    pub(super) fn warning(&self, space: Option<Space>) -> Option<String> {
        space.and_then(|space| headroom::warning(space.available, space.total, self.reserve_bytes))
    }
}

/// An import under way.
pub(super) struct LsmImport {
    shared: Arc<Shared>,
    store: Store,
    room: Arc<Room>,
    /// The newest revision of what was applied.
    newest: Revision,
    finished: bool,
}

impl LsmImport {
    /// Begins, when nothing was ever written.
    pub(super) fn begin(shared: Arc<Shared>, room: Arc<Room>) -> Result<Self, KvError> {
        let store = shared.store.lock().clone().ok_or_else(kv::engine::closed)?;
        // Whoever commits holds this; so nothing is under way, and nothing will be.
        let writing = shared.writing.lock();
        let view = shared.view()?;
        let unwritten = view.revision() == Revision(0)
            && shared.sessions.read().infos().is_empty()
            && store.is_empty()?;
        if !unwritten {
            return Err(KvError::Unavailable(format!(
                "{} already holds something: only a store that was never written can be filled",
                room.dir.display()
            )));
        }
        shared.phase.set(IS_FILLED);
        *shared.view.write() = None;
        let mut batch = store.batch();
        batch.mark_import();
        let marked = shared.write(batch);
        drop(writing);
        let import = Self { shared, store, room, newest: Revision(0), finished: false };
        marked.map(|()| import)
    }

    fn write(&self, batch: StoreBatch) -> Result<(), KvError> {
        if self.room.headroom(self.room.space(&self.store)) < Headroom::Enough {
            return Err(KvError::Full(format!(
                "the file system of {} has less room left than is kept in reserve",
                self.room.dir.display()
            )));
        }
        let _writing = self.shared.writing.lock();
        if self.shared.store.lock().is_none() {
            return Err(kv::engine::closed());
        }
        off_the_runtime(|| self.shared.write(batch))
    }

    fn apply_all(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        let mut batch = self.store.batch();
        let mut bytes = 0;
        for event in events {
            self.newest = self.newest.max(event.revision);
            bytes += event.key.as_bytes().len() + event.value.as_ref().map_or(0, |v| v.len());
            batch.put_event(&event);
            if bytes >= CHUNK_BYTES || batch.len() >= CHUNK_ITEMS {
                self.write(std::mem::replace(&mut batch, self.store.batch()))?;
                bytes = 0;
            }
        }
        if batch.len() > 0 { self.write(batch) } else { Ok(()) }
    }

    fn complete(&mut self, revision: Revision, sessions: Vec<SessionInfo>) -> Result<(), KvError> {
        if revision < self.newest {
            return Err(KvError::Corrupt(format!(
                "a record has revision {}, which is newer than the store's, {revision}",
                self.newest
            )));
        }
        let records: Vec<SessionRecord> =
            sessions.into_iter().map(SessionRecord::without_outcomes).collect();
        let mut batch = self.store.batch();
        batch.complete_import(revision, &records);
        self.write(batch)?;
        let _writing = self.shared.writing.lock();
        {
            let mut table = self.shared.sessions.write();
            records.into_iter().for_each(|record| table.put(record));
        }
        self.shared.history.restart(revision);
        *self.shared.view.write() = Some(self.store.view(revision));
        self.shared.phase.set(SERVES);
        self.finished = true;
        Ok(())
    }

    /// Adds what is to be done about a store that stays half filled.
    fn explain(&self, error: KvError) -> KvError {
        begin_again(error, &self.room.dir.display().to_string())
    }
}

impl Drop for LsmImport {
    fn drop(&mut self) {
        if !self.finished {
            self.shared.phase.set(WAS_GIVEN_UP);
        }
    }
}

#[async_trait::async_trait]
impl Import for LsmImport {
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        self.apply_all(events).map_err(|error| self.explain(error))
    }

    async fn finish(
        mut self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        self.complete(revision, sessions).map_err(|error| self.explain(error))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::path::Path;

    use bytes::Bytes;
    use kv::{Batch, Key, Kv, Outcome};
    use runtime::Runtime;
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;
    use crate::{Lsm, LsmOptions};

    const SESSION: SessionId = SessionId::new(7);

    fn open(dir: &Path) -> Result<Arc<Lsm>, KvError> {
        Lsm::open(dir, Runtime::real(), LsmOptions::default())
    }

    fn key(text: &str) -> Key {
        Key::control(text).expect("a path")
    }

    fn event(path: &str, value: Option<&'static str>, revision: u64) -> Event {
        let value = value.map(|value| Bytes::from_static(value.as_bytes()));
        Event { key: key(path), value, revision: Revision(revision) }
    }

    fn session() -> SessionInfo {
        SessionInfo {
            id: SESSION,
            label: "gateway".to_owned(),
            opened_at: UnixMillis(5),
            oldest_read: Revision(3),
            ended: None,
            last_sequence: 12,
        }
    }

    fn put(path: &str) -> Batch {
        let mut batch = Batch::default();
        batch.put(key(path), Bytes::new());
        batch
    }

    async fn commit(store: &Lsm, sequence: u64, path: &str) -> Result<Outcome, KvError> {
        store.commit(BatchId { session: SESSION, sequence }, put(path)).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_store_that_was_filled_goes_on_from_there_and_is_the_same_after_a_restart() {
        let dir = soak::scratch();
        let mut store = open(dir.path()).expect("opens");
        let mut watcher = store.watch(&key("/"), Revision(0)).await.expect("watches");
        let mut import = store.import().await.expect("begins");
        let refused = store.get(&key("/a")).await;
        assert!(matches!(refused, Err(KvError::Unavailable(ref why)) if why.contains("filled")));
        assert!(commit(&store, 1, "/a").await.is_err());
        assert!(store.import().await.is_err(), "one at a time");
        let events = vec![event("/a", Some("1"), 3), event("/b", Some("2"), 4)];
        import.apply(events).await.expect("applies");
        let events = vec![event("/a", Some("3"), 9), event("/b", None, 5), event("/c", None, 6)];
        import.apply(events).await.expect("applies");
        import.finish(Revision(20), vec![session()]).await.expect("finishes");
        assert!(matches!(watcher.next().await, Err(KvError::Compacted(Revision(20)))));
        let mut watcher = store.watch(&key("/"), Revision(20)).await.expect("watches");
        for again in [false, true] {
            assert_eq!(store.revision().await.expect("answers").0, if again { 21 } else { 20 });
            let found = store.get(&key("/a")).await.expect("reads").expect("is there");
            assert_eq!((&found.value[..], found.revision), (&b"3"[..], Revision(9)));
            assert_eq!(store.get(&key("/b")).await.expect("reads"), None);
            for known in [0, 1, 12] {
                let answer = commit(&store, known, "/z").await.expect("answers");
                assert_eq!(answer, Outcome::Unknown, "what was before the import is not known");
            }
            let answer = commit(&store, 13, "/n").await.expect("answers");
            assert_eq!(answer, Outcome::Committed(Revision(21)), "again: {again}");
            assert_eq!(store.get(&key("/z")).await.expect("reads"), None);
            assert!(store.import().await.is_err(), "it was written");
            if !again {
                assert!(matches!(watcher.next().await, Ok(ControlFlow::Continue(_))));
                drop(store);
                store = open(dir.path()).expect("opens again");
            }
        }
        let expected = SessionInfo { last_sequence: 13, ..session() };
        assert_eq!(store.sessions().await.expect("answers"), [expected]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_store_whose_filling_was_given_up_serves_nothing_and_is_not_opened() {
        for applied in [false, true] {
            let dir = soak::scratch();
            let store = open(dir.path()).expect("opens");
            let mut import = store.import().await.expect("begins");
            if applied {
                import.apply(vec![event("/a", Some("1"), 3)]).await.expect("applies");
            }
            drop(import);
            assert!(store.revision().await.is_err());
            assert!(store.open_session(SESSION, "x", UnixMillis(1)).await.is_err());
            drop(store);
            let refused = open(dir.path()).err().expect("is refused").to_string();
            let advice = format!("remove {} and begin again", dir.path().display());
            assert!(refused.contains(&advice) && !refused.contains('\n'), "{refused}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn what_cannot_be_finished_says_so() {
        let dir = soak::scratch();
        let store = open(dir.path()).expect("opens");
        let mut import = store.import().await.expect("begins");
        import.apply(vec![event("/a", Some("1"), 30)]).await.expect("applies");
        let refused = import.finish(Revision(29), Vec::new()).await.expect_err("is older");
        assert!(refused.to_string().contains("begin again"), "{refused}");
        assert!(store.get(&key("/a")).await.is_err());

        for session_only in [true, false] {
            let dir = soak::scratch();
            let store = open(dir.path()).expect("opens");
            store.open_session(SESSION, "x", UnixMillis(1)).await.expect("a session");
            if !session_only {
                commit(&store, 1, "/a").await.expect("commits");
            }
            assert!(store.import().await.is_err());
            commit(&store, 2, "/b").await.expect("goes on as before");
        }

        let dir = soak::scratch();
        let store = open(dir.path()).expect("opens");
        let mut import = store.import().await.expect("begins");
        store.close(std::time::Duration::from_secs(60)).await.expect("closes");
        assert!(import.apply(vec![event("/a", None, 1)]).await.is_err());
        drop((import, store));
        assert!(open(dir.path()).is_err());
    }
}
