//! Writes the share file on each open drive, erases keyrings in plain, and knows which places are current.
//!
//! Each place gets a thread of its own, because a drive may hang. A file counts only after it was read or written since its
//! drive was opened.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use key_shares::{FileContent, Holder, KeyBundle, OutsideShare, SHARES_NEEDED, ShareFile};
use keys::{KeyId, Keyring};
use parking_lot::Mutex;
use runtime::Runtime;
use runtime::disk::Disk;
use types::{DriveId, NodeId};

use super::outside::file_of;
use super::{MachineShares, ShareHoldings};
use crate::detached::on_thread;
use crate::home::{KEYRING, MARKER};
use crate::keyring::copies::{DriveMount, OpenDrive};
use crate::keyring::places::{self as plain, COPY};
use crate::mounts::device_name;
use crate::places::META_INSIDE;
use crate::small_file::{read_secret_bytes, replace_secret, shred};

/// The name of the file, in the metadata directory of a drive.
pub const SHARES: &str = "keyring.shares.json";

/// The longest wait for the drives. A slower drive counts once its thread has ended.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long health names a damaged file after it was replaced.
const DAMAGE_SHOWN: Duration = Duration::from_secs(3600);

/// The metadata directory, unless it is the `meta` of a drive.
#[derive(Clone, Debug)]
pub(in crate::keyring) struct HomePlace {
    pub(in crate::keyring) dir: PathBuf,
    /// If not, it gets no share: the drive around it has one.
    pub(in crate::keyring) is_off_the_drives: bool,
}

/// The places of one machine.
pub(in crate::keyring) struct SharePlaces {
    cluster: String,
    node: NodeId,
    home: Option<HomePlace>,
    disk: Arc<dyn Disk>,
    runtime: Runtime,
    states: Mutex<BTreeMap<PathBuf, Arc<Place>>>,
}

struct Place {
    dir: PathBuf,
    drive: Option<(DriveId, Weak<dyn DriveMount>)>,
    /// The machine and the drive, as far as this place may have their shares.
    holders: Vec<Holder>,
    state: Mutex<PlaceState>,
}

#[derive(Default)]
struct PlaceState {
    is_busy: bool,
    /// The file, as the last visit has left it.
    file: Option<ShareFile>,
    /// Set when that visit has left nothing to do.
    is_current: bool,
    failure: Option<String>,
    /// On the monotonic clock.
    damaged_at: Option<Duration>,
    /// Set when that visit has left none of the server's own keyring files.
    is_erased: bool,
    leftovers: Vec<PathBuf>,
    /// The disk under the directory and under the unlock file, as far as the system says. Each is looked up once.
    disks: BTreeMap<PathBuf, Option<String>>,
}

/// What one pass wants in every place.
struct Pass {
    cluster: String,
    bundle: KeyBundle,
    outside: Vec<OutsideShare>,
    is_settled: bool,
    opened_from: u64,
    erases_plain: bool,
    disk: Arc<dyn Disk>,
    runtime: Runtime,
}

/// The file at `path`, if there is one. Blocks.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> anyhow::Result<Option<ShareFile>> {
    let Some(bytes) = read_secret_bytes(disk, path)? else { return Ok(None) };
    let file = ShareFile::parse(&bytes);
    file.map(Some).with_context(|| format!("the share in {} cannot be used", path.display()))
}

impl SharePlaces {
    pub(in crate::keyring) fn new(
        cluster: String,
        node: NodeId,
        home: Option<HomePlace>,
        disk: Arc<dyn Disk>,
        runtime: Runtime,
    ) -> Self {
        Self { cluster, node, home, disk, runtime, states: Mutex::default() }
    }

    pub(super) fn node(&self) -> NodeId {
        self.node
    }

