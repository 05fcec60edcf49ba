//! The slow background comparison: it finds the versions that a target has lost since it took them.
//!
//! It reads only this site's own versions that a rule covers, and sends no removal. It sends a missing version only to a
//! target that would refuse one which it has deleted or expired. Any other difference may be the will of the target's
//! owner, so the comparison reports it and changes nothing.

use feed::{ParkedEntry, ScanStep};
use serde::Deserialize as _;
use serde_json::Value;

use crate::delivery::RuledVersion;
use crate::fault::LinkOutage;
use crate::link::{Evidence, TargetState};
use crate::sink::LinkSink;
use crate::target::TargetKind;
use crate::task::TaskKind;
use crate::walk::{ListingMark, VersionVisitor};

/// Few, so that new versions keep the line.
const LOOKS_AT_ONCE: usize = 4;

enum ComparedVersion {
    /// No rule covers it, or the feed still works on it.
    Skipped,
    Settled,
    Sent,
    InDoubt(String),
    Failed(Box<ParkedEntry>),
}

/// The response to a version's state at the target.
#[derive(Debug, PartialEq, Eq)]
enum Remedy {
    None,
    /// The target decides whether it takes the version.
    Offer,
    Report(String),
}

fn remedy_for(state: TargetState, kind: TargetKind) -> Remedy {
    match state {
        TargetState::Holds(_) | TargetState::Unproven | TargetState::Expired => Remedy::None,
        // The target refuses a deleted version. That marks it here, so lifecycle spares the last copy.
        TargetState::Lacks | TargetState::Deleted => Remedy::Offer,
        TargetState::Lost => Remedy::Offer,
        // Only Undercroft is sure to keep its own later tags and longer lock.
        TargetState::Stale(_) if kind == TargetKind::Undercroft => Remedy::Offer,
        TargetState::Stale(what) => Remedy::Report(what.to_owned()),
        TargetState::Other(what) => Remedy::Report(what.to_string()),
        TargetState::Unexamined(cause) => Remedy::Report(format!("cannot be compared: {cause}")),
        TargetState::HoldsWithout(_, what) => Remedy::Report(format!("kept without {what}")),
        TargetState::Missing => {
            Remedy::Report("missing at the target, which may have deleted it".to_owned())
        }
    }
}

struct ComparisonVisitor<'a>(&'a LinkSink);

#[async_trait::async_trait]
impl VersionVisitor for ComparisonVisitor<'_> {
    type Finding = ComparedVersion;

    fn concurrency(&self) -> usize {
        LOOKS_AT_ONCE
    }

    async fn visit(&self, version: &RuledVersion<'_>) -> Result<ComparedVersion, LinkOutage> {
        self.0.compare_version(version).await
    }
}

impl LinkSink {
    pub(crate) async fn compare_page(&self, position: &Value) -> Result<ScanStep, LinkOutage> {
        let after = ListingMark::deserialize(position).unwrap_or_default();
        let page = self.walk(after, &ComparisonVisitor(self)).await?;
        let next = page.next.and_then(|next| serde_json::to_value(next).ok());
        let mut step = ScanStep { next, ..ScanStep::default() };
        for compared in page.findings {
            match compared {
                ComparedVersion::Skipped => continue,
                ComparedVersion::Settled => {}
                ComparedVersion::Sent => step.tally.sent += 1,
                ComparedVersion::InDoubt(doubt) => step.tally.doubts.push(doubt),
                ComparedVersion::Failed(parked) => step.failed.push(*parked),
            }
            step.tally.scanned += 1;
        }
        step.tally.in_doubt = step.tally.doubts.len() as u64;
        metrics::counter!("undercroft_replication_repaired_versions_total")
            .increment(step.tally.sent);
        Ok(step)
    }

    async fn compare_version(
        &self,
        version: &RuledVersion<'_>,
    ) -> Result<ComparedVersion, LinkOutage> {
        if !self.is_comparable(version) || self.is_pending(version).await? {
            return Ok(ComparedVersion::Skipped);
        }
        let remedy = match self.examine(version, Evidence::Headers).await? {
            // 0.3 has marked versions without parking them. The offer clears the mark.
            TargetState::Holds(_) if version.is_marked() => Remedy::Offer,
            // Its parked entry ended with that rule, and only an operator may send what is older than the present one.
            _ if !version.is_covered() => {
                Remedy::Report("it failed under an earlier rule".to_owned())
            }
            // A target of 0.3 refuses a version that it has removed only after the whole body.
            TargetState::Lacks if version.is_marked() => {
                Remedy::Report("it has failed, and the target still lacks it".to_owned())
            }
            TargetState::Expired
                if version.found.is_head && version.found.version.object().is_some() =>
            {
                Remedy::Report("current here, but the target's lifecycle has expired it".to_owned())
            }
            state => remedy_for(state, self.link.target.kind),
        };
        match remedy {
            Remedy::None => Ok(ComparedVersion::Settled),
            Remedy::Offer => self.offer(version).await,
            Remedy::Report(doubt) => self.report(version, &doubt).await,
        }
    }

    pub(crate) fn is_comparable(&self, version: &RuledVersion<'_>) -> bool {
        let found = &version.found;
        if version.is_withheld_marker() || version.is_replica() || found.needs_customer_key() {
            return false;
        }
        // A target without our ids shows only current versions, and takes the parked ones in their order.
        if !self.link.keeps_ids()
            && (!found.is_head || (version.is_marked() && version.is_covered()))
        {
            return false;
        }
        version.is_covered() || version.is_marked()
    }

    async fn offer(&self, version: &RuledVersion<'_>) -> Result<ComparedVersion, LinkOutage> {
        if let Some(parked) = self.send_in_scan(version, TaskKind::Scanned).await? {
            return Ok(ComparedVersion::Failed(Box::new(parked)));
        }
        match self.examine(version, Evidence::Headers).await? {
            TargetState::Holds(_) => Ok(ComparedVersion::Sent),
            TargetState::Stale(what) => self.report(version, what).await,
            TargetState::Unexamined(cause) => self.report(version, &cause).await,
            _ => Ok(ComparedVersion::Settled),
        }
    }

    async fn report(
        &self,
        version: &RuledVersion<'_>,
        doubt: &str,
    ) -> Result<ComparedVersion, LinkOutage> {
        let name = version.found.version.name();
        // A client's change since the first read explains the difference.
        let current = self.find(version.key, Some(name)).await?;
        if current.is_none_or(|current| current.found.revision != version.found.revision) {
            return Ok(ComparedVersion::Skipped);
        }
        Ok(ComparedVersion::InDoubt(format!("{:?} (version {name}): {doubt}", version.key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_targets_owner_may_have_done_is_never_overwritten() {
        for kind in [TargetKind::Undercroft, TargetKind::Minio, TargetKind::S3] {
            assert_eq!(remedy_for(TargetState::Expired, kind), Remedy::None);
            for state in [TargetState::Missing, TargetState::Unexamined(String::new())] {
                assert!(matches!(remedy_for(state, kind), Remedy::Report(_)));
            }
            let is_offered = remedy_for(TargetState::Stale("other tags"), kind) == Remedy::Offer;
            assert_eq!(is_offered, kind == TargetKind::Undercroft);
        }
    }
}
