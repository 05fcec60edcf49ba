//! Scans a bucket in place of entries that its feed lacks: first its versions, then its removals.

use feed::{DeliveryOutcome, FeedRescan, RescanStep};
use futures::{StreamExt as _, stream};
use object_records::name::REMOVED_KEPT_DAYS;
use object_records::replica::ChangeCause;
use object_records::version::VersionName;
use objects::{Failure, ListRequest, VersionPage, VersionsRequest};
use serde::{Deserialize, Serialize};

use crate::link::{OpenLink, SendReason};
use crate::sink::{CONCURRENCY, LinkSink};

const PAGE_VERSIONS: usize = 500;

/// The key and the version behind which a listing continues.
pub(crate) type ListingMark = Option<(String, String)>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ScanPosition {
    Versions(ListingMark),
    /// The key of the last record, in hexadecimal.
    Removals(String),
}

impl OpenLink {
    /// A page of the source's versions, and the mark of the next.
    pub(crate) async fn list(
        &self,
        after: ListingMark,
    ) -> Result<(VersionPage, ListingMark), Failure> {
        let Some(source) = &self.source else { return Ok(Default::default()) };
        let (after, version) = after.unzip();
        // With several rules the scan passes the keys between their prefixes.
        let prefix = match &self.rules.rules[..] {
            [only] => only.prefix.clone(),
            _ => String::new(),
        };
        let list = ListRequest { prefix, after, max: PAGE_VERSIONS, ..ListRequest::default() };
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
    pub(crate) async fn scan_page(&self, rescan: &FeedRescan) -> Result<RescanStep, String> {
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
        let (outcomes, next) = match position {
            ScanPosition::Versions(after) => self.scan_versions(rescan, after).await?,
            ScanPosition::Removals(after) => self.scan_removals(rescan, &after).await?,
        };
        let next = next.and_then(|next| serde_json::to_value(next).ok());
        let mut step = RescanStep { next, scanned: outcomes.len() as u64, ..RescanStep::default() };
        for outcome in outcomes {
            step.refused.note(outcome?);
        }
        Ok(step)
    }

    async fn scan_versions(
        &self,
        rescan: &FeedRescan,
        after: ListingMark,
    ) -> Result<ScannedPage, String> {
        let (page, next) = self.link.list(after).await.map_err(|error| error.to_string())?;
        let reason = SendReason::Scanned { revives: rescan.revives };
        // The oldest first, so that a key's current version at the target only moves forward.
        let versions =
            page.versions.iter().rev().map(|listed| (listed.key().to_owned(), listed.name));
        let sends = Vec::from_iter(versions).into_iter().map(|(key, name)| async move {
            self.sync(&key, name, reason, |found, rule| {
                let facts = found.version.replication();
                let is_sent =
                    facts.cause != ChangeCause::Replica || rule.replica_changes == Some(true);
                rescan.is_full
                    || (found.revision > rescan.after
                        && rule.covers(facts.written_under)
                        && is_sent)
            })
            .await
        });
        let next = if next.is_some() {
            ScanPosition::Versions(next)
        } else {
            ScanPosition::Removals(String::new())
        };
        Ok((until_failures(sends.collect()).await, Some(next)))
    }

    async fn scan_removals(&self, rescan: &FeedRescan, after: &str) -> Result<ScannedPage, String> {
        let Some(source) = &self.link.source else { return Ok((Vec::new(), None)) };
        let after = types::hex::decode(after).unwrap_or_default();
        let mut page = self
            .link
            .engine
            .export_removals(source, &after)
            .await
            .map_err(|error| error.to_string())?;
        // A removal from before the rule stays here: the target may be the copy from which it is to be undone.
        page.versions.retain(|removed| {
            let rule =
                self.link.rule_of_key(&removed.key).filter(|rule| rule.deletes == Some(true));
            removed.revision > rescan.after
                && rule.is_some_and(|rule| removed.revision.0 >= rule.deletes_since)
        });
        let sends =
            page.versions.into_iter().map(|it| async move { self.remove(&it.key, it.name).await });
        Ok((
            until_failures(sends.collect()).await,
            page.next.map(|next| ScanPosition::Removals(types::hex::encode(&next))),
        ))
    }
}

type ScannedPage = (Vec<Result<DeliveryOutcome, String>>, Option<ScanPosition>);

/// Runs `sends` side by side. It goes on after a few failures, which may concern single versions.
async fn until_failures<F>(sends: Vec<F>) -> Vec<Result<DeliveryOutcome, String>>
where
    F: Future<Output = Result<DeliveryOutcome, String>>,
{
    let (mut running, mut outcomes, mut failures) =
        (stream::iter(sends).buffer_unordered(CONCURRENCY), Vec::new(), 0);
    while failures < CONCURRENCY
        && let Some(outcome) = running.next().await
    {
        failures = if outcome.is_err() { failures + 1 } else { 0 };
        outcomes.push(outcome);
    }
    outcomes
}
