//! The engine over the embedded key-value store and real drives in temporary directories.
#![allow(clippy::disallowed_methods, missing_docs, unreachable_pub, reason = "tests")]

mod access;
mod audit;
mod backlog;
mod buckets;
mod check;
mod classes;
mod collect;
mod conditions;
mod copies;
mod deletes;
mod emptied;
mod expiry;
mod faults;
mod fsck;
mod hooked;
mod listing;
mod locks;
mod lost_snapshots;
mod multipart;
mod new_keys;
mod objects;
mod races;
mod rebalance;
mod reencode;
mod refills;
mod repair;
mod scrub;
mod sealed_upkeep;
mod sealing;
mod sharing;
mod support;
mod tiers;
mod transitions;
mod uploads;
mod versions;
