//! Functions on objects, by MinIO's webhook contract: the server posts an event with a URL of the original, and passes the
//! reply on to the client.
//!
//! An operator registers a function for one tenant's buckets (`registry.rs`). `call.rs` has the contract, and `ticket.rs`
//! the proof in the URL. Not here: permissions and the client's reply (`api-s3`).

mod call;
mod registry;
mod ticket;

use std::collections::BTreeMap;
use std::sync::Arc;

use kv::lease::BatchIds;
use kv::{Kv, KvError};
use outbound::{OutboundClient, OutboundError};
use parking_lot::Mutex;
use runtime::Runtime;
use tenancy::Keychain;
use types::{AccountId, ErrorKind, UnixMillis};

pub use call::{FunctionCall, FunctionReply};
pub use registry::{NewFunction, ObjectFunction};
pub use ticket::{InputObject, InputReader, TICKET_PARAMETER};

/// The functions of a cluster.
#[derive(Clone)]
pub struct ObjectFunctions {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
    keychain: Keychain,
    client: OutboundClient,
    /// The time and the cause, for each function whose last call on this machine has failed.
    failures: Arc<Mutex<BTreeMap<(AccountId, String), CallFailure>>>,
}

/// The time and the cause of a call that has failed.
pub type CallFailure = (UnixMillis, String);

impl ObjectFunctions {
    /// Functions are reached through `client` and its guard.
    pub fn new(
        kv: Arc<dyn Kv>,
        runtime: Runtime,
        writer: BatchIds,
        keychain: Keychain,
        client: OutboundClient,
    ) -> Self {
        Self { kv, runtime, writer, keychain, client, failures: Arc::default() }
    }

    /// The failure of the function's last call on this machine.
    pub fn last_failure(&self, function: &ObjectFunction) -> Option<CallFailure> {
        self.failures.lock().get(&(function.tenant, function.name.clone())).cloned()
    }
}

/// A function was not found, changed or called.
#[derive(Debug, thiserror::Error)]
pub enum FunctionError {
    /// The request has this fault.
    #[error("{0}")]
    Invalid(&'static str),
    /// The tenant has no function of this name.
    #[error("the tenant has no function {0}; its operator adds one with `undercroft function add`")]
    NotFound(String),
    /// The name is taken.
    #[error("function {0} exists; give --replace to change it")]
    Exists(String),
    /// The function has failed for this reason, which only the operator may see.
    #[error("{0}")]
    Failed(String),
    /// Its address is refused.
    #[error(transparent)]
    Address(#[from] OutboundError),
    /// The cluster does not use format 3.
    #[error("functions need a finalized upgrade: run `undercroft upgrade finalize`")]
    NotFinalized,
    /// Its secrets cannot be sealed or opened.
    #[error("this machine lacks the keyring that seals the function's address")]
    NoKeyring,
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<kv::Contended> for FunctionError {
    fn from(error: kv::Contended) -> Self {
        Self::Store(error.into())
    }
}

impl FunctionError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_) | Self::Address(_) => ErrorKind::Invalid,
            Self::NotFound(_) => ErrorKind::NotFound,
            Self::Exists(_) | Self::NotFinalized => ErrorKind::Conflict,
            Self::Failed(_) | Self::NoKeyring => ErrorKind::Unavailable,
            Self::Store(error) => error.kind(),
        }
    }
}
