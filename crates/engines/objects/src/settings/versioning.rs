//! Reads and sets the state of a bucket's versioning. Writes and deletes guard the bucket's record, so a new state holds from its commit on.

use object_records::Home;
use object_records::bucket::Versioning;
use object_records::setting::BucketSetting;
use tenancy::Authorized;
use tenancy::action::{GetBucketVersioning, PutBucketVersioning};

use crate::engine::Engine;
use crate::error::{Failure, SnapshotError};

/// PutBucketVersioning failed.
#[derive(Debug, thiserror::Error)]
pub enum VersioningError {
    /// A bucket with object lock must keep its versions.
    #[error("versioning cannot be suspended in a bucket with object lock")]
    Locked,
    /// Replication sends versions.
    #[error("versioning cannot be suspended in a bucket with replication rules")]
    Replicated,
    /// See [`Failure`].
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<kv::Contended> for VersioningError {
    fn from(contended: kv::Contended) -> Self {
        Self::Failure(contended.into())
    }
}

impl Engine {
    /// The state of a bucket's versioning.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn get_versioning(
        &self,
        proof: Authorized<GetBucketVersioning>,
    ) -> Result<Versioning, Failure> {
        Ok(self
            .read_bucket_even_if_filling(Home::of(proof.into_resource().id))
            .await?
            .flags
            .versioning)
    }

    /// Enables or suspends versioning.
    ///
    /// # Errors
    /// [`VersioningError`].
    #[runtime::boxed]
    pub async fn put_versioning(
        &self,
        proof: Authorized<PutBucketVersioning>,
        is_enabled: bool,
    ) -> Result<(), VersioningError> {
        self.require_format_2("versions").await?;
        self.update_bucket(Home::of(proof.into_resource().id), |flags| {
            flags.versioning = match is_enabled {
                true => Versioning::Enabled,
                false if flags.has_lock => return Err(VersioningError::Locked),
                false if flags.settings.contains(BucketSetting::Replication) => {
                    return Err(VersioningError::Replicated);
                }
                false if flags.newest_snapshot > 0 => {
                    return Err(Failure::from(SnapshotError::HasSnapshots).into());
                }
                false => Versioning::Suspended,
            };
            Ok(())
        })
        .await
    }
}
