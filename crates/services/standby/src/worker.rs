//! The worker `site`: on each site's leader, it asks the other site, commits the decisions of `roles`, and keeps the report.

use std::sync::Arc;
use std::time::Duration;

use kv::KvError;
use parking_lot::Mutex;
use runtime::{Backoff, Progress, Worker};
use tenancy::site::SiteRole;
use tokio::task::JoinSet;
use types::Revision;

use crate::examination::ExaminationEnd;
use crate::line::{ANSWER_WAIT, StandingAnswer, StandingQuestion};
use crate::part::{CopyExamination, Shortfall};
use crate::records::{self, PairReading};
use crate::report::{LossReport, PartReport, bounded_text};
use crate::roles::{LeaderFacts, SiteStanding};
use crate::senders::{LeaderTerm, PartSenders};
use crate::site::LocalSite;

const HEARTBEAT: Duration = Duration::from_secs(1);
/// The pauses while roles change. They grow, because a change can be stuck.
const CHANGE_PAUSES: Backoff = Backoff::new(Duration::from_millis(20), HEARTBEAT);
const UNPAIRED_PAUSE: Duration = Duration::from_secs(2);
/// The worker's tasks go on for this long after a step.
const TERM_AFTER_STEP: Duration = Duration::from_secs(4);
/// The parts get this long for their modes in one step, so that the worker still asks the other site.
const MODES_WAIT: Duration = Duration::from_secs(30);
/// The least time between two stored reports, and the longest in a site of several machines.
const REPORT_SPACING: Duration = Duration::from_secs(2);
/// A single machine has its report in memory, and needs the stored one only after a restart.
const REPORT_SPACING_ALONE: Duration = Duration::from_secs(60);
const EXPIRY_PAUSE: Duration = Duration::from_secs(1);
const EXPIRY_PAUSE_AFTER_ERROR: Duration = Duration::from_secs(30);
const EXAMINATION_WAIT: Duration = Duration::from_secs(5);
const LEFT_BEHIND_LIFE: Duration = Duration::from_secs(60);

/// Drives this site's role. One process of a site runs it.
pub struct SiteWorker {
    site: LocalSite,
    term: LeaderTerm,
    tenure: Option<LeaderTenure>,
}

/// The memory of one leader of a paired site. Nothing in it is needed after a kill.
struct LeaderTenure {
    site: LocalSite,
    term: LeaderTerm,
    has_set_modes: bool,
    mode_error: Option<String>,
    has_news: bool,
    pauses: Backoff,
    senders: Option<PartSenders>,
    handover: Option<HandoverTimes>,
    stored: Option<StoredReport>,
    unsent: Arc<Mutex<Option<UnsentCount>>>,
    _chores: JoinSet<()>,
}

/// The things that this site never sends, as counted in one role.
#[derive(Clone)]
struct UnsentCount {
    role: SiteRole,
    counted_at: Duration,
    found: Vec<Shortfall>,
    /// A standby examines its copy at the same time.
    own_copy: Option<CopyExamination>,
}

impl UnsentCount {
    /// A standby counts other things than a site in any other role.
    fn holds_in(&self, role: SiteRole) -> bool {
        (self.role == SiteRole::Standby) == (role == SiteRole::Standby)
    }
}

/// Readings of the monotonic clock during one switchover.
#[derive(Clone, Copy)]
struct HandoverTimes {
    /// That of `/site`, which tells one attempt from the next.
    revision: Revision,
    began_at: Duration,
    frozen_at: Option<Duration>,
}

struct StoredReport {
    report: LossReport,
    stored_at: Duration,
}

impl SiteWorker {
    /// The worker's name.
    pub const NAME: &'static str = "site";

    /// The worker of `site`.
    pub fn new(site: LocalSite) -> Self {
        Self { site, term: LeaderTerm::default(), tenure: None }
    }

