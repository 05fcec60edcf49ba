//! The store of one drive: what the rest of the program calls.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::disk::{Disk, Lock};
use runtime::{Runtime, Thread, spawn_essential};
use tokio::sync::{Semaphore, oneshot, watch};
use types::{NodeId, RefillId};

use crate::cache::{CACHED_FRAMES_MAX, OpenFiles, Trouble};
use crate::checkpoint::Checkpoint;
use crate::codec::RECORD_HEADER_BYTES;
use crate::compact::{self, Compactor};
use crate::drive::Drive;
use crate::files::{self, Files};
use crate::options::ROTATING_READ_THREADS;
use crate::pool::Pool;
use crate::scrub::CopyEvidence;
use crate::segments::{self, Queue, Request, Segments};
use crate::sink::ShardSink;
use crate::stop_mark::StopMark;
use crate::{
    Compacted, DriveStatus, Frame, FramePool, FrameRun, Identity, OpenError, Presence, ScrubBudget,
    ScrubSlice, ShardError, ShardHeader, ShardId, StoreOptions, identity, scrub,
};

/// Frames that one read returns at most: 16 MiB.
const READ_FRAMES_MAX: u64 = 256;

/// Copies that one look for them covers; between looks others have their turn.
const PRESENCE_IDS: usize = 256;

/// Calls that may wait for a thread at once: with a disk that hangs, more are not even queued.
const CALLS_MAX: usize = 1024;

/// How long closing waits for the disk.
const CLOSE_DEADLINE: Duration = Duration::from_secs(10);

/// How often a look that waits asks whether the disk hangs.
const HANG_POLL: Duration = Duration::from_secs(1);

/// KiB of small shards that may wait for the thread that writes segments.
pub(crate) const QUEUE_KIB: usize = 64 * 1024;

/// An open drive. Its calls may be made from any number of tasks.
///
/// Dropping it without [`Store::close`] is safe at any time, as safe as a crash is: the next start has more to
/// read.
pub struct Store {
    identity: Identity,
    core: Arc<Core>,
    appender: Mutex<Option<Thread>>,
    counted: watch::Receiver<bool>,
    /// The mark of the last stop, less the shards that the segments had at the start.
    stopped: Option<StopMark>,
    /// See [`Store::mark_stop`].
    stopping: Mutex<Option<u64>>,
    /// Held by the thread of a look, so that a disk that hangs keeps only one.
    look_turn: Arc<Semaphore>,
}

/// What the parts of a store share.
pub(crate) struct Core {
    pub(crate) drive: Arc<Drive>,
    pub(crate) segments: Arc<Segments>,
    pub(crate) files: Arc<Files>,
    checkpoint: Arc<Checkpoint>,
    pub(crate) reads: Pool,
    pub(crate) writes: Pool,
    /// One thread for what nobody waits for.
    pub(crate) background: Pool,
    pub(crate) compactor: Mutex<Compactor>,
    pub(crate) queue: Queue,
    pub(crate) queue_room: Arc<Semaphore>,
    /// Places for calls in the queues of `reads` and `writes`.
    calls: Arc<Semaphore>,
}

/// A drive's lock, and what its `drive.json` says.
struct LockedDrive {
    lock: Box<dyn Lock>,
    identity: Identity,
    refill: Option<RefillId>,
}

fn lock_drive(disk: &dyn Disk, dir: &Path) -> Result<LockedDrive, OpenError> {
    let absent = || OpenError::NotFormatted { dir: dir.to_owned() };
    // A directory that is no drive gets no lock file.
    identity::read(disk, dir)?.ok_or_else(absent)?;
    let lock = disk.lock(&dir.join("lock")).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => OpenError::Locked { dir: dir.to_owned() },
        _ => OpenError::io("lock", dir, &error),
    })?;
    // Read the identity again: if the disk has just gone, the lock file is in the mount point.
    let (identity, refill) = identity::read_with_refill(disk, dir)?.ok_or_else(absent)?;
    Ok(LockedDrive { lock, identity, refill })
}

impl Store {
    /// Makes `dir` (made if absent) a drive, durably.
    ///
    /// # Errors
    /// [`OpenError::AlreadyFormatted`] when it is one; `Io`.
    pub fn format(disk: Arc<dyn Disk>, dir: &Path, new: &Identity) -> Result<(), OpenError> {
        disk.create_dir_all(dir).map_err(|e| OpenError::io("make", dir, &e))?;
        identity::write(&*disk, dir, new, None)
    }

