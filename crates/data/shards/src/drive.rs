//! What all parts of a store share: the disk, the drive's health, its room and its counters.
//!
//! Open files still accept writes after their directory is removed or unmounted. So before it acknowledges a write, the
//! drive checks that its open lock file is still the file at that path. If it is not, the write fails and the drive stays
//! away.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use runtime::Runtime;
use runtime::disk::{Disk, Lock, Space};
use types::{DriveId, RefillId};

use crate::hang_watch::{HangWatch, WatchedCall};
use crate::{DriveState, DriveStatus, Identity, OpenError, ShardError, StoreOptions, identity};

/// The file system is asked for its room, and whether it is there, again after this long, or after
/// [`REFRESH_BYTES`].
const REFRESH_AFTER: Duration = Duration::from_millis(500);

/// Reads that failed in so many places within [`READ_FAILURES_WITHIN`] make a drive suspect.
const READ_FAILURES_MAX: usize = 8;
/// See [`READ_FAILURES_MAX`].
const READ_FAILURES_WITHIN: Duration = Duration::from_secs(60);
/// Failures this near each other in a file are one place.
const READ_SPOT_BYTES: u64 = 16 << 20;

/// See [`REFRESH_AFTER`].
const REFRESH_BYTES: u64 = 32 << 20;

/// Most room that a shard reserves ahead of its bytes, so that uploads which announce much and send little fill no drive.
const RESERVED_MAX_BYTES: u64 = 4 << 20;

pub(crate) struct Drive {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) runtime: Runtime,
    pub(crate) dir: PathBuf,
    pub(crate) id: DriveId,
    pub(crate) options: StoreOptions,
    /// See [`DriveKind::rotates`](crate::DriveKind::rotates).
    pub(crate) rotates: Option<bool>,
    file_system: Option<u64>,
    /// Bytes of live shards.
    used_bytes: AtomicU64,
    /// Live shards.
    shards: AtomicU64,
    /// Bytes in `quarantine/`.
    pub(crate) quarantine_bytes: AtomicU64,
    /// Set while it lacks shards that records name on it.
    pub(crate) refill: RwLock<Option<RefillId>>,
    /// Held while `drive.json` is written.
    pub(crate) identity_lock: Mutex<()>,
    suspect: AtomicBool,
    read_failures: Mutex<ReadFailures>,
    /// One for each kind, because the kernel's caches may answer reads and looks while no write ends.
    writes: HangWatch,
    reads: HangWatch,
    looks: HangWatch,
    closed: AtomicBool,
    /// Its directory is not at its place any more.
    lost: AtomicBool,
    lock: RwLock<Option<Arc<dyn Lock>>>,
    room: Mutex<Room>,
    /// Whether somebody is about to look at the file system.
    is_looking: AtomicBool,
    /// Held during a look: two at once would both take off what was written before them.
    look_lock: Mutex<()>,
    /// Bytes written since the last look at the file system.
    written: AtomicU64,
    /// Bytes promised to shards that are still being written.
    reserved: AtomicU64,
    /// Size of the smallest shard that was refused for want of room, since there was room for all.
    refused: AtomicU64,
    /// Time of the last refusal, on the monotonic clock.
    refused_at: Mutex<Duration>,
}

/// A drive reports a refusal this long: an oversized shard may never fit.
const REFUSAL_LIFE: Duration = Duration::from_secs(60);

/// A drive without room for so much takes no shard worth mentioning: it is full.
const ROOM_MIN_BYTES: u64 = 128 << 10;

/// Where and when reads failed, oldest first, each place once.
#[derive(Default)]
struct ReadFailures(VecDeque<(Duration, PathBuf, u64)>);

impl ReadFailures {
    /// Adds a place; how many there were lately.
    fn add(&mut self, now: Duration, path: &Path, spot: u64) -> usize {
        self.0.retain(|(at, known, at_spot)| {
            let is_recent = now.saturating_sub(*at) <= READ_FAILURES_WITHIN;
            is_recent && (known != path || *at_spot != spot)
        });
        self.0.push_back((now, path.to_owned(), spot));
        if self.0.len() > READ_FAILURES_MAX {
            self.0.pop_front();
        }
        self.0.len()
    }
}