    async fn lead(&mut self) -> Result<Progress, KvError> {
        let Some(pair) = self.site.read().await? else {
            self.tenure = None;
            return Ok(Progress::Idle(UNPAIRED_PAUSE));
        };
        let tenure = self.tenure.get_or_insert_with(|| LeaderTenure::new(&self.site, &self.term));
        tenure.step(&pair).await
    }
}

#[async_trait::async_trait]
impl Worker for SiteWorker {
    fn name(&self) -> &'static str {
        Self::NAME
    }

    fn about(&self) -> &'static str {
        "Agrees on roles with the other site of a pair, and sends the primary's changes."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if !self.term.lasts_at(self.site.monotonic()) {
            self.tenure = None;
        }
        self.term.extend_to(Duration::MAX);
        let outcome = self.lead().await;
        self.term.extend_to(self.site.monotonic() + TERM_AFTER_STEP);
        outcome.map_err(|error| error.to_string())
    }
}

impl LeaderTenure {
    fn new(site: &LocalSite, term: &LeaderTerm) -> Self {
        let unsent = Arc::<Mutex<_>>::default();
        let mut chores = JoinSet::new();
        chores.spawn(do_chores(site.clone(), term.clone(), unsent.clone()));
        Self {
            site: site.clone(),
            term: term.clone(),
            has_set_modes: false,
            mode_error: None,
            has_news: true,
            pauses: CHANGE_PAUSES,
            senders: None,
            handover: None,
            stored: None,
            unsent,
            _chores: chores,
        }
    }

    async fn step(&mut self, pair: &PairReading) -> Result<Progress, KvError> {
        self.senders.take_if(|senders| !senders.follow(pair));
        self.note_handover(pair);
        if self.set_modes(pair).await {
            return Ok(self.after_change());
        }
        // The answer must be newer than these, because it vouches that the standby still has what they claim.
        let mut facts = self.facts();
        let measured_at = self.site.monotonic();
        let sent = self.senders.as_ref().map(|it| it.reports(measured_at)).unwrap_or_default();
        let answer = self.ask(pair).await;
        let answered_at = self.site.monotonic();
        let pair = &self.site.after_question(pair).await?;
        let own = &pair.standing;
        facts.is_overdue = self.time_left(own).is_some_and(|left| left.is_zero());
        let other = answer.as_ref().ok().map(|answer| answer.standing.clone());
        let is_whole_now = self.report(pair, sent, measured_at, answer, answered_at).await?;
        self.has_news |= is_whole_now;
        if let Some(other) = &other {
            self.tend_senders(pair, other);
        }
        if let Some(next) = own.decide(other.as_ref(), facts) {
            if self.site.advance(pair, &next).await? {
                warn_of_setback(own, &next);
            }
            return Ok(self.after_change());
        }
        if own.role == SiteRole::HandingOver {
            self.pauses.reset();
        }
        if is_whole_now || own.is_changing() || other.is_some_and(|other| other.is_changing()) {
            return Ok(Progress::Idle(self.pauses.next_pause()));
        }
        self.pauses.reset();
        Ok(Progress::Idle(HEARTBEAT))
    }

    fn after_change(&mut self) -> Progress {
        self.has_news = true;
        self.pauses.reset();
        Progress::More
    }

    fn note_handover(&mut self, pair: &PairReading) {
        let now = self.site.monotonic();
        let revision = pair.site_revision;
        let known = self.handover.take().filter(|times| times.revision == revision);
        if pair.site.role == SiteRole::HandingOver {
            let mut times =
                known.unwrap_or(HandoverTimes { revision, began_at: now, frozen_at: None });
            times.frozen_at = times.frozen_at.or(pair.standing.state.is_settled.then_some(now));
            self.handover = Some(times);
        }
    }

