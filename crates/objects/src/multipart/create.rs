//! CreateMultipartUpload.

use kv::Guard;
use tenancy::Authorized;
use tenancy::action::PutObject;
use types::UploadId;

use super::UploadPlace;
use crate::classes::Chosen;
use crate::commit::Committer;
use crate::engine::Engine;
use crate::error::UploadError;
use crate::ledger::Ledger;
use crate::model::NewUpload;
use crate::schema::Record as _;
use crate::schema::upload::Upload;

impl Engine {
    /// Begins an upload.
    ///
    /// # Errors
    /// [`UploadError::Failure`] only.
    pub async fn create_upload(
        &self,
        proof: Authorized<PutObject>,
        request: NewUpload,
    ) -> Result<UploadId, UploadError> {
        let initiator = proof.principal().account;
        let id = self.new_upload();
        let place = UploadPlace::of(proof.into_resource(), id);
        let NewUpload { headers, class, checksum, options } = request;
        self.check_options(&options).await?;
        let (tags, lock) = (options.tags.unwrap_or_default(), options.lock);
        let Chosen { class, asked } = self.choose_class(place.home, class).await?;
        let initiated = self.now();
        let record = Upload {
            initiated,
            initiator,
            headers,
            checksum,
            class,
            asked,
            tags,
            lock,
            seal: None,
        };
        let committer = Committer::new(self, place.record_key());
        kv::transact(&self.inner.runtime, || async {
            let found = self.read_bucket(place.home).await?;
            self.lock_for_write(&found, lock, true).await?;
            let mut ledger = Ledger::new(record.initiated);
            ledger.bucket_unchanged(place.home, found.revision);
            ledger.guard(Guard::Absent(place.record_key()));
            ledger.put(place.record_key(), record.encode());
            ledger.touch_bytes(place.home);
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(id))
        })
        .await
    }
}
