//! The keys of a tenant.
//!
//! The key that seals is HKDF-SHA-256 of the three parts, one behind the other, with the tenant's account and the names of the parts as its
//! context. When a part is replaced there is a new *generation*; what is sealed says under which it was.
//!
//! ```text
//! sealed  01  generation (4)  nonce (12)  data  tag (16)
//! ```
//! Authenticated with it is its place: what is moved elsewhere does not open.
//!
//! Partition keys are stored as HMAC-SHA-256, cut to 128 bits, under a key of its own, which stays the same for as long as the tenant is there:
//! it is wrapped like a part, and a rotation only wraps it anew.

use std::collections::BTreeMap;
use std::fmt;

use aws_lc_rs::aead::LessSafeKey;
use aws_lc_rs::{hkdf, hmac};
use runtime::Entropy;
use types::AccountId;
use zeroize::Zeroizing;

use crate::OpenError;
use crate::part::{Part, SECRET_BYTES, cipher, open, seal};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 5;
const SALT: &[u8] = b"undercroft tenant key 1";
const WRAPPING_LABEL: &[u8] = b"undercroft order key 1";

/// Which key of a tenant: it counts up whenever one of its parts is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u32);

/// The key that turns partition keys into what is stored for them, and so decides the order of a scan.
#[derive(Clone)]
pub struct OrderKey {
    part: Part,
    index: hmac::Key,
}

impl OrderKey {
    /// The key with this secret.
    pub fn new(part: Part) -> Self {
        Self { index: hmac::Key::new(hmac::HMAC_SHA256, part.expose()), part }
    }

    /// The secret, for the other site of a pair.
    pub fn expose(&self) -> &Part {
        &self.part
    }

    /// What stands for a partition key in `table`, by its id.
    pub fn partition(&self, table: u64, key: &[u8]) -> [u8; 16] {
        let mut context = hmac::Context::with_key(&self.index);
        context.update(&table.to_be_bytes());
        context.update(key);
        let tag = context.sign();
        tag.as_ref().first_chunk().copied().unwrap_or_default()
    }

    /// Seals the key of another site under this one. No rotation changes either.
    pub fn wrap(&self, other: &Self, entropy: &dyn Entropy) -> Vec<u8> {
        other.part.wrap(&self.wrapping_key(), entropy)
    }

    /// Opens what [`Self::wrap`] made.
    ///
    /// # Errors
    /// When it was wrapped under another key, or was changed.
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<Self, OpenError> {
        Part::unwrap(wrapped, &self.wrapping_key()).map(Self::new)
    }

    fn wrapping_key(&self) -> Part {
        let tag = hmac::sign(&self.index, WRAPPING_LABEL);
        let secret = tag.as_ref().first_chunk().copied().unwrap_or_default();
        Part::new(self.part.id(), Zeroizing::new(secret))
    }
}

/// What a tenant's data is sealed with, and found by.
pub struct TenantKeys {
    tenant: AccountId,
    order: OrderKey,
    generations: BTreeMap<Generation, LessSafeKey>,
}

impl TenantKeys {
    /// Those of a tenant that can find its data, and not open any yet.
    pub fn new(tenant: AccountId, index: &Part) -> Self {
        Self { tenant, order: OrderKey::new(index.clone()), generations: BTreeMap::new() }
    }

    /// The key that orders the tables which this site has created.
    pub fn order(&self) -> &OrderKey {
        &self.order
    }

    /// Derives a generation from its parts: that of the cluster, that of the tenant on the cluster, and that of the tenant on the control
    /// plane.
    pub fn add(&mut self, generation: Generation, parts: [&Part; 3]) {
        self.generations.insert(generation, cipher(&derive(self.tenant, parts)));
    }

    /// Whether this generation is at hand.
    pub fn has(&self, generation: Generation) -> bool {
        self.generations.contains_key(&generation)
    }

    /// Seals data that is to lie at `place`. `None` when the generation is not at hand.
    pub fn seal(
        &self,
        generation: Generation,
        entropy: &dyn Entropy,
        place: &[u8],
        plain: &[u8],
    ) -> Option<Vec<u8>> {
        let cipher = self.generations.get(&generation)?;
        let mut header = vec![VERSION];
        header.extend(generation.0.to_be_bytes());
        Some(seal(cipher, entropy, place, header, plain))
    }

    /// Opens what lies at `place`.
    ///
    /// # Errors
    /// When its generation is not at hand, or it was not sealed for this place.
    pub fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
        let (header, rest) = sealed.split_at_checked(HEADER_BYTES).ok_or(OpenError::Damaged)?;
        let cipher = self.generations.get(&generation_of(sealed)?).ok_or(OpenError::OtherKey)?;
        open(cipher, place, header, rest)
    }

    /// As [`OrderKey::partition`].
    pub fn partition(&self, table: u64, key: &[u8]) -> [u8; 16] {
        self.order.partition(table, key)
    }
}

/// Under which generation something is sealed.
///
/// # Errors
/// When it is nothing that was sealed.
pub fn generation_of(sealed: &[u8]) -> Result<Generation, OpenError> {
    match sealed.split_first_chunk::<HEADER_BYTES>() {
        Some(([VERSION, number @ ..], _)) => Ok(Generation(u32::from_be_bytes(*number))),
        _ => Err(OpenError::Damaged),
    }
}