    /// Sets the parts' modes where that is due, and once for each new leader. Returns whether the records have changed.
    async fn set_modes(&mut self, pair: &PairReading) -> bool {
        let state = &pair.standing.state;
        let is_due = !state.is_settled || !self.has_set_modes;
        let Some(mode) = pair.standing.mode().filter(|_| is_due) else {
            self.mode_error = None;
            return false;
        };
        let work = async {
            match state.is_settled {
                true => self.site.set_modes(mode, &pair.site).await.map(|()| false),
                false => self.site.settle(pair, mode).await.map(|_| true),
            }
        };
        let limit = self.time_left(&pair.standing).unwrap_or(MODES_WAIT);
        let outcome = runtime::timeout(&*self.site.config.runtime.clock, limit, work).await;
        let cause = match outcome {
            Some(Ok(has_changed)) => {
                self.has_set_modes = true;
                self.mode_error = None;
                return has_changed;
            }
            Some(Err(error)) => bounded_text(&error.message),
            None => "it takes long".to_owned(),
        };
        // Parts refuse a record that is no longer the stored one.
        let stored = self.site.read().await;
        if stored.is_ok_and(|stored| stored.is_none_or(|stored| stored.site != pair.site)) {
            return true;
        }
        if self.mode_error.is_none() {
            tracing::warn!(cause, "this site's role is not in force yet; it is tried again");
        }
        self.mode_error = Some(cause);
        false
    }

    /// The rest of a switchover's time limit.
    fn time_left(&self, own: &SiteStanding) -> Option<Duration> {
        let limit = Duration::from_millis(own.state.handover_limit_ms?);
        Some(limit.saturating_sub(self.site.since(self.handover?.began_at)))
    }

    fn facts(&self) -> LeaderFacts {
        let frozen = self.senders.as_ref().zip(self.handover.and_then(|times| times.frozen_at));
        let is_drained = frozen.is_some_and(|(senders, at)| senders.are_complete_after(at));
        LeaderFacts { is_drained, is_overdue: false }
    }

    async fn ask(&mut self, pair: &PairReading) -> Result<StandingAnswer, String> {
        let line = self.site.line(&pair.site).map_err(|error| error.to_string())?;
        let wait =
            self.time_left(&pair.standing).unwrap_or(ANSWER_WAIT).clamp(HEARTBEAT, ANSWER_WAIT);
        let answer = line.ask(StandingQuestion { has_news: self.has_news }, wait).await;
        self.has_news &= answer.is_err();
        answer.map_err(|error| error.to_string())
    }

    fn tend_senders(&mut self, pair: &PairReading, other: &SiteStanding) {
        if !pair.standing.may_send_to(other) {
            self.senders = None;
        } else if self.senders.is_none()
            && let Ok(line) = self.site.line(&pair.site)
        {
            self.senders = Some(PartSenders::start(&self.site, pair, line, &self.term));
        }
    }

    /// Returns whether the standby has yet to learn that its copy is whole.
    async fn report(
        &mut self,
        pair: &PairReading,
        sent: Vec<PartReport>,
        measured_at: Duration,
        answer: Result<StandingAnswer, String>,
        answered_at: Duration,
    ) -> Result<bool, KvError> {
        let mut report = self.site.report(pair).await?;
        let now = self.site.monotonic();
        let sent = LossReport { parts: sent, ..LossReport::default() };
        for mut part in sent.aged(now.saturating_sub(measured_at)).parts {
            part.loss_ms = part.loss_ms.filter(|_| answer.is_ok());
            report.absorb(part);
        }
        match answer {
            Ok(StandingAnswer { standing, report: theirs }) => {
                let theirs = theirs.aged(now.saturating_sub(answered_at));
                report.note_answer(&pair.standing, &standing, theirs);
            }
            Err(cause) => report.note_silence(&pair.standing, &cause),
        }
        if let Some(count) = self.unsent.lock().clone().filter(|it| it.holds_in(pair.site.role)) {
            let age = now.saturating_sub(count.counted_at);
            let aged =
                |own: CopyExamination| CopyExamination { verdict: own.verdict.aged(age), ..own };
            // A status may have examined the copy since.
            let all = count.own_copy.map(aged).into_iter().chain(report.own_copy.take());
            report.own_copy = all.min_by_key(|own| own.verdict.age());
            report.note_unsent(count.role, count.found);
        }
        report.mode_error.clone_from(&self.mode_error);
        report.age_ms = 0;
        // The other site reads the held report. Operators must not see a whole copy that a kill would make this site forget.
        let was_whole = self.stored.as_ref().is_some_and(|it| it.report.loss_ms().is_some());
        let stores_first = report.loss_ms().is_some() && !was_whole;
        if !stores_first {
            self.site.hold_report(report.clone(), now);
        }
        let is_news = report.is_news_to_standby() && report.line_error.is_none();
        // A full store takes no report, and must still change its role.
        if let Err(error) = self.store(pair, report.clone(), now).await {
            tracing::debug!(%error, "the report on the standby was not stored");
        }
        if stores_first {
            self.site.hold_report(report, now);
        }
        Ok(is_news)
    }

