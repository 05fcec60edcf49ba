//! The drives and the metadata directory: whether they answer, exist, take writes, and fail independently.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::join_all;
use host::cluster::{Found, drive_dirs, look_at};
use host::metadata::Marker;
use host::places::Mode;
use runtime::disk::{Disk, RealDisk};
use rustix::fs::Access;
use shards::StoreOptions;

use crate::file_systems::{self, FileSystemFacts};
use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Disks;

pub(crate) struct DirectoryFacts {
    path: PathBuf,
    /// `None` when the disk hangs.
    state: Option<io::Result<DirectoryState>>,
}

struct DirectoryState {
    /// `None` for the metadata directory.
    content: Option<Found>,
    /// The cluster that the drive or the metadata directory belongs to.
    cluster: Option<String>,
    exists: bool,
    /// The reason why this user cannot write to the directory or, if it is absent, to its nearest ancestor.
    unwritable: Option<String>,
    /// The owner's id, unless it is this user or root.
    other_owner: Option<u32>,
    /// Root owns the directory or its nearest ancestor, and this user is root.
    is_root_only: bool,
    file_system: FileSystemFacts,
}

/// The directories of the drives. If the directory of `dev` cannot be listed, it stands for them.
pub(crate) async fn drives_of(mode: &Mode, limit: TimeLimit) -> Vec<PathBuf> {
    let (dir, nodes) = match mode.clone() {
        Mode::Serve { data, .. } => return data,
        Mode::Dev { dir, nodes } => (dir, nodes),
    };
    let unlisted = vec![dir.clone()];
    let listed = limit.blocking(move || {
        let list = |nodes| drive_dirs(&RealDisk, &Mode::Dev { dir: dir.clone(), nodes }, None).ok();
        list(nodes.or(Some(0))).filter(|existing| !existing.is_empty()).or_else(|| list(None))
    });
    let listed = listed.await.flatten();
    listed.map_or(unlisted, |drives| drives.into_iter().map(|(path, _)| path).collect())
}

pub(crate) async fn gather(
    drives: Vec<PathBuf>,
    meta: Option<&Path>,
    limit: TimeLimit,
) -> Vec<DirectoryFacts> {
    let drives = drives.into_iter().map(|path| (path, true));
    let all = drives.chain(meta.map(|meta| (meta.to_owned(), false)));
    join_all(all.map(|(path, is_drive)| async move {
        let owned = path.clone();
        DirectoryFacts { path, state: limit.blocking(move || inspect(&owned, is_drive)).await }
    }))
    .await
}

fn inspect(path: &Path, is_drive: bool) -> io::Result<DirectoryState> {
    let path = std::path::absolute(path)?;
    let is_absent = |dir: &&Path| dir.metadata().is_err_and(|e| e.kind() == ErrorKind::NotFound);
    let nearest = path.ancestors().find(|dir| !is_absent(dir)).unwrap_or(&path);
    let metadata = nearest.metadata()?;
    if !metadata.is_dir() {
        return Err(ErrorKind::NotADirectory.into());
    }
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let (exists, user) = (nearest == path, rustix::process::geteuid().as_raw());
    let access = rustix::fs::access(nearest, Access::WRITE_OK | Access::EXEC_OK);
    let content = is_drive.then(|| look_at(&disk, &path));
    let cluster = match &content {
        Some(Found::Drive(identity)) => Some(identity.cluster.clone()),
        Some(_) => None,
        None => Marker::read(&*disk, &path).ok().flatten().map(|marker| marker.cluster),
    };
    Ok(DirectoryState {
        content,
        cluster: cluster.filter(|id| !id.is_empty()),
        exists,
        unwritable: access.err().map(|error| error.to_string()),
        other_owner: Some(metadata.uid()).filter(|owner| exists && ![user, 0].contains(owner)),
        is_root_only: user == 0 && metadata.uid() == 0,
        file_system: file_systems::gather(nearest, metadata.dev())?,
    })
}