    /// As [`Store::format`], for a drive that was lost and begins again empty: records name shards on it that it does
    /// not have. [`Store::status`] says so, across restarts, until [`Store::refilled`].
    ///
    /// # Errors
    /// As [`Store::format`].
    pub fn format_for_refill(
        disk: Arc<dyn Disk>,
        dir: &Path,
        new: &Identity,
        refill: RefillId,
    ) -> Result<(), OpenError> {
        disk.create_dir_all(dir).map_err(|e| OpenError::io("make", dir, &e))?;
        identity::write(&*disk, dir, new, Some(refill))
    }

    /// Gives the closed drive at `dir` to another node. `prepare` runs first, under the drive's lock. Blocks.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn reassign(
        disk: &dyn Disk,
        dir: &Path,
        node: NodeId,
        prepare: impl FnOnce() -> std::io::Result<()>,
    ) -> Result<(), OpenError> {
        let LockedDrive { lock, identity, refill } = lock_drive(disk, dir)?;
        prepare().map_err(|error| OpenError::io("prepare", dir, &error))?;
        let is_in_place = || lock.is_at(&dir.join("lock"));
        identity::replace(disk, dir, &Identity { node, ..identity }, refill, &is_in_place)
    }

    /// Who the drive at `dir` is; `None` when it was never formatted, or is not mounted.
    ///
    /// # Errors
    /// `Newer`, `Damaged`, `Io`.
    pub fn identity(disk: Arc<dyn Disk>, dir: &Path) -> Result<Option<Identity>, OpenError> {
        identity::read(&*disk, dir)
    }

    /// Opens the drive at `dir`: locks it, reads its checkpoint and the footers that this lacks, and repairs what a
    /// crash left. Blocks.
    ///
    /// # Errors
    /// All of [`OpenError`] but `AlreadyFormatted`.
    pub fn open(
        disk: Arc<dyn Disk>,
        runtime: Runtime,
        dir: &Path,
        options: StoreOptions,
    ) -> Result<Arc<Self>, OpenError> {
        let LockedDrive { lock, identity, refill } = lock_drive(&*disk, dir)?;
        let failed = |call| move |e: std::io::Error| OpenError::io(call, dir, &e);
        let cache = Arc::new(OpenFiles::new(options.open_files));
        let drive = Drive::new(disk, runtime, dir, identity.drive, lock, options);
        let drive = Arc::new(drive.map_err(failed("ask"))?);
        *drive.refill.write() = refill;
        files::prepare_dirs(&drive)?;
        let (checkpoint, saved) = Checkpoint::open(drive.clone());
        let checkpoint = Arc::new(checkpoint);
        let files = Files::open(drive.clone(), cache.clone(), checkpoint.clone(), saved.counts)?;
        let segments = Arc::new(Segments::new(drive.clone(), cache.clone(), checkpoint.clone()));
        let appender = segments::recover(&drive, &segments, &cache, saved.footers)?;
        let stopped = StopMark::read(&drive).and_then(|mark| {
            Some(StopMark { shards: mark.shards.checked_sub(drive.status().shards)?, ..mark })
        });
        let has_threads = drive.options.has_threads();
        let (queue, thread) = if has_threads {
            let (queue, requests) = Queue::to_thread();
            let thread = spawn_essential("shard-append", move || appender.run(&requests));
            (queue, Some(thread.map_err(failed("start threads for"))?))
        } else {
            (Queue::to_caller(appender), None)
        };
        let threads = |name: &str, n| Pool::new(name, n).map_err(failed("start threads for"));
        let read_threads = match drive.rotates {
            Some(true) => drive.options.read_threads.min(ROTATING_READ_THREADS),
            Some(false) | None => drive.options.read_threads,
        };
        let core = Arc::new(Core {
            reads: threads("shard-read", drive.options.threads(read_threads))?,
            writes: threads("shard-write", drive.options.threads(drive.options.write_threads))?,
            background: threads("shard-back", drive.options.threads(1))?,
            compactor: Mutex::default(),
            queue,
            queue_room: Arc::new(Semaphore::new(QUEUE_KIB)),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            drive,
            segments,
            files: Arc::new(files),
            checkpoint,
        });
        let (done, counted) = watch::channel(false);
        count(&core, done);
        let (appender, stopping) = (Mutex::new(thread), Mutex::default());
        let look_turn = Arc::new(Semaphore::new(1));
        Ok(Arc::new(Self { identity, core, appender, counted, stopped, stopping, look_turn }))
    }

    /// Who this drive is.
    pub fn drive_identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether the directory that this store has open is still at its place: not when it was removed, renamed or
    /// replaced, or its file system unmounted. When nobody can say, it is taken to be there. Blocks.
    pub fn is_in_place(&self) -> bool {
        self.core.drive.is_in_place().unwrap_or(true)
    }

    /// Whether the store has found that its directory is not at its place any more, and has closed itself for good:
    /// see [`Store::is_in_place`]. Asking often enough has it look about every half second; does not block.
    pub fn is_lost(&self) -> bool {
        self.keep_looking();
        self.core.drive.is_lost()
    }

    /// Writes `drive.json` again, which was lost or damaged while this store had the drive open. Blocks.
    ///
    /// # Errors
    /// `Io`, or `NotFormatted` when the drive has gone.
    pub fn restore_identity(&self) -> Result<(), OpenError> {
        let drive = &self.core.drive;
        let _alone = drive.identity_lock.lock();
        let refill = *drive.refill.read();
        drive.write_identity(&self.identity, refill)
    }

    /// The drive lacks shards that records name on it, though it was not made again empty: see
    /// [`Store::format_for_refill`]. Blocks.
    ///
    /// # Errors
    /// `Io` when that cannot be written down, `NotFormatted` when the drive has gone.
    pub fn refill(&self, refill: RefillId) -> Result<(), OpenError> {
        let drive = &self.core.drive;
        let _alone = drive.identity_lock.lock();
        // Before it is durable: the status reports it too early rather than too late.
        *drive.refill.write() = Some(refill);
        drive.write_identity(&self.identity, Some(refill))
    }

    /// The drive has every shard again that records name on it. Ignored unless it waits for this very `refill`: it may
    /// have been lost once more.
    ///
    /// # Errors
    /// `Io` when that cannot be written down, `Away` when closed.
    pub async fn refilled(&self, refill: RefillId) -> Result<(), ShardError> {
        let identity = self.identity.clone();
        self.in_pool(&self.core.writes, move |core| {
            let drive = &core.drive;
            let _alone = drive.identity_lock.lock();
            if *drive.refill.read() != Some(refill) {
                return Ok(());
            }
            drive.check_in_place()?;
            let replaced = drive.write_identity(&identity, None);
            replaced
                .map_err(|error| ShardError::Io { drive: drive.id, message: error.to_string() })?;
            *drive.refill.write() = None;
            Ok(())
        })
        .await
    }

    /// Begins a shard. Does not block.
    ///
    /// # Errors
    /// `Full`, `Away` when closed, `Io` when the drive is suspect, `Misuse` when the header's fields are out of
    /// their ranges.
    pub fn create(&self, header: ShardHeader) -> Result<ShardSink, ShardError> {
        if !header.is_sound() {
            return Err(ShardError::Misuse(header.id));
        }
        let bytes = header.stored_len().saturating_add(RECORD_HEADER_BYTES as u64);
        self.keep_looking();
        let reservation = self.core.drive.admit(bytes)?;
        Ok(ShardSink::new(self.core.clone(), header, reservation))
    }

    /// Reads `count` frames from `first` on, fewer at the end of the shard and never more than 256, unverified.
    ///
    /// # Errors
    /// `NotFound`; `Corrupt` when the file ends too early; `Io`; `Away` when closed.
    pub async fn read(
        &self,
        id: ShardId,
        first: u64,
        count: u32,
    ) -> Result<Vec<Frame>, ShardError> {
        Ok(self.read_pooled(id, first, count, &FramePool::default()).await?.frames)
    }

    /// As [`Store::read`], into buffers of `pool`.
    ///
    /// # Errors
    /// As [`Store::read`].
    pub async fn read_pooled(
        &self,
        id: ShardId,
        first: u64,
        count: u32,
        pool: &FramePool,
    ) -> Result<FrameRun, ShardError> {
        let count = u64::from(count).min(READ_FRAMES_MAX);
        let inline = count <= CACHED_FRAMES_MAX;
        let pool = pool.clone();
        self.look(id, inline, move |core, wait| core.read(&id, first, count, &pool, wait)).await
    }

    /// The header of a shard, verified.
    ///
    /// # Errors
    /// `NotFound`, `Corrupt`, `Io`, `Away` when closed.
    pub async fn header(&self, id: ShardId) -> Result<ShardHeader, ShardError> {
        self.look(id, true, move |core, wait| core.header(&id, wait)).await
    }

    /// The frames of a shard that do not verify, in order; none when it is whole. Frames behind an early end of
    /// the file count as damaged.
    ///
    /// # Errors
    /// As [`Store::read`], but for `Corrupt` frames.
    pub async fn verify(&self, id: ShardId) -> Result<Vec<u64>, ShardError> {
        const STEP: u32 = 64;
        let header = self.header(id).await?;
        let mut damaged = Vec::new();
        let mut first = 0;
        while first < header.frames() {
            let end = header.frames().min(first + u64::from(STEP));
            match self.read(id, first, STEP).await {
                Ok(frames) => {
                    let numbered = (first..).zip(&frames);
                    damaged.extend(numbered.filter(|(n, f)| !f.verifies(&id, *n)).map(|(n, _)| n));
                }
                Err(ShardError::Corrupt { .. }) => {
                    damaged.extend(self.damaged_singly(id, first, end).await?);
                }
                Err(error) => return Err(error),
            }
            first = end;
        }
        Ok(damaged)
    }

    async fn damaged_singly(
        &self,
        id: ShardId,
        first: u64,
        end: u64,
    ) -> Result<Vec<u64>, ShardError> {
        let mut damaged = Vec::new();
        for number in first..end {
            match self.read(id, number, 1).await {
                Ok(frames) if frames.iter().all(|frame| frame.verifies(&id, number)) => {}
                Ok(_) | Err(ShardError::Corrupt { .. }) => damaged.push(number),
                Err(error) => return Err(error),
            }
        }
        Ok(damaged)
    }

    /// Removes a shard, durably; whether it was there.
    ///
    /// # Errors
    /// `Io` when it may still be there after a crash; `Away` when the drive is closed or gone.
    pub async fn delete(&self, id: ShardId) -> Result<bool, ShardError> {
        let find = move |core: &Core, wait| match core.segments.find(&id, wait) {
            // What was in a file that is gone is gone.
            Err(Trouble::Missing) => Ok(false),
            found => Ok(found?.is_some()),
        };
        if !self.look(id, true, find).await? {
            let remove = move |core: &Core| {
                let was_there = core.files.delete(&id)?;
                // The caller forgets an absent shard, so one that returns with its drive would stay.
                if !was_there {
                    core.drive.check_not_gone()?;
                }
                Ok(was_there)
            };
            if self.in_pool(&self.core.writes, remove).await? {
                return Ok(true);
            }
        }
        // Also when it is nowhere: it may be queued, or a failed write may have left it on the disk.
        let (reply, answer) = oneshot::channel();
        let sent = self.core.queue.send(Request::Delete { id, reply });
        sent.map_err(|_| self.core.drive.away())?;
        answer.await.unwrap_or_else(|_| Err(self.core.drive.away()))
    }

    /// Headers behind `after` in the order of [`ShardId`], at most `limit`, verified. Shards whose header is
    /// damaged are left out.
    ///
    /// # Errors
    /// `Io`, `Away` when closed.
    pub async fn list(
        &self,
        after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<ShardHeader>, ShardError> {
        self.in_pool(&self.core.reads, move |core| {
            let mut found = BTreeMap::new();
            let small = core.segments.list(after.as_ref(), limit)?;
            found.extend(small.into_iter().map(|(id, found)| (id, found.entry.header)));
            core.files.list(after.as_ref(), limit, &mut found)?;
            core.drive.check_not_gone()?;
            Ok(found.into_values().take(limit).collect())
        })
        .await
    }

    /// Whether these copies are here, in the order asked for, judged by index and header and by the files being
    /// there and long enough; no frame is read.
    ///
    /// # Errors
    /// `Away` when closed.
    pub async fn presence(&self, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        self.look_for(ids, CopyEvidence::Headers).await
    }

    /// As [`Store::presence`], but judged by indexes and directory listings: it reads no header, and so takes a
    /// large shard whose file is damaged or cut for whole.
    ///
    /// # Errors
    /// `Away` when closed.
    pub async fn listed(&self, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        self.look_for(ids, CopyEvidence::Names).await
    }

    async fn look_for(
        &self,
        ids: Vec<ShardId>,
        evidence: CopyEvidence,
    ) -> Result<Vec<Presence>, ShardError> {
        let mut found = Vec::with_capacity(ids.len());
        for some in ids.chunks(PRESENCE_IDS) {
            let some = some.to_vec();
            let job = move |core: &Core| {
                let found = scrub::presence(core, &some, evidence)?;
                if found.iter().any(|it| *it != Presence::Whole) {
                    core.drive.check_not_gone()?;
                }
                Ok(found)
            };
            found.extend(self.in_pool(&self.core.reads, job).await?);
        }
        Ok(found)
    }

    /// Verifies every frame of the shards behind `after`, as many as `budget` lets: from the disk, past the page cache
    /// where the file system can, whatever files are open. The indexes of segments are verified, too, and written
    /// again when they are damaged.
    ///
    /// # Errors
    /// `Io` when what is there cannot even be listed; `Away` when closed.
    pub async fn scrub(
        &self,
        after: Option<ShardId>,
        budget: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError> {
        let job = move |core: &Core| {
            let slice = scrub::scrub(core, after, budget);
            core.drive.check_not_gone().and(slice)
        };
        self.in_pool(&self.core.background, job).await
    }

    /// Copies what is left of mostly dead segments, and of many small ones, together, about `budget_bytes` of it, and
    /// removes the files that are empty then. Nothing is done on a suspect drive, or without room for copies.
    ///
    /// # Errors
    /// `Io` and `Full` when a copy cannot be written, nothing is lost then; `Away` when closed.
    pub async fn compact(&self, budget_bytes: u64) -> Result<Compacted, ShardError> {
        let job = move |core: &Core| compact::compact(core, budget_bytes);
        self.in_pool(&self.core.background, job).await
    }

    /// The drive's figures. Just after the store has opened, `shards` and `used_bytes` are still growing:
    /// see [`Store::counted`].
    pub fn status(&self) -> DriveStatus {
        self.keep_looking();
        self.core.drive.status()
    }

    /// The drive's figures after a look at its file system that begins now. With a disk that hangs it waits until the
    /// drive counts as away.
    pub async fn look_now(&self) -> DriveStatus {
        let drive = self.core.drive.clone();
        if !drive.options.has_threads() {
            drive.look();
            return drive.status();
        }
        let mut look = std::pin::pin!(self.look_on_thread());
        while !drive.hangs() {
            if runtime::timeout(&*drive.runtime.clock, HANG_POLL, &mut look).await.is_some() {
                break;
            }
        }
        drive.status()
    }

    /// Behind the reads of a busy drive, a look would wait long for an answer that needs no disk.
    async fn look_on_thread(&self) {
        let turn = self.look_turn.clone().acquire_owned().await;
        let drive = self.core.drive.clone();
        let (reply, answer) = oneshot::channel();
        let looking = spawn_essential("shard-look", move || {
            drive.look();
            drop(turn);
            let _ = reply.send(());
        });
        match looking {
            Ok(thread) => thread.detach(),
            Err(error) => tracing::warn!(%error, "the system gives no threads"),
        }
        // An error means that there was no look: then what is known counts.
        let _ = answer.await;
    }

    /// Returns when all shards that were there at the start are counted, or the store is closed.
    pub async fn counted(&self) {
        let mut counted = self.counted.clone();
        // An error means that the count was given up: the store is closing.
        let _ = runtime::until(&mut counted, |done| *done).await;
    }

    /// Makes [`Store::close`] leave the mark of the orderly stop `stop` on the drive.
    pub fn mark_stop(&self, stop: u64) {
        *self.stopping.lock() = Some(stop);
    }

    /// Whether the drive had the mark of `stop` when it opened, and as many shards as at that stop. Waits for their count.
    pub async fn is_as_stopped(&self, stop: u64) -> bool {
        let Some(mark) = self.stopped.filter(|mark| mark.stop == stop) else { return false };
        self.counted().await;
        u64::try_from(self.core.files.found.load(Ordering::Relaxed)) == Ok(mark.shards)
    }

    /// Refuses new requests, finishes the old, seals the open segment, ends the threads and lets the lock go.
    /// Shards that are not committed are lost. Closing twice is harmless. With a disk that hangs it gives up after
    /// ten seconds; the lock is then held until the disk answers or the process ends.
    pub async fn close(&self) {
        let drive = &self.core.drive;
        drive.close();
        let close = async {
            let (done, sealed) = oneshot::channel::<()>();
            let core = self.core.clone();
            self.core.background.submit(move || {
                core.compactor.lock().seal_target(&core);
                drop(done);
            });
            let _ = sealed.await;
            let (reply, sealed) = oneshot::channel();
            if self.core.queue.send(Request::Close { reply }).is_ok() {
                // An error means that the thread had ended before.
                let _ = sealed.await;
            }
            let (done, ended) = oneshot::channel();
            self.end(move || {
                let _ = done.send(());
            });
            let _ = ended.await;
        };
        tokio::select! {
            biased;
            () = close => {}
            () = drive.runtime.clock.sleep(CLOSE_DEADLINE) => {
                tracing::error!(
                    drive = %drive.id,
                    "the disk does not answer; the drive is given up without being closed, and stays locked"
                );
                self.end(|| {});
            }
        }
    }

    /// Has a thread wait for all others, let the lock go and call `done`. Only the first call does anything but
    /// call `done`.
    fn end(&self, done: impl FnOnce() + Send + 'static) {
        self.core.drive.close();
        // An error means that the thread has ended.
        let _ = self.core.queue.send(Request::Stop);
        let thread = self.appender.lock().take();
        let has_threads = self.core.drive.options.has_threads();
        if thread.is_none() && has_threads {
            return done();
        }
        let (core, stop) = (self.core.clone(), self.stopping.lock().take());
        let end = move || {
            thread.into_iter().for_each(Thread::join);
            [&core.background, &core.writes, &core.reads].into_iter().for_each(Pool::close);
            let shards = core.drive.status().shards;
            if let Some(stop) = stop.filter(|_| core.drive.check_in_place().is_ok())
                && let Err(error) = (StopMark { stop, shards }).write(&core.drive)
            {
                tracing::warn!(drive = %core.drive.id, %error, "cannot mark the stop: the next start sweeps");
            }
            core.drive.unlock();
            done();
        };
        if !has_threads {
            return end();
        }
        match spawn_essential("shard-end", end) {
            Ok(thread) => thread.detach(),
            Err(error) => {
                tracing::error!(%error, "no thread to close a drive with; it stays locked")
            }
        }
    }

    /// Has a thread look at the file system now and then, and rewrite a checkpoint that is mostly outdated.
    fn keep_looking(&self) {
        if self.core.drive.wants_look() {
            let drive = self.core.drive.clone();
            self.core.reads.submit(move || drive.look());
        }
        if self.core.checkpoint.wants_rewrite() {
            let checkpoint = self.core.checkpoint.clone();
            self.core.background.submit(move || checkpoint.rewrite());
        }
    }

    /// Runs `job` at once if `inline` and it needs no waiting, else in the pool of readers.
    async fn look<T: Send + 'static>(
        &self,
        id: ShardId,
        inline: bool,
        job: impl Fn(&Core, bool) -> Result<T, Trouble> + Send + 'static,
    ) -> Result<T, ShardError> {
        self.core.drive.check_open()?;
        if inline {
            match job(&self.core, false) {
                Err(Trouble::WouldBlock) => {}
                done => return done.map_err(|trouble| trouble.into_error(&id)),
            }
        }
        let job = move |core: &Core| {
            let watched = core.drive.watch_read();
            let found = job(core, true).inspect(|_| watched.note_progress());
            if found.is_err() {
                core.drive.check_not_gone()?;
            }
            found.map_err(|trouble| trouble.into_error(&id))
        };
        self.in_pool(&self.core.reads, job).await
    }

    async fn in_pool<T: Send + 'static>(
        &self,
        pool: &Pool,
        job: impl FnOnce(&Core) -> Result<T, ShardError> + Send + 'static,
    ) -> Result<T, ShardError> {
        self.core.drive.check_open()?;
        self.keep_looking();
        let place = self.core.calls.clone().acquire_owned().await;
        let place = place.map_err(|_| self.core.drive.away())?;
        let (reply, answer) = oneshot::channel();
        let core = self.core.clone();
        pool.submit(move || {
            let _place = place;
            // The caller may have gone away, before this or meanwhile.
            if !reply.is_closed() {
                let _ = reply.send(job(&core));
            }
        });
        answer.await.unwrap_or_else(|_| Err(self.core.drive.away()))
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let (done, ended) = channel();
        self.end(move || {
            let _ = done.send(());
        });
        // A disk that hangs keeps its threads, and nobody else.
        let _ = ended.recv_timeout(CLOSE_DEADLINE);
    }
}

/// Counts the large shards, a directory at a time, between other work.
fn count(core: &Arc<Core>, done: watch::Sender<bool>) {
    let again = core.clone();
    core.reads.submit(move || {
        if again.drive.check_open().is_err() {
            return;
        }
        if again.files.count_next() {
            // Nobody may be waiting for it.
            let _ = done.send(true);
        } else {
            count(&again, done);
        }
    });
}
