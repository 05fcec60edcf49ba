//! Delivers the events of buckets to webhooks, NATS subjects and queues, from the buckets' feeds.
//!
//! A target belongs to a tenant, and only that tenant's buckets reach it. Each pair of a bucket and a target is one
//! consumer of the feed, so a target that is down delays no other and no write.
//!
//! Not here: the rules (`bucket-rules`), their storage (`objects`), and the wire forms of SQS and SNS (`api-events`).

mod delivery;
mod error;
mod handle;
mod leftovers;
mod message;
mod nats;
mod queues;
mod targets;
mod watch;
mod webhook;

pub use error::EventError;
pub use handle::{EventRoute, Events, ReplayOutcome};
pub use leftovers::{leftover_events, leftover_queues};
pub use queues::{EventQueue, MessageReceipt, QueueSettings, QueueSweeper, QueuedMessage};
pub use targets::{NewTarget, PushKind, PushTarget};
pub use watch::BucketWatch;
