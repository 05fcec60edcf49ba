//! Which change of the membership is next: a pure plan from what is there and what is wanted.
//!
//! One change at a time. A replica that is lost is removed first of all, so that it never counts again; one whose
//! drive leaves stays until another has taken its place. Nobody is removed when what is left would not be led by a
//! majority that is up, and the last holder never is. Replicas are spread over zones first and over nodes then; one that
//! votes moves only for a better spread, or to a faster drive.
//!
//! Speed comes last. A voter moves for it only while no other change is due and all voters are up, and only one at a
//! time, so each membership on the way has as many voters and as good a spread as the first.
//!
//! An offline voter keeps its vote until another drive can replace it. Three voters with one offline tolerate no fewer
//! failures than the remaining two would, and recover whichever voter returns. A voter is removed without replacement only
//! when its drive has left the layout or it has lost acknowledged data.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ::types::DriveId;

use super::ids::ReplicaId;
use super::options::Site;

/// What there is.
#[derive(Clone, Debug, Default)]
pub(super) struct Picture {
    pub(super) voters: BTreeSet<ReplicaId>,
    pub(super) learners: BTreeSet<ReplicaId>,
    /// Whether a change of the membership is half done.
    pub(super) is_joint: bool,
    pub(super) leader: Option<ReplicaId>,
    /// They have lost what they promised, and never come back.
    pub(super) lost: BTreeSet<ReplicaId>,
    /// They answer.
    pub(super) up: BTreeSet<ReplicaId>,
    /// They lack little of what the leader has.
    pub(super) caught_up: BTreeSet<ReplicaId>,
    /// Drives that may have a replica, the preferred ones first.
    pub(super) sites: Vec<Site>,
    /// Drives that are not there now and have not left either: whoever votes there may be replaced, and is not given up
    /// without that. Fewer voters would bear no more losses, and others than these.
    pub(super) away: BTreeSet<DriveId>,
    /// The incarnation that is open at a place, member or not.
    pub(super) open: BTreeMap<DriveId, ReplicaId>,
    /// Drives whose place is empty and may be given a fresh replica.
    pub(super) empty: BTreeSet<DriveId>,
    /// Voters wanted.
    pub(super) wanted: usize,
    /// Set once [`Self::has_faster_successor`] has held for so long that the leader is to hand over.
    pub(super) is_handover_due: bool,
}

/// The next change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// These vote, and no others.
    SetVoters(BTreeSet<ReplicaId>),
    /// Follows no more.
    Forget(ReplicaId),
    /// Makes a fresh replica here.
    Make(DriveId),
    /// Follows from now on.
    Add(ReplicaId),
    /// [`Picture::successor`] is to lead, because this one is about to go or has a slower drive.
    Relieve(ReplicaId),
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::SetVoters(voters) => write!(f, "the number of voters becomes {}", voters.len()),
            Self::Forget(id) => write!(f, "the one on drive {} leaves", id.drive),
            Self::Make(drive) => write!(f, "drive {drive} gets one"),
            Self::Add(id) => write!(f, "the one on drive {} catches up", id.drive),
            Self::Relieve(id) => write!(f, "the one on drive {} hands over the lead", id.drive),
        }
    }
}

fn majority(of: usize) -> usize {
    of / 2 + 1
}

/// How many of `others` share the zone of `site`, and how many its node.
fn crowd<'a>(site: &Site, others: impl Iterator<Item = &'a Site> + Clone) -> (usize, usize) {
    let in_zone = others.clone().filter(|other| other.zone == site.zone).count();
    let on_node = others.filter(|other| other.node == site.node).count();
    (in_zone, on_node)
}

impl Picture {
    /// The next change, if any is due and safe. Asked of the leader only.
    pub(super) fn next(&self) -> Option<Step> {
        if !self.can_lead(&self.voters) {
            return None;
        }
        if self.is_joint {
            return Some(Step::SetVoters(self.voters.clone()));
        }
        let mut placed = self.spread();
        if self.is_settled(&placed) {
            self.exchange_for_speed(&mut placed);
        }
        let placed = placed.into_iter().map(|site| site.drive).collect();
        Plan { now: self, placed }.next().or_else(|| self.handover())
    }

