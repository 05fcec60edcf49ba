//! One page of a refill.

use futures::{StreamExt as _, stream};
use objects::{Failure, LostPage, LostVersion, RefillOutcome};

use super::state::{RefillPass, RefillStage};
use crate::fault::{LinkOutage, SendError};
use crate::sink::{CONCURRENCY, LinkSink};

impl LinkSink {
    /// Advances `pass` by a page. After an error it has counted what was refilled, and stays at its position.
    pub(crate) async fn advance_refill(&self, pass: &mut RefillPass) -> Result<(), LinkOutage> {
        if self.link.engine.is_adopting() {
            return Err(LinkOutage::Adopting);
        }
        match pass.stage.clone() {
            RefillStage::Counting(from) => {
                let page = self.lost_page(from).await?;
                let offline = page.versions.iter().filter(|it| it.is_offline()).count() as u64;
                pass.lost += page.versions.len() as u64;
                pass.offline += offline;
                pass.remaining = pass.lost - pass.offline;
                pass.stage = match page.next {
                    Some(next) => RefillStage::Counting(Some(next)),
                    None if pass.remaining > 0 => RefillStage::Filling(None),
                    None => RefillStage::Ended,
                };
            }
            RefillStage::Filling(from) => {
                let page = self.lost_page(from).await?;
                self.fill(&page.versions, pass).await?;
                pass.stage = match page.next {
                    Some(next) => RefillStage::Filling(Some(next)),
                    None => RefillStage::Ended,
                };
            }
            RefillStage::Ended => {}
        }
        if !pass.is_running() {
            // The others were deleted, or have healed with a version that shares their bytes.
            pass.remaining = 0;
        }
        Ok(())
    }

    async fn lost_page(&self, from: Option<String>) -> Result<LostPage, LinkOutage> {
        let page =
            self.link.engine.lost_versions(Some(self.link.target.bucket_id), from.as_deref());
        Ok(page.await?)
    }

    async fn fill(
        &self,
        versions: &[LostVersion],
        pass: &mut RefillPass,
    ) -> Result<(), LinkOutage> {
        let lost = versions.iter().filter(|version| !version.is_offline());
        let refills = Vec::from_iter(lost.map(|version| async move {
            (version, self.persevere(|| self.link.refill(version)).await)
        }));
        let mut refills = stream::iter(refills).buffer_unordered(CONCURRENCY);
        let mut busy = Vec::new();
        let mut failed = Vec::new();
        while let Some((version, outcome)) = refills.next().await {
            match outcome? {
                Ok(RefillOutcome::Refilled | RefillOutcome::Needless) => count_refilled(pass),
                Ok(RefillOutcome::Busy) => busy.push(version),
                Err(error) => failed.push((version, error)),
            }
        }
        // Copies of one object share a blob, which the first of them was refilling.
        for version in busy {
            match self.persevere(|| self.link.refill(version)).await? {
                Ok(RefillOutcome::Refilled | RefillOutcome::Needless) => count_refilled(pass),
                Ok(RefillOutcome::Busy) => failed.push((version, Failure::Contended.into())),
                Err(error) => failed.push((version, error)),
            }
        }
        // A repeated page meets the failures again, so only a whole one counts them.
        for (version, error) in failed {
            pass.unavailable += 1;
            pass.undecided += u64::from(!matches!(error, SendError::Impossible(_)));
            pass.remaining = pass.remaining.saturating_sub(1);
            pass.reasons.note(&error.to_string(), &version.key, &version.name.to_string());
        }
        Ok(())
    }
}

fn count_refilled(pass: &mut RefillPass) {
    pass.refilled += 1;
    pass.remaining = pass.remaining.saturating_sub(1);
    metrics::counter!("undercroft_replication_refilled_versions_total").increment(1);
}
