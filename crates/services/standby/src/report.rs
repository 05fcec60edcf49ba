//! The account of what a failover would lose.
//!
//! A report has ages, not times, so the clocks of two sites are never compared. Each holder adds the time for which it has had the
//! report, and a site that asks for one adds the whole duration of its call. So an age is never less than the truth.

use std::time::Duration;

use copy_verdict::CopyVerdict;
use serde::{Deserialize, Serialize};
use tenancy::site::SiteRole;

use crate::answers::NO_MEMBER;
use crate::part::{CopyExamination, CopyProgress, Shortfall};
use crate::roles::SiteStanding;
use crate::serials::Serials;

/// A report names this many shortfalls of one list, and counts the others.
const SHORTFALLS_MAX: usize = 20;
/// Tenants choose some of the names in a report.
const TEXT_CHARS_MAX: usize = 400;

/// The leader's knowledge of the pair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LossReport {
    pub(crate) pair: String,
    /// The ages hold for this copy alone.
    pub(crate) copy: u64,
    pub(crate) parts: Vec<PartReport>,
    pub(crate) left_behind: Vec<Shortfall>,
    /// The standby counts these, and the primary learns of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) waiting_at_standby: Vec<Shortfall>,
    /// Only a standby has this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) own_copy: Option<CopyExamination>,
    /// Whether the standby knows that its copy is whole. Until then it refuses a promotion, so the primary states no loss.
    pub(crate) is_known_to_standby: bool,
    /// The other site's last answer.
    pub(crate) other: Option<SiteStanding>,
    /// The site whose disks went back, if the serials of that answer showed one.
    pub(crate) went_back: Option<PairSide>,
    /// The cause, if the last question had no answer.
    pub(crate) line_error: Option<String>,
    /// The time since the last answer.
    pub(crate) silent_ms: u64,
    /// The cause, if a part has not taken its mode.
    pub(crate) mode_error: Option<String>,
    /// The time since the leader made this report.
    pub(crate) age_ms: u64,
}

/// A site, as the holder of a report sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PairSide {
    Own,
    Other,
}

/// The progress of one kind of data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartReport {
    /// See [`SitePart::name`](crate::SitePart::name).
    pub name: String,
    /// The standby has every change that is older than this, except `missing`. `None` while it has no whole copy.
    pub loss_ms: Option<u64>,
    /// The things that the standby lacks or refuses.
    pub missing: Vec<Shortfall>,
    /// See [`SendProgress::verdict`](crate::SendProgress::verdict). Release 0.4 reports none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<CopyVerdict>,
    /// The things that the primary cannot read, and has not got back from the standby.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_at_primary: Vec<Shortfall>,
    /// Set during a copy of everything.
    pub copying: Option<CopyProgress>,
    /// The cause, if the last step failed.
    pub error: Option<String>,
}

