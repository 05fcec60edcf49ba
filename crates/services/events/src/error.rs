//! The errors of targets and queues. No message quotes a URL or a secret.

use kv::{Contended, KvError};
use outbound::{MalformedTarget, OutboundError};
use tenancy::metering::QuotaExceeded;
use tenancy::policy::PolicyError;
use types::units::ByteSize;
use types::{ErrorKind, QueueName};

/// An operation on a target or a queue has failed.
#[derive(Debug, thiserror::Error)]
pub enum EventError {
    /// The request needs a correction, which the text names.
    #[error("{0}")]
    Invalid(String),
    /// The tenant has no queue of this name.
    #[error("the queue {0} does not exist")]
    NoQueue(String),
    /// The tenant has no webhook or NATS target of this name.
    #[error("the target {0} does not exist")]
    NoTarget(String),
    /// The name is taken, with other settings.
    #[error("{0} exists with other settings")]
    Exists(String),
    /// A tenant has tried to change a target of the operator.
    #[error("the operator has made the target {0}, and only the operator can change it")]
    OperatorsTarget(String),
    /// The tenant has the most queues or targets that it may have.
    #[error("a tenant has at most {0} {1}: delete one first")]
    TooMany(usize, &'static str),
    /// The queue has no message that was received with this receipt.
    #[error("the message was deleted, or has moved to another queue")]
    StaleReceipt,
    /// The cluster uses an older format.
    #[error("events need format 3: upgrade all machines, then run `undercroft upgrade finalize`")]
    NotFinalized,
    /// The cluster uses an older format than this feature needs.
    #[error(
        "{0} needs format 4, so nothing was changed: upgrade all machines, then run `undercroft upgrade finalize`"
    )]
    NeedsFormat4(&'static str),
    /// The same for format 5.
    #[error(
        "{0} needs format 5, so nothing was changed: upgrade all machines, then run `undercroft upgrade finalize`"
    )]
    NeedsFormat5(&'static str),
    /// The queue has no room for the messages.
    #[error(
        "the queue {name} is full, so nothing was sent: it holds at most {messages_max} messages and {limit}. Receive \
         and delete its messages"
    )]
    QueueFull {
        /// The queue.
        name: QueueName,
        /// The limit on its messages.
        messages_max: i64,
        /// The limit on their bytes.
        limit: ByteSize,
    },
    /// The tenant's queues together have reached this limit.
    #[error(
        "the tenant's queues are full, so nothing was sent: together they hold at most {0} at present. Receive and \
         delete their messages"
    )]
    QueuesFull(ByteSize),
    /// The messages do not fit the tenant's quota.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// The policy of a queue is malformed, or names a principal that does not exist.
    #[error("the policy is invalid: {0}")]
    Policy(#[from] PolicyError),
    /// A secret or a message can be neither sealed nor opened.
    #[error(
        "this machine lacks the keyring, which encrypts messages and the secrets of targets: see `undercroft status`"
    )]
    NoKeyring,
    /// The address is malformed.
    #[error("the target's address is malformed: {0}")]
    Address(#[from] MalformedTarget),
    /// The guard has refused the server, or the connection has failed.
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    /// The store has failed.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl EventError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_)
            | Self::Policy(_)
            | Self::Address(_)
            | Self::Outbound(_)
            | Self::StaleReceipt => ErrorKind::Invalid,
            Self::NoQueue(_) | Self::NoTarget(_) => ErrorKind::NotFound,
            Self::Exists(_)
            | Self::TooMany(..)
            | Self::NotFinalized
            | Self::NeedsFormat4(_)
            | Self::NeedsFormat5(_)
            | Self::QueueFull { .. }
            | Self::QueuesFull(_)
            | Self::Quota(_) => ErrorKind::Conflict,
            Self::OperatorsTarget(_) => ErrorKind::Denied,
            Self::NoKeyring => ErrorKind::Unavailable,
            Self::Kv(error) => error.kind(),
        }
    }

    pub(crate) fn invalid(remedy: impl Into<String>) -> Self {
        Self::Invalid(remedy.into())
    }
}

impl From<Contended> for EventError {
    fn from(error: Contended) -> Self {
        Self::Kv(error.into())
    }
}