    /// The voter that takes over from the leader: one that has caught up, on the fastest drive.
    pub(super) fn successor(&self) -> Option<ReplicaId> {
        let others = self.voters.iter().copied().filter(|id| Some(*id) != self.leader);
        others
            .filter(|id| self.up.contains(id) && !self.lost.contains(id))
            .min_by_key(|id| (!self.caught_up.contains(id), self.speed_rank(*id)))
    }

    /// Whether a voter on a faster drive could lead. Every commit waits for the leader to apply it.
    pub(super) fn has_faster_successor(&self) -> bool {
        self.leader.zip(self.successor()).is_some_and(|(leader, successor)| {
            self.caught_up.contains(&successor)
                && self.speed_rank(successor) < self.speed_rank(leader)
        })
    }

    fn handover(&self) -> Option<Step> {
        let is_due = self.is_handover_due && self.has_faster_successor();
        self.leader.filter(|_| is_due).map(Step::Relieve)
    }

    fn site(&self, id: ReplicaId) -> Option<&Site> {
        self.sites.iter().find(|site| site.drive == id.drive)
    }

    /// A drive that is leaving ranks last.
    fn speed_rank(&self, id: ReplicaId) -> u8 {
        self.site(id).map_or(u8::MAX, |site| site.speed_rank)
    }

    /// Voters to go for: an odd number, as far as there are drives. Two are kept as two: then nothing goes on without
    /// the other, but it holds all that was acknowledged.
    fn target(&self) -> usize {
        // Who is only away is not given up, and so neither is anybody else for being one too many without it.
        let away = self.voters.iter().filter(|id| self.away.contains(&id.drive)).count();
        let most = self.wanted.min(self.sites.len() + away).max(1);
        if most > 2 && most.is_multiple_of(2) && most < self.wanted { most - 1 } else { most }
    }

    /// The drives whose replicas are to vote, the best ones first: one after another is chosen that adds most to the
    /// spread, and of those the one that costs least to get there, and then the fastest.
    fn spread(&self) -> Vec<&Site> {
        let mut left: Vec<(usize, &Site)> =
            self.sites.iter().filter_map(|site| Some((self.cost(site.drive)?, site))).collect();
        // The leader costs as much as any voter that is up, and precedes only those that are as fast.
        left.sort_by_key(|(cost, site)| {
            (self.is_avoided(site), (*cost).max(1), site.speed_rank, *cost)
        });
        let mut chosen: Vec<&Site> = Vec::new();
        while chosen.len() < self.target() {
            let others = || chosen.iter().copied();
            let best = left.iter().enumerate().min_by_key(|(_, (_, site))| crowd(site, others()));
            let Some(best) = best.map(|(at, _)| at) else { break };
            chosen.push(left.remove(best).1);
        }
        chosen
    }

    /// Whether `site` is disabled and has no voter yet.
    fn is_avoided(&self, site: &Site) -> bool {
        let votes_there = |id: &ReplicaId| id.drive == site.drive && !self.lost.contains(id);
        site.is_disabled && !self.voters.iter().any(votes_there)
    }

    /// Whether exactly the drives of `placed` have voters, and all of these are up.
    fn is_settled(&self, placed: &[&Site]) -> bool {
        let stays = |id: &ReplicaId| {
            let is_placed = placed.iter().any(|site| site.drive == id.drive);
            is_placed && self.up.contains(id) && !self.lost.contains(id)
        };
        self.voters.len() == placed.len() && self.voters.iter().all(stays)
    }

