//! The keys that wrap the data keys of objects.
//!
//! ```text
//! keyring or key service  ->  bucket key  ->  data key  ->  the bytes of one object or upload
//! ```
//!
//! A bucket has one key for SSE-S3 and one for each named key that its objects use. [`BucketKeys`] creates each at its first use,
//! stores it wrapped (`record.rs`) and caches it (`cache.rs`), so a request for an object reads no record and calls no [`KeyService`].
//! A bucket key never changes: a rotation replaces only its wrapping (`rewrap.rs`).
//!
//! After a theft the bucket gets each of these keys again, in the next [`tenancy::KeyGeneration`]. The former ones stay for the old
//! objects. A data key is only ever wrapped in the generation that made it, so its bucket key tells whether a thief may know it.
//!
//! Only the deletion of an empty bucket deletes keys ([`release`]). An operator can disable a named key (`named.rs`) but not delete it,
//! because that would destroy versions that a lock protects.
//!
//! Not here: sealing bytes (crate `objects`), the keyring's files (crate `host`), HTTP (crate `vault`).

mod cache;
mod error;
mod name;
mod named;
mod record;
mod rewrap;
mod service;
#[cfg(test)]
mod tests;
mod wrapping;

pub use error::KeyError;
pub use name::{DEFAULT_KEY_ID, KeyName};
pub use named::NamedKey;
pub use record::{KeyFault, release, verify};
pub use service::{KeyService, ServiceCiphertext, ServiceError};
pub use wrapping::{BucketKeys, DataKey, KeyChoice, KeySources, UnwrappedKey, WRAPPED_BYTES};
