//! The join secret, with which machines form a cluster unattended, and the messages that prove it.
//!
//! A new machine sends [`SecretRequest::Hello`] over TLS that it cannot verify yet. The peer answers with its [`PeerStanding`] under a MAC over
//! the machine's nonce. A member's standing has the fingerprint of the cluster's authority, so the machine can verify its next connection, and
//! only there sends [`SecretRequest::Token`]. The reply is an ordinary join token.
//!
//! The secret never travels. An impostor at a listed address gets one MAC, which buys no token but lets it test guesses offline: hence the
//! minimum length. A relay learns only the fingerprint, and fails the second handshake.
//!
//! Not here: connections, and the decision to join or to found.

use aws_lc_rs::hmac::{self, HMAC_SHA256};
use runtime::Entropy;
use serde::{Deserialize, Serialize};

/// Length of 128 bits in hexadecimal.
const SECRET_MIN_CHARS: usize = 32;

/// Random bytes that tie a reply to one request.
pub type HelloNonce = [u8; 32];

/// The secret that all machines of a cluster share.
#[derive(Clone, Debug)]
pub struct JoinSecret(hmac::Key);

/// Error for a secret that could be guessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "--join-secret needs at least {SECRET_MIN_CHARS} random characters: make one with `openssl rand -hex 32`"
)]
pub struct ShortSecret;

/// A request of a machine that has no certificate.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretRequest {
    /// Asks for the peer's standing.
    Hello {
        /// Fresh for each request.
        nonce: HelloNonce,
        /// MAC over the nonce.
        proof: Vec<u8>,
    },
    /// Asks a verified member for a join token.
    Token {
        /// MAC over the fingerprint of the cluster's authority.
        proof: Vec<u8>,
    },
}

/// The reply to a [`SecretRequest`]. A refusal has no text, because its sender is not authenticated.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretReply {
    /// Answers a hello.
    Standing {
        /// The peer's claim.
        standing: PeerStanding,
        /// MAC over the nonce and the claim.
        proof: Vec<u8>,
    },
    /// The text of a join token.
    Token(String),
    /// The peer was started without a secret.
    NoSecret,
    /// The proof does not match the peer's secret.
    WrongSecret,
    /// The secret is right, but a banned machine has it too.
    RetiredSecret,
    /// The peer lacks the keyring, or its metadata does not answer; the caller retries.
    Unavailable,
}

/// Whether a peer belongs to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerStanding {
    /// It does.
    Member {
        /// SHA-256 of the certificate of the cluster's authority.
        fingerprint: [u8; 32],
    },
    /// It has no data, and waits for a cluster.
    New {
        /// Its own URL, so that one machine cannot answer for several.
        url: String,
        /// The URL of the machine that it expects to found the cluster.
        founder: String,
    },
}

impl JoinSecret {
    /// Ignores white space around `text`, such as the line end of a file. `None` for an empty text.
    ///
    /// # Errors
    /// [`ShortSecret`].
    pub fn parse(text: &str) -> Result<Option<Self>, ShortSecret> {
        let text = text.trim();
        match text.chars().count() {
            0 => Ok(None),
            1..SECRET_MIN_CHARS => Err(ShortSecret),
            _ => Ok(Some(Self(hmac::Key::new(HMAC_SHA256, text.as_bytes())))),
        }
    }

    /// A hello, and the nonce that [`Self::verifies_standing`] needs.
    pub fn hello(&self, entropy: &dyn Entropy) -> (SecretRequest, HelloNonce) {
        let mut nonce = HelloNonce::default();
        entropy.fill(&mut nonce);
        (SecretRequest::Hello { nonce, proof: self.sign(&hello_text(&nonce)) }, nonce)
    }

    /// Whether the sender of a hello has this secret, or repeats the hello of a machine that has it.
    pub fn verifies_hello(&self, nonce: &HelloNonce, proof: &[u8]) -> bool {
        self.verifies(&hello_text(nonce), proof)
    }

    /// The reply to the hello with this nonce.
    pub fn standing(&self, nonce: &HelloNonce, standing: PeerStanding) -> SecretReply {
        SecretReply::Standing { proof: self.sign(&standing_text(nonce, &standing)), standing }
    }

    /// Whether a peer with this secret made the claim, in reply to this nonce.
    pub fn verifies_standing(
        &self,
        nonce: &HelloNonce,
        standing: &PeerStanding,
        proof: &[u8],
    ) -> bool {
        self.verifies(&standing_text(nonce, standing), proof)
    }

