//! Copies the versions of buckets to other servers, from the buckets' feeds.
//!
//! A *link* is one bucket and one of its targets, and one consumer of the feed. An entry only names a version: the link
//! reads that version as it is now, so a late or repeated entry does no harm. After a gap, and for versions that are
//! older than their rule, a scan of the bucket takes the place of the entries.
//!
//! `store` is the target, and `link` decides what to ask of it. `walk` passes over a bucket for the scan, the comparison,
//! `verify` and `recovery`, which fetches from a target what this site has lost. A version counts as replicated only with a
//! [`copy_verdict::ReadableCopy`].
//!
//! Not here: the rules (`bucket-rules`), and the receiving side (`objects`, `api-s3`).

mod attempts;
mod blame;
mod comparison;
mod delivery;
mod error;
mod fault;
mod handle;
mod limits;
mod link;
mod reason;
mod recovery;
mod refusals;
mod rescan;
mod setup;
mod sink;
mod store;
mod target;
mod task;
#[cfg(test)]
mod tests;
mod turns;
mod verify;
mod walk;

pub use error::ReplicationError;
pub use handle::{LinkStatus, NewLink, Replication, RuleOptions};
pub use limits::TargetLimits;
pub use recovery::{
    CheckPass, FailureReasons, LinkRecovery, LinkRehearsal, RecoveryWorker, RefillPass,
    RehearsalDepth, RehearsedRefill,
};
pub use refusals::RefusalRecorder;
pub use s3_client::Credentials;
pub use target::{ReplicationTarget, TargetKind, TargetSweeper};
pub use task::LinkTask;
pub use verify::{VerifyPage, VersionDifference};
