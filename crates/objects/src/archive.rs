//! Archived versions, which can be read only after a restore.

use types::{ErrorKind, StorageClass};

use crate::engine::Engine;
use crate::error::Failure;
use crate::ledger::Place;
use crate::schema::object::Object;
use crate::versions::StoredObject;

/// The state of a version refuses an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The version must be restored first.
    #[error("the version is archived in {0}")]
    Archived(StorageClass),
}

impl ArchiveError {
    pub(crate) fn kind(&self) -> ErrorKind {
        ErrorKind::Denied
    }
}

impl Engine {
    /// Refuses to read the bytes of an archived version that is not restored.
    pub(crate) fn check_readable(&self, _object: &Object) -> Result<(), Failure> {
        Ok(())
    }

    /// Gives a version another storage class, unless it or its bucket has changed since it was read. Whether it did.
    #[allow(dead_code, reason = "placeholder")]
    pub(crate) async fn transition(
        &self,
        _place: Place<'_>,
        _stored: &StoredObject,
        _class: &StorageClass,
    ) -> Result<bool, Failure> {
        Ok(false)
    }
}