    /// A request for a token. Send it only over a connection that was verified against `fingerprint`.
    pub fn token_request(&self, fingerprint: &[u8; 32]) -> SecretRequest {
        SecretRequest::Token { proof: self.sign(&token_text(fingerprint)) }
    }

    /// Whether the sender of a request for a token has this secret, and means this cluster.
    pub fn verifies_token_request(&self, fingerprint: &[u8; 32], proof: &[u8]) -> bool {
        self.verifies(&token_text(fingerprint), proof)
    }

    /// The name of this secret in the records of nodes. It is a MAC that serves for nothing else.
    pub fn tag(&self) -> String {
        types::hex::encode(&self.sign(&signed_text(&[b"tag"])))
    }

    fn sign(&self, text: &[u8]) -> Vec<u8> {
        hmac::sign(&self.0, text).as_ref().to_vec()
    }

    fn verifies(&self, text: &[u8], proof: &[u8]) -> bool {
        hmac::verify(&self.0, text, proof).is_ok()
    }
}

fn hello_text(nonce: &HelloNonce) -> Vec<u8> {
    signed_text(&[b"hello", nonce])
}

fn standing_text(nonce: &HelloNonce, standing: &PeerStanding) -> Vec<u8> {
    match standing {
        PeerStanding::Member { fingerprint } => signed_text(&[b"member", nonce, fingerprint]),
        PeerStanding::New { url, founder } => {
            signed_text(&[b"new", nonce, url.as_bytes(), founder.as_bytes()])
        }
    }
}

fn token_text(fingerprint: &[u8; 32]) -> Vec<u8> {
    signed_text(&[b"token", fingerprint])
}

/// Prefixes each field with its length, so that two lists never give the same text.
fn signed_text(fields: &[&[u8]]) -> Vec<u8> {
    let mut text = b"undercroft join secret 1".to_vec();
    for field in fields {
        text.extend_from_slice(&(field.len() as u64).to_be_bytes());
        text.extend_from_slice(field);
    }
    text
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;

    use super::*;

    fn secret(letter: &str) -> JoinSecret {
        JoinSecret::parse(&letter.repeat(32)).expect("long enough").expect("not empty")
    }

    fn proof_of(request: SecretRequest) -> Vec<u8> {
        let (SecretRequest::Hello { proof, .. } | SecretRequest::Token { proof }) = request;
        proof
    }

    #[test]
    fn a_secret_is_long_and_ignores_its_line_end() {
        assert!(JoinSecret::parse(" \n").expect("empty").is_none());
        assert_eq!(JoinSecret::parse(&format!("{}\n", "a".repeat(31))).err(), Some(ShortSecret));
        let saved = JoinSecret::parse(&format!("{}\r\n", "a".repeat(32)));
        let saved = saved.expect("long enough").expect("not empty");
        assert!(
            secret("a").verifies_token_request(&[1; 32], &proof_of(saved.token_request(&[1; 32])))
        );
        assert!(!format!("{saved:?}").contains("aaaa"));
    }

    #[test]
    fn a_proof_serves_one_secret_one_purpose_and_one_cluster() {
        let (ours, theirs) = (secret("a"), secret("b"));
        let (hello, nonce) = ours.hello(&SimEntropy::new(1));
        let hello = proof_of(hello);
        assert!(ours.verifies_hello(&nonce, &hello));
        assert!(!theirs.verifies_hello(&nonce, &hello));
        assert!(!ours.verifies_hello(&nonce, &[]));
        assert!(!ours.verifies_token_request(&nonce, &hello), "a hello buys no token");
        let token = proof_of(ours.token_request(&[1; 32]));
        assert!(!ours.verifies_token_request(&[2; 32], &token));
        assert!(!theirs.verifies_token_request(&[1; 32], &token));
    }

    #[test]
    fn a_standing_cannot_be_replayed_or_altered() {
        let member = |byte| PeerStanding::Member { fingerprint: [byte; 32] };
        let new = |url: &str, founder: &str| PeerStanding::New {
            url: url.to_owned(),
            founder: founder.to_owned(),
        };
        let all = [member(1), member(2), new("ab", "c"), new("a", "bc"), new("ab", "d")];
        for signed in &all {
            let SecretReply::Standing { proof, .. } =
                secret("a").standing(&[7; 32], signed.clone())
            else {
                panic!("another reply");
            };
            for claimed in &all {
                let verifies = secret("a").verifies_standing(&[7; 32], claimed, &proof);
                assert_eq!(verifies, claimed == signed);
            }
            assert!(!secret("a").verifies_standing(&[8; 32], signed, &proof));
            assert!(!secret("b").verifies_standing(&[7; 32], signed, &proof));
        }
    }
}
