//! Reads what the target holds of one version. It writes nothing.

use bytes::Bytes;
use futures::StreamExt as _;
use http::{Method, StatusCode};
use object_records::name::{REMOVED_KEPT_DAYS, VersionStamp};
use object_records::object::Object;
use object_records::replica::ReplicaState;
use object_records::version::{Version, VersionName};
use objects::{ExportedVersion, Failure, Tags};
use s3_client::{S3Error, S3Request};

use super::stored::StoredHeaders;
use super::{OpenLink, SendError};
use crate::target::TargetKind;

pub(super) const ITS_TAGS: &str = "its tags";
pub(super) const OTHER_BYTES: &str = "other bytes";
pub(super) const CONFUSED_KEY: &str =
    "never sent: the target takes its key for another, so rename it";
const DAY_S: u64 = 24 * 3600;

/// The most that a comparison reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// No bodies.
    Headers,
    /// Both bodies, where the ETags prove nothing.
    Bytes,
}

/// The state of one version at the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetState {
    /// The target holds it with its tags and its lock.
    Holds,
    /// The same, but it cannot store the named property.
    HoldsWithout(&'static str),
    /// No header differs, but only [`Evidence::Bytes`] can compare the bytes.
    Unproven,
    /// It has the bytes, with this difference in the tags or the lock.
    Stale(&'static str),
    /// It has another version in its place, with this difference.
    Other(&'static str),
    /// It has the version's record, has lost its bytes, and would take them.
    Lost,
    /// It lacks the version, and would refuse it if it had removed it.
    Lacks,
    /// A client has deleted the version there.
    Deleted,
    /// The target's lifecycle rule has removed it.
    Expired,
    /// It lacks the version, and may have removed it on purpose.
    Missing,
}

/// The target's answer to HEAD.
pub(super) enum HeadAnswer {
    Object(StoredHeaders),
    Marker(StoredHeaders),
    /// With the reason, if the target states one.
    Absent(Option<ReplicaState>),
}

impl OpenLink {
    /// Compares a version with the target. For a target without our ids, it must be the current one.
    pub(crate) async fn inspect(
        &self,
        key: &str,
        found: &ExportedVersion,
        evidence: Evidence,
    ) -> Result<TargetState, SendError> {
        let version = &found.version;
        if self.confuses(key).await? {
            return Ok(TargetState::Other(CONFUSED_KEY));
        }
        Ok(match (self.look_for(key, version).await?, version.object()) {
            (HeadAnswer::Object(stored), Some(object)) => {
                match stored.loss_of(object) {
                    Some(ReplicaState::Lost) => return Ok(TargetState::Lost),
                    Some(_) => return Err(SendError::TargetUnreadable),
                    None => {}
                }
                let content =
                    Box::pin(self.compare_content(key, object, &stored, evidence)).await?;
                if let TargetState::Other(_) = content {
                    return Ok(content);
                }
                Box::pin(self.compare_settings(key, object, &stored)).await?.unwrap_or(content)
            }
            (HeadAnswer::Object(_), None) => TargetState::Other("marker missing at the target"),
            (HeadAnswer::Marker(_), Some(_)) => TargetState::Other("a marker at the target"),
            (HeadAnswer::Marker(_), None) => TargetState::Holds,
            (HeadAnswer::Absent(_), None) if !self.keeps_ids() => TargetState::Holds,
            (HeadAnswer::Absent(reason), _) => self.judge_absence(version, reason),
        })
    }

    /// Whether a request for `key` would reach another key of the target. Only an odd key costs a request.
    pub(super) async fn confuses(&self, key: &str) -> Result<bool, S3Error> {
        if self.keeps_ids() || !s3_client::is_foldable(key) {
            return Ok(false);
        }
        match self.client.bucket(Method::GET).query("versioning", "").send().await {
            Err(error) if error.is_unsupported() => Ok(false),
            reply => Ok(s3_client::folds_keys(&reply?.headers)),
        }
    }

    fn judge_absence(&self, version: &Version, reason: Option<ReplicaState>) -> TargetState {
        let age_s = self.clock.now().seconds().saturating_sub(version.last_modified().seconds());
        // A day is the allowance for the target's clock.
        let remembers_removal =
            self.target.kind == TargetKind::Undercroft && age_s < (REMOVED_KEPT_DAYS - 1) * DAY_S;
        match reason {
            Some(ReplicaState::Deleted) => TargetState::Deleted,
            Some(ReplicaState::Expired) => TargetState::Expired,
            _ if remembers_removal => TargetState::Lacks,
            _ => TargetState::Missing,
        }
    }

    /// A request that reads a version.
    pub(super) fn reading(&self, method: Method, key: &str, name: VersionName) -> S3Request {
        let request = self.with_origin(self.request(method, key, name));
        if self.keeps_ids() {
            // MinIO would otherwise ask its own targets, and this site may be one of them.
            return request.header("x-minio-source-proxy-request", "false");
        }
        request
    }

    pub(super) async fn look_for(
        &self,
        key: &str,
        version: &Version,
    ) -> Result<HeadAnswer, S3Error> {
        self.look(key, version.name(), Some(VersionStamp::of(version))).await
    }

    /// With a stamp, an Undercroft states why that version is absent.
    pub(super) async fn look(
        &self,
        key: &str,
        name: VersionName,
        stamp: Option<VersionStamp>,
    ) -> Result<HeadAnswer, S3Error> {
        let mut request = self.reading(Method::HEAD, key, name);
        if let Some(stamp) = stamp.filter(|_| self.target.kind == TargetKind::Undercroft) {
            request = request.header(ReplicaState::HEADER, stamp.to_string());
        }
        let reply = request.answer().await?;
        let stored = StoredHeaders(reply.headers);
        // MinIO omits the header for a null marker.
        let is_marker = stored.is_marker() || self.target.kind == TargetKind::Minio;
        match reply.status {
            StatusCode::NOT_FOUND => Ok(HeadAnswer::Absent(stored.state())),
            StatusCode::METHOD_NOT_ALLOWED if is_marker => Ok(HeadAnswer::Marker(stored)),
            // A proxy that refuses the method, or answers with a page of its own, proves nothing.
            status if !status.is_success() || stored.text("etag").is_empty() => {
                Err(S3Error::Malformed)
            }
            _ => Ok(HeadAnswer::Object(stored)),
        }
    }

    /// Compares what never changes in a version. Returns `Holds`, `Unproven` or `Other`.
    pub(super) async fn compare_content(
        &self,
        key: &str,
        object: &Object,
        stored: &StoredHeaders,
        evidence: Evidence,
    ) -> Result<TargetState, SendError> {
        let name = object.lineage.name(object.version);
        let has_bytes = stored.matches_bytes(object);
        let keeps_etags = self.target.kind == TargetKind::Undercroft;
        if has_bytes == Some(false) || (has_bytes.is_none() && keeps_etags) {
            return Ok(TargetState::Other("other size or ETag"));
        }
        // Only a write of this version gives an object its id, or its date and its ETag.
        let is_identical = self.keeps_ids()
            && (name != VersionName::Null || stored.has_date(object.last_modified));
        if !is_identical && !stored.has_headers(&object.headers) {
            return Ok(TargetState::Other("other headers or metadata"));
        }
        if has_bytes.is_some() && !self.distrusts_etag(object) {
            return Ok(TargetState::Holds);
        }
        if evidence == Evidence::Headers {
            return Ok(TargetState::Unproven);
        }
        let get = self.reading(Method::GET, key, name);
        let is_same = Box::pin(self.has_same_bytes(key, object, get)).await?;
        Ok(if is_same { TargetState::Holds } else { TargetState::Other(OTHER_BYTES) })
    }

    /// A repair imports a version again, with other bytes under the same id and ETag. A target that stores our ETags
    /// may still have the former bytes.
    pub(super) fn distrusts_etag(&self, object: &Object) -> bool {
        self.keeps_ids() && object.replication.revived_at.is_some()
    }

    /// Whether `get` returns the bytes of `object`.
    pub(super) async fn has_same_bytes(
        &self,
        key: &str,
        object: &Object,
        get: S3Request,
    ) -> Result<bool, SendError> {
        let name = object.lineage.name(object.version);
        let Some(source) = &self.source else { return Ok(false) };
        let Some(mut own) = self.engine.export_bytes(source, key, name, 0..object.len).await?
        else {
            return Ok(false);
        };
        let mut theirs = get.open().await?.into_body();
        let mut expected = Bytes::new();
        let mut compared = 0;
        while let Some(mut found) = theirs.next_chunk().await.map_err(S3Error::from)? {
            while !found.is_empty() {
                if expected.is_empty() {
                    let Some(piece) = own.next().await else { return Ok(false) };
                    expected = piece.map_err(Failure::Read)?;
                }
                let common = found.len().min(expected.len());
                if found.split_to(common) != expected.split_to(common) {
                    return Ok(false);
                }
                compared += common as u64;
            }
        }
        Ok(compared == object.len)
    }

    /// The difference in the lock or the tags, if there is one. The target may have a longer retention, by its default.
    async fn compare_settings(
        &self,
        key: &str,
        object: &Object,
        stored: &StoredHeaders,
    ) -> Result<Option<TargetState>, S3Error> {
        let lock = stored.lock();
        let has_own_hold = lock.legal_hold == Some(true) && object.lock.legal_hold != Some(true);
        if has_own_hold || !lock.covers(&object.lock, self.clock.now()) {
            return Ok(Some(TargetState::Stale("other lock")));
        }
        if object.tags.is_empty() && !stored.has_tags() {
            return Ok(None);
        }
        let request = self.request(Method::GET, key, object.lineage.name(object.version));
        let tags = match request.tags().await {
            Err(error) if error.is_unsupported() => {
                return Ok(Some(TargetState::HoldsWithout(ITS_TAGS)));
            }
            tags => tags?,
        };
        Ok((trimmed(&tags) != trimmed(&object.tags)).then_some(TargetState::Stale("other tags")))
    }
}

/// A reader of XML may trim text.
fn trimmed(tags: &Tags) -> Tags {
    tags.iter().map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect()
}