    async fn store(
        &mut self,
        pair: &PairReading,
        report: LossReport,
        now: Duration,
    ) -> Result<(), KvError> {
        let is_due = self.stored.as_ref().is_none_or(|stored| {
            let has_news = report.differs_from(&stored.report);
            let is_urgent = has_news || self.site.config.has_peers;
            let spacing = if is_urgent { REPORT_SPACING } else { REPORT_SPACING_ALONE };
            // A promotion after a kill must know that the copy is whole.
            let is_milestone = report.loss_ms().is_some() != stored.report.loss_ms().is_some();
            is_milestone || now.saturating_sub(stored.stored_at) >= spacing
        });
        if !is_due {
            return Ok(());
        }
        let wall = self.site.config.runtime.clock.now();
        let batch = records::write_report(pair, report.clone().aged(self.site.since(now)), wall)?;
        if self.site.commit(batch).await? {
            self.stored = Some(StoredReport { report, stored_at: now });
        }
        Ok(())
    }
}

fn warn_of_setback(former: &SiteStanding, next: &SiteStanding) {
    if next.state.refuses_primary && !former.state.refuses_primary {
        tracing::warn!(
            "the primary was restored or went back in time, so this standby refuses its changes: see `undercroft site status`"
        );
    }
    if next.state.wants_copy_above.is_some() && former.state.wants_copy_above.is_none() {
        tracing::warn!(
            "this standby was restored, went back in time or missed a promotion, so the primary compares everything again"
        );
    }
}

/// The parts' work that may take long, and so must not delay a heartbeat.
async fn do_chores(site: LocalSite, term: LeaderTerm, unsent: Arc<Mutex<Option<UnsentCount>>>) {
    while term.lasts_at(site.monotonic()) {
        let mut pause = EXPIRY_PAUSE;
        if let Ok(Some(pair)) = site.read().await {
            let role = pair.site.role;
            let is_current = unsent.lock().as_ref().is_some_and(|count| {
                count.holds_in(role) && site.since(count.counted_at) < LEFT_BEHIND_LIFE
            });
            if !is_current {
                let counted_at = site.monotonic();
                let found = site.count_unsent(role).await;
                let mut own_copy = None;
                if role == SiteRole::Standby
                    && let ExaminationEnd::InTime(found) = site.examine_copy(EXAMINATION_WAIT).await
                {
                    own_copy = found;
                }
                *unsent.lock() = Some(UnsentCount { role, counted_at, found, own_copy });
            }
            for part in &site.config.parts {
                if let Err(error) = part.expire_kept(&pair.site).await {
                    tracing::warn!(part = part.name(), %error, "kept data did not expire; it is tried again");
                    pause = EXPIRY_PAUSE_AFTER_ERROR;
                }
            }
        }
        site.sleep(pause).await;
    }
}
