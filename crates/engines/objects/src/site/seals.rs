//! The seals of versions that move between the sites, or within one.
//!
//! A version keeps its kind of key, and each site seals by its own default what the other stores in plain bytes. No client
//! gets the bytes, so a disabled named key stops none of this.

use bucket_keys::KeyChoice;
use kv::ReadFloor;
use object_records::seal::{EncryptionInfo, Seal};
use tenancy::BucketRef;
use types::BucketId;

use crate::engine::Engine;
use crate::error::Failure;
use crate::sealing::{BodyKey, SealError};

/// A new data key, and the seal that wraps it.
pub(super) struct NewSeal {
    pub(super) key: BodyKey,
    pub(super) seal: Seal,
}

/// Whether bytes under `stored` may stay for a version that the primary has under `sent`. They are never unsealed.
pub(super) fn may_stay(stored: Option<&Seal>, sent: Option<&Seal>) -> bool {
    let stored = stored.map(|seal| &seal.encryption);
    match sent {
        Some(sent) => stored == Some(&sent.encryption),
        None => stored.is_none_or(|it| *it == EncryptionInfo::Managed),
    }
}

impl Engine {
    /// The seal at this site for a version that the other has under `sent`; `None` for plain bytes.
    pub(super) async fn seal_for_copy(
        &self,
        bucket: &BucketRef,
        sent: Option<&Seal>,
    ) -> Result<Option<NewSeal>, Failure> {
        let encryption = match sent {
            Some(sent) => sent.encryption.clone(),
            None if self.encrypts_by_default(ReadFloor::default()).await? => {
                EncryptionInfo::Managed
            }
            None => return Ok(None),
        };
        let key = BodyKey::random(self.inner.runtime.entropy.as_ref());
        let wrapped = self.wrap_for_upkeep(bucket, &encryption, &key).await?;
        let seal = Seal { id: key.seal_id, wrapped, encryption };
        Ok(Some(NewSeal { key, seal }))
    }

    /// The key of a version of `bucket`; `None` for plain bytes.
    pub(crate) async fn key_for_upkeep(
        &self,
        bucket: BucketId,
        seal: Option<&Seal>,
    ) -> Result<Option<BodyKey>, Failure> {
        let Some(seal) = seal else { return Ok(None) };
        if seal.encryption == EncryptionInfo::Customer {
            return Err(SealError::KeyRequired.into());
        }
        Ok(Some(BodyKey::unwrap(&self.inner.keys.for_upkeep(), bucket, seal).await?))
    }

    /// Gives `seal` the wrapping of the bucket that takes its version.
    pub(super) async fn move_seal(
        &self,
        from: BucketId,
        seal: &mut Seal,
        to: &BucketRef,
    ) -> Result<(), Failure> {
        let wrapped_by_bucket = Some(&*seal).filter(|it| it.encryption != EncryptionInfo::Customer);
        if let Some(key) = self.key_for_upkeep(from, wrapped_by_bucket).await? {
            seal.wrapped = self.wrap_for_upkeep(to, &seal.encryption, &key).await?;
        }
        Ok(())
    }

    pub(crate) async fn wrap_for_upkeep(
        &self,
        bucket: &BucketRef,
        encryption: &EncryptionInfo,
        key: &BodyKey,
    ) -> Result<Vec<u8>, Failure> {
        let choice = match encryption {
            EncryptionInfo::Managed => KeyChoice::Managed,
            EncryptionInfo::Named(options) => KeyChoice::Named(&options.key_id),
            EncryptionInfo::Customer => return Err(SealError::KeyRequired.into()),
        };
        Ok(key.wrap(&self.inner.keys.for_upkeep(), bucket, choice).await?)
    }
}
