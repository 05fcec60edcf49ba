//! The public keys of a provider (RFC 7517) and the algorithms that use them (RFC 7518). `none` and HMAC do not exist here.

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use jsonwebtoken::{Algorithm as JwtAlgorithm, DecodingKey};
use serde::Deserialize;

use super::token::{WebToken, decode_base64};

/// Any client can send a token without a key id, and each key that is tried costs a verification.
const CANDIDATES_MAX: usize = 4;

/// An algorithm of signatures, with its name in a token.
#[derive(Clone, Copy)]
pub(super) struct Algorithm(&'static str, Scheme);

#[derive(Clone, Copy)]
enum Scheme {
    Rsa(JwtAlgorithm),
    /// With the name of its curve.
    Ecdsa(JwtAlgorithm, &'static str),
    /// `jsonwebtoken` lacks ES512, so its backend verifies that directly.
    EcdsaP521,
}

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<Self> {
        let all = [
            Self("RS256", Scheme::Rsa(JwtAlgorithm::RS256)),
            Self("RS384", Scheme::Rsa(JwtAlgorithm::RS384)),
            Self("RS512", Scheme::Rsa(JwtAlgorithm::RS512)),
            Self("PS256", Scheme::Rsa(JwtAlgorithm::PS256)),
            Self("PS384", Scheme::Rsa(JwtAlgorithm::PS384)),
            Self("PS512", Scheme::Rsa(JwtAlgorithm::PS512)),
            Self("ES256", Scheme::Ecdsa(JwtAlgorithm::ES256, "P-256")),
            Self("ES384", Scheme::Ecdsa(JwtAlgorithm::ES384, "P-384")),
            Self("ES512", Scheme::EcdsaP521),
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
                Scheme::EcdsaP521 => self.kty == "EC" && self.crv == "P-521",
            }
    }

    fn verify(&self, token: &WebToken<'_>) -> Option<()> {
        let message = token.signed.as_bytes();
        let point = || Some([vec![4], decode_base64(&self.x)?, decode_base64(&self.y)?].concat());
        let (algorithm, key) = match token.algorithm.1 {
            Scheme::Rsa(algorithm) => {
                let (n, e) = (decode_base64(&self.n)?, decode_base64(&self.e)?);
                // Java's libraries write a sign byte.
                let n = n.strip_prefix(&[0]).unwrap_or(&n);
                (algorithm, DecodingKey::from_rsa_raw_components(n, &e))
            }
            Scheme::Ecdsa(algorithm, _) => (algorithm, DecodingKey::from_ec_der(&point()?)),
            Scheme::EcdsaP521 => {
                let key = UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point()?);
                return key.verify(message, &decode_base64(token.signature)?).ok();
            }
        };
        // The library's `decode` would read the system's clock and refuse padded tokens.
        jsonwebtoken::crypto::verify(token.signature, message, &key, algorithm).ok()?.then_some(())
    }
}
