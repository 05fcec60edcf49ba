//! PutObject.

use blobs::StoredBlob;
use blobs::digest::ChecksumKind;
use bucket_rules::ChangeKind;
use kv::Attempt;
use object_records::lock::ObjectLock;
use object_records::object::{Body, Object};
use object_records::replica::{ReplicaSource, ReplicationFacts};
use object_records::version::{Lineage, Version};
use object_records::{BlobLocation, Etag, Place};
use tenancy::{BucketRef, ObjectCheck};
use types::{StorageClass, limits};

use std::sync::atomic::Ordering;

use crate::bodies::intake::{BodyTarget, Taken, take_written};
use crate::bodies::opaque_etag;
use crate::engine::Engine;
use crate::error::{Failure, PutError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::{Ledger, degraded};
use crate::metadata::proof::{self, FirstRead, WriteProof};
use crate::metadata::versions::{Displaced, KeyState};
use crate::model::{
    BodyStream, DeclaredDigests, ObjectHeaders, PutRequest, StoredChecksum, Tags, WriteConditions,
    WriteOptions, WriteResult,
};
use crate::ops::acl;
use crate::ops::estimated::ESTIMATE_ERROR_MAX_BYTES;
use crate::ops::head_start::{CopyTarget, HeadStart, WrittenCopies};
use crate::ops::replica::{self, ReplicaPlace};
use crate::sealing::{BodyKey, EncryptionRequest};
use crate::settings::classes::Chosen;

/// The parts of a request that the bucket or the current object may refuse.
struct PutTerms<'a> {
    conditions: WriteConditions,
    read_check: ObjectCheck,
    lock: ObjectLock,
    has_digest: bool,
    waives_quota: bool,
    bucket: &'a BucketRef,
    encryption: EncryptionRequest,
    key: Option<BodyKey>,
    floor: FirstRead,
}

/// What is known of a body when its PUT begins.
enum BodyState {
    /// Its length.
    Unread,
    /// An estimate of its length.
    Estimated,
    /// Its copies may be written already.
    Begun(Box<HeadStart>),
}

/// The body of a PUT.
struct IncomingBody {
    state: BodyState,
    len: u64,
    stream: BodyStream,
    digests: DeclaredDigests,
    is_replica: bool,
}

impl BodyState {
    /// How far the request's length may be from the true one.
    fn len_error_bytes(&self) -> u64 {
        match self {
            Self::Estimated => ESTIMATE_ERROR_MAX_BYTES,
            Self::Unread | Self::Begun(_) => 0,
        }
    }
}

impl PutTerms<'_> {
    fn are_plain(&self) -> bool {
        self.conditions.is_empty() && self.lock == ObjectLock::default()
    }
}

impl Engine {
    /// Stores an object in place of the current one. When this returns, the object is durable.
    ///
    /// # Errors
    /// [`PutError`]; nothing is visible unless [`Failure::Unknown`].
    pub async fn put_object(
        &self,
        proof: impl Into<WriteProof>,
        request: PutRequest,
    ) -> Result<WriteResult, PutError> {
        self.put(proof.into(), request, BodyState::Unread).await
    }

    /// As [`Self::put_object`] for a body that [`HeadStart::write`] has returned.
    ///
    /// # Errors
    /// As [`Self::put_object`].
    pub async fn put_after(
        &self,
        head_start: HeadStart,
        proof: impl Into<WriteProof>,
        request: PutRequest,
    ) -> Result<WriteResult, PutError> {
        self.put(proof.into(), request, BodyState::Begun(Box::new(head_start))).await
    }

    /// As [`Self::put_object`] for a body whose length may differ from the request's by [`crate::ESTIMATE_ERROR_MAX_BYTES`]. A body that does
    /// differ is written twice.
    ///
    /// # Errors
    /// As [`Self::put_object`].
    pub async fn put_estimated(
        &self,
        proof: impl Into<WriteProof>,
        request: PutRequest,
    ) -> Result<WriteResult, PutError> {
        self.put(proof.into(), request, BodyState::Estimated).await
    }