struct Room {
    space: Space,
    at: Duration,
    fault: Option<FileSystemFault>,
    /// Until then a refusal counts that the free bytes do not explain, as that of a quota.
    refuses_until: Duration,
}

/// A fault that the last look has found, and that may end by itself.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileSystemFault {
    Unreadable,
    OutOfInodes,
}

impl Drive {
    /// `lock` is held until [`Drive::unlock`].
    ///
    /// # Errors
    /// When the file system does not answer.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        runtime: Runtime,
        dir: &Path,
        id: DriveId,
        lock: Box<dyn Lock>,
        options: StoreOptions,
    ) -> io::Result<Self> {
        let room = Room {
            space: disk.space(dir)?,
            at: runtime.clock.monotonic(),
            fault: None,
            refuses_until: Duration::ZERO,
        };
        Ok(Self {
            rotates: options.drive_kind.rotates(&*disk, dir),
            file_system: disk.device(dir)?,
            disk,
            runtime,
            dir: dir.to_owned(),
            id,
            options,
            used_bytes: AtomicU64::new(0),
            shards: AtomicU64::new(0),
            quarantine_bytes: AtomicU64::new(0),
            refill: RwLock::default(),
            identity_lock: Mutex::default(),
            suspect: AtomicBool::new(false),
            read_failures: Mutex::default(),
            writes: HangWatch::default(),
            reads: HangWatch::default(),
            looks: HangWatch::default(),
            closed: AtomicBool::new(false),
            lost: AtomicBool::new(false),
            lock: RwLock::new(Some(Arc::from(lock))),
            room: Mutex::new(room),
            is_looking: AtomicBool::new(false),
            look_lock: Mutex::default(),
            written: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            refused: AtomicU64::new(u64::MAX),
            refused_at: Mutex::default(),
        })
    }

    /// A shard of `bytes` on disk is live from now on.
    pub(crate) fn count(&self, bytes: u64) {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.shards.fetch_add(1, Ordering::Relaxed);
    }

    /// So many shards of so many bytes are live.
    pub(crate) fn count_many(&self, shards: u64, bytes: u64) {
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.shards.fetch_add(shards, Ordering::Relaxed);
    }

    /// A shard that [`Drive::count`] counted is gone.
    pub(crate) fn uncount(&self, bytes: u64) {
        let less = |by: u64| move |n: u64| Some(n.saturating_sub(by));
        let _ = self.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, less(bytes));
        let _ = self.shards.try_update(Ordering::Relaxed, Ordering::Relaxed, less(1));
    }

    /// No request is served from now on.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
    }

    /// Fails once the store is closed.
    pub(crate) fn check_open(&self) -> Result<(), ShardError> {
        if self.closed.load(Ordering::SeqCst) { Err(self.away()) } else { Ok(()) }
    }

    /// Lets another process have the drive.
    pub(crate) fn unlock(&self) {
        let lock = self.lock.write().take();
        drop(lock);
    }

    /// Whether the drive's directory is where it was when it was opened. The lock's file tells: it is open, so that
    /// no other can have its number. May wait.
    pub(crate) fn is_in_place(&self) -> io::Result<bool> {
        let lock = self.lock.read().clone();
        lock.map_or(Ok(false), |lock| lock.is_at(&self.dir.join("lock")))
    }

    /// Replaces `drive.json`, unless the drive has gone. The caller holds `identity_lock`. May wait.
    pub(crate) fn write_identity(
        &self,
        identity: &Identity,
        refill: Option<RefillId>,
    ) -> Result<(), OpenError> {
        identity::replace(&*self.disk, &self.dir, identity, refill, &|| self.is_in_place())
    }

    /// Whether [`Drive::is_in_place`] was found not to be.
    pub(crate) fn is_lost(&self) -> bool {
        self.lost.load(Ordering::SeqCst)
    }

    /// Fails when the drive's directory is gone: what was written since then is nowhere. May wait.
    pub(crate) fn check_in_place(&self) -> Result<(), ShardError> {
        match self.is_in_place() {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.lose()),
            Err(error) => Err(self.suspect("look for", &self.dir.join("lock"), &error)),
        }
    }

    /// Must precede every report that a shard is missing or damaged: on a drive that was just unmounted, all files are.
    /// May wait.
    pub(crate) fn check_not_gone(&self) -> Result<(), ShardError> {
        if matches!(self.is_in_place(), Ok(false)) { Err(self.lose()) } else { Ok(()) }
    }

    /// The drive is away from now on, for good: what comes back in its place is opened anew.
    fn lose(&self) -> ShardError {
        // Not when the store has let the lock go itself.
        if self.lock.read().is_some() && !self.lost.swap(true, Ordering::SeqCst) {
            tracing::error!(
                drive = %self.id, path = %self.dir.display(),
                "the drive's directory was removed, replaced or unmounted; the drive is away"
            );
        }
        self.close();
        self.away()
    }

    pub(crate) fn away(&self) -> ShardError {
        ShardError::Away(self.id)
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::SeqCst)
    }

    /// What is answered to those who would write on a suspect drive.
    pub(crate) fn suspected(&self) -> ShardError {
        let message = "calls failed on it earlier, it takes no new shards".to_owned();
        ShardError::Io { drive: self.id, message }
    }

    /// A read of the file at `path`, somewhere around `offset`, failed. One bad spot, however often it is read, is
    /// no bad drive; many within a minute are.
    pub(crate) fn read_failed(&self, path: &Path, offset: u64, error: &io::Error) -> ShardError {
        tracing::warn!(drive = %self.id, path = %path.display(), offset, %error, "read failed");
        let is_gone = [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory];
        if !is_gone.contains(&error.kind()) {
            let (now, spot) = (self.runtime.clock.monotonic(), offset / READ_SPOT_BYTES);
            let spots = self.read_failures.lock().add(now, path, spot);
            if spots >= READ_FAILURES_MAX && !self.suspect.swap(true, Ordering::SeqCst) {
                tracing::error!(drive = %self.id, spots, "reads fail all over it: the drive is suspect");
            }
        }
        self.io("read", path, error)
    }

    /// A write, a sync or a change of names failed: the drive is suspect from now on, or not there any more. A
    /// full disk is not a broken one: it is only full. May wait.
    pub(crate) fn write_failed(&self, call: &str, path: &Path, error: &io::Error) -> ShardError {
        if is_full(error) && !call.starts_with("sync") {
            tracing::warn!(drive = %self.id, path = %path.display(), "the file system is full");
            self.look();
            if self.room_bytes() > REFRESH_BYTES {
                self.room.lock().refuses_until = self.runtime.clock.monotonic() + REFUSAL_LIFE;
            }
            return ShardError::Full { drive: self.id, available: self.space().available };
        }
        match self.is_in_place() {
            Ok(false) => self.lose(),
            Ok(true) | Err(_) => self.suspect(call, path, error),
        }
    }

    fn suspect(&self, call: &str, path: &Path, error: &io::Error) -> ShardError {
        tracing::error!(drive = %self.id, path = %path.display(), %error, call, "the drive is suspect");
        self.suspect.store(true, Ordering::SeqCst);
        self.io(call, path, error)
    }

    fn io(&self, call: &str, path: &Path, error: &io::Error) -> ShardError {
        let name = path.strip_prefix(&self.dir).unwrap_or(path);
        let message = format!("{call} {}: {error}", name.display());
        ShardError::Io { drive: self.id, message }
    }

    /// Bytes went to the disk that nobody had promised.
    pub(crate) fn wrote(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Somebody else changes what is in `dir`, again and again.
    pub(crate) fn displaced(&self, dir: &Path) -> ShardError {
        self.io("write", dir, &io::Error::other("its files are removed while they are written"))
    }

    /// Room for a new shard of `bytes`, or why there is none, by the last look.
    pub(crate) fn admit(self: &Arc<Self>, bytes: u64) -> Result<Reservation, ShardError> {
        self.check_open()?;
        if self.is_suspect() {
            return Err(self.suspected());
        }
        self.check_room(bytes)?;
        let reserved = bytes.min(RESERVED_MAX_BYTES);
        self.reserved.fetch_add(reserved, Ordering::Relaxed);
        let unreserved = AtomicU64::new(bytes - reserved);
        Ok(Reservation { drive: self.clone(), bytes: AtomicU64::new(reserved), unreserved })
    }

    fn check_room(&self, bytes: u64) -> Result<(), ShardError> {
        let space = self.space();
        if self.room_in(space) < bytes {
            *self.refused_at.lock() = self.runtime.clock.monotonic();
            self.refused.fetch_min(bytes, Ordering::Relaxed);
            return Err(ShardError::Full { drive: self.id, available: space.available });
        }
        Ok(())
    }

    /// Bytes that shards may still take, by the last look.
    pub(crate) fn room_bytes(&self) -> u64 {
        self.room_in(self.space())
    }

    /// Bytes that may be written before the reserve is touched, which is never given to shards.
    fn room_in(&self, space: Space) -> u64 {
        let unused_part = (1.0 - self.options.high_watermark).max(0.0);
        let reserve = (space.total as f64 * unused_part) as u64;
        space.available.saturating_sub(reserve.max(self.options.min_free_bytes))
    }

    /// Room on the file system by the last look, less what was written and promised since.
    pub(crate) fn space(&self) -> Space {
        let Room { space, fault, .. } = *self.room.lock();
        if fault == Some(FileSystemFault::OutOfInodes) {
            return Space { available: 0, ..space };
        }
        let written = self.written.load(Ordering::Relaxed);
        let promised = self.reserved.load(Ordering::Relaxed).saturating_add(written);
        Space { available: space.available.saturating_sub(promised), ..space }
    }

    /// Whether it is time for a look, and nobody else is about to. Who is told so calls [`Drive::look`].
    pub(crate) fn wants_look(&self) -> bool {
        let age = self.runtime.clock.monotonic().saturating_sub(self.room.lock().at);
        let is_old = age >= REFRESH_AFTER || self.written.load(Ordering::Relaxed) >= REFRESH_BYTES;
        is_old && !self.is_looking.swap(true, Ordering::SeqCst)
    }

    /// Asks the file system how much room there is, and whether the drive is still at its place and writable. May wait.
    pub(crate) fn look(&self) {
        let _watched = self.looks.begin(&*self.runtime.clock);
        let _alone = self.look_lock.lock();
        let (at, written) = (self.runtime.clock.monotonic(), self.written.load(Ordering::Relaxed));
        let space = self.disk.space(&self.dir);
        let mut fault = None;
        if matches!(self.is_in_place(), Ok(false)) {
            self.lose();
        } else {
            fault = self.probe();
        }
        let mut room = self.room.lock();
        room.fault = fault;
        room.at = at;
        if let Ok(space) = space {
            let has_expired = at >= *self.refused_at.lock() + REFUSAL_LIFE;
            if has_expired || self.room_in(space) >= self.refused.load(Ordering::Relaxed) {
                self.refused.store(u64::MAX, Ordering::Relaxed);
            }
            room.space = space;
            self.written.fetch_sub(written, Ordering::Relaxed);
        }
        drop(room);
        self.is_looking.store(false, Ordering::SeqCst);
    }

    /// Finds the faults that an idle drive would hide. May wait.
    fn probe(&self) -> Option<FileSystemFault> {
        let error = self.disk.probe(&identity::path(&self.dir)).err()?;
        let fault = match error.kind() {
            io::ErrorKind::ReadOnlyFilesystem => {
                if !self.is_suspect() {
                    self.suspect("write", &self.dir, &error);
                }
                return None;
            }
            io::ErrorKind::StorageFull => FileSystemFault::OutOfInodes,
            _ => FileSystemFault::Unreadable,
        };
        if self.room.lock().fault != Some(fault) {
            tracing::warn!(drive = %self.id, path = %self.dir.display(), %error, "the drive's file system fails its probe");
        }
        Some(fault)
    }

    /// Room was given back: a drive that takes no shards, or soon will not, has another look. May wait.
    pub(crate) fn gave_back(&self) {
        if self.room_in(self.space()) < REFRESH_BYTES {
            self.look();
        }
    }

    /// To be held during each step of a shard's write, from the creation of its file to the last sync.
    pub(crate) fn watch_write(&self) -> WatchedCall<'_> {
        self.writes.begin(&*self.runtime.clock)
    }

    /// To be held while a part of a shard is read.
    pub(crate) fn watch_read(&self) -> WatchedCall<'_> {
        self.reads.begin(&*self.runtime.clock)
    }

    pub(crate) fn hangs(&self) -> bool {
        let clock = &*self.runtime.clock;
        [&self.writes, &self.reads, &self.looks].into_iter().any(|watch| watch.hangs(clock))
    }

    pub(crate) fn status(&self) -> DriveStatus {
        let (space, refused) = (self.space(), self.refused.load(Ordering::Relaxed));
        let room = self.room_in(space);
        let Room { fault, refuses_until, .. } = *self.room.lock();
        let is_unreadable = fault == Some(FileSystemFault::Unreadable);
        let missing_bytes = match refused {
            _ if self.runtime.clock.monotonic() < refuses_until => RESERVED_MAX_BYTES,
            u64::MAX => 0,
            bytes => bytes.saturating_sub(room),
        };
        let state = if self.closed.load(Ordering::SeqCst) || self.hangs() || is_unreadable {
            DriveState::Away
        } else if self.is_suspect() {
            DriveState::Suspect
        } else if room < ROOM_MIN_BYTES.min(space.total) {
            DriveState::Full
        } else {
            DriveState::Up
        };
        DriveStatus {
            state,
            file_system: self.file_system,
            capacity_bytes: space.total,
            available_bytes: space.available,
            room_bytes: room,
            missing_bytes,
            used_bytes: self.used_bytes.load(Ordering::Relaxed),
            shards: self.shards.load(Ordering::Relaxed),
            quarantine_bytes: self.quarantine_bytes.load(Ordering::Relaxed),
            refill: *self.refill.read(),
        }
    }
}

