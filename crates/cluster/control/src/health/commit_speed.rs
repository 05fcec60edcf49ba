//! Whether a commit of the metadata waits for slow drives. Pure.
//!
//! It judges by the operator's marks, not by measurements: the drives of the best rank ([`Layout::speed_rank`]) are
//! fast, and all others are slow.

use std::collections::BTreeSet;
use std::fmt;

use placement::{Drive, DriveRole, Layout};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::DriveId;

use super::report::{MetadataReport, ReplicaState};
use crate::words::counted;

/// The drives for which a commit waits. Fast drives are the dedicated ones, or else those of the fastest tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitSpeed {
    /// Set unless the leader and a majority are on fast drives.
    pub waits_for_slow_drives: bool,
    /// The replicas on fast drives that vote and answer.
    pub fast_replicas: usize,
    /// The replicas that a commit needs.
    pub majority: usize,
}

impl CommitSpeed {
    /// `None` if all drives rank alike, and while no replica on a drive commits.
    pub(super) fn of(metadata: &MetadataReport, layout: &Layout) -> Option<Self> {
        let fast = fast_drives(layout).filter(|_| metadata.available)?;
        let voters = || metadata.members.iter().filter(|member| member.is_voter);
        // During a change of members, the report does not mark all voters yet.
        if voters().count() < metadata.replicas as usize {
            return None;
        }
        let leader = voters().find(|member| member.state == ReplicaState::Leader)?;
        let fast_replicas = voters().filter(|it| it.is_up && fast.contains(&it.drive)).count();
        let majority = voters().count() / 2 + 1;
        let waits_for_slow_drives = fast_replicas < majority || !fast.contains(&leader.drive);
        Some(Self { waits_for_slow_drives, fast_replicas, majority })
    }

    /// The remedy, if too few replicas are on fast drives. The leader moves by itself. `lost` has the drives that are
    /// offline or being refilled.
    pub(super) fn note(self, layout: &Layout, lost: &BTreeSet<DriveId>) -> Option<String> {
        let Self { fast_replicas, majority, .. } = self;
        let fast = fast_drives(layout).filter(|_| fast_replicas < majority)?;
        let mut remedies = Vec::new();
        let absent: Vec<String> =
            lost.iter().map(DriveId::to_string).filter(|id| fast.contains(id)).collect();
        if !absent.is_empty() {
            remedies.push(format!(
                "{} offline or being refilled ({}): bring back or replace what is offline",
                counted(absent.len(), "fast drive is", "fast drives are"),
                absent.join(", ")
            ));
        }
        if fast.len() < majority {
            remedies.push(remedy_for_shortage(layout, fast.len(), majority));
        }
        if remedies.is_empty() {
            remedies.push(
                "If no replica is moving, check that the fast drives have free space, and are spread evenly across the \
                 machines"
                    .to_owned(),
            );
        }
        Some(format!(
            "commits need {}, and fast drives have {fast_replicas}. {}",
            counted(majority, "metadata replica", "metadata replicas"),
            remedies.join(". ")
        ))
    }
}

/// The advice for a layout whose `fast` drives are too few for a `majority`.
fn remedy_for_shortage(layout: &Layout, fast: usize, majority: usize) -> String {
    let more = counted(majority - fast, "more fast drive", "more fast drives");
    let mut remedy = match layout.dedicated.is_empty() {
        true => format!("Add {more} to the fastest tier (`undercroft drive tier ID TIER`)"),
        false => format!("Dedicate {more} (`undercroft drive dedicate ID`)"),
    };
    if layout.nodes().len() > 1 {
        remedy.push_str(", so that each machine has one");
    } else if fast == 2 {
        remedy.push_str(
            ", or restart the server with `--metadata-replicas 3`: it then tolerates the failure of one drive instead \
             of two",
        );
    }
    remedy
}

/// Completes the sentence "Commits …".
impl fmt::Display for CommitSpeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.waits_for_slow_drives, self.fast_replicas < self.majority) {
            (false, _) => "wait only for fast drives",
            (true, true) => "wait for slow drives, because the quorum needs them",
            (true, false) => "wait for the leader's slow drive, until a fast replica takes over",
        })
    }
}