    /// Brings the files up to date with `shares` and `keyring`.
    pub(in crate::keyring) async fn spread(
        &self,
        shares: &MachineShares,
        keyring: &Keyring,
        drives: Vec<OpenDrive>,
    ) {
        let pass = {
            let state = shares.state.lock();
            // A machine that a peer has unlocked learns the epochs next. A write now would make its own file unopenable.
            if state.epochs.is_empty() && !state.is_settled {
                return;
            }
            Arc::new(Pass {
                cluster: self.cluster.clone(),
                bundle: state.bundle(keyring),
                outside: state.outside_shares.clone(),
                is_settled: state.is_settled,
                opened_from: state.opened_from,
                erases_plain: state.is_sealed && state.is_settled,
                disk: self.disk.clone(),
                runtime: self.runtime.clone(),
            })
        };
        let is_idle = pass.bundle.epochs.is_empty() && !pass.erases_plain;
        let mut visits = Vec::new();
        for place in self.places(drives) {
            let mut state = place.state.lock();
            if state.is_busy || (is_idle && state.is_current && state.file.is_none()) {
                continue;
            }
            state.is_busy = true;
            drop(state);
            let busy = BusyPlace(place);
            let pass = pass.clone();
            visits.push(on_thread("keyring-shares", move || busy.visit(&pass)));
        }
        runtime::timeout(&*self.runtime.clock, PATIENCE, join_all(visits)).await;
        let places: Vec<_> = self.states.lock().values().cloned().collect();
        shares
            .set_found(places.iter().filter_map(|place| place.state.lock().file.clone()).collect());
    }

    /// The shares in the files that have `keyring`. Does not block.
    pub(in crate::keyring) fn holdings(
        &self,
        shares: &MachineShares,
        keyring: &Keyring,
        drives: Vec<OpenDrive>,
    ) -> ShareHoldings {
        let tested = shares.state.lock().outside_shares.clone();
        let mut on_disks: BTreeMap<(String, KeyId), BTreeSet<Holder>> = BTreeMap::new();
        let mut holdings = ShareHoldings { is_complete: true, ..ShareHoldings::default() };
        holdings.erased.extend(shares.is_sealed().then_some(Holder::Machine(self.node)));
        for place in self.places(drives) {
            let state = place.state.lock();
            holdings.is_complete &= state.is_current || place.drive.is_none();
            holdings.leftover = holdings.leftover.or_else(|| state.leftovers.first().cloned());
            match &place.drive {
                Some((id, _)) if state.is_erased => _ = holdings.erased.insert(Holder::Drive(*id)),
                None if !state.is_erased => _ = holdings.erased.remove(&Holder::Machine(self.node)),
                Some(_) | None => {}
            }
            let Some(file) = state.file.as_ref().filter(|file| file.has_keys_of(keyring)) else {
                continue;
            };
            if let Some(Some(disk)) = state.disks.get(&place.dir) {
                let is_here =
                    |path| state.disks.get(path).is_some_and(|it| it.as_ref() == Some(disk));
                let outside =
                    file.outside_shares().filter(|share| file_of(share).is_some_and(is_here));
                let outside = outside.map(|share| (share.epoch, share.holder));
                for (epoch, holder) in file.shares().map(|it| (it.epoch, it.holder)).chain(outside)
                {
                    on_disks.entry((disk.clone(), epoch)).or_default().insert(holder);
                }
            }
            let outside = file.outside_shares().filter(|share| tested.contains(share));
            let outside = outside.map(|share| (share.epoch, share.holder));
            for (epoch, holder) in file.shares().map(|it| (it.epoch, it.holder)).chain(outside) {
                let copies = holdings.epochs.entry(epoch).or_default().entry(holder).or_default();
                match &place.drive {
                    Some((id, _)) => copies.drives.push(*id),
                    None => copies.is_off_the_drives = true,
                }
            }
        }
        let shared = on_disks.into_iter().find(|(_, holders)| holders.len() >= SHARES_NEEDED);
        holdings.shared_disk = shared.map(|((disk, _), _)| disk);
        holdings
    }