/// Whether the file system said that it has no room (or the quota none).
fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Room promised to a shard that is being written; given back when dropped.
pub(crate) struct Reservation {
    drive: Arc<Drive>,
    /// The room for the shard's end.
    bytes: AtomicU64,
    /// The bytes before that end which are not written yet.
    unreserved: AtomicU64,
}

impl Reservation {
    /// Takes room for the next write of `bytes`. Fails when the rest of the shard no longer fits. May wait.
    pub(crate) fn advance(&self, bytes: u64) -> Result<(), ShardError> {
        let (drive, rest) = (&self.drive, self.unreserved.load(Ordering::Relaxed));
        if drive.room_in(drive.space()) < rest {
            // The estimate knows no deletes and no abandoned shards.
            drive.look();
            drive.check_room(rest)?;
        }
        self.unreserved.fetch_sub(bytes.min(rest), Ordering::Relaxed);
        drive.written.fetch_add(bytes.min(rest), Ordering::Relaxed);
        Ok(())
    }

    /// The bytes are on the disk now: they are promised no more.
    pub(crate) fn spent(&self) {
        let bytes = self.bytes.swap(0, Ordering::Relaxed);
        self.drive.written.fetch_add(bytes, Ordering::Relaxed);
        self.drive.reserved.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.drive.reserved.fetch_sub(self.bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }
}
