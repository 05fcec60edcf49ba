//! Operations on what tenants use, what it costs, and how much they may use.

pub mod access;
pub mod costs;
pub mod quotas;
pub mod reports;
pub mod usage;