    /// A sentence for each place that cannot take its file. Does not block.
    pub(in crate::keyring) fn failures(&self) -> Vec<String> {
        self.states.lock().values().filter_map(|place| place.state.lock().failure.clone()).collect()
    }

    /// The files that were found damaged in the last hour. Does not block.
    pub(in crate::keyring) fn replaced_files(&self) -> Vec<PathBuf> {
        let now = self.runtime.clock.monotonic();
        let is_fresh = |place: &&Arc<Place>| {
            place.state.lock().damaged_at.is_some_and(|at| now < at + DAMAGE_SHOWN)
        };
        self.states.lock().values().filter(is_fresh).map(|place| place.dir.join(SHARES)).collect()
    }

    /// The files and directories with secrets in plain that this process must not erase. Does not block.
    pub(in crate::keyring) fn leftovers(&self) -> Vec<PathBuf> {
        self.states.lock().values().flat_map(|place| place.state.lock().leftovers.clone()).collect()
    }

    /// The places of this moment. A drive that was opened again starts without a known file.
    fn places(&self, drives: Vec<OpenDrive>) -> Vec<Arc<Place>> {
        let machine = Holder::Machine(self.node);
        let on_drive = |drive: OpenDrive| Place {
            dir: drive.path.join(META_INSIDE),
            holders: vec![machine, Holder::Drive(drive.id)],
            drive: Some((drive.id, drive.mount)),
            state: Mutex::default(),
        };
        let home = self.home.iter().map(|home| Place {
            dir: home.dir.clone(),
            holders: Vec::from_iter(home.is_off_the_drives.then_some(machine)),
            drive: None,
            state: Mutex::default(),
        });
        let mount = |place: &Place| place.drive.as_ref().map(|(_, mount)| mount.as_ptr().addr());
        let mut states = self.states.lock();
        let mut before = std::mem::take(&mut *states);
        for wanted in drives.into_iter().map(on_drive).chain(home) {
            let known = before.remove(&wanted.dir).filter(|known| mount(known) == mount(&wanted));
            states.insert(wanted.dir.clone(), known.unwrap_or_else(|| Arc::new(wanted)));
        }
        states.values().cloned().collect()
    }
}

/// A place whose visit is under way. Dropping it clears the flag, also if the thread does not start.
struct BusyPlace(Arc<Place>);

impl Drop for BusyPlace {
    fn drop(&mut self) {
        self.0.state.lock().is_busy = false;
    }
}

impl BusyPlace {
    fn visit(self, pass: &Pass) {
        let place = &self.0;
        let path = place.dir.join(SHARES);
        let found = read(&*pass.disk, &path);
        let had_file = place.state.lock().file.is_some();
        // A person may be removing the drive's directory right now. The next visit writes the file.
        if !place.is_mounted(&*pass.disk) || (had_file && matches!(found, Ok(None))) {
            let mut state = place.state.lock();
            *state =
                PlaceState { is_busy: true, damaged_at: state.damaged_at, ..PlaceState::default() };
            return;
        }
        let damage = found.as_ref().err().map(|error| format!("{error:#}"));
        let mut file = found.unwrap_or_default();
        let updated = place.update(pass, &mut file, damage.is_some());
        let leftovers = match pass.erases_plain && updated.is_ok() {
            true => place.erase_plain(&*pass.disk, &pass.bundle.keyring),
            false => Vec::new(),
        };
        let failure =
            updated.err().map(|error| format!("{} is not current: {error:#}", path.display()));
        let mut disks = place.state.lock().disks.clone();
        for path in pass.outside.iter().filter_map(file_of).chain([&*place.dir]) {
            disks.entry(path.to_owned()).or_insert_with(|| device_name(&*pass.disk, path));
        }
        let mut state = place.state.lock();
        state.disks = disks;
        match (&failure, damage) {
            (Some(failure), _) if state.failure.is_none() => tracing::warn!("{failure}"),
            (None, Some(damage)) => {
                tracing::warn!("{damage}; it was replaced from the other shares");
                state.damaged_at = Some(pass.runtime.clock.monotonic());
            }
            _ => {}
        }
        state.file = file.filter(|file| file.cluster == pass.cluster);
        state.is_current = failure.is_none();
        state.failure = failure;
        let is_own = |path: &PathBuf| [KEYRING, COPY].iter().any(|name| path.ends_with(name));
        state.is_erased = pass.erases_plain && state.is_current && !leftovers.iter().any(is_own);
        state.leftovers = leftovers;
    }
}

