//! Feeds: entries that commit in the batch of their cause, so that a consumer misses no acknowledged write and sees no
//! refused one.
//!
//! The owner of a [`Feed`] appends to it, and names its consumers through a [`FeedEdit`]. A [`FeedWorker`] gives each
//! consumer a lane, which hands the entries to a [`FeedSink`] at least once and in order for a key. The [`FeedKeeper`]
//! removes entries; when it must remove some that a consumer has not read, it moves that cursor and records the gap.
//!
//! One entry never holds back the others. When it fails although the receiver works, the lane *parks* it: it stores the
//! entry apart, moves on, and retries it from there. When the receiver is down, the entries wait in the feed.
//!
//! Not here: the meaning of an entry.

mod comparison;
mod courier;
mod edit;
mod keeper;
mod lane;
mod log;
mod parking;
mod pull;
mod records;
mod restores;
mod schedule;
mod sink;
mod store;
#[cfg(test)]
mod tests;
mod tuning;
mod window;
mod worker;

pub use comparison::{ComparisonState, ScanTally};
pub use edit::FeedEdit;
pub use keeper::{FeedKeeper, FeedOwner};
pub use log::{Feed, FeedCursor, FeedEntry, KEY_KIND};
pub use parking::{ParkedEntry, ParkedStatus, ParkedWork, ParkingClass};
pub use pull::PullProgress;
pub use records::{
    ConsumerFailure, ConsumerState, FeedGap, FeedRecord, FeedRescan, FeedSubscription,
    RefusedEntries,
};
pub use restores::{
    LostSpan, SequencerEpochs, mark_restore, read_epoch, read_lost_spans, takeover_batch,
};
pub use sink::{ConsumerKind, DeliveryOutcome, FeedSink, ScanStep};
pub use store::{ConsumerStatus, FeedStore};
pub use tuning::FeedTuning;
pub use worker::FeedWorker;