    /// Exchanges one drive of `placed` for a faster one that keeps the spread, if there is such a pair.
    fn exchange_for_speed<'a>(&'a self, placed: &mut [&'a Site]) {
        let mut exchanges = Vec::new();
        for new in self.sites.iter().filter(|site| !site.is_disabled && !placed.contains(site)) {
            let Some(cost) = self.cost(new.drive) else { continue };
            for (at, old) in placed.iter().enumerate() {
                let others = placed.iter().copied().filter(|other| other.drive != old.drive);
                if new.speed_rank >= old.speed_rank
                    || crowd(new, others.clone()) > crowd(old, others)
                {
                    continue;
                }
                let leads = self.leader.is_some_and(|id| id.drive == old.drive);
                // A learner costs less than an empty drive, so a move that has begun is finished first.
                let order = (new.speed_rank, cost, Reverse(old.speed_rank), leads);
                exchanges.push((order, at, new));
            }
        }
        if let Some((_, at, new)) = exchanges.into_iter().min_by_key(|(order, ..)| *order) {
            placed[at] = new;
        }
    }

    /// How much it takes until the replica on a drive votes; `None` when there cannot be one now.
    fn cost(&self, drive: DriveId) -> Option<usize> {
        let is_well = |id: &&ReplicaId| id.drive == drive && !self.lost.contains(id);
        let is_open = self.open.get(&drive).is_some_and(|id| is_well(&id));
        if let Some(voter) = self.voters.iter().find(is_well) {
            return Some(match self.up.contains(voter) {
                true if self.leader == Some(*voter) => 0,
                true => 1,
                false => 2,
            });
        }
        match self.learners.iter().find(is_well) {
            Some(learner) => self.up.contains(learner).then_some(3),
            None => (is_open || self.empty.contains(&drive)).then_some(4),
        }
    }

    /// Whether these voters can go on without help.
    fn can_lead(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let up = voters.iter().filter(|id| self.up.contains(id) && !self.lost.contains(id)).count();
        !voters.is_empty() && up >= majority(voters.len())
    }

    fn without(&self, id: ReplicaId) -> BTreeSet<ReplicaId> {
        self.voters.iter().copied().filter(|voter| *voter != id).collect()
    }
}

/// What is to become of it.
struct Plan<'a> {
    now: &'a Picture,
    /// The drives whose replicas are to vote.
    placed: Vec<DriveId>,
}

