//! The most read objects, the idle prefixes, and advice on moving these to a cheaper tier.
//!
//! Each machine counts reads in two sketches of fixed size (`top`, `last_read`), and `recorder` merges them into the
//! cluster's one record (`history`). A daily job (`scan`) stores the largest prefixes of each bucket (`sizes`). `queries`
//! and `advice` join both.
//!
//! Invariant: neither a full sketch nor a wrong clock makes a prefix idle.

mod advice;
mod history;
mod last_read;
mod leftovers;
mod queries;
mod recorder;
mod replies;
mod rules;
mod scan;
mod sizes;
mod top;

#[cfg(test)]
mod tests;

pub use leftovers::leftovers;
pub use queries::{AccessError, AccessPatterns, AccessScope};
pub use replies::{
    AdviceReport, BucketAdvice, IdlePrefix, IdleReport, PrefixMove, ReadObject, TopReport,
};