    #[runtime::boxed]
    async fn put(
        &self,
        proof: WriteProof,
        request: PutRequest,
        state: BodyState,
    ) -> Result<WriteResult, PutError> {
        if request.len > limits::PUT_MAX_BYTES {
            return Err(PutError::TooLarge);
        }
        let floor = proof.writer.read_floor();
        let writer = proof.writer.principal().map(|principal| principal.access_key.clone());
        let (target, read_check) = proof.into_parts();
        let place = Place::of(&target);
        let PutRequest { len, headers, class, digests, conditions, body, mut options } = request;
        self.check_options(&mut options, &target.bucket).await?;
        let Chosen { class, asked } = self.choose_class_from(place.home, class, floor).await?;
        let WriteOptions { tags, lock, encryption, acl, replica, waives_digest, waives_quota } =
            options;
        // MinIO sends no digest with a replica.
        let has_digest = digests.md5.is_some()
            || digests.checksum.is_some()
            || replica.is_some()
            || waives_digest;
        let bucket = &target.bucket;
        let key = self.new_body_key(bucket, &encryption, floor).await?;
        let mut terms = PutTerms {
            conditions,
            read_check,
            lock,
            has_digest,
            waives_quota,
            bucket,
            encryption,
            key,
            floor: FirstRead::new(floor),
        };
        self.refuse_early(place, len, &terms).await?;
        if !waives_quota {
            self.admit_object(&target, len.saturating_sub(state.len_error_bytes())).await?;
        }
        let copy_target = CopyTarget { home: place.home, asked, is_sealed: terms.key.is_some() };
        let body =
            IncomingBody { state, len, stream: body, digests, is_replica: replica.is_some() };
        let taken = self.take_incoming(body, copy_target, &mut terms).await?;
        let object = Object {
            tags: tags.unwrap_or_default(),
            acl,
            ..self.object_of(place, class, headers, &taken)
        };
        let result = match replica {
            Some(source) => {
                Box::pin(self.commit_replica(place, object, &source, &terms, taken)).await?
            }
            None => Box::pin(self.commit_put(place, object, &terms, taken)).await?,
        };
        if let Some(writer) = &writer {
            self.inner.writer_runs.extend(writer, &bucket.name, len, copy_target);
        }
        Ok(result)
    }

    /// Spares the client from sending a large body that cannot be stored. The commit still decides.
    async fn refuse_early(
        &self,
        place: Place<'_>,
        len: u64,
        terms: &PutTerms<'_>,
    ) -> Result<(), PutError> {
        if len <= limits::WHOLE_COPY_MAX_BYTES as u64 {
            return Ok(());
        }
        if !terms.are_plain() || (!terms.has_digest && len > limits::PART_MIN_BYTES) {
            self.read_for_put(place, terms).await?;
        }
        self.probe_seal(terms.bucket, &terms.encryption, terms.key.as_ref()).await?;
        Ok(())
    }

    /// Stores and verifies `body`. Afterwards `terms` has the key under which it is sealed, which may be another one.
    async fn take_incoming(
        &self,
        body: IncomingBody,
        target: CopyTarget,
        terms: &mut PutTerms<'_>,
    ) -> Result<Taken, PutError> {
        let IncomingBody { state, len, stream, digests, is_replica } = body;
        let to = BodyTarget { home: target.home, asked: target.asked, key: terms.key.as_ref() };
        match state {
            BodyState::Unread => {}
            BodyState::Estimated => {
                let (taken, key) = Box::pin(self.take_estimated(to, len, stream, digests)).await?;
                terms.key = key.or(terms.key.take());
                return Ok(taken);
            }
            BodyState::Begun(head_start) => {
                if let Some(WrittenCopies { key, blob }) = head_start.take(target, len) {
                    terms.key = key;
                    return Ok(take_written(blob, len, stream, digests).await?);
                }
            }
        }
        let may_skip_md5 = !is_replica && opaque_etag::suits_put(&terms.encryption, len, &digests);
        if may_skip_md5 && self.has_format_5().await? {
            return Ok(self.take_without_md5(to, len, stream, digests, None).await?);
        }
        Ok(self.take_body(to, len, stream, digests, None).await?)
    }

