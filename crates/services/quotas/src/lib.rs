//! The quotas and rate limits of tenants.
//!
//! One counter for each tenant would be a hot record. So each machine reads the use of the tenants that have a quota
//! ([`TenantQuotas`]) and adds its own growth since. A tenant can therefore overshoot; `allowance` has the bound.
//!
//! Not here: the exact quotas of buckets (crate `objects`) and the pacing of requests (crate `front`).

mod allowance;
mod record;
mod service;
#[cfg(test)]
mod tests;

pub use record::{LimitsError, TenantLimits};
pub use service::{TenantQuotas, UseSource, counted};
