//! Keeps the copies of a running server current. Each directory gets a thread of its own, because a drive may hang.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use runtime::Runtime;
use shards::Store;
use types::DriveId;

use super::copy::{CopyKey, CopyOwner, KeyringSource, MachineCopy};
use super::marked_store::{MarkedStore, may_be_move};
use super::names::MARKER;
use super::place::CopyPlace;
use super::{Content, MachineFiles, lies_in, lock};
use crate::detached::on_thread;
use crate::holders::CopyHolders;
use crate::places::{META_INSIDE, SINGLE};
use crate::small_file::{read_text, write_mounted};

/// The wait for each further directory, once one has the files.
const PATIENCE: Duration = Duration::from_secs(5);

/// The drives at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DriveSet {
    /// The drives that this process has open.
    pub(crate) open: BTreeMap<DriveId, PathBuf>,
    /// All drives of the layout.
    pub(crate) members: BTreeSet<DriveId>,
    /// Set when the keyring is in a place that stays, so that a removed drive may lose it.
    pub(crate) is_keyring_kept: bool,
    /// Set before format 3. Release 0.2 cannot read the copies, so the home stays in use after its drive was removed.
    pub(crate) may_roll_back: bool,
}

/// How secrets lie on the drives.
pub(crate) enum Sealing {
    Plain,
    Under(CopyKey),
    /// They are to be sealed, and this process lacks the keyring. The drives get no new copies meanwhile.
    Waiting,
}

pub(super) struct Spreader {
    owner: CopyOwner,
    runtime: Runtime,
    look: Box<dyn Fn() -> (DriveSet, Sealing) + Send + Sync>,
    /// The drive whose `meta` is the home, perhaps under another path.
    home_drive: Option<PathBuf>,
    /// Every directory that was a drive in this process. Locked for a whole pass.
    drives: Mutex<BTreeSet<PathBuf>>,
    states: Mutex<BTreeMap<PathBuf, PlaceState>>,
    /// The places that had the files at the last pass.
    holders: Mutex<CopyHolders>,
}

#[derive(Clone, Default)]
struct PlaceState {
    is_busy: bool,
    /// Set once this process has written the directory.
    was_written: bool,
    /// Set when the last visit left a current copy.
    is_current: bool,
    /// The generation of the last copy that this process has left there.
    generation: u64,
    /// Set when the last visit found that this process owns the directory.
    is_ours: bool,
    has_failed: bool,
    /// The error of the last visit.
    failure: Option<String>,
    /// How often the directory has come into service.
    arrivals: u64,
}

/// A directory, and the drive that it lies on.
#[derive(Clone)]
struct Target {
    dir: PathBuf,
    drive: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The directory has this generation.
    Holds(u64),
    /// Its copy waits for the keyring.
    Waits,
    Away,
    Removed,
}

impl MachineFiles {
    /// Starts to keep copies on the drives that `look` reports. The caller holds their locks, and has opened the store
    /// that `marker` names. Blocks.
    ///
    /// # Errors
    /// When no place takes a file that is only in memory.
    pub(crate) fn attach(
        &self,
        owner: CopyOwner,
        marker: &str,
        runtime: Runtime,
        look: impl Fn() -> (DriveSet, Sealing) + Send + Sync + 'static,
    ) -> anyhow::Result<()> {
        // A pass would replace the sealed secrets by none.
        anyhow::ensure!(!self.is_locked(), "this machine's secrets are still sealed");
        let paths = self.paths();
        let inode = |dir: &Path| dir.metadata().ok().map(|dir| (dir.dev(), dir.ino()));
        let home = inode(&paths.home);
        let is_home = |drive: &&PathBuf| home.is_some() && inode(&drive.join(META_INSIDE)) == home;
        let home_drive = paths.drives.iter().find(is_home).cloned();
        // The open store decides: the start may have replaced the marker that was loaded, and the home may have gone
        // since. Only the home knows whether a move of the single store was cut short.
        let is_single = |marker: &str| MarkedStore::of(marker) == Some(MarkedStore::Single);
        let in_home = read_text(&*self.0.disk, &self.path(MARKER))?;
        let in_home = in_home.filter(|found| is_single(found) && is_single(marker));
        self.content().set(MARKER, in_home.as_deref().map_or(marker, String::as_str));
        {
            // The time orders two starts that had no drive in common.
            let mut content = self.content();
            content.generation = runtime.clock.now().0.max(content.generation + 1);
        }
        let (look, drives) = (Box::new(look), Mutex::new(paths.drives.iter().cloned().collect()));
        let states = Mutex::default();
        self.0.spreader.get_or_init(|| Spreader {
            owner,
            runtime,
            look,
            home_drive,
            drives,
            states,
            holders: Mutex::default(),
        });
        // A server on full disks must start, so that clients can delete.
        self.spread().or_else(|error| if self.content().is_unsaved { Err(error) } else { Ok(()) })
    }

