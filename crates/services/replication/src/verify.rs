//! Compares both sides of a link, a page at a time: first each version of the source with the target's answer to HEAD,
//! then the target's listing with the source. It reads whole bodies only where the target's ETag is no digest.

use bucket_rules::ReplicationRule;
use copy_verdict::CopyState;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_records::version::VersionName;
use s3_client::{RemoteVersion, S3Error};
use serde::{Deserialize, Serialize};
use time::format_description::well_known::Rfc3339;

use crate::delivery::RuledVersion;
use crate::error::ReplicationError;
use crate::fault::LinkOutage;
use crate::handle::{LinkStatus, Replication};
use crate::link::{Evidence, OpenLink, TargetState};
use crate::sink::{CONCURRENCY, LinkSink};
use crate::walk::{ListingMark, VersionVisitor};

/// One page of a comparison.
#[derive(Debug, Default)]
pub struct VerifyPage {
    /// The versions of the source that were compared.
    pub compared: u64,
    /// The versions that differ.
    pub differences: Vec<VersionDifference>,
    /// The differences that follow from the kind of the target or from the rules.
    pub omissions: Vec<VersionDifference>,
    /// Describes what no page compares.
    pub exclusions: Vec<String>,
    /// The position of the next page; `None` at the end.
    pub next: Option<String>,
}

/// A version that is not the same on both sides.
#[derive(Debug)]
pub struct VersionDifference {
    /// Its key.
    pub key: String,
    /// Its id.
    pub version: String,
    /// The difference, such as `missing at the target`.
    pub what: String,
}

#[derive(Serialize, Deserialize)]
enum VerifyPosition {
    Source(ListingMark),
    Target(ListingMark),
}

/// The finding about a version that a rule selects.
enum VersionFinding {
    Equal,
    Omission(VersionDifference),
    Difference(VersionDifference),
}

fn unreadable(error: S3Error) -> ReplicationError {
    ReplicationError::Target("read the target", error)
}

fn mirrors_deletions(rule: &ReplicationRule) -> bool {
    rule.deletes == Some(true) && rule.sends_markers()
}

fn nanos_of(text: &str) -> Option<i128> {
    Some(time::OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos())
}

impl Replication {
    /// Compares the page at `position`, which an earlier page has returned.
    ///
    /// # Errors
    /// [`ReplicationError`].
    #[runtime::boxed]
    pub async fn verify(
        &self,
        status: &LinkStatus,
        position: Option<&str>,
    ) -> Result<VerifyPage, ReplicationError> {
        let link = self.open_listed(status).await?;
        LinkSink::new(self.feeds.clone(), link).verify_page(position).await
    }
}

impl LinkSink {
    pub(crate) async fn verify_page(
        &self,
        position: Option<&str>,
    ) -> Result<VerifyPage, ReplicationError> {
        let position = position.map_or(Ok(VerifyPosition::Source(None)), serde_json::from_str);
        match position.map_err(|_| ReplicationError::invalid("the position is malformed"))? {
            VerifyPosition::Source(after) => Ok(self.verify_source(after).await?),
            VerifyPosition::Target(after) => self.link.verify_target(after).await,
        }
    }

    async fn verify_source(&self, after: ListingMark) -> Result<VerifyPage, LinkOutage> {
        let walked = self.walk(after, &VerifyVisitor(self)).await?;
        let mut page = VerifyPage::before(match walked.next {
            Some(_) => Some(VerifyPosition::Source(walked.next)),
            None => self.link.keeps_ids().then_some(VerifyPosition::Target(None)),
        });
        page.exclusions = self.link.exclusions();
        for finding in walked.findings.into_iter().flatten() {
            page.note(finding);
            page.compared += 1;
        }
        Ok(page)
    }
}

struct VerifyVisitor<'a>(&'a LinkSink);

