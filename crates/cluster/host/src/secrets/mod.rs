//! The secrets that this machine keeps in private files: access keys and the operators' token. Not here: the keyring ([`crate::keyring`]).

pub mod admin_token;
mod credentials;
mod private_file;

pub use credentials::{KeyOrigin, KeyPair, KeyPlaces, Keys, SECRET_MIN_CHARS, check_secret, load};
pub(crate) use private_file::PrivateFile;

pub use crate::home::KEYS;