    /// The home and the `meta` directories that were in service at the last pass. Does not block.
    pub fn directories(&self) -> Vec<PathBuf> {
        let Some(spreader) = self.0.spreader.get() else { return Vec::new() };
        let states = lock(&spreader.states);
        states.iter().filter(|(_, state)| state.is_ours).map(|(dir, _)| dir.clone()).collect()
    }

    /// The places that had the files at the last pass. Does not block.
    pub(crate) fn holders(&self) -> CopyHolders {
        self.0.spreader.get().map(|spreader| lock(&spreader.holders).clone()).unwrap_or_default()
    }

    /// The directories whose copy the last pass could not update, each with the error. Does not block.
    pub fn failures(&self) -> Vec<(PathBuf, String)> {
        let Some(spreader) = self.0.spreader.get() else { return Vec::new() };
        let states = lock(&spreader.states);
        states
            .iter()
            .filter_map(|(dir, state)| Some((dir.clone(), state.failure.clone()?)))
            .collect()
    }

    /// A number above 0 that changes whenever the home returns; `None` while it is away. Does not block.
    pub fn home_arrivals(&self) -> Option<u64> {
        let state = lock(&self.0.spreader.get()?.states).get(&self.paths().home)?.clone();
        state.is_current.then_some(state.arrivals)
    }

    /// Brings every copy up to date, and wipes the drives that have left the cluster.
    ///
    /// # Errors
    /// When no place has the current files.
    #[runtime::boxed]
    pub async fn refresh(&self) -> anyhow::Result<()> {
        let files = self.clone();
        on_thread("machine-files", move || files.spread()).await?
    }

    /// As [`Self::refresh`]. Blocks.
    pub(super) fn spread(&self) -> anyhow::Result<()> {
        let spreader = self.spreader()?;
        let mut known = lock(&spreader.drives);
        let (drives, sealing) = (spreader.look)();
        known.extend(drives.open.values().cloned());
        let (is_waiting, with_keyring) = (self.use_key(sealing), drives.is_keyring_kept);
        let targets = spreader.targets(&self.paths().home, &known);
        let open = drives.open.clone();
        let visit = move |files: &Self, target: &Target| {
            let outcome = files.visit(target, &drives, is_waiting);
            let failure = outcome.as_ref().err().map(|error| format!("{error:#}"));
            files.spreader()?.state(target, |state| state.failure = failure);
            outcome
        };
        let (mut held, mut removed) = (None, Vec::new());
        let mut failure = anyhow!("the metadata directory and all drives are away");
        let mut holders = CopyHolders::default();
        for (target, outcome) in self.on_each(spreader, targets, false, visit) {
            match outcome {
                Ok(Outcome::Holds(generation)) => {
                    held = held.max(Some(generation));
                    let drive = open.iter().find(|(_, path)| target.drive.as_ref() == Some(*path));
                    holders.drives.extend(drive.map(|(id, _)| *id));
                    holders.is_off_the_drives |= target.drive.is_none();
                }
                Ok(Outcome::Removed) => removed.push(target),
                Ok(Outcome::Away | Outcome::Waits) => {}
                Err(error) => failure = error,
            }
        }
        *lock(&spreader.holders) = holders;
        let held = held.ok_or(failure)?;
        {
            let mut content = self.content();
            content.is_unsaved &= held < content.generation;
        }
        self.on_each(spreader, removed, true, move |files, target| {
            files.wipe(target, with_keyring)
        });
        Ok(())
    }

