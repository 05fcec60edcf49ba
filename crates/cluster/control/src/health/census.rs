//! This process's knowledge of where the shards lie, and the rules for when it must count them again.
//!
//! A pass over the blob records (`census_worker`) covers every commit up to the revision at which it began. Each
//! running process reports its later commits (`objects::RecentShards`). A machine that falls silent or restarts takes
//! that report with it, so nothing may be lost until a pass has begun after that and ended.
//!
//! Gateways come and go too often for that. Their last reports are kept, and their writes since then lie where the forecast
//! puts new blobs, or have a repair task. So the figures hold until a paced pass, unless a drive is missing meanwhile.
//!
//! The groups may name blobs that have moved or were deleted. So they only raise the suspicion that objects are
//! unreadable: a pass confirms it, and reports each such object as soon as it finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use objects::{ClassForecast, DriveOutage, RecentShards};
use placement::{DriveDomains, ShardGroup};
use types::{DriveId, NodeId, Revision};

use super::redundancy::{Exposure, RedundancyReport};

/// The cluster as one report sees it.
#[derive(Default)]
pub(super) struct ClusterView {
    pub(super) conditions: PassConditions,
    /// The drives of the outage, and those that are late, banned or unverified.
    pub(super) lost: BTreeSet<DriveId>,
    pub(super) unverified: BTreeSet<DriveId>,
    pub(super) forecast: Vec<ClassForecast>,
    pub(super) active_domains: [usize; 2],
    /// One for each process that answered; `None` from an older release. This and the next two leave out `gateways`.
    pub(super) recent: Vec<Option<RecentShards>>,
    pub(super) answering: BTreeSet<NodeId>,
    pub(super) silent: BTreeSet<NodeId>,
    /// The other nodes without drives or upkeep; `None` for one that did not answer.
    pub(super) gateways: BTreeMap<NodeId, Option<RecentShards>>,
    /// The number of repair tasks, including those of deleted objects.
    pub(super) tasks: u64,
    /// Their smallest margin.
    pub(super) margin: Option<u8>,
    pub(super) unrecoverable: u64,
}

/// The facts by which a pass judges blobs.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct PassConditions {
    pub(super) epoch: u64,
    /// Set after a restore, while the records may name places that their shards have left.
    pub(super) is_adopting: bool,
    pub(super) domains: DriveDomains,
    pub(super) outage: DriveOutage,
}

/// The result of a pass.
#[derive(Default)]
pub(super) struct PassResult {
    pub(super) number: u64,
    pub(super) conditions: PassConditions,
    pub(super) revision: Revision,
    pub(super) groups: Vec<ShardGroup>,
    /// Blobs that wait for repair or lack a shard.
    pub(super) lacking: u64,
    pub(super) unreadable_objects: u64,
    pub(super) exposure: [Exposure; 2],
}

/// See the module. Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct CensusState {
    /// Those of the last report.
    conditions: PassConditions,
    is_suspected: bool,
    /// For each other machine that is silent, the number of the first pass that covers all its commits.
    peers: BTreeMap<NodeId, Option<u64>>,
    gateways: GatewayWrites,
    /// The number of the next pass.
    next: u64,
    /// Set from the request of a pass to its end.
    pub(super) is_running: bool,
    /// Unreadable objects that the running pass has found.
    pub(super) found: u64,
    last: Option<PassResult>,
    ended: Duration,
    /// The durations of the last two passes.
    took: [Duration; 2],
}

/// What the gateways have written, also those that are gone. Its size does not grow with their number of starts.
#[derive(Default)]
struct GatewayWrites {
    /// The sum of all their reports.
    reported: RecentShards,
    /// The start of each one that answered last time.
    starts: BTreeMap<NodeId, Option<Revision>>,
    /// The number of the first pass that covers what they may not have reported.
    first_pass: u64,
    /// The same, for such writes while a drive was missing.
    first_pass_after_outage: u64,
}

