//! Two sites under kills, a cut line, late answers, restores and operators' orders at any step.
//!
//! The judge is a ledger of writes that knows nothing of epochs, copies or serials.

use std::collections::BTreeSet;
use std::time::Duration;

use runtime::{Entropy, SimEntropy};

use super::*;
use crate::report::{LossReport, PartReport};
use crate::serials::CallSerials;

/// Each write is named by the moment at which it was acknowledged.
type Writes = BTreeSet<u64>;

/// The things that survive a kill, and that a backup has.
#[derive(Clone, Debug)]
struct Disks {
    standing: SiteStanding,
    /// Rises with each change of the standing.
    revision: u64,
    mode: PartMode,
    writes: Writes,
    report: LossReport,
    reported_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Act {
    Work,
    SwitchOver,
    Promote,
    Rejoin,
}

/// A step of a leader or an order, between its read and its commit.
struct Attempt {
    act: Act,
    own: SiteStanding,
    revision: u64,
    facts: LeaderFacts,
    complete_at: Option<u64>,
    asked_at: u64,
    /// Set once the question has arrived or is lost.
    answer: Option<Option<(SiteStanding, LossReport)>>,
}

struct ModelSite {
    disks: Disks,
    backups: Vec<Disks>,
    attempts: Vec<Attempt>,
    sends: Option<CallTerms>,
    /// Whether the standby has shown this process that it has no later serial.
    is_confirmed: bool,
    complete_at: Option<u64>,
    /// The moment at which the leader first saw this revision frozen.
    frozen: Option<(u64, u64)>,
}

/// A part's call: the primary's whole state at a moment.
#[derive(Clone)]
struct PartCall {
    from: usize,
    terms: CallTerms,
    serials: CallSerials,
    sent_at: u64,
    writes: Writes,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    switchovers: u64,
    given_up: u64,
    promotions: u64,
    rejoins: u64,
    refusals: u64,
    rollbacks: u64,
    stated_losses: u64,
}

struct World {
    random: SimEntropy,
    now: u64,
    sites: [ModelSite; 2],
    calls: Vec<PartCall>,
    /// The newest call that each site has applied: a real part orders calls in the same way.
    applied_at: [u64; 2],
    is_cut: bool,
    /// Set after a promotion without an answer, or a restore, until the sites have agreed again.
    may_have_two_writers: bool,
    /// Writes may be lost from here on, because an operator or a restore has given them up.
    has_given_up_writes: bool,
    /// Set for a site that went back, until an operator chooses between the two.
    went_back: [bool; 2],
    /// Every write that was acknowledged, with its site.
    ledger: Vec<(usize, u64)>,
    tally: Tally,
}

fn blank(copy: u64) -> LossReport {
    LossReport::blank("pair", copy, ["all"].into_iter())
}

impl ModelSite {
    fn new(standing: SiteStanding) -> Self {
        let disks = Disks {
            report: blank(standing.copy),
            standing,
            revision: 0,
            mode: PartMode::Frozen,
            writes: Writes::new(),
            reported_at: 0,
        };
        let attempts = Vec::new();
        Self {
            disks,
            backups: Vec::new(),
            attempts,
            sends: None,
            is_confirmed: false,
            complete_at: None,
            frozen: None,
        }
    }

    fn kill(&mut self) {
        self.attempts.clear();
        self.sends = None;
        self.is_confirmed = false;
        self.complete_at = None;
        self.frozen = None;
    }

    fn report(&self, now: u64) -> LossReport {
        let Disks { report, standing, reported_at, .. } = &self.disks;
        if report.copy != standing.copy {
            return blank(standing.copy);
        }
        report.clone().aged(Duration::from_millis(now - reported_at))
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let primary = SiteStanding::founder(0, 60);
        let standby = SiteStanding::newcomer(0, &primary);
        Self {
            random: SimEntropy::new(seed),
            now: 0,
            sites: [primary, standby].map(ModelSite::new),
            calls: Vec::new(),
            applied_at: [0; 2],
            is_cut: false,
            may_have_two_writers: false,
            has_given_up_writes: false,
            went_back: [false; 2],
            ledger: Vec::new(),
            tally: Tally::default(),
        }
    }

    fn below(&self, bound: usize) -> usize {
        (self.random.nonzero_u64() % bound as u64) as usize
    }

    fn standing(&self, at: usize) -> &SiteStanding {
        &self.sites[at].disks.standing
    }

