//! The state of the pair for operators: the loss, and each problem with its remedy.

use std::time::Duration;

use copy_verdict::CopyVerdict;
use futures::future::join_all;
use tenancy::site::{SiteRecord, SiteRole};
use types::units::TimeSpan;

use crate::error::SiteError;
use crate::examination::ExaminationEnd;
use crate::line::{StandingAnswer, StandingQuestion};
use crate::part::{CopyExamination, Shortfall};
use crate::report::{LossReport, PairSide, PartReport, bounded};
use crate::roles::SiteStanding;
use crate::site::LocalSite;

/// A status waits this long for the other site.
const STATUS_WAIT: Duration = Duration::from_secs(2);
const EXAMINATION_WAIT: Duration = Duration::from_secs(5);
const LEFT_BEHIND_WAIT: Duration = Duration::from_secs(10);
/// Silence counts as a problem after this time, so that a restart is none.
const SILENT_MAX_MS: u64 = 15_000;
/// A larger loss is a problem.
const LOSS_MAX_MS: u64 = 60_000;
/// The leader stores a report at least each minute.
const REPORT_AGE_MAX_MS: u64 = 90_000;

/// The pair, as this site knows it.
#[derive(Clone, Debug)]
pub struct PairView {
    /// This site's record.
    pub site: SiteRecord,
    /// Whether this standby refuses its primary, which was restored or went back in time.
    pub refuses_primary: bool,
    /// The other site's role, or the reason why that is unknown.
    pub other_role: Result<SiteRole, String>,
    /// A failover would lose at most the changes of this time. `None` while the standby has no whole and readable copy.
    pub loss_ms: Option<u64>,
    /// Whether the standby can read what it has; `None` before the first examination.
    pub verdict: Option<CopyVerdict>,
    /// The things that the standby should have, and lacks.
    pub missing: Vec<Shortfall>,
    /// The progress of each part.
    pub parts: Vec<PartReport>,
    /// The things that the primary has and never sends.
    pub left_behind: Vec<Shortfall>,
    /// The messages and events that the standby has from its time as the primary.
    pub waiting_at_standby: Vec<Shortfall>,
    /// Each says what is wrong and what to do, without a full stop.
    pub problems: Vec<String>,
}

pub(crate) fn role_name(role: SiteRole) -> &'static str {
    match role {
        SiteRole::Primary => "primary",
        SiteRole::HandingOver => "handing over",
        SiteRole::Standby => "standby",
        SiteRole::TakingOver => "taking over",
        SiteRole::Replaced => "replaced",
    }
}

impl LocalSite {
    /// The view from the leader's last report; `None` if this site is not paired. It makes no call.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn known_view(&self) -> Result<Option<PairView>, SiteError> {
        let Some(pair) = self.read().await? else { return Ok(None) };
        let report = self.report(&pair).await?;
        Ok(Some(view(pair.site, &pair.standing, report)))
    }

    /// Like [`Self::known_view`], but asks the other site, and counts what stays behind.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn fresh_view(&self) -> Result<Option<PairView>, SiteError> {
        let Some(pair) = self.read().await? else { return Ok(None) };
        let is_standby = pair.site.role == SiteRole::Standby;
        let unsent = self.count_unsent(pair.site.role).await;
        let examination = match is_standby {
            true => self.examine_copy(EXAMINATION_WAIT).await,
            false => ExaminationEnd::InTime(None),
        };
        let answer = match self.line(&pair.site) {
            Ok(line) => {
                let answer = line.ask(StandingQuestion { has_news: false }, STATUS_WAIT).await;
                answer.map_err(SiteError::from)
            }
            Err(error) => Err(error),
        };
        let answered_at = self.monotonic();
        let pair = self.after_question(&pair).await?;
        let mut report = self.report(&pair).await?;
        let measured_at = self.monotonic();
        match answer {
            Ok(StandingAnswer { standing, report: theirs }) => {
                report.note_answer(&pair.standing, &standing, theirs.aged(self.since(answered_at)));
                // If the primary is lost now, a promotion must know what the operator has seen.
                if is_standby {
                    self.hold_report(report.clone(), measured_at);
                }
            }
            Err(error) => report.note_silence(&pair.standing, &error.to_string()),
        }
        report.note_unsent(pair.site.role, unsent);
        report.note_examination(examination);
        Ok(Some(view(pair.site, &pair.standing, report)))
    }

    /// The things at this site that are never sent; at a standby, those that wait. A part that cannot count them says so in
    /// the list.
    pub(crate) async fn count_unsent(&self, role: SiteRole) -> Vec<Shortfall> {
        let clock = &*self.config.runtime.clock;
        let counts = self.config.parts.iter().map(|part| async move {
            let count = match role {
                SiteRole::Standby => part.waiting_at_standby(),
                _ => part.left_behind(),
            };
            let cause = match runtime::timeout(clock, LEFT_BEHIND_WAIT, count).await {
                Some(Ok(found)) => return bounded(found),
                Some(Err(error)) => format!("they could not be counted: {error}"),
                None => "they could not be counted in time".to_owned(),
            };
            let what = "unknown things".to_owned();
            bounded(vec![Shortfall { what, place: part.name().to_owned(), count: None, cause }])
        });
        join_all(Vec::from_iter(counts)).await.into_iter().flatten().collect()
    }
}

