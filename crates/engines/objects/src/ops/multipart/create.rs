//! CreateMultipartUpload.

use kv::{Guard, ReadFloor};
use object_records::bucket::Counting;
use object_records::upload::Upload;
use object_records::{Place, Record as _};
use tenancy::Authorized;
use tenancy::action::PutObject;

use super::UploadPlace;
use crate::engine::Engine;
use crate::error::{Failure, ReplicaError, UploadError};
use crate::metadata::commit::Committer;
use crate::metadata::counts::StoredAmount;
use crate::metadata::ledger::Ledger;
use crate::model::{CreatedUpload, NewUpload, WriteOptions};
use crate::ops::replica::ReplicaPlace;
use crate::sealing::{BodyKey, EncryptionRequest};
use crate::settings::classes::Chosen;

impl Engine {
    /// Begins an upload. All its parts get one data key.
    ///
    /// # Errors
    /// [`UploadError::Failure`] only.
    #[runtime::boxed]
    pub async fn create_upload(
        &self,
        proof: Authorized<PutObject>,
        request: NewUpload,
    ) -> Result<CreatedUpload, UploadError> {
        let initiator = proof.principal().map_or(proof.resource().bucket.owner, |it| it.account);
        let id = self.new_upload();
        let target = proof.into_resource();
        // The completion decides; this spares the client from sending parts in vain.
        self.admit_object(&target, 0).await?;
        let place = UploadPlace::of(target, id);
        let NewUpload { headers, class, checksum, mut options, mut condition_keys } = request;
        // Format 1 has no policies that could read them.
        if !condition_keys.is_empty() && !self.has_format_2().await? {
            condition_keys.clear();
        }
        self.check_options(&mut options, &place.bucket).await?;
        let WriteOptions { tags, lock, encryption, acl, replica, .. } = options;
        if let Some(source) = &replica {
            let target = Place { home: place.home, key: &place.key };
            if let Some(ReplicaPlace::Taken(..)) = self.place_replica(target, source).await? {
                return Err(Failure::from(ReplicaError::Stored).into());
            }
        }
        let key = self.new_body_key(&place.bucket, &encryption, ReadFloor::default()).await?;
        let Chosen { class, asked } = self.choose_class(place.home, class).await?;
        let initiated = self.now();
        let record = Upload {
            initiated,
            initiator,
            headers,
            checksum,
            class,
            asked,
            tags: tags.unwrap_or_default(),
            lock,
            seal: None,
            acl,
            condition_keys,
            is_counted: false,
            is_closed: false,
            replica,
        };
        self.commit_upload(&place, &record, &encryption, key.as_ref()).await
    }

    async fn commit_upload(
        &self,
        place: &UploadPlace,
        record: &Upload,
        encryption: &EncryptionRequest,
        key: Option<&BodyKey>,
    ) -> Result<CreatedUpload, UploadError> {
        let (id, lock, initiated) = (place.id, record.lock, record.initiated);
        let committer = Committer::new(self, place.record_key());
        kv::transact(&self.inner.runtime, || async {
            let found = self.read_bucket(place.home).await?;
            self.lock_for_write(&found, lock, true).await?;
            let seal = self.seal_for(&place.bucket, &found, encryption, key).await?;
            let abort_date = self.abort_date_of(&found, &place.key, initiated).await;
            let created = CreatedUpload {
                id,
                abort_date,
                encryption: seal.as_ref().map(|seal| seal.encryption.clone()),
            };
            let is_counted = found.flags.counting != Counting::Off;
            let record = Upload { seal, is_counted, ..record.clone() };
            let mut ledger = Ledger::new(initiated);
            ledger.bucket_unchanged(&found)?;
            ledger.guard(Guard::Absent(place.record_key()));
            ledger.put(place.record_key(), record.encode());
            ledger.touch_bytes(place.home);
            ledger.counts.upload(place.home, &record, StoredAmount::default(), 1);
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(created))
        })
        .await
    }
}
