//! Keys and what they seal. A tenant's data is sealed under a key that is derived from three parts: one of the cluster, one of the tenant on
//! the cluster, and one of the tenant on the control plane.
//!
//! [`Part`] is a part, or any other key of 256 bits, known by a UUID. [`Keyring`] has those that everything else hangs on: it lies in a file
//! on each machine, and never among the records. All other parts lie among the records, wrapped by one of the keyring. So neither who has the
//! records (a backup, a database of somebody else's, a replica) nor who has the file reads anything. [`TenantKeys`] are the keys of one tenant,
//! derived anew wherever they are needed, and never stored.
//!
//! Ciphers: AES-256-GCM-SIV (RFC 8452), which bears that a nonce comes twice; HKDF-SHA-256 (RFC 5869); HMAC-SHA-256.

mod customer;
pub mod frames;
mod gcm;
mod keyring;
mod part;
mod tenant;
mod token;

pub use customer::CustomerKey;
pub use keyring::{Keyring, KeyringError, Purpose};
pub use part::{KeyId, NoKeyId, Part, sealing_key};
pub use tenant::{Generation, OrderKey, TenantKeys, generation_of};
pub use token::TokenHash;

/// Why something could not be opened. It says no more: whoever tries should learn nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// It is sealed under a key that is not at hand.
    #[error("it is sealed under another key")]
    OtherKey,
    /// It was changed, or belongs elsewhere, or is nothing that was ever sealed.
    #[error("what is sealed does not verify")]
    Damaged,
}
