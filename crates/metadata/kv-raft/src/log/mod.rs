//! The log of one replica: an append-only sequence of segment files on `runtime::disk`, with one sync for all that
//! is queued.
//!
//! Votes, truncations and purges are records among the entries, so that one write and one sync cover all of them in
//! the order in which they were asked for, and no crash can leave one without the other. No record is ever
//! changed; a log that is cut grows. Each segment begins with all that the earlier ones add up to, and so they can
//! go as soon as their entries are purged.
//!
//! What an answer promises: what was acknowledged is on the disk, and everything that was asked for before it. What
//! is found after a power cut is a prefix of what was asked for. A write or sync that fails is never tried again: the
//! log takes nothing more until it is opened again. Damage in what was durable is told apart from what a power cut
//! has torn (see `scan.rs`), and such a log is not opened: its replica must not vote again.
//!
//! Not here: what entries mean, who leads, and the consensus library, which knows this log through `store.rs` only.

mod error;
pub mod format;
mod memory;
mod read;
mod recover;
mod scan;
mod state;
mod store;
#[cfg(test)]
mod tests;
mod withheld;
mod writer;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use runtime::disk::Disk;
use runtime::{Runtime, Thread, spawn_essential};
use tokio::sync::watch;

pub use error::{LogError, OpenError};
pub use format::{EntryId, Leader, Stamp, State, Vote};
pub use memory::Entry;
pub(crate) use store::{LogStore, MEMBERSHIP, decode_entry, encode_entry, entry_id, stamp};
pub(crate) use withheld::PayloadReader;

use format::Op;
use memory::{Index, Recent, Segment};
use read::Plan;
use recover::Recovered;
use writer::Writer;

/// Called when what was asked for is durable, or never will be; on the log's own thread, which it must not block.
pub type Done = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// How a log is kept.
#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// A segment that has grown to this is followed by a new one.
    pub segment_bytes: u64,
    /// How much of the newest entries is kept in memory.
    pub recent_bytes: usize,
    /// For one entry in this many bytes it is known where it stands.
    pub sparse_bytes: u64,
    /// Zeroes that a small group writes behind itself when it extends the file. The next groups overwrite them, so their
    /// syncs need not write the file's length and blocks.
    pub blank_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            recent_bytes: 8 << 20,
            sparse_bytes: 64 << 10,
            blank_bytes: format::BLANK_MAX_BYTES,
        }
    }
}

/// Figures for people.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStatus {
    /// Segment files.
    pub segments: usize,
    /// Syncs of files since the log was opened.
    pub syncs: u64,
    /// Bytes of headers and records written since the log was opened.
    pub written_bytes: u64,
    /// Bytes of payloads among them.
    pub payload_bytes: u64,
    /// Bytes of entries that are in memory.
    pub recent_bytes: usize,
}

/// An open log. Dropping it closes it in the background; see [`Log::close`].
pub struct Log {
    shared: Arc<Shared>,
    ended: watch::Receiver<()>,
    thread: Option<Thread>,
}

struct Shared {
    inner: Mutex<Inner>,
    /// Signalled when there is work for the writer.
    work: Condvar,
    dir: PathBuf,
    recent_bytes: usize,
}

/// All that callers and the writer share.
struct Inner {
    /// With everything that was asked for.
    state: State,
    /// Index of the oldest entry that is there.
    begin: u64,
    recent: Recent,
    index: Index,
    segments: BTreeMap<u64, Arc<Segment>>,
    queue: VecDeque<Task>,
    /// Number of the newest task.
    newest_task: u64,
    /// Number of the newest task that is durable.
    written_task: u64,
    /// A hint that the writer has not seen.
    committed: Option<EntryId>,
    failed: Option<LogError>,
    closed: bool,
    status: LogStatus,
}

/// What the writer is asked for.
struct Task {
    number: u64,
    work: Work,
    done: Option<Done>,
}

enum Work {
    Entries(Vec<Entry>),
    Op(Op),
}

impl Work {
    fn bytes(&self) -> u64 {
        match self {
            Self::Entries(entries) => {
                entries.iter().map(|entry| format::disk_len(entry.payload.len())).sum()
            }
            Self::Op(_) => format::RECORD_BYTES as u64,
        }
    }
}

impl Log {
    /// Makes an empty log in `dir` and opens it. An attempt that was interrupted can be repeated. Blocks.
    ///
    /// # Errors
    /// [`OpenError::Exists`] when there is one that was ever used.
    pub fn create(
        disk: Arc<dyn Disk>,
        runtime: &Runtime,
        dir: &Path,
        stamp: Stamp,
        options: LogOptions,
    ) -> Result<Self, OpenError> {
        disk.create_dir_all(dir).map_err(|e| OpenError::io("make", dir, &e))?;
        let lock = writer::lock(&*disk, dir)?;
        recover::clear_unfinished(&*disk, dir)?;
        let salt = runtime.entropy.nonzero_u64();
        writer::create_first(&*disk, dir, stamp, salt)?;
        drop(lock);
        Self::open(disk, runtime, dir, stamp, options)
    }

