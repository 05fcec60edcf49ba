//! The keys of objects: makes a data key for each write, wraps it for the record, and unwraps it for a read.
//!
//! A write seals its body before it knows which key will wrap the data key. It wraps for the revision of the bucket that its commit
//! guards, so a new default holds at once on all nodes.
//!
//! `bodies.rs` applies a key to bytes, `defaults.rs` keeps the default of a bucket, and `switch.rs` that of the cluster. Not here:
//! the cipher (`keys::frames`) and the keys of buckets (crate `bucket-keys`).

mod bodies;
mod defaults;
mod switch;

use std::hash::{Hash, Hasher};

use bucket_keys::{BucketKeys, DataKey, KeyChoice, KeyError, UnwrappedKey};
pub use keys::CustomerKey;
use keys::OpenError;
use kv::ReadFloor;
use object_records::Home;
use object_records::seal::{BucketEncryption, EncryptionInfo, KmsOptions, Seal};
use object_records::setting::BucketSetting;
use runtime::Entropy;
use tenancy::{BucketRef, KeyGeneration};
use types::{BucketId, ErrorKind};

pub(crate) use bodies::{open_inline, seal_inline};
pub(crate) use switch::SeenSwitch;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;

/// The feature's name in the refusal before `upgrade finalize`.
pub(crate) const FEATURE: &str = "server-side encryption";

/// The encryption that a write asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EncryptionRequest {
    /// That of the bucket.
    #[default]
    BucketDefault,
    /// SSE-S3.
    Managed,
    /// SSE-C.
    Customer(CustomerKey),
    /// SSE-KMS.
    Named(KmsOptions),
}

/// A request lacks the right key, or the key cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The object or upload has SSE-C, and the request has no key.
    #[error("the object is encrypted with a customer key, and the request has none")]
    KeyRequired,
    /// The request has a key, and the object or upload has no SSE-C.
    #[error("the object is not encrypted with a customer key")]
    KeyNotApplicable,
    /// The request has another key than the write had.
    #[error("the customer key is not the key of this object")]
    WrongKey,
    /// The bucket refuses new objects with SSE-C.
    #[error("the bucket blocks customer keys")]
    CustomerKeysBlocked,
    /// The named key does not exist.
    #[error("{0}")]
    NoSuchKey(String),
    /// The named key is disabled.
    #[error("{0}")]
    KeyDisabled(String),
    /// The bucket cannot use one more named key.
    #[error("{0}")]
    TooManyKeys(String),
    /// The key cannot be had now, for this reason.
    #[error("{0}")]
    KeyUnavailable(String),
}

impl SealError {
    pub(crate) fn kind(&self) -> ErrorKind {
        match self {
            Self::KeyUnavailable(_) => ErrorKind::Unavailable,
            Self::CustomerKeysBlocked | Self::KeyDisabled(_) | Self::WrongKey => ErrorKind::Denied,
            Self::KeyRequired | Self::KeyNotApplicable => ErrorKind::Invalid,
            Self::NoSuchKey(_) | Self::TooManyKeys(_) => ErrorKind::Invalid,
        }
    }
}

impl From<KeyError> for Failure {
    fn from(error: KeyError) -> Self {
        let reason = error.to_string();
        match error {
            KeyError::InvalidKeyId | KeyError::NoSuchKey(_) => SealError::NoSuchKey(reason).into(),
            KeyError::Disabled(_) => SealError::KeyDisabled(reason).into(),
            KeyError::TooManyKeys | KeyError::TooManyGenerations => {
                SealError::TooManyKeys(reason).into()
            }
            KeyError::NoKeyring | KeyError::Service(_) => SealError::KeyUnavailable(reason).into(),
            KeyError::NoSuchBucket => Self::NoSuchBucket,
            KeyError::Damaged => Self::Damaged("wrapped key"),
            KeyError::Kv(error) => Self::Kv(error),
        }
    }
}

/// The data key and the seal id of one body. Sealing two bodies with one value would repeat nonces.
pub(crate) struct BodyKey {
    pub(crate) data_key: DataKey,
    pub(crate) seal_id: u128,
    /// The generation of the bucket key under which it was stored; `None` for a new key, and under SSE-C.
    generation: Option<KeyGeneration>,
}

impl Hash for BodyKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&*self.data_key, self.seal_id).hash(state);
    }
}

impl BodyKey {
    pub(crate) fn random(entropy: &dyn Entropy) -> Self {
        let mut data_key = DataKey::default();
        entropy.fill(&mut *data_key);
        Self { data_key, seal_id: entropy.u128(), generation: None }
    }

    /// Opens a `seal` in `bucket` that has no SSE-C.
    pub(crate) async fn unwrap(
        keys: &BucketKeys,
        bucket: BucketId,
        seal: &Seal,
    ) -> Result<Self, KeyError> {
        let UnwrappedKey { key, generation } = keys.unwrap(bucket, &seal.wrapped).await?;
        Ok(Self { data_key: key, seal_id: seal.id, generation: Some(generation) })
    }

    /// Wraps it under a key of `bucket`. A stored key keeps its generation, so that the rewrite after a theft finds its copies too.
    pub(crate) async fn wrap(
        &self,
        keys: &BucketKeys,
        bucket: &BucketRef,
        choice: KeyChoice<'_>,
    ) -> Result<Vec<u8>, KeyError> {
        match self.generation {
            Some(generation) => keys.wrap_in(generation, bucket, choice, &self.data_key).await,
            None => keys.wrap(bucket, choice, &self.data_key).await,
        }
    }

    /// Whether it is from before the theft that began the `current` generation.
    pub(crate) fn is_exposed(&self, current: KeyGeneration) -> bool {
        self.generation.is_some_and(|own| own < current)
    }

