//! PutObject.

use kv::Attempt;
use tenancy::Authorized;
use tenancy::action::PutObject;
use types::{Revision, StorageClass, limits};

use std::sync::atomic::Ordering;

use crate::blob::StoredBlob;
use crate::body::Taken;
use crate::classes::Chosen;
use crate::commit::Committer;
use crate::digest::ChecksumKind;
use crate::engine::Engine;
use crate::error::{Failure, PutError};
use crate::ledger::{Current, Ledger, Place, degraded};
use crate::model::{ObjectHeaders, PutRequest, StoredChecksum, WriteConditions, WriteResult};
use crate::schema::object::{Body, Object};
use crate::schema::{BlobLocation, Etag, Home};

impl Engine {
    /// Stores an object in place of the current one. When this returns, the object is durable.
    ///
    /// # Errors
    /// [`PutError`]; nothing is visible unless [`Failure::Unknown`].
    pub async fn put_object(
        &self,
        proof: Authorized<PutObject>,
        request: PutRequest,
    ) -> Result<WriteResult, PutError> {
        if request.len > limits::PUT_MAX_BYTES {
            return Err(PutError::TooLarge);
        }
        let target = proof.into_resource();
        let place = Place { home: Home::of(target.bucket.id), key: target.key.as_str() };
        let PutRequest { len, headers, class, digests, conditions, body } = request;
        let Chosen { class, asked } = self.choose_class(place.home, class).await?;
        if !conditions.is_empty() && len > limits::INLINE_MAX_BYTES as u64 {
            // The commit decides; this spares the client from sending what cannot be stored.
            self.read_for_put(place, &conditions).await?;
        }
        let taken = self.take_body(place.home, asked, len, body, digests, None).await?;
        let object = self.object_of(place, class, headers, &taken);
        self.commit_put(place, object, &conditions, taken).await
    }

    /// Reads the bucket's revision and the current object, and checks `conditions` against that object.
    async fn read_for_put(
        &self,
        place: Place<'_>,
        conditions: &WriteConditions,
    ) -> Result<(Revision, Option<Current>), PutError> {
        let [bucket, current] = self.look([place.bucket_key(), place.current_key()]).await?;
        let bucket = bucket.ok_or(Failure::NoSuchBucket)?;
        let current = Current::from_look_up(current)?;
        if current.is_some() {
            self.inner.new_keys.end(place.home.bucket());
        }
        conditions.check(current.as_ref().map(|c| c.object.etag))?;
        Ok((bucket.revision, current))
    }

    async fn commit_put(
        &self,
        place: Place<'_>,
        object: Object,
        conditions: &WriteConditions,
        mut taken: Taken,
    ) -> Result<WriteResult, PutError> {
        let (runtime, new_keys) = (&self.inner.runtime, &self.inner.new_keys);
        let bucket = place.home.bucket();
        let committer = &Committer::new(self, place.current_key());
        // Only a read may refuse a request, so a condition that needs an object gets no prediction.
        let predicted = new_keys.predict(bucket, runtime.clock.monotonic());
        let predicted = predicted.filter(|_| conditions.check(None).is_ok());
        let state = (object, &mut taken.bytes, predicted);
        kv::transact_with(runtime, state, |(mut object, body, predicted)| async move {
            let (revision, old) = match predicted {
                Some(revision) => (revision, None),
                None => self.read_for_put(place, conditions).await?,
            };
            object.last_modified = self.now();
            let mut ledger = Ledger::new(object.last_modified);
            ledger.bucket_unchanged(place.home, revision);
            ledger.replace(place, old.as_ref(), &object, body.inline());
            if !committer.commit_body(ledger, body).await?.is_committed() {
                new_keys.end(bucket);
                return Ok(Attempt::Retry((object, body, None)));
            }
            if old.is_none() {
                new_keys.extend(bucket, revision, runtime.clock.monotonic());
            }
            Ok(Attempt::Done(object.into_result()))
        })
        .await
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
        Object {
            len: taken.len,
            etag: Etag::of_md5(taken.md5),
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
        }
    }

    /// Counts a blob that has been committed.
    pub(crate) fn note_written(&self, blob: &StoredBlob) {
        if degraded(blob, self.inner.blobs.wanted(blob.asked)).is_some() {
            tracing::info!(blob = %blob.id, missing = ?blob.missing, geometry = %blob.geometry,
                "a write was degraded; a repair task is filed");
            self.inner.figures.degraded_writes.fetch_add(1, Ordering::Relaxed);
            self.inner.figures.repair_tasks.fetch_add(1, Ordering::Relaxed);
            self.inner.upkeep.repair_filed.notify_one();
        }
    }
}

impl Object {
    /// What the writer is told.
    pub(crate) fn into_result(self) -> WriteResult {
        WriteResult {
            etag: self.etag.to_text(),
            checksum: self.checksum,
            last_modified: self.last_modified,
            len: self.len,
        }
    }
}
