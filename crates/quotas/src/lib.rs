//! The quotas and rate limits of tenants.
