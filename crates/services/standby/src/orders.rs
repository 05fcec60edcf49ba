//! The operators' orders for a paired site. Each commits an intent, and then only watches the leader's worker carry it out.

use std::time::Duration;

use bytes::Bytes;
use tenancy::Secret;
use tenancy::site::{self, SiteRecord, SiteRole};
use types::units::TimeSpan;

use crate::answers::CALL_BACK;
use crate::error::SiteError;
use crate::line::{ANSWER_WAIT, checked_url};
use crate::link::LinkError;
use crate::records::{self, PairReading};
use crate::report::{LossReport, millis};
use crate::roles::{OrderRefusal, SiteStanding};
use crate::site::LocalSite;

const SECRET_MIN_CHARS: usize = 32;
const HANDOVER_LIMIT_DEFAULT: Duration = Duration::from_secs(30);
/// An order waits this long for each of its steps. A new leader takes over in less.
const STEP_WAIT: Duration = Duration::from_secs(30);
/// A promotion looks at the drives for this long.
const SPOT_CHECK_TIME: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

impl LocalSite {
    /// Exchanges the roles, and returns when the other site takes writes. Writes resume here after `limit`, unless the standby has
    /// everything by then.
    ///
    /// # Errors
    /// [`SiteError`], which says which site is the primary.
    #[runtime::boxed]
    pub async fn switch_over(&self, limit: Option<Duration>) -> Result<(), SiteError> {
        let limit = limit.unwrap_or(HANDOVER_LIMIT_DEFAULT);
        let pair = self.read_paired().await?;
        if !pair.standing.leads() {
            return Err(OrderRefusal::NotPrimary.into());
        }
        self.await_rest().await?;
        let line = self.line(&pair.site)?;
        // The standby learns of its new role by asking, and then sends the other way.
        match line.question(CALL_BACK, Bytes::new(), 2 * ANSWER_WAIT).await {
            Err(LinkError::Part(error)) => return Err(SiteError::NoWayBack(error.message)),
            answered => answered?,
        };
        let order = || async {
            let pair = self.read_paired().await?;
            let next = pair.standing.hand_over(&line.standing().await?, millis(limit))?;
            match obstacle(&self.report(&pair).await?, limit) {
                Some(obstacle) => Err(SiteError::NotReady(obstacle)),
                None => self.order(&pair, &next).await,
            }
        };
        kv::transact(&self.config.runtime, order).await?;
        let has_ended = |own: &SiteStanding| match own.role {
            SiteRole::HandingOver => false,
            SiteRole::Primary => own.state.is_settled,
            SiteRole::Standby | SiteRole::TakingOver | SiteRole::Replaced => true,
        };
        let wait = limit.saturating_add(STEP_WAIT);
        let pair = self.await_own(wait, "the switchover has not ended", has_ended).await?;
        if pair.standing.leads() {
            let obstacle = obstacle(&self.report(&pair).await?, Duration::ZERO);
            return Err(SiteError::GivenUp(obstacle.unwrap_or_else(|| "time ran out".to_owned())));
        }
        if pair.site.role == SiteRole::Replaced {
            return Err(SiteError::Unfinished("the other site was promoted meanwhile".to_owned()));
        }
        let pending = "this site is the standby, but the other has not become the primary yet";
        self.await_other(pending, |own, other| other.may_send_to(own)).await
    }

    /// Makes this site the primary, and returns when it takes writes.
    ///
    /// # Errors
    /// [`SiteError`], as while the primary answers.
    #[runtime::boxed]
    pub async fn promote(&self, accepts_incomplete: bool) -> Result<(), SiteError> {
        let order = || async {
            let pair = self.read_paired().await?;
            let other = self.line(&pair.site)?.standing().await.ok();
            let next = pair.standing.promote(other.as_ref())?;
            if pair.site.role == SiteRole::Standby && !accepts_incomplete {
                self.require_readable_copy(&pair).await?;
            }
            self.order(&pair, &next).await
        };
        kv::transact(&self.config.runtime, order).await?;
        let pair = self.await_settled("this site takes no writes yet").await?;
        match pair.site.role {
            SiteRole::Primary => Ok(()),
            _ => Err(OrderRefusal::PrimaryAnswers.into()),
        }
    }

