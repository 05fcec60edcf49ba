//! Opens the log and the records of a replica, and decides whether it has lost any of them.
//!
//! That verdict is final, and the empty mount point of a drive that has just left looks like a replica without its
//! files. So what a step has found counts only if the directory is still in its place afterwards.

use kv::KvError;
use runtime::disk::Lock;

use super::{NotOpened, Setup};
use crate::identity::{self, Found, Identity, Refusal};
use crate::log::{Log, LogError, LogOptions, OpenError, State, entry_id, stamp};
use crate::machine::{Machine, MachineHandle, MachineOptions};
use crate::options::Place;

/// What an open replica has in its directory.
pub(super) struct Files {
    pub(super) lock: Box<dyn Lock>,
    pub(super) log: Log,
    pub(super) machine: Machine,
}

/// Opens log and records, and looks whether they are all that they should be. Blocks.
pub(super) fn open(setup: &Setup, place: &Place, identity: &Identity) -> Result<Files, NotOpened> {
    match attempt(setup, place, identity) {
        // A drive that left and returned within one step passes the checks, so a loss must be found twice.
        Err(NotOpened::Lost(_)) => attempt(setup, place, identity),
        opened => opened,
    }
}

fn attempt(setup: &Setup, place: &Place, identity: &Identity) -> Result<Files, NotOpened> {
    let lock = identity::lock_existing(&*place.disk, &place.dir);
    let lock = lock.map_err(|refusal| NotOpened::Refused(refusal.to_string()))?;
    let in_place = || check_in_place(setup, place, identity, &*lock);

    let log = open_log(setup, place, identity);
    let log = in_place().and(log)?;
    let machine =
        check_length(setup, place, identity, &log).and_then(|()| open_records(setup, place, &log));
    match in_place().and(machine) {
        Ok(machine) => Ok(Files { lock, log, machine }),
        Err(error) => {
            // A dropped log gives up its lock only later, and the next attempt needs it.
            log.close_blocking();
            Err(error)
        }
    }
}

/// The identity shows that the drive is there now. The lock shows that it is the directory in which the opening began.
fn check_in_place(
    setup: &Setup,
    place: &Place,
    identity: &Identity,
    lock: &dyn Lock,
) -> Result<(), NotOpened> {
    let why = match setup.found_at(place) {
        Found::Refused(refusal) => refusal.to_string(),
        Found::Replica(found)
            if found == *identity
                && lock.is_at(&identity::lock_path(&place.dir)).unwrap_or(false) =>
        {
            return Ok(());
        }
        Found::Replica(_) | Found::Nothing => format!(
            "{} was removed, exchanged or unmounted while its metadata replica was being opened; it can be opened \
             when it is back",
            place.dir.display()
        ),
    };
    Err(NotOpened::Refused(why))
}

fn open_log(setup: &Setup, place: &Place, identity: &Identity) -> Result<Log, NotOpened> {
    let opened = Log::open(
        place.disk.clone(),
        &setup.runtime,
        &place.dir.join("log"),
        stamp(&identity.cluster, identity.id),
        LogOptions::default(),
    );
    opened.map_err(|error| match error {
        OpenError::Io { .. }
        | OpenError::Full { .. }
        | OpenError::InUse { .. }
        | OpenError::Newer { .. } => NotOpened::Refused(error.to_string()),
        other => NotOpened::Lost(other.to_string()),
    })
}

/// A log that ends before a committed entry which the replica has acknowledged is an old copy.
fn check_length(
    setup: &Setup,
    place: &Place,
    identity: &Identity,
    log: &Log,
) -> Result<(), NotOpened> {
    let last = log.state().last.map(|last| last.index);
    if setup.fence.ends(identity.id, &setup.fence.known(identity.id), last) {
        let known = setup.fence.committed_of(identity.id).unwrap_or(0);
        let refusal = Refusal::Older { dir: place.dir.clone(), found: last, known };
        return Err(NotOpened::Lost(refusal.to_string()));
    }
    Ok(())
}