impl Place {
    /// Writing would fill the mount point of a disk that has gone.
    fn is_mounted(&self, disk: &dyn Disk) -> bool {
        match &self.drive {
            Some((_, mount)) => mount.upgrade().is_some_and(|mount| mount.is_in_place()),
            None => disk.exists(&self.dir.join(MARKER)).unwrap_or(false),
        }
    }

    /// Replaces the `file` that was found, on the disk and then in the variable.
    fn update(
        &self,
        pass: &Pass,
        file: &mut Option<ShareFile>,
        is_damaged: bool,
    ) -> anyhow::Result<()> {
        let content = FileContent {
            cluster: &pass.cluster,
            bundle: &pass.bundle,
            holders: &self.holders,
            outside: &pass.outside,
            keeps_other_shares: !pass.is_settled,
            opened_from: pass.opened_from,
        };
        if content.is_in(file.as_ref()) && !is_damaged {
            return Ok(());
        }
        let disk = &*pass.disk;
        let path = self.dir.join(SHARES);
        let next = content.seal(file.as_ref(), &*pass.runtime.entropy);
        match &next {
            Some(next) => replace_secret(disk, &path, &next.to_bytes(), &|| self.is_mounted(disk))?,
            None => shred(disk, &path)?,
        }
        *file = next;
        Ok(())
    }

    /// Erases each keyring in plain that `keyring` makes needless, and returns what is left.
    fn erase_plain(&self, disk: &dyn Disk, keyring: &Keyring) -> Vec<PathBuf> {
        let mut left = Vec::new();
        for name in names_in(disk, &self.dir) {
            let path = self.dir.join(&name);
            if name.starts_with("machine.put-aside-") {
                left.push(path);
            } else if name.starts_with("keyring.") && !name.starts_with(SHARES) {
                match is_needless(disk, &path, &name, keyring) && shred(disk, &path).is_ok() {
                    true => tracing::info!(
                        "erased the keyring in {}, which shares replace",
                        path.display()
                    ),
                    false => left.push(path),
                }
            }
        }
        if let Some(drive) = self.dir.parent().filter(|_| self.drive.is_some()) {
            let names = names_in(disk, drive).into_iter();
            let former = names.filter(|name| name.starts_with("meta.former-"));
            left.extend(former.map(|name| drive.join(name)));
        }
        left
    }
}

fn names_in(disk: &dyn Disk, dir: &Path) -> Vec<String> {
    disk.list(dir).unwrap_or_default().into_iter().map(|entry| entry.name).collect()
}

/// The server's own files may be stale or damaged. Any other keyring goes only if that loses no key.
fn is_needless(disk: &dyn Disk, path: &Path, name: &str, keyring: &Keyring) -> bool {
    let is_own = [KEYRING, COPY].contains(&name.trim_end_matches(".new"));
    let Ok(Some(bytes)) = read_secret_bytes(disk, path) else { return false };
    let text = settings::plain_text(&bytes).map(zeroize::Zeroizing::new).ok();
    let Some(found) = text.and_then(|text| plain::parse(&text).ok()) else { return is_own };
    let is_ours = |id: KeyId| keyring.find(id).is_some();
    match is_own {
        true => plain::has_newest_keys(keyring, &found),
        false => found.ids().all(is_ours),
    }
}
