//! Keeps the buckets of a standby site equal to those of its primary.
