//! Accounts, access keys and the one gate: who may do what to which resource.
//!
//! Only this crate can make an [`Authorized`] proof, and an engine takes its resource from the proof: a
//! handler that forgets to ask does not compile. Policies, users and quotas are not built yet: an account's
//! keys may do everything to its own buckets and tables, and nothing to anybody else's.

pub mod access_keys;
pub mod account;
pub mod action;
mod context;
mod credentials;
pub mod decision;
pub mod directory;
mod gate;
mod keychain;
mod proof;
mod resource;

use kv::{InvalidKey, Key, KvError};

pub use context::RequestContext;
pub use credentials::{AccessKey, Credentials, MadeKey, Principal, Secret};
pub use gate::{Gate, Refusal};
pub use keychain::{Keychain, Recorded, Rotation, RotationError, Sealer, SeenKeys, Stage};
pub use proof::{Authorized, BucketRef, NewBucket, ObjectRef, TableRef};
pub use resource::Resource;

/// The key of a control record.
fn control(path: &str) -> Result<Key, KvError> {
    Key::control(path).map_err(|error: InvalidKey| KvError::Corrupt(error.to_string()))
}

fn damaged(what: &str) -> KvError {
    KvError::Corrupt(format!("{what} cannot be read"))
}