    /// Refuses options that the cluster cannot store yet, and drops an ACL that needs no place in the record.
    pub(crate) async fn check_options(
        &self,
        options: &mut WriteOptions,
        bucket: &BucketRef,
    ) -> Result<(), Failure> {
        options.acl = acl::stored_form(options.acl.take(), bucket);
        if options.replica.is_some() {
            self.require_format_3(replica::FEATURE).await?;
        }
        if options.acl.is_some() {
            self.require_format_2(acl::FEATURE).await?;
        }
        if options.tags.as_ref().is_some_and(|tags| !tags.is_empty()) {
            self.require_format_2("tagging").await?;
        }
        Ok(())
    }

    /// Reads the key, checks `terms` against it, and gives the lock of the new version.
    async fn read_for_put(
        &self,
        place: Place<'_>,
        terms: &PutTerms<'_>,
    ) -> Result<(KeyState, ObjectLock), PutError> {
        let key = self.read_key_from(place, terms.floor.take()).await?;
        if key.head.is_some() {
            self.inner.new_keys.end(place.home.bucket());
        }
        proof::apply_to_current(&terms.read_check, &key)?;
        terms.conditions.check(key.etag())?;
        let lock = self.lock_for_write(&key.bucket, terms.lock, terms.has_digest).await?;
        Ok((key, lock))
    }

    async fn commit_put(
        &self,
        place: Place<'_>,
        object: Object,
        terms: &PutTerms<'_>,
        mut taken: Taken,
    ) -> Result<WriteResult, PutError> {
        let (runtime, new_keys) = (&self.inner.runtime, &self.inner.new_keys);
        let committer = &Committer::new(self, place.current_key());
        // Only a read may refuse a request, so locks and a condition that needs an object get no prediction.
        let predicted =
            new_keys.predict(place.home.bucket(), runtime.clock.monotonic()).filter(|bucket| {
                !bucket.flags.has_lock
                    && terms.lock == ObjectLock::default()
                    && terms.conditions.check(None).is_ok()
            });
        let state = (object, &mut taken.bytes, predicted);
        kv::transact_with(runtime, state, |(mut object, body, predicted)| async move {
            let displaced = match predicted {
                Some(bucket) => Some(Displaced::nothing(bucket)),
                None => {
                    let (key, lock) = self.read_for_put(place, terms).await?;
                    object.lock = lock;
                    self.read_displaced(place, key).await?
                }
            };
            let Some(displaced) = displaced else {
                return Ok(Attempt::Retry((object, body, None)));
            };
            let (state, key) = (&displaced.key.bucket, terms.key.as_ref());
            object.seal = match self.seal_for(terms.bucket, state, &terms.encryption, key).await {
                Err(_) if predicted.is_some() => return Ok(Attempt::Retry((object, body, None))),
                seal => seal?,
            };
            object.last_modified = self.now();
            let mut ledger = Ledger::new(object.last_modified);
            ledger.push(place, &displaced, &mut object, body.inline(), ChangeKind::Put)?;
            let verdict = if terms.waives_quota {
                committer.commit_body(ledger, &mut *body).await
            } else {
                committer.commit_growth(ledger, Some(&mut *body)).await
            };
            let is_committed = match verdict {
                Err(Failure::Quota(_)) if predicted.is_some() => false,
                verdict => verdict?.is_committed(),
            };
            if !is_committed {
                new_keys.end(place.home.bucket());
                return Ok(Attempt::Retry((object, body, None)));
            }
            let KeyState { bucket, head } = displaced.key;
            match head {
                None => new_keys.extend(bucket, runtime.clock.monotonic()),
                Some(_) => new_keys.end(place.home.bucket()),
            }
            Ok(Attempt::Done(self.result_of(place, &bucket, object).await))
        })
        .await
    }

