//! The narrow waist: one ordered, transactional key-value store under everything that is small and mutable.
//!
//! [`Kv`] is the trait. An engine never interprets a value: record types, their keys and codecs belong to the crates that
//! own them.
//!
//! | module | contents |
//! |---|---|
//! | [`memory`] | the engine for tests and simulation |
//! | [`remote`], [`line`](mod@line) | a client for a process without records, and the network that it needs |
//! | [`transfer`], [`jump`] | backups, and moves between engines; why revisions do not repeat after a restore |
//! | [`control`], [`lease`], [`sql`] | the kinds of control records; a duty for one process at a time; rows for SQL queries |
//! | [`forgotten`] | what remains of a writer session long after its end |
//! | [`interpose`] | lets a test stand in front of any engine |
//! | [`engine`], [`codec`] | parts that engines share |
//!
//! Not here: the engines that store durably (`kv-local` and `kv-raft` on `kv-fjall`, `kv-postgres`, `kv-etcd`, `kv-mongodb`), and the suite
//! that every engine passes (`kv-testing`).
//!
//! The promises, in short (each is a test of the suite):
//! * Batches are serializable and all or nothing. Guards see every batch that committed before.
//! * Revisions are never reused, and rise strictly within each of the [`Slices`]. Only a store that is not
//!   [sliced](Kv::is_sliced) orders all commits; elsewhere a commit's revision says nothing about other slices,
//!   unless its batch [asks for order](Batch::is_ordered).
//! * A batch repeated under its [`BatchId`] answers with its first outcome and has no second effect.
//! * A batch of an ended session is [`Outcome::Fenced`]; that fence is what collection rests on.
//! * [`Outcome::Committed`] means durable (but for `memory`, where nothing is).

mod batch;
pub mod codec;
mod commit_known;
pub mod control;
mod cursor;
pub mod engine;
mod floor;
pub mod forgotten;
pub mod interpose;
pub mod jump;
mod key;
mod lapse;
pub mod lease;
pub mod line;
pub mod memory;
mod new_keys;
pub mod remote;
mod slices;
mod snapshot;
pub mod sql;
mod transact;
pub mod transfer;

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use types::{BatchId, ErrorKind, Revision, SessionId, UnixMillis};

pub use batch::{Batch, BatchTooLarge, Guard, Write, decode_counter, encode_counter};
pub use commit_known::{commit_known, commit_repeating};
pub use cursor::Cursor;
pub use floor::{ReadFloor, RequestReader};
pub use key::{CONTROL_SPACE, DATA_SPACE, InvalidKey, Key, KeyRange, decode_text, encode_text};
pub use new_keys::NewKeyRun;
pub use slices::{ShardStatus, Slices};
pub use snapshot::{read_snapshot, read_snapshot_from};
pub use transact::{Attempt, Contended, transact, transact_with};

/// A value and the revision of the batch that put it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned {
    /// The bytes, as they were put.
    pub value: Bytes,
    /// When.
    pub revision: Revision,
}

/// One entry of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its key.
    pub key: Key,
    /// Its value.
    pub value: Bytes,
    /// The revision of the batch that put it.
    pub revision: Revision,
}

/// One page of a scan, in the direction asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// At most as many as asked for, and at most about a mebibyte of values.
    pub entries: Vec<Entry>,
    /// Whether the range may hold more behind the last entry.
    pub more: bool,
}

/// Which way a scan goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending keys.
    Forward,
    /// Descending keys.
    Backward,
}

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is durable, whole, and has this revision.
    Committed(Revision),
    /// This guard (an index into [`Batch::guards`]) did not hold; nothing was written.
    Conflict(usize),
    /// The writer session has ended; nothing was or ever will be written under it.
    Fenced,
    /// Nobody can say. Repeat it under the same id, or answer "unavailable" and delete nothing.
    Unknown,
}

/// A change, as a watcher sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The key that changed.
    pub key: Key,
    /// Its new value; `None` when it was deleted.
    pub value: Option<Bytes>,
    /// The batch that did it. Events of one revision stand together, in key order.
    pub revision: Revision,
}

/// A writer session as the store knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionInfo {
    /// Its id.
    pub id: SessionId,
    /// Its owner and purpose. The server parses the owner (`SessionOwner`), so that part is a stored format.
    pub label: String,
    /// When it was opened, by its opener's clock.
    pub opened_at: UnixMillis,
    /// No read that it has open looks at anything older than this.
    pub oldest_read: Revision,
    /// The commit that ended it; `None` while it lives.
    pub ended: Option<Revision>,
    /// The highest sequence of its batches that has an outcome; 0 when none has.
    pub last_sequence: u64,
}

