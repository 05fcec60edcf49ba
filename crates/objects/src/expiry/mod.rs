//! Applies the lifecycle rules of buckets.

use types::UnixMillis;

use crate::bucket_settings::BucketState;
use crate::engine::Engine;
use crate::schema::object::Object;

/// The time at which a rule expires a current object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryDate {
    /// The time.
    pub at: UnixMillis,
    /// The rule's id.
    pub rule: String,
}

/// The state of lifecycle in one engine.
#[derive(Default)]
pub(crate) struct ExpiryState {}

impl Engine {
    /// The expiry of a current object, for a reply. It never fails the request: a write has committed already.
    pub(crate) async fn expiry_of(
        &self,
        _bucket: &BucketState,
        _key: &str,
        _object: &Object,
    ) -> Option<ExpiryDate> {
        let _ = &self.inner.expiry;
        None
    }
}