#[async_trait::async_trait]
impl VersionVisitor for VerifyVisitor<'_> {
    /// `None` for a version that cannot be compared by its kind.
    type Finding = Option<VersionFinding>;

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    async fn visit(&self, version: &RuledVersion<'_>) -> Result<Self::Finding, LinkOutage> {
        let link = &self.0.link;
        let RuledVersion { key, found, .. } = version;
        let name = found.version.name();
        let named = |what: &str| VersionDifference {
            key: (*key).to_owned(),
            version: name.to_string(),
            what: what.to_owned(),
        };
        let differs = |what: &str| VersionFinding::Difference(named(what));
        let Some(source) = &link.source else { return Ok(None) };
        let Some(own) = link.engine.export_loss(source, key, name).await? else { return Ok(None) };
        match own.verdict.state() {
            CopyState::Readable => {}
            CopyState::Lost => return Ok(Some(differs("its bytes are lost on this site"))),
            CopyState::Unknown => {
                return Ok(Some(differs(
                    "cannot be compared: its drives on this site are offline",
                )));
            }
        }
        if !found.is_head && !link.keeps_ids() {
            let omission =
                || VersionFinding::Omission(named("noncurrent, and not replicated in full"));
            return Ok(version.is_marked().then(omission));
        }
        if found.needs_customer_key() {
            return Ok(Some(differs("never sent: only its writer has its key (SSE-C)")));
        }
        Ok(Some(match self.0.examine(version, Evidence::Bytes).await? {
            TargetState::Holds(_) => VersionFinding::Equal,
            TargetState::HoldsWithout(_, what) => {
                VersionFinding::Omission(named(&format!("kept without {what}")))
            }
            TargetState::Unproven => differs("cannot be compared: its ETag there is no digest"),
            TargetState::Unexamined(cause) => differs(&format!("cannot be compared: {cause}")),
            TargetState::Stale(what) => differs(what),
            TargetState::Other(what) => differs(&what.to_string()),
            TargetState::Lost => differs("missing at the target, which has lost its bytes"),
            TargetState::Deleted => differs("missing at the target, which has deleted it"),
            TargetState::Expired => {
                differs("missing at the target, whose lifecycle has expired it")
            }
            TargetState::Lacks | TargetState::Missing => match found.version.object() {
                Some(_) => differs("missing at the target"),
                None => differs("marker missing at the target"),
            },
        }))
    }
}

impl VerifyPage {
    fn before(next: Option<VerifyPosition>) -> Self {
        Self { next: next.and_then(|next| serde_json::to_string(&next).ok()), ..Self::default() }
    }

    fn note(&mut self, finding: VersionFinding) {
        match finding {
            VersionFinding::Equal => {}
            VersionFinding::Omission(omission) => self.omissions.push(omission),
            VersionFinding::Difference(difference) => self.differences.push(difference),
        }
    }
}

impl OpenLink {
    fn exclusions(&self) -> Vec<String> {
        let rules = &self.rules.rules;
        let mut exclusions = Vec::new();
        if !rules.iter().any(|rule| rule.prefix.is_empty() && rule.tags.is_empty()) {
            exclusions.push("objects outside the prefixes and tags of the rules".to_owned());
        }
        if !rules.iter().all(|rule| rule.sends_markers()) {
            exclusions.push("delete markers that the rules keep back".to_owned());
        }
        if !self.keeps_ids() {
            exclusions.push("noncurrent versions".to_owned());
        }
        if !self.keeps_ids() || !rules.iter().all(mirrors_deletions) {
            exclusions.push("versions that only the target has".to_owned());
        }
        exclusions
    }

    async fn verify_target(&self, after: ListingMark) -> Result<VerifyPage, ReplicationError> {
        let query = s3_client::VersionQuery { after, ..Default::default() };
        let listing = self.store.list(&query).await.map_err(unreadable)?;
        let mut page =
            VerifyPage::before(listing.next.map(|next| VerifyPosition::Target(Some(next))));
        let checks =
            stream::iter(listing.versions).map(|listed| Box::pin(self.compare_listed(listed)));
        let findings: Vec<_> = checks.buffered(CONCURRENCY).try_collect().await?;
        findings.into_iter().flatten().for_each(|finding| page.note(finding));
        Ok(page)
    }

    async fn compare_listed(
        &self,
        listed: RemoteVersion,
    ) -> Result<Option<VersionFinding>, ReplicationError> {
        let RemoteVersion { key, version_id, is_latest, last_modified, .. } = listed;
        let Some(rule) = self.rule_of_key(&key) else { return Ok(None) };
        let is_mirror = mirrors_deletions(rule);
        let name = VersionName::parse(&version_id)
            .filter(|_| key.len() <= types::limits::OBJECT_KEY_MAX_BYTES);
        let found = match name {
            Some(name) => self.read(&key, Some(name)).await?,
            None => None,
        };
        let date_s = nanos_of(&last_modified).map(|nanos| nanos / 1_000_000_000);
        let is_current_only_there = is_latest && found.as_ref().is_none_or(|own| !own.is_head);
        let finding = match found {
            None => is_mirror.then_some("only at the target"),
            Some(own)
                if date_s
                    != Some((self.target.kind.date_ns(&own.version) / 1_000_000_000).into()) =>
            {
                Some("other date")
            }
            Some(_) => (is_mirror && is_current_only_there).then_some("current only at the target"),
        };
        let named = |what: &str| VersionDifference {
            key: key.clone(),
            version: version_id.clone(),
            what: what.to_owned(),
        };
        if let Some(what) = finding {
            return Ok(Some(VersionFinding::Difference(named(what))));
        }
        // A backup keeps what was deleted here, but after a fail-over it would serve that in place of a live object.
        let hides_object = is_current_only_there
            && key.len() <= types::limits::OBJECT_KEY_MAX_BYTES
            && self.read(&key, None).await?.is_some_and(|head| head.version.object().is_some());
        Ok(hides_object.then(|| VersionFinding::Omission(named("current only at the target"))))
    }
}
