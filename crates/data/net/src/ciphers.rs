//! The ciphers of TLS between nodes, and the library that computes them on this processor.

use std::sync::Arc;

use runtime::processor::{has_aes_instructions, has_vaes_without_avx512};
use rustls::crypto::{CryptoProvider, aws_lc_rs, ring};

/// The cipher that is fastest on a processor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FastCipher {
    Aes,
    /// The same on the wire as [`Self::Aes`].
    AesOfRing,
    ChaCha20,
}

impl FastCipher {
    pub(crate) fn here() -> Self {
        if !has_aes_instructions() {
            Self::ChaCha20
        } else if has_vaes_without_avx512() {
            Self::AesOfRing
        } else {
            Self::Aes
        }
    }

    /// Offers ChaCha20 and AES-128, which takes 10 rounds instead of AES-256's 14 and is as strong as the certificates' P-256.
    /// Passed by hand: a default for the whole process would be global state.
    pub(crate) fn provider(self) -> Arc<CryptoProvider> {
        let aes = aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;
        let chacha20 = aws_lc_rs::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256;
        let cipher_suites = match self {
            Self::Aes => vec![aes, chacha20],
            Self::AesOfRing => vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256, chacha20],
            Self::ChaCha20 => vec![chacha20, aes],
        };
        Arc::new(CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() })
    }
}