impl LossReport {
    /// Takes this site's newest examination. The primary has more time for one, so a recent result of it can stand in.
    pub(crate) fn note_examination(&mut self, end: ExaminationEnd) {
        let is_recent = |it: CopyVerdict| it.age() < Duration::from_millis(REPORT_AGE_MAX_MS);
        match end {
            ExaminationEnd::InTime(found) => self.own_copy = found,
            ExaminationEnd::Overdue if self.verdict().is_some_and(is_recent) => {}
            ExaminationEnd::Overdue => self.own_copy = Some(CopyExamination::overdue()),
        }
    }
}

fn view(site: SiteRecord, own: &SiteStanding, mut report: LossReport) -> PairView {
    if own.role == SiteRole::Replaced {
        report.forget_parts();
    }
    let other_role = match (&report.line_error, &report.other) {
        (Some(cause), _) => Err(cause.clone()),
        (None, Some(other)) => Ok(other.role),
        (None, None) => Err("the other site has not answered yet".to_owned()),
    };
    let mut problems = Vec::from_iter(role_problem(&site, own, &report));
    problems.extend(rollback_problem(&site, own, &report));
    problems.extend(progress_problems(&site, own, &report));
    let loss_ms = report.stated_loss_ms();
    let verdict = report.verdict();
    let missing = report.missing();
    let LossReport { parts, left_behind, waiting_at_standby, .. } = report;
    let refuses_primary = own.state.refuses_primary;
    PairView {
        site,
        refuses_primary,
        other_role,
        loss_ms,
        verdict,
        missing,
        parts,
        left_behind,
        waiting_at_standby,
        problems,
    }
}

fn role_problem(site: &SiteRecord, own: &SiteStanding, report: &LossReport) -> Option<String> {
    let url = &site.other_url;
    let other = report.other.as_ref().filter(|_| report.line_error.is_none());
    let rejoin = "`undercroft site rejoin`";
    let promote = "`undercroft site promote`";
    let choice = format!(
        "at the standby, run {promote} to keep its data, or {rejoin} to make it a copy of the restored primary"
    );
    if let Some(cause) = &report.mode_error {
        return Some(format!(
            "this site's role ({}) is not in force yet: {cause}",
            role_name(own.role)
        ));
    }
    if own.state.refuses_primary && other.is_none_or(SiteStanding::leads) {
        return Some(format!(
            "the primary at {url} was restored or went back in time, so this standby refuses its changes: {choice}"
        ));
    }
    if own.state.awaits_fence {
        return Some(format!(
            "this site takes over once {url} has stopped its writes; if that site is lost, run {promote} again"
        ));
    }
    match (own.role, other) {
        (SiteRole::Standby | SiteRole::Replaced, Some(other)) if !other.leads() => {
            let is_passing = own.is_handed_role_by(other) || other.is_handed_role_by(own);
            (!is_passing || report.went_back.is_some()).then(|| {
                format!(
                    "neither site is the primary: run {promote} at the site whose data is to stay"
                )
            })
        }
        (SiteRole::Replaced, _) => Some(format!(
            "{url} was promoted, so this site takes no writes: {rejoin} makes it the standby, and keeps its unsent changes"
        )),
        (SiteRole::Primary, Some(other)) if other.state.refuses_primary => Some(format!(
            "this site was restored or went back in time, so the standby at {url} refuses its changes: {choice}"
        )),
        (SiteRole::Primary, Some(other)) if other.role == SiteRole::Replaced => {
            Some(format!("this site has no standby: run {rejoin} at {url}"))
        }
        (SiteRole::Primary, Some(other)) if other.leads() => Some(format!(
            "{url} takes writes too, until the older primary reaches the newer: stop its clients, and check the line"
        )),
        (SiteRole::Primary, None) if report.meets_stranger() => Some(format!(
            "this site has no standby, because the cluster at {url} was emptied or has left the pair: check that its drives \
             are mounted, or correct the address with `undercroft site set`. Only if its data is gone, run \
             `undercroft site remove`, which cannot be undone, and add a new standby"
        )),
        _ => None,
    }
}

