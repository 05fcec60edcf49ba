//! Reads what the target holds of one version. It writes nothing.

use copy_verdict::{BodyDigests, CopyDoubt, CopyVerdict, ReadableCopy};
use futures::{StreamExt as _, TryStreamExt as _};
use object_records::name::{REMOVED_KEPT_DAYS, VersionStamp};
use object_records::object::{Body, Object};
use object_records::replica::ReplicaState;
use object_records::version::{Version, VersionName};
use objects::Tags;
use s3_client::S3Error;

use super::OpenLink;
use crate::fault::{SendError, SendRefusal};
use crate::store::{CopyPlace, HeadAnswer, HeadQuestion, ReadSpan, StoredHeaders};
use crate::target::TargetKind;

pub(super) const ITS_TAGS: &str = "its tags";
const DAY_S: u64 = 24 * 3600;

/// The most that a comparison reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// No bodies.
    Headers,
    /// Both bodies where the ETags prove nothing, and the last byte of each part where the target does not ask its drives.
    Bytes,
}

/// The state of one version at the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TargetState {
    /// The target holds it with its tags and its lock.
    Holds(ReadableCopy),
    /// The same, but it cannot store the named property.
    HoldsWithout(ReadableCopy, String),
    /// No header differs, but only [`Evidence::Bytes`] can compare the bytes.
    Unproven,
    /// Its examination has failed, with this cause.
    Unexamined(String),
    /// It has the version, with this difference in the tags or the lock.
    Stale(&'static str),
    /// It has another version in its place, with this difference.
    Other(OtherContent),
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

/// The way in which the target's version is another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OtherContent {
    #[error("other size or ETag")]
    Digest,
    #[error("other headers or metadata")]
    Headers,
    #[error("other bytes")]
    Bytes,
    #[error("no version id at the target, so a write could erase it")]
    NoVersionId,
    #[error("marker missing at the target")]
    NoMarker,
    #[error("a marker at the target")]
    Marker,
    #[error("{}", SendRefusal::ConfusedKey)]
    ConfusedKey,
}

impl OpenLink {
    /// Compares a version with the target. For a target without our ids, it must be the current one.
    pub(crate) async fn inspect(
        &self,
        key: &str,
        version: &Version,
        evidence: Evidence,
    ) -> Result<TargetState, SendError> {
        if self.store.confuses(key).await? {
            return Ok(TargetState::Other(OtherContent::ConfusedKey));
        }
        let answer = self.look_for(key, version).await?;
        let Some(object) = version.object() else {
            return Ok(match (self.held_marker(&answer, version), answer) {
                (Some(copy), _) => TargetState::Holds(copy),
                (None, HeadAnswer::Absent(reason)) => self.judge_absence(version, reason),
                (None, _) => TargetState::Other(OtherContent::NoMarker),
            });
        };
        let stored = match answer {
            HeadAnswer::Object(stored) => stored,
            HeadAnswer::Marker(_) => return Ok(TargetState::Other(OtherContent::Marker)),
            HeadAnswer::Absent(reason) => return Ok(self.judge_absence(version, reason)),
        };
        let place = CopyPlace::ours(key, version.name());
        let content = Box::pin(self.compare_content(place, object, &stored, evidence)).await?;
        if matches!(content, TargetState::Other(_) | TargetState::Lost) {
            return Ok(content);
        }
        self.require_lasting(&stored).await?;
        if self.is_null_backup(&stored) {
            return Ok(TargetState::Other(OtherContent::NoVersionId));
        }
        Box::pin(self.compare_settings(place, object, &stored, content)).await
    }

    /// The proof that the target holds `marker`. One without our ids does so by having no current object.
    pub(super) fn held_marker(
        &self,
        answer: &HeadAnswer,
        marker: &Version,
    ) -> Option<ReadableCopy> {
        let answer = match answer {
            HeadAnswer::Absent(_) if !self.keeps_ids() => copy_verdict::ReplicaAnswer::Marker,
            answer => answer.as_replica(),
        };
        answer.verdict(marker).readable()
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
        let question = HeadQuestion { stamp, ..HeadQuestion::default() };
        self.store.head(CopyPlace::ours(key, name), question).await
    }

