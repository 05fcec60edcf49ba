//! Replicas that were set aside: all that a lost one had, in a directory beside its place, for people who want something
//! back from it. The newest of a place is kept for some days and while there is room, and none is removed before the
//! metadata has all its replicas again.
//!
//! How long one has been there is counted from when it was first seen: `aside.json` in it, `{"v":1,"since_ms":…}`.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::UnixMillis;

use super::identity::{self, Found};
use super::machine::remove_tree;
use super::options::Place;

const MARK: &str = "aside.json";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Mark {
    v: u32,
    since_ms: u64,
}

/// A replica that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// Its directory.
    pub dir: PathBuf,
    /// Bytes that it takes up.
    pub bytes: u64,
    /// When a running process saw it first; `None` until then.
    pub since: Option<UnixMillis>,
}

/// Which of them go.
pub(super) struct Rules {
    pub(super) now: UnixMillis,
    /// How long the newest one is kept.
    pub(super) kept: Duration,
    /// Whether the file system has less room than is to stay free.
    pub(super) is_short: bool,
    /// Incarnations that are still members: that they are set aside proves that they are lost.
    pub(super) members: BTreeSet<u64>,
}

fn since(disk: &dyn Disk, dir: &Path) -> Option<UnixMillis> {
    let bytes = identity::read_file(disk, &dir.join(MARK)).ok()??;
    let mark: Mark = serde_json::from_slice(&bytes).ok()?;
    Some(UnixMillis(mark.since_ms))
}

/// Those of a place, as far as its disk says.
pub(super) fn of(place: &Place) -> Vec<SetAside> {
    let found = identity::set_aside_from(place).into_iter().map(|incarnation| {
        let dir = identity::aside_dir(&place.dir, incarnation);
        let since = since(&*place.disk, &dir);
        SetAside { bytes: place.disk.used(&dir).unwrap_or(0), since, dir }
    });
    found.collect()
}

/// Removes those of a place that need not be kept. Blocks.
///
/// # Errors
/// When the disk fails: what is left goes the next time.
pub(super) fn tidy(place: &Place, rules: &Rules) -> io::Result<()> {
    let disk = &*place.disk;
    let mut found = Vec::new();
    for incarnation in identity::set_aside_from(place) {
        if rules.members.contains(&incarnation) {
            continue;
        }
        let dir = identity::aside_dir(&place.dir, incarnation);
        let since = match since(disk, &dir) {
            Some(since) => since,
            None => {
                let mark = Mark { v: VERSION, since_ms: rules.now.0 };
                // On a full file system it is marked later, if it is kept at all.
                let marked = identity::write_file(disk, &dir, MARK, &serde_json::to_vec(&mark)?);
                marked.or_else(|error| if rules.is_short { Ok(()) } else { Err(error) })?;
                rules.now
            }
        };
        let created_at = match identity::read(disk, &dir) {
            Found::Replica(identity) => Some(identity.created_at),
            // An attempt to make one that ended.
            _ => None,
        };
        found.push((created_at, since, dir));
    }
    found.sort();
    let newest = found.pop();
    let is_kept = |since: UnixMillis| {
        let age = Duration::from_millis(rules.now.0.saturating_sub(since.0));
        !rules.is_short && age <= rules.kept
    };
    found.extend(newest.filter(|(_, since, _)| !is_kept(*since)));
    for (_, _, dir) in found {
        tracing::info!(dir = %dir.display(), "a metadata replica that was set aside is removed");
        remove_tree(disk, &dir)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use runtime::disk::SimDisk;
    use types::{DriveId, NodeId};

    use super::super::ids::ReplicaId;
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    fn place(disk: &SimDisk) -> Place {
        Place {
            drive: DriveId::new(1),
            node: NodeId::new(1),
            dir: PathBuf::from("/m/replica"),
            disk: Arc::new(disk.clone()),
        }
    }

    /// Sets a replica of this incarnation aside, made so many milliseconds after the epoch.
    fn lose(place: &Place, incarnation: u64) {
        let identity = identity::Identity {
            cluster: "c".to_owned(),
            id: ReplicaId { drive: place.drive, incarnation },
            history: "00000000000000cd".parse().expect("is one"),
            created_at: UnixMillis(incarnation),
        };
        identity::write(&*place.disk, &place.dir, &identity).expect("writes");
        identity::set_aside(&*place.disk, &place.dir, identity.id).expect("is set aside");
    }

    fn left(place: &Place) -> Vec<u64> {
        let mut left = identity::set_aside_from(place);
        left.sort_unstable();
        left
    }

    fn rules(days: u32) -> Rules {
        let now = UnixMillis((100 + u64::from(days)) * DAY.as_millis() as u64);
        Rules { now, kept: 7 * DAY, is_short: false, members: BTreeSet::new() }
    }

    #[test]
    fn the_newest_is_kept_for_some_days() {
        let place = place(&SimDisk::new(1 << 20, 1));
        (3..=5).for_each(|incarnation| lose(&place, incarnation));
        tidy(&place, &Rules { members: [4].into(), ..rules(0) }).expect("tidies");
        assert_eq!(left(&place), [4, 5], "a member's proof stays");
        let shown = of(&place);
        assert_eq!(shown.iter().filter(|one| one.since == Some(rules(0).now)).count(), 1);
        assert!(shown.iter().all(|one| one.bytes > 0));
        tidy(&place, &rules(7)).expect("tidies");
        assert_eq!(left(&place), [5]);
        tidy(&place, &rules(8)).expect("tidies");
        assert_eq!(left(&place), [0u64; 0]);
    }

    #[test]
    fn none_is_kept_while_there_is_no_room() {
        let disk = SimDisk::new(1 << 20, 1);
        let place = place(&disk);
        lose(&place, 3);
        tidy(&place, &Rules { is_short: true, ..rules(0) }).expect("tidies");
        assert_eq!(left(&place), [0u64; 0]);
    }
}
