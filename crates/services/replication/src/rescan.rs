//! Scans a bucket in place of entries that its feed lacks: first its versions, then its removals.

use feed::{DeliveryOutcome, FeedRescan, FeedSink as _, ParkedEntry, ScanStep};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_records::name::REMOVED_KEPT_DAYS;
use object_records::replica::ChangeCause;
use objects::RemovedVersion;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

use crate::delivery::RuledVersion;
use crate::fault::LinkOutage;
use crate::sink::LinkSink;
use crate::task::{LinkTask, TaskKind};
use crate::walk::{ListingMark, VersionVisitor};

/// A scan parks a version that has stalled so often.
const ATTEMPTS_MAX: u32 = 3;
/// A version's date may precede its entry by the length of its upload.
const UPLOAD_MAX_MS: u64 = 24 * 3_600_000;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ScanPosition {
    Versions(ListingMark),
    /// The key of the last record, in hexadecimal.
    Removals(String),
}

/// Whether the entry of a version with this date may be among those that the scan replaces.
fn is_within_gap(rescan: &FeedRescan, date: UnixMillis) -> bool {
    let is_first_copy = rescan.after == Revision(0);
    let allowance_ms = if is_first_copy { 0 } else { UPLOAD_MAX_MS };
    date.0.saturating_add(allowance_ms) >= rescan.since_ms.0
}

/// One scan's work on a version.
struct ScanVisitor<'a> {
    sink: &'a LinkSink,
    rescan: &'a FeedRescan,
}

#[async_trait::async_trait]
impl VersionVisitor for ScanVisitor<'_> {
    type Finding = Option<ParkedEntry>;

    fn concurrency(&self) -> usize {
        self.sink.concurrency()
    }

    async fn visit(&self, version: &RuledVersion<'_>) -> Result<Self::Finding, LinkOutage> {
        let rescan = self.rescan;
        // An edit of the rule uncovers the versions whose entries the feed has dropped.
        let was_dropped = version.found.version.replication().written_under > 0
            && is_within_gap(rescan, version.found.version.last_modified());
        let is_due = version.found.revision > rescan.after
            && (version.is_covered() || was_dropped)
            && version.shares_changes()
            && !version.is_withheld_marker();
        let kind = match rescan {
            FeedRescan { revives: true, .. } => TaskKind::Revived,
            FeedRescan { is_full: true, .. } => TaskKind::Resynced,
            _ if is_due => TaskKind::Scanned,
            _ => return Ok(None),
        };
        self.sink.send_in_scan(version, kind).await
    }
}

impl LinkSink {
    pub(crate) async fn scan_page(&self, rescan: &FeedRescan) -> Result<ScanStep, LinkOutage> {
        let age_days =
            self.link.clock.now().seconds().saturating_sub(rescan.since_ms.seconds()) / (24 * 3600);
        if !rescan.is_full && age_days >= REMOVED_KEPT_DAYS {
            return Err(LinkOutage::TooFarBehind(REMOVED_KEPT_DAYS));
        }
        let position =
            serde_json::from_value(rescan.position.clone()).unwrap_or(ScanPosition::Versions(None));
        match position {
            ScanPosition::Versions(after) => self.scan_versions(rescan, after).await,
            ScanPosition::Removals(after) => self.scan_removals(rescan, &after).await,
        }
    }

    /// Returns the entry to park if the version fails alone. The caller has the key's turn.
    pub(crate) async fn send_in_scan(
        &self,
        version: &RuledVersion<'_>,
        kind: TaskKind,
    ) -> Result<Option<ParkedEntry>, LinkOutage> {
        self.insist(&version.task(kind), || self.send(version, kind)).await
    }

    async fn insist<F>(
        &self,
        task: &LinkTask,
        attempt: impl Fn() -> F,
    ) -> Result<Option<ParkedEntry>, LinkOutage>
    where
        F: Future<Output = Result<DeliveryOutcome, LinkOutage>>,
    {
        let mut attempts = 1;
        loop {
            match Box::pin(attempt()).await? {
                DeliveryOutcome::Stalled(_) if attempts < ATTEMPTS_MAX => attempts += 1,
                outcome => return Ok(task.to_parked(outcome, self.link.clock.now())),
            }
        }
    }

    async fn scan_versions(
        &self,
        rescan: &FeedRescan,
        after: ListingMark,
    ) -> Result<ScanStep, LinkOutage> {
        let page = self.walk(after, &ScanVisitor { sink: self, rescan }).await?;
        let next = match page.next {
            Some(_) => ScanPosition::Versions(page.next),
            None => ScanPosition::Removals(String::new()),
        };
        Ok(step_of(page.listed, page.findings, Some(next)))
    }

    async fn scan_removals(
        &self,
        rescan: &FeedRescan,
        after: &str,
    ) -> Result<ScanStep, LinkOutage> {
        let Some(source) = &self.link.source else { return Ok(ScanStep::default()) };
        let after = types::hex::decode(after).unwrap_or_default();
        let page = self.link.engine.export_removals(source, &after).await?;
        let mut sends = Vec::new();
        for RemovedVersion { key, name, cause, revision } in page.versions {
            let task = LinkTask { key, name, kind: TaskKind::Removed, revision };
            // A restored site has forgotten its own removals, so an operator's resync returns them.
            let is_due =
                revision > rescan.after && (rescan.is_full || cause == ChangeCause::Client);
            if is_due && self.sends_removal(&task) {
                sends.push(async move { self.insist(&task, || self.attempt(&task)).await });
            }
        }
        let next = page.next.map(|next| ScanPosition::Removals(types::hex::encode(&next)));
        // Only a failure of the whole link repeats the page.
        let failed: Vec<_> =
            stream::iter(sends).buffer_unordered(self.concurrency()).try_collect().await?;
        Ok(step_of(failed.len() as u64, failed, next))
    }
}

fn step_of(scanned: u64, failed: Vec<Option<ParkedEntry>>, next: Option<ScanPosition>) -> ScanStep {
    let next = next.and_then(|next| serde_json::to_value(next).ok());
    let mut step = ScanStep { next, ..ScanStep::default() };
    step.tally.scanned = scanned;
    step.failed.extend(failed.into_iter().flatten());
    step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_covers_uploads_that_began_before_it_and_a_first_copy_does_not() {
        let since_ms = UnixMillis(2 * UPLOAD_MAX_MS);
        let dates = [UnixMillis(0), UnixMillis(since_ms.0 - 1), since_ms];
        for (after, expected) in [(7, [false, true, true]), (0, [false, false, true])] {
            let rescan = FeedRescan { after: Revision(after), since_ms, ..FeedRescan::default() };
            assert_eq!(dates.map(|date| is_within_gap(&rescan, date)), expected);
        }
    }
}