impl CensusState {
    /// Evaluates the census against `view`, and says whether a pass is due.
    pub(super) fn judge(&mut self, view: &ClusterView, now: Duration) -> (RedundancyReport, bool) {
        self.observe(view);
        let PassConditions { epoch, is_adopting, domains, outage } = &view.conditions;
        let processes = view.recent.iter().chain(view.gateways.values()).flatten();
        let mut report = RedundancyReport {
            under_way: processes.flat_map(RecentShards::under_way).collect(),
            domains: domains.clone(),
            lost: view.lost.clone(),
            unverified: view.unverified.clone(),
            forecast: view.forecast.clone(),
            active_domains: view.active_domains,
            under_replicated: view.tasks,
            unrecoverable: view.unrecoverable,
            unreadable_objects: self.found.max(view.unrecoverable),
            is_uncounted: true,
            ..RedundancyReport::default()
        };
        let Some(last) = &self.last else { return (report, true) };
        let gateways = &self.gateways;
        let has_unreported = gateways.first_pass > last.number;
        let is_later = |at: fn(&RecentShards) -> Revision| {
            has_unreported
                || at(&gateways.reported) > last.revision
                || view.recent.iter().any(|it| it.as_ref().is_none_or(|it| at(it) > last.revision))
        };
        let recent = || view.recent.iter().flatten();
        let margin = view.margin.filter(|_| is_later(|recent| recent.damaged));
        report.groups.clone_from(&last.groups);
        report.groups.extend(recent().flat_map(|recent| recent.after(last.revision)));
        report.groups.extend(gateways.reported.after(last.revision));
        report.groups.extend(margin.map(|margin| domains.anywhere(margin.into())));
        report.under_replicated = last.lacking.max(margin.map_or(0, |_| view.tasks.max(1)));
        report.unrecoverable = view.unrecoverable.min(report.under_replicated);
        report.exposure = last.exposure;

        let gone = &outage.away | &outage.refilling;
        let is_short = |group: &ShardGroup| domains.spare(group, &gone).is_none();
        let still_unreadable = match last.groups.iter().any(is_short) {
            true => last.unreadable_objects,
            false => 0,
        };
        report.unreadable_objects = match still_unreadable.max(self.found) {
            0 => report.unrecoverable,
            counted => counted,
        };
        self.is_suspected = report.groups.iter().any(is_short);
        report.is_uncounted = last.conditions.epoch != *epoch
            || last.conditions.is_adopting != *is_adopting
            || recent().any(|recent| recent.since > last.revision)
            || self.peers.values().flatten().any(|first| *first > last.number)
            || gateways.first_pass_after_outage > last.number
            || (self.is_suspected && last.conditions.outage != *outage);

        let has_silent = !view.silent.is_empty() || view.gateways.values().any(Option::is_none);
        let is_changed = is_later(|recent| recent.changed) || has_silent;
        let may_improve = is_changed && (self.is_suspected || report.can_improve());
        let rest = self.rest(may_improve || has_unreported);
        let is_due = report.is_uncounted || now >= self.ended + rest;
        report.is_uncounted |= *is_adopting;
        (report, is_due)
    }

    fn observe(&mut self, view: &ClusterView) {
        if self.conditions != view.conditions {
            (self.conditions, self.found) = (view.conditions.clone(), 0);
        }
        for node in view.answering.union(&view.silent) {
            self.peers.entry(*node).or_default();
        }
        for (node, first) in &mut self.peers {
            *first = (!view.answering.contains(node)).then_some(first.unwrap_or(self.next));
        }
        self.observe_gateways(view);
    }

    fn observe_gateways(&mut self, view: &ClusterView) {
        let gateways = &mut self.gateways;
        let mut starts = BTreeMap::new();
        for (node, recent) in &view.gateways {
            starts.insert(*node, recent.as_ref().map(|recent| recent.since));
            if let Some(recent) = recent {
                gateways.reported.merge(recent);
            }
        }
        // A new one counts too, because an earlier process of its node may have ended unseen.
        if starts != gateways.starts {
            gateways.starts = starts;
            gateways.first_pass = self.next;
        }
        let DriveOutage { away, refilling } = &view.conditions.outage;
        if !away.is_empty() || !refilling.is_empty() {
            gateways.first_pass_after_outage = gateways.first_pass;
        }
    }

