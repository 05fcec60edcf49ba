//! Whether the drives, and the metadata, lie on rotating disks. Virtual disks often misreport that, so no finding is more than a note.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use control::words::counted;
use futures::future::join_all;
use host::cluster::{Found, look_at};
use runtime::disk::{Disk, RealDisk};
use shards::DriveKind;
use types::DriveId;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic::Disks;

const VIRTUAL: &str = "virtual disks often misreport it: set --drive-kind=ssd if they are SSDs";

/// A drive whose device says whether it rotates.
pub(crate) struct DriveMedium {
    path: PathBuf,
    /// `None` before its first start.
    id: Option<DriveId>,
    rotates: bool,
}

/// What a running server says of its replicas.
#[derive(Default)]
pub(crate) struct ReplicaFacts {
    /// The drives with a replica, on all machines. Empty for a single store or a database.
    pub(crate) drives: Vec<DriveId>,
    /// Set if the leader and a majority are on the drives that the operator has marked as fast.
    pub(crate) are_commits_fast: bool,
}

/// Leaves out the drives that hang, do not exist or do not say.
pub(crate) async fn gather(
    drives: &[PathBuf],
    kind: DriveKind,
    limit: TimeLimit,
) -> Vec<DriveMedium> {
    let ask = async |path: &PathBuf| {
        let path = path.clone();
        limit.blocking(move || inspect(&path, kind)).await?
    };
    join_all(drives.iter().map(ask)).await.into_iter().flatten().collect()
}

fn inspect(path: &Path, kind: DriveKind) -> Option<DriveMedium> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let rotates = kind.rotates(&*disk, path)?;
    let id = match look_at(&disk, path) {
        Found::Drive(identity) => Some(identity.drive),
        _ => None,
    };
    Some(DriveMedium { path: path.to_owned(), id, rotates })
}

/// Names the setting while the server only guesses that drives rotate.
pub(crate) fn judge_reads(drives: &[DriveMedium], kind: DriveKind) -> Option<DoctorFinding> {
    let rotating = drives.iter().filter(|drive| drive.rotates).count();
    let drives = counted(rotating, "drive rotates", "drives rotate");
    let fact = format!(
        "{drives} according to the kernel, and each such drive gets at most four reads at a time"
    );
    let advice = "most virtual disks report that: set --drive-kind to ssd or hdd";
    (kind == DriveKind::Auto && rotating > 0).then(|| Disks.note(fact, advice))
}

/// `replicas` is `None` unless a server answers: a former replica's directory looks like a current one.
pub(crate) fn judge(
    drives: &[DriveMedium],
    replicas: Option<&ReplicaFacts>,
) -> Option<DoctorFinding> {
    let (rotating, solid): (Vec<&DriveMedium>, Vec<&DriveMedium>) =
        drives.iter().partition(|drive| drive.rotates);
    let has_replica = |drive: &&DriveMedium| {
        replicas.zip(drive.id).is_some_and(|(replicas, id)| replicas.drives.contains(&id))
    };
    let fact = match replicas {
        None if rotating.is_empty() => return None,
        None => {
            let drives = counted(rotating.len(), "drive is", "drives are");
            format!("{drives} on rotating disks, which slows commits")
        }
        Some(replicas) => {
            let slow = rotating.iter().copied().filter(has_replica).count();
            if slow == 0 {
                return None;
            }
            let slow = counted(slow, "metadata replica is", "metadata replicas are");
            let fact = format!("{slow} on rotating disks");
            if replicas.are_commits_fast && solid.iter().any(has_replica) {
                return Some(Disks.ok(format!("{fact}, and commits do not wait for those disks")));
            }
            fact
        }
    };
    let unused = solid.iter().copied().find(|drive| !has_replica(drive));
    Some(Disks.note(fact, format!("{}; {VIRTUAL}", remedy(unused))))
}

fn remedy(unused: Option<&DriveMedium>) -> String {
    let Some(DriveMedium { path, id, .. }) = unused else {
        return "put a majority of the replicas on SSDs: see \"Hard disks\" in docs/operate/planning.md"
            .to_owned();
    };
    let id = id.map_or_else(|| "ID".to_owned(), |id| id.to_string());
    format!(
        "{} does not rotate: unless `undercroft status` shows fast commits, run `undercroft drive dedicate {id}`",
        path.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    /// Drives 1 to 4 rotate, and the others do not.
    fn drives(numbers: impl Iterator<Item = u64>) -> Vec<DriveMedium> {
        let drive = |number| DriveMedium {
            path: format!("/d{number}").into(),
            id: Some(DriveId::new(number)),
            rotates: number <= 4,
        };
        numbers.map(drive).collect()
    }

    fn slow_on(numbers: &[u64]) -> ReplicaFacts {
        let drives = numbers.iter().copied().map(DriveId::new).collect();
        ReplicaFacts { drives, are_commits_fast: false }
    }

    fn fast_on(numbers: &[u64]) -> ReplicaFacts {
        ReplicaFacts { are_commits_fast: true, ..slow_on(numbers) }
    }

    #[test]
    fn replicas_on_rotating_disks_get_a_note_with_the_remedy() {
        for (last, replicas, level, words) in [
            (5, None, Level::Note, "drive dedicate 0000000000000005"),
            (4, None, Level::Note, "planning.md"),
            (6, Some(slow_on(&[1, 2, 5])), Level::Note, "drive dedicate 0000000000000006"),
            (5, Some(slow_on(&[1, 2, 5])), Level::Note, "a majority of the replicas"),
            (6, Some(fast_on(&[1, 5, 6])), Level::Ok, "do not wait"),
            // The operator has marked hard disks as fast.
            (5, Some(fast_on(&[1, 2, 3])), Level::Note, "3 metadata replicas"),
        ] {
            let finding = judge(&drives(1..=last), replicas.as_ref());
            finding.expect("a finding").assert_is(level, words);
        }
    }

    #[test]
    fn a_guess_that_limits_reads_names_its_setting() {
        let guessed = judge_reads(&drives(3..=5), DriveKind::Auto).expect("a finding");
        guessed.assert_is(Level::Note, "2 drives rotate");
        guessed.assert_is(Level::Note, "--drive-kind");
        assert_eq!(judge_reads(&drives(3..=5), DriveKind::Hdd), None);
        assert_eq!(judge_reads(&drives(5..=6), DriveKind::Auto), None);
    }

    #[test]
    fn nothing_is_said_without_a_replica_on_a_rotating_disk() {
        assert_eq!(judge(&drives(5..=7), None), None);
        assert_eq!(judge(&drives(1..=7), Some(&slow_on(&[5, 6, 7]))), None);
        assert_eq!(judge(&drives(1..=2), Some(&ReplicaFacts::default())), None);
    }
}
