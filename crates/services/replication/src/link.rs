//! Brings one version of the target up to date.

use std::sync::Arc;

use bucket_rules::{ReplicationRule, ReplicationRules};
use http::Method;
use object_records::object::Object;
use object_records::replica::ChangeCause;
use object_records::version::{Version, VersionName};
use objects::{Engine, ExportedVersion, Failure, Tags};
use outbound::{HttpReply, RequestBody};
use runtime::Clock;
use s3_client::{BucketClient, S3Error, S3Request};
use tokio::sync::Semaphore;
use types::{BucketId, Revision};

use crate::error::ReplicationError;
use crate::handle::{Replication, SourceProof};
use crate::target::{ReplicationTarget, TargetKind};
use crate::turns::KeyTurns;
use crate::wire;
use s3_client::pace::BandwidthLimit;

/// Bodies that a link streams at once.
pub(crate) const STREAMS_MAX: usize = 4;
/// A longer version is sent only if the target lacks it. For a shorter one that question costs more than a repetition.
const UNASKED_MAX_BYTES: u64 = 1 << 20;

/// One bucket and one of its targets.
pub(crate) struct OpenLink {
    pub(crate) engine: Engine,
    pub(crate) clock: Arc<dyn Clock>,
    /// `None` when the bucket is deleted: only removals are left to send.
    pub(crate) source: Option<SourceProof>,
    pub(crate) target: ReplicationTarget,
    pub(crate) target_read: Revision,
    pub(crate) client: BucketClient,
    pub(crate) rules: ReplicationRules,
    pub(crate) limit: Option<Arc<BandwidthLimit>>,
    pub(crate) streams: Semaphore,
    pub(crate) turns: KeyTurns,
}

/// The reason to look at a version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendReason {
    /// It is new.
    Created,
    /// Its tags or its lock have changed.
    Changed,
    /// The target may have it or not. With `revives`, it takes a version that it has removed.
    Scanned { revives: bool },
}

