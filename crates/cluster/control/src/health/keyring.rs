//! The keyring's part in a cluster's health. Every sealed object needs it, so its copies limit the drives that may be lost.

use std::collections::BTreeMap;

use host::holders::CopyHolders;
use host::keyring::ShareHoldings;
use net::DriveState;
use types::{DriveId, NodeId};

use super::report::NodeReport;

/// The facts about the keyring.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyringReport {
    /// The file on this machine.
    pub path: String,
    /// Set when this process lacks the keyring.
    pub is_missing: bool,
    /// Why the file does not serve then; `None` if it is absent.
    pub fault: Option<String>,
    /// Set when it lacks the keyring and the cluster seals objects, which the process then can neither write nor read.
    pub blocks_objects: bool,
    /// Set when the operator named the file, so that this machine's drives have no copies.
    pub is_own: bool,
    /// The drives that hold the keyring in plain; `None` when it survives the loss of all drives.
    pub drives: Option<Vec<DriveId>>,
    /// The shares of each machine that answers.
    pub shares: BTreeMap<NodeId, ShareHoldings>,
}

impl KeyringReport {
    /// Whether some machine relies on shares.
    pub(super) fn is_split(&self) -> bool {
        self.shares.values().any(|machine| machine.is_sealed)
    }

    /// The drives that may be lost now without losing the keyring; `None` when drives do not matter to it.
    pub(super) fn drives_may_be_lost(&self, nodes: &[NodeReport]) -> Option<u32> {
        let holders = self.drives.as_ref()?;
        let drives = nodes.iter().flat_map(|node| &node.drives);
        let is_there = |state| state != DriveState::Away;
        let usable = drives.filter(|drive| is_there(drive.state) && !drive.is_silent);
        let count = usable.filter(|drive| holders.contains(&drive.id)).count();
        Some(u32::try_from(count).unwrap_or(u32::MAX).saturating_sub(1))
    }

    /// The problem, if any; `is_weakest` says that the keyring bears fewer losses than data and metadata.
    pub(super) fn problem(&self, is_weakest: bool) -> Option<String> {
        let path = &self.path;
        if let Some(fault) = self.fault.as_ref().filter(|_| self.is_missing) {
            return Some(format!(
                "this machine cannot use its keyring, so encrypted objects and tables cannot be written or read here: {fault}"
            ));
        }
        match (self.is_missing, is_weakest, self.is_own) {
            (true, ..) => Some(format!(
                "the keyring is missing on this machine, so encrypted objects and tables cannot be written or read here: \
                 put a copy at {path} with mode 600, or start a machine that has it"
            )),
            (false, true, true) => Some(format!(
                "the keyring {path} has no copies, because it lies inside a drive or cannot be read: if it is lost, so is every object"
            )),
            (false, true, false) => Some(
                "the keyring is on too few drives: if this persists, the logs of the machines say why".to_owned(),
            ),
            (false, false, _) => None,
        }
    }
}

/// Combines the answers of the machines. An older release gives none (`None`), and copies the keyring to all its drives.
pub(super) fn holding_drives(
    here: CopyHolders,
    others: &BTreeMap<NodeId, Option<CopyHolders>>,
    nodes: &[NodeReport],
) -> Option<Vec<DriveId>> {
    let (mut drives, mut is_off_the_drives) = (here.drives, here.is_off_the_drives);
    for node in nodes {
        match others.get(&node.id) {
            Some(Some(holders)) => {
                drives.extend(&holders.drives);
                is_off_the_drives |= holders.is_off_the_drives;
            }
            Some(None) => drives.extend(node.drives.iter().map(|drive| drive.id)),
            None => {}
        }
    }
    (!is_off_the_drives).then_some(drives)
}