/// Rounds up, because an age must not shrink.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Bounds a text, and removes the characters that would steer a terminal.
pub(crate) fn bounded_text(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

/// Bounds a list, so that a report fits a record.
pub(crate) fn bounded(mut shortfalls: Vec<Shortfall>) -> Vec<Shortfall> {
    let further = shortfalls.len().saturating_sub(SHORTFALLS_MAX);
    shortfalls.truncate(SHORTFALLS_MAX);
    for Shortfall { what, place, cause, .. } in &mut shortfalls {
        for text in [what, place, cause] {
            *text = bounded_text(text);
        }
    }
    if further > 0 {
        shortfalls.push(Shortfall {
            what: "further entries".to_owned(),
            place: "other places".to_owned(),
            count: Some(further as u64),
            cause: "this list is cut short".to_owned(),
        });
    }
    shortfalls
}

impl LossReport {
    /// A report that knows nothing about these parts.
    pub(crate) fn blank<'a>(pair: &str, copy: u64, parts: impl Iterator<Item = &'a str>) -> Self {
        let part = |name: &str| PartReport { name: name.to_owned(), ..PartReport::default() };
        Self { pair: pair.to_owned(), copy, parts: parts.map(part).collect(), ..Self::default() }
    }

    #[must_use]
    pub(crate) fn aged(mut self, time: Duration) -> Self {
        let by = millis(time);
        let losses = self.parts.iter_mut().filter_map(|part| part.loss_ms.as_mut());
        for age in losses.chain([&mut self.silent_ms, &mut self.age_ms]) {
            *age = age.saturating_add(by);
        }
        let verdicts = self.parts.iter_mut().filter_map(|part| part.verdict.as_mut());
        for verdict in verdicts.chain(self.own_copy.as_mut().map(|own| &mut own.verdict)) {
            *verdict = verdict.aged(time);
        }
        self
    }

    /// Whether the standby can read its copy, by the newest examination of either site.
    pub(crate) fn verdict(&self) -> Option<CopyVerdict> {
        let reported = self.parts.iter().filter_map(|part| part.verdict).reduce(CopyVerdict::and);
        CopyVerdict::newer(self.own_copy.as_ref().map(|own| own.verdict), reported)
    }

    /// All that the standby should have, and lacks.
    pub(crate) fn missing(&self) -> Vec<Shortfall> {
        let mut missing = Vec::from_iter(self.parts.iter().flat_map(|it| it.missing.clone()));
        let own = self.own_copy.as_ref().filter(|own| self.verdict() == Some(own.verdict));
        for shortfall in own.iter().flat_map(|own| &own.missing) {
            if !missing.contains(shortfall) {
                missing.push(shortfall.clone());
            }
        }
        missing
    }

    /// The age of the oldest change that the standby may lack.
    pub(crate) fn loss_ms(&self) -> Option<u64> {
        self.parts.iter().try_fold(0, |oldest, part| Some(part.loss_ms?.max(oldest)))
    }

    /// The loss that operators see. It says that all older changes are safe, so it needs a readable copy. A silent standby
    /// cannot confirm what it knows, and its copy is whole all the same.
    pub(crate) fn stated_loss_ms(&self) -> Option<u64> {
        let is_readable = self.verdict().is_none_or(|verdict| verdict.is_readable());
        let is_confirmed = self.is_known_to_standby || self.line_error.is_some();
        self.loss_ms().filter(|_| is_readable && is_confirmed)
    }

    /// Whether the copy is whole, and the standby has yet to learn that.
    pub(crate) fn is_news_to_standby(&self) -> bool {
        self.loss_ms().is_some() && !self.is_known_to_standby
    }

    /// Takes the news of one part. A change that has arrived stays at the standby, so the loss of one copy never rises by news.
    pub(crate) fn absorb(&mut self, news: PartReport) {
        let Some(part) = self.parts.iter_mut().find(|part| part.name == news.name) else { return };
        let is_newer = news.loss_ms.is_some_and(|new| part.loss_ms.is_none_or(|old| new <= old));
        if is_newer {
            part.loss_ms = news.loss_ms;
        }
        // The exceptions belong to their age: older news may add to them, but cannot clear them.
        if is_newer || part.loss_ms.is_none() || part.missing.is_empty() {
            part.missing = news.missing;
        }
        // A search's verdict is as old as its start, so it is older than the doubt about its end, which it must replace.
        part.verdict = match news.verdict {
            Some(verdict) if is_newer => Some(verdict),
            verdict => CopyVerdict::newer(verdict, part.verdict),
        };
        part.lost_at_primary = news.lost_at_primary;
        part.copying = news.copying;
        part.error = news.error;
    }

    /// Takes the other site's answer to a question that `own` asked. `theirs` is aged by the duration of that call.
    pub(crate) fn note_answer(&mut self, own: &SiteStanding, other: &SiteStanding, theirs: Self) {
        self.other = Some(other.clone());
        self.line_error = None;
        self.silent_ms = 0;
        let is_rolled_back = own.lacks_serial_known_to(other);
        self.went_back = match is_rolled_back {
            true => Some(PairSide::Own),
            false => other.lacks_serial_known_to(own).then_some(PairSide::Other),
        };
        let is_followed = other.follows(own.terms()) && self.went_back.is_none();
        if is_rolled_back || (own.leads() && !is_followed) {
            // The standby may have lost what it had.
            self.forget_parts();
        }
        let is_known_there = theirs.copy == self.copy && theirs.loss_ms().is_some();
        self.is_known_to_standby = !own.leads() || is_known_there;
        if own.leads() && is_followed {
            self.waiting_at_standby = theirs.waiting_at_standby;
            // The standby may meet a loss before this site's next search does.
            let loss = theirs.own_copy.map(|own| own.verdict).filter(CopyVerdict::is_lost);
            for part in self.parts.iter_mut().filter(|part| part.verdict.is_some()) {
                part.verdict = CopyVerdict::newer(part.verdict, loss);
            }
        }
        if own.is_handed_role_by(other) {
            // The primary has handed over only when this site lacked nothing. The list would now blame that site.
            self.parts.iter_mut().for_each(|part| part.missing.clear());
        }
        let is_source = other.leads() && own.follows(other.terms()) && self.went_back.is_none();
        if own.role == SiteRole::Standby && is_source && theirs.copy == self.copy {
            theirs.parts.into_iter().for_each(|part| self.absorb(part));
            self.left_behind = theirs.left_behind;
        }
    }

    /// Takes the cause for which a question of `own` had no answer.
    pub(crate) fn note_silence(&mut self, own: &SiteStanding, cause: &str) {
        self.line_error = Some(bounded_text(cause));
        // The standby was emptied or has left the pair. A standby keeps its report, because a promotion needs it.
        if own.leads() && self.meets_stranger() {
            self.forget_parts();
        }
    }

    /// Whether the cluster at the other address has denied that it belongs to the pair.
    pub(crate) fn meets_stranger(&self) -> bool {
        self.line_error.as_ref().is_some_and(|cause| cause.ends_with(NO_MEMBER))
    }

    /// Takes what this site has counted in `role`.
    pub(crate) fn note_unsent(&mut self, role: SiteRole, found: Vec<Shortfall>) {
        match role {
            SiteRole::Standby => self.waiting_at_standby = found,
            _ => self.left_behind = found,
        }
        self.own_copy.take_if(|_| role != SiteRole::Standby);
    }

    pub(crate) fn forget_parts(&mut self) {
        self.waiting_at_standby.clear();
        for part in &mut self.parts {
            *part = PartReport { name: std::mem::take(&mut part.name), ..PartReport::default() };
        }
    }

    /// Whether the two differ in more than the passing of time.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        let evidence = |report: &Self| report.verdict().map(|verdict| verdict.evidence());
        self.timeless() != other.timeless() || evidence(self) != evidence(other)
    }

    fn timeless(&self) -> Self {
        let mut report = Self { silent_ms: 0, age_ms: 0, own_copy: None, ..self.clone() };
        for part in &mut report.parts {
            part.loss_ms = part.loss_ms.map(|_| 0);
            part.verdict = None;
        }
        report.other.iter_mut().for_each(|other| other.serials = Serials::default());
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn news(name: &str, loss_ms: Option<u64>, missing: usize) -> PartReport {
        let shortfall = Shortfall {
            what: "objects".to_owned(),
            place: "bucket \u{1b}[2Jphotos".to_owned(),
            count: None,
            cause: "x".repeat(9999),
        };
        let missing = bounded(vec![shortfall; missing]);
        PartReport { name: name.to_owned(), loss_ms, missing, ..PartReport::default() }
    }

    #[test]
    fn the_loss_is_that_of_the_oldest_part_and_unknown_while_one_is() {
        let mut report = LossReport::blank("p", 1, ["a", "b"].into_iter());
        report.absorb(news("a", Some(5), 0));
        assert_eq!(report.loss_ms(), None);
        report.absorb(news("b", Some(70), 0));
        assert_eq!(report.aged(Duration::from_micros(1001)).loss_ms(), Some(72));
    }

    #[test]
    fn the_result_of_a_slow_search_replaces_the_doubt_about_it() {
        let judged =
            |loss_ms, verdict| PartReport { verdict: Some(verdict), ..news("a", Some(loss_ms), 0) };
        let doubt = CopyVerdict::unknown(copy_verdict::CopyDoubt::NotExamined);
        let result = CopyVerdict::of_blobs([]).aged(Duration::from_secs(70));
        let mut report = LossReport::blank("p", 1, ["a"].into_iter());
        report.absorb(judged(5, doubt));
        report.absorb(judged(9, result));
        assert_eq!(report.verdict(), Some(doubt), "older news");
        report.absorb(judged(4, result));
        assert_eq!(report.verdict(), Some(result));
    }

    #[test]
    fn older_news_neither_raises_the_loss_nor_clears_its_exceptions() {
        let mut report = LossReport::blank("p", 1, ["a"].into_iter());
        report.absorb(news("a", Some(5), 1));
        for older in [Some(9), None] {
            report.absorb(news("a", older, 0));
            assert_eq!(report.parts, [news("a", Some(5), 1)]);
        }
        report.absorb(news("a", Some(4), 0));
        assert_eq!(report.parts, [news("a", Some(4), 0)]);
    }

    #[test]
    fn a_primary_states_a_loss_beside_a_silent_standby_and_none_beside_a_stranger() {
        let primary = SiteStanding::founder(1, 60);
        let mut report = LossReport::blank("p", 1, ["a"].into_iter());
        report.absorb(news("a", Some(5), 0));
        report.note_silence(&primary, "no reply in 5 seconds");
        assert_eq!(report.stated_loss_ms(), Some(5));
        report.note_silence(&SiteStanding::newcomer(1, &primary), NO_MEMBER);
        assert_eq!(report.stated_loss_ms(), Some(5));
        report.note_silence(&primary, NO_MEMBER);
        assert_eq!(report.stated_loss_ms(), None);
    }

    #[test]
    fn no_loss_is_stated_unless_the_newest_examination_has_found_the_copy_readable() {
        let readable = CopyVerdict::of_blobs([]);
        let mut report = LossReport::blank("p", 1, ["a"].into_iter());
        report.is_known_to_standby = true;
        report.absorb(PartReport { verdict: Some(readable), ..news("a", Some(5), 0) });
        assert_eq!(report.stated_loss_ms(), Some(5));
        let mut report = report.aged(Duration::from_millis(1));
        report.own_copy = Some(CopyExamination::overdue());
        assert_eq!((report.stated_loss_ms(), report.missing().len()), (None, 1));
        let mut report = report.aged(Duration::from_millis(1));
        report.absorb(PartReport { verdict: Some(readable), ..news("a", Some(4), 0) });
        assert_eq!((report.stated_loss_ms(), report.missing().len()), (Some(4), 0));
    }

    #[test]
    fn a_long_list_is_cut_and_counted() {
        let missing = news("a", None, 1000).missing;
        assert_eq!(missing.len(), 21);
        assert_eq!(missing[20].count, Some(980));
        assert_eq!(missing[0].place, "bucket  [2Jphotos");
        assert_eq!(missing[0].cause.len(), 400);
    }
}