    /// The pause after a pass. While another pass would tell more, a large store spends 2 % of its time on passes.
    fn rest(&self, would_tell_more: bool) -> Duration {
        // One slow pass may have waited for an election; two show a large store.
        let took = self.took[0].min(self.took[1]);
        match would_tell_more {
            true => Duration::from_secs(1) + took * (took.as_secs() * 5).clamp(4, 50) as u32,
            false => Duration::from_secs(60) + took * 1000,
        }
    }

    /// Whether objects may be unreadable, so that a pass must not wait for clients.
    pub(super) fn is_urgent(&self) -> bool {
        self.is_suspected || self.found > 0
    }

    /// Starts a pass. The caller then reads the revision.
    pub(super) fn begin(&mut self) -> PassResult {
        let number = self.next;
        (self.next, self.is_running) = (number + 1, true);
        PassResult { number, conditions: self.conditions.clone(), ..PassResult::default() }
    }

    /// Notes the progress of a pass. Returns `false` if its result would be useless, so that it must begin again.
    pub(super) fn advance(&mut self, pass: &PassResult) -> bool {
        if pass.conditions == self.conditions {
            self.found = pass.unreadable_objects;
            return true;
        }
        pass.conditions.epoch == self.conditions.epoch && !self.is_suspected
    }

