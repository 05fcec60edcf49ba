//! Repeats a look-up whose reads may lie on both sides of a commit.
//!
//! One commit can move a `Deny` from a user to a bucket. A cache miss reads the caller's grants, the bucket's rules or the
//! owner's tenant after the first read, and a decision on such a mixture could allow what both states forbid.

use std::sync::atomic::Ordering;

use super::Gate;
use super::case::Case;

/// A tenant whose identities change without a pause must still be served, so the last look-up counts as it is.
const LOOK_UPS_MAX: u32 = 4;

/// The look-ups for one decision.
pub(super) struct LookUps<'a> {
    gate: &'a Gate,
    count: u32,
    /// The number of tenants that the cache had loaded before the present look-up.
    tenant_loads: u64,
}

impl<'a> LookUps<'a> {
    /// Precedes the first read.
    pub(super) fn begin(gate: &'a Gate) -> Self {
        Self { gate, count: 1, tenant_loads: gate.cache.tenant_loads.load(Ordering::SeqCst) }
    }

    /// Whether `case` may be decided. Otherwise the caller looks up again.
    pub(super) fn accept(&mut self, case: &Case) -> bool {
        // A state that was cached before the first read, and is still current, was current at that read.
        let owner = case.other_owner.as_ref();
        let has_newer_owner = owner.is_some_and(|owner| owner.load_number > self.tenant_loads);
        let is_last = self.count == LOOK_UPS_MAX;
        *self = Self { count: self.count + 1, ..Self::begin(self.gate) };
        is_last || !(case.has_newer_part || has_newer_owner)
    }
}
