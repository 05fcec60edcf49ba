//! The public keys of a provider (RFC 7517) and the algorithms that use them (RFC 7518). `none` and HMAC do not exist here.

use aws_lc_rs::signature::{
    self, EcdsaVerificationAlgorithm, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;

use super::token::{WebToken, decode_base64};

/// Any client can send a token without a key id, and each key that is tried costs a verification.
const CANDIDATES_MAX: usize = 4;

/// An algorithm of signatures, with its name in a token.
#[derive(Clone, Copy)]
pub(super) struct Algorithm(&'static str, Scheme);

#[derive(Clone, Copy)]
enum Scheme {
    Rsa(&'static RsaParameters),
    /// With the name of its curve.
    Ecdsa(&'static EcdsaVerificationAlgorithm, &'static str),
}

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<Self> {
        let all = [
            Self("RS256", Scheme::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256)),
            Self("RS384", Scheme::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384)),
            Self("RS512", Scheme::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512)),
            Self("PS256", Scheme::Rsa(&signature::RSA_PSS_2048_8192_SHA256)),
            Self("PS384", Scheme::Rsa(&signature::RSA_PSS_2048_8192_SHA384)),
            Self("PS512", Scheme::Rsa(&signature::RSA_PSS_2048_8192_SHA512)),
            Self("ES256", Scheme::Ecdsa(&signature::ECDSA_P256_SHA256_FIXED, "P-256")),
            Self("ES384", Scheme::Ecdsa(&signature::ECDSA_P384_SHA384_FIXED, "P-384")),
            Self("ES512", Scheme::Ecdsa(&signature::ECDSA_P521_SHA512_FIXED, "P-521")),
        ];
        all.into_iter().find(|algorithm| algorithm.0 == name)
    }
}

/// One entry of a key set. A field that the entry lacks is empty.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct SigningKey {
    kid: String,
    kty: String,
    alg: String,
    #[serde(rename = "use")]
    purpose: String,
    n: String,
    e: String,
    crv: String,
    x: String,
    y: String,
}

/// Whether one of the first few keys that fit `token` has signed it.
pub(super) fn any_has_signed(keys: &[SigningKey], token: &WebToken<'_>) -> bool {
    let mut candidates = keys.iter().filter(|key| key.fits(token)).take(CANDIDATES_MAX);
    candidates.any(|key| key.verify(token).is_some())
}

impl SigningKey {
    /// A token without a key id may be of any key of its algorithm.
    fn fits(&self, token: &WebToken<'_>) -> bool {
        token.key_id.as_ref().is_none_or(|id| *id == self.kid)
            && ["", "sig"].contains(&self.purpose.as_str())
            && ["", token.algorithm.0].contains(&self.alg.as_str())
            && match token.algorithm.1 {
                Scheme::Rsa(_) => self.kty == "RSA",
                Scheme::Ecdsa(_, curve) => self.kty == "EC" && self.crv == curve,
            }
    }

    fn verify(&self, token: &WebToken<'_>) -> Option<()> {
        let (message, signature) = (token.signed.as_bytes(), &token.signature[..]);
        match token.algorithm.1 {
            Scheme::Rsa(parameters) => {
                let (n, e) = (decode_base64(&self.n)?, decode_base64(&self.e)?);
                // Java's libraries write a sign byte.
                let (n, e) = (n.strip_prefix(&[0]).unwrap_or(&n), &e[..]);
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature).ok()
            }
            Scheme::Ecdsa(algorithm, _) => {
                let point = [vec![4], decode_base64(&self.x)?, decode_base64(&self.y)?].concat();
                UnparsedPublicKey::new(algorithm, point).verify(message, signature).ok()
            }
        }
    }
}
