//! Power cuts under engines that keep files.
//!
//! A process is started with a recorder (`record.c`) that logs every system call by which it changes the files
//! of its store, with all bytes, in order; what the process was told of its commits is in the log as well. From
//! the log, states are built that a disk may be in when the power fails at some point of it; each is opened by the
//! engine and must be what the engine promises: see [`Scenario`].
//!
//! **Data**: a write is durable once `fsync` or `fdatasync` of its file has returned. Of what came after the
//! last one, each sector (of 512 bytes or 4 KiB) of each write has arrived or not, in any combination; the
//! length of the file is one that it had since; what was never written reads as zero.
//!
//! **Names**, by two rules, each with its own states:
//! * [`Names::Ordered`], as the journals of ext4, xfs and btrfs keep it: files made, renamed and removed
//!   survive in order. The sync of a file or directory makes durable what was done to names up to the last
//!   change of its own (of the name or length of a file, of the entries of a directory) and promises nothing
//!   of what came later.
//! * [`Names::Strict`], as POSIX promises it: an entry is durable once its directory was synced, of all others
//!   any may survive; both halves of a rename are one. What is in a directory whose own entry is lost, is lost.
//!
//! Then the same once more for processes that begin with some of these states: the power fails again while they
//! recover and go on.
//!
//! Not here: disks that lie about syncs, damage to what was synced, failing calls.

#![allow(clippy::disallowed_methods, reason = "tests build directories and start processes")]

mod disk;
mod log;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::process::Command;

use parking_lot::Mutex;

use disk::{Before, Crash, Dice, Disk as RecordedDisk, Names, Unsynced};
pub use log::Call;
use log::{Log, Op};

/// The numbers of crash states that `make soak` checks; `make test` checks a third.
pub struct Plan {
    /// By where in the history they are.
    pub states: &'static [(Place, usize)],
    /// States that a second process begins with, and how many of its own are checked of each.
    pub again: usize,
    /// The states that are checked of each second process.
    pub states_again: &'static [(Place, usize)],
}

/// An engine with a workload.
pub trait Scenario: Sync {
    /// The test that is run in the recorded process, by its full name: it works on the directory `store` in [`root`],
    /// and notes what it is told in the file `acks` beside it, 24 bytes at a time.
    const PROCESS: &'static str;
    /// What it was told.
    type Ack: Copy + Debug + Send + Sync;

    /// Reads a note.
    fn decode(bytes: &[u8]) -> Self::Ack;

    /// Whether from this note on the first journal grows to its full size, which makes states slow to check.
    fn fills(ack: Self::Ack) -> bool;

    /// Opens the store in `dir`, which holds a crash state behind these notes, and says what is wrong with it. With
    /// `twice` it is opened a second time.
    fn check(&self, dir: &Path, acks: &[Self::Ack], twice: bool) -> Result<(), String>;
}

/// Every so many states the store is opened a second time.
const OPENED_TWICE: usize = 4;
const THREADS: usize = 2;

const ROOT: &str = "UC_RECORD_ROOT";

/// The directory of the recorded process; `None` in any other.
pub fn root() -> Option<PathBuf> {
    std::env::var_os(ROOT).map(PathBuf::from)
}

/// A directory in memory where there is one: hundreds of stores are made.
fn scratch() -> tempfile::TempDir {
    let memory = Path::new("/dev/shm");
    let made = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.expect("a directory")
}

/// A process that was recorded.
pub struct History<S: Scenario> {
    root: String,
    before: Before,
    log: Log,
    /// All that it and those before it were told.
    acks: Vec<S::Ack>,
    points: Vec<Point>,
}

