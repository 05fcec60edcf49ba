//! The keyring: whether a start would find the current one, and whether its file lasts.

use std::path::PathBuf;
use std::sync::Arc;

use host::cluster::{Found, look_at, mount_of};
use host::keyring::{self, FoundShares};
use host::places::META_INSIDE;
use runtime::disk::{Disk, RealDisk};

use crate::MachineSetup;
use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Secrets;
use crate::server::ServerFacts;

pub(crate) struct KeyringFacts {
    path: PathBuf,
    /// Why a start would have no keyring.
    fault: Option<String>,
    /// Set when the drives have share files, so that a keyring in plain must not be put there.
    has_shares: bool,
    /// The kind of file system under the operator's own file, if it does not last.
    volatile: Option<String>,
    /// Keyrings on the drives, although the operator named a file.
    leftovers: Vec<PathBuf>,
    /// A sentence for each share file that cannot be used.
    damaged_shares: Vec<String>,
}

/// `None` when a disk hangs, which has a finding already.
pub(crate) async fn gather(
    setup: &MachineSetup,
    drives: &[PathBuf],
    limit: TimeLimit,
) -> Option<KeyringFacts> {
    let path = std::path::absolute(&setup.keyring).ok()?;
    let (is_own, drives) = (setup.has_own_keyring, drives.to_vec());
    limit.blocking(move || inspect(path, is_own, &drives)).await
}

fn inspect(path: PathBuf, is_own: bool, drives: &[PathBuf]) -> KeyringFacts {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let with_copies = if is_own { &[] } else { drives };
    let usable = keyring::at_rest(&*disk, &path, with_copies);
    let dirs: Vec<_> = with_copies.iter().map(|drive| drive.join(META_INSIDE)).collect();
    let shares = FoundShares::read(&*disk, &dirs);
    let has_share = !shares.files.is_empty();
    let needed: Vec<_> =
        drives.iter().flat_map(|drive| keyring::last_key_ids(&*disk, drive)).collect();
    let has_data = drives.iter().any(|drive| matches!(look_at(&disk, drive), Found::Drive(_)));
    let shown = path.display();
    let fault = match keyring::read(&path) {
        _ if usable.iter().any(|found| needed.iter().all(|id| found.find(*id).is_some())) => None,
        // The other share is on another machine, or in Vault.
        Ok(None) if has_share && shares.may_open_with_others() => None,
        Ok(None) if has_share || !shares.faults.is_empty() => {
            Some("the drives here have fewer than two shares of the keyring".to_owned())
        }
        Ok(None) => has_data.then(|| format!("the keyring {shown} is missing")),
        Ok(Some(_)) => Some(format!(
            "the keyring {shown} lacks keys that the server last used: it is stale, or of another cluster"
        )),
        Err(error) => Some(format!("the keyring cannot be used: {error:#}")),
    };
    let mount = mount_of(&*disk, &path).filter(|mount| is_own && mount.is_volatile());
    let leftovers =
        drives.iter().filter(|_| is_own).flat_map(|drive| keyring::keyrings_on(&*disk, drive));
    let leftovers = leftovers.filter(|file| *file != path).collect();
    KeyringFacts {
        path,
        fault,
        has_shares: has_share || !shares.faults.is_empty(),
        volatile: mount.map(|mount| mount.kind),
        leftovers,
        damaged_shares: shares.faults,
    }
}

pub(crate) fn judge(
    facts: &KeyringFacts,
    server: &ServerFacts,
    has_peers: bool,
) -> Vec<DoctorFinding> {
    let fault = facts.fault.as_ref().map(|fault| match server {
        ServerFacts::Running { .. } => Secrets.warning(
            fault,
            "give this command the server's --keyring; otherwise run `undercroft key save FILE` before the server stops",
        ),
        _ if facts.has_shares && has_peers => Secrets.warning(
            fault,
            "a start asks the other machines for theirs; if it stays locked, run `undercroft key unlock FILE`",
        ),
        _ if facts.has_shares => Secrets.error(
            fault,
            "a start stays locked: mount the other drives, or start it and run `undercroft key unlock FILE`",
        ),
        _ if has_peers => Secrets.warning(
            fault,
            "a start fetches it from another machine; if none has it, put your saved copy there with mode 600",
        ),
        _ => Secrets.error(
            fault,
            "no encrypted object or table can be read: put your saved copy there with mode 600, or name it with --keyring",
        ),
    });
    let volatile = facts.volatile.as_ref().map(|kind| {
        let path = facts.path.display();
        Secrets.warning(
            format!("the keyring {path} is on {kind}: a reboot or a new container loses it, and all data with it"),
            "move it to a persistent disk, unless every start gets it from a saved copy (`undercroft key save FILE`)",
        )
    });
    let leftovers = facts.leftovers.iter().map(|file| {
        let advice = match facts.fault {
            Some(_) => "keep it: it may be the keyring that you need",
            None => "save the keyring, delete this file, and run `undercroft key rotate --keyring`",
        };
        Secrets.warning(format!("despite --keyring, a drive holds {}", file.display()), advice)
    });
    let damaged = facts.damaged_shares.iter().map(|fault| {
        Secrets.warning(fault, "a server that is unlocked replaces it; if none unlocks, run `undercroft key unlock FILE`")
    });
    fault.into_iter().chain(volatile).chain(leftovers).chain(damaged).collect()
}