    /// Puts a copy on the empty disk at `drive` before it becomes a drive: it may be the only one of this machine, which
    /// must not have a drive without an identity after a crash. Blocks.
    pub(crate) fn prepare_drive(
        &self,
        drive: &Path,
        is_mounted: &dyn Fn() -> bool,
    ) -> anyhow::Result<()> {
        // A start has read the files from a place that has them.
        let Some(spreader) = self.0.spreader.get() else { return Ok(()) };
        let sealing = (spreader.look)().1;
        if self.use_key(sealing) {
            return Ok(());
        }
        let target = Target { dir: drive.join(META_INSIDE), drive: Some(drive.to_owned()) };
        let content = self.content().clone();
        // The files of a home follow with the next pass.
        let copy = MachineCopy { is_home: false, ..self.copy_of(&content, &target)? };
        self.place(&target).write_restore_note(&content, is_mounted)?;
        copy.write(&*self.0.disk, &target.dir, is_mounted)
    }

    fn spreader(&self) -> anyhow::Result<&Spreader> {
        self.0.spreader.get().context("the drives are not open yet")
    }

    /// Returns whether the drives must wait for a key.
    fn use_key(&self, sealing: Sealing) -> bool {
        let mut content = self.content();
        let key = match sealing {
            Sealing::Plain => None,
            Sealing::Under(key) => Some(key),
            Sealing::Waiting => return content.key.is_none(),
        };
        if key.as_ref().map(CopyKey::id) != content.key.as_ref().map(CopyKey::id) {
            content.key = key;
            content.generation += 1;
        }
        false
    }

    /// Runs `job` for each target that is not stuck in an earlier one. Waits without limit until the files are safe.
    fn on_each(
        &self,
        spreader: &Spreader,
        targets: Vec<Target>,
        mut is_safe: bool,
        job: impl Fn(&Self, &Target) -> anyhow::Result<Outcome> + Send + Sync + 'static,
    ) -> Vec<(Target, anyhow::Result<Outcome>)> {
        let (job, (sender, results)) = (Arc::new(job), mpsc::channel());
        for target in targets {
            if spreader.state(&target, |state| std::mem::replace(&mut state.is_busy, true)) {
                continue;
            }
            let (files, job, sender, own) =
                (self.clone(), job.clone(), sender.clone(), target.clone());
            let started = runtime::spawn_essential("machine-copy", move || {
                let outcome = job(&files, &own);
                files.0.spreader.get().inspect(|spreader| spreader.finish(&own, &outcome));
                // The pass may have stopped waiting.
                let _ = sender.send((own, outcome));
            });
            match started {
                Ok(thread) => thread.detach(),
                Err(error) => spreader.finish(&target, &Err(error.into())),
            }
        }
        drop(sender);
        let next = || {
            let done =
                if is_safe { results.recv_timeout(PATIENCE).ok() } else { results.recv().ok() }?;
            is_safe |= matches!(done.1, Ok(Outcome::Holds(_)));
            Some(done)
        };
        std::iter::from_fn(next).collect()
    }

    fn visit(
        &self,
        target: &Target,
        drives: &DriveSet,
        is_waiting: bool,
    ) -> anyhow::Result<Outcome> {
        let (spreader, place) = (self.spreader()?, self.place(target));
        let (state, is_home) =
            (spreader.state(target, |state| state.clone()), target.dir == place.paths.home);
        // Writing would fill the mount point of a disk that has gone.
        if let Some(drive) = &target.drive {
            let identity = Store::identity(self.0.disk.clone(), drive).ok().flatten();
            match identity.filter(|it| it.cluster == spreader.owner.cluster).map(|it| it.drive) {
                Some(id) if !drives.members.contains(&id) && is_home && drives.may_roll_back => {}
                Some(id) if !drives.members.contains(&id) => return Ok(Outcome::Removed),
                Some(id) if drives.open.get(&id) == Some(drive) => {}
                _ => return Ok(Outcome::Away),
            }
        } else if !place.is_mounted() {
            return Ok(Outcome::Away);
        }
        if is_waiting && !is_home {
            return Ok(Outcome::Waits);
        }
        let found = MachineCopy::read(place.disk, place.dir).ok().flatten();
        if is_home {
            let is_rolled_back = found.as_ref().is_some_and(|it| it.generation < state.generation);
            self.follow_move(&place, is_rolled_back)?;
        }
        let content = self.content().clone();
        let generation = content.generation;
        match &found {
            Some(found) if state.is_current && found.generation == generation => {
                return Ok(Outcome::Holds(generation));
            }
            // An operator may be removing the directory right now. The next pass writes the copy.
            None if state.is_current => return Ok(Outcome::Away),
            _ => {}
        }
        let next = self.copy_of(&content, target)?;
        match place.update(found.as_ref(), &next, &content, !state.was_written) {
            Err(_) if !place.is_mounted() => Ok(Outcome::Away),
            updated => updated.map(|()| Outcome::Holds(generation)),
        }
    }

