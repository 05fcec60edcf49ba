//! The secret in an unlock file, which encrypts the share of that outside holder.

use aws_lc_rs::hkdf;
use keys::{KeyId, Part};
use runtime::Entropy;
use types::hex;
use zeroize::Zeroizing;

/// Length of 128 bits in hexadecimal.
const SECRET_MIN_CHARS: usize = 32;
const SALT: &[u8] = b"undercroft unlock file 1";
const PLACE: &[u8] = b"share";

/// The key that HKDF-SHA-256 derives from the text of an unlock file.
#[derive(Debug)]
pub struct HolderSecret(Part);

/// A secret that could be guessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it needs at least {SECRET_MIN_CHARS} random characters: make them with `openssl rand -hex 32`"
)]
pub struct ShortSecret;

impl HolderSecret {
    /// Ignores white space around `text`, such as the line end of a file.
    ///
    /// # Errors
    /// [`ShortSecret`].
    ///
    /// # Panics
    /// Never: HKDF gives up to 8 KiB.
    pub fn parse(text: &str) -> Result<Self, ShortSecret> {
        let text = text.trim();
        if text.chars().count() < SECRET_MIN_CHARS {
            return Err(ShortSecret);
        }
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(text.as_bytes());
        let expanded = extracted.expand(&[], hkdf::HKDF_SHA256).expect("32 bytes can be had");
        let mut key = Zeroizing::new([0; 32]);
        expanded.fill(&mut *key).expect("it is as long as asked for");
        Ok(Self(Part::new(KeyId::from_bytes([0; 16]), key)))
    }

    /// Encrypts a share, into hexadecimal digits.
    pub fn encrypt(&self, share: &[u8], entropy: &dyn Entropy) -> String {
        hex::encode(&self.0.seal(entropy, PLACE, share))
    }

    /// `None` if another secret has encrypted it.
    pub fn decrypt(&self, ciphertext: &str) -> Option<Zeroizing<Vec<u8>>> {
        self.0.open(PLACE, &hex::decode(ciphertext)?).ok()
    }
}
