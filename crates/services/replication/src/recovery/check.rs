//! One page of a check: first the target's versions, then this site's.

use std::sync::OnceLock;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use objects::ListedVersion;
use s3_client::RemoteVersion;

use super::attempts::VersionFault;
use super::state::{CheckPass, CheckStage};
use crate::link::{RemoteFinding, TargetState};
use crate::rescan::ListingMark;
use crate::sink::{CONCURRENCY, LinkSink};

/// The end of the work on one of the target's versions.
enum RemoteOutcome {
    Settled,
    TooOld,
    Counted,
    Fetched,
    Unfetched(String),
    Uncompared(String),
}

/// The state of one of this site's versions at the target.
enum OwnOutcome {
    Settled,
    Missing,
    Deleted,
    Differs(String),
}

impl LinkSink {
    /// Advances `pass` by a page. After an error it has counted what was fetched, and stays at its position.
    pub(super) async fn advance_check(&self, pass: &mut CheckPass) -> Result<(), String> {
        // A HEAD does not tell a missing bucket from a missing version.
        self.prober.probe(&self.link).await?;
        match pass.stage.clone() {
            CheckStage::Queued => *pass = pass.repeated(false),
            CheckStage::Target(_) if !self.link.keeps_ids() => {
                pass.stage = CheckStage::Source(None)
            }
            CheckStage::Target(after) => self.check_target(after, pass).await?,
            CheckStage::Source(after) => self.check_source(after, pass).await?,
            CheckStage::Ended => {}
        }
        Ok(())
    }

    async fn check_target(&self, after: ListingMark, pass: &mut CheckPass) -> Result<(), String> {
        let page = self.link.list_target(after).await;
        let page = page.map_err(|error| format!("cannot list the target's versions: {error}"))?;
        let fetches = pass.fetches;
        let outage = &OnceLock::new();
        // After an outage, no further fetch begins. A dropped one would leave its upload open, so each runs to its end.
        let check = |listed| async move {
            if outage.get().is_some() {
                return None;
            }
            let outcome = self.check_remote(listed, fetches).await;
            Some((listed, outcome.map_err(|cause| outage.set(cause)).ok()?))
        };
        let checks = Vec::from_iter(page.versions.iter().map(check));
        let mut checks = stream::iter(checks).buffer_unordered(CONCURRENCY);
        // A repeated page meets all versions again but the fetched ones.
        let mut whole = pass.clone();
        while let Some(checked) = checks.next().await {
            let Some((listed, outcome)) = checked else { continue };
            match outcome {
                RemoteOutcome::Settled => {}
                RemoteOutcome::TooOld => {
                    whole.too_old += 1;
                    if fetches {
                        whole.reasons.note("too old to fetch", &listed.key, &listed.version_id);
                    }
                }
                RemoteOutcome::Counted => whole.later += 1,
                RemoteOutcome::Fetched => {
                    for tally in [&mut *pass, &mut whole] {
                        tally.later += 1;
                        tally.fetched += 1;
                    }
                }
                RemoteOutcome::Unfetched(cause) => {
                    whole.later += 1;
                    whole.unfetched += 1;
                    whole.reasons.note(&cause, &listed.key, &listed.version_id);
                }
                RemoteOutcome::Uncompared(cause) => {
                    whole.differing += 1;
                    whole.reasons.note(&cause, &listed.key, &listed.version_id);
                }
            }
        }
        if let Some(cause) = outage.get() {
            return Err(cause.clone());
        }
        whole.stage = match &page.next {
            Some(next) => CheckStage::Target(Some(next.clone())),
            None => CheckStage::Source(None),
        };
        *pass = whole;
        Ok(())
    }

    async fn check_remote(
        &self,
        listed: &RemoteVersion,
        fetches: bool,
    ) -> Result<RemoteOutcome, String> {
        let later = match self.persevere(|| self.link.judge_remote(listed)).await {
            Ok(RemoteFinding::Settled) => return Ok(RemoteOutcome::Settled),
            Ok(RemoteFinding::TooOld) => return Ok(RemoteOutcome::TooOld),
            Ok(RemoteFinding::Later(_)) if !fetches => return Ok(RemoteOutcome::Counted),
            Ok(RemoteFinding::Later(later)) => later,
            Err(VersionFault::Own(cause)) if fetches => return Ok(RemoteOutcome::Unfetched(cause)),
            Err(VersionFault::Own(cause)) => return Ok(RemoteOutcome::Uncompared(cause)),
            Err(VersionFault::Outage(cause)) => return Err(cause),
        };
        match self.persevere(|| self.link.fetch(&later)).await {
            Ok(()) => Ok(RemoteOutcome::Fetched),
            Err(VersionFault::Own(cause)) => Ok(RemoteOutcome::Unfetched(cause)),
            Err(VersionFault::Outage(cause)) => Err(cause),
        }
    }

    async fn check_source(&self, after: ListingMark, pass: &mut CheckPass) -> Result<(), String> {
        let listed = self.link.list(after, self.feeds.tuning.page_entries).await;
        let (page, next) = listed.map_err(|error| error.to_string())?;
        let checks = Vec::from_iter(page.versions.iter().map(|it| Box::pin(self.check_own(it))));
        let outcomes: Vec<_> = stream::iter(checks).buffered(CONCURRENCY).try_collect().await?;
        for (listed, outcome) in page.versions.iter().zip(outcomes) {
            let (count, cause) = match &outcome {
                OwnOutcome::Settled => continue,
                OwnOutcome::Missing => (&mut pass.missing, "missing at the target"),
                OwnOutcome::Deleted => (&mut pass.deleted, "deleted at the target"),
                OwnOutcome::Differs(cause) => (&mut pass.differing, cause.as_str()),
            };
            *count += 1;
            pass.reasons.note(cause, listed.key(), &listed.name.to_string());
        }
        pass.stage = if next.is_some() { CheckStage::Source(next) } else { CheckStage::Ended };
        Ok(())
    }

    async fn check_own(&self, listed: &ListedVersion) -> Result<OwnOutcome, String> {
        let found = self.find(listed.key(), Some(listed.name)).await?;
        // The target may have deleted a version that it has written itself.
        let found =
            found.filter(|it| self.is_comparable(it) || (it.is_replica() && self.link.keeps_ids()));
        let Some(version) = found else { return Ok(OwnOutcome::Settled) };
        let outcome = match self.persevere(|| self.look(&version)).await {
            Err(VersionFault::Outage(cause)) => return Err(cause),
            Ok(TargetState::Deleted) => return Ok(OwnOutcome::Deleted),
            // The site that wrote a replica answers for its copies.
            _ if version.is_replica() => return Ok(OwnOutcome::Settled),
            Ok(
                TargetState::Holds
                | TargetState::HoldsWithout(_)
                | TargetState::Unproven
                | TargetState::Expired,
            ) => return Ok(OwnOutcome::Settled),
            Ok(TargetState::Lacks | TargetState::Missing | TargetState::Lost) => {
                OwnOutcome::Missing
            }
            Ok(TargetState::Stale(what) | TargetState::Other(what)) => {
                OwnOutcome::Differs(what.to_owned())
            }
            Err(VersionFault::Own(cause)) => OwnOutcome::Differs(cause),
        };
        // The link may have delivered it since the look, so a version that is not pending is looked at once more.
        let is_explained = self.is_pending(&version).await?
            || matches!(self.look(&version).await, Ok(TargetState::Holds));
        Ok(if is_explained { OwnOutcome::Settled } else { outcome })
    }
}
