//! Records that a request has relied on an ACL, for the field `aclRequired` of access logs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag of one request. Clones share it, because the engine may complete a decision.
#[derive(Clone, Debug, Default)]
pub struct AclUse(Arc<AtomicBool>);

impl AclUse {
    /// Records that the request would fail in a bucket without ACLs.
    pub fn mark(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::mark`] was called.
    pub fn is_marked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
