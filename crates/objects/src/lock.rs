//! Object lock: decides which versions may be removed, and which lock a new version gets.

use types::{ErrorKind, UnixMillis};

use crate::bucket_settings::BucketState;
use crate::engine::Engine;
use crate::error::Failure;
use crate::schema::lock::{ObjectLock, RetentionMode};

/// A lock refuses an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LockError {
    /// A retention or a legal hold keeps the version.
    #[error("the version is protected by object lock")]
    Protected,
    /// The bucket has no object lock.
    #[error("the bucket has no object lock configuration")]
    NotEnabled,
}

impl LockError {
    pub(crate) fn kind(&self) -> ErrorKind {
        match self {
            Self::Protected => ErrorKind::Denied,
            Self::NotEnabled => ErrorKind::Invalid,
        }
    }
}

/// The facts that can lift a retention. The default lifts none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LockWaiver {
    /// A time that has certainly passed.
    passed: UnixMillis,
    bypasses_governance: bool,
}

impl ObjectLock {
    /// Refuses the removal of a version that is still protected.
    pub(crate) fn check_removal(&self, waiver: LockWaiver) -> Result<(), LockError> {
        let is_retained = self.retention.is_some_and(|retention| {
            let is_bypassed =
                retention.mode == RetentionMode::Governance && waiver.bypasses_governance;
            retention.until > waiver.passed && !is_bypassed
        });
        if is_retained || self.legal_hold == Some(true) {
            Err(LockError::Protected)
        } else {
            Ok(())
        }
    }
}

impl Engine {
    /// The waiver for the removal of a version with this lock.
    pub(crate) async fn lock_waiver(
        &self,
        _lock: &ObjectLock,
        bypasses_governance: bool,
    ) -> Result<LockWaiver, Failure> {
        Ok(LockWaiver { passed: self.now(), bypasses_governance })
    }

    /// The lock of a new version or upload. `has_digest`: the client declared a digest of the body, or sent no body.
    pub(crate) async fn lock_for_write(
        &self,
        bucket: &BucketState,
        asked: ObjectLock,
        _has_digest: bool,
    ) -> Result<ObjectLock, Failure> {
        if asked != ObjectLock::default() && !bucket.flags.has_lock {
            return Err(LockError::NotEnabled.into());
        }
        Ok(asked)
    }
}