    pub(super) fn end(&mut self, pass: PassResult, began: Duration, now: Duration) {
        (self.last, self.is_running, self.found) = (Some(pass), false, 0);
        (self.ended, self.took) = (now, [self.took[1], now.saturating_sub(began)]);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{drives, layout};
    use super::*;

    const NOW: Duration = Duration::ZERO;

    /// Three machines of one drive, and a census of 2+1 blobs at revision 10.
    fn counted() -> (CensusState, ClusterView) {
        let mut view = ClusterView { answering: [NodeId::new(2)].into(), ..ClusterView::default() };
        view.conditions.domains = DriveDomains::of(&layout(3, 1));
        let mut state = CensusState::default();
        assert!(is_counting(&mut state, &view));
        let pass = state.begin();
        finish(&mut state, pass);
        assert!(!is_counting(&mut state, &view));
        (state, view)
    }

    fn finish(state: &mut CensusState, pass: PassResult) {
        let groups = vec![pass.conditions.domains.group(2, drives(1..=3))];
        state.end(PassResult { groups, revision: Revision(10), ..pass }, NOW, NOW);
    }

    fn is_counting(state: &mut CensusState, view: &ClusterView) -> bool {
        let (report, is_due) = state.judge(view, NOW);
        assert_eq!(report.is_uncounted, is_due);
        is_due
    }

    #[test]
    fn only_a_pass_that_began_after_a_machine_fell_silent_covers_its_writes() {
        let (mut state, mut view) = counted();
        let early = state.begin();
        view.answering.clear();
        assert!(is_counting(&mut state, &view));
        finish(&mut state, early);
        assert!(is_counting(&mut state, &view));
        let late = state.begin();
        finish(&mut state, late);
        assert!(!is_counting(&mut state, &view));
    }

    #[test]
    fn a_restarted_machine_or_a_new_layout_needs_a_pass() {
        let (mut state, mut view) = counted();
        for (since, expected) in [(11, true), (10, false)] {
            let mut recent = RecentShards::default();
            recent.since = Revision(since);
            view.recent = vec![Some(recent)];
            assert_eq!(is_counting(&mut state, &view), expected);
        }
        view.conditions.epoch += 1;
        assert!(is_counting(&mut state, &view));
    }

    fn gateway(since: u64, damaged: u64) -> BTreeMap<NodeId, Option<RecentShards>> {
        let mut recent = RecentShards::default();
        recent.since = Revision(since);
        recent.damaged = Revision(damaged);
        [(NodeId::new(9), Some(recent))].into()
    }

    #[test]
    fn the_figures_hold_while_a_gateway_comes_and_goes_and_a_paced_pass_follows() {
        let (mut state, mut view) = counted();
        let silent = BTreeMap::from([(NodeId::new(9), None)]);
        for gateways in [silent.clone(), gateway(11, 0), gateway(12, 0), silent, BTreeMap::new()] {
            view.gateways = gateways;
            assert!(!is_counting(&mut state, &view));
            assert_eq!(state.judge(&view, NOW).0.tolerance().drives, 1);
        }
        let soon = NOW + Duration::from_secs(2);
        assert!(state.judge(&view, soon).1);
        let pass = state.begin();
        finish(&mut state, pass);
        assert!(!state.judge(&view, soon).1);
    }

    #[test]
    fn the_repair_tasks_of_a_gateway_count_after_it_has_gone() {
        for reported in [0, 11] {
            let (mut state, mut view) = counted();
            view.gateways = gateway(5, reported);
            assert!(!is_counting(&mut state, &view));
            view.gateways.clear();
            view.margin = Some(0);
            let (report, _) = state.judge(&view, NOW);
            assert_eq!((report.under_replicated, report.tolerance().drives), (1, 0));
        }
    }

    #[test]
    fn a_write_that_has_lost_a_shard_counts_while_it_is_under_way() {
        let spread = r#"{"needed":2,"shards":2,"per_machine":1,"per_zone":1}"#;
        let on = serde_json::to_string(&drives(1..=2)).expect("is JSON");
        let text = format!(
            r#"{{"since":0,"changed":0,"damaged":0,"placed":[],"under_way":[[{spread},{on}]]}}"#
        );
        let writing: RecentShards = serde_json::from_str(&text).expect("is a report");
        let (mut state, mut view) = counted();
        let mut tolerated = |view: &ClusterView| state.judge(view, NOW).0.tolerance().drives;
        view.recent = vec![Some(writing.clone())];
        assert_eq!(tolerated(&view), 0);
        view.recent.clear();
        view.gateways = [(NodeId::new(9), Some(writing))].into();
        assert_eq!(tolerated(&view), 0);
        view.gateways = gateway(0, 0);
        assert_eq!(tolerated(&view), 1);
    }

    #[test]
    fn a_gateway_that_goes_while_a_drive_is_away_needs_a_pass() {
        let (mut state, mut view) = counted();
        view.gateways = gateway(5, 0);
        view.conditions.outage.away = drives(1..=1);
        state.judge(&view, NOW);
        let early = state.begin();
        finish(&mut state, early);
        assert!(!is_counting(&mut state, &view));
        view.gateways.clear();
        assert!(is_counting(&mut state, &view));
        view.conditions.outage = DriveOutage::default();
        assert!(is_counting(&mut state, &view));
        let late = state.begin();
        finish(&mut state, late);
        assert!(!is_counting(&mut state, &view));
    }

    #[test]
    fn nothing_may_be_lost_until_a_pass_follows_the_search_after_a_restore() {
        let (mut state, mut view) = counted();
        view.conditions.is_adopting = true;
        assert!(is_counting(&mut state, &view));
        let during = state.begin();
        finish(&mut state, during);
        let (report, is_due) = state.judge(&view, NOW);
        assert!(report.is_uncounted && !is_due);
        view.conditions.is_adopting = false;
        assert!(is_counting(&mut state, &view));
    }

    #[test]
    fn objects_are_unreadable_from_the_first_finding_until_their_drives_return() {
        let (mut state, mut view) = counted();
        let outdated = state.begin();
        view.conditions.outage.away = drives(1..=2);
        assert!(is_counting(&mut state, &view) && !state.advance(&outdated));
        assert_eq!(state.judge(&view, NOW).0.unreadable_objects, 0, "they may have moved");
        let pass = PassResult { unreadable_objects: 7, ..state.begin() };
        assert!(state.advance(&pass));
        assert_eq!(state.judge(&view, NOW).0.unreadable_objects, 7);
        finish(&mut state, pass);
        assert_eq!(state.judge(&view, NOW).0.unreadable_objects, 7);
        view.conditions.outage.away = drives(1..=1);
        assert_eq!(state.judge(&view, NOW).0.unreadable_objects, 0);
    }

    #[test]
    fn repair_tasks_count_until_a_pass_has_seen_that_their_blobs_are_deleted() {
        let (mut state, mut view) = counted();
        (view.tasks, view.margin) = (5, Some(0));
        for (filed, expected) in [(11, (5, 0)), (10, (0, 1))] {
            let mut recent = RecentShards::default();
            recent.damaged = Revision(filed);
            view.recent = vec![Some(recent)];
            let (report, _) = state.judge(&view, NOW);
            assert_eq!((report.under_replicated, report.tolerance().drives), expected);
        }
    }
}