    fn write(&mut self, at: usize) {
        if self.sites[at].disks.mode == PartMode::Leading {
            self.sites[at].disks.writes.insert(self.now);
            self.ledger.push((at, self.now));
        }
    }

    /// A kill may fall between the modes and the record of them.
    fn settle(&mut self, at: usize, is_recorded: bool) {
        let disks = &mut self.sites[at].disks;
        let Some(mode) = disks.standing.mode().filter(|_| !disks.standing.state.is_settled) else {
            return;
        };
        disks.mode = mode;
        if is_recorded {
            disks.standing = disks.standing.settled().unwrap();
            disks.revision += 1;
        }
    }

    fn begin(&mut self, at: usize, act: Act, is_overdue: bool) {
        let site = &mut self.sites[at];
        let Disks { standing: own, revision, .. } = site.disks.clone();
        if site.sends != Some(own.terms()) || !own.leads() {
            site.sends = None;
            site.is_confirmed = false;
            site.complete_at = None;
        }
        let is_frozen = own.role == SiteRole::HandingOver && own.state.is_settled;
        let known = site.frozen.filter(|(known, _)| *known == revision);
        site.frozen = known.or(is_frozen.then_some((revision, self.now)));
        let complete_at = site.complete_at;
        let is_drained = site.frozen.zip(complete_at).is_some_and(|((_, at), it)| it > at);
        let facts = LeaderFacts { is_drained, is_overdue };
        let asked_at = self.now;
        site.attempts.push(Attempt {
            act,
            own,
            revision,
            facts,
            complete_at,
            asked_at,
            answer: None,
        });
    }

    /// Moves one attempt on: its question arrives, or it ends with the answer.
    fn resume(&mut self, at: usize, index: usize, is_lost: bool) {
        let mut attempt = self.sites[at].attempts.remove(index);
        let Some(answer) = attempt.answer.take() else {
            let other = &self.sites[1 - at];
            let answer = (other.disks.standing.clone(), other.report(self.now));
            attempt.answer = Some((!is_lost && !self.is_cut).then_some(answer));
            return self.sites[at].attempts.push(attempt);
        };
        if attempt.revision != self.sites[at].disks.revision {
            return;
        }
        let serials = self.standing(at).serials;
        attempt.own.serials.sent = serials.sent;
        let other = answer.as_ref().map(|(other, _)| other);
        let own = &attempt.own;
        let next = match attempt.act {
            Act::Work => {
                self.observe(at, &attempt, answer.clone());
                own.decide(other, attempt.facts)
            }
            Act::SwitchOver => other.and_then(|other| own.hand_over(other, 1).ok()),
            Act::Promote => own.promote(other).ok(),
            Act::Rejoin => other.and_then(|other| own.rejoin(other).ok()),
        };
        if let Some(mut next) = next {
            next.serials = if next.copy == own.copy { serials } else { Serials::default() };
            self.judge_change(at, &attempt, other, &next);
            self.sites[at].disks.standing = next;
            self.sites[at].disks.revision += 1;
        }
    }

    fn observe(
        &mut self,
        at: usize,
        attempt: &Attempt,
        answer: Option<(SiteStanding, LossReport)>,
    ) {
        let Some((other, theirs)) = answer else { return };
        let site = &mut self.sites[at];
        let mut report = site.report(self.now);
        let loss_ms = attempt.complete_at.map(|complete_at| self.now - complete_at);
        report.absorb(PartReport { name: "all".to_owned(), loss_ms, ..PartReport::default() });
        let duration = Duration::from_millis(self.now - attempt.asked_at);
        report.note_answer(&attempt.own, &other, theirs.aged(duration));
        site.disks.report = report;
        site.disks.reported_at = self.now;
        site.sends = attempt.own.may_send_to(&other).then_some(attempt.own.terms());
        site.complete_at = site.complete_at.filter(|_| site.sends.is_some());
    }

    fn judge_change(
        &mut self,
        at: usize,
        attempt: &Attempt,
        other: Option<&SiteStanding>,
        next: &SiteStanding,
    ) {
        match (attempt.act, attempt.own.role, next.role) {
            (Act::Promote, ..) => {
                let is_primary = other.is_some_and(|other| other.role == SiteRole::Primary);
                assert!(!is_primary || attempt.own.state.refuses_primary, "the primary answers");
                self.tally.promotions += 1;
                self.has_given_up_writes = true;
                self.may_have_two_writers |= other.is_none();
            }
            (Act::Rejoin, ..) => {
                self.tally.rejoins += 1;
                self.went_back[1 - at] = false;
            }
            (_, SiteRole::HandingOver, SiteRole::Primary) => self.tally.given_up += 1,
            (_, SiteRole::Standby, SiteRole::TakingOver) => {
                self.tally.switchovers += 1;
                let [own, other] = [at, 1 - at].map(|at| &self.sites[at].disks);
                let has_all = own.writes == other.writes;
                assert!(
                    has_all || other.standing.role != SiteRole::Standby || self.went_back[1 - at]
                );
            }
            _ => {}
        }
        self.tally.refusals += u64::from(next.state.refuses_primary);
    }

