//! Where the records of a running server are, for those who report it: they may move while it runs.

use std::sync::{Arc, PoisonError, RwLock};

/// Where records are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// In words, without a password.
    pub path: String,
    /// Replicas that there are to be; 0 where the store has none of its own.
    pub replicas: u32,
    /// In a store of somebody else's.
    pub is_outside: bool,
    /// In a single store inside of a drive, and lost with it.
    pub is_in_a_drive: bool,
}

impl Location {
    /// In a store of somebody else's: its URL without the password.
    pub fn outside(url: &str) -> Self {
        Self { path: url.to_owned(), replicas: 0, is_outside: true, is_in_a_drive: false }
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

    /// They have moved.
    pub fn moved(&self, to: Location) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = to;
    }
}
