//! What a person carries from the cluster to a new host: one word that can be copied, read out or typed.
//!
//! `uc1_` and base32 (RFC 4648, lower case, not padded) of: cluster id (16 bytes), SHA-256 of the authority's
//! certificate (32), id of the token (8), secret (32), URLs of nodes with a blank between them, and the first 4 bytes of
//! the SHA-256 of `uc1_` and all of that.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{Context, SHA256};
use net::NodeAddress;
use types::{ClusterId, JoinTokenId};
use zeroize::Zeroizing;

const PREFIX: &str = "uc1_";
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const CHECKSUM_BYTES: usize = 4;
/// Longer than any token with as many addresses as one has at most.
const TEXT_MAX_BYTES: usize = 4096;

/// A token that lets one host join the cluster, once.
#[derive(Clone)]
pub struct Token {
    /// The cluster that it is for.
    pub cluster: ClusterId,
    /// SHA-256 of the certificate of the cluster's authority: by this a host knows that it talks to the cluster.
    pub fingerprint: [u8; 32],
    /// Its name, for people and for the cluster. No secret.
    pub id: JoinTokenId,
    /// 256 random bits. Who knows them may join.
    pub(super) secret: Zeroizing<[u8; 32]>,
    /// Nodes to ask: those that were alive when it was made. At least one.
    pub addresses: Vec<NodeAddress>,
}

/// Why text is no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidToken {
    /// It begins with something else.
    #[error("a join token begins with {PREFIX}: copy all of what `token create` printed")]
    NoToken,
    /// Its checksum does not fit.
    #[error("the join token has a typing error, or a part of it is missing: copy it again")]
    Mistyped,
}

impl Token {
    /// What a person copies: a secret until it was used.
    pub fn to_text(&self) -> Zeroizing<String> {
        let addresses: Vec<String> = self.addresses.iter().map(NodeAddress::to_string).collect();
        let addresses = addresses.join(" ");
        // With room for all, so that no piece of the secret is left behind where they have grown.
        let mut bytes = Zeroizing::new(Vec::with_capacity(128 + addresses.len()));
        bytes.extend_from_slice(&self.cluster.to_bytes());
        bytes.extend_from_slice(&self.fingerprint);
        bytes.extend_from_slice(&self.id.to_bytes());
        bytes.extend_from_slice(&*self.secret);
        bytes.extend_from_slice(addresses.as_bytes());
        let checksum = checksum(&bytes);
        bytes.extend_from_slice(&checksum);
        let mut text = Zeroizing::new(String::with_capacity(PREFIX.len() + 2 * bytes.len()));
        text.push_str(PREFIX);
        encode(&bytes, &mut text);
        text
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (cluster, rest) = bytes.split_first_chunk()?;
        let (fingerprint, rest) = rest.split_first_chunk()?;
        let (id, rest) = rest.split_first_chunk()?;
        let (secret, rest) = rest.split_first_chunk()?;
        let addresses = std::str::from_utf8(rest).ok()?.split(' ').map(str::parse);
        Some(Self {
            cluster: ClusterId::from_bytes(*cluster),
            fingerprint: *fingerprint,
            id: JoinTokenId::from_bytes(*id),
            secret: Zeroizing::new(*secret),
            addresses: addresses.collect::<Result<_, _>>().ok()?,
        })
    }
}

impl FromStr for Token {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let text = text.trim();
        let (prefix, body) = text.split_at_checked(PREFIX.len()).ok_or(InvalidToken::NoToken)?;
        if !prefix.eq_ignore_ascii_case(PREFIX) {
            return Err(InvalidToken::NoToken);
        }
        let bytes = decode(body).ok_or(InvalidToken::Mistyped)?;
        let whole = bytes.split_last_chunk::<CHECKSUM_BYTES>();
        let whole = whole.filter(|(bytes, found)| checksum(bytes) == **found);
        whole.and_then(|(bytes, _)| Self::from_bytes(bytes)).ok_or(InvalidToken::Mistyped)
    }
}

/// Without the secret.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, id, addresses, .. } = self;
        let mut shown = f.debug_struct("Token");
        shown.field("cluster", cluster).field("id", id).field("addresses", addresses);
        shown.finish_non_exhaustive()
    }
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hash = Context::new(&SHA256);
    hash.update(PREFIX.as_bytes());
    hash.update(bytes);
    let hash = hash.finish();
    std::array::from_fn(|at| hash.as_ref()[at])
}

fn encode(bytes: &[u8], text: &mut String) {
    // The bits that are read and not written yet are the lowest `held` of `bits`.
    let (mut bits, mut held) = (0_u32, 0);
    let mut push = |five: u32| text.push(char::from(ALPHABET[(five & 31) as usize]));
    for byte in bytes {
        bits = bits << 8 | u32::from(*byte);
        held += 8;
        while held >= 5 {
            held -= 5;
            push(bits >> held);
        }
    }
    if held > 0 {
        push(bits << (5 - held));
    }
}

/// `None` when it is nothing that [`encode`] writes, but for capital letters.
fn decode(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    if text.len() > TEXT_MAX_BYTES {
        return None;
    }
    let mut bytes = Zeroizing::new(Vec::with_capacity(text.len()));
    let (mut bits, mut held) = (0_u32, 0);
    for letter in text.bytes() {
        let five = ALPHABET.iter().position(|known| *known == letter.to_ascii_lowercase())?;
        bits = bits << 5 | five as u32;
        held += 5;
        if held >= 8 {
            held -= 8;
            bytes.push((bits >> held) as u8);
        }
    }
    let is_whole = held < 5 && bits & ((1 << held) - 1) == 0;
    is_whole.then_some(bytes)
}
