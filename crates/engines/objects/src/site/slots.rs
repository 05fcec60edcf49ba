//! Gives one name of a key at the standby the version that it has at the primary, or none.
//!
//! No quota or default retention applies: the primary has applied its own. A version is destroyed only when the primary has
//! overwritten it. Every other one that leaves is [set aside](super::aside), with its lock.

use std::sync::atomic::Ordering;

use bucket_rules::ChangeKind;
use bytes::Bytes;
use kv::{Attempt, Batch};
use object_records::bucket::Versioning;
use object_records::object::{Body, Object};
use object_records::replica::ReplicationFacts;
use object_records::seal::Seal;
use object_records::site::KeepingCause;
use object_records::version::{Lineage, Version, VersionName, VersionNaming};
use object_records::{BlobLocation, Place};
use types::{ObjectKey, UploadId};

use super::aside::{AsideId, Succession};
use super::export::{SitePiece, has_customer_key, is_same_write};
use super::rows::comparable;
use super::seals::may_stay;
use super::stages::{body_of, declared};
use super::{BucketCopy, SiteError};
use crate::bodies::intake::BodyTarget;
use crate::error::{Failure, ReplicaError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::TakenBytes;
use crate::metadata::versions::{Displaced, KeyState, StoredVersion};

/// The state that one name of a key shall have.
#[derive(Clone, Debug)]
pub struct SlotChange {
    /// The key.
    pub key: ObjectKey,
    /// The name.
    pub name: VersionName,
    /// The exported version of that name; `None` if the primary has none that it can send.
    pub version: Option<Version>,
    /// Its bytes, unless the sender hopes that the standby has them.
    pub source: Option<BodySource>,
    /// Decides what becomes of a version that the change displaces.
    pub evidence: Evidence,
    /// Set if the standby has reported that it has lost the bytes. It then asks its drives, and takes new bytes in their place.
    pub is_reported_lost: bool,
    /// Set if the primary has deleted the slot's former version while it could not read it. The standby keeps that.
    pub is_last_copy: bool,
}

/// The bytes of a version.
#[derive(Clone, Debug)]
pub enum BodySource {
    /// All of an object without parts.
    Bytes(Bytes),
    /// The [`super::Stage`] that has all its pieces.
    Stage(UploadId),
}

/// The sender's knowledge of the standby's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// The sites were equal once, so the primary has had it.
    Witnessed,
    /// They have not been compared yet. The primary has had it only if it arrived in this term.
    Suspect,
    /// They were thought equal, and no change of the primary explains the difference.
    Unexplained,
}

/// The result of a [`SlotChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotOutcome {
    /// The slot has the state, durably.
    Done,
    /// Nothing was changed, because the standby lacks the bytes.
    NeedsBytes,
}

/// A body that is stored, and waits for its commit through all attempts.
struct NewBody {
    bytes: TakenBytes,
    seal: Option<Seal>,
}

/// The attempts at one change.
struct SlotWork<'a> {
    copy: &'a BucketCopy,
    change: &'a SlotChange,
    place: Place<'a>,
    committer: Committer<'a>,
}

/// `None` asks for another attempt.
type Attempted = Result<Option<SlotOutcome>, SiteError>;

/// The part of a batch that sets a version aside, which may be empty. `None` asks for another attempt.
type PlannedAside = Result<Option<Batch>, SiteError>;

impl BucketCopy {
    /// Applies one change. It can be repeated.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn apply(&self, change: &SlotChange) -> Result<SlotOutcome, SiteError> {
        if change.version.as_ref().is_some_and(|sent| !sent.has_name(change.name)) {
            return Err(SiteError::Mismatch);
        }
        let place = Place { home: self.home, key: change.key.as_str() };
        let committer = Committer::new(&self.engine, place.current_key());
        let work = &SlotWork { copy: self, change, place, committer };
        kv::transact_with(&self.engine.inner.runtime, None, |mut body| async move {
            let outcome = Box::pin(work.attempt(&mut body)).await?;
            Ok(outcome.map_or(Attempt::Retry(body), Attempt::Done))
        })
        .await
    }
}

