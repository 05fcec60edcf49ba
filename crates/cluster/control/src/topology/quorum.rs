//! Whether the metadata can do without the replicas on drives that are given up.

use kv::{KvStatus, MemberState, MemberStatus};
use placement::{DriveRole, Layout};
use types::DriveId;

/// Whether a replica is on the `going` drives, and no majority of the voters is known to run on drives that stay.
///
/// A replica that is shown as down may only be unheard, so the evidence must come from the others.
pub(super) fn depends_on(status: &KvStatus, layout: &Layout, going: &[DriveId]) -> bool {
    let goes = |member: &MemberStatus| going.contains(&member.drive);
    let votes_and_stays = |member: &&MemberStatus| {
        let votes = !matches!(member.state, MemberState::Learner | MemberState::Down);
        // The replica of a drive that was given up earlier can still run until its disk is pulled.
        let is_kept = layout.drive(member.drive).is_some_and(|it| it.state != DriveRole::Out);
        votes && is_kept && !goes(member)
    };
    let staying = status.members.iter().filter(votes_and_stays).count();
    status.members.iter().any(goes) && staying <= status.replicas as usize / 2
}

#[cfg(test)]
mod tests {
    use kv::MemberState::{Down, Follower, Leader, Learner};
    use placement::{Drive, DriveTier};
    use types::NodeId;

    use super::*;

    /// Replica and drive `n` have the `n`th of `states`. Drive 4 is banned, and drive 5 was removed.
    fn depends(voters: u32, states: &[MemberState], going: &[u64]) -> bool {
        let member = |(state, number): (&MemberState, u64)| MemberStatus {
            id: number.to_string(),
            drive: DriveId::new(number),
            state: *state,
            applied: None,
            lag: None,
            disk_bytes: None,
            trouble: None,
        };
        let drive = |number| Drive {
            id: DriveId::new(number),
            node: NodeId::new(number),
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: 100,
            state: if number == 4 { DriveRole::Out } else { DriveRole::Active },
            path_hint: String::new(),
        };
        let members = states.iter().zip(1..).map(member).collect();
        let status = KvStatus { replicas: voters, members, ..KvStatus::default() };
        let layout = Layout { drives: (1..=4).map(drive).collect(), ..Layout::empty() };
        let going: Vec<DriveId> = going.iter().copied().map(DriveId::new).collect();
        depends_on(&status, &layout, &going)
    }

    #[test]
    fn only_a_majority_that_is_heard_and_stays_releases_a_replica() {
        assert!(!depends(3, &[Leader, Follower, Down], &[3]));
        assert!(!depends(3, &[Leader, Follower, Follower], &[1]));
        assert!(depends(3, &[Leader, Follower, Follower], &[1, 2]));
        assert!(depends(3, &[Follower, Down, Down], &[2, 3]), "the leader is among the unheard");
        assert!(depends(3, &[Leader, Learner, Down], &[3]));
        assert!(depends(5, &[Leader, Follower, Down, Follower, Follower], &[3]));
    }

    #[test]
    fn a_drive_without_a_replica_is_never_needed() {
        assert!(!depends(3, &[Follower, Down, Down], &[4]));
        assert!(!depends(1, &[], &[1]));
    }
}