/// Why the store could not answer. Never used for what a guard found: that is an [`Outcome`].
#[derive(Debug, thiserror::Error)]
pub enum KvError {
    /// The store is stopping, overloaded or out of reach.
    #[error("the metadata store is unavailable: {0}")]
    Unavailable(String),
    /// The disk under it has no room.
    #[error("the metadata store is out of space; reads still work: {0}")]
    Full(String),
    /// What is stored does not verify.
    #[error("the metadata store is damaged: {0}")]
    Corrupt(String),
    /// The batch breaks a limit of `types::limits`.
    #[error(transparent)]
    TooLarge(#[from] BatchTooLarge),
    /// The watched revision is no longer in the history: read afresh, then watch from there.
    #[error("the history before revision {0} is gone; read afresh")]
    Compacted(Revision),
    /// A snapshot outlived its bound, or lost its replica or connection. [`read_snapshot`] takes a new one.
    #[error("the snapshot of the metadata has expired or lost its replica; try again")]
    SnapshotExpired,
}

impl From<InvalidKey> for KvError {
    fn from(error: InvalidKey) -> Self {
        Self::Corrupt(error.to_string())
    }
}

impl KvError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Unavailable(_) | Self::SnapshotExpired | Self::Compacted(_) => {
                ErrorKind::Unavailable
            }
            Self::Full(_) => ErrorKind::Full,
            Self::Corrupt(_) => ErrorKind::Corrupt,
            Self::TooLarge(_) => ErrorKind::Internal,
        }
    }
}

/// What [`Reader::visit`] asks for first where it goes by pages: what a page of a listing takes, and a little more.
const VISIT_FIRST_ENTRIES: usize = 1024;
/// The same behind a leap.
const VISIT_LEAP_ENTRIES: usize = 16;

/// Reads at one revision.
#[async_trait::async_trait]
pub trait Reader: Send + Sync {
    /// The revision that everything is read at. In a sliced store it is only a bound: no record is newer.
    fn revision(&self) -> Revision;

    /// One record.
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError>;

    /// Several records, in the order asked for.
    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError>;

    /// Entries of `range`, at most `limit` (1 to `types::limits::KV_SCAN_MAX_ENTRIES`).
    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError>;

    /// Visits entries of `range` in ascending order without copying them into a page, as long as `visit`
    /// says so. Between two calls the visitor may move on by [`Step::SeekTo`].
    /// Engines that are out of process page under the hood; the default does.
    async fn visit(
        &self,
        range: &KeyRange,
        visit: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        let (mut range, mut want) = (range.clone(), VISIT_FIRST_ENTRIES);
        loop {
            let page = self.scan(&range, want, Direction::Forward).await?;
            let mut seek = None;
            for entry in &page.entries {
                if seek.as_ref().is_some_and(|s: &Key| entry.key < *s) {
                    continue;
                }
                match visit(entry.key.as_bytes(), &entry.value, entry.revision) {
                    Step::Next => {}
                    Step::SeekTo(key) => seek = Some(key),
                    Step::Stop => return Ok(()),
                }
            }
            let Some(last) = page.entries.last().filter(|_| page.more) else { return Ok(()) };
            let next = last.key.successor();
            let beyond = seek.filter(|seek| *seek > next);
            // Whoever leaps wants little of each page, and most likely leaps again.
            want = match beyond {
                Some(_) => VISIT_LEAP_ENTRIES,
                None => (8 * want).min(types::limits::KV_SCAN_MAX_ENTRIES),
            };
            match range.starting_at(beyond.unwrap_or(next)) {
                Some(rest) => range = rest,
                None => return Ok(()),
            }
        }
    }
}

/// Fills an empty store: see [`Kv::import`]. Until [`Import::finish`] has answered, the store takes no commits and
/// serves no reads, and when the process ends before, the next open refuses what is half there: remove it and begin
/// again.
#[async_trait::async_trait]
pub trait Import: Send {
    /// Does these changes, each with the revision that it comes with. Records may come in any order and again; of a
    /// key that comes twice, the later call counts.
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError>;

    /// Makes all of it durable: the newest revision is this one (at least that of every change), and these sessions
    /// are known. Batches of theirs up to [`SessionInfo::last_sequence`] are [`Outcome::Unknown`] when repeated.
    async fn finish(
        self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError>;
}

/// What a visitor wants next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The next entry.
    Next,
    /// The first entry at or behind this key, which must be behind the one just seen.
    SeekTo(Key),
    /// No more.
    Stop,
}

/// A pull-based stream of events.
#[async_trait::async_trait]
pub trait Watcher: Send {
    /// The next events, at least one; `Break` when the store has closed.
    ///
    /// # Errors
    /// [`KvError::Compacted`] when the watcher fell behind the history kept.
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError>;
}

