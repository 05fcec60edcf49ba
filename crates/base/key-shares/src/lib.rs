//! Keeps the keyring off the disks: it lies there only sealed, and any two *shares* open it.
//!
//! An *epoch* is a random *unlock key*, split by Shamir's scheme into one share for each [`Holder`]. One share says
//! nothing about the key. A new epoch has a new key, so the share of a holder that has left fits no later share.
//!
//! ```text
//! two shares of one epoch  ->  unlock key  ->  file key  ->  the keyring, and the secrets of the kept epochs
//! ```
//!
//! [`Epoch`] is what anybody may know of an epoch, and [`EpochSecrets`] the rest. A [`KeyBundle`] is all that an unlocked
//! machine holds in memory, and a [`ShareFile`] is what one disk holds of it.
//!
//! This crate is pure. Not here: who the holders are, disks and peers (`host/src/keyring/shares`).

mod bundle;
mod epoch;
mod file;
mod holder;
mod outside;
mod secret_text;
#[cfg(test)]
mod tests;

pub use bundle::KeyBundle;
pub use epoch::{Epoch, EpochSecrets, HOLDERS_MAX, HeldShare, SHARES_NEEDED, SplitError};
pub use file::{DamagedFile, FileContent, OpenedFiles, OutsideShare, ShareFile, open};
pub use holder::Holder;
pub use outside::{HolderSecret, ShortSecret};

/// SHA-256 in hexadecimal digits.
pub fn sha256(bytes: &[u8]) -> String {
    types::hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes).as_ref())
}