impl SlotWork<'_> {
    async fn attempt(&self, body: &mut Option<NewBody>) -> Attempted {
        let (key, old) = self.copy.engine.find_version(self.place, Some(self.change.name)).await?;
        self.copy.admit(&key.bucket)?;
        let Some(sent) = &self.change.version else {
            // The primary lacks a version under a client's key because it was never sent.
            return match old.filter(|old| !has_customer_key(&old.version)) {
                Some(old) => Box::pin(self.remove(&key.bucket, &old)).await,
                None => Ok(Some(SlotOutcome::Done)),
            };
        };
        let mut ledger = self.copy.ledger().caused_by(sent.replication().cause);
        if let Some(old) = &old
            && self.has_body(&old.version, sent).await?
            && !self.has_lost(old).await?
        {
            return Box::pin(self.update(&key.bucket, old, sent, ledger)).await;
        }
        let mut new = sent.clone();
        if let Version::Object(object) = &mut new
            && !Box::pin(self.give_body(sent, object, &mut ledger, body)).await?
        {
            return Ok(Some(SlotOutcome::NeedsBytes));
        }
        let inline = body.as_ref().map_or(&[][..], |body| body.bytes.inline());
        let is_planned = Box::pin(self.plan_store(key, old, new, inline, &mut ledger)).await?;
        if !is_planned {
            return Ok(None);
        }
        let verdict = match body {
            Some(body) => self.committer.commit_body(ledger, &mut body.bytes).await?,
            None => self.committer.commit(ledger.finish()).await?,
        };
        if self.change.is_reported_lost {
            // Repair then looks at the lost blobs again, and counts them no more.
            self.copy.engine.inner.upkeep.has_refilled.store(true, Ordering::Release);
        }
        Ok(verdict.is_committed().then_some(SlotOutcome::Done))
    }

    /// Offline bytes count too, because this machine may know less about the drives than the one that has reported the loss.
    async fn has_lost(&self, old: &StoredVersion) -> Result<bool, Failure> {
        Ok(self.change.is_reported_lost
            && !self.copy.engine.loss_of(old).await?.verdict.is_readable())
    }

    async fn commit(&self, ledger: Ledger) -> Attempted {
        let verdict = self.committer.commit(ledger.finish()).await?;
        Ok(verdict.is_committed().then_some(SlotOutcome::Done))
    }

    /// Whether the stored bytes of `old` can stay: they are those of `sent`, under the same kind of key, in a fitting place.
    async fn has_body(&self, old: &Version, sent: &Version) -> Result<bool, Failure> {
        if !is_same_write(old, sent) {
            return Ok(false);
        }
        let Some((old, sent)) = old.object().zip(sent.object()) else { return Ok(true) };
        if !may_stay(old.seal.as_ref(), sent.seal.as_ref()) {
            return Ok(false);
        }
        if old.class == sent.class || old.body == Body::Inline {
            return Ok(true);
        }
        let former = self.copy.spec_of(&old.class).await?;
        let wanted = self.copy.spec_of(&sent.class).await?;
        let has_tiers = self.copy.engine.topology().layout.has_tiers();
        Ok(former.geometry == wanted.geometry && (former.tier == wanted.tier || !has_tiers))
    }

    /// Points `object` to its bytes at this site. `false` if the call has brought none.
    async fn give_body(
        &self,
        sent: &Version,
        object: &mut Object,
        ledger: &mut Ledger,
        body: &mut Option<NewBody>,
    ) -> Result<bool, SiteError> {
        let bytes = match (&self.change.source, &object.body) {
            (Some(BodySource::Stage(stage)), _) => {
                return self.copy.finish_stage(self.place, *stage, sent, object, ledger).await;
            }
            (Some(BodySource::Bytes(bytes)), Body::Inline) => bytes.clone(),
            (None, Body::Inline) if object.len == 0 => Bytes::new(),
            _ => return Ok(false),
        };
        let body = match body {
            Some(body) => body,
            None => body.insert(self.take_bytes(object, bytes).await?),
        };
        object.seal.clone_from(&body.seal);
        if let Some(blob) = body.bytes.blob() {
            object.body =
                Body::Blob { home: self.place.home.bucket(), blob: BlobLocation::of(blob) };
        }
        Ok(true)
    }

    async fn take_bytes(&self, object: &Object, bytes: Bytes) -> Result<NewBody, SiteError> {
        let engine = &self.copy.engine;
        let sealed = engine.seal_for_copy(&self.copy.bucket, object.seal.as_ref()).await?;
        let asked = self.copy.spec_of(&object.class).await?;
        let target =
            BodyTarget { home: self.place.home, asked, key: sealed.as_ref().map(|it| &it.key) };
        let digests = declared(&SitePiece::of_whole(object));
        let taken = engine.take_body(target, object.len, body_of(bytes), digests, None).await?;
        Ok(NewBody { bytes: taken.bytes, seal: sealed.map(|it| it.seal) })
    }

    async fn remove(&self, bucket: &BucketState, old: &StoredVersion) -> Attempted {
        let has_use = !self.copy.site.keep_deleted().is_zero();
        let Some(aside) = self.plan_keeping(bucket, old, has_use, AsideId::Own).await? else {
            return Ok(None);
        };
        let mut ledger = self.copy.ledger();
        self.copy
            .engine
            .plan_leaving(self.place, bucket, old, Succession::Next, &mut ledger)
            .await?;
        ledger.absorb(aside);
        ledger.use_reserve();
        self.commit(ledger).await
    }

    /// Changes the metadata of a version whose bytes stay.
    async fn update(
        &self,
        bucket: &BucketState,
        old: &StoredVersion,
        sent: &Version,
        mut ledger: Ledger,
    ) -> Attempted {
        let is_equal = comparable(old.version.clone()) == comparable(sent.clone());
        let Some((former, sent)) = old.version.object().zip(sent.object()).filter(|_| !is_equal)
        else {
            return Ok(Some(SlotOutcome::Done));
        };
        let new = Object {
            body: former.body.clone(),
            seal: former.seal.clone(),
            restore: former.restore.filter(|_| self.copy.engine.is_archive(&sent.class)),
            ..sent.clone()
        };
        if !self.plan_rewrite(bucket, old, new, None, &mut ledger).await? {
            return Ok(None);
        }
        // An ACL may revoke access.
        ledger.use_reserve();
        self.commit(ledger).await
    }

    /// Plans that `new`, which has its bytes here, takes the slot. `false` asks for another attempt.
    async fn plan_store(
        &self,
        key: KeyState,
        old: Option<StoredVersion>,
        mut new: Version,
        inline: &[u8],
        ledger: &mut Ledger,
    ) -> Result<bool, SiteError> {
        let engine = &self.copy.engine;
        let bucket = key.bucket;
        let id = new.ordered_id();
        if let (Some(old), Version::Object(object)) = (&old, &new)
            && old.version.object().is_some()
            && old.version.ordered_id() == id
        {
            return self.plan_rewrite(&bucket, old, object.clone(), Some(inline), ledger).await;
        }
        if let Version::Object(object) = &mut new {
            object.lock = engine.follow_lock(Default::default(), object.lock).await?;
        }
        let is_unversioned = new.lineage().naming == VersionNaming::Unversioned;
        match bucket.flags.versioning {
            Versioning::Off if !is_unversioned => return Err(SiteError::NoCopy),
            Versioning::Off => {}
            _ if is_unversioned => {
                new = new.placed(id, Lineage { naming: VersionNaming::Null, ..Lineage::default() });
            }
            _ => {}
        }
        if bucket.flags.epoch > 0 && engine.look([self.place.kept_key(id)]).await?[0].is_some() {
            return Err(Failure::from(ReplicaError::InSnapshot).into());
        }
        let mut aside = Batch::default();
        if let Some(old) = &old {
            if !self.can_exchange(&bucket, old, &new).await? {
                self.remove(&bucket, old).await?;
                return Ok(false);
            }
            // While versioning is suspended, a deletion puts a marker in the place of the null version.
            let is_deletion = new.object().is_none() && old.version.object().is_some();
            let has_use = is_deletion && !self.copy.site.keep_deleted().is_zero();
            let Some(planned) = self.plan_keeping(&bucket, old, has_use, AsideId::Own).await?
            else {
                return Ok(false);
            };
            aside = planned;
        }
        let is_planned = self.plan_seat(key, old, new, inline, ledger).await?;
        ledger.absorb(aside);
        Ok(is_planned)
    }

    /// Whether one batch can put `new` in the place of `old`, so that readers never find the name empty. It can for each
    /// overwrite of a client.
    async fn can_exchange(
        &self,
        bucket: &BucketState,
        old: &StoredVersion,
        new: &Version,
    ) -> Result<bool, Failure> {
        if bucket.flags.versioning == Versioning::Off {
            return Ok(true);
        }
        if new.name() != VersionName::Null || old.version.ordered_id() == new.id() {
            return Ok(false);
        }
        if !old.is_head || old.version.ordered_id() < new.id() {
            return Ok(true);
        }
        let next = self.copy.engine.read_successor(self.place, old).await?;
        Ok(next.is_none_or(|next| next.version.id() < new.id()))
    }

    async fn plan_seat(
        &self,
        key: KeyState,
        old: Option<StoredVersion>,
        new: Version,
        inline: &[u8],
        ledger: &mut Ledger,
    ) -> Result<bool, Failure> {
        let engine = &self.copy.engine;
        let bucket = key.bucket;
        // Without versioning, the import replaces the object itself.
        if let Some(old) = old.filter(|_| bucket.flags.versioning != Versioning::Off) {
            engine.plan_leaving(self.place, &bucket, &old, Succession::Replaced, ledger).await?;
            if old.is_head {
                ledger.seat(
                    self.place,
                    &Displaced::nothing(bucket),
                    new,
                    inline,
                    ChangeKind::Put,
                )?;
                return Ok(true);
            }
        }
        let Some(displaced) = engine.read_for_seat(self.place, key).await? else {
            return Ok(false);
        };
        ledger.import(self.place, &displaced, new, inline, ChangeKind::Put)?;
        Ok(true)
    }

    /// Plans that the record of `old` becomes `new`, under the same id. `inline` is set if the bytes change too.
    async fn plan_rewrite(
        &self,
        bucket: &BucketState,
        old: &StoredVersion,
        new: Object,
        inline: Option<&[u8]>,
        ledger: &mut Ledger,
    ) -> Result<bool, SiteError> {
        let former = old.version.object().ok_or(Failure::Damaged("object"))?;
        let ReplicationFacts { written_under, failed_slots, .. } = former.replication;
        let received_in = self.copy.term;
        let mut new = Object {
            version: former.version,
            lineage: former.lineage,
            snapshot: former.snapshot,
            lock: self.copy.engine.follow_lock(former.lock, new.lock).await?,
            replication: ReplicationFacts {
                written_under,
                failed_slots,
                received_in,
                ..new.replication
            },
            ..new
        };
        let loses_bytes = (former.len, former.etag) != (new.len, new.etag);
        let loses_metadata =
            former.tags != new.tags || former.acl != new.acl || former.lock != new.lock;
        let mut aside = Some(Batch::default());
        if loses_bytes || (loses_metadata && self.is_unsent(&old.version)) {
            aside = self.plan_keeping(bucket, old, false, AsideId::New).await?;
        }
        let Some(aside) = aside else { return Ok(false) };
        ledger.bucket_unchanged(bucket)?;
        if let Some(inline) = inline {
            ledger.detach(self.place, former);
            ledger.attach(self.place, &new, inline);
        }
        ledger.reclassify(self.place.home, former, &mut new, old.is_head);
        ledger.update(self.place, &new, old.revision, old.is_head);
        ledger.absorb(aside);
        Ok(true)
    }

    fn is_unsent(&self, old: &Version) -> bool {
        match self.change.evidence {
            _ if self.change.is_last_copy => true,
            Evidence::Witnessed => false,
            Evidence::Suspect => old.replication().received_in != self.copy.term,
            Evidence::Unexplained => true,
        }
    }

    /// Sets `old` aside if the primary may never have had it, if a lock protects it, or if it `has_use` for a deleted bucket.
    async fn plan_keeping(
        &self,
        bucket: &BucketState,
        old: &StoredVersion,
        has_use: bool,
        id: AsideId,
    ) -> PlannedAside {
        let engine = &self.copy.engine;
        let is_unsent = self.is_unsent(&old.version);
        let mut old = old.clone();
        let mut is_retained = false;
        let mut is_locked = false;
        if let Version::Object(object) = &mut old.version {
            // The primary removes no version on hold, so it has lifted the hold since its last call.
            object.lock.legal_hold.take_if(|_| !is_unsent || self.change.is_last_copy);
            is_retained = object.lock.retention.is_some_and(|it| it.until > engine.lock_date());
            let waiver = engine.lock_waiver(&object.lock, false).await?;
            is_locked = waiver.check_removal(&object.lock).is_err();
        }
        let cause = match (is_unsent || is_retained, is_locked || has_use) {
            (true, _) => KeepingCause::Unsent,
            (false, true) => KeepingCause::Removed,
            (false, false) => return Ok(Some(Batch::default())),
        };
        Box::pin(self.copy.plan_aside(self.place, bucket, &old, cause, id)).await
    }
}
