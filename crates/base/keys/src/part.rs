//! Single keys, and how one wraps another.
//!
//! ```text
//! wrapped  01  id of the wrapping key (16)  id of the wrapped key (16)  nonce (12)  sealed key (32)  tag (16)
//! ```
//! What stands before the nonce is authenticated with it.
//!
//! ```text
//! sealed   01  id of the key (16)  nonce (12)  data  tag (16)
//! ```
//! Authenticated with it is its place, too: what is moved elsewhere does not open.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, Nonce, UnboundKey};
use runtime::Entropy;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use types::hex;
use zeroize::Zeroizing;

use crate::OpenError;

pub(crate) const SECRET_BYTES: usize = 32;
pub(crate) const NONCE_BYTES: usize = 12;
const VERSION: u8 = 1;
const SEALED_HEADER_BYTES: usize = 17;

/// The name of a key: a random UUID (RFC 9562, version 4). No secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId([u8; 16]);

impl KeyId {
    /// A new one.
    pub fn random(entropy: &dyn Entropy) -> Self {
        let mut bytes = entropy.u128().to_be_bytes();
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
    }

    /// That of these bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Its bytes.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e] =
            [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::display(&self.0[group]));
        write!(f, "{a}-{b}-{c}-{d}-{e}")
    }
}

impl FromStr for KeyId {
    type Err = NoKeyId;

    fn from_str(text: &str) -> Result<Self, NoKeyId> {
        let digits: String = text.split('-').collect();
        let bytes = hex::decode(&digits).and_then(|bytes| bytes.as_slice().try_into().ok());
        let id = bytes.map(Self).ok_or(NoKeyId)?;
        if id.to_string() == text { Ok(id) } else { Err(NoKeyId) }
    }
}

impl Serialize for KeyId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for KeyId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// Text that is no name of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a key is named by a UUID in small letters")]
pub struct NoKeyId;

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A key of 256 bits, or a part of one. Wiped from memory when dropped; never printed.
#[derive(Clone)]
pub struct Part {
    id: KeyId,
    secret: Zeroizing<[u8; SECRET_BYTES]>,
}

impl Part {
    /// A new one.
    pub fn random(entropy: &dyn Entropy) -> Self {
        let mut secret = Zeroizing::new([0; SECRET_BYTES]);
        entropy.fill(&mut *secret);
        Self { id: KeyId::random(entropy), secret }
    }

    /// One that was kept.
    pub fn new(id: KeyId, secret: Zeroizing<[u8; SECRET_BYTES]>) -> Self {
        Self { id, secret }
    }

    /// Its name.
    pub fn id(&self) -> KeyId {
        self.id
    }

    /// The key itself, for keeping it where only its owner can read.
    pub fn expose(&self) -> &[u8; SECRET_BYTES] {
        &self.secret
    }

    /// Seals it under another key.
    pub fn wrap(&self, under: &Self, entropy: &dyn Entropy) -> Vec<u8> {
        let mut wrapped = vec![VERSION];
        wrapped.extend(under.id.0);
        wrapped.extend(self.id.0);
        seal(&cipher(&under.secret), entropy, &[], wrapped, &*self.secret)
    }

    /// Opens what [`Self::wrap`] made.
    ///
    /// # Errors
    /// When it was wrapped under another key, or was changed.
    pub fn unwrap(wrapped: &[u8], under: &Self) -> Result<Self, OpenError> {
        let Some((header, sealed)) = wrapped.split_at_checked(33) else {
            return Err(OpenError::Damaged);
        };
        let (Some(wrapping), Some(id)) = (header.get(1..17), header.get(17..)) else {
            return Err(OpenError::Damaged);
        };
        if header.first() != Some(&VERSION) {
            return Err(OpenError::Damaged);
        }
        if wrapping != under.id.0 {
            return Err(OpenError::OtherKey);
        }
        let opened = Zeroizing::new(open(&cipher(&under.secret), &[], header, sealed)?);
        let id = id.try_into().map_err(|_| OpenError::Damaged)?;
        let secret = opened.as_slice().try_into().map_err(|_| OpenError::Damaged)?;
        Ok(Self { id: KeyId(id), secret: Zeroizing::new(secret) })
    }

    /// Seals data that is to lie at `place`.
    pub fn seal(&self, entropy: &dyn Entropy, place: &[u8], plain: &[u8]) -> Vec<u8> {
        let header = [&[VERSION][..], &self.id.0].concat();
        seal(&cipher(&self.secret), entropy, place, header, plain)
    }

    /// Opens what lies at `place`.
    ///
    /// # Errors
    /// When it was sealed under another key, or not for this place.
    pub fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, OpenError> {
        if sealing_key(sealed)? != self.id {
            return Err(OpenError::OtherKey);
        }
        let (header, rest) = sealed.split_at(SEALED_HEADER_BYTES);
        open(&cipher(&self.secret), place, header, rest).map(Zeroizing::new)
    }
}

/// Under which key something was sealed by [`Part::seal`], or wrapped: both begin alike.
///
/// # Errors
/// When it is nothing that was sealed.
pub fn sealing_key(sealed: &[u8]) -> Result<KeyId, OpenError> {
    match sealed.split_first_chunk::<SEALED_HEADER_BYTES>() {
        Some(([VERSION, id @ ..], _)) => Ok(KeyId(*id)),
        _ => Err(OpenError::Damaged),
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Part({}, …)", self.id)
    }
}