    fn copy_of(&self, content: &Content, target: &Target) -> anyhow::Result<MachineCopy> {
        let spreader = self.spreader()?;
        let mut copy = MachineCopy {
            owner: spreader.owner.clone(),
            generation: content.generation,
            is_home: target.dir == self.paths().home,
            files: content.files.clone(),
            sealed: None,
        };
        let is_covered =
            |key: &&CopyKey| key.source == KeyringSource::Shares || target.drive.is_some();
        if let Some(key) = content.key.as_ref().filter(is_covered) {
            let keyring = self.paths().keyring.as_ref().context("the keyring has no file")?;
            copy.seal(key, keyring, &*spreader.runtime.entropy)?;
        }
        Ok(copy)
    }

    fn wipe(&self, target: &Target, with_keyring: bool) -> anyhow::Result<Outcome> {
        let place = self.place(target);
        // The single store stays in use after its drive was removed by force.
        let has_store =
            target.dir == place.paths.home && place.disk.exists(&target.dir.join(SINGLE))?;
        let marked = self.get(MARKER).and_then(|marker| MarkedStore::of(&marker));
        if !(has_store && marked == Some(MarkedStore::Single)) {
            place.wipe(with_keyring)?;
        }
        Ok(Outcome::Removed)
    }

    /// A move changes the marker in the home first, because it decides between two stores in one step. Any other change
    /// under a running server is damage, or a disk that has returned to a snapshot.
    fn follow_move(&self, home: &CopyPlace<'_>, is_rolled_back: bool) -> anyhow::Result<()> {
        let Some(found) = read_text(&*self.0.disk, &self.path(MARKER))? else { return Ok(()) };
        match self.get(MARKER).filter(|known| is_rolled_back || !may_be_move(known, &found)) {
            None => self.content().set(MARKER, &found),
            Some(known) if MarkedStore::of(&known).is_some() && known != found => {
                write_mounted(home.disk, &self.path(MARKER), known.as_bytes(), &|| {
                    home.is_mounted()
                })?;
                let path = self.path(MARKER);
                tracing::warn!("{} was damaged or old, and is written again", path.display());
            }
            Some(_) => {}
        }
        Ok(())
    }

    fn place<'a>(&'a self, target: &'a Target) -> CopyPlace<'a> {
        let witness = match &target.drive {
            Some(drive) => drive.join("drive.json"),
            None => target.dir.join(MARKER),
        };
        CopyPlace { disk: &*self.0.disk, paths: self.paths(), dir: &target.dir, witness }
    }
}

impl Spreader {
    pub(super) fn clock(&self) -> &dyn runtime::Clock {
        &*self.runtime.clock
    }

    fn targets(&self, home: &Path, drives: &BTreeSet<PathBuf>) -> Vec<Target> {
        let around = || drives.iter().rfind(|drive| lies_in(home, drive)).cloned();
        let first = Target { dir: home.to_owned(), drive: self.home_drive.clone().or_else(around) };
        let on =
            |drive: &PathBuf| Target { dir: drive.join(META_INSIDE), drive: Some(drive.clone()) };
        let others =
            drives.iter().map(on).filter(|it| it.dir != home && it.drive != self.home_drive);
        std::iter::once(first).chain(others).collect()
    }

    fn state<T>(&self, target: &Target, with: impl FnOnce(&mut PlaceState) -> T) -> T {
        with(lock(&self.states).entry(target.dir.clone()).or_default())
    }

    fn finish(&self, target: &Target, outcome: &anyhow::Result<Outcome>) {
        let had_failed = self.state(target, |state| {
            let had_failed = state.has_failed;
            state.is_busy = false;
            let is_current = matches!(outcome, Ok(Outcome::Holds(_)));
            state.arrivals += u64::from(is_current && !state.is_current);
            state.is_current = is_current;
            if let Ok(Outcome::Holds(generation)) = outcome {
                state.generation = *generation;
            }
            state.is_ours = !matches!(outcome, Ok(Outcome::Away | Outcome::Removed));
            state.was_written |= state.is_current;
            state.has_failed = outcome.is_err() || (had_failed && !state.is_current);
            had_failed
        });
        if let (Err(error), false) = (outcome, had_failed) {
            let dir = target.dir.display();
            tracing::warn!("this machine's files in {dir} cannot be updated: {error:#}");
        }
    }
}
