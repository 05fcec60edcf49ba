//! Keeps the tenants of a standby site equal to those of its primary.
