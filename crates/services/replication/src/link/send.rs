//! Delivers an object, and gets the target's confirmation.

use bucket_rules::ReplicationRule;
use copy_verdict::{ReadableCopy, UploadEcho};
use object_records::object::{Body, Object};
use object_records::replica::ReplicaState;
use object_records::seal::EncryptionInfo;
use object_records::version::{Version, VersionName};
use objects::{ExportedVersion, ObjectLock, VersionStamp};
use s3_client::{S3Error, UploadFeature, UploadReceipt, VersionQuery};

use super::inspect::{ITS_TAGS, OtherContent};
use super::settings::SettingsUpdate;
use super::{Evidence, OpenLink, SendOutcome, TargetState};
use crate::fault::{SendError, SendRefusal};
use crate::store::{
    CopyName, CopyPlace, HeadAnswer, HeadQuestion, KMS_KEY_METADATA, StoredHeaders,
    TargetVersioning, VersionUpload, VersionWrite,
};
use crate::target::TargetKind;
use crate::task::TaskKind;

/// A longer version is sent only if the target lacks it. For a shorter one that question costs more than a repetition.
const UNASKED_MAX_BYTES: u64 = 1 << 20;
/// Of S3's 2 KiB for user metadata, this leaves room for servers that count the prefix of each name.
const METADATA_ROOM_BYTES: usize = 1536;
/// The search for a noncurrent version reads at most this many of the target's versions.
pub(super) const COPIES_COMPARED_MAX: usize = 16;

/// One attempt to deliver an object.
struct ObjectDelivery<'a> {
    link: &'a OpenLink,
    key: &'a str,
    version: &'a Version,
    object: &'a Object,
    is_head: bool,
    rule: &'a ReplicationRule,
    reason: TaskKind,
}

/// A copy of a noncurrent version that lacks its lock or its tags.
struct StaleCopy {
    id: String,
    is_latest: bool,
    stored: StoredHeaders,
    proof: ReadableCopy,
}

impl OpenLink {
    /// The caller has the key's turn.
    pub(crate) async fn send(
        &self,
        key: &str,
        found: &ExportedVersion,
        rule: &ReplicationRule,
        reason: TaskKind,
    ) -> Result<SendOutcome, SendError> {
        let version = &found.version;
        let is_head = found.is_head;
        let is_revival = reason == TaskKind::Created
            && version.replication().revived_at.is_some()
            && self.target.kind == TargetKind::Undercroft;
        let mut reason = if is_revival { TaskKind::Revived } else { reason };
        // A target without our ids makes each write current, so it takes versions only in their order.
        let is_too_late = !self.keeps_ids() && !is_head && reason != TaskKind::Created;
        let is_confused = self.store.confuses(key).await?;
        if !is_too_late && !is_confused && reason != TaskKind::Revived {
            reason = Box::pin(self.spare_forgotten_write(key, version, reason)).await?;
        }
        let Some(object) = version.object() else {
            if is_too_late || is_confused {
                return Ok(SendOutcome::Skipped);
            }
            let write = VersionWrite { key, version, revives: reason == TaskKind::Revived };
            return Box::pin(self.send_marker(write, rule)).await;
        };
        if is_confused {
            return Err(SendRefusal::ConfusedKey.into());
        }
        if found.needs_customer_key() {
            return Err(SendRefusal::CustomerKey.into());
        }
        let delivery = ObjectDelivery { link: self, key, version, object, is_head, rule, reason };
        if is_too_late {
            return Box::pin(delivery.find_noncurrent()).await;
        }
        Box::pin(delivery.run()).await
    }
}