/// Builds the recorder.
fn recorder(dir: &Path) -> PathBuf {
    let (source, library) = (dir.join("record.c"), dir.join("record.so"));
    std::fs::write(&source, include_str!("record.c")).expect("writes");
    let built = Command::new("cc")
        .args(["-std=gnu11", "-O1", "-Wall", "-Werror", "-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .status();
    assert!(built.expect("a C compiler is there").success(), "the recorder does not build");
    library
}

/// Runs a process in `dir/root` and records it.
fn record<S: Scenario>(recorder: &Path, dir: &Path, told: &[S::Ack]) -> Result<History<S>, String> {
    let (root, log) = (dir.join("root"), dir.join("log"));
    let before = Before::look(&root);
    let ended = Command::new(std::env::current_exe().expect("a path"))
        .args(["--exact", S::PROCESS, "--nocapture", "--test-threads=1"])
        .env(ROOT, &root)
        .env("UC_RECORD_LOG", &log)
        .env("LD_PRELOAD", recorder)
        .output()
        .expect("starts");
    if !ended.status.success() {
        let said = String::from_utf8_lossy(&ended.stderr);
        return Err(format!("the recorded process: {}: {said}", ended.status));
    }
    let mut history = History {
        root: root.to_str().expect("text").to_owned(),
        before,
        log: Log::read(&log),
        acks: told.to_vec(),
        points: Vec::new(),
    };
    history.find_points();
    let mut whole = history.disk();
    whole.advance(history.log.ops.len());
    whole.check();
    Ok(history)
}

/// Where in a history a point is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// Where flushes, compactions and opens happen.
    Files,
    /// Where a journal is written and synced, and behind acknowledgements.
    Commits,
    /// While the first journal grows to its full size, which makes states slow to check.
    Filling,
    /// From there until that journal is dropped.
    Rotation,
    /// Right behind the call that gave a store its name among others, once for each state that is wanted: the name and
    /// what it says may survive one without the other.
    Naming,
    /// Each call behind that: what is named must be whole.
    Named,
}

/// Calls behind the naming of a store that are points: about as many as come before the next sync of all of it.
const NAMED_CALLS: usize = 150;
/// States right behind each naming.
const NAMING_STATES: usize = 12;

/// A point of the history: the operations before `at` have happened.
#[derive(Clone, Copy, Debug)]
struct Point {
    at: usize,
    /// How much had been acknowledged.
    acks: usize,
    place: Place,
}

impl<S: Scenario> History<S> {
    fn disk(&self) -> RecordedDisk<'_> {
        RecordedDisk::new(&self.log, &self.root, &self.before)
    }

    fn find_points(&mut self) {
        let mut paths: BTreeMap<u32, &str> = BTreeMap::new();
        // Filling or rotation, as long as the first journal is or was just full.
        let (mut full, mut rotated, mut named) = (None, false, None);
        for (index, op) in self.log.ops.iter().enumerate() {
            if op.call == Call::Open {
                let path = op.path().strip_prefix(&self.root).expect("is below");
                paths.insert(op.fd, path);
                if path.ends_with("/1.jnl") {
                    (full, rotated) = (Some(Place::Rotation), true);
                }
            }
            if op.call == Call::Unlink && op.path().ends_with("/0.jnl") {
                full = None;
            }
            let path = paths.get(&op.fd).copied().unwrap_or_default();
            let is_journal = path.ends_with(".jnl");
            let here = full;
            if op.call == Call::Rename && op.path().ends_with("/store/current") {
                named = Some(index);
                let point = Point { at: index + 1, acks: self.acks.len(), place: Place::Naming };
                self.points.extend([point; NAMING_STATES]);
            }
            if named.is_some_and(|named| index - named < NAMED_CALLS) {
                let (at, acks) = (index + 1, self.acks.len());
                self.points.push(Point { at, acks, place: Place::Named });
            }
            let mut add = |at, acks, place| {
                self.points.push(Point { at, acks, place: here.unwrap_or(place) });
            };
            match op.call {
                Call::Write if path == "/acks" => {
                    self.acks.push(S::decode(self.log.bytes(op)));
                    if self.acks.last().is_some_and(|ack| S::fills(*ack)) && !rotated {
                        full = full.or(Some(Place::Filling));
                    }
                    add(index + 1, self.acks.len(), Place::Commits);
                }
                // With all of a batch unsynced.
                Call::Sync if is_journal => add(index, self.acks.len(), Place::Commits),
                Call::Sync | Call::Rename | Call::Unlink | Call::MakeDir | Call::SetLen => {
                    add(index, self.acks.len(), Place::Files);
                    add(index + 1, self.acks.len(), Place::Files);
                }
                // In the middle of a table or a version.
                Call::Write if !is_journal => add(index, self.acks.len(), Place::Files),
                _ => {}
            }
        }
    }

    /// At most so many points of each place, evenly, in order.
    fn sample(&self, counts: &[(Place, usize)]) -> Vec<Point> {
        let mut chosen = Vec::new();
        for (place, count) in counts {
            let count = soak::size(count.div_ceil(3), *count);
            let all: Vec<&Point> = self.points.iter().filter(|p| p.place == *place).collect();
            let is_chosen = |n: usize| n * count / all.len() != (n + 1) * count / all.len();
            chosen.extend((0..all.len()).filter(|n| is_chosen(*n)).map(|n| *all[n]));
        }
        chosen.sort_by_key(|point| point.at);
        chosen
    }

    /// Calls that made, renamed or removed a file with such a name.
    pub fn count(&self, call: Call, name: &str) -> usize {
        let is_it = |op: &&Op| op.call == call && op.path().contains(name);
        self.log.ops.iter().filter(is_it).count()
    }

    /// Builds states at points, opens them and compares them; what was wrong with some of them.
    fn explore(&self, points: &[Point], scenario: &S, dir: &Path) -> Vec<String> {
        let failures = Mutex::new(Vec::new());
        let store = format!("{}/store", self.root);
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let (store, failures) = (&store, &failures);
                scope.spawn(move || {
                    let mut disk = self.disk();
                    for (state, point) in points.iter().enumerate().skip(thread).step_by(THREADS) {
                        disk.advance(point.at);
                        let (crash, target) =
                            (manner(state / THREADS), dir.join(state.to_string()));
                        std::fs::create_dir(&target).expect("makes");
                        disk.crash(crash, &mut Dice::new(1 + state as u64), store, &target);
                        let (acks, twice) = (&self.acks[..point.acks], state % OPENED_TWICE == 0);
                        if let Err(why) = scenario.check(&target, acks, twice) {
                            let why = format!("state {state} at {}, {crash:?}: {why}", point.at);
                            failures.lock().push(why);
                        }
                        std::fs::remove_dir_all(&target).expect("removes");
                    }
                });
            }
        });
        failures.into_inner()
    }
}