/// A gap in the serials stops all calls. This names one that the standby's leader has not dealt with.
fn rollback_problem(site: &SiteRecord, own: &SiteStanding, report: &LossReport) -> Option<String> {
    let other = report.other.as_ref()?;
    let has_reacted = |it: &SiteStanding| {
        it.state.refuses_primary
            || it.state.wants_copy_above.is_some()
            || it.role == SiteRole::Replaced
    };
    if has_reacted(own) || has_reacted(other) {
        return None;
    }
    let place = match report.went_back? {
        PairSide::Own => "this site",
        PairSide::Other => &site.other_url,
    };
    let remedy = match own.leads() || other.leads() {
        true => {
            "if this lasts, check that the standby reaches the primary, and that its worker `site` is not paused"
        }
        false => "promote the site that was not rolled back",
    };
    Some(format!("the disks of {place} were rolled back, so no changes are sent: {remedy}"))
}

fn progress_problems(site: &SiteRecord, own: &SiteStanding, report: &LossReport) -> Vec<String> {
    let url = &site.other_url;
    let mut problems = Vec::new();
    if report.age_ms > REPORT_AGE_MAX_MS {
        problems.push(format!(
            "the worker `site` has not reported for {}: resume it if it is paused",
            TimeSpan::from_millis(report.age_ms)
        ));
    }
    if let Some(cause) = report.line_error.as_ref().filter(|_| report.silent_ms >= SILENT_MAX_MS) {
        let remedy = if own.leads() { "remove" } else { "promote" };
        problems.push(format!(
            "{url} has been silent for {} ({cause}): check the line, or run `undercroft site {remedy}` if that site is lost",
            TimeSpan::from_millis(report.silent_ms)
        ));
        let own_copy = report.own_copy.as_ref();
        problems.extend(own_copy.and_then(|own| own.missing.first()).map(lacking));
        return problems;
    }
    for PartReport { name, loss_ms, missing, lost_at_primary, error, .. } in &report.parts {
        let behind = loss_ms.filter(|loss_ms| *loss_ms > LOSS_MAX_MS).map(TimeSpan::from_millis);
        match (behind, error) {
            (Some(behind), error) => problems.push(format!(
                "the standby's {name} are {behind} behind: {}",
                error.as_deref().unwrap_or("check the line and the standby's load")
            )),
            (None, Some(error)) if loss_ms.is_none_or(|loss_ms| loss_ms >= SILENT_MAX_MS) => {
                problems.push(format!("{name} do not reach the standby: {error}"));
            }
            (None, _) => {}
        }
        problems.extend(missing.first().map(lacking));
        problems
            .extend(lost_at_primary.first().map(|first| format!("the primary has lost {first}")));
    }
    if report.parts.iter().all(|part| part.missing.is_empty()) {
        problems.extend(report.missing().first().map(lacking));
    }
    problems
}

fn lacking(first: &Shortfall) -> String {
    format!("the standby lacks {first}; `undercroft site status` lists all")
}