    fn send(&mut self, from: usize) {
        let own = self.standing(from);
        let confirms = !self.is_cut && !own.lacks_serial_known_to(self.standing(1 - from));
        let Some(terms) = self.sites[from].sends.filter(|it| it.copy == own.copy) else { return };
        let site = &mut self.sites[from];
        site.is_confirmed |= confirms;
        if site.is_confirmed {
            site.disks.standing.serials.sent += 1;
            let Serials { sent, received, .. } = site.disks.standing.serials;
            let serials = CallSerials { serial: sent, oldest_open: 0, received };
            let writes = site.disks.writes.clone();
            self.calls.push(PartCall { from, terms, serials, sent_at: self.now, writes });
        }
    }

    fn deliver(&mut self, call: PartCall, is_answered: bool) {
        let PartCall { from, terms, serials, sent_at, writes } = call;
        let to = 1 - from;
        let disks = &mut self.sites[to].disks;
        let is_admitted = disks.standing.admits(terms) && disks.standing.serials.admit(serials);
        if self.is_cut || !is_admitted || sent_at < self.applied_at[to] {
            return;
        }
        assert_eq!(disks.mode, PartMode::Following);
        let prunes = !disks.writes.is_subset(&writes);
        assert!(
            !prunes || !self.went_back[from] || self.went_back[to],
            "a restored primary pruned"
        );
        assert!(!prunes || self.has_given_up_writes, "the standby lost a write");
        disks.writes = writes;
        let stored = &mut disks.standing.serials;
        *stored = stored.merged(Serials::receiving(serials));
        stored.sent += 1;
        let reply_serial = stored.sent;
        self.applied_at[to] = sent_at;
        // The sites are equal again.
        self.went_back = [false; 2];
        let sender = &mut self.sites[from];
        if is_answered && sender.sends == Some(terms) && sender.disks.standing.copy == terms.copy {
            sender.disks.standing.serials.received = reply_serial;
            sender.complete_at = Some(sent_at);
        }
    }

    /// A restore changes the history. A rollback of the disks does not, and may be of any length.
    fn go_back(&mut self, at: usize, is_restore: bool) {
        let count = self.sites[at].backups.len();
        if count == 0 {
            return;
        }
        let mut disks = self.sites[at].backups[self.below(count)].clone();
        // If both go back unmarked, no site is left that could notice.
        if !is_restore && self.has_given_up_writes {
            return;
        }
        if is_restore {
            disks.standing.history = self.now;
        } else {
            self.tally.rollbacks += 1;
            // No connection outlasts the restart.
            self.calls.clear();
        }
        disks.revision = self.sites[at].disks.revision + 1;
        self.sites[at].disks = disks;
        self.sites[at].kill();
        self.went_back[at] = true;
        self.has_given_up_writes = true;
        self.may_have_two_writers = true;
        // Calls of the lost history were made by a site that had not gone back.
        self.calls.retain(|call| call.from != at);
    }

    fn step(&mut self, has_disasters: bool) {
        self.now += 1;
        let at = self.below(2);
        let is_unlucky = self.below(8) == 0;
        let attempts = self.sites[at].attempts.len();
        match self.below(1000) {
            0..100 => self.write(at),
            100..200 => self.settle(at, !is_unlucky),
            200..340 if attempts < 3 => self.begin(at, Act::Work, is_unlucky),
            200..720 if attempts > 0 => self.resume(at, self.below(attempts), is_unlucky),
            720..810 => self.send(at),
            810..920 if !self.calls.is_empty() => {
                let index = self.below(self.calls.len());
                let call =
                    if is_unlucky { self.calls[index].clone() } else { self.calls.remove(index) };
                self.deliver(call, self.below(8) != 0);
            }
            920..945 => self.begin(at, Act::SwitchOver, false),
            945..960 => self.begin(at, Act::Rejoin, false),
            960..968 if has_disasters => self.begin(at, Act::Promote, false),
            968..976 => self.sites[at].kill(),
            976..988 => self.is_cut = is_unlucky,
            988..996 => {
                let disks = self.sites[at].disks.clone();
                self.sites[at].backups.push(disks);
            }
            996..1000 if has_disasters => self.go_back(at, self.below(2) == 0),
            _ => {}
        }
        self.judge();
    }

