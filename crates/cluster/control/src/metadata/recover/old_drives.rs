//! The old drives of a drill. An engine asks them which shards they have, as it asks the drives of a real recovery.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use net::{
    Compacted, DriveStatus, Frame, Presence, ScrubBudget, ScrubSlice, ShardError, ShardHeader,
    ShardId, ShardTransport, ShardWriter,
};
use placement::{Drive, DriveRole, DriveTier, Layout};
use runtime::disk::Disk;
use shards::check::{DriveCheck, FoundCopy, Harm, Observer, Problem};
use types::{DriveId, NodeId, RefillId};

use crate::operation::Progress;

/// The bytes between two reports of progress.
const PROGRESS_BYTES: u64 = 1 << 30;

/// The shards of which every byte has been verified. The drives are closed again, so all else is refused.
#[derive(Default)]
pub(super) struct OldDrives {
    drives: BTreeMap<DriveId, OldDrive>,
}

struct OldDrive {
    node: NodeId,
    shards: BTreeMap<ShardId, ShardHeader>,
}

struct IntactShards<'a> {
    shards: BTreeMap<ShardId, ShardHeader>,
    bytes: u64,
    report: &'a dyn Fn(u64),
}

impl Observer for IntactShards<'_> {
    fn copy(&mut self, copy: FoundCopy<'_>) {
        if let (None | Some(Harm::TooLong), Some(header)) = (copy.harm, copy.header) {
            self.shards.insert(copy.id, header);
        }
    }

    // Damage to an old drive matters only where it costs an object, which the records tell.
    fn problem(&mut self, _: Problem) {}

    fn read(&mut self, bytes: u64) {
        let before = self.bytes;
        self.bytes += bytes;
        if before / PROGRESS_BYTES != self.bytes / PROGRESS_BYTES {
            (self.report)(self.bytes);
        }
    }
}

impl OldDrives {
    /// Reads the drives of `cluster` at `paths`, and writes nothing to them. Blocks.
    ///
    /// # Errors
    /// When one is no drive of that cluster, or a server uses it.
    pub(super) fn read(
        disk: &Arc<dyn Disk>,
        paths: &[PathBuf],
        cluster: &str,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        // All are opened first, so that a wrong path is refused before hours of reading.
        let mut checks = Vec::new();
        for path in paths {
            checks.push(open(disk, path, cluster, &checks)?);
        }
        let mut old = Self::default();
        for (index, check) in checks.iter().enumerate() {
            let number = index + 1;
            let total = paths.len();
            let report =
                |bytes| progress(&format!("old drive {number} of {total}: {bytes} bytes read"));
            let mut intact = IntactShards { shards: BTreeMap::new(), bytes: 0, report: &report };
            report(0);
            check.run(&mut intact);
            report(intact.bytes);
            let identity = check.identity();
            let drive = OldDrive { node: identity.node, shards: intact.shards };
            old.drives.insert(identity.drive, drive);
        }
        Ok(old)
    }

    /// `layout` with the drives that were added after the backup.
    pub(super) fn join(&self, mut layout: Layout) -> anyhow::Result<Layout> {
        for (&id, drive) in &self.drives {
            if layout.drive(id).is_some() {
                continue;
            }
            layout = layout.with_drive(Drive {
                id,
                node: drive.node,
                zone: String::new(),
                tier: DriveTier::default(),
                capacity_bytes: 1,
                state: DriveRole::Active,
                path_hint: String::new(),
            })?;
        }
        Ok(layout)
    }

    fn shards(&self, drive: DriveId) -> Result<&BTreeMap<ShardId, ShardHeader>, ShardError> {
        self.drives.get(&drive).map(|old| &old.shards).ok_or(ShardError::Away(drive))
    }
}

fn open(
    disk: &Arc<dyn Disk>,
    path: &Path,
    cluster: &str,
    others: &[DriveCheck],
) -> anyhow::Result<DriveCheck> {
    let shown = path.display();
    let check = DriveCheck::open(disk.clone(), path)
        .with_context(|| format!("{shown} cannot be read as an old drive"))?;
    let identity = check.identity();
    ensure!(identity.cluster == cluster, "{shown} is a drive of another cluster");
    let is_repeated = others.iter().any(|other| other.identity().drive == identity.drive);
    ensure!(!is_repeated, "{shown} is drive {} for the second time", identity.drive);
    Ok(check)
}

#[async_trait::async_trait]
impl ShardTransport for OldDrives {
    async fn header(&self, drive: DriveId, id: ShardId) -> Result<ShardHeader, ShardError> {
        self.shards(drive)?.get(&id).copied().ok_or(ShardError::NotFound(id))
    }

    async fn list(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<ShardHeader>, ShardError> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.shards(drive)?.range((start, Bound::Unbounded));
        Ok(rest.take(limit).map(|(_, header)| *header).collect())
    }

    async fn presence(
        &self,
        drive: DriveId,
        ids: Vec<ShardId>,
    ) -> Result<Vec<Presence>, ShardError> {
        let shards = self.shards(drive)?;
        let presence =
            |id| if shards.contains_key(id) { Presence::Whole } else { Presence::Absent };
        Ok(ids.iter().map(presence).collect())
    }

    async fn status(&self, _: DriveId) -> DriveStatus {
        DriveStatus::AWAY
    }

    async fn create(
        &self,
        drive: DriveId,
        _: ShardHeader,
    ) -> Result<Box<dyn ShardWriter>, ShardError> {
        Err(ShardError::Away(drive))
    }

    async fn read(
        &self,
        drive: DriveId,
        _: ShardId,
        _: u64,
        _: u32,
    ) -> Result<Vec<Frame>, ShardError> {
        Err(ShardError::Away(drive))
    }

    async fn delete(&self, drive: DriveId, _: ShardId) -> Result<bool, ShardError> {
        Err(ShardError::Away(drive))
    }

    async fn scrub(
        &self,
        drive: DriveId,
        _: Option<ShardId>,
        _: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError> {
        Err(ShardError::Away(drive))
    }

    async fn compact(&self, drive: DriveId, _: u64) -> Result<Compacted, ShardError> {
        Err(ShardError::Away(drive))
    }

    async fn refilled(&self, drive: DriveId, _: RefillId) -> Result<(), ShardError> {
        Err(ShardError::Away(drive))
    }
}