    async fn require_readable_copy(&self, pair: &PairReading) -> Result<(), SiteError> {
        let parts = self.report(pair).await?.parts.into_iter();
        let unfinished = parts.filter(|part| part.loss_ms.is_none()).map(|part| part.name);
        let unfinished = Vec::from_iter(unfinished).join(", ");
        if !unfinished.is_empty() {
            return Err(SiteError::Incomplete(unfinished));
        }
        for part in &self.config.parts {
            // The examination names a store that fails.
            let _ = part.spot_check(SPOT_CHECK_TIME).await;
        }
        let examination = self.examine_copy(STEP_WAIT).await;
        let mut report = self.report(pair).await?;
        report.note_examination(examination);
        match report.verdict().filter(|verdict| !verdict.is_readable()) {
            Some(verdict) => Err(SiteError::Unreadable(verdict)),
            None => Ok(()),
        }
    }

    /// Makes this site a copy of the other one again, and returns when it follows.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn rejoin(&self) -> Result<(), SiteError> {
        self.await_rest().await?;
        let order = || async {
            let pair = self.read_paired().await?;
            let next = pair.standing.rejoin(&self.line(&pair.site)?.standing().await?)?;
            self.order(&pair, &next).await
        };
        kv::transact(&self.config.runtime, order).await?;
        self.await_other("this site does not follow yet", |own, other| other.may_send_to(own)).await
    }

    /// Ends the pair at this site, which then takes writes. The other site keeps its role.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn remove(&self) -> Result<(), SiteError> {
        let order = || async {
            let pair = self.read_paired().await?;
            self.order(&pair, &pair.standing.leave()).await
        };
        kv::transact(&self.config.runtime, order).await?;
        match self.await_own(STEP_WAIT, "the pair has not ended yet", |_| false).await {
            Ok(_) | Err(SiteError::NotPaired) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Changes the other site's address, which must answer, or the time for which deleted things are kept.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn change(
        &self,
        to: Option<String>,
        keep_deleted: Option<Duration>,
    ) -> Result<(), SiteError> {
        let to = to.map(|to| checked_url(&to, "--to")).transpose()?;
        let order = || async {
            let pair = self.read_paired().await?;
            let mut next = pair.standing.clone();
            next.state.is_settled = false;
            if let Some(keep_deleted) = keep_deleted {
                if pair.site.role != SiteRole::Primary {
                    return Err(SiteError::from(OrderRefusal::NotPrimary));
                }
                next.keep_deleted_seconds = keep_deleted.as_secs();
            }
            let other_url = to.clone().unwrap_or_else(|| pair.site.other_url.clone());
            let site = SiteRecord { other_url, ..pair.site.clone() };
            if to.is_some() {
                self.line(&site)?.standing().await?;
            }
            Ok(self.commit(records::write(Some(&pair), &site, &next)?).await?.then_some(()))
        };
        kv::transact(&self.config.runtime, order).await?;
        self.await_in_force().await
    }

    /// Replaces the secret that signs the calls between the sites. They cannot talk until both have the same. The line does
    /// not carry it, because a thief of the former secret could send a new one too.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn replace_secret(&self, secret: &Secret) -> Result<(), SiteError> {
        let secret = secret.expose().trim();
        if secret.chars().count() < SECRET_MIN_CHARS {
            return Err(SiteError::ShortSecret);
        }
        let order = || async {
            let pair = self.read_paired().await?;
            let keychain = &self.config.keychain;
            let sealer = keychain.sealer().await?.ok_or(SiteError::NoKeyring)?;
            if keychain.uses_stolen_keys() {
                return Err(SiteError::StolenKeys);
            }
            let place = site::key()?;
            let present = keychain.open(&place, &pair.site.sealed_secret);
            if present.is_some_and(|present| present.as_slice() == secret.as_bytes()) {
                return Err(SiteError::SameSecret);
            }
            let sealed_secret = sealer.seal(&place, secret.as_bytes());
            let mut next = pair.standing.clone();
            next.state.is_settled = false;
            let site = SiteRecord { sealed_secret, ..pair.site.clone() };
            let mut batch = records::write(Some(&pair), &site, &next)?;
            batch.guard(sealer.guard());
            Ok::<_, SiteError>(self.commit(batch).await?.then_some(()))
        };
        kv::transact(&self.config.runtime, order).await?;
        self.await_in_force().await
    }

    async fn await_in_force(&self) -> Result<(), SiteError> {
        (self.config.wake)();
        let is_done = |own: &SiteStanding| own.state.is_settled || own.state.awaits_fence;
        self.await_own(STEP_WAIT, "the change is not in force yet", is_done).await.map(drop)
    }

    /// `None` after a conflict.
    async fn order(
        &self,
        pair: &PairReading,
        next: &SiteStanding,
    ) -> Result<Option<()>, SiteError> {
        let is_done = self.advance(pair, next).await?;
        (self.config.wake)();
        Ok(is_done.then_some(()))
    }

    /// Lets an earlier change come into force, which takes a moment.
    async fn await_rest(&self) -> Result<(), SiteError> {
        match self.await_own(ANSWER_WAIT, "", |own| own.state.is_settled).await {
            Err(SiteError::Unfinished(_)) => Err(OrderRefusal::Changing.into()),
            outcome => outcome.map(drop),
        }
    }

    pub(crate) async fn await_settled(&self, pending: &str) -> Result<PairReading, SiteError> {
        self.await_own(STEP_WAIT, pending, |own| own.state.is_settled).await
    }

    pub(crate) async fn await_follower(&self) -> Result<(), SiteError> {
        self.await_other("the standby does not follow yet", SiteStanding::may_send_to).await
    }

    async fn await_own(
        &self,
        wait: Duration,
        pending: &str,
        is_done: fn(&SiteStanding) -> bool,
    ) -> Result<PairReading, SiteError> {
        let began_at = self.monotonic();
        loop {
            let pair = self.read_paired().await?;
            if is_done(&pair.standing) {
                return Ok(pair);
            }
            if self.since(began_at) >= wait {
                return Err(self.unfinished(pending).await);
            }
            self.sleep(LOOK_AGAIN).await;
        }
    }

    /// Waits until `is_done` holds for this site's standing and the other's.
    async fn await_other(
        &self,
        pending: &str,
        is_done: fn(&SiteStanding, &SiteStanding) -> bool,
    ) -> Result<(), SiteError> {
        let began_at = self.monotonic();
        while self.since(began_at) < STEP_WAIT {
            let pair = self.read_paired().await?;
            let other = self.line(&pair.site)?.standing().await;
            if other.is_ok_and(|other| is_done(&pair.standing, &other)) {
                return Ok(());
            }
            self.sleep(LOOK_AGAIN).await;
        }
        Err(self.unfinished(pending).await)
    }

    async fn unfinished(&self, pending: &str) -> SiteError {
        let problems = self.known_view().await.ok().flatten().map(|view| view.problems);
        let causes = std::iter::once(pending.to_owned()).chain(problems.into_iter().flatten());
        SiteError::Unfinished(Vec::from_iter(causes).join("; "))
    }
}

/// A reason why the standby will not have everything within `limit`.
fn obstacle(report: &LossReport, limit: Duration) -> Option<String> {
    let mut parts: Vec<_> = report.parts.iter().collect();
    parts.sort_by_key(|part| std::cmp::Reverse(part.loss_ms.unwrap_or(u64::MAX)));
    let lacking =
        parts.iter().find_map(|part| part.missing.first()).map(|it| format!("it lacks {it}"));
    let late = parts.first().and_then(|part| {
        let state = match part.loss_ms {
            None => "are not copied yet".to_owned(),
            Some(loss_ms) if loss_ms <= millis(limit) => return None,
            Some(loss_ms) => format!("are {} behind", TimeSpan::from_millis(loss_ms)),
        };
        let cause = part.error.as_ref().or(report.line_error.as_ref());
        let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
        Some(format!("its {} {state}{cause}", part.name))
    });
    let unreadable = report.verdict().filter(|verdict| !verdict.is_readable());
    let unreadable = unreadable.map(|it| format!("its copy is {}: {}", it.state(), it.evidence()));
    report.mode_error.clone().or(lacking).or(unreadable).or(late)
}