pub(crate) fn judge(
    all: &[DirectoryFacts],
    is_dev: bool,
    stores: &StoreOptions,
) -> Vec<DoctorFinding> {
    let has_data = has_data(all);
    let mut findings: Vec<_> = all.iter().map(|facts| judge_one(facts, has_data)).collect();
    findings.extend(mixed_clusters(all));
    findings.extend(shared_disks(all, is_dev));
    if !is_dev && answered(all).any(|(_, state)| state.is_root_only) {
        findings.push(Disks.note(
            "root owns a directory, and these checks ran as root, which may write anywhere",
            "if the server runs as another user, run this as that user (sudo -u)",
        ));
    }
    for (_, state) in answered(all) {
        // The free space changes between two looks, so the first directory speaks for its file system.
        let mut same = answered(all).map(|(_, other)| &other.file_system);
        let first = same.find(|other| {
            other.mount == state.file_system.mount && other.disk == state.file_system.disk
        });
        findings.extend(file_systems::judge(first.unwrap_or(&state.file_system), is_dev, stores));
        findings.extend(state.other_owner.map(|owner| {
            let message =
                format!("user {owner} owns the directories, and these checks ran as another user");
            Disks.note(
                message,
                format!("to check that user's rights, run this with sudo -u '#{owner}'"),
            )
        }));
    }
    findings
}

/// Whether any of the directories belongs to a cluster.
pub(crate) fn has_data(all: &[DirectoryFacts]) -> bool {
    answered(all).any(|(_, state)| state.cluster.is_some())
}

fn answered(all: &[DirectoryFacts]) -> impl Iterator<Item = (&Path, &DirectoryState)> {
    all.iter().filter_map(|facts| Some((&*facts.path, facts.state.as_ref()?.as_ref().ok()?)))
}

/// `has_data` says whether any directory of this machine belongs to a cluster.
fn judge_one(facts: &DirectoryFacts, has_data: bool) -> DoctorFinding {
    let path = facts.path.display();
    let unusable = |reason: String| {
        let advice =
            "check the path, that its disk is mounted, and that the server's user may enter it";
        Disks.error(format!("{path} cannot be used: {reason}"), advice)
    };
    let state = match &facts.state {
        Some(Ok(state)) => state,
        Some(Err(error)) => return unusable(error.to_string()),
        None => {
            let advice = "read the kernel's log (dmesg), and repair or replace the disk";
            return Disks.error(format!("{path} does not answer: its disk hangs"), advice);
        }
    };
    let vacant = if state.exists { "is empty" } else { "does not exist" };
    match (&state.content, &state.unwritable) {
        (Some(Found::Unreadable(reason)), _) => unusable(reason.clone()),
        (_, Some(reason)) => Disks.error(
            format!("{path} cannot be {}: {reason}", if state.exists { "written" } else { "made" }),
            "give the directory to the server's user (chown), on a file system that is mounted for writing",
        ),
        (Some(Found::Other(name)), _) => Disks.error(
            format!("{path} is neither an Undercroft drive nor empty: it holds {name:?}"),
            "name an empty directory with --data, for example a new one inside of it",
        ),
        (Some(Found::Empty), _) if has_data => Disks.warning(
            format!("{path} {vacant}, though this machine belongs to a cluster"),
            "mount its disk; if a new disk replaces a lost one, run `undercroft drive replace ID`; a new drive needs only a start",
        ),
        (Some(Found::Empty), _) => Disks.ok(format!("{path} {vacant}; the first start makes it a drive")),
        (Some(Found::Drive(identity)), _) => Disks.ok(format!("{path} holds drive {}", identity.drive)),
        (None, _) if has_data && !state.exists => Disks.warning(
            format!("the metadata directory {path} does not exist, though the drives are in use"),
            "mount its disk, or name the right directory with --meta",
        ),
        (None, _) => Disks.ok(format!("the metadata directory {path} can be written")),
    }
}

fn mixed_clusters(all: &[DirectoryFacts]) -> Option<DoctorFinding> {
    let mut known = answered(all).filter_map(|(path, state)| Some((path, state.cluster.as_ref()?)));
    let (first, cluster) = known.next()?;
    let (second, other) = known.find(|(_, other)| *other != cluster)?;
    let (first, second) = (first.display(), second.display());
    Some(Disks.error(
        format!("{first} belongs to cluster {cluster}, and {second} to cluster {other}"),
        "check the mounts, and name only the directories of one cluster",
    ))
}

