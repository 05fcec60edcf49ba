//! AbortMultipartUpload.

use kv::{Cursor, Guard, Key, Versioned};
use object_records::garbage::Candidate;
use object_records::upload::{self, Upload};
use object_records::{Home, Record as _, Undecodable, bucket, pulse};
use tenancy::UploadProof;
use tenancy::action::AbortMultipartUpload;
use types::UploadId;

use super::UploadPlace;
use crate::engine::Engine;
use crate::error::{DeleteBucketError, Failure, UploadError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::{Committer, Verdict};
use crate::metadata::ledger::Ledger;
use crate::ops::buckets::{BUCKET_GUARD, MARKERS_GUARD, OBJECTS_GUARD, SeenBucket};

impl Engine {
    /// Gives an upload up. Its parts are filed for collection.
    ///
    /// # Errors
    /// [`UploadError::NoSuchUpload`] also when it was completed or aborted before.
    pub async fn abort_upload(
        &self,
        proof: impl Into<UploadProof<AbortMultipartUpload>>,
        upload: UploadId,
    ) -> Result<(), UploadError> {
        let place = UploadPlace::of_proof(proof.into(), upload);
        let committer = Committer::new(self, place.record_key());
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([place.record_key()]).await?;
            let found = found.ok_or(UploadError::NoSuchUpload)?;
            place.admit(Some(found.clone()))?;
            let mut ledger = Ledger::new(self.now());
            self.give_up(&mut ledger, place.home, place.record_key(), place.id, &found).await?;
            let is_committed = committer.commit(ledger.finish()).await?.is_committed();
            if !is_committed {
                self.close_upload(Ledger::new(self.now()), place.record_key(), &found).await?;
            }
            Ok(is_committed.then_some(()))
        })
        .await
    }

    /// Gives up the uploads of a bucket that was seen without objects, each only while that is so.
    ///
    /// # Errors
    /// [`DeleteBucketError::NotEmpty`] as soon as it has one.
    pub(crate) async fn abort_uploads_of(
        &self,
        home: Home,
        seen: &SeenBucket,
    ) -> Result<(), DeleteBucketError> {
        let mut uploads = Cursor::live(&*self.inner.kv, upload::range(home, ""));
        while let Some(entry) = uploads.next().await.map_err(Failure::from)? {
            let (_, _, id) = upload::parse_key(entry.key.as_bytes())
                .ok_or(Failure::from(Undecodable("upload")))?;
            kv::transact(&self.inner.runtime, || async {
                let [Some(found)] = self.look([entry.key.clone()]).await? else {
                    return Ok(Some(()));
                };
                // A closed upload is given up already, so it goes even if an object has arrived.
                let is_closed = Upload::decode(&found.value).is_ok_and(|it| it.is_closed);
                let begin = || {
                    let mut ledger = Ledger::new(self.now());
                    if !is_closed {
                        seen.guard_objects(&mut ledger, home);
                    }
                    ledger
                };
                let mut ledger = begin();
                self.give_up(&mut ledger, home, entry.key.clone(), id, &found).await?;
                match self.commit_once(ledger.finish()).await? {
                    Verdict::Conflict(_) if is_closed => Ok(None),
                    Verdict::Conflict(OBJECTS_GUARD | MARKERS_GUARD) => {
                        Err(DeleteBucketError::NotEmpty)
                    }
                    // If the bucket has changed, its removal conflicts too.
                    Verdict::Conflict(BUCKET_GUARD) | Verdict::Committed(_) => Ok(Some(())),
                    Verdict::Conflict(_) => {
                        self.close_upload(begin(), entry.key.clone(), &found).await?;
                        Ok(None)
                    }
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Tries to close an upload after [`Self::give_up`] met a conflict. That batch guards the parts that it uncounts, so a
    /// stream of parts could defeat every attempt.
    async fn close_upload(
        &self,
        mut ledger: Ledger,
        record: Key,
        read: &Versioned,
    ) -> Result<(), Failure> {
        let upload = Upload::decode(&read.value).ok();
        if let Some(upload) = upload.filter(|it| it.is_counted && !it.is_closed) {
            ledger.guard(Guard::Revision(record.clone(), read.revision));
            ledger.put(record, Upload { is_closed: true, ..upload }.encode());
            let mut batch = ledger.finish();
            batch.frees_room();
            self.commit_once(batch).await?;
        }
        Ok(())
    }

    /// Ends the upload that was `read` under the key `record`, uncounts it, and files its parts for collection.
    pub(crate) async fn give_up(
        &self,
        ledger: &mut Ledger,
        home: Home,
        record: Key,
        id: UploadId,
        read: &Versioned,
    ) -> Result<(), Failure> {
        ledger.guard(Guard::Revision(record.clone(), read.revision));
        ledger.delete(record);
        ledger.delete(pulse::key(home, id));
        ledger.file(home, Candidate::PartSet(id));
        // A deleted bucket has no counters, and must not get any.
        if let Some(upload) = Upload::decode(&read.value).ok().filter(|it| it.is_counted)
            && let [bucket @ Some(_)] = self.look([bucket::key(home)]).await?
        {
            ledger.bucket_unchanged(&BucketState::from_look_up(home, bucket)?)?;
            let parts = self.guard_parts(ledger, home, id).await?;
            ledger.counts.upload(home, &upload, parts, -1);
        }
        Ok(())
    }
}
