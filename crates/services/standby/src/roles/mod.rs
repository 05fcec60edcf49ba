//! The decisions on roles, as pure functions of two sites' standings.
//!
//! A site changes only its own standing. It reads that, asks for the other's, decides, and commits under a guard on what it has
//! read. So both standings held at one moment, and a late or repeated message has no effect.
//!
//! Two things reveal a site whose metadata went back. The *history* changes with each restore. After a rollback of its disks, a
//! site lacks a *serial* that the other has received from it (`serials.rs`).

mod orders;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use tenancy::site::SiteRole;

use crate::part::PartMode;
use crate::serials::Serials;
pub use orders::OrderRefusal;

/// One site's place in its pair. Sites tell each other all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteStanding {
    pub(crate) role: SiteRole,
    pub(crate) epoch: u64,
    /// 0 at a standby that has never followed.
    pub(crate) copy: u64,
    pub(crate) keep_deleted_seconds: u64,
    /// This store's restore epoch. It is read, not stored.
    pub(crate) history: u64,
    /// Those of this copy. They have a record of their own, because each call changes them.
    #[serde(default)]
    pub(crate) serials: Serials,
    pub(crate) state: PairState,
}

/// The part of a standing that only this crate reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PairState {
    /// One site leads the odd epochs and the other the even ones, so two promotions never tie.
    pub(crate) leads_odd_epochs: bool,
    /// Whether all parts are in the mode of this standing.
    pub(crate) is_settled: bool,
    /// This store's history when it last agreed with the primary.
    pub(crate) own_history: u64,
    /// The primary's history that a standby follows.
    pub(crate) primary_history: u64,
    /// Set at a standby whose state is unknown: the primary must begin a copy with a higher number.
    pub(crate) wants_copy_above: Option<u64>,
    /// The primary's point when this standby last asked for a copy.
    #[serde(default)]
    pub(crate) primary_at_request: SitePoint,
    /// This site's point before its last promotion, which began a copy with new serials.
    #[serde(default)]
    pub(crate) promoted_at: SitePoint,
    /// Set at a standby whose primary went back, until an operator chooses.
    pub(crate) refuses_primary: bool,
    /// Set after a promotion that the other site can learn of: it must stop before this one leads.
    pub(crate) awaits_fence: bool,
    /// The time limit of a switchover under way.
    pub(crate) handover_limit_ms: Option<u64>,
    pub(crate) is_leaving: bool,
}

/// A point in a site's life. It never falls, unless the site goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SitePoint {
    copy: u64,
    sent: u64,
}

/// The leader's own observations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaderFacts {
    /// The standby has every change that was acknowledged before this switchover's fence. It is judged before the
    /// question to the other site.
    pub(crate) is_drained: bool,
    /// The switchover has passed its time limit.
    pub(crate) is_overdue: bool,
}

/// The numbers under which a primary calls its standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallTerms {
    pub(crate) epoch: u64,
    pub(crate) copy: u64,
    pub(crate) history: u64,
}

impl SiteStanding {
    /// The first primary of a pair.
    pub(crate) fn founder(history: u64, keep_deleted_seconds: u64) -> Self {
        let state = PairState {
            leads_odd_epochs: true,
            is_settled: false,
            own_history: history,
            primary_history: history,
            wants_copy_above: None,
            primary_at_request: SitePoint::default(),
            promoted_at: SitePoint::default(),
            refuses_primary: false,
            awaits_fence: false,
            handover_limit_ms: None,
            is_leaving: false,
        };
        Self {
            role: SiteRole::Primary,
            epoch: 1,
            copy: 1,
            keep_deleted_seconds,
            history,
            serials: Serials::default(),
            state,
        }
    }

    /// An empty site that becomes the standby of `primary`.
    pub(crate) fn newcomer(history: u64, primary: &Self) -> Self {
        let mut own = Self::founder(history, primary.keep_deleted_seconds);
        own.role = SiteRole::Standby;
        own.copy = 0;
        own.state.leads_odd_epochs = !primary.state.leads_odd_epochs;
        own.begin_following(primary);
        own
    }

    pub(crate) fn terms(&self) -> CallTerms {
        let Self { epoch, copy, history, .. } = *self;
        CallTerms { epoch, copy, history }
    }