/// # Panics
/// Never: every 256 bits are a key.
pub(crate) fn cipher(secret: &[u8; SECRET_BYTES]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, secret).expect("a key has 256 bits"))
}

/// Appends a nonce and what is sealed to `header`, which is authenticated together with `place`.
///
/// # Panics
/// When `plain` has more than 64 GiB.
pub(crate) fn seal(
    cipher: &LessSafeKey,
    entropy: &dyn Entropy,
    place: &[u8],
    header: Vec<u8>,
    plain: &[u8],
) -> Vec<u8> {
    let mut nonce = [0; NONCE_BYTES];
    entropy.fill(&mut nonce);
    let associated = Aad::from([&header, place].concat());
    let mut sealed = header;
    sealed.reserve_exact(NONCE_BYTES + plain.len() + AES_256_GCM_SIV.tag_len());
    sealed.extend(nonce);
    let begin = sealed.len();
    sealed.extend_from_slice(plain);
    let (_, body) = sealed.split_at_mut(begin);
    let nonce = Nonce::assume_unique_for_key(nonce);
    let tag = cipher.seal_in_place_separate_tag(nonce, associated, body);
    sealed.extend_from_slice(tag.expect("it is short enough").as_ref());
    sealed
}

/// Opens what [`seal`] has appended to `header`.
pub(crate) fn open(
    cipher: &LessSafeKey,
    place: &[u8],
    header: &[u8],
    sealed: &[u8],
) -> Result<Vec<u8>, OpenError> {
    let (nonce, body) = sealed.split_first_chunk().ok_or(OpenError::Damaged)?;
    let mut opened = body.to_vec();
    let associated = Aad::from([header, place].concat());
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let plain = cipher.open_in_place(nonce, associated, &mut opened);
    let len = plain.map_err(|_| OpenError::Damaged)?.len();
    opened.truncate(len);
    Ok(opened)
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;

    use super::*;

    #[test]
    fn a_key_comes_back_from_its_wrapping_and_from_no_other() {
        let entropy = SimEntropy::new(1);
        let [key, host, other] = [(); 3].map(|()| Part::random(&entropy));
        let wrapped = key.wrap(&host, &entropy);
        assert_eq!(wrapped.len(), 1 + 16 + 16 + 12 + 32 + 16);
        let opened = Part::unwrap(&wrapped, &host).expect("it is the right key");
        assert_eq!((opened.id(), opened.expose()), (key.id(), key.expose()));
        assert_eq!(Part::unwrap(&wrapped, &other).expect_err("another"), OpenError::OtherKey);
        for at in 0..wrapped.len() {
            let mut changed = wrapped.clone();
            changed[at] ^= 1;
            assert!(Part::unwrap(&changed, &host).is_err(), "byte {at} may be changed");
            assert!(Part::unwrap(&wrapped[..at], &host).is_err(), "{at} bytes are enough");
        }
        assert!(!format!("{key:?}").contains(&format!("{:02x}", key.expose()[0]).repeat(2)));
    }

    #[test]
    fn names_are_uuids() {
        let text = KeyId::random(&SimEntropy::new(7)).to_string();
        let lengths: Vec<usize> = text.split('-').map(str::len).collect();
        assert_eq!((lengths, &text[14..15]), (vec![8, 4, 4, 4, 12], "4"));
        assert!("89ab".contains(&text[19..20]), "{text}");
        assert_eq!(text.parse().map(|id: KeyId| id.to_string()), Ok(text.clone()));
        for wrong in ["", &text[1..], &text.to_uppercase(), &text.replace('-', "")] {
            assert_eq!(wrong.parse::<KeyId>(), Err(NoKeyId), "{wrong}");
        }
    }

    #[test]
    fn what_is_sealed_opens_at_its_place_alone() {
        let entropy = SimEntropy::new(1);
        let [key, other] = [(); 2].map(|()| Part::random(&entropy));
        let sealed = key.seal(&entropy, b"here", b"a secret");
        assert_eq!(sealing_key(&sealed), Ok(key.id()));
        assert_eq!(key.open(b"here", &sealed).expect("opens").as_slice(), b"a secret");
        assert_eq!(key.open(b"there", &sealed), Err(OpenError::Damaged));
        assert_eq!(other.open(b"here", &sealed), Err(OpenError::OtherKey));
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(key.open(b"here", &changed).is_err(), "byte {at} may be changed");
            assert!(key.open(b"here", &sealed[..at]).is_err(), "{at} bytes are enough");
        }
    }

    /// RFC 8452, appendix C.2, the second vector.
    #[test]
    fn the_cipher_is_that_of_the_rfc() {
        let mut secret = [0; 32];
        secret[0] = 1;
        let nonce = [3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let mut text = vec![1, 0, 0, 0, 0, 0, 0, 0];
        let sealed = cipher(&secret).seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut text,
        );
        sealed.expect("sealed");
        assert_eq!(hex::encode(&text), "c2ef328e5c71c83b843122130f7364b761e0b97427e3df28");
    }
}
