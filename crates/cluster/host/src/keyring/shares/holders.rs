//! Chooses the holders of the shares. Pure.
//!
//! From three machines on, each machine is a holder, so that a stolen machine opens nothing. In a smaller cluster a machine
//! must be able to start without the other, so the holders are the drives, and each machine's outside holder.

use std::collections::{BTreeMap, BTreeSet};

use key_shares::{HOLDERS_MAX, Holder, SHARES_NEEDED, sha256};
use membership::nodes::KeyCustody;
use types::{DriveId, NodeId};

/// With fewer, the loss of one holder would lock the cluster.
const HOLDERS_MIN: usize = SHARES_NEEDED + 1;

/// A member with drives.
#[derive(Clone, Debug)]
pub(super) struct MachineFacts {
    pub(super) drives: BTreeSet<DriveId>,
    pub(super) custody: KeyCustody,
    pub(super) is_disabled: bool,
}

/// The holders that a cluster should have now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HolderPlan {
    /// The holders.
    pub holders: BTreeSet<Holder>,
    /// Why shares may not begin with these holders.
    pub shortage: Option<HolderShortage>,
    /// Set when some machine has the keyring in the file of `--keyring`, and no share.
    pub has_own_files: bool,
    /// The holders on machines that an operator has disabled.
    pub(super) disabled: BTreeSet<Holder>,
    /// A digest of the holders, and of all else whose change needs a new epoch.
    pub(super) basis: String,
}

/// Why shares would protect nothing, or make a cluster fragile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HolderShortage {
    /// Every machine has `--keyring`.
    #[error("--keyring keeps the keyring off the drives already")]
    OwnFiles,
    /// A lost drive or machine would leave fewer than two shares.
    #[error(
        "shares need three machines, three drives on a single server, or an outside holder (--unlock-file or \
         --unlock-vault) on each machine with fewer drives"
    )]
    TooFew,
}

impl HolderPlan {
    /// `history` names what else a retired epoch must not outlast: keys of machines, replaced disks and bans.
    pub(super) fn new(mut machines: BTreeMap<NodeId, MachineFacts>, history: &str) -> Self {
        let has_own_files = machines.values().any(|machine| machine.custody == KeyCustody::OwnFile);
        machines.retain(|_, machine| machine.custody != KeyCustody::OwnFile);
        let mut holders = BTreeSet::new();
        let mut is_enough = true;
        if machines.len() >= HOLDERS_MIN {
            holders.extend(machines.keys().copied().map(Holder::Machine));
        } else {
            for (id, machine) in &machines {
                let has_outside = machine.custody == KeyCustody::OutsideHolder;
                holders.extend(has_outside.then_some(Holder::Outside(*id)));
                let room = HOLDERS_MAX / machines.len() - 1;
                holders.extend(machine.drives.iter().take(room).copied().map(Holder::Drive));
                let drives_min = if machines.len() == 1 { HOLDERS_MIN } else { SHARES_NEEDED };
                is_enough &= has_outside || machine.drives.len() >= drives_min;
            }
        }
        let holders: BTreeSet<_> = holders.into_iter().take(HOLDERS_MAX).collect();
        let shortage = match (holders.is_empty(), is_enough) {
            (true, _) => Some(HolderShortage::OwnFiles),
            (false, false) => Some(HolderShortage::TooFew),
            (false, true) => None,
        };
        let names: Vec<_> = holders.iter().map(Holder::to_string).collect();
        let basis = sha256(format!("{}; {history}", names.join(", ")).as_bytes());
        let mut disabled = BTreeSet::new();
        for (id, machine) in machines.iter().filter(|(_, machine)| machine.is_disabled) {
            disabled.extend([Holder::Machine(*id), Holder::Outside(*id)]);
            disabled.extend(machine.drives.iter().copied().map(Holder::Drive));
        }
        Self { holders, shortage, has_own_files, disabled, basis }
    }
}

#[cfg(test)]
mod tests {
    use membership::nodes::KeyCustody::{Drives, OutsideHolder, OwnFile};

    use super::HolderShortage::{OwnFiles, TooFew};
    use super::*;

    fn plan(machines: &[(u64, KeyCustody)]) -> HolderPlan {
        let facts = (1..).zip(machines).map(|(node, (drives, custody))| {
            let drives = (0..*drives).map(|number| DriveId::new(node * 1000 + number)).collect();
            (NodeId::new(node), MachineFacts { drives, custody: *custody, is_disabled: false })
        });
        HolderPlan::new(facts.collect(), "")
    }

    /// The numbers of machines, drives and outside holders.
    fn kinds(plan: &HolderPlan) -> [usize; 3] {
        let mut counts = [0; 3];
        for holder in &plan.holders {
            match holder {
                Holder::Machine(_) => counts[0] += 1,
                Holder::Drive(_) => counts[1] += 1,
                Holder::Outside(_) => counts[2] += 1,
            }
        }
        counts
    }

    #[test]
    fn shares_begin_only_where_each_machine_may_be_lost() {
        for (machines, expected, shortage) in [
            (&[(1, Drives)][..], [0, 1, 0], Some(TooFew)),
            (&[(2, Drives)], [0, 2, 0], Some(TooFew)),
            (&[(3, Drives)], [0, 3, 0], None),
            (&[(1, OutsideHolder)], [0, 1, 1], None),
            (&[(3, Drives), (1, Drives)], [0, 4, 0], Some(TooFew)),
            (&[(2, Drives), (2, Drives)], [0, 4, 0], None),
            (&[(2, Drives), (1, OutsideHolder)], [0, 3, 1], None),
            (&[(1, Drives), (4, OutsideHolder), (1, Drives)], [3, 0, 0], None),
            (&[(1, Drives), (1, OwnFile), (1, Drives)], [0, 2, 0], Some(TooFew)),
            (&[(6, OwnFile)], [0, 0, 0], Some(OwnFiles)),
            (&[(300, OutsideHolder), (300, Drives)], [0, 252, 1], None),
        ] {
            let plan = plan(machines);
            assert_eq!((kinds(&plan), plan.shortage), (expected, shortage), "{machines:?}");
        }
        assert_eq!(kinds(&plan(&[(1, Drives); 300])), [HOLDERS_MAX, 0, 0]);
    }
}
