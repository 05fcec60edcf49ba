//! Ids that a start gives away, decided before anything is made: the replicas of the metadata bear those of the cluster
//! and of their drives before there are any drives.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use runtime::Entropy;
use types::{DriveId, NodeId};

use super::survey::Seen;
use crate::metadata::Survey;
use crate::places::Mode;

/// See the module.
pub(super) struct Names {
    /// The cluster's id, if it has none yet.
    pub(super) cluster: String,
    drives: HashMap<PathBuf, (DriveId, NodeId)>,
}

impl Names {
    /// For the places that are no drives yet, of this `node` if it is one already. One that has a replica keeps what that
    /// says.
    pub(super) fn new(
        mode: &Mode,
        node: Option<NodeId>,
        survey: &Survey,
        seen: &[Seen],
        entropy: &dyn Entropy,
    ) -> Self {
        let id = || entropy.nonzero_u64();
        let shared = node.unwrap_or_else(|| NodeId::new(id()));
        let name = |seen: &Seen| {
            let path = &seen.slot.path;
            let drive = survey.replica_drive(path).unwrap_or_else(|| DriveId::new(id()));
            let node = match mode {
                Mode::Dev { .. } => NodeId::new(id()),
                Mode::Serve { .. } => shared,
            };
            (path.clone(), (drive, node))
        };
        let vacant = seen.iter().filter(|seen| seen.identity().is_none());
        let cluster = survey.cluster().map(str::to_owned);
        Self {
            cluster: cluster.unwrap_or_else(|| format!("{:032x}", entropy.u128())),
            drives: vacant.map(name).collect(),
        }
    }

    /// Of the drive that is made at `path`.
    pub(super) fn of(&self, path: &Path, entropy: &dyn Entropy) -> (DriveId, NodeId) {
        self.drives.get(path).copied().unwrap_or_else(|| {
            (DriveId::new(entropy.nonzero_u64()), NodeId::new(entropy.nonzero_u64()))
        })
    }
}
