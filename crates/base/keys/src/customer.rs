//! Wraps a data key under a key that the client sends with each request (SSE-C).
//!
//! ```text
//! wrapped  01  nonce (12)  sealed data key (32)  tag (16)
//! ```
//! The tag is the only test of a client's key: no hash of the key is stored.

use std::fmt;

use runtime::Entropy;
use zeroize::Zeroizing;

use crate::OpenError;
use crate::part::{SECRET_BYTES, cipher, open, seal};

const VERSION: u8 = 1;
const PLACE: &[u8] = b"undercroft customer key";

/// A client's key of 256 bits. Wiped from memory when dropped; never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey(Zeroizing<[u8; SECRET_BYTES]>);

impl CustomerKey {
    /// `None` unless `bytes` has 256 bits.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(|secret| Self(Zeroizing::new(secret)))
    }

    /// Seals `data_key` under this key.
    pub fn wrap(&self, data_key: &[u8; SECRET_BYTES], entropy: &dyn Entropy) -> Vec<u8> {
        seal(&cipher(&self.0), entropy, PLACE, vec![VERSION], data_key)
    }

    /// Opens the result of [`Self::wrap`].
    ///
    /// # Errors
    /// [`OpenError::OtherKey`] when it does not verify under this key.
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<Zeroizing<[u8; SECRET_BYTES]>, OpenError> {
        let [VERSION, sealed @ ..] = wrapped else { return Err(OpenError::Damaged) };
        let opened = open(&cipher(&self.0), PLACE, &[VERSION], sealed).map(Zeroizing::new);
        let opened = opened.map_err(|_| OpenError::OtherKey)?;
        opened.as_slice().try_into().map(Zeroizing::new).map_err(|_| OpenError::Damaged)
    }
}

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_unwraps() {
        let [ours, other] = [1, 2].map(|byte| CustomerKey::new(&[byte; 32]).expect("256 bits"));
        let wrapped = ours.wrap(&[9; 32], &runtime::SimEntropy::new(1));
        assert_eq!(ours.unwrap(&wrapped).as_deref(), Ok(&[9; 32]));
        assert_eq!(other.unwrap(&wrapped), Err(OpenError::OtherKey));
        assert_eq!(ours.unwrap(&[]), Err(OpenError::Damaged));
        assert_eq!(CustomerKey::new(&[1; 31]), None);
        // Computed with Python's `cryptography`.
        let golden = types::hex::decode(GOLDEN).expect("hexadecimal");
        assert_eq!(ours.unwrap(&golden).as_deref(), Ok(&[9; 32]));
    }

    const GOLDEN: &str = "01030303030303030303030303ddfcf2a54ddbdaf09dd009b0bfc435c34c368da3564aa2fb8958c91a4a260fa4ed7ef3b17804fc78eb8831542811f98b";
}
