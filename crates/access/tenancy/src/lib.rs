//! Accounts, identities, policies and the one gate: who may do what to which resource.
//!
//! Only this crate can make an [`Authorized`] proof, and an engine takes its resource from the proof: a
//! handler that forgets to ask does not compile.

pub mod access_keys;
pub mod account;
pub mod action;
pub mod audit;
mod author;
mod bearer;
mod credentials;
pub mod directory;
mod email;
pub mod formats;
mod gate;
pub mod holdings;
pub mod identity;
mod keychain;
pub mod metering;
pub mod policy;
mod proof;
mod queues;
mod random;
mod resource;
mod session_tokens;
pub mod sharing;
pub mod site;

use kv::{InvalidKey, Key, KvError};

pub use author::{ActingAuthor, Author};
pub use bearer::{BearerKey, TokenScope};
pub use credentials::{AccessKey, CredentialKind, Credentials, MadeKey, Principal, Secret};
pub use email::{EmailAddress, InvalidEmail};
pub use gate::{
    AclUse, BlockedReplica, DecisionCause, SimulatedDecision, SimulatedIdentity, Simulation,
    TableCase,
};
pub use gate::{
    Caller, ExplainedCaller, Explanation, Gate, InternalBucket, KeyUse, Refusal, Requester,
    Resource, UploadProof,
};
pub use keychain::{
    KeyGeneration, Keychain, Recorded, Rotation, RotationError, RotationKind, Sealer, SeenKeys,
    Stage,
};
pub use policy::RequestContext;
pub use proof::{Authorized, ObjectCheck};
pub use queues::TenantQueues;
pub use resource::{
    BucketRef, IamResource, NewBucket, ObjectRef, QueueAddress, QueueRef, TableAddress, TableRef,
};
pub use session_tokens::{IssueError, SessionKey, TokenError};

/// The key of a control record.
fn control(path: &str) -> Result<Key, KvError> {
    Key::control(path).map_err(|error: InvalidKey| KvError::Corrupt(error.to_string()))
}

fn damaged(what: &str) -> KvError {
    KvError::Corrupt(format!("{what} cannot be read"))
}
