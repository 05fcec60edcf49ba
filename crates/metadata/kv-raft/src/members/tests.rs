//! Plans for a small world that carries out each step at once.

use ::types::NodeId;

use super::*;

fn id(drive: u64, incarnation: u64) -> ReplicaId {
    ReplicaId { drive: DriveId::new(drive), incarnation }
}

/// Drives that are each in a node of their own.
fn sites(drives: impl IntoIterator<Item = u64>) -> Vec<Site> {
    drives.into_iter().map(|drive| site(drive, drive, "")).collect()
}

fn site(drive: u64, node: u64, zone: &str) -> Site {
    let zone = zone.to_owned();
    Site {
        drive: DriveId::new(drive),
        node: NodeId::new(node),
        zone,
        speed_rank: 1,
        is_disabled: false,
    }
}

/// What carries steps out, as it goes well.
struct World {
    picture: Picture,
    incarnations: u64,
    steps: Vec<Step>,
}

impl World {
    fn new(drives: u64, wanted: usize) -> Self {
        let members: BTreeSet<ReplicaId> = (1..=drives).map(|n| id(n, 1)).collect();
        let picture = Picture {
            voters: members.clone(),
            leader: Some(id(1, 1)),
            up: members.clone(),
            caught_up: members.clone(),
            sites: sites(1..=drives),
            open: members.iter().map(|id| (id.drive, *id)).collect(),
            wanted,
            ..Picture::default()
        };
        Self { picture, incarnations: 1, steps: Vec::new() }
    }

    fn lose(&mut self, drive: u64) {
        let drive = DriveId::new(drive);
        let id = self.picture.open.remove(&drive).expect("is open");
        self.picture.up.remove(&id);
        self.picture.lost.insert(id);
        self.picture.empty.insert(drive);
        if self.picture.leader == Some(id) {
            self.picture.leader = self.picture.up.first().copied();
        }
    }

    fn settle(&mut self) {
        self.settle_checking(|_| {});
    }

    /// Calls `check` after each step.
    fn settle_checking(&mut self, check: impl Fn(&Picture)) {
        while let Some(step) = self.picture.next() {
            assert!(self.steps.len() < 100, "it does not settle: {:?}", self.steps);
            let was = self.picture.clone();
            let picture = &mut self.picture;
            match step.clone() {
                Step::SetVoters(voters) => {
                    let demoted: Vec<_> = was.voters.difference(&voters).copied().collect();
                    assert!(demoted.len() <= 1, "one change at a time");
                    assert!(!demoted.contains(&was.leader.expect("leads")));
                    assert!(was.can_lead(&voters) && was.can_lead(&was.voters));
                    picture.learners.retain(|id| !voters.contains(id));
                    picture.voters = voters;
                }
                Step::Forget(id) => assert!(picture.learners.remove(&id)),
                Step::Make(drive) => {
                    assert!(picture.empty.remove(&drive));
                    self.incarnations += 1;
                    let id = ReplicaId { drive, incarnation: self.incarnations };
                    picture.open.insert(drive, id);
                    picture.up.insert(id);
                }
                Step::Add(id) => {
                    assert!(picture.learners.insert(id));
                    picture.caught_up.insert(id);
                }
                Step::Relieve(id) => {
                    assert_eq!(picture.leader, Some(id));
                    picture.leader = Some(picture.successor().expect("another voter"));
                }
            }
            check(picture);
            self.steps.push(step);
        }
    }

    /// One voter on the first drive, and all others empty.
    fn on(sites: Vec<Site>, wanted: usize) -> Self {
        let mut world = Self::new(1, wanted);
        world.picture.empty.extend(sites.iter().skip(1).map(|site| site.drive));
        world.picture.sites = sites;
        world.picture.is_handover_due = true;
        world.settle();
        world.steps.clear();
        world
    }

    fn speed_up(&mut self, drives: &[u64]) {
        let sites = self.picture.sites.iter_mut();
        let fast = sites.filter(|site| drives.contains(&site.drive.get()));
        fast.for_each(|site| site.speed_rank = 0);
    }

    fn disable(&mut self, drives: &[u64]) {
        for site in &mut self.picture.sites {
            site.is_disabled = drives.contains(&site.drive.get());
        }
    }

    fn leading_drive(&self) -> u64 {
        self.picture.leader.expect("a leader").drive.get()
    }

    fn voting_drives(&self) -> Vec<u64> {
        self.picture.voters.iter().map(|id| id.drive.get()).collect()
    }
}