fn shared_disks(all: &[DirectoryFacts], is_dev: bool) -> Vec<DoctorFinding> {
    let mut by_disk: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (path, state) in answered(all).filter(|(_, state)| state.content.is_some()) {
        by_disk.entry(&state.file_system.disk).or_default().push(path.display().to_string());
    }
    let finding = |(disk, drives): (&str, Vec<String>)| match is_dev {
        true => Disks.note(
            format!("{} drives share device {disk}, as usual with `dev`", drives.len()),
            "keep data that matters with `serve`, on several disks",
        ),
        false => Disks.warning(
            format!("{} are on one device ({disk}), so they fail together", drives.join(", ")),
            "put each drive on a disk of its own",
        ),
    };
    by_disk.into_iter().filter(|(_, drives)| drives.len() > 1).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use types::{DriveId, NodeId};

    use super::*;
    use crate::FindingLevel as Level;

    fn drive() -> Found {
        let (drive, node) = (DriveId::new(1), NodeId::new(2));
        Found::Drive(shards::Identity {
            v: 1,
            cluster: String::new(),
            drive,
            node,
            created_at_ms: 0,
        })
    }

    fn facts(content: Option<Found>, change: impl FnOnce(&mut DirectoryState)) -> DirectoryFacts {
        let file_system = FileSystemFacts::sound();
        let mut state = DirectoryState {
            content,
            cluster: None,
            exists: true,
            unwritable: None,
            other_owner: None,
            is_root_only: false,
            file_system,
        };
        change(&mut state);
        DirectoryFacts { path: "/d".into(), state: Some(Ok(state)) }
    }

    #[test]
    fn each_state_of_a_directory_has_its_finding() {
        let with = |content| facts(Some(content), |_| {});
        let denied = facts(Some(drive()), |state| state.unwritable = Some("denied".into()));
        let failed = |state| DirectoryFacts { path: "/d".into(), state };
        for (facts, has_data, level, words) in [
            (with(drive()), true, Level::Ok, "holds drive 0000000000000001"),
            (with(Found::Empty), false, Level::Ok, "first start"),
            (with(Found::Empty), true, Level::Warning, "mount its disk"),
            (with(Found::Other("photos".into())), false, Level::Error, "photos"),
            (
                with(Found::Unreadable("nothing is mounted".into())),
                false,
                Level::Error,
                "nothing is mounted",
            ),
            (denied, true, Level::Error, "cannot be written: denied"),
            (facts(None, |state| state.exists = false), false, Level::Ok, "metadata"),
            (facts(None, |state| state.exists = false), true, Level::Warning, "--meta"),
            (failed(None), false, Level::Error, "hangs"),
            (
                failed(Some(Err(ErrorKind::NotADirectory.into()))),
                false,
                Level::Error,
                "not a directory",
            ),
        ] {
            judge_one(&facts, has_data).assert_is(level, words);
        }
    }

    #[test]
    fn drives_on_one_device_matter_except_with_dev() {
        let on = |disk: &str, content| facts(content, |state| state.file_system.disk = disk.into());
        let mut all = vec![on("sda", Some(drive())), on("sdb", Some(drive())), on("sda", None)];
        assert_eq!(shared_disks(&all, false), []);
        all.push(on("sdb", Some(Found::Empty)));
        shared_disks(&all, false)[0].assert_is(Level::Warning, "one device (sdb)");
        shared_disks(&all, true)[0].assert_is(Level::Note, "2 drives");
    }

    #[test]
    fn another_owner_gets_a_note() {
        let all = [facts(Some(drive()), |state| state.other_owner = Some(990))];
        let findings = judge(&all, false, &StoreOptions::default());
        findings.last().expect("a finding").assert_is(Level::Note, "sudo -u '#990'");
        let all = [facts(Some(drive()), |state| state.is_root_only = true)];
        judge(&all, false, &StoreOptions::default())[1].assert_is(Level::Note, "ran as root");
    }

    #[test]
    fn the_metadata_directory_names_the_cluster_of_the_drives() {
        let of = |id: &str, content| facts(content, |state| state.cluster = Some(id.into()));
        let unmounted = [facts(Some(Found::Empty), |_| {}), of("a", None)];
        judge(&unmounted, false, &StoreOptions::default())[0].assert_is(Level::Warning, "mount");
        assert_eq!(mixed_clusters(&[of("a", Some(drive())), of("a", None)]), None);
        let mixed = mixed_clusters(&[of("b", Some(drive())), of("a", None)]);
        mixed.expect("a finding").assert_is(Level::Error, "cluster b, and /d to cluster a");
    }

    #[test]
    fn an_absent_directory_is_examined_by_its_ancestor_and_stays_absent() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = inspect(&dir.path().join("a/b"), true).expect("examined");
        assert_eq!(
            (state.exists, state.content, state.unwritable),
            (false, Some(Found::Empty), None)
        );
        assert!(state.file_system.mount.is_some());
        assert!(RealDisk.list(dir.path()).expect("listed").is_empty());
    }
}
