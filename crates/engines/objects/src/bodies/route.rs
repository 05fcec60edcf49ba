//! Where a read of a body looks for its records and its bytes.

use kv::ReadFloor;

use crate::bodies::cache::ReadPath;

/// The shortcuts that a read may take.
#[derive(Clone, Copy)]
pub(crate) struct ReadRoute {
    pub(crate) path: ReadPath,
    /// For the records of parts. It includes the revision of the object's record, so a replica that has it has the parts.
    pub(crate) floor: ReadFloor,
}

impl ReadRoute {
    /// Every record is the newest, and every byte comes from the drives.
    pub(crate) fn direct() -> Self {
        Self { path: ReadPath::Drives, floor: ReadFloor::default() }
    }
}