#[test]
fn a_dead_voter_leaves_before_a_drained_one() {
    for dead in [2, 3] {
        let mut world = World::new(3, 3);
        world.picture.up.remove(&id(dead, 1));
        world.picture.sites = sites([1]);
        world.settle();
        assert_eq!(world.voting_drives(), [1]);
    }
}

#[test]
fn an_offline_voter_does_not_delay_the_removal_of_another() {
    for (removed, offline) in [(4, 5), (5, 4)] {
        let mut world = World::new(5, 5);
        world.picture.up.retain(|id| id.drive.get() < 4);
        world.picture.sites = sites(1..=3);
        world.picture.away.insert(DriveId::new(offline));
        world.settle();
        // Four drives have three voters, and the three that are up tolerate a further loss.
        assert_eq!(world.voting_drives(), [1, 2, 3], "without {removed}");
    }
}

#[test]
fn two_of_five_are_lost_and_made_anew_and_then_another_two() {
    let mut world = World::new(5, 5);
    world.settle();
    assert!(world.steps.is_empty());
    for lost in [[1, 2], [3, 1]] {
        lost.into_iter().for_each(|drive| world.lose(drive));
        world.settle();
        assert_eq!(world.voting_drives(), [1, 2, 3, 4, 5]);
        assert!(world.picture.voters.iter().all(|id| !world.picture.lost.contains(id)));
    }
}

#[test]
fn without_a_majority_nothing_is_touched() {
    let mut world = World::new(5, 5);
    [1, 2, 3].into_iter().for_each(|drive| world.lose(drive));
    assert_eq!(world.picture.next(), None);
    let mut world = World::new(1, 1);
    world.picture.sites = sites([9]);
    world.settle();
    assert_eq!(world.voting_drives(), [1], "the last holder stays");
}

#[test]
fn a_replica_moves_when_its_drive_leaves() {
    let mut world = World::new(3, 3);
    world.picture.sites = sites([2, 3, 4]);
    world.picture.empty.insert(DriveId::new(4));
    world.settle();
    assert_eq!(world.voting_drives(), [2, 3, 4]);
    let make = world.steps.iter().position(|step| matches!(step, Step::Make(_)));
    let swap = world.steps.iter().position(|step| matches!(step, Step::SetVoters(_)));
    assert!(make < swap, "nobody goes before another has come: {:?}", world.steps);
}

#[test]
fn voters_grow_and_shrink_as_they_are_wanted() {
    let mut world = World::new(1, 3);
    world.picture.sites = sites([1, 2, 3]);
    world.picture.empty.extend([2, 3].map(DriveId::new));
    world.settle();
    assert_eq!(world.voting_drives(), [1, 2, 3]);
    world.picture.wanted = 1;
    world.settle();
    assert_eq!(world.voting_drives(), [1]);
}

#[test]
fn three_voters_become_four_only_if_no_fifth_can_come_and_all_are_up() {
    let sizes_with = |empty: &[u64], is_one_down: bool| {
        let mut world = World::new(3, 5);
        world.picture.sites = sites(1..=5);
        world.picture.empty.extend(empty.iter().copied().map(DriveId::new));
        if is_one_down {
            world.picture.up.remove(&id(3, 1));
        }
        world.settle();
        let size = |step: &Step| match step {
            Step::SetVoters(voters) => Some(voters.len()),
            _ => None,
        };
        world.steps.iter().filter_map(size).collect::<Vec<_>>()
    };
    assert_eq!(sizes_with(&[4, 5], false), [5]);
    assert_eq!(sizes_with(&[4, 5], true), [5]);
    assert_eq!(sizes_with(&[4], false), [4]);
    assert!(sizes_with(&[4], true).is_empty());
}

#[test]
fn one_voter_becomes_three_in_one_step() {
    let mut world = World::new(1, 3);
    world.picture.sites = sites([1, 2, 3]);
    world.picture.empty.extend([2, 3].map(DriveId::new));
    world.settle_checking(|picture| assert_ne!(picture.voters.len(), 2));
    assert_eq!(world.voting_drives(), [1, 2, 3]);
}

#[test]
fn two_newcomers_on_one_machine_wait_while_a_voter_is_down() {
    let mut world = World::new(3, 5);
    world.picture.sites.extend([site(4, 4, ""), site(5, 4, "")]);
    world.picture.empty.extend([4, 5].map(DriveId::new));
    world.picture.up.remove(&id(3, 1));
    world.settle();
    assert_eq!(world.voting_drives(), [1, 2, 3]);
    world.picture.up.insert(id(3, 1));
    world.settle();
    assert_eq!(world.voting_drives(), [1, 2, 3, 4, 5]);
}

