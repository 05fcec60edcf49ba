//! The traits that a service implements to read feeds.

use std::sync::Arc;

use serde_json::Value;

use crate::log::FeedEntry;
use crate::records::{FeedRecord, FeedRescan, FeedSubscription, RefusedEntries};

/// One group of consumers, such as the targets of events.
#[async_trait::async_trait]
pub trait ConsumerKind: Send + Sync + 'static {
    /// The group's name in records, and the name of its worker.
    fn group(&self) -> &'static str;

    /// The worker's description.
    fn about(&self) -> &'static str;

    /// Prepares the deliveries of the consumer `name`.
    ///
    /// # Errors
    /// The cause, for operators. The lane tries again.
    async fn open(
        &self,
        feed: &FeedRecord,
        name: &str,
        subscription: &FeedSubscription,
    ) -> Result<Arc<dyn FeedSink>, String>;
}

/// The receiver of one consumer's entries. The lane may abandon a call at any await, and repeats a failed one without end.
#[async_trait::async_trait]
pub trait FeedSink: Send + Sync + 'static {
    /// The most deliveries at once.
    fn concurrency(&self) -> usize;

    /// The entry's key, or `None` to skip it. Entries of one key are delivered one after the other.
    fn key_of(&self, entry: &FeedEntry) -> Option<String>;

    /// Delivers one entry.
    ///
    /// # Errors
    /// The cause, for operators.
    async fn deliver(&self, entry: &FeedEntry) -> Result<DeliveryOutcome, String>;

    /// Does one page of a scan. Only a consumer that [rescans](FeedSubscription::rescans) gets this call.
    ///
    /// # Errors
    /// The cause, for operators.
    async fn rescan(&self, _rescan: &FeedRescan) -> Result<RescanStep, String> {
        Err("this consumer cannot scan".to_owned())
    }

    /// Whether its target has changed, so that the lane must open another sink.
    async fn is_stale(&self) -> bool;
}

/// The end of a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// The receiver has the entry, or does not need it.
    Done,
    /// No retry can deliver it, for this cause.
    Refused(String),
}

/// The result of one page of a scan.
#[derive(Debug, Default)]
pub struct RescanStep {
    /// The position of the next page; `None` at the end.
    pub next: Option<Value>,
    /// The records in this page.
    pub scanned: u64,
    /// Those that no retry can deliver.
    pub refused: RefusedEntries,
}

impl RefusedEntries {
    /// Counts `outcome` if it is a refusal.
    pub fn note(&mut self, outcome: DeliveryOutcome) {
        if let DeliveryOutcome::Refused(cause) = outcome {
            (self.count, self.cause) = (self.count + 1, cause);
        }
    }
}
