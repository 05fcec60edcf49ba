//! Finds the versions that this site wrote after the backup from which it was restored. It only reads.
//!
//! Such a version is one that the target has got from this bucket, and that this site neither holds nor has removed. Its date
//! proves nothing, because an import keeps an old one. Where the records cannot tell, the version is reported as doubtful.

use feed::LostSpan;
use object_records::replica::{ReplicaSource, ReplicaState};
use object_records::version::{self, VersionName};
use objects::{Etag, Failure, Tags, VersionStamp};
use s3_client::{RemotePage, RemoteVersion, S3Error, VersionQuery};
use types::{ObjectKey, UnixMillis};

use super::OpenLink;
use super::restored::{lost_span_of, was_undone, would_remember_removal};
use crate::fault::SendError;
use crate::store::{CopyPlace, HeadAnswer, HeadQuestion, StoredHeaders};
use crate::target::TargetKind;

const TOO_OLD: &str = "too old to fetch";
const OTHER_ORIGIN: &str = "sent by another bucket";
const OUTSIDE_RULES: &str = "outside the rules that the backup has: widen them, and fetch again";
const WITHOUT_ID: &str = "written after the backup, and this target keeps no ids to fetch it by";

/// The writer of a version at the target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VersionOrigin {
    ThisBucket,
    /// A link of a bucket with another id, which may be a predecessor of this one.
    OtherBucket,
    Client,
}

/// Whether this bucket should have a version that it lacks.
enum VersionClaim {
    None,
    Doubtful(&'static str),
    Sure,
}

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
    /// This site lacks it, and cannot tell whether it should have it, for this reason.
    Doubtful(&'static str),
    /// This site holds it, has removed it, or never had it.
    Settled,
}

impl OpenLink {
    /// A page of the target's versions; of one without our ids, only the current ones.
    pub(crate) async fn list_target(
        &self,
        after: Option<(String, String)>,
    ) -> Result<RemotePage, S3Error> {
        let is_current = !self.keeps_ids();
        let query = VersionQuery { after, is_current, ..VersionQuery::default() };
        // The rules may have been widened after the backup. Other sources may share the target, so that is of use only
        // where each version names its sender.
        if self.target.kind == TargetKind::Undercroft && !self.prefix().is_empty() {
            match self.store.list(&query).await {
                Err(error) if error.status() == Some(403) => {}
                page => return page,
            }
        }
        self.store.list(&VersionQuery { prefix: self.prefix(), ..query }).await
    }

    pub(crate) async fn judge_remote(
        &self,
        listed: &RemoteVersion,
    ) -> Result<RemoteFinding, SendError> {
        let is_selected = self.rules.rules.iter().any(|rule| listed.key.starts_with(&rule.prefix));
        let date = UnixMillis::parse_rfc3339(&listed.last_modified);
        let is_undone = date.is_some_and(|date| was_undone(&self.lost_spans, date));
        let may_be_ours = is_selected || self.target.kind == TargetKind::Undercroft;
        let key = ObjectKey::new(listed.key.as_str()).ok().filter(|_| may_be_ours);
        let (Some(proof), Some(key)) = (&self.source, key) else {
            return Ok(RemoteFinding::Settled);
        };
        if !self.keeps_ids() {
            let is_lacking = is_undone && !self.has_content_of(listed).await?;
            return Ok(if is_lacking {
                RemoteFinding::Doubtful(WITHOUT_ID)
            } else {
                RemoteFinding::Settled
            });
        }
        let Some((name, stamp)) = self.identity_of(listed) else {
            return Ok(RemoteFinding::Settled);
        };
        match self.engine.absent_replica(proof.for_replica(&key), name, stamp).await {
            Ok(Some(ReplicaState::Lacking)) => {}
            Ok(_) | Err(Failure::Replica(_)) => return Ok(RemoteFinding::Settled),
            Err(failure) => return Err(failure.into()),
        }
        let place = CopyPlace::ours(&listed.key, name);
        let question = HeadQuestion { stamp: None, wants_checksum: true };
        let (HeadAnswer::Object(stored) | HeadAnswer::Marker(stored)) =
            self.store.head(place, question).await?
        else {
            return Ok(RemoteFinding::Settled);
        };
        let names_this_bucket =
            stored.text(ReplicaState::ORIGIN_HEADER) == self.target.bucket_id.to_string();
        if !is_selected && !names_this_bucket {
            return Ok(RemoteFinding::Settled);
        }
        let origin = self.origin_of(name, &stored);
        let doubt = match self.claim_on(origin, stamp.date, proof.resource().created_at) {
            VersionClaim::None => return Ok(RemoteFinding::Settled),
            VersionClaim::Doubtful(doubt) => Some(doubt),
            VersionClaim::Sure => None,
        };
        let mut tags = Tags::new();
        // A HEAD omits the tags and the lock for a key that may not read them. Only these requests are refused.
        if !listed.is_marker {
            tags = self.store.tags(place).await?;
        }
        let rule = self.rules.deciding(&listed.key, &tags).pop();
        if !rule.is_some_and(|rule| !listed.is_marker || rule.sends_markers()) {
            let was_sent = is_undone || (names_this_bucket && !self.lost_spans.is_empty());
            let doubt = was_sent.then_some(RemoteFinding::Doubtful(OUTSIDE_RULES));
            return Ok(doubt.unwrap_or(RemoteFinding::Settled));
        }
        if let Some(doubt) = doubt {
            return Ok(RemoteFinding::Doubtful(doubt));
        }
        if !listed.is_marker
            && *self.may_lock.get_or_try_init(|| self.store.may_have_lock()).await?
        {
            self.store.require_visible_lock(place).await?;
        }
        let source = ReplicaSource::stamped(name, stamp);
        let later = LaterVersion { key, source, len: listed.size, stored, tags };
        Ok(RemoteFinding::Later(Box::new(later)))
    }