    /// Opens the log in `dir`. Blocks.
    ///
    /// # Errors
    /// See [`OpenError`]: whatever is not exactly as a power cut may have left it is refused, and left as it is.
    pub fn open(
        disk: Arc<dyn Disk>,
        runtime: &Runtime,
        dir: &Path,
        stamp: Stamp,
        options: LogOptions,
    ) -> Result<Self, OpenError> {
        if !disk.exists(dir).map_err(|e| OpenError::io("look for", dir, &e))? {
            return Err(OpenError::Missing { dir: dir.to_owned() });
        }
        let lock = writer::lock(&*disk, dir)?;
        let found = recover::recover(&*disk, dir, stamp, options.sparse_bytes)?;
        let Recovered { state, begin, index, segments, tail } = found;
        let inner = Inner {
            state,
            begin,
            recent: Recent::default(),
            index,
            status: LogStatus { segments: segments.len(), ..LogStatus::default() },
            segments,
            queue: VecDeque::new(),
            newest_task: 0,
            written_task: 0,
            committed: None,
            failed: None,
            closed: false,
        };
        let shared = Arc::new(Shared {
            inner: Mutex::new(inner),
            work: Condvar::new(),
            dir: dir.to_owned(),
            recent_bytes: options.recent_bytes,
        });
        let (end, ended) = watch::channel(());
        let writer = Writer {
            shared: shared.clone(),
            disk,
            entropy: runtime.entropy.clone(),
            stamp,
            options,
            state,
            tail,
            _lock: lock,
            _end: end,
        };
        let thread = spawn_essential("raft-log", move || writer.run())
            .map_err(|e| OpenError::io("start a thread for", dir, &e))?;
        Ok(Self { shared, ended, thread: Some(thread) })
    }

    /// What the log holds, with everything that was asked for, durable or not. The hint about what is committed is
    /// left out when it is about entries that are not here.
    pub fn state(&self) -> State {
        let state = self.shared.inner.lock().state;
        let last = state.last.map(|last| last.index);
        let committed = state.committed.filter(|id| last >= Some(id.index));
        State { committed, ..state }
    }

    /// The newest vote, durable or not; `None` also when the log has failed or closed.
    pub(crate) fn usable_vote(&self) -> Option<Vote> {
        let inner = self.shared.inner.lock();
        inner.state.vote.filter(|_| inner.usable().is_ok())
    }

    /// Adds entries, each one behind the last. They can be read at once; `done` is called when they are durable.
    ///
    /// # Errors
    /// When the log takes nothing more, or they do not continue it; then `done` is not called.
    pub fn append(&self, entries: Vec<Entry>, done: Done) -> Result<(), LogError> {
        let mut inner = self.shared.inner.lock();
        inner.usable()?;
        let mut state = inner.state;
        let mut bytes = 0u64;
        for entry in &entries {
            if entry.payload.len() > format::PAYLOAD_MAX_BYTES {
                return Err(LogError::Misuse("an entry is too long"));
            }
            bytes = bytes.saturating_add(format::disk_len(entry.payload.len()));
            let op = Op::Entry { id: entry.id, kind: entry.kind };
            state.step(&op).map_err(LogError::Misuse)?;
        }
        if bytes > u64::from(u32::MAX / 2) {
            return Err(LogError::Misuse("too many entries at once"));
        }
        if let Some(first) = entries.first().filter(|_| inner.state.last.is_none()) {
            inner.begin = first.id.index;
        }
        inner.state = state;
        let task = inner.newest_task + 1;
        entries.iter().for_each(|entry| inner.recent.push(task, entry.clone()));
        inner.queue(Work::Entries(entries), Some(done));
        self.shared.work.notify_one();
        Ok(())
    }

    /// Removes all entries behind `last`, if there are any; `None`: all. It is durable before anything that is asked
    /// for later; to wait for that, append nothing.
    ///
    /// # Errors
    /// When the log takes nothing more, or `last` is purged.
    pub fn truncate(&self, last: Option<EntryId>) -> Result<(), LogError> {
        let mut inner = self.shared.inner.lock();
        let index = |id: Option<EntryId>| id.map(|id| id.index);
        if index(last) >= index(inner.state.last) {
            return inner.usable();
        }
        inner.control(Op::Truncate { last }, None)?;
        let from = last.map_or(0, |last| last.index.saturating_add(1));
        inner.recent.cut(from);
        inner.begin = inner.begin.min(from);
        self.shared.work.notify_one();
        Ok(())
    }