fn open_records(setup: &Setup, place: &Place, log: &Log) -> Result<Machine, NotOpened> {
    let machine = open_machine(setup, place).map_err(|error| match error {
        KvError::Corrupt(_) => NotOpened::Lost(error.to_string()),
        other => NotOpened::Refused(other.to_string()),
    })?;
    let applied = machine.handle().applied().index();
    if let Some(purged) = log.state().purged.filter(|purged| applied < Some(purged.index)) {
        return Err(NotOpened::Lost(format!(
            "the records in {} are missing or older than the log, which begins behind entry {}",
            place.dir.display(),
            purged.index
        )));
    }
    match_up(log, &machine.handle())?;
    Ok(machine)
}

fn open_machine(setup: &Setup, place: &Place) -> Result<Machine, KvError> {
    let options = MachineOptions {
        cache_bytes: setup.options.cache_bytes,
        memtable_bytes: setup.options.memtable_bytes,
        table_bytes: setup.options.table_bytes,
        snapshot_entries: setup.options.snapshot_entries,
        held_bytes: setup.options.held_bytes,
        ..MachineOptions::new(&setup.cluster)
    };
    match &setup.options.volatile {
        Some(volatile) => Machine::memory(&volatile.place(&place.dir), &setup.runtime, options),
        None => Machine::open_fjall(place.disk.clone(), &place.dir, &setup.runtime, options),
    }
}