#[test]
fn one_whose_drive_is_away_is_replaced_and_not_given_up() {
    let mut world = World::new(3, 3);
    let away = DriveId::new(3);
    world.picture.up.remove(&id(3, 1));
    world.picture.open.remove(&away);
    world.picture.sites.retain(|site| site.drive != away);
    world.picture.away.insert(away);
    world.settle();
    assert_eq!((world.voting_drives(), world.steps.len()), (vec![1, 2, 3], 0));
    let mut spared = World { picture: world.picture.clone(), incarnations: 1, steps: Vec::new() };
    spared.picture.sites.extend(sites([4]));
    spared.picture.empty.insert(DriveId::new(4));
    spared.settle();
    assert_eq!(spared.voting_drives(), [1, 2, 4]);
    // It has left.
    world.picture.away.clear();
    world.settle();
    assert_eq!(world.voting_drives(), [1, 2]);
}

#[test]
fn one_that_is_only_down_is_waited_for() {
    let mut world = World::new(3, 3);
    world.picture.up.remove(&id(2, 1));
    world.picture.open.remove(&DriveId::new(2));
    world.settle();
    assert!(world.steps.is_empty(), "{:?}", world.steps);
}

#[test]
fn a_change_that_is_half_done_is_finished() {
    let mut world = World::new(3, 3);
    world.picture.is_joint = true;
    assert_eq!(world.picture.next(), Some(Step::SetVoters(world.picture.voters.clone())));
}

/// Three replicas began on the drives of one machine; others join.
#[test]
fn replicas_spread_over_nodes_and_zones() {
    let mut world = World::new(3, 3);
    world.picture.sites = [1, 2, 3].map(|drive| site(drive, 1, "a")).to_vec();
    world.settle();
    assert!(world.steps.is_empty());
    let mut join = |drive, node, zone| {
        world.picture.sites.push(site(drive, node, zone));
        world.picture.empty.insert(DriveId::new(drive));
        world.settle();
        world.voting_drives()
    };
    assert_eq!(join(4, 2, "a"), [1, 2, 4]);
    assert_eq!(join(5, 2, "a"), [1, 2, 4], "no better than before");
    assert_eq!(join(6, 3, "a"), [1, 4, 6]);
    assert_eq!(join(7, 4, "b").iter().filter(|drive| **drive == 7).count(), 1);
    let spread = join(8, 5, "c");
    assert!(spread.contains(&7) && spread.contains(&8) && spread.len() == 3, "{spread:?}");
}

/// A fresh one that was to come is gone before it has come.
#[test]
fn one_that_does_not_come_is_not_waited_for() {
    let mut world = World::new(3, 3);
    world.lose(3);
    world.picture.empty.clear();
    world.picture.sites.extend(sites([4, 5]));
    world.picture.learners.insert(id(4, 1));
    world.picture.empty.insert(DriveId::new(5));
    world.settle();
    assert_eq!(world.voting_drives(), [1, 2, 5]);
    assert!(world.picture.learners.is_empty());
}

#[test]
fn nobody_goes_because_another_is_away() {
    let mut world = World::new(5, 5);
    let away = DriveId::new(5);
    world.picture.sites.retain(|site| site.drive != away);
    world.picture.away.insert(away);
    world.picture.up.remove(&id(5, 1));
    world.settle();
    assert!(world.steps.is_empty(), "{:?}", world.steps);
}

#[test]
fn one_that_is_away_goes_first_when_fewer_voters_are_wanted() {
    let mut world = World::new(5, 5);
    let away = DriveId::new(5);
    world.picture.sites.retain(|site| site.drive != away);
    world.picture.away.insert(away);
    world.picture.up.remove(&id(5, 1));
    world.picture.wanted = 3;
    world.settle();
    assert_eq!(world.voting_drives(), [1, 2, 3]);
}

/// Drives 1 to 4 are in the first machine, 5 to 8 in the second, and so on.
fn machines_of_four(machines: u64) -> Vec<Site> {
    (0..4 * machines).map(|index| site(index + 1, index / 4, "")).collect()
}

/// The crowd of each voter, in order: equal for equally good spreads.
fn crowds(picture: &Picture) -> Vec<(usize, usize)> {
    let sites = picture.voters.iter().filter_map(|id| picture.site(*id));
    let mut crowds: Vec<_> = sites.clone().map(|site| crowd(site, sites.clone())).collect();
    crowds.sort_unstable();
    crowds
}

#[test]
fn each_machine_moves_its_replica_and_the_leader_to_its_fast_drive() {
    for wanted in [1, 3, 5] {
        let mut world = World::on(machines_of_four(3), wanted);
        world.speed_up(&[4, 8, 12]);
        world.settle();
        let voting = world.voting_drives();
        assert_eq!(voting.len(), wanted);
        assert_eq!(voting.iter().filter(|drive| *drive % 4 == 0).count(), wanted.min(3));
        assert_eq!(world.leading_drive() % 4, 0, "{:?}", world.steps);
    }
}