/// A version has not reached the target.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(transparent)]
    Target(#[from] S3Error),
    #[error(transparent)]
    Source(#[from] Failure),
    /// No retry can help.
    #[error("{0}")]
    Impossible(&'static str),
}

impl Replication {
    pub(crate) async fn open_link(
        &self,
        (bucket, id): (&str, BucketId),
        name: &str,
        rules: &serde_json::Value,
    ) -> Result<OpenLink, ReplicationError> {
        let missing = || ReplicationError::NoTarget(bucket.to_owned(), name.to_owned());
        let (target, target_read) = self.find_target(id, name).await?.ok_or_else(missing)?;
        let rules = serde_json::from_value(rules.clone()).map(|it| target.limits.enforce(it));
        let clock = self.feeds.runtime.clock.clone();
        Ok(OpenLink {
            engine: self.engine.clone(),
            source: self.source_by_id(bucket, id).await?,
            client: self.client(&target.url, &target.region, self.key_of(&target)?)?,
            rules: rules.map_err(|_| {
                ReplicationError::invalid("a newer release has written these rules")
            })?,
            limit: target
                .bandwidth
                .map(|limit| Arc::new(BandwidthLimit::new(limit, clock.clone()))),
            clock,
            target,
            target_read,
            streams: Semaphore::new(STREAMS_MAX),
            turns: KeyTurns::default(),
        })
    }
}

impl OpenLink {
    pub(crate) fn keeps_ids(&self) -> bool {
        self.target.kind != TargetKind::S3
    }

    /// The version of this name, or the current one.
    pub(crate) async fn read(
        &self,
        key: &str,
        name: Option<VersionName>,
    ) -> Result<Option<ExportedVersion>, Failure> {
        let Some(source) = &self.source else { return Ok(None) };
        Box::pin(self.engine.export_version(source, key, name)).await
    }

    /// The rule that decides on the markers and the removals of `key`.
    pub(crate) fn rule_of_key(&self, key: &str) -> Option<&ReplicationRule> {
        self.rules.deciding(key, &Tags::new()).pop()
    }

    /// The rule that sends this version.
    pub(crate) fn rule_for(&self, key: &str, version: &Version) -> Option<&ReplicationRule> {
        match version {
            Version::Object(object) => self.rules.deciding(key, &object.tags).pop(),
            Version::Marker(marker) if marker.replication.cause == ChangeCause::Lifecycle => None,
            Version::Marker(_) => self.rule_of_key(key).filter(|rule| rule.sends_markers()),
        }
    }

    /// A request to a version; on a target without our ids, to the current one.
    pub(crate) fn request(&self, method: Method, key: &str, name: VersionName) -> S3Request {
        let request = self.client.object(method, key);
        if self.keeps_ids() {
            request.query("versionId", &self.target.kind.spell(name))
        } else {
            request
        }
    }

    /// A request that stores a version, with its identity if the target keeps that.
    pub(crate) fn write(
        &self,
        method: Method,
        key: &str,
        version: &Version,
        reason: SendReason,
    ) -> S3Request {
        let (request, kind) = (self.client.object(method, key), self.target.kind);
        if !self.keeps_ids() {
            return request;
        }
        let request = wire::with_identity(
            wire::as_replica(request, &kind.spell(version.name())),
            kind,
            version,
        );
        match reason {
            SendReason::Scanned { revives: true } => request.header("x-undercroft-revive", "true"),
            _ => request,
        }
    }

    /// The target's answer to HEAD. `Ok(None)`: it lacks the version. Status 405: that is a delete marker.
    pub(crate) async fn head(
        &self,
        key: &str,
        name: VersionName,
    ) -> Result<Option<HttpReply>, S3Error> {
        // MinIO would otherwise ask its own targets, and this site may be one of them.
        let request = self.request(Method::HEAD, key, name);
        let request = if self.keeps_ids() {
            request.header("x-minio-source-proxy-request", "false")
        } else {
            request
        };
        match request.send().await {
            Err(error) if error.status() == Some(404) => Ok(None),
            reply => reply.map(Some),
        }
    }

    pub(crate) async fn has_marker(&self, key: &str, name: VersionName) -> Result<bool, S3Error> {
        match self.head(key, name).await {
            Err(error) if error.status() == Some(405) => Ok(true),
            found => Ok(found?.is_none() && !self.keeps_ids()),
        }
    }

    /// The caller has the key's turn.
    pub(crate) async fn send(
        &self,
        key: &str,
        found: &ExportedVersion,
        rule: &ReplicationRule,
        reason: SendReason,
    ) -> Result<(), SendError> {
        let (version, is_new) = (&found.version, reason == SendReason::Created);
        // A target without our ids has no name for a noncurrent version.
        if !self.keeps_ids() && !found.is_head && !is_new {
            return Ok(());
        }
        let Some(object) = version.object() else {
            return Ok(self.send_marker(key, version, reason).await?);
        };
        if found.needs_customer_key() {
            return Err(SendError::Impossible("only its writer has its key (SSE-C)"));
        }
        let must_ask = !is_new || (self.keeps_ids() && object.len > UNASKED_MAX_BYTES);
        let stored = if must_ask { self.head(key, version.name()).await? } else { None };
        match stored.map(|reply| is_same(&reply, object)) {
            Some(false) if self.keeps_ids() => {
                Err(SendError::Impossible("the target has another object under its version id"))
            }
            Some(true) if reason == SendReason::Changed || may_have_changed(object) => {
                Ok(self.send_metadata(key, version, object).await?)
            }
            Some(true) => Ok(()),
            Some(false) | None => {
                match Box::pin(self.upload(key, version, object, rule, reason)).await {
                    // The target has the version, or has removed it.
                    Err(SendError::Target(error)) if error.status() == Some(412) => Ok(()),
                    sent => sent,
                }
            }
        }
    }

    async fn send_marker(
        &self,
        key: &str,
        marker: &Version,
        reason: SendReason,
    ) -> Result<(), S3Error> {
        // The same request twice would remove the marker from MinIO, and add a second one to other servers.
        let must_ask = self.target.kind != TargetKind::Undercroft;
        if must_ask && self.has_marker(key, marker.name()).await? {
            return Ok(());
        }
        let mut request = self.write(Method::DELETE, key, marker, reason);
        if self.keeps_ids() {
            request = request.header("x-minio-source-deletemarker", "true");
        }
        if must_ask {
            request = request.body(RequestBody::once(Default::default()), 0);
        }
        request.send().await.map(drop)
    }

    async fn send_metadata(
        &self,
        key: &str,
        version: &Version,
        object: &Object,
    ) -> Result<(), S3Error> {
        let (kind, name) = (self.target.kind, version.name());
        let setting = |method, which| self.request(method, key, name).query(which, "");
        if self.keeps_ids() {
            let source = format!("{}?versionId={}", self.client.path_of(key), kind.spell(name));
            let mut copy = wire::with_metadata(
                self.write(Method::PUT, key, version, SendReason::Changed),
                kind,
                object,
            );
            if kind == TargetKind::Minio {
                // MinIO keeps the retention with the latest time. Ours only grows, so the time of sending will do.
                copy = copy.header(
                    "x-minio-source-replication-retention-timestamp",
                    wire::date_text(self.clock.now()),
                );
            }
            copy.header("x-amz-copy-source", source)
                .header("x-amz-tagging-directive", "REPLACE")
                .send()
                .await?;
            return Ok(());
        }
        setting(Method::PUT, "tagging")
            .checked_document(wire::tagging_document(&object.tags))
            .send()
            .await?;
        if let Some(retention) = object.lock.retention.filter(|it| it.until > self.clock.now()) {
            let (mode, until) = (wire::mode_name(retention.mode), wire::date_text(retention.until));
            let document = format!(
                "<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>"
            );
            setting(Method::PUT, "retention").checked_document(document).send().await?;
        }
        if object.lock.legal_hold == Some(true) {
            let document = "<LegalHold><Status>ON</Status></LegalHold>".to_owned();
            setting(Method::PUT, "legal-hold").checked_document(document).send().await?;
        }
        Ok(())
    }

    /// Removes a version from the target. One without our ids gets the key's current state. The caller has the key's turn.
    pub(crate) async fn send_removal(&self, key: &str, name: VersionName) -> Result<(), SendError> {
        if self.keeps_ids() {
            // A resync of the other site has brought it back since.
            if self.read(key, Some(name)).await?.is_some() {
                return Ok(());
            }
            let request = wire::as_replica(
                self.client.object(Method::DELETE, key),
                &self.target.kind.spell(name),
            );
            return match request.send().await {
                Err(error) if ["NoSuchKey", "NoSuchVersion"].contains(&error.code()) => Ok(()),
                reply => Ok(reply.map(drop)?),
            };
        }
        let Some(head) = self.read(key, None).await? else {
            if !self.has_marker(key, name).await? {
                self.client.object(Method::DELETE, key).send().await?;
            }
            return Ok(());
        };
        let Some(rule) = self.rule_for(key, &head.version) else { return Ok(()) };
        Box::pin(self.send(key, &head, rule, SendReason::Scanned { revives: false })).await
    }
}

/// Whether the reply to HEAD describes these bytes.
pub(crate) fn is_same(reply: &HttpReply, object: &Object) -> bool {
    let text =
        |name| reply.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    text("etag").trim_matches('"') == object.etag.to_text()
        && text("content-length") == object.len.to_string()
}

/// Whether its tags or its lock may differ from those that it was written with.
fn may_have_changed(object: &Object) -> bool {
    object.replication.tags_at.0 > 0 || object.lock != Default::default()
}
