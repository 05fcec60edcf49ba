//! Standard queues, which keep the events of buckets and the messages of clients until a reader deletes them.
//!
//! A queue has no owner among the machines: each change guards the records that it read, so any machine serves any queue.
//! Format 3 has queues of unencrypted events. Everything else here needs format 4, and what 0.4 would
//! drop or misread needs format 5.

mod check;
mod fill;
mod kept;
mod keys;
mod manage;
mod mover;
mod moves;
mod pages;
mod policy;
mod receipts;
mod receive;
mod record;
mod room;
mod sealing;
mod search;
mod send;
mod sightings;
mod standby;
mod sweeper;
#[cfg(test)]
mod tests;
mod waiting;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use tenancy::metering::GrowthLimit;
use types::units::ByteSize;

pub use self::check::{QueueFault, check_queues};
pub use self::fill::{QueueFill, QueueLimit};
pub use self::kept::KeptQueue;
pub use self::manage::QUEUES_MAX;
pub use self::mover::QueueMover;
pub use self::moves::{MOVES_KEPT, MoveFailure, MoveState, MoveTask, NewMove};
pub use self::pages::{MessageState, PeekedMessage, PeekedPage};
pub use self::policy::QueuePermission;
pub use self::receipts::MessageReceipt;
pub use self::receive::{QueueLength, QueuedMessage, ReceiveOptions};
pub use self::record::{DeadLetterSources, EventQueue, QueueSettings, RedrivePolicy};
pub use self::room::{QueueHolding, queue_holdings};
pub use self::sealing::{MessageAttribute, MessageContent};
pub use self::search::MessageClaim;
pub use self::send::NewMessage;
pub use self::standby::queue_definition;
pub use self::sweeper::QueueSweeper;

/// The most messages in one call that sends or receives.
pub const BATCH_MAX_MESSAGES: usize = 10;
/// The largest message, and the most bytes of all messages in one call that sends or receives.
pub const BATCH_MAX_BYTES: u64 = 1 << 20;

/// What one process remembers about queues.
#[derive(Default)]
pub(crate) struct QueueState {
    readers: search::QueueReaders,
    waiting: waiting::WaitingRoom,
    rooms: room::TenantRooms,
    /// The most bytes of one queue, if the operator has chosen that.
    limit: OnceLock<ByteSize>,
    /// As of the last reading of a tenant's room. The metadata can move while the server runs.
    is_in_etcd: AtomicBool,
    quota: OnceLock<Arc<dyn GrowthLimit>>,
    /// Set once the cluster was seen to use format 4, which it never leaves.
    is_format_4: AtomicBool,
    /// The same for format 5.
    is_format_5: AtomicBool,
}
