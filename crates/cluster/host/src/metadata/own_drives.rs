//! Which drives of this process can hold a metadata replica now, and which may still return with theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use types::{DriveId, NodeId};

pub(super) struct OwnDrives {
    drives: BTreeMap<DriveId, OwnDrive>,
    /// The drives of the newest layout.
    in_layout: BTreeSet<DriveId>,
}

#[derive(Default)]
struct OwnDrive {
    /// `None` while it is away.
    place: Option<(NodeId, PathBuf)>,
    losses: u64,
}

/// A drive has come, and the engine is not to hear of it yet.
pub(super) struct DriveArrival {
    drive: DriveId,
    losses: u64,
}

impl OwnDrives {
    /// From this machine's drives in the layout. Those without a directory are away.
    pub(super) fn new(
        drives: impl IntoIterator<Item = (DriveId, Option<(NodeId, PathBuf)>)>,
    ) -> Self {
        let drives = drives.into_iter().map(|(id, place)| (id, OwnDrive { place, losses: 0 }));
        let drives: BTreeMap<_, _> = drives.collect();
        Self { in_layout: drives.keys().copied().collect(), drives }
    }

    pub(super) fn set_layout(&mut self, drives: impl Iterator<Item = DriveId>) {
        self.in_layout = drives.collect();
    }

    pub(super) fn lose(&mut self, drive: DriveId) {
        let drive = self.drives.entry(drive).or_default();
        drive.place = None;
        drive.losses += 1;
    }

    pub(super) fn begin_arrival(&self, drive: DriveId) -> DriveArrival {
        DriveArrival { drive, losses: self.drives.get(&drive).map_or(0, |it| it.losses) }
    }

    /// Puts the drive into service. Returns false if it was lost again meanwhile: its path may be a bare mount point.
    pub(super) fn end_arrival(
        &mut self,
        arrival: DriveArrival,
        node: NodeId,
        path: PathBuf,
    ) -> bool {
        let drive = self.drives.entry(arrival.drive).or_default();
        let has_stayed = drive.losses == arrival.losses;
        if has_stayed {
            drive.place = Some((node, path));
        }
        has_stayed
    }

    pub(super) fn in_service(&self) -> impl Iterator<Item = (DriveId, NodeId, &Path)> {
        self.drives.iter().filter_map(|(id, drive)| {
            let (node, path) = drive.place.as_ref()?;
            Some((*id, *node, path.as_path()))
        })
    }

    /// The drives that are away and may return. One that has left the layout never does, so its replica keeps no vote.
    pub(super) fn awaited(&self) -> impl Iterator<Item = DriveId> {
        let away = self.drives.iter().filter(|(_, drive)| drive.place.is_none());
        away.map(|(id, _)| *id).filter(|id| self.in_layout.contains(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DRIVE: DriveId = DriveId::new(1);
    const NODE: NodeId = NodeId::new(2);

    #[test]
    fn a_lost_drive_is_awaited_only_while_it_is_in_the_layout() {
        let mut drives = OwnDrives::new([(DRIVE, None)]);
        assert!(drives.awaited().eq([DRIVE]));
        drives.set_layout(std::iter::empty());
        assert_eq!(drives.awaited().count(), 0);

        // The removal may also come before the loss.
        let mut drives = OwnDrives::new([(DRIVE, Some((NODE, "/a".into())))]);
        drives.set_layout(std::iter::empty());
        assert_eq!(drives.in_service().count(), 1, "its replica must still hand over");
        drives.lose(DRIVE);
        assert_eq!((drives.in_service().count(), drives.awaited().count()), (0, 0));
    }

    #[test]
    fn a_drive_that_is_lost_during_its_arrival_stays_away() {
        let mut drives = OwnDrives::new([(DRIVE, None)]);
        let first = drives.begin_arrival(DRIVE);
        drives.lose(DRIVE);
        let second = drives.begin_arrival(DRIVE);
        assert!(!drives.end_arrival(first, NODE, "/a".into()));
        assert!(drives.awaited().eq([DRIVE]));
        assert!(drives.end_arrival(second, NODE, "/a".into()));
        assert!(drives.in_service().eq([(DRIVE, NODE, Path::new("/a"))]));
    }
}
