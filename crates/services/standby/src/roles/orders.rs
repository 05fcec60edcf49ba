//! The changes of role that operators order.

use tenancy::site::SiteRole;

use super::SiteStanding;

/// An order does not fit the roles, and has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OrderRefusal {
    /// Only a primary takes this order.
    #[error("this site is not the primary: run the command at the primary")]
    NotPrimary,
    /// A repeated promotion. The advice must not name the other site, which may be lost.
    #[error(
        "this site is the primary already, so nothing was changed: `undercroft site status` shows the roles"
    )]
    AlreadyPrimary,
    /// A site that leads cannot rejoin.
    #[error("this site is the primary: run the command at the other site")]
    IsPrimary,
    /// An earlier order is under way.
    #[error("the roles are changing: watch `undercroft site status`, and try again")]
    Changing,
    /// The other site takes no changes.
    #[error("the other site does not follow this one: `undercroft site status` says why")]
    NotFollowed,
    /// A promotion would make two writers.
    #[error(
        "the primary answers, so it is not lost. To exchange the roles without a loss, run `undercroft site switchover` there. \
         If it cannot serve, stop it first"
    )]
    PrimaryAnswers,
    /// The standby needs no rejoin.
    #[error("this site follows the primary already")]
    Follows,
    /// A rejoin needs a primary to follow.
    #[error(
        "the other site is not the primary of this pair's newest epoch: run `undercroft site promote` at the site whose data is to stay"
    )]
    NoPrimary,
}

impl SiteStanding {
    /// Stops writes for a switchover to `other`.
    pub(crate) fn hand_over(&self, other: &Self, limit_ms: u64) -> Result<Self, OrderRefusal> {
        match self.role {
            SiteRole::Primary if self.state.is_settled => {}
            SiteRole::Standby | SiteRole::Replaced => return Err(OrderRefusal::NotPrimary),
            SiteRole::Primary | SiteRole::HandingOver | SiteRole::TakingOver => {
                return Err(OrderRefusal::Changing);
            }
        }
        if !self.may_send_to(other) {
            return Err(OrderRefusal::NotFollowed);
        }
        let mut next = self.in_role(SiteRole::HandingOver);
        next.state.handover_limit_ms = Some(limit_ms);
        Ok(next)
    }

    /// Makes this site the primary. `other` is `None` if that site does not answer.
    pub(crate) fn promote(&self, other: Option<&Self>) -> Result<Self, OrderRefusal> {
        match self.role {
            SiteRole::Standby | SiteRole::Replaced => {}
            // The other site answered the first order, and has been lost since.
            SiteRole::TakingOver if self.state.awaits_fence && other.is_none() => {
                return Ok(self.in_role(SiteRole::TakingOver));
            }
            SiteRole::TakingOver => return Err(OrderRefusal::Changing),
            SiteRole::Primary | SiteRole::HandingOver => return Err(OrderRefusal::AlreadyPrimary),
        }
        if let Some(other) = other {
            if other.leads() && !self.state.refuses_primary {
                return Err(OrderRefusal::PrimaryAnswers);
            }
            let is_passing = self.is_handed_role_by(other) || other.is_handed_role_by(self);
            if is_passing && !self.has_gap_with(other) {
                return Err(OrderRefusal::Changing);
            }
        }
        let mut next = self.in_role(SiteRole::TakingOver);
        next.epoch = self.epoch.max(other.map_or(0, |other| other.epoch)) + 1;
        if (next.epoch % 2 == 1) != self.state.leads_odd_epochs {
            next.epoch += 1;
        }
        next.copy += 1;
        next.state.promoted_at = self.point();
        next.state.wants_copy_above = None;
        next.state.refuses_primary = false;
        next.state.awaits_fence = other.is_some();
        Ok(next)
    }

    /// Makes a replaced site, or a standby that refuses its primary, a copy of `other`.
    pub(crate) fn rejoin(&self, other: &Self) -> Result<Self, OrderRefusal> {
        match self.role {
            SiteRole::Replaced if self.state.is_settled => {}
            SiteRole::Standby if self.state.refuses_primary => {}
            SiteRole::Standby if other.leads() => return Err(OrderRefusal::Follows),
            SiteRole::Standby => return Err(OrderRefusal::NoPrimary),
            SiteRole::Replaced | SiteRole::TakingOver => return Err(OrderRefusal::Changing),
            SiteRole::Primary | SiteRole::HandingOver => return Err(OrderRefusal::IsPrimary),
        }
        if other.role != SiteRole::Primary || other.epoch < self.epoch {
            return Err(OrderRefusal::NoPrimary);
        }
        let mut next = self.in_role(SiteRole::Standby);
        next.begin_following(other);
        Ok(next)
    }

    /// Begins to leave the pair. In this role no bucket or table is created, so none can keep the pair's mark.
    pub(crate) fn leave(&self) -> Self {
        let mut next = self.in_role(SiteRole::TakingOver);
        next.state.is_leaving = true;
        next
    }
}
