//! AbortMultipartUpload.

use kv::{Cursor, Guard, Key};
use object_records::garbage::Candidate;
use object_records::{Home, Undecodable, pulse, upload};
use tenancy::UploadProof;
use tenancy::action::AbortMultipartUpload;
use types::{Revision, UploadId};

use super::UploadPlace;
use crate::engine::Engine;
use crate::error::{DeleteBucketError, Failure, UploadError};
use crate::metadata::commit::{Committer, Verdict};
use crate::metadata::ledger::Ledger;
use crate::ops::buckets::{MARKERS_GUARD, OBJECTS_GUARD, SeenBucket};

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
            let (_, revision) = self.find_upload(&place).await?;
            let mut ledger = Ledger::new(self.now());
            give_up(&mut ledger, place.home, place.record_key(), place.id, revision);
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(()))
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
            let mut ledger = Ledger::new(self.now());
            seen.guard_objects(&mut ledger, home);
            give_up(&mut ledger, home, entry.key, id, entry.revision);
            match self.commit_once(ledger.finish()).await? {
                Verdict::Conflict(OBJECTS_GUARD | MARKERS_GUARD) => {
                    return Err(DeleteBucketError::NotEmpty);
                }
                // The upload was completed or aborted, or the bucket changed: its removal conflicts, too.
                Verdict::Conflict(_) | Verdict::Committed(_) => {}
            }
        }
        Ok(())
    }
}

/// Ends the upload whose `record` was `read` at this revision, and files its parts for collection.
pub(crate) fn give_up(ledger: &mut Ledger, home: Home, record: Key, id: UploadId, read: Revision) {
    ledger.guard(Guard::Revision(record.clone(), read));
    ledger.delete(record);
    ledger.delete(pulse::key(home, id));
    ledger.file(home, Candidate::PartSet(id));
}