/// An ordered transactional key-value store. All reads are linearizable.
#[async_trait::async_trait]
pub trait Kv: Send + Sync + 'static {
    /// One record.
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError>;

    /// Several records at one revision, in the order asked for.
    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError>;

    /// As [`Self::multi_get`], but any revision from `floor` on will do. Also gives the floor for the request's next read.
    async fn multi_get_from(
        &self,
        keys: &[Key],
        floor: ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, ReadFloor), KvError> {
        Ok((self.multi_get(keys).await?, floor))
    }

    /// Entries of `range`, at most `limit` (1 to `types::limits::KV_SCAN_MAX_ENTRIES`).
    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError>;

    /// As [`Self::scan`], but any revision from `floor` on will do. Also gives a floor that includes the page's revision;
    /// that floor is unknown if the engine cannot tell the revision.
    async fn scan_from(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
        _floor: ReadFloor,
    ) -> Result<(Page, ReadFloor), KvError> {
        Ok((self.scan(range, limit, direction).await?, ReadFloor::default()))
    }

    /// A reader at the newest revision. Its life is bounded (minutes); afterwards it answers
    /// [`KvError::SnapshotExpired`].
    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError>;

    /// As [`Self::snapshot`], but any revision from `floor` on will do.
    async fn snapshot_from(&self, _floor: ReadFloor) -> Result<Box<dyn Reader>, KvError> {
        self.snapshot().await
    }

    /// As [`Self::snapshot`], for work that takes as long as it takes, such as a backup. What it shows is kept on
    /// disk until it is dropped or `life` is over.
    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError>;

    /// Begins to fill this store, which was never written, with what another one holds.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when something was written to it before, or it cannot be filled.
    async fn import(&self) -> Result<Box<dyn Import>, KvError>;

    /// Commits a batch if all its guards hold. See [`Outcome`].
    ///
    /// # Errors
    /// Only when nothing was or will be written; otherwise the doubt is [`Outcome::Unknown`].
    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError>;

    /// Changes of keys that begin with `prefix`, from the first behind `after` on.
    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError>;

    /// Opens a writer session under an id that was never used before.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] also when the id is taken.
    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError>;

    /// Reports the oldest revision that the session still reads at. It only ever rises.
    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError>;

    /// Ends a session for ever, by a commit, and gives that commit's revision; ending it again gives the
    /// same. Batches of the session that had not committed by then never will.
    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError>;

    /// All sessions that were ever opened and not yet [`forgotten`], by id.
    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError>;

    /// The newest revision: every acknowledged commit is at or below it, and every later one above. A sliced store raises
    /// all heads for that, so who asks often uses [`Self::settled`].
    async fn revision(&self) -> Result<Revision, KvError>;

    /// The least head of these slices: none of their later commits is at or below it. Repeated calls raise idle heads.
    async fn settled(&self, _of: Slices) -> Result<Revision, KvError> {
        self.revision().await
    }

    /// Whether its [`Slices`] commit independently. Otherwise they share one head.
    fn is_sliced(&self) -> bool {
        false
    }

    /// The servers of a sliced store, as they were a moment ago.
    fn shards(&self) -> Vec<ShardStatus> {
        Vec::new()
    }

    /// Figures for health and metrics.
    async fn status(&self) -> Result<KvStatus, KvError>;

    /// Stops taking commits, waits for those under way, and closes files. Later calls are `Unavailable`.
    async fn close(&self, deadline: Duration) -> Result<(), KvError>;
}

/// An engine's figures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KvStatus {
    /// Name of the engine: `lsm` or `memory`.
    pub engine: &'static str,
    /// Copies of every record.
    pub replicas: u32,
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Batches committed since the start.
    pub commits: u64,
    /// Syncs since the start: group commit makes them fewer than the commits.
    pub syncs: u64,
    /// The replicas, where the engine has its own; empty where it has one or somebody else keeps them.
    pub members: Vec<MemberStatus>,
    /// Why the only copy is not as it should be, for people; `None` when all is well, and where there are members. It is
    /// not told to other processes.
    pub trouble: Option<String>,
    /// Set while the store commits no new objects or items, though it may serve reads and deletes. [`Self::trouble`] or
    /// that of a member has the cause.
    pub refuses_writes: bool,
    /// Risks in the set-up, each with its remedy.
    pub warnings: Vec<String>,
}

/// One replica of a replicated engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its id: drive and incarnation.
    pub id: String,
    /// The drive that it is on.
    pub drive: types::DriveId,
    /// What it is and does.
    pub state: MemberState,
    /// The last log entry that it has applied, by index; `None` when nobody here knows.
    pub applied: Option<u64>,
    /// Log entries that it lacks of the leader's; `None` when nobody here knows.
    pub lag: Option<u64>,
    /// Bytes that it takes up on its disk, a few seconds ago; `None` when nobody here knows.
    pub disk_bytes: Option<u64>,
    /// Why it is not as it should be, for people; `None` when all is well.
    pub trouble: Option<String>,
}

/// What a replica is and does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// Takes commits for all.
    Leader,
    /// Votes and follows.
    Follower,
    /// Follows, and will vote once it has caught up and the change of the membership is complete: it bears no loss of
    /// another one yet.
    Learner,
    /// Asks for votes: there is no leader.
    Candidate,
    /// Does not answer, or has stopped.
    Down,
}