    /// The claim of this bucket, which was `created` then, on a version of this `date` that it lacks.
    fn claim_on(
        &self,
        origin: VersionOrigin,
        date: UnixMillis,
        created: UnixMillis,
    ) -> VersionClaim {
        let spans = &self.lost_spans;
        // A bucket that was created again after a restore has another id than the one that it stands for.
        let follows = |span: &LostSpan| created >= span.until_ms;
        // A later restore may have undone its fetch of what the former bucket had sent.
        let is_successor =
            spans.last().is_some_and(follows) || (date <= created && spans.iter().any(follows));
        match origin {
            VersionOrigin::Client => VersionClaim::None,
            VersionOrigin::OtherBucket if !is_successor => match lost_span_of(spans, date) {
                Some(_) => VersionClaim::Doubtful(OTHER_ORIGIN),
                None => VersionClaim::None,
            },
            _ if would_remember_removal(spans, date, created, self.clock.now()) => {
                VersionClaim::Sure
            }
            _ => VersionClaim::Doubtful(TOO_OLD),
        }
    }

    /// Whether the current object here has the bytes of the one that a target without our ids has listed.
    async fn has_content_of(&self, listed: &RemoteVersion) -> Result<bool, SendError> {
        let head = self.read(&listed.key, None).await?;
        let object = head.as_ref().and_then(|head| head.version.object());
        let Some(object) = object.filter(|object| object.len == listed.size) else {
            return Ok(false);
        };
        if object.etag.to_text() == listed.etag.trim_matches('"') {
            return Ok(true);
        }
        let place = CopyPlace::ours(&listed.key, object.lineage.name(object.version));
        Ok(Box::pin(self.compare_bytes(place, object)).await?.is_some())
    }

    /// `None` for a version whose id, date or ETag this site cannot have sent.
    fn identity_of(&self, listed: &RemoteVersion) -> Option<(VersionName, VersionStamp)> {
        let date = UnixMillis::parse_rfc3339(&listed.last_modified)?;
        let name = match VersionName::parse(&listed.version_id)? {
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

    fn origin_of(&self, name: VersionName, stored: &StoredHeaders) -> VersionOrigin {
        // MinIO states no status of a delete marker, but makes no ids like ours.
        if self.target.kind == TargetKind::Minio && matches!(name, VersionName::Id(_)) {
            return VersionOrigin::ThisBucket;
        }
        let origin = stored.text(ReplicaState::ORIGIN_HEADER);
        if stored.text("x-amz-replication-status") != "REPLICA" {
            VersionOrigin::Client
        } else if origin.is_empty() || origin == self.target.bucket_id.to_string() {
            VersionOrigin::ThisBucket
        } else {
            VersionOrigin::OtherBucket
        }
    }
}
