//! Scans a bucket in place of entries that its feed lacks: first its versions, then its removals.

use feed::{DeliveryOutcome, FeedRescan, FeedSink as _, ParkedEntry, ScanStep};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_records::name::REMOVED_KEPT_DAYS;
use object_records::replica::ChangeCause;
use object_records::version::VersionName;
use objects::{Failure, ListRequest, RemovedVersion, VersionPage, VersionsRequest};
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

use crate::link::OpenLink;
use crate::sink::LinkSink;
use crate::task::{LinkTask, TaskKind};

/// A scan parks a version that has stalled so often.
const ATTEMPTS_MAX: u32 = 3;
/// A version's date may precede its entry by the length of its upload.
const UPLOAD_MAX_MS: u64 = 24 * 3_600_000;

/// The key and the version behind which a listing continues.
pub(crate) type ListingMark = Option<(String, String)>;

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

impl OpenLink {
    /// A page of the source's versions, and the mark of the next.
    pub(crate) async fn list(
        &self,
        after: ListingMark,
        max: usize,
    ) -> Result<(VersionPage, ListingMark), Failure> {
        let Some(source) = &self.source else { return Ok(Default::default()) };
        let (after, version) = after.unzip();
        let list = ListRequest { prefix: self.prefix(), after, max, ..ListRequest::default() };
        let request =
            VersionsRequest { list, after_version: version.and_then(|it| VersionName::parse(&it)) };
        let mut page = Box::pin(self.engine.export_listing(source, &request)).await?;
        let next = page
            .next
            .take()
            .map(|(key, name)| (key, name.map(|it| it.to_string()).unwrap_or_default()));
        Ok((page, next))
    }
}

impl LinkSink {
    pub(crate) async fn scan_page(&self, rescan: &FeedRescan) -> Result<ScanStep, String> {
        let age_days =
            self.link.clock.now().seconds().saturating_sub(rescan.since_ms.seconds()) / (24 * 3600);
        if !rescan.is_full && age_days >= REMOVED_KEPT_DAYS {
            return Err(format!(
                "the link is over {REMOVED_KEPT_DAYS} days behind, so a resync may bring back deleted versions; start it \
                 with `undercroft replicate resync`"
            ));
        }
        let position =
            serde_json::from_value(rescan.position.clone()).unwrap_or(ScanPosition::Versions(None));
        match position {
            ScanPosition::Versions(after) => self.scan_versions(rescan, after).await,
            ScanPosition::Removals(after) => self.scan_removals(rescan, &after).await,
        }
    }

    /// Returns the entry to park if the task fails alone.
    pub(crate) async fn attempt_in_scan(
        &self,
        task: LinkTask,
    ) -> Result<Option<ParkedEntry>, String> {
        self.insist(&task, || self.attempt(&task)).await
    }

    async fn insist<F>(
        &self,
        task: &LinkTask,
        attempt: impl Fn() -> F,
    ) -> Result<Option<ParkedEntry>, String>
    where
        F: Future<Output = Result<DeliveryOutcome, String>>,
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
    ) -> Result<ScanStep, String> {
        let listed = self.link.list(after, self.feeds.tuning.page_entries).await;
        let (page, next) = listed.map_err(|error| error.to_string())?;
        // The oldest first, so that a key's current version at the target only moves forward.
        let listed = page.versions.iter().rev();
        let sends = Vec::from_iter(listed.map(|it| self.scan_version(rescan, it.key(), it.name)));
        let next = match next {
            Some(_) => ScanPosition::Versions(next),
            None => ScanPosition::Removals(String::new()),
        };
        self.finish_page(sends, Some(next)).await
    }

    async fn scan_version(
        &self,
        rescan: &FeedRescan,
        key: &str,
        name: VersionName,
    ) -> Result<Option<ParkedEntry>, String> {
        let _turn = self.link.turns.take(key).await;
        let Some(version) = self.find(key, Some(name)).await? else { return Ok(None) };
        // An edit of the rule uncovers the versions whose entries the feed has dropped.
        let was_dropped = version.found.version.replication().written_under > 0
            && is_within_gap(rescan, version.found.version.last_modified());
        let is_due = version.found.revision > rescan.after
            && (version.is_covered() || was_dropped)
            && version.shares_changes()
            && !version.is_withheld_marker();
        if !rescan.is_full && !is_due {
            return Ok(None);
        }
        let kind = if rescan.revives { TaskKind::Revived } else { TaskKind::Scanned };
        let task = version.task(kind);
        self.insist(&task, || self.send(&version, kind)).await
    }

    async fn scan_removals(&self, rescan: &FeedRescan, after: &str) -> Result<ScanStep, String> {
        let Some(source) = &self.link.source else { return Ok(ScanStep::default()) };
        let after = types::hex::decode(after).unwrap_or_default();
        let page = self.link.engine.export_removals(source, &after).await;
        let page = page.map_err(|error| error.to_string())?;
        let mut sends = Vec::new();
        for RemovedVersion { key, name, cause, revision } in page.versions {
            let task = LinkTask { key, name, kind: TaskKind::Removed, revision };
            // A restored site has forgotten its own removals, so an operator's resync returns them.
            let is_due =
                revision > rescan.after && (rescan.is_full || cause == ChangeCause::Client);
            if is_due && self.sends_removal(&task) {
                sends.push(self.attempt_in_scan(task));
            }
        }
        let next = page.next.map(|next| ScanPosition::Removals(types::hex::encode(&next)));
        self.finish_page(sends, next).await
    }

    /// Only a failure of the whole link repeats the page.
    async fn finish_page(
        &self,
        sends: Vec<impl Future<Output = Result<Option<ParkedEntry>, String>>>,
        next: Option<ScanPosition>,
    ) -> Result<ScanStep, String> {
        let next = next.and_then(|next| serde_json::to_value(next).ok());
        let mut step = ScanStep { next, ..ScanStep::default() };
        let mut running = stream::iter(sends).buffer_unordered(self.concurrency());
        while let Some(failed) = running.try_next().await? {
            step.tally.scanned += 1;
            step.failed.extend(failed);
        }
        Ok(step)
    }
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