/// The ids of the drives of the best rank; `None` if no drive is slower.
fn fast_drives(layout: &Layout) -> Option<BTreeSet<String>> {
    let drives = || layout.drives.iter().filter(|drive| drive.state != DriveRole::Out);
    let best = drives().map(|drive| layout.speed_rank(drive)).min()?;
    let (fast, slow): (Vec<&Drive>, Vec<&Drive>) =
        drives().partition(|drive| layout.speed_rank(drive) == best);
    (!slow.is_empty()).then(|| fast.iter().map(|drive| drive.id.to_string()).collect())
}

#[cfg(test)]
mod tests {
    use placement::DriveTier;

    use super::super::testing::{drives, layout, voters};
    use super::*;

    /// Five voters on the drives 1 to 5, of which the first leads.
    fn metadata() -> MetadataReport {
        let mut members = voters(1..=5);
        members[0].state = ReplicaState::Leader;
        MetadataReport { available: true, members, ..MetadataReport::default() }
    }

    fn with_dedicated(metadata: &MetadataReport, numbers: &[u64]) -> CommitSpeed {
        let layout = Layout { dedicated: drives(numbers.iter().copied()), ..layout(1, 8) };
        CommitSpeed::of(metadata, &layout).expect("the drives differ")
    }

    #[test]
    fn a_commit_is_fast_only_with_the_leader_and_a_majority() {
        for (dedicated, words, has_note) in [
            ([1, 2, 3], "only for fast drives", false),
            ([1, 2, 8], "the quorum needs", true),
            ([2, 3, 4], "the leader's slow drive", false),
        ] {
            let speed = with_dedicated(&metadata(), &dedicated);
            assert!(speed.to_string().contains(words), "{speed}");
            let layout = Layout { dedicated: drives(dedicated), ..layout(1, 8) };
            assert_eq!(speed.note(&layout, &drives([])).is_some(), has_note, "{speed}");
        }
    }

    #[test]
    fn the_remedy_fits_the_cause() {
        let note = |machines: u64, dedicated: &[u64], lost: &[u64]| {
            let dedicated = drives(dedicated.iter().copied());
            let layout = Layout { dedicated, ..layout(machines, 8) };
            let speed = CommitSpeed::of(&metadata(), &layout).expect("the drives differ");
            speed.note(&layout, &drives(lost.iter().copied())).expect("a note")
        };
        let two = note(1, &[1, 2], &[]);
        assert!(two.contains("Dedicate 1 more fast drive "), "{two}");
        assert!(two.contains("--metadata-replicas 3"), "{two}");
        for other in [note(1, &[1], &[]), note(3, &[1, 2], &[])] {
            assert!(other.contains("Dedicate") && !other.contains("--metadata"), "{other}");
        }
        let unmounted = note(1, &[1, 2, 8], &[7, 8]);
        assert!(unmounted.contains("offline or being refilled (0000000000000008)"), "{unmounted}");
        assert!(!unmounted.contains("edicate"), "{unmounted}");
        assert!(note(1, &[1, 2, 8], &[]).contains("If no replica is moving"));
    }

    #[test]
    fn a_fast_replica_counts_only_while_it_votes_and_answers() {
        let mut down = metadata();
        down.members[2].is_up = false;
        let mut learning = metadata();
        learning.members[2].is_voter = false;
        for metadata in [down, learning] {
            assert!(with_dedicated(&metadata, &[1, 2, 3]).waits_for_slow_drives);
        }
    }

    #[test]
    fn tiers_tell_drives_apart_and_without_marks_nothing_is_claimed() {
        let mut layout = layout(1, 8);
        assert_eq!(CommitSpeed::of(&metadata(), &layout), None);
        layout.drives.iter_mut().skip(3).for_each(|drive| drive.tier = DriveTier::Warm);
        let expected = CommitSpeed { waits_for_slow_drives: false, fast_replicas: 3, majority: 3 };
        assert_eq!(CommitSpeed::of(&metadata(), &layout), Some(expected));
        let silent = MetadataReport { available: false, ..metadata() };
        assert_eq!(CommitSpeed::of(&silent, &layout), None);
    }
}
