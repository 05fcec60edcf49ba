//! The settings of buckets, and the storage classes that they name.

pub(crate) mod classes;
pub(crate) mod feeds;
mod logging;
pub(crate) mod sharing;
pub(crate) mod stored;
pub(crate) mod versioning;
pub(crate) mod web;
