//! Where the records of a running server are, for those who report it: they may move while it runs.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};

use types::DriveId;

/// Where records are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// In words, without a password.
    pub path: String,
    /// Replicas that there are to be; 0 where the store has none of its own.
    pub replicas: u32,
    /// In a store of somebody else's.
    pub is_outside: bool,
    /// The drives with which a single store would be lost.
    pub within_drives: BTreeSet<DriveId>,
}

impl Location {
    /// Whether it is a single store in the metadata directory.
    pub fn is_single(&self) -> bool {
        !self.is_outside && self.replicas == 0
    }

    /// In a store of somebody else's: its URL without the password.
    pub fn outside(url: &str) -> Self {
        Self { path: url.to_owned(), replicas: 0, is_outside: true, within_drives: BTreeSet::new() }
    }
}

/// See the module. Cheap to clone: all clones tell the same.
#[derive(Clone)]
pub struct Whereabouts(Arc<RwLock<Location>>);

impl Whereabouts {
    /// Beginning here.
    pub fn new(location: Location) -> Self {
        Self(Arc::new(RwLock::new(location)))
    }

    /// Where the records are now.
    pub fn now(&self) -> Location {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records that the directory of a single store lies in `drive`, unless the records are elsewhere.
    pub fn note_drive(&self, drive: DriveId) {
        let mut location = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if location.is_single() {
            location.within_drives.insert(drive);
        }
    }

    /// They have moved.
    pub fn moved(&self, to: Location) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = to;
    }
}