/// Makes sure that the log and the records go together. The records may be ahead: the library applies what a majority
/// has, before this disk has it. All of that is committed, so the library lets the log go on behind it; but nothing in
/// the log could make these records again, and so they are made durable first. What both have must be the same: what
/// was cut off the log was gone before anything else was applied, unless the disk has lied.
fn match_up(log: &Log, machine: &MachineHandle) -> Result<(), NotOpened> {
    let Some(applied) = machine.applied().log_id.map(|id| entry_id(&id)) else { return Ok(()) };
    let State { last, purged, .. } = log.state();
    let ends_before = last.is_none_or(|last| last.index < applied.index);
    let agrees = if ends_before {
        last.is_none_or(|last| last.term <= applied.term)
    } else if purged.is_some_and(|purged| applied.index <= purged.index) {
        purged == Some(applied)
    } else {
        let found = log.read(applied.index..applied.index + 1, 0);
        let found = found.map_err(|error| match error {
            LogError::Damaged { .. } => NotOpened::Lost(error.to_string()),
            other => NotOpened::Refused(other.to_string()),
        })?;
        found.first().is_some_and(|entry| entry.id == applied)
    };
    if !agrees {
        let dir = log.dir().display();
        let index = applied.index;
        return Err(NotOpened::Lost(format!(
            "the log in {dir} contradicts the records at entry {index}"
        )));
    }
    if ends_before {
        machine.persist().map_err(|error| NotOpened::Refused(error.to_string()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;
    use std::thread::{self, ThreadId};
    use std::time::Duration;
    use std::{fs, io, mem};

    use openraft::EntryPayload;
    use parking_lot::Mutex;
    use runtime::Runtime;
    use runtime::disk::{Call, Disk, Interposed, Interposer, RealDisk, SimDisk};
    use types::{DriveId, NodeId};

    use super::*;
    use crate::ids::{HistoryId, ReplicaId};
    use crate::log::{Entry, Vote};
    use crate::options::{RaftOptions, Volatile};
    use crate::replica::make;
    use crate::{Paths, build, types as library};

    fn setup(options: RaftOptions) -> Arc<Setup> {
        let runtime = Runtime::simulated(1);
        let paths = Paths::new(&options, HistoryId::from_u64(1).expect("is one"), &runtime);
        build(options, runtime, paths).expect("is built").setup.clone()
    }

    fn at((term, index): (u64, u64)) -> library::LogId {
        let leader_id = library::Vote::new(term, ReplicaId::from(7)).leader_id;
        library::LogId { leader_id, index }
    }

    /// Opens a replica with these entries in its log, and records that have applied up to another one.
    fn opened(log: &[(u64, u64)], applied: (u64, u64)) -> Result<Files, NotOpened> {
        let place = Place {
            drive: DriveId::new(1),
            node: NodeId::new(1),
            dir: PathBuf::from("/replica"),
            disk: Arc::new(SimDisk::new(64 << 20, 1)),
        };
        let mut options = RaftOptions::new("c", vec![place.clone()], 1);
        options.volatile = Some(Volatile::default());
        let setup = setup(options);
        let identity = make(&setup, &place).expect("is made");
        let Files { lock, log: files, machine } = open(&setup, &place, &identity)?;
        let vote = Vote { term: 9, leader: identity.id.to_bytes(), committed: false };
        files.save_vote(vote, Box::new(|_| ())).expect("is taken");
        let entry = |id: &(u64, u64)| Entry {
            id: entry_id(&at(*id)),
            kind: 0,
            payload: bytes::Bytes::new(),
        };
        files.append(log.iter().map(entry).collect(), Box::new(|_| ())).expect("is taken");
        files.close_blocking();
        let entry = library::Entry { log_id: at(applied), payload: EntryPayload::Blank };
        machine.apply_group(vec![entry]).expect("is applied");
        drop(machine);
        drop(lock);
        open(&setup, &place, &identity)
    }

    #[test]
    fn records_and_log_do_not_contradict_each_other() {
        let log = [(1, 0), (1, 1), (1, 2), (3, 3)];
        for applied in [(1, 0), (1, 2), (3, 3), (3, 4), (4, 9)] {
            let machine = opened(&log, applied).expect("opens").machine;
            let status = machine.handle().status();
            assert_eq!(status.applied.index(), Some(applied.1));
            let is_ahead = applied.1 > 3;
            assert_eq!(status.persisted.is_some(), is_ahead, "{applied:?}");
        }
        for applied in [(2, 2), (2, 3), (4, 3), (2, 4), (2, 9)] {
            let refused = opened(&log, applied).map(drop).expect_err("is refused");
            assert!(
                matches!(&refused, NotOpened::Lost(why) if why.contains("contradicts")),
                "{refused:?}"
            );
        }
        let machine = opened(&[], (2, 5)).expect("opens").machine;
        assert_eq!(machine.handle().status().persisted, Some(5));
    }

    /// A drive that can leave an empty mount point. Files that are open stay usable, as after a lazy unmount.
    struct Unmounting {
        point: PathBuf,
        away: PathBuf,
        /// Only its calls count, because those of the log's writer come at any time.
        opener: ThreadId,
        absence: Mutex<Absence>,
    }

    /// The drive is away during a range of calls.
    #[derive(Default)]
    struct Absence {
        calls_made: usize,
        during: Range<usize>,
    }

    impl Unmounting {
        fn set_mounted(&self, is_mounted: bool) {
            if is_mounted && self.away.exists() {
                fs::remove_dir_all(&self.point).expect("is covered");
                RealDisk.rename(&self.away, &self.point).expect("returns");
            } else if !is_mounted && !self.away.exists() {
                RealDisk.rename(&self.point, &self.away).expect("leaves");
                fs::create_dir(&self.point).expect("is an empty mount point");
            }
        }

        /// Plans the next absence, and returns the number of calls since the last plan.
        fn leave_during(&self, during: Range<usize>) -> usize {
            mem::replace(&mut *self.absence.lock(), Absence { calls_made: 0, during }).calls_made
        }
    }

    impl Interposer for Unmounting {
        fn intercept<T>(
            &self,
            _: Call,
            _: &Path,
            inner: impl FnOnce() -> io::Result<T>,
        ) -> io::Result<T> {
            if thread::current().id() == self.opener {
                let mut absence = self.absence.lock();
                self.set_mounted(!absence.during.contains(&absence.calls_made));
                absence.calls_made += 1;
            }
            inner()
        }
    }

    const ALWAYS: Range<usize> = 0..usize::MAX;
    const NEVER: Range<usize> = 0..0;

    /// A replica on such a drive, with one durable entry in its records.
    struct OnDrive {
        drive: Arc<Unmounting>,
        setup: Arc<Setup>,
        place: Place,
        identity: Identity,
        _dir: tempfile::TempDir,
    }

    impl OnDrive {
        fn new() -> Self {
            let dir = soak::scratch();
            let drive = Arc::new(Unmounting {
                point: dir.path().join("drive"),
                away: dir.path().join("away"),
                opener: thread::current().id(),
                absence: Mutex::default(),
            });
            let place = Place {
                drive: DriveId::new(1),
                node: NodeId::new(1),
                dir: drive.point.join("replica"),
                disk: Interposed::new(RealDisk, drive.clone()),
            };
            let setup = setup(RaftOptions::new("c", vec![place.clone()], 1));
            let identity = make(&setup, &place).expect("is made");
            let files = open(&setup, &place, &identity).expect("opens");
            let entry = library::Entry { log_id: at((1, 0)), payload: EntryPayload::Blank };
            files.machine.apply_group(vec![entry]).expect("is applied");
            files.machine.handle().persist().expect("is durable");
            files.log.close_blocking();
            Self { drive, setup, place, identity, _dir: dir }
        }

        /// Opens it, and checks that the records have their entry.
        fn open(&self) -> Result<(), NotOpened> {
            let files = open(&self.setup, &self.place, &self.identity)?;
            files.log.close_blocking();
            assert_eq!(files.machine.handle().applied().index(), Some(0));
            Ok(())
        }

        /// A log that was opened in vain gives up its lock in the background.
        fn open_when_free(&self) -> Result<(), NotOpened> {
            let clock = Runtime::real().clock;
            let deadline = clock.monotonic() + Duration::from_secs(60);
            loop {
                match self.open() {
                    Err(NotOpened::Refused(_)) if clock.monotonic() < deadline => {
                        thread::yield_now()
                    }
                    opened => return opened,
                }
            }
        }
    }

    #[test]
    fn a_replica_loses_nothing_if_its_drive_is_away_during_any_calls_of_its_opening() {
        let replica = OnDrive::new();
        replica.drive.leave_during(NEVER);
        replica.open().expect("opens");
        let calls = replica.drive.leave_during(NEVER);
        assert!(calls > 20, "an opening makes more than {calls} calls");
        for first in 0..calls {
            for length in [1, 4, 1000] {
                let during = first..first + length;
                replica.drive.leave_during(during.clone());
                let opened = replica.open();
                assert!(!matches!(opened, Err(NotOpened::Lost(_))), "{during:?}: {opened:?}");
                replica.drive.leave_during(NEVER);
                let opened = replica.open_when_free();
                assert!(opened.is_ok(), "after {during:?}: {opened:?}");
            }
        }
        assert!(!replica.setup.fence.is_lost(replica.identity.id));
    }

    #[test]
    fn nothing_is_written_into_the_empty_mount_point() {
        let replica = OnDrive::new();
        replica.drive.leave_during(ALWAYS);
        assert!(matches!(replica.open(), Err(NotOpened::Refused(_))));
        assert_eq!(fs::read_dir(&replica.drive.point).expect("lists").count(), 0);
    }

    #[test]
    fn what_was_left_in_the_mount_point_is_not_taken_for_the_replica() {
        let replica = OnDrive::new();
        replica.drive.leave_during(ALWAYS);
        replica.place.disk.create_dir_all(&replica.place.dir).expect("is made");
        assert!(matches!(replica.open(), Err(NotOpened::Refused(_))));
    }

    #[test]
    fn a_replica_that_lacks_files_on_a_drive_that_is_there_is_lost() {
        for missing in ["log", "machine-1", "machine-1/fjall"] {
            let replica = OnDrive::new();
            fs::remove_dir_all(replica.place.dir.join(missing)).expect("is removed");
            assert!(matches!(replica.open(), Err(NotOpened::Lost(_))), "{missing}");
        }
    }

    #[test]
    fn no_replica_is_made_over_another() {
        let replica = OnDrive::new();
        make(&replica.setup, &replica.place).expect_err("is refused");
        replica.open().expect("is still there");
    }
}
