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
//! when its drive has left the layout, it has lost acknowledged data, or the other voters are as many as there are to be.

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
    /// for a gap. Fewer voters would bear no more losses, and others than these.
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
            let may_stay = self.now.site(*id).is_some() || self.now.away.contains(&id.drive);
            let fills_a_gap = staying < self.now.target() && may_stay;
            staying > 0 && !fills_a_gap && self.coming().next().is_none()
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
mod tests;
