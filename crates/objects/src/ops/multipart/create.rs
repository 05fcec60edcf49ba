//! CreateMultipartUpload.

use kv::Guard;
use object_records::bucket::Counting;
use object_records::upload::Upload;
use object_records::{Place, Record as _};
use tenancy::Authorized;
use tenancy::action::PutObject;

use super::UploadPlace;
use crate::engine::Engine;
use crate::error::{Failure, UploadError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::counts::StoredAmount;
use crate::metadata::ledger::Ledger;
use crate::model::{CreatedUpload, NewUpload, WriteOptions};
use crate::settings::classes::Chosen;

impl Engine {
    /// Begins an upload. All its parts get one data key.
    ///
    /// # Errors
    /// [`UploadError::Failure`] only.
    pub async fn create_upload(
        &self,
        proof: Authorized<PutObject>,
        request: NewUpload,
    ) -> Result<CreatedUpload, UploadError> {
        let initiator = proof.principal().map_or(proof.resource().bucket.owner, |it| it.account);
        let id = self.new_upload();
        let target = proof.into_resource();
        let (bucket, place) = (target.bucket.clone(), UploadPlace::of(target, id));
        let NewUpload { headers, class, checksum, mut options, mut condition_keys } = request;
        // Format 1 has no policies that could read them.
        if !condition_keys.is_empty() && !self.has_format_2().await? {
            condition_keys.clear();
        }
        self.check_options(&mut options, &bucket).await?;
        let WriteOptions { tags, lock, encryption, acl } = options;
        let key = self.new_body_key(&encryption).await?;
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
        };
        let committer = Committer::new(self, place.record_key());
        kv::transact(&self.inner.runtime, || async {
            let found = self.read_bucket(place.home).await?;
            self.lock_for_write(&found, lock, true).await?;
            let seal = self.seal_for(&bucket, &found, &encryption, key.as_ref()).await?;
            let abort_date = self.abort_date_of(&found, &place.key, initiated).await;
            let created = CreatedUpload {
                id,
                abort_date,
                encryption: seal.as_ref().map(|seal| seal.encryption.clone()),
            };
            let is_counted = found.flags.counting != Counting::Off;
            let record = Upload { seal, is_counted, ..record.clone() };
            Ok(self.commit_upload(&committer, &place, &found, &record).await?.then_some(created))
        })
        .await
    }

    /// `false` after a conflict.
    async fn commit_upload(
        &self,
        committer: &Committer<'_>,
        place: &UploadPlace,
        bucket: &BucketState,
        record: &Upload,
    ) -> Result<bool, Failure> {
        let plan = || {
            let mut ledger = Ledger::new(record.initiated);
            ledger.bucket_unchanged(bucket);
            ledger.guard(Guard::Absent(place.record_key()));
            ledger.put(place.record_key(), record.encode());
            ledger.touch_bytes(place.home);
            ledger.counts.upload(place.home, record, StoredAmount::default(), 1);
            ledger
        };
        let verdict = match committer.commit_growth(plan(), None).await {
            Err(Failure::Quota(refusal)) => {
                // An upload that will replace an object needs no room for another.
                let target = Place { home: place.home, key: &place.key };
                self.replaced_len(target).await?.ok_or(refusal)?;
                committer.commit(plan().finish()).await
            }
            verdict => verdict,
        };
        Ok(verdict?.is_committed())
    }
}