impl<'a> ObjectDelivery<'a> {
    fn place(&self) -> CopyPlace<'a> {
        CopyPlace::ours(self.key, self.version.name())
    }

    fn write(&self) -> VersionWrite<'a> {
        VersionWrite {
            key: self.key,
            version: self.version,
            revives: self.reason == TaskKind::Revived,
        }
    }

    fn update<'b>(&'b self, place: CopyPlace<'b>) -> SettingsUpdate<'b> {
        let Self { link, object, reason, .. } = *self;
        SettingsUpdate {
            link,
            place,
            write: VersionWrite { revives: false, ..self.write() },
            object,
            reason,
        }
    }

    async fn run(&self) -> Result<SendOutcome, SendError> {
        let Self { link, key, version, object, reason, .. } = *self;
        let must_ask = reason != TaskKind::Created
            || (link.keeps_ids()
                && (object.len > UNASKED_MAX_BYTES || version.name() == VersionName::Null));
        if must_ask {
            // The reason for an absence costs the target more reads, which would slow the first copy of small objects.
            let wants_reason =
                object.len > UNASKED_MAX_BYTES || object.replication.failed_slots != 0;
            let stamp = wants_reason.then(|| VersionStamp::of(version));
            let answer = link.look(key, version.name(), stamp).await?;
            if let Some(outcome) = Box::pin(self.settle(answer)).await? {
                return Ok(outcome);
            }
        }
        let receipt = match Box::pin(self.upload()).await {
            Ok(Some(receipt)) => receipt,
            Ok(None) => return Ok(SendOutcome::Skipped),
            Err(SendError::Target(error)) if error.status() == Some(412) && link.keeps_ids() => {
                return Box::pin(self.explain_refusal(error)).await;
            }
            Err(error) => return Err(error),
        };
        metrics::counter!("undercroft_replication_sent_bytes_total").increment(object.len);
        // Only the feed delivers a key's versions in their order.
        if !self.is_head && reason != TaskKind::Created {
            Box::pin(link.repeat_marker(key)).await?;
        }
        self.confirm(receipt).await
    }

    /// `None` if the version has been removed here.
    async fn upload(&self) -> Result<Option<UploadReceipt>, SendError> {
        let Self { link, key, version, rule, .. } = *self;
        let Some(bytes) = link.bytes_of(key, version.name()) else { return Ok(None) };
        let mut parts = Vec::new();
        if matches!(self.object.body, Body::Parts(_)) {
            parts = link.engine.export_parts(bytes.proof, key, version.name()).await?;
            if parts.is_empty() {
                return Ok(None);
            }
        }
        let object = &self.object_to_send();
        let class = rule.storage_class.as_deref();
        link.store
            .upload(VersionUpload { write: self.write(), object, parts: &parts, class, bytes })
            .await
    }

    fn object_to_send(&self) -> Object {
        let kind = self.link.target.kind;
        let now = self.link.clock.now();
        let mut object = self.object.clone();
        // Other servers refuse a retention that has ended.
        object.lock.retention.take_if(|it| kind != TargetKind::Undercroft && it.until <= now);
        object.checksum.take_if(|it| !kind.takes(it.value.algorithm()));
        if let Some(EncryptionInfo::Named(named)) = object.seal.as_ref().map(|it| &it.encryption) {
            let user = &mut object.headers.user;
            let used: usize = user.iter().map(|(name, value)| name.len() + value.len()).sum();
            let needed = used + KMS_KEY_METADATA.len() + named.key_id.len();
            if self.link.keeps_ids() && needed <= METADATA_ROOM_BYTES {
                user.insert(KMS_KEY_METADATA.to_owned(), named.key_id.clone());
            }
        }
        object
    }

    /// The outcome, unless the target needs the bytes.
    async fn settle(&self, answer: HeadAnswer) -> Result<Option<SendOutcome>, SendError> {
        match answer {
            HeadAnswer::Object(stored) => {
                if let Some(outcome) = Box::pin(self.settle_object(stored)).await? {
                    return Ok(Some(outcome));
                }
            }
            HeadAnswer::Marker(_) => {}
            HeadAnswer::Absent(_) if self.reason == TaskKind::Revived => return Ok(None),
            HeadAnswer::Absent(Some(ReplicaState::Expired)) if self.is_locked() => {
                return Err(SendRefusal::ExpiredUnlocked.into());
            }
            HeadAnswer::Absent(Some(ReplicaState::Expired)) => {
                return Ok(Some(SendOutcome::Expired));
            }
            HeadAnswer::Absent(Some(ReplicaState::Deleted)) => {
                return Ok(Some(SendOutcome::Deleted));
            }
            HeadAnswer::Absent(_) => return Ok(None),
        }
        if self.link.keeps_ids() { Err(SendRefusal::OtherVersion.into()) } else { Ok(None) }
    }

    /// `None` if the target's object is another.
    async fn settle_object(
        &self,
        mut stored: StoredHeaders,
    ) -> Result<Option<SendOutcome>, SendError> {
        let Self { link, key, version, object, .. } = *self;
        let place = self.place();
        let content = stored.content();
        if content.matches(object) == Some(true) && content.verdict(object).is_lost() {
            stored = Box::pin(link.refill_target(key, version, object, stored)).await?;
        }
        let content = match link.compare_content(place, object, &stored, Evidence::Bytes).await {
            Ok(content) => content,
            Err(error) => {
                // A new lock needs no bytes, and must not wait for them.
                if self.reason.is_change() && stored.content().matches(object) == Some(true) {
                    Box::pin(self.update(place).run(&stored)).await?;
                }
                return Err(error);
            }
        };
        let (proof, mut omission) = match content {
            TargetState::Holds(proof) => (proof, None),
            TargetState::HoldsWithout(proof, omission) => (proof, Some(omission)),
            TargetState::Lost => return Err(SendError::TargetUnreadable),
            TargetState::Other(OtherContent::Bytes) if link.distrusts_etag(object) => {
                return Err(SendRefusal::Unrepaired.into());
            }
            _ => return Ok(None),
        };
        link.require_lasting(&stored).await?;
        if link.is_null_backup(&stored) {
            return Ok(None);
        }
        omission = Box::pin(self.update(place).run(&stored)).await?.map(str::to_owned).or(omission);
        Ok(Some(SendOutcome::held(proof, omission)))
    }

    /// A 412 says that the target has a version of this name, or has removed one. Only a read tells which.
    async fn explain_refusal(&self, refusal: S3Error) -> Result<SendOutcome, SendError> {
        let answer = self.link.look_for(self.key, self.version).await?;
        // Release 0.3 states no reason, and cannot tell null versions apart.
        if matches!(answer, HeadAnswer::Absent(None))
            && self.link.target.kind == TargetKind::Undercroft
        {
            return match self.version.name() {
                VersionName::Null => Err(SendRefusal::NullRefused.into()),
                _ => Ok(SendOutcome::Deleted),
            };
        }
        self.settle(answer).await?.ok_or(SendError::Target(refusal))
    }

    fn is_locked(&self) -> bool {
        !self.is_protected_by(ObjectLock::default())
    }

    fn is_protected_by(&self, lock: ObjectLock) -> bool {
        lock.covers(&self.object.lock, self.link.clock.now())
    }

    /// Reads the version back unless the answer to its upload proves its name, its bytes and its lock.
    async fn confirm(&self, receipt: UploadReceipt) -> Result<SendOutcome, SendError> {
        let link = self.link;
        let answer = StoredHeaders(receipt.headers);
        link.require_lasting(&answer).await?;
        let name = VersionName::parse(answer.text("x-amz-version-id")).unwrap_or(VersionName::Null);
        let echo = UploadEcho {
            name: link.keeps_ids().then_some(name),
            sent_etag: &receipt.sent_etag,
            stored_etag: s3_client::etag_is_digest(&answer.0).then_some(&receipt.etag),
        };
        // SeaweedFS takes such a key for a folder, and drops the bytes.
        let is_filled_folder = !link.keeps_ids() && self.key.ends_with('/') && self.object.len > 0;
        let echoed = echo.verdict(self.version).readable().filter(|_| !is_filled_folder);
        let has_lock = !self.is_locked() || answer.state() == Some(ReplicaState::Held);
        let proof = match echoed.filter(|_| has_lock) {
            Some(proof) => proof,
            None => Box::pin(self.read_back(echoed)).await?,
        };
        let losses = [(UploadFeature::Tags, ITS_TAGS), (UploadFeature::Checksum, "its checksum")];
        let lost = losses.into_iter().find(|(feature, _)| receipt.dropped.contains(feature));
        Ok(SendOutcome::held(proof, lost.map(|(_, what)| what.to_owned())))
    }

    /// A server may accept a lock and ignore it. `echoed` is what the answer to the upload has proven.
    async fn read_back(&self, echoed: Option<ReadableCopy>) -> Result<ReadableCopy, SendError> {
        let HeadAnswer::Object(stored) = self.link.look_for(self.key, self.version).await? else {
            return Err(SendRefusal::NotStored.into());
        };
        let described = stored.content().verdict(self.object);
        let proof = match described.readable().or(echoed) {
            _ if described.is_lost() => None,
            Some(proof) => Some(proof),
            None => Box::pin(self.link.compare_bytes(self.place(), self.object)).await?,
        };
        let proof = proof.ok_or(SendRefusal::NotStored)?;
        if self.is_protected_by(stored.lock()) {
            Ok(proof)
        } else {
            Err(SendRefusal::WeakerLock.into())
        }
    }

    /// Searches a target without our ids for a copy from the time when this version was current, and gives it the lock
    /// and the tags.
    async fn find_noncurrent(&self) -> Result<SendOutcome, SendError> {
        let Self { link, key, object, .. } = *self;
        if link.store.versioning().await? == TargetVersioning::Off {
            return if link.is_backup() {
                Err(SendError::Unversioned)
            } else {
                Ok(SendOutcome::Skipped)
            };
        }
        // The key sorts first among those with its prefix, so one page has its latest versions.
        let query = VersionQuery { prefix: key.to_owned(), ..VersionQuery::default() };
        let mut copies = link.store.list(&query).await?.versions;
        copies.retain(|copy| copy.key == key && !copy.is_marker && copy.size == object.len);
        let etag = object.etag.to_text();
        copies.sort_by_key(|copy| copy.etag.trim_matches('"') != etag);
        let mut stale = Vec::new();
        for copy in copies.into_iter().take(COPIES_COMPARED_MAX) {
            let place = CopyPlace { key, name: CopyName::Theirs(&copy.version_id) };
            let HeadAnswer::Object(stored) =
                link.store.head(place, HeadQuestion::default()).await?
            else {
                continue;
            };
            let content = link.compare_content(place, object, &stored, Evidence::Bytes).await?;
            let TargetState::Holds(proof) = content else { continue };
            link.require_lasting(&stored).await?;
            if self.is_protected_by(stored.lock()) && !self.lacks_new_tags(place, &stored).await? {
                return Ok(SendOutcome::Held(proof));
            }
            stale.push(StaleCopy { id: copy.version_id, is_latest: copy.is_latest, stored, proof });
        }
        // Several versions may have the same bytes, and a lock on the wrong copy may be irreversible.
        if stale.len() > 1 {
            stale.retain(|copy| !copy.is_latest);
        }
        let copy = match &stale[..] {
            [] => return Ok(SendOutcome::Superseded),
            [copy] => copy,
            _ => return Err(SendRefusal::AmbiguousCopy.into()),
        };
        let update = self.update(CopyPlace { key, name: CopyName::Theirs(&copy.id) });
        // The current object may be the copy of a later version, whose tags must stay.
        if copy.is_latest {
            Box::pin(update.add_lock(&copy.stored)).await?;
            let lacks_tags = self.lacks_new_tags(update.place, &copy.stored).await?;
            return Ok(SendOutcome::held(copy.proof, lacks_tags.then(|| ITS_TAGS.to_owned())));
        }
        let omission = Box::pin(update.run(&copy.stored)).await?;
        Ok(SendOutcome::held(copy.proof, omission.map(str::to_owned)))
    }

    /// Whether the version was tagged after its write, and the copy has other tags.
    async fn lacks_new_tags(
        &self,
        place: CopyPlace<'_>,
        stored: &StoredHeaders,
    ) -> Result<bool, S3Error> {
        if self.object.replication.tags_at.0 == 0 {
            return Ok(false);
        }
        match self.link.has_tags(place, self.object, stored).await {
            Err(error) if error.is_unsupported() => Ok(false),
            has_tags => Ok(!has_tags?),
        }
    }
}

impl SendOutcome {
    fn held(proof: ReadableCopy, omission: Option<String>) -> Self {
        match omission {
            Some(omission) => Self::HeldWithout(proof, omission),
            None => Self::Held(proof),
        }
    }
}
