//! Counts the growth of items against their owner's quota. Only their bytes count: items are not objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use tenancy::TableRef;
use tenancy::metering::{Growth, GrowthLimit};
use types::AccountId;

use super::write::{Change, Written};
use super::{Engine, Inner};
use crate::error::Failure;
use crate::value::{Item, item_size};

impl Engine {
    /// Makes each growing write ask `limit`. Only the first call has an effect.
    pub fn set_growth_limit(&self, limit: Arc<dyn GrowthLimit>) {
        self.inner.growth_limit.get_or_init(|| limit);
    }

    /// Checks that a tenant's quota has room for work that it orders. This reserves nothing.
    ///
    /// # Errors
    /// [`Failure::Quota`].
    pub fn check_room(&self, tenant: AccountId, growth: Growth) -> Result<(), Failure> {
        let Some(limit) = self.inner.growth_limit.get() else { return Ok(()) };
        Ok(limit.check(tenant, growth)?)
    }
}

/// The part of a tenant's quota that one commit has taken. It stays taken if the outcome of the commit is unknown.
pub(super) struct Reservation<'a> {
    limit: Option<&'a dyn GrowthLimit>,
    tenant: AccountId,
    bytes: u64,
}

impl Reservation<'_> {
    /// Extends the reservation to a total of `bytes`. A total that it already covers is never refused.
    pub(super) fn cover(&mut self, bytes: i64) -> Result<(), Failure> {
        let missing = u64::try_from(bytes).unwrap_or(0).saturating_sub(self.bytes);
        if let Some(limit) = self.limit.filter(|_| missing > 0) {
            limit.take(self.tenant, Growth { bytes: missing, objects: 0 })?;
            self.bytes += missing;
        }
        Ok(())
    }

    /// Returns the bytes of a commit that did not happen.
    pub(super) fn cancel(self) {
        if let Some(limit) = self.limit.filter(|_| self.bytes > 0) {
            limit.give_back(self.tenant, Growth { bytes: self.bytes, objects: 0 });
        }
    }
}

impl Inner {
    /// An empty reservation.
    pub(super) fn reservation(&self, tenant: AccountId) -> Reservation<'_> {
        Reservation { limit: self.growth_limit.get().map(|limit| &**limit), tenant, bytes: 0 }
    }

    /// Reserves the net growth of each tenant in a transaction, or nothing.
    pub(super) fn reserve_all(
        &self,
        changes: &[(TableRef, Change)],
        done: &[Written],
    ) -> Result<Vec<Reservation<'_>>, Failure> {
        let mut sums = BTreeMap::<AccountId, i64>::new();
        for ((table, _), Written { old, new, .. }) in changes.iter().zip(done) {
            *sums.entry(table.owner).or_default() +=
                counted_bytes(new.as_deref()) - counted_bytes(old.as_deref());
        }
        let mut reserved = Vec::with_capacity(sums.len());
        for (tenant, bytes) in sums {
            let mut reservation = self.reservation(tenant);
            if let Err(refusal) = reservation.cover(bytes) {
                reserved.into_iter().for_each(Reservation::cancel);
                return Err(refusal);
            }
            reserved.push(reservation);
        }
        Ok(reserved)
    }
}

/// The bytes that an item counts; 0 for an absent one.
pub(super) fn counted_bytes(item: Option<&Item>) -> i64 {
    item.map_or(0, item_size) as i64
}