/// # Panics
/// Never: HKDF gives up to 8 KiB.
fn derive(tenant: AccountId, parts: [&Part; 3]) -> Zeroizing<[u8; SECRET_BYTES]> {
    let mut secrets = Zeroizing::new([0; 3 * SECRET_BYTES]);
    let mut context = tenant.get().to_be_bytes().to_vec();
    for (part, room) in parts.iter().zip(secrets.as_chunks_mut::<SECRET_BYTES>().0) {
        room.copy_from_slice(part.expose());
        context.extend(part.id().to_bytes());
    }
    let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(&*secrets);
    let mut key = Zeroizing::new([0; SECRET_BYTES]);
    let context = [context.as_slice()];
    let expanded = extracted.expand(&context, hkdf::HKDF_SHA256).expect("32 bytes can be had");
    expanded.fill(&mut *key).expect("it is as long as asked for");
    key
}

impl fmt::Debug for TenantKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TenantKeys({}, {:?}, …)", self.tenant, self.generations.keys())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use runtime::SimEntropy;

    use super::*;
    use crate::KeyId;

    fn part(byte: u8) -> Part {
        Part::new(KeyId::from_bytes([byte; 16]), Zeroizing::new([byte; SECRET_BYTES]))
    }

    fn tenant() -> AccountId {
        AccountId::new(42).expect("an account")
    }

    fn keys() -> TenantKeys {
        let mut keys = TenantKeys::new(tenant(), &part(9));
        keys.add(Generation(1), [&part(1), &part(2), &part(3)]);
        keys
    }

    /// What other implementations compute, too: by HKDF and HMAC of Python's standard library.
    #[test]
    fn derived_keys_are_those_of_the_rfcs() {
        let derived = derive(tenant(), [&part(1), &part(2), &part(3)]);
        assert_eq!(
            types::hex::encode(&*derived),
            "21c3899f8035b35ba2e4c4bf6692a5de973d2d880baa657e226d40f87a7379e3"
        );
        assert_eq!(
            types::hex::encode(&keys().partition(7, b"key")),
            "8d1a4726f288efc9052750ff2cfaaa36"
        );
    }

    #[test]
    fn only_the_own_order_key_opens_that_of_another_site() {
        let own = OrderKey::new(part(1));
        let other = OrderKey::new(part(2));
        let wrapped = own.wrap(&other, &SimEntropy::new(1));
        let opened = own.unwrap(&wrapped).expect("its own");
        assert_eq!(opened.partition(7, b"key"), other.partition(7, b"key"));
        assert_ne!(opened.partition(7, b"key"), own.partition(7, b"key"));
        assert!(other.unwrap(&wrapped).is_err());
    }

    #[test]
    fn every_part_and_the_tenant_count() {
        let first = derive(tenant(), [&part(1), &part(2), &part(3)]);
        let other = AccountId::new(43).expect("an account");
        for (tenant, parts) in [
            (tenant(), [&part(4), &part(2), &part(3)]),
            (tenant(), [&part(1), &part(4), &part(3)]),
            (tenant(), [&part(1), &part(2), &part(4)]),
            (tenant(), [&part(2), &part(1), &part(3)]),
            (other, [&part(1), &part(2), &part(3)]),
        ] {
            assert_ne!(*derive(tenant, parts), *first);
        }
    }

    #[test]
    fn a_rotation_leaves_what_was_sealed_readable() {
        let (entropy, mut keys) = (SimEntropy::new(1), keys());
        let (first, second) = (Generation(1), Generation(2));
        let old = keys.seal(first, &entropy, b"here", b"text").expect("sealed");
        assert!(keys.seal(second, &entropy, b"here", b"text").is_none());
        let place = keys.partition(7, b"key");
        keys.add(second, [&part(1), &part(5), &part(3)]);
        let new = keys.seal(second, &entropy, b"here", b"text").expect("sealed");
        assert_eq!((generation_of(&old), generation_of(&new)), (Ok(first), Ok(second)));
        for sealed in [&old, &new] {
            assert_eq!(keys.open(b"here", sealed).as_deref(), Ok(&b"text"[..]));
        }
        let mut without = TenantKeys::new(tenant(), &part(9));
        without.add(second, [&part(1), &part(5), &part(3)]);
        assert!(without.has(second) && !without.has(first));
        assert_eq!(without.open(b"here", &old), Err(OpenError::OtherKey));
        assert_eq!(without.partition(7, b"key"), place);
        assert_ne!(without.partition(8, b"key"), place);
    }

    #[test]
    fn golden_bytes_open() {
        let sealed =
            "0100000001000102030405060708090a0b719dc54f68dbc8a26e8e6472ada181cf98fe4b1fb78c";
        let bytes = types::hex::decode(sealed).expect("hex");
        assert_eq!(keys().open(b"place", &bytes).as_deref(), Ok(&b"golden"[..]));
    }

    proptest! {
        #[test]
        fn what_is_sealed_opens_at_its_place_alone(
            plain in prop::collection::vec(any::<u8>(), 0..200),
            place in prop::collection::vec(any::<u8>(), 0..20),
            seed: u64,
            at: prop::sample::Index,
        ) {
            let keys = keys();
            let entropy = SimEntropy::new(seed);
            let sealed = keys.seal(Generation(1), &entropy, &place, &plain);
            let mut sealed = sealed.expect("it is at hand");
            prop_assert_eq!(sealed.len(), plain.len() + HEADER_BYTES + 12 + 16);
            prop_assert_eq!(keys.open(&place, &sealed), Ok(plain));
            prop_assert!(keys.open(&[&place[..], b"x"].concat(), &sealed).is_err());
            let at = at.index(sealed.len());
            sealed[at] ^= 0x10;
            prop_assert!(keys.open(&place, &sealed).is_err());
        }

        #[test]
        fn any_bytes(bytes: Vec<u8>) {
            prop_assert!(keys().open(b"", &bytes).is_err());
        }
    }
}
