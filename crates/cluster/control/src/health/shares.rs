//! The losses that the shares of the keyring tolerate. Pure.
//!
//! A running machine has the keyring in memory, but a power cut may come at any time. So a loss counts as tolerated only
//! if the machines that remain could start again: they must have two shares of one epoch.

use std::collections::{BTreeMap, BTreeSet};

use host::holders::CopyHolders;
use host::keyring::ShareHoldings;
use key_shares::SHARES_NEEDED;
use keys::KeyId;
use net::DriveState;
use placement::Tolerance;
use types::{DriveId, NodeId};

use super::report::Report;

/// The share of one holder.
struct HeldCopies {
    machine: NodeId,
    copies: CopyHolders,
}

impl Report {
    /// The further losses after which two shares are left, without the `drives` and `machines` that are gone. `None` if
    /// fewer are left even now.
    pub(super) fn share_margin(
        &self,
        drives: &BTreeSet<DriveId>,
        machines: &BTreeSet<NodeId>,
    ) -> Option<Tolerance> {
        let usable = self.drives().filter(|it| it.state != DriveState::Away && !it.is_silent);
        let usable: BTreeSet<DriveId> =
            usable.map(|it| it.id).filter(|id| !drives.contains(id)).collect();
        let remaining = self.keyring.shares.iter().filter(|(id, _)| !machines.contains(id));
        let epochs = shares_by_epoch(remaining, &usable).into_values();
        let epochs = epochs.filter(|shares| shares.len() >= SHARES_NEEDED);
        let margins = epochs.map(|shares| Tolerance {
            drives: spare_drives(&shares),
            ..self.spare_machines(&shares)
        });
        margins.reduce(either)
    }

    /// Two machines with a share must remain, or one that has two.
    fn spare_machines(&self, shares: &[HeldCopies]) -> Tolerance {
        let margin = |shares_each: usize, machines_needed: usize| {
            let count = |id: NodeId| shares.iter().filter(|share| share.machine == id).count();
            let machines = self.nodes.iter().filter(|node| count(node.id) >= shares_each);
            // Any drive stands for its machine.
            let drives = machines.filter_map(|node| Some(node.drives.first()?.id));
            self.margin_of(machines_needed, drives.collect()).unwrap_or_default()
        };
        match self.machines {
            Some(_) => either(margin(1, SHARES_NEEDED), margin(SHARES_NEEDED, 1)),
            None => Tolerance::default(),
        }
    }
}

fn shares_by_epoch<'a>(
    machines: impl Iterator<Item = (&'a NodeId, &'a ShareHoldings)>,
    usable: &BTreeSet<DriveId>,
) -> BTreeMap<KeyId, Vec<HeldCopies>> {
    let mut epochs: BTreeMap<KeyId, Vec<HeldCopies>> = BTreeMap::new();
    for (machine, holdings) in machines {
        for (epoch, holders) in &holdings.epochs {
            for mut copies in holders.values().cloned() {
                copies.drives.retain(|id| usable.contains(id));
                if copies != CopyHolders::default() {
                    epochs
                        .entry(*epoch)
                        .or_default()
                        .push(HeldCopies { machine: *machine, copies });
                }
            }
        }
    }
    epochs
}

/// The cluster locks when all shares but one are lost. The cheapest way to that spares the share with the most drives of
/// its own; the share of an outside holder lies on the drives of other shares.
fn spare_drives(shares: &[HeldCopies]) -> u32 {
    let drives_to_lose = |spared: usize| {
        let others = || {
            shares.iter().enumerate().filter(move |(at, _)| *at != spared).map(|(_, it)| &it.copies)
        };
        if others().any(|copies| copies.is_off_the_drives) {
            return u32::MAX;
        }
        let drives: BTreeSet<_> = others().flat_map(|copies| &copies.drives).collect();
        u32::try_from(drives.len()).unwrap_or(u32::MAX).saturating_sub(1)
    };
    (0..shares.len()).map(drives_to_lose).min().unwrap_or(0)
}

/// The losses that one of two ways tolerates, each kind on its own.
pub(super) fn either(one: Tolerance, other: Tolerance) -> Tolerance {
    Tolerance {
        drives: one.drives.max(other.drives),
        machines: one.machines.max(other.machines),
        zones: one.zones.max(other.zones),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each share is given as the bits of the drives with a copy.
    fn held(shares: &[u32]) -> Vec<HeldCopies> {
        let copies = |bits: &u32| {
            let drives = (0..32).filter(|bit| bits >> bit & 1 == 1).map(DriveId::new).collect();
            HeldCopies {
                machine: NodeId::new(1),
                copies: CopyHolders { drives, is_off_the_drives: false },
            }
        };
        shares.iter().map(copies).collect()
    }

    #[test]
    fn the_spare_drives_are_those_that_trying_every_loss_finds() {
        for shares in [
            &[0b1, 0b10][..],
            &[0b1, 0b10, 0b100, 0b1000],
            &[0b1, 0b1],
            &[0b1, 0b10, 0b11],
            &[0b1, 0b10, 0b1111_1100],
            &[0b11, 0b1100, 0b11_0000],
        ] {
            let locks =
                |lost: &u32| shares.iter().filter(|drives| **drives & !lost != 0).count() < 2;
            let fewest =
                (0..256).filter(locks).map(u32::count_ones).min().expect("all may be lost");
            assert_eq!(spare_drives(&held(shares)), fewest - 1, "{shares:?}");
        }
    }
}
