//! Splits an unlock key into shares, and combines two of them again.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use keys::{KeyId, Part};
use rand_core::{TryCryptoRng, TryRng};
use runtime::Entropy;
use serde::{Deserialize, Serialize};
use vsss_rs::Gf256;
use zeroize::Zeroizing;

use crate::secret_text::SecretBytes;
use crate::{Holder, sha256};

/// Any two shares of one epoch open the keyring.
pub const SHARES_NEEDED: usize = 2;
/// The field GF(256) has no further points.
pub const HOLDERS_MAX: usize = 255;

/// The public facts of an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// Rises with each epoch of a cluster. After a restore two epochs may have the same.
    pub number: u64,
    /// The name of its unlock key.
    pub id: KeyId,
    /// The SHA-256 of each holder's share, so that a damaged share is named instead of giving a wrong key.
    pub holders: BTreeMap<Holder, String>,
}

/// One share, and where it belongs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldShare {
    /// The id of its epoch.
    pub epoch: KeyId,
    /// Its holder.
    pub holder: Holder,
    share: SecretBytes,
}

/// An epoch with its key and all its shares. Any machine that has this can replace any share.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EpochSecrets {
    epoch: Epoch,
    key: SecretBytes,
    shares: BTreeMap<Holder, SecretBytes>,
}

/// The number of holders does not fit the scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("shares need {SHARES_NEEDED} to {HOLDERS_MAX} holders, and there are {0}")]
pub struct SplitError(usize);

impl HeldShare {
    /// The share that an outside holder has decrypted.
    pub fn new(epoch: KeyId, holder: Holder, bytes: &[u8]) -> Self {
        Self { epoch, holder, share: SecretBytes::new(bytes.to_vec()) }
    }

    /// The share itself, for an outside holder to encrypt.
    pub fn expose(&self) -> &[u8] {
        &self.share.0
    }
}

impl Epoch {
    /// Whether `share` is an undamaged share of this epoch.
    pub fn has(&self, share: &HeldShare) -> bool {
        share.epoch == self.id && self.holders.get(&share.holder) == Some(&sha256(share.expose()))
    }

    /// The unlock key, if `shares` has undamaged shares of two holders.
    pub(crate) fn combine(&self, shares: &[HeldShare]) -> Option<Part> {
        let good = shares.iter().filter(|share| self.has(share));
        let by_holder: BTreeMap<_, _> = good.map(|share| (share.holder, share.expose())).collect();
        let enough = by_holder.into_values().take(SHARES_NEEDED).map(<[u8]>::to_vec);
        let enough = Zeroizing::new(Vec::from_iter(enough));
        if enough.len() < SHARES_NEEDED {
            return None;
        }
        let secret = Zeroizing::new(Gf256::combine_bytes(&*enough).ok()?);
        self.key_from(&secret)
    }

    fn key_from(&self, secret: &[u8]) -> Option<Part> {
        Some(Part::new(self.id, Zeroizing::new(secret.try_into().ok()?)))
    }
}

impl EpochSecrets {
    /// Draws an unlock key, and splits it among `holders`.
    ///
    /// # Errors
    /// [`SplitError`].
    pub fn new(
        number: u64,
        holders: &BTreeSet<Holder>,
        entropy: &dyn Entropy,
    ) -> Result<Self, SplitError> {
        let key = Part::random(entropy);
        let shares =
            Gf256::split_bytes(SHARES_NEEDED, holders.len(), key.expose(), Random(entropy));
        let shares = shares.map_err(|_| SplitError(holders.len()))?;
        let shares = shares.into_iter().map(SecretBytes::new);
        let shares: BTreeMap<_, _> = holders.iter().copied().zip(shares).collect();
        let hashes = shares.iter().map(|(holder, share)| (*holder, sha256(&share.0)));
        let epoch = Epoch { number, id: key.id(), holders: hashes.collect() };
        Ok(Self { epoch, key: SecretBytes::new(key.expose().to_vec()), shares })
    }

    /// Its public facts.
    pub fn epoch(&self) -> &Epoch {
        &self.epoch
    }

    /// The share of `holder`, if that is one of this epoch.
    pub fn share_of(&self, holder: Holder) -> Option<HeldShare> {
        let share = self.shares.get(&holder)?.clone();
        Some(HeldShare { epoch: self.epoch.id, holder, share })
    }

    /// Whether each share has its hash, and the shares give the key.
    pub(crate) fn is_consistent(&self) -> bool {
        let holders = self.epoch.holders.keys();
        let shares: Vec<_> = holders.filter_map(|holder| self.share_of(*holder)).collect();
        let good = shares.iter().filter(|share| self.epoch.has(share)).count();
        let key = self.epoch.combine(&shares);
        good == self.epoch.holders.len() && key.is_some_and(|key| key.expose() == &**self.key.0)
    }

    pub(crate) fn unlock_key(&self) -> Option<Part> {
        self.epoch.key_from(&self.key.0)
    }
}

/// The process's entropy, as the library takes it.
struct Random<'a>(&'a dyn Entropy);

impl TryRng for Random<'_> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        Ok(u32::from_le_bytes(bytes))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        Ok(u64::from_le_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill(bytes);
        Ok(())
    }
}

impl TryCryptoRng for Random<'_> {}