    fn point(&self) -> SitePoint {
        SitePoint { copy: self.copy, sent: self.serials.sent }
    }

    /// Whether this site has passed `point`. A promotion does not make up for the serials that it lacked then.
    fn has_reached(&self, point: SitePoint) -> bool {
        let promoted_at = self.state.promoted_at;
        self.point() >= point && (promoted_at.copy != point.copy || promoted_at >= point)
    }

    /// Whether this site is the source of changes.
    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, SiteRole::Primary | SiteRole::HandingOver | SiteRole::TakingOver)
    }

    /// Whether the roles are on their way to another state.
    pub(crate) fn is_changing(&self) -> bool {
        matches!(self.role, SiteRole::HandingOver | SiteRole::TakingOver)
            || !self.state.is_settled
            || self.state.wants_copy_above.is_some()
    }

    /// The mode in which the parts belong; `None` while they must keep their former one.
    pub(crate) fn mode(&self) -> Option<PartMode> {
        if self.state.awaits_fence {
            return None;
        }
        Some(match self.role {
            _ if self.state.is_leaving => PartMode::Alone,
            SiteRole::Primary | SiteRole::TakingOver => PartMode::Leading,
            SiteRole::HandingOver | SiteRole::Replaced => PartMode::Frozen,
            SiteRole::Standby => PartMode::Following,
        })
    }

    /// The standing after all parts have taken their mode; `None` if the site has left the pair.
    pub(crate) fn settled(&self) -> Option<Self> {
        if self.state.is_leaving {
            return None;
        }
        if self.role == SiteRole::TakingOver {
            return Some(self.in_role(SiteRole::Primary));
        }
        let mut next = self.clone();
        next.state.is_settled = true;
        Some(next)
    }

    /// Whether this is a standby whose data is the copy that its record names.
    fn is_sound_standby(&self) -> bool {
        self.role == SiteRole::Standby
            && self.history == self.state.own_history
            && self.state.wants_copy_above.is_none()
            && !self.state.refuses_primary
    }

    /// Whether this is the standby of a primary with `terms`. Unless the serials have a gap, it has all that it has confirmed.
    pub(crate) fn follows(&self, terms: CallTerms) -> bool {
        self.is_sound_standby()
            && self.epoch == terms.epoch
            && self.copy == terms.copy
            && self.state.primary_history == terms.history
    }

    /// Whether this site's disks went back, by the evidence of `witness`. Its `sent` must have been read after `witness`.
    pub(crate) fn lacks_serial_known_to(&self, witness: &Self) -> bool {
        self.copy == witness.copy && self.serials.sent < witness.serials.received
    }

    /// Whether the serials show that the disks of either site went back.
    pub(crate) fn has_gap_with(&self, other: &Self) -> bool {
        self.lacks_serial_known_to(other) || other.lacks_serial_known_to(self)
    }

    /// Whether this site applies a part's call that has `terms`.
    pub(crate) fn admits(&self, terms: CallTerms) -> bool {
        self.follows(terms) && self.state.is_settled
    }

    /// Whether this site may call the parts of `other`.
    pub(crate) fn may_send_to(&self, other: &Self) -> bool {
        let is_recording = match self.role {
            SiteRole::Primary => self.state.is_settled,
            SiteRole::HandingOver => true,
            SiteRole::Standby | SiteRole::TakingOver | SiteRole::Replaced => false,
        };
        is_recording && other.admits(self.terms())
    }

    /// Whether `other` has passed its role to this standby, which takes it unless the serials have a gap.
    pub(crate) fn is_handed_role_by(&self, other: &Self) -> bool {
        self.is_sound_standby()
            && other.role == SiteRole::Standby
            && other.epoch == self.epoch + 1
            && other.copy == self.copy
            && other.state.primary_history == self.history
    }

    /// The next standing, if it differs. `other` was read after `self`, but before the `sent` of `self`. It is `None` if the other
    /// site did not answer.
    pub(crate) fn decide(&self, other: Option<&Self>, facts: LeaderFacts) -> Option<Self> {
        if self.state.is_leaving {
            return None;
        }
        let next = match (self.role, other) {
            (SiteRole::Standby, Some(other)) => self.as_standby(other),
            (_, Some(other)) if other.epoch > self.epoch => self.replaced_in(other.epoch),
            (SiteRole::Primary, Some(other)) => self.as_primary(other),
            (SiteRole::HandingOver, _) => self.handing_over(other, facts),
            (SiteRole::TakingOver, Some(other)) => self.taking_over(other),
            (SiteRole::Replaced, _) | (_, None) => return None,
        };
        (next != *self).then(|| self.with_marks_due(next))
    }

    /// Parts read the site's record, so each change of it needs their modes to be set again.
    fn with_marks_due(&self, mut next: Self) -> Self {
        let record = |it: &Self| (it.role, it.epoch, it.copy, it.keep_deleted_seconds);
        next.state.is_settled &= record(self) == record(&next);
        next
    }

    fn in_role(&self, role: SiteRole) -> Self {
        let mut next = self.clone();
        next.role = role;
        next.state.is_settled = false;
        next.state.awaits_fence = false;
        next.state.handover_limit_ms = None;
        next
    }

    fn replaced_in(&self, epoch: u64) -> Self {
        Self { epoch, ..self.in_role(SiteRole::Replaced) }
    }

    fn as_primary(&self, other: &Self) -> Self {
        let mut next = self.clone();
        if let Some(floor) = other.state.wants_copy_above
            && other.epoch == self.epoch
            && other.state.primary_history == self.history
            // A new copy would hide that this site went back.
            && self.has_reached(other.state.primary_at_request)
        {
            next.copy = self.copy.max(floor + 1);
        }
        next
    }

    fn handing_over(&self, other: Option<&Self>, facts: LeaderFacts) -> Self {
        let is_ready = self.state.is_settled && facts.is_drained;
        let has_all = |other: &Self| other.admits(self.terms()) && !self.has_gap_with(other);
        match other.filter(|other| is_ready && has_all(other)) {
            // The point of no return.
            Some(other) => {
                let mut next = self.in_role(SiteRole::Standby);
                next.epoch += 1;
                next.state.own_history = self.history;
                next.state.primary_history = other.history;
                next
            }
            None if facts.is_overdue => self.in_role(SiteRole::Primary),
            None => self.clone(),
        }
    }

    fn taking_over(&self, other: &Self) -> Self {
        // A standby was frozen before it became one.
        let is_frozen = other.role == SiteRole::Standby
            || (other.role == SiteRole::Replaced && other.state.is_settled);
        let mut next = self.clone();
        next.state.awaits_fence &= !(is_frozen && other.epoch == self.epoch);
        next
    }

    fn as_standby(&self, other: &Self) -> Self {
        if self.is_handed_role_by(other) && !self.has_gap_with(other) {
            return Self { epoch: other.epoch, ..self.in_role(SiteRole::TakingOver) };
        }
        let mut next = self.clone();
        if !other.leads() {
            return next;
        }
        // A standby that wants another copy has given up the present one, with its serials.
        let is_in_copy = self.state.wants_copy_above.is_none();
        let least_point = match is_in_copy {
            true => SitePoint { copy: self.copy, sent: self.serials.received },
            false => self.state.primary_at_request,
        };
        let has_primary_gone_back = other.history != self.state.primary_history
            || !other.has_reached(least_point)
            || other.epoch < self.epoch;
        if has_primary_gone_back || self.state.refuses_primary {
            next.state.refuses_primary = true;
            // A promoted site waits until this one knows its epoch.
            next.epoch = self.epoch.max(other.epoch);
            return next;
        }
        let has_missed_something = self.history != self.state.own_history
            || (is_in_copy && self.lacks_serial_known_to(other))
            || other.epoch > self.epoch;
        match self.state.wants_copy_above {
            _ if has_missed_something => next.begin_following(other),
            None if other.copy != self.copy => next.begin_following(other),
            Some(floor) if other.copy <= floor => {}
            Some(_) | None => {
                next.copy = other.copy;
                next.keep_deleted_seconds = other.keep_deleted_seconds;
                next.state.wants_copy_above = None;
            }
        }
        next
    }

    /// Accepts `primary` as it is, and asks it for a copy whose number neither site has used.
    fn begin_following(&mut self, primary: &Self) {
        self.epoch = primary.epoch;
        self.state.own_history = self.history;
        self.state.primary_history = primary.history;
        self.state.refuses_primary = false;
        self.state.primary_at_request = primary.point();
        self.state.wants_copy_above = Some(self.copy.max(primary.copy));
    }
}
