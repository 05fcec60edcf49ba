//! Finds the versions that this site wrote after the backup from which it was restored. It only reads.
//!
//! Such a version is one that the target has got from this bucket, and that this site neither holds nor has removed.
//! `restored.rs` decides about a version whose removal may have left no record.

use http::Method;
use object_records::replica::{ReplicaSource, ReplicaState};
use object_records::version::{self, VersionName};
use objects::{Etag, Failure, Tags, VersionStamp};
use s3_client::{RemotePage, RemoteVersion, S3Error, VersionQuery};
use types::{ObjectKey, UnixMillis};

use super::restored::{AbsenceCause, absence_cause};
use super::stored::StoredHeaders;
use super::{OpenLink, SendError};
use crate::target::TargetKind;

/// A version that a fetch brings back.
pub(crate) struct LaterVersion {
    pub(super) key: ObjectKey,
    /// Its identity. A delete marker has no ETag.
    pub(super) source: ReplicaSource,
    pub(super) len: u64,
    pub(super) stored: StoredHeaders,
    pub(super) tags: Tags,
}

/// The meaning of one of the target's versions for this site.
pub(crate) enum RemoteFinding {
    Later(Box<LaterVersion>),
    /// This site lacks it, and may have deleted it long ago.
    TooOld,
    /// This site holds it, has removed it, or never had it.
    Settled,
}

impl OpenLink {
    /// A page of the target's versions.
    pub(crate) async fn list_target(
        &self,
        after: Option<(String, String)>,
    ) -> Result<RemotePage, S3Error> {
        let query = VersionQuery { prefix: self.prefix(), after, ..VersionQuery::default() };
        self.client.list_versions(&query).await
    }

    pub(crate) async fn judge_remote(
        &self,
        listed: &RemoteVersion,
    ) -> Result<RemoteFinding, SendError> {
        let is_selected = self.rules.rules.iter().any(|rule| listed.key.starts_with(&rule.prefix));
        let key = ObjectKey::new(listed.key.as_str()).ok().filter(|_| is_selected);
        let (Some(proof), Some(key)) = (&self.source, key) else {
            return Ok(RemoteFinding::Settled);
        };
        let Some((name, stamp)) = self.identity_of(listed) else {
            return Ok(RemoteFinding::Settled);
        };
        match self.engine.absent_replica(proof.for_replica(&key), name, stamp).await {
            Ok(Some(ReplicaState::Lacking)) => {}
            Ok(_) | Err(Failure::Replica(_)) => return Ok(RemoteFinding::Settled),
            Err(failure) => return Err(failure.into()),
        }
        match absence_cause(&self.lost_spans, stamp.date, self.clock.now()) {
            AbsenceCause::Restore => {}
            AbsenceCause::Deletion => return Ok(RemoteFinding::Settled),
            AbsenceCause::Unknown => return Ok(RemoteFinding::TooOld),
        }
        let head = self.reading(Method::HEAD, &listed.key, name);
        let reply = head.header("x-amz-checksum-mode", "ENABLED").answer().await?;
        let stored = StoredHeaders(reply.headers);
        if reply.status == http::StatusCode::NOT_FOUND || !self.has_sent(name, &stored) {
            return Ok(RemoteFinding::Settled);
        }
        let mut tags = Tags::new();
        // A HEAD omits the tags and the lock for a key that may not read them. Only these requests are refused.
        if !listed.is_marker {
            tags = self.request(Method::GET, &listed.key, name).tags().await?;
            self.require_readable_lock(&listed.key, name).await?;
        }
        let rule = self.rules.deciding(&listed.key, &tags).pop();
        if !rule.is_some_and(|rule| !listed.is_marker || rule.sends_markers()) {
            return Ok(RemoteFinding::Settled);
        }
        let source = ReplicaSource::stamped(name, stamp);
        let later = LaterVersion { key, source, len: listed.size, stored, tags };
        Ok(RemoteFinding::Later(Box::new(later)))
    }

    async fn require_readable_lock(&self, key: &str, name: VersionName) -> Result<(), S3Error> {
        let ask_bucket =
            async || match self.client.bucket(Method::GET).query("object-lock", "").send().await {
                Ok(_) => Ok(true),
                Err(error) if error.status() == Some(403) => Ok(true),
                Err(error) if error.status() == Some(404) => Ok(false),
                Err(error) => Err(error),
            };
        if !*self.may_lock.get_or_try_init(ask_bucket).await? {
            return Ok(());
        }
        for setting in ["retention", "legal-hold"] {
            match self.request(Method::GET, key, name).query(setting, "").send().await {
                // The version has none, or the bucket has no lock.
                Err(error) if matches!(error.status(), Some(400 | 404)) => {}
                reply => drop(reply?),
            }
        }
        Ok(())
    }

    /// `None` for a version that this site cannot have written under a link, such as a null version.
    fn identity_of(&self, listed: &RemoteVersion) -> Option<(VersionName, VersionStamp)> {
        let date = UnixMillis::parse_rfc3339(&listed.last_modified)?;
        let name = match VersionName::parse(&listed.version_id)? {
            VersionName::Null => return None,
            // MinIO spells our ids as UUIDs, and has got the time in the id as the date.
            VersionName::Uuid(id)
                if self.target.kind == TargetKind::Minio && version::time_of(id) == date =>
            {
                VersionName::Id(id)
            }
            name => name,
        };
        let etag = match listed.is_marker {
            true => None,
            false => Some(Etag::parse(listed.etag.trim_matches('"'))?),
        };
        Some((name, VersionStamp { date, etag }))
    }

    /// Whether the version is a replica, and names no other bucket as its origin.
    fn has_sent(&self, name: VersionName, stored: &StoredHeaders) -> bool {
        // MinIO states no status of a delete marker, but makes no ids like ours.
        if self.target.kind == TargetKind::Minio && matches!(name, VersionName::Id(_)) {
            return true;
        }
        let origin = stored.text(ReplicaState::ORIGIN_HEADER);
        stored.text("x-amz-replication-status") == "REPLICA"
            && (origin.is_empty() || origin == self.target.bucket_id.to_string())
    }
}