    /// Compares what never changes in a version. Returns `Holds`, `HoldsWithout`, `Unproven`, `Lost` or `Other`.
    pub(super) async fn compare_content(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
        stored: &StoredHeaders,
        evidence: Evidence,
    ) -> Result<TargetState, SendError> {
        let content = stored.content();
        let described = content.verdict(object);
        let keeps_etags = self.target.kind == TargetKind::Undercroft;
        match content.matches(object) {
            Some(true) if described.is_lost() => return Ok(TargetState::Lost),
            Some(true) if described.doubt() == Some(CopyDoubt::DrivesOffline) => {
                return Err(SendError::TargetUnreadable);
            }
            Some(true) => {}
            None if !keeps_etags => {}
            Some(false) | None => return Ok(TargetState::Other(OtherContent::Digest)),
        }
        // Only a write of this version gives an object its id, or its date and its ETag.
        let name = object.lineage.name(object.version);
        let is_identical = self.keeps_ids()
            && (name != VersionName::Null || stored.has_date(object.last_modified));
        let other_header = stored.other_header(&object.headers);
        if !is_identical && other_header.is_some() {
            return Ok(TargetState::Other(OtherContent::Headers));
        }
        let copy = match (described.readable().filter(|_| !self.distrusts_etag(object)), evidence) {
            (Some(copy), Evidence::Headers) => Some(copy),
            (Some(copy), Evidence::Bytes) if keeps_etags => Some(copy),
            (Some(copy), Evidence::Bytes) => self.read_last_bytes(place, object, copy).await?,
            (None, Evidence::Headers) => return Ok(TargetState::Unproven),
            (None, Evidence::Bytes) => Box::pin(self.compare_bytes(place, object)).await?,
        };
        Ok(match (copy, other_header) {
            (Some(copy), None) => TargetState::Holds(copy),
            (Some(copy), Some(name)) => {
                TargetState::HoldsWithout(copy, format!("its header `{name}`"))
            }
            (None, _) => TargetState::Other(OtherContent::Bytes),
        })
    }

    /// A repair imports a version again, with other bytes under the same id and ETag. A target that stores our ETags
    /// may still have the former bytes.
    pub(super) fn distrusts_etag(&self, object: &Object) -> bool {
        self.keeps_ids() && object.replication.revived_at.is_some()
    }

    /// Other servers answer a HEAD from their records, also when their drives have lost the bytes.
    async fn read_last_bytes(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
        described: ReadableCopy,
    ) -> Result<Option<ReadableCopy>, SendError> {
        let mut lengths = vec![object.len];
        if let (Body::Parts(_), Some(source)) = (&object.body, &self.source) {
            let name = object.lineage.name(object.version);
            let parts = self.engine.export_parts(source, place.key, name).await?;
            lengths = parts.iter().map(|part| part.len).collect();
        }
        let mut verdict = described.verdict();
        let mut end = 0;
        for len in lengths.into_iter().filter(|len| *len > 0) {
            end += len;
            match self.read_byte(place, object, end - 1).await {
                // An archive serves no byte without a restore.
                Err(error) if error.code() == "InvalidObjectState" => break,
                read => verdict = verdict.and(read?),
            }
        }
        Ok(verdict.readable())
    }

    async fn read_byte(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
        offset: u64,
    ) -> Result<CopyVerdict, S3Error> {
        let download = self.store.read(place, ReadSpan::Range(offset..offset + 1)).await?;
        // A server may ignore the range.
        let len = download.len.filter(|len| *len == object.len).unwrap_or(1);
        let expected = BodyDigests { len, ..BodyDigests::default() };
        copy_verdict::read_whole(download.bytes, &expected).await
    }

    /// `None` if the copy has other bytes, or the version is gone here.
    pub(super) async fn compare_bytes(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
    ) -> Result<Option<ReadableCopy>, SendError> {
        let Some(own) = self.bytes_of(place.key, object.lineage.name(object.version)) else {
            return Ok(None);
        };
        let Some(own) = own.read(0..object.len).await? else { return Ok(None) };
        let theirs = self.store.read(place, ReadSpan::Whole).await?.bytes;
        let own = own.map_err(SendError::from).boxed();
        let theirs = theirs.map_err(SendError::from).boxed();
        Ok(copy_verdict::compare_bytes(own, theirs).await?.readable())
    }

    /// Adds the lock and the tags to the state of the `content`. The target may have a longer retention, by its default.
    async fn compare_settings(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
        stored: &StoredHeaders,
        content: TargetState,
    ) -> Result<TargetState, SendError> {
        let lock = stored.lock();
        let has_own_hold = lock.legal_hold == Some(true) && object.lock.legal_hold != Some(true);
        // Only an Undercroft can tell its own hold from one that was lifted here.
        let may_lift = self.target.kind == TargetKind::Undercroft;
        if (has_own_hold && may_lift) || !lock.covers(&object.lock, self.clock.now()) {
            return Ok(TargetState::Stale("other lock"));
        }
        match (self.has_tags(place, object, stored).await, content) {
            (Ok(false), _) => Ok(TargetState::Stale("other tags")),
            (Err(error), _) if !error.is_unsupported() => Err(error.into()),
            (Err(_), TargetState::Holds(copy)) => {
                Ok(TargetState::HoldsWithout(copy, ITS_TAGS.to_owned()))
            }
            (_, TargetState::Holds(copy)) if has_own_hold => {
                Ok(TargetState::HoldsWithout(copy, "lifting the target's legal hold".to_owned()))
            }
            (_, content) => Ok(content),
        }
    }

    /// Whether the copy that `stored` describes has the tags of `object`. It asks only if either has any.
    pub(super) async fn has_tags(
        &self,
        place: CopyPlace<'_>,
        object: &Object,
        stored: &StoredHeaders,
    ) -> Result<bool, S3Error> {
        if object.tags.is_empty() && stored.tag_count() == 0 {
            return Ok(true);
        }
        Ok(trimmed(&self.store.tags(place).await?) == trimmed(&object.tags))
    }
}

/// A reader of XML may trim text.
fn trimmed(tags: &Tags) -> Tags {
    tags.iter().map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect()
}
