//! Multipart uploads: one operation, one file.
//!
//! An upload is a record; parts are records under its id, each with a blob of its own. Completing deletes the
//! upload and makes an object that points to the parts, which are never moved or copied.
//!
//! The object refers to this *part set* and to a small manifest that lists the parts that count. Completing 10,000 parts
//! therefore takes one batch of a few operations, and a copy of the object shares the whole set through one reference.

mod abort;
mod complete;
mod copy_part;
mod create;
mod list_parts;
mod list_uploads;
mod lost_parts;
mod put_part;

pub(crate) use copy_part::as_body;
use object_records::manifest::{self, Manifest};
use object_records::upload::{self, Upload};
use object_records::{Home, Record as _};
use tenancy::action::{Action, ReadOwnSettings, Unconditional};
use tenancy::{Authorized, BucketRef, ObjectRef, UploadProof};
use types::{AccountId, ObjectKey, Revision, UploadId};

use crate::engine::Engine;
use crate::error::{Failure, UploadError};

/// Where an upload is.
#[derive(Clone)]
pub(crate) struct UploadPlace {
    pub(crate) home: Home,
    pub(crate) key: String,
    pub(crate) id: UploadId,
    bucket: BucketRef,
    /// Set when the caller may use only the uploads that this tenant began.
    initiator: Option<AccountId>,
}

impl UploadPlace {
    fn of(object: ObjectRef, id: UploadId) -> Self {
        Self {
            home: Home::of(object.bucket.id),
            key: object.key.as_str().to_owned(),
            id,
            bucket: object.bucket,
            initiator: None,
        }
    }

    fn of_proof<A>(proof: UploadProof<A>, id: UploadId) -> Self
    where
        A: Action<Resource = ObjectRef, Depends = Unconditional>,
    {
        let (object, initiator) = proof.into_parts();
        Self { initiator, ..Self::of(object, id) }
    }

    /// The upload and its revision from a look-up of its record, if the caller may use it.
    fn admit(&self, found: Option<kv::Versioned>) -> Result<(Upload, Revision), UploadError> {
        let found = found.ok_or(UploadError::NoSuchUpload)?;
        let upload = Upload::decode(&found.value).map_err(Failure::from)?;
        if self.initiator.is_some_and(|initiator| initiator != upload.initiator) {
            return Err(Failure::AccessDenied.into());
        }
        Ok((upload, found.revision))
    }

    /// As [`Self::admit`]. Only an abort still finds a closed upload.
    fn admit_open(&self, found: Option<kv::Versioned>) -> Result<(Upload, Revision), UploadError> {
        let (upload, revision) = self.admit(found)?;
        if upload.is_closed { Err(UploadError::NoSuchUpload) } else { Ok((upload, revision)) }
    }

    fn record_key(&self) -> kv::Key {
        upload::key(self.home, &self.key, self.id)
    }
}

impl Engine {
    /// The condition keys of the request that began an upload, also after its completion.
    ///
    /// # Errors
    /// [`UploadError`].
    #[runtime::boxed]
    pub async fn upload_condition_keys(
        &self,
        proof: Authorized<ReadOwnSettings>,
        key: ObjectKey,
        id: UploadId,
    ) -> Result<Vec<(String, String)>, UploadError> {
        let place = UploadPlace::of(ObjectRef { bucket: proof.into_resource(), key }, id);
        match self.find_upload(&place).await {
            Err(UploadError::NoSuchUpload) => {
                let [found] = self.look([manifest::key(place.home, id)]).await?;
                let found = found.ok_or(UploadError::NoSuchUpload)?;
                Ok(Manifest::decode(&found.value).map_err(Failure::from)?.condition_keys)
            }
            found => Ok(found?.0.condition_keys),
        }
    }

    /// The upload, and the revision of its record.
    async fn find_upload(&self, place: &UploadPlace) -> Result<(Upload, Revision), UploadError> {
        place.admit_open(self.inner.kv.get(&place.record_key()).await.map_err(Failure::from)?)
    }
}