#[test]
fn fast_drives_in_one_machine_get_only_its_share() {
    let mut world = World::on(machines_of_four(3), 3);
    world.speed_up(&[2, 3, 4]);
    world.settle();
    assert_eq!(world.voting_drives(), [2, 5, 9]);
}

/// Every choice of fast drives among nine, in four unequal machines and two zones.
#[test]
fn no_step_towards_fast_drives_lowers_the_voters_or_their_spread() {
    let nodes = [1, 1, 1, 2, 2, 3, 3, 3, 4];
    let in_node = |(drive, node)| site(drive, node, if node < 3 { "a" } else { "b" });
    let sites: Vec<Site> = (1..).zip(nodes).map(in_node).collect();
    for wanted in [3, 5] {
        for choice in 0..1_u32 << nodes.len() {
            let mut world = World::on(sites.clone(), wanted);
            let before = crowds(&world.picture);
            let fast: Vec<u64> = (1..=9).filter(|n| (choice >> (n - 1)) & 1 == 1).collect();
            world.speed_up(&fast);
            world.settle_checking(|picture| {
                assert_eq!(crowds(picture), before, "{fast:?}");
                assert!(picture.learners.len() <= 1, "{fast:?}");
            });
            let has_fast = world.voting_drives().iter().any(|drive| fast.contains(drive));
            assert_eq!(fast.contains(&world.leading_drive()), has_fast, "{fast:?}");
        }
    }
}

#[test]
fn no_replica_moves_for_speed_while_a_voter_is_down() {
    let mut world = World::on(machines_of_four(3), 3);
    let down = world.picture.open[&DriveId::new(9)];
    world.picture.up.remove(&down);
    world.speed_up(&[4]);
    world.settle();
    assert!(world.steps.is_empty(), "{:?}", world.steps);
    world.picture.up.insert(down);
    world.settle();
    assert_eq!(world.voting_drives(), [4, 5, 9]);
}

#[test]
fn a_voter_stays_if_the_fast_drive_fails_during_the_move() {
    let mut world = World::on(machines_of_four(3), 3);
    world.speed_up(&[8]);
    world.picture.empty.remove(&DriveId::new(8));
    world.picture.learners.insert(id(8, 1));
    world.settle();
    assert_eq!(world.steps, [Step::Forget(id(8, 1))]);
    assert_eq!(world.voting_drives(), [1, 5, 9]);
}

#[test]
fn a_disabled_drive_keeps_its_replica_and_gets_one_only_as_the_last_choice() {
    let mut world = World::on(machines_of_four(3), 3);
    world.speed_up(&[8]);
    world.disable(&[8, 9]);
    world.settle();
    assert!(world.steps.is_empty(), "{:?}", world.steps);
    world.picture.sites.retain(|site| site.drive.get() != 5);
    world.settle();
    assert_eq!(world.voting_drives(), [1, 6, 9]);
    world.picture.sites.retain(|site| ![6, 7].contains(&site.drive.get()));
    world.settle();
    assert_eq!(world.voting_drives(), [1, 8, 9], "its machine has no other drive");
}

#[test]
fn a_replacement_goes_straight_to_the_fast_drive() {
    let mut world = World::on(machines_of_four(3), 3);
    world.picture.sites.retain(|site| site.drive.get() != 5);
    world.speed_up(&[8]);
    world.settle();
    assert_eq!(world.steps.iter().filter(|step| matches!(step, Step::Make(_))).count(), 1);
    assert_eq!(world.voting_drives(), [1, 8, 9]);
}

#[test]
fn the_leader_hands_over_for_speed_only_when_due_and_to_a_voter_that_has_caught_up() {
    let mut world = World::new(3, 3);
    world.speed_up(&[3]);
    assert!(world.picture.has_faster_successor());
    assert_eq!(world.picture.next(), None);
    world.picture.is_handover_due = true;
    assert_eq!(world.picture.next(), Some(Step::Relieve(id(1, 1))));
    assert_eq!(world.picture.successor(), Some(id(3, 1)));
    world.picture.caught_up.remove(&id(3, 1));
    assert_eq!(world.picture.next(), None);
}

#[test]
fn the_only_one_can_move() {
    let mut world = World::new(1, 1);
    world.picture.sites = sites([2]);
    world.picture.empty.insert(DriveId::new(2));
    world.settle();
    assert_eq!(world.voting_drives(), [2], "{:?}", world.steps);
}
