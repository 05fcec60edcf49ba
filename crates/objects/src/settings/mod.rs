//! The settings of buckets, and the storage classes that they name.

pub(crate) mod classes;
mod logging;
pub(crate) mod sharing;
pub(crate) mod stored;
pub(crate) mod versioning;
pub(crate) mod web;
