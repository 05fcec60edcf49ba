//! One page of a check: first the target's versions, then this site's.

use std::sync::OnceLock;

use futures::{StreamExt as _, stream};
use s3_client::RemoteVersion;

use super::state::{CheckPass, CheckStage};
use crate::delivery::RuledVersion;
use crate::fault::{LinkOutage, SendError};
use crate::link::{Evidence, LaterVersion, RehearsalDepth, RemoteFinding, TargetState};
use crate::sink::{CONCURRENCY, LinkSink};
use crate::walk::{ListingMark, VersionVisitor};

/// The work on each version from after the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LaterWork {
    Count,
    Fetch,
    Rehearse(RehearsalDepth),
}

/// The end of the work on one of the target's versions.
enum RemoteOutcome {
    Settled,
    Doubtful(&'static str),
    Counted,
    Fetched,
    Unfetched(SendError),
    Uncompared(SendError),
}

/// One of this site's versions that the target does not hold.
struct UnheldVersion {
    key: String,
    name: String,
    state: TargetState,
}

struct CheckVisitor<'a>(&'a LinkSink);

#[async_trait::async_trait]
impl VersionVisitor for CheckVisitor<'_> {
    type Finding = Option<UnheldVersion>;

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    async fn visit(&self, version: &RuledVersion<'_>) -> Result<Self::Finding, LinkOutage> {
        let sink = self.0;
        let is_held = |state: &TargetState| {
            matches!(
                state,
                TargetState::Holds(_) | TargetState::HoldsWithout(..) | TargetState::Expired
            )
        };
        let state = if version.is_replica() && sink.link.keeps_ids() {
            // The site that wrote a replica answers for its copies, but may have deleted it.
            let state = sink.examine(version, Evidence::Headers).await?;
            Some(state).filter(|state| *state == TargetState::Deleted)
        } else if !sink.is_comparable(version) {
            None
        } else {
            match sink.examine(version, Evidence::Bytes).await? {
                state if is_held(&state) => None,
                TargetState::Deleted => Some(TargetState::Deleted),
                _ if sink.is_pending(version).await? => None,
                // The link may have delivered it since the look.
                _ => Some(sink.examine(version, Evidence::Bytes).await?).filter(|it| !is_held(it)),
            }
        };
        let name = version.found.version.name().to_string();
        Ok(state.map(|state| UnheldVersion { key: version.key.to_owned(), name, state }))
    }
}

impl LinkSink {
    /// Advances `pass` by a page. After an error it has counted what was fetched, and stays at its position.
    pub(crate) async fn advance_check(&self, pass: &mut CheckPass) -> Result<(), LinkOutage> {
        match pass.stage.clone() {
            CheckStage::Queued => *pass = pass.repeated(pass.has_left_versions()),
            CheckStage::Target(after) => {
                let work = if pass.fetches { LaterWork::Fetch } else { LaterWork::Count };
                self.check_target(after, pass, work).await?;
            }
            CheckStage::Source(after) => self.check_source(after, pass).await?,
            CheckStage::Ended => {}
        }
        Ok(())
    }

    pub(super) async fn check_target(
        &self,
        after: ListingMark,
        pass: &mut CheckPass,
        work: LaterWork,
    ) -> Result<(), LinkOutage> {
        // A HEAD does not tell a missing bucket from a missing version.
        self.prober.probe(&self.link).await?;
        // Such a target supplies no later versions. Only a fetch must know what it leaves there.
        if !self.link.keeps_ids() && work == LaterWork::Count {
            pass.stage = CheckStage::Source(None);
            return Ok(());
        }
        let unlisted =
            |error| LinkOutage::Target(format!("cannot list the target's versions: {error}"));
        let page = self.link.list_target(after).await.map_err(unlisted)?;
        let outage = &OnceLock::new();
        // After an outage, no further fetch begins. A dropped one would leave its upload open, so each runs to its end.
        let check = |listed| async move {
            if outage.get().is_some() {
                return None;
            }
            let outcome = self.check_remote(listed, work).await;
            Some((listed, outcome.map_err(|cause| outage.set(cause)).ok()?))
        };
        let checks = Vec::from_iter(page.versions.iter().map(check));
        let mut checks = stream::iter(checks).buffer_unordered(CONCURRENCY);
        // A repeated page meets all versions again but the fetched ones.
        let mut whole = pass.clone();
        while let Some(checked) = checks.next().await {
            let Some((listed, outcome)) = checked else { continue };
            let mut note = |cause: &str| whole.reasons.note(cause, &listed.key, &listed.version_id);
            match outcome {
                RemoteOutcome::Settled => {}
                RemoteOutcome::Doubtful(cause) => {
                    if work != LaterWork::Count {
                        note(cause);
                    }
                    whole.too_old += 1;
                }
                RemoteOutcome::Counted => whole.later += 1,
                RemoteOutcome::Fetched => {
                    for tally in [&mut *pass, &mut whole] {
                        tally.later += 1;
                        tally.fetched += 1;
                    }
                }
                RemoteOutcome::Unfetched(error) => {
                    note(&error.to_string());
                    whole.later += 1;
                    whole.unfetched += 1;
                }
                RemoteOutcome::Uncompared(error) => {
                    note(&error.to_string());
                    whole.differing += 1;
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
        work: LaterWork,
    ) -> Result<RemoteOutcome, LinkOutage> {
        let later = match self.persevere(|| self.link.judge_remote(listed)).await? {
            Ok(RemoteFinding::Settled) => return Ok(RemoteOutcome::Settled),
            Ok(RemoteFinding::Doubtful(cause)) => return Ok(RemoteOutcome::Doubtful(cause)),
            Ok(RemoteFinding::Later(_)) if work == LaterWork::Count => {
                return Ok(RemoteOutcome::Counted);
            }
            Ok(RemoteFinding::Later(later)) => later,
            Err(error) if work == LaterWork::Count => return Ok(RemoteOutcome::Uncompared(error)),
            Err(error) => return Ok(RemoteOutcome::Unfetched(error)),
        };
        let fetched = self.persevere(|| self.bring_back(&later, work)).await?;
        Ok(fetched.map_or_else(RemoteOutcome::Unfetched, |()| RemoteOutcome::Fetched))
    }

    async fn bring_back(&self, later: &LaterVersion, work: LaterWork) -> Result<(), SendError> {
        match work {
            LaterWork::Rehearse(depth) => self.link.rehearse_fetch(later, depth).await.map(drop),
            LaterWork::Fetch | LaterWork::Count => self.link.fetch(later).await,
        }
    }

    async fn check_source(
        &self,
        after: ListingMark,
        pass: &mut CheckPass,
    ) -> Result<(), LinkOutage> {
        let page = self.walk(after, &CheckVisitor(self)).await?;
        for UnheldVersion { key, name, state } in page.findings.into_iter().flatten() {
            let (count, cause) = match state {
                TargetState::Lacks | TargetState::Missing | TargetState::Lost => {
                    (&mut pass.missing, "missing at the target".to_owned())
                }
                TargetState::Deleted => (&mut pass.deleted, "deleted at the target".to_owned()),
                TargetState::Stale(what) => (&mut pass.differing, what.to_owned()),
                TargetState::Other(what) => (&mut pass.differing, what.to_string()),
                TargetState::Unexamined(cause) => (&mut pass.differing, cause),
                _ => (&mut pass.differing, "cannot be compared".to_owned()),
            };
            *count += 1;
            pass.reasons.note(&cause, &key, &name);
        }
        pass.stage = page.next.map_or(CheckStage::Ended, |next| CheckStage::Source(Some(next)));
        Ok(())
    }
}
