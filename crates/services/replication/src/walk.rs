//! The one walk over a bucket. The scan, the comparison, `verify` and the check after a restore only decide what to do with
//! each version.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_records::version::VersionName;
use objects::{ListRequest, VersionsRequest};

use crate::delivery::RuledVersion;
use crate::fault::LinkOutage;
use crate::link::{Evidence, TargetState};
use crate::sink::LinkSink;

/// The key and the version behind which a listing continues. It is stored.
pub(crate) type ListingMark = Option<(String, String)>;

/// The work of a walk on each version that a rule selects.
#[async_trait::async_trait]
pub(crate) trait VersionVisitor: Sync {
    type Finding: Send;

    /// The versions under way at once.
    fn concurrency(&self) -> usize;

    /// The walk has the key's turn.
    async fn visit(&self, version: &RuledVersion<'_>) -> Result<Self::Finding, LinkOutage>;
}

pub(crate) struct WalkedPage<T> {
    /// The versions that were listed, whether or not a rule selects them.
    pub(crate) listed: u64,
    /// In the order of the listing.
    pub(crate) findings: Vec<T>,
    /// `None` at the end.
    pub(crate) next: ListingMark,
}

impl LinkSink {
    /// Visits the page of the source's versions behind `after`. Only an outage ends it early.
    pub(crate) async fn walk<V: VersionVisitor>(
        &self,
        after: ListingMark,
        visitor: &V,
    ) -> Result<WalkedPage<V::Finding>, LinkOutage> {
        let Some(source) = &self.link.source else {
            return Ok(WalkedPage { listed: 0, findings: Vec::new(), next: None });
        };
        // A HEAD does not tell a missing bucket from a missing version.
        self.prober.probe(&self.link).await?;
        let (after, version) = after.unzip();
        let max = self.feeds.tuning.page_entries;
        let list = ListRequest { prefix: self.link.prefix(), after, max, ..ListRequest::default() };
        let after_version = version.and_then(|it| VersionName::parse(&it));
        let request = VersionsRequest { list, after_version };
        let page = Box::pin(self.link.engine.export_listing(source, &request)).await?;
        // The oldest first, so that a key's current version at the target only moves forward.
        let listed = page.versions.iter().enumerate().rev();
        let visits = Vec::from_iter(listed.map(|(at, listed)| async move {
            let _turn = self.link.turns.take(listed.key()).await;
            let Some(version) = self.find(listed.key(), Some(listed.name)).await? else {
                return Ok(None);
            };
            visitor.visit(&version).await.map(|finding| Some((at, finding)))
        }));
        let visits = stream::iter(visits).buffer_unordered(visitor.concurrency());
        let findings: Vec<_> = visits.try_collect().await?;
        let mut findings = Vec::from_iter(findings.into_iter().flatten());
        findings.sort_by_key(|(at, _)| *at);
        let next =
            page.next.map(|(key, name)| (key, name.map(|it| it.to_string()).unwrap_or_default()));
        Ok(WalkedPage {
            listed: page.versions.len() as u64,
            findings: findings.into_iter().map(|(_, finding)| finding).collect(),
            next,
        })
    }

    /// The version's state at the target. A failure that concerns only this version is a state too, and never a good one.
    pub(crate) async fn examine(
        &self,
        version: &RuledVersion<'_>,
        evidence: Evidence,
    ) -> Result<TargetState, LinkOutage> {
        let inspect = || self.link.inspect(version.key, &version.found.version, evidence);
        let state = self.persevere(inspect).await?;
        Ok(state.unwrap_or_else(|error| TargetState::Unexamined(error.to_string())))
    }
}