impl Plan<'_> {
    fn next(&self) -> Option<Step> {
        self.remove_lost().or_else(|| self.promote()).or_else(|| self.add()).or_else(|| self.trim())
    }

    fn is_placed(&self, id: ReplicaId) -> bool {
        self.placed.contains(&id.drive)
    }

    /// Learners that are to vote one day.
    fn coming(&self) -> impl Iterator<Item = ReplicaId> {
        self.now
            .learners
            .iter()
            .copied()
            .filter(|id| !self.now.lost.contains(id) && self.is_placed(*id))
    }

    /// Voters that are not to vote. Those that are down come first: the others may be needed for the majority.
    fn leaving(&self) -> Vec<ReplicaId> {
        let mut leaving: Vec<_> =
            self.now.voters.iter().copied().filter(|id| !self.is_placed(*id)).collect();
        leaving.sort_by_key(|id| self.now.up.contains(id));
        leaving
    }

    fn remove_lost(&self) -> Option<Step> {
        for id in self.now.lost.iter().copied() {
            if self.now.learners.contains(&id) {
                return Some(Step::Forget(id));
            }
            if self.now.voters.contains(&id) && self.now.can_lead(&self.now.without(id)) {
                return self.vote_without(id, None);
            }
        }
        None
    }

    /// These voters without `id`, and with another one instead; the leader is relieved before it goes. Where nobody else can
    /// lead, the other one comes first.
    fn vote_without(&self, id: ReplicaId, instead: Option<ReplicaId>) -> Option<Step> {
        let mut voters = self.now.without(id);
        if self.now.leader == Some(id) {
            if voters.iter().any(|id| self.now.up.contains(id) && !self.now.lost.contains(id)) {
                return Some(Step::Relieve(id));
            }
            voters.insert(instead?);
            voters.insert(id);
            return self.now.can_lead(&voters).then_some(Step::SetVoters(voters));
        }
        voters.extend(instead);
        self.now.can_lead(&voters).then_some(Step::SetVoters(voters))
    }

    /// A learner that has caught up votes: in place of one whose drive leaves, or beside the others.
    fn promote(&self) -> Option<Step> {
        let is_ready = |id: &ReplicaId| self.now.caught_up.contains(id) && self.now.up.contains(id);
        let ready: Vec<ReplicaId> = self.coming().filter(is_ready).collect();
        let first = *ready.first()?;
        if let Some(&leaving) = self.leaving().first() {
            return self.vote_without(leaving, Some(first));
        }
        if self.now.voters.len() >= self.now.target() {
            return None;
        }
        let newcomers = ready.get(..self.promotions_at_once())?;
        if self.are_on_one_other_node(newcomers) && !self.now.voters.is_subset(&self.now.up) {
            return None;
        }
        let mut voters = self.now.voters.clone();
        voters.extend(newcomers);
        Some(Step::SetVoters(voters))
    }

    /// An even number of voters survives no loss that one fewer does not, and fails in more. The newcomer's machine may be
    /// about to stop, with the consent of `ok-to-stop`. So one becomes three in one step, and three become five. A learner
    /// is promoted alone only if no second can come, and all voters are up.
    fn promotions_at_once(&self) -> usize {
        let voters = self.now.voters.len();
        let skips_even = !voters.is_multiple_of(2) && voters + 2 <= self.now.target();
        let can_second_come = voters + 2 <= self.placed.len();
        let are_all_up = self.now.voters.is_subset(&self.now.up);
        if skips_even && (can_second_come || !are_all_up) { 2 } else { 1 }
    }

    /// Whether two newcomers would stop together, and without the leader.
    fn are_on_one_other_node(&self, newcomers: &[ReplicaId]) -> bool {
        let node = |id: ReplicaId| self.now.site(id).map(|site| site.node);
        let [first, second] = newcomers else { return false };
        node(*first) == node(*second) && node(*first) != self.now.leader.and_then(node)
    }

    /// As many follow as voters are missing.
    fn add(&self) -> Option<Step> {
        let staying = self.now.voters.iter().filter(|id| self.is_placed(**id)).count();
        if staying + self.coming().count() >= self.now.target() {
            return None;
        }
        let is_member =
            |id: ReplicaId| self.now.voters.contains(&id) || self.now.learners.contains(&id);
        let has_member = |drive: DriveId| {
            self.now.voters.iter().chain(&self.now.learners).any(|id| id.drive == drive)
        };
        for drive in &self.placed {
            match self.now.open.get(drive) {
                Some(id)
                    if !is_member(*id) && !self.now.lost.contains(id) && !has_member(*drive) =>
                {
                    return Some(Step::Add(*id));
                }
                None if self.now.empty.contains(drive) && !has_member(*drive) => {
                    return Some(Step::Make(*drive));
                }
                _ => {}
            }
        }
        None
    }

    /// Who is too many goes: learners that nobody waits for, and voters that are not among those wanted.
    fn trim(&self) -> Option<Step> {
        if let Some(id) = self.now.learners.iter().copied().find(|id| !self.is_placed(*id)) {
            return Some(Step::Forget(id));
        }
        let staying = self.now.voters.iter().filter(|id| self.is_placed(**id)).count();
        let leaving = self.leaving();
        // One that leaves is waited for as long as somebody may take its place.
        let is_gone = |id: &ReplicaId| {
            let fills_a_gap = staying < self.now.target() && self.now.site(*id).is_some();
            let is_needed = staying == 0 || fills_a_gap || self.coming().next().is_some();
            !is_needed && !self.now.away.contains(&id.drive)
        };
        if let Some(id) = leaving.iter().copied().find(is_gone) {
            return self.vote_without(id, None);
        }
        if leaving.is_empty() && self.now.voters.len() >= self.now.target() {
            return self.now.learners.iter().copied().next().map(Step::Forget);
        }
        None
    }
}

#[cfg(test)]
mod tests {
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
            assert_eq!(world.voting_drives(), [1, 2, 3, offline], "without {removed}");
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
        let mut spared =
            World { picture: world.picture.clone(), incarnations: 1, steps: Vec::new() };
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
}
