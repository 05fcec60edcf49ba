//! Delivers the events of buckets to webhooks, NATS subjects and queues, from the buckets' feeds. The queues also take the
//! messages of clients.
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
pub use leftovers::{has_queues_of_clients, leftover_events, leftover_queues};
pub use nats::NatsOptions;
pub use queues::{
    BATCH_MAX_BYTES, BATCH_MAX_MESSAGES, DeadLetterSources, EventQueue, KeptQueue, MOVES_KEPT,
    MessageAttribute, MessageClaim, MessageContent, MessageReceipt, MessageState, MoveFailure,
    MoveState, MoveTask, NewMessage, NewMove, PeekedMessage, PeekedPage, QUEUES_MAX, QueueFault,
    QueueFill, QueueHolding, QueueLength, QueueLimit, QueueMover, QueuePermission, QueueSettings,
    QueueSweeper, QueuedMessage, ReceiveOptions, RedrivePolicy, check_queues, queue_definition,
    queue_holdings,
};
pub use targets::{NewTarget, PushKind, PushTarget};
pub use watch::BucketWatch;