    /// Stores another site's version. If the key has it already, only its tags and its lock count.
    async fn commit_replica(
        &self,
        place: Place<'_>,
        object: Object,
        source: &ReplicaSource,
        terms: &PutTerms<'_>,
        mut taken: Taken,
    ) -> Result<WriteResult, PutError> {
        let committer = &Committer::new(self, place.current_key());
        let sent = &self.as_replica(Object { lock: terms.lock, ..object }, source)?;
        let source = &ReplicaSource { etag: Some(sent.etag), ..*source };
        kv::transact_with(&self.inner.runtime, &mut taken.bytes, |body| async move {
            let (mut ledger, displaced) = match self.place_replica(place, source).await? {
                Some(ReplicaPlace::Free(ledger, displaced)) => (ledger, displaced),
                Some(ReplicaPlace::Taken(bucket, stored)) => {
                    let merged =
                        self.merge_replica(place, &bucket, *stored, sent, source, committer);
                    return Ok(merged.await?.map_or(Attempt::Retry(body), Attempt::Done));
                }
                None => return Ok(Attempt::Retry(body)),
            };
            let state = &displaced.key.bucket;
            let object = Object {
                lock: self.lock_for_replica(*state, terms.lock, Some(source)).await?,
                seal: self
                    .seal_for(terms.bucket, state, &terms.encryption, terms.key.as_ref())
                    .await?,
                ..sent.clone()
            };
            let version = Version::Object(object.clone());
            ledger.import(place, &displaced, version, body.inline(), ChangeKind::Put)?;
            if !committer.commit_growth(*ledger, Some(&mut *body)).await?.is_committed() {
                return Ok(Attempt::Retry(body));
            }
            Ok(Attempt::Done(self.result_of(place, state, object).await))
        })
        .await
    }

    /// The reply to the write of `object`.
    pub(crate) async fn result_of(
        &self,
        place: Place<'_>,
        bucket: &BucketState,
        object: Object,
    ) -> WriteResult {
        WriteResult {
            expiry: self.expiry_of(bucket, place.key, &object).await,
            version: bucket.shown_name(object.lineage.name(object.version)),
            source_version: None,
            encryption: object.seal.map(|seal| seal.encryption),
            etag: object.etag.to_text(),
            checksum: object.checksum,
            last_modified: object.last_modified,
            len: object.len,
            lock: object.lock,
        }
    }

    /// The object that a body becomes that was just taken.
    pub(crate) fn object_of(
        &self,
        place: Place<'_>,
        class: StorageClass,
        headers: ObjectHeaders,
        taken: &Taken,
    ) -> Object {
        let body = match taken.bytes.blob() {
            Some(blob) => Body::Blob { home: place.home.bucket(), blob: BlobLocation::of(blob) },
            None => Body::Inline,
        };
        let has_foreign_etag = taken.md5.is_none();
        Object {
            len: taken.len,
            etag: Etag::of_md5(taken.md5.unwrap_or_else(|| self.random_etag())),
            last_modified: self.now(),
            checksum: taken.checksum.clone().map(|value| StoredChecksum {
                value,
                kind: ChecksumKind::FullObject,
                parts: None,
            }),
            version: self.new_version(),
            class,
            headers,
            body,
            lineage: Lineage::default(),
            tags: Tags::new(),
            lock: ObjectLock::default(),
            seal: None,
            restore: None,
            acl: None,
            is_counted: false,
            snapshot: Default::default(),
            replication: ReplicationFacts { has_foreign_etag, ..ReplicationFacts::default() },
        }
    }

    /// Counts a blob that has been committed.
    pub(crate) fn note_written(&self, blob: &StoredBlob) {
        if degraded(blob, &self.topology()).is_some() {
            tracing::info!(blob = %blob.id, missing = ?blob.missing, geometry = %blob.geometry,
                "a write was degraded; a repair task is filed");
            self.inner.figures.degraded_writes.fetch_add(1, Ordering::Relaxed);
            self.inner.figures.repair_tasks.fetch_add(1, Ordering::Relaxed);
            self.inner.upkeep.repair_filed.notify_one();
        }
    }
}