    /// The key for a new part of the upload that has this key.
    pub(crate) fn for_part(&self, entropy: &dyn Entropy) -> Self {
        self.with_id(entropy.u128())
    }

    /// The key of a stored part.
    pub(crate) fn with_id(&self, seal_id: u128) -> Self {
        Self { data_key: self.data_key.clone(), seal_id, generation: self.generation }
    }
}

impl Engine {
    /// The key for a new body; `None` if it is stored as plaintext.
    pub(crate) async fn new_body_key(
        &self,
        bucket: &BucketRef,
        request: &EncryptionRequest,
        floor: ReadFloor,
    ) -> Result<Option<BodyKey>, Failure> {
        let is_sealed = if *request != EncryptionRequest::BucketDefault {
            self.require_format_2(FEATURE).await?;
            true
        } else if self.encrypts_by_default(floor).await? {
            true
        } else if self.has_format_2().await? {
            let state = self.read_bucket_from(Home::of(bucket.id), floor).await?;
            state.flags.settings.contains(BucketSetting::Encryption)
        } else {
            false
        };
        Ok(is_sealed.then(|| BodyKey::random(self.inner.runtime.entropy.as_ref())))
    }

    /// The seal for a body under `key`. The commit must guard `state`.
    pub(crate) async fn seal_for(
        &self,
        bucket: &BucketRef,
        state: &BucketState,
        request: &EncryptionRequest,
        key: Option<&BodyKey>,
    ) -> Result<Option<Seal>, Failure> {
        let default = self.inner.encryption.get(self, state).await?;
        match (key, default) {
            (Some(key), default) => {
                self.wrap(bucket, default.as_deref(), request, key).await.map(Some)
            }
            (None, None) => Ok(None),
            (None, Some(_)) => {
                // The write began before the bucket had a default. After this read its repetition gets a key.
                self.require_format_2(FEATURE).await?;
                let reason = "the bucket's encryption was set during this request; repeat it";
                Err(SealError::KeyUnavailable(reason.to_owned()).into())
            }
        }
    }

    /// Fails before a large body is read if its commit would fail for the key. It reads the bucket only to confirm a failure.
    pub(crate) async fn probe_seal(
        &self,
        bucket: &BucketRef,
        request: &EncryptionRequest,
        key: Option<&BodyKey>,
    ) -> Result<(), Failure> {
        let likely = self.inner.encryption.last(bucket.id);
        if let Some(key) = key
            && self.wrap(bucket, likely.as_deref(), request, key).await.is_err()
        {
            let state = self.read_bucket(Home::of(bucket.id)).await?;
            self.seal_for(bucket, &state, request, Some(key)).await?;
        }
        Ok(())
    }

    async fn wrap(
        &self,
        bucket: &BucketRef,
        default: Option<&BucketEncryption>,
        request: &EncryptionRequest,
        key: &BodyKey,
    ) -> Result<Seal, Failure> {
        let encryption = request.resolve(default)?;
        let wrapped = if let EncryptionRequest::Customer(customer) = request {
            customer.wrap(&key.data_key, self.inner.runtime.entropy.as_ref())
        } else {
            let choice = match &encryption {
                EncryptionInfo::Named(options) => KeyChoice::Named(&options.key_id),
                EncryptionInfo::Managed | EncryptionInfo::Customer => KeyChoice::Managed,
            };
            key.wrap(&self.inner.keys, bucket, choice).await?
        };
        Ok(Seal { id: key.seal_id, wrapped, encryption })
    }

    /// The seal of an object of bucket `from`, for a record in `to` that shares its bytes.
    pub(crate) async fn rewrap(
        &self,
        from: BucketId,
        seal: &Seal,
        to: &BucketRef,
    ) -> Result<Seal, Failure> {
        let choice = match &seal.encryption {
            EncryptionInfo::Customer => return Ok(seal.clone()),
            EncryptionInfo::Managed => KeyChoice::Managed,
            EncryptionInfo::Named(options) => KeyChoice::Named(&options.key_id),
        };
        let key = BodyKey::unwrap(&self.inner.keys, from, seal).await?;
        Ok(Seal { wrapped: key.wrap(&self.inner.keys, to, choice).await?, ..seal.clone() })
    }

    /// The key of an object or an upload in `bucket`; `None` for plain bytes.
    pub(crate) async fn unwrap_key(
        &self,
        bucket: BucketId,
        seal: Option<&Seal>,
        customer: Option<&CustomerKey>,
    ) -> Result<Option<BodyKey>, Failure> {
        let data_key = check_customer_key(seal, customer)?;
        let Some(seal) = seal else { return Ok(None) };
        Ok(Some(match data_key {
            Some(data_key) => BodyKey { data_key, seal_id: seal.id, generation: None },
            None => BodyKey::unwrap(&self.inner.keys, bucket, seal).await?,
        }))
    }
}

/// Refuses unless the request has exactly the customer key that `seal` needs. Returns the data key if it needs one.
pub(crate) fn check_customer_key(
    seal: Option<&Seal>,
    customer: Option<&CustomerKey>,
) -> Result<Option<DataKey>, Failure> {
    match (seal.filter(|seal| seal.encryption == EncryptionInfo::Customer), customer) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(SealError::KeyNotApplicable.into()),
        (Some(_), None) => Err(SealError::KeyRequired.into()),
        (Some(seal), Some(key)) => {
            key.unwrap(&seal.wrapped).map(Some).map_err(|error| match error {
                OpenError::OtherKey => SealError::WrongKey.into(),
                OpenError::Damaged => Failure::Damaged("wrapped key"),
            })
        }
    }
}
