//! Charges a request to the owner of its bucket, whom the gate's proof names.

use front::AdmitError;
use tenancy::{BucketRef, NewBucket, ObjectRef, Resource, metering};
use types::AccountId;

use crate::error::{ApiError, ApiResult, Code};

/// The target of an action of S3.
pub(crate) trait BilledResource: Resource {
    /// Charges the request to the target's bucket, if it has one that exists.
    fn charge(&self) -> ApiResult<()> {
        Ok(())
    }

    /// Reports the target as the source of a copy, which its owner does not pay for.
    fn note_as_source(&self) {}
}

impl BilledResource for AccountId {}

impl BilledResource for NewBucket {}

impl BilledResource for BucketRef {
    fn charge(&self) -> ApiResult<()> {
        front::limit_anonymous(self.owner).map_err(|over| slow_down(over.into()))?;
        front::charge(self.owner, metering::Resource::Bucket(self.name.clone()));
        Ok(())
    }
}

impl BilledResource for ObjectRef {
    fn charge(&self) -> ApiResult<()> {
        self.bucket.charge()
    }

    fn note_as_source(&self) {
        front::note_copy_source(self);
    }
}

/// S3's form of a refused admission.
pub(crate) fn slow_down(error: AdmitError) -> ApiError {
    match error {
        AdmitError::Busy(_) => Code::SlowDown.into(),
        AdmitError::OverRate(over) => {
            ApiError::with(Code::SlowDown, format!("Please reduce your request rate; {over}."))
        }
    }
}