    fn judge(&mut self) {
        let leading = self.sites.iter().filter(|it| it.disks.mode == PartMode::Leading).count();
        assert!(leading <= 1 || self.may_have_two_writers, "two writers");
        if let Some(primary) = self.primary_in_step() {
            self.may_have_two_writers = false;
            self.judge_loss(primary);
        }
        if !self.has_given_up_writes {
            for site in self.sites.iter().filter(|it| it.disks.mode == PartMode::Leading) {
                assert_eq!(site.disks.writes.len(), self.ledger.len(), "the writer lacks a write");
            }
        }
    }

    fn primary_in_step(&self) -> Option<usize> {
        let has_gap = self.standing(0).has_gap_with(self.standing(1));
        (0..2).find(|at| self.standing(*at).may_send_to(self.standing(1 - at)) && !has_gap)
    }

    /// Each write of the primary that is older than a stated loss is at the standby.
    fn judge_loss(&mut self, primary: usize) {
        let [source, copy] = [primary, 1 - primary].map(|at| &self.sites[at].disks.writes);
        let Some(oldest_lacking) = source.difference(copy).next() else { return };
        for loss_ms in self.sites.iter().filter_map(|site| site.report(self.now).loss_ms()) {
            self.tally.stated_losses += 1;
            assert!(loss_ms >= self.now - oldest_lacking, "the stated loss is too small");
        }
    }

    fn run_whole(&mut self, at: usize, act: Act) {
        self.now += 1;
        self.begin(at, act, false);
        self.resume(at, 0, false);
        self.resume(at, 0, false);
        self.judge();
    }

    /// With a healthy line and an operator who follows the advice, the sites agree again.
    fn heal(&mut self, needs_operator: bool) {
        self.is_cut = false;
        self.calls.clear();
        self.sites.iter_mut().for_each(ModelSite::kill);
        for round in 0..60 {
            for at in 0..2 {
                self.settle(at, true);
                self.run_whole(at, Act::Work);
                self.now += 1;
                self.send(at);
                if let Some(call) = self.calls.pop() {
                    self.deliver(call, true);
                }
                if round % 10 == 9 && self.standing(at).role == SiteRole::HandingOver {
                    self.begin(at, Act::Work, true);
                    self.resume(at, 0, false);
                    self.resume(at, 0, false);
                }
            }
            if needs_operator && round % 10 == 5 {
                if !self.standing(0).leads() && !self.standing(1).leads() {
                    self.run_whole(self.below(2), Act::Promote);
                }
                (0..2).for_each(|at| self.run_whole(at, Act::Rejoin));
            }
        }
        let standings = [self.standing(0), self.standing(1)];
        let primary = self.primary_in_step().unwrap_or_else(|| panic!("stuck: {standings:#?}"));
        assert_eq!(self.standing(primary).role, SiteRole::Primary);
        assert_eq!(self.sites[0].disks.writes, self.sites[1].disks.writes);
    }
}

fn search(has_disasters: bool) -> Tally {
    let mut tally = Tally::default();
    for round in 0..soak::rounds(300, 5000) {
        let seed = soak::seed().wrapping_add(round);
        let mut world = World { tally, ..World::new(seed) };
        let run = runtime::catch_panic(|| {
            (0..1500).for_each(|_| world.step(has_disasters));
            world.heal(has_disasters);
        });
        if let Err(panicked) = run {
            let [first, second] = [0, 1].map(|at| world.standing(at));
            panic!("seed {seed}, step {}: {panicked}\n{first:?}\n{second:?}", world.now);
        }
        tally = world.tally;
    }
    tally
}

#[test]
fn switchovers_under_kills_and_a_bad_line_keep_one_writer_and_every_write() {
    let tally = search(false);
    assert!(tally.switchovers > 100 && tally.given_up > 100, "{tally:?}");
    assert!(tally.stated_losses > 1000 && tally.refusals == 0, "{tally:?}");
}

#[test]
fn promotions_and_restores_never_prune_a_standby_without_an_operator() {
    let tally = search(true);
    assert!(tally.promotions > 100 && tally.rejoins > 100 && tally.refusals > 100, "{tally:?}");
    assert!(tally.rollbacks > 30, "{tally:?}");
}