/// The manner of the crash of a state: all combinations in turn.
fn manner(state: usize) -> Crash {
    let unsynced = |n: usize| match n % 6 {
        0 => Unsynced::Lost,
        1 => Unsynced::Kept,
        _ => Unsynced::Diced,
    };
    let rule = if state.is_multiple_of(2) { Names::Ordered } else { Names::Strict };
    Crash { rule, names: unsynced(state / 2), data: unsynced(state / 12) }
}

/// Records the scenario's process, cuts its power at points of its history, and cuts that of processes that begin with
/// what was left. `is_whole` sees to it that the history has all that the states are about.
pub fn survive<S: Scenario>(scenario: &S, plan: &Plan, is_whole: impl FnOnce(&History<S>)) {
    let dir = scratch();
    let recorder = recorder(dir.path());
    std::fs::create_dir(dir.path().join("root")).expect("makes");
    let first: History<S> = record(&recorder, dir.path(), &[]).expect("is recorded");
    let count = |place| first.points.iter().filter(|point| point.place == place).count();
    let counts: Vec<_> =
        plan.states.iter().map(|(place, states)| (*place, *states, count(*place))).collect();
    tracing::info!(calls = first.log.ops.len(), acks = first.acks.len(), ?counts, "recorded");
    is_whole(&first);
    let points = first.sample(plan.states);
    let mut failures = first.explore(&points, scenario, dir.path());
    let (mut disk, again) = (first.disk(), soak::size(plan.again.div_ceil(3), plan.again));
    for (round, point) in points.iter().step_by(points.len() / again).enumerate() {
        let dir = scratch();
        let store = dir.path().join("root/store");
        std::fs::create_dir_all(&store).expect("makes");
        disk.advance(point.at);
        let rule = if round.is_multiple_of(2) { Names::Ordered } else { Names::Strict };
        let crash = Crash { rule, names: Unsynced::Diced, data: Unsynced::Diced };
        let seed = 1000 + round as u64;
        disk.crash(crash, &mut Dice::new(seed), &format!("{}/store", first.root), &store);
        let wrong = match record::<S>(&recorder, dir.path(), &first.acks[..point.acks]) {
            Ok(second) => second.explore(&second.sample(plan.states_again), scenario, dir.path()),
            Err(why) => vec![why],
        };
        failures.extend(wrong.iter().map(|why| format!("again, from {point:?}, {crash:?}: {why}")));
    }
    let all = failures.join("\n");
    assert!(failures.is_empty(), "{} wrong of a history with {counts:?}:\n{all}", failures.len());
}