    /// Removes all entries up to and with `upto`, which may be behind the end: the log goes on behind it. The room
    /// is given back in the background.
    ///
    /// # Errors
    /// When the log takes nothing more.
    pub fn purge(&self, upto: EntryId) -> Result<(), LogError> {
        let mut inner = self.shared.inner.lock();
        inner.control(Op::Purge(upto), None)?;
        inner.recent.purge(upto.index);
        inner.begin = inner.begin.max(upto.index.saturating_add(1));
        self.shared.work.notify_one();
        Ok(())
    }

    /// Saves a vote; `done` is called when it is durable.
    ///
    /// # Errors
    /// When the log takes nothing more.
    pub fn save_vote(&self, vote: Vote, done: Done) -> Result<(), LogError> {
        self.shared.inner.lock().control(Op::Vote(vote), Some(done))?;
        self.shared.work.notify_one();
        Ok(())
    }

    /// Notes that entries up to `id` are committed. A hint: it is written with the next entries.
    ///
    /// # Errors
    /// When the log takes nothing more.
    pub fn save_committed(&self, id: EntryId) -> Result<(), LogError> {
        let mut inner = self.shared.inner.lock();
        inner.usable()?;
        inner.state.committed = Some(id);
        inner.committed = Some(id);
        Ok(())
    }

    /// The entries of a range that are there: at least one if there is any, and then no more than `max_bytes` of
    /// payload and the entry that exceeds them. `None` when a file has to be read for that; see [`Self::read`].
    pub fn read_now(&self, range: Range<u64>, max_bytes: u64) -> Option<Vec<Entry>> {
        let plan = self.plan(range, max_bytes);
        if plan.is_in_memory() { plan.run(&self.shared.dir).ok() } else { None }
    }

    /// As [`Self::read_now`], but reads files where it has to. Blocks.
    ///
    /// # Errors
    /// When an entry cannot be read, or does not verify.
    pub fn read(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<Entry>, LogError> {
        self.plan(range, max_bytes).run(&self.shared.dir)
    }

    fn plan(&self, range: Range<u64>, max_bytes: u64) -> Plan {
        self.shared.inner.lock().plan(range, max_bytes)
    }

    /// Why it takes nothing more, when a write has failed.
    pub fn failure(&self) -> Option<LogError> {
        self.shared.inner.lock().failed.clone()
    }

    /// How far the writer is, while anything waits for it: the same number twice says that nothing became durable in
    /// between. `None` when all that was asked for is durable, or nothing more will be.
    pub fn behind(&self) -> Option<u64> {
        let inner = self.shared.inner.lock();
        let waits = inner.failed.is_none() && inner.newest_task > inner.written_task;
        waits.then_some(inner.written_task)
    }

    /// Figures for people.
    pub fn status(&self) -> LogStatus {
        let inner = self.shared.inner.lock();
        LogStatus { recent_bytes: inner.recent.bytes(), ..inner.status }
    }

    /// Where it is.
    pub fn dir(&self) -> &Path {
        &self.shared.dir
    }

    /// Takes nothing more, writes what is queued, and waits until the files are free to be opened again.
    pub async fn close(&self) {
        self.shared.shut();
        // The other end is dropped when the thread has ended.
        let _ = self.ended.clone().changed().await;
    }

    /// As [`Self::close`]. Blocks.
    pub fn close_blocking(mut self) {
        self.shared.shut();
        if let Some(thread) = self.thread.take() {
            thread.join();
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.shared.shut();
        // It may hang in a call of the operating system.
        if let Some(thread) = self.thread.take() {
            thread.detach();
        }
    }
}

impl Shared {
    fn shut(&self) {
        self.inner.lock().closed = true;
        self.work.notify_all();
    }
}

impl Inner {
    /// Whether it takes anything.
    fn usable(&self) -> Result<(), LogError> {
        match &self.failed {
            Some(error) => Err(error.clone()),
            None if self.closed => Err(LogError::Closed),
            None => Ok(()),
        }
    }

    fn control(&mut self, op: Op, done: Option<Done>) -> Result<(), LogError> {
        self.usable()?;
        self.state.step(&op).map_err(LogError::Misuse)?;
        self.queue(Work::Op(op), done);
        Ok(())
    }

    fn queue(&mut self, work: Work, done: Option<Done>) {
        self.newest_task += 1;
        self.queue.push_back(Task { number: self.newest_task, work, done });
    }
}
