//! `/keyring-shares` and `/keyring-copy`: whether the keyring is split, among whom, and whether the operator has saved it.

use std::collections::BTreeSet;

use key_shares::{Epoch, Holder};
use keys::KeyId;
use kv::control::{self, FORMAT_VERSION, KEYRING_COPY, KEYRING_SHARES};
use kv::{Batch, Kv, KvError};
use membership::Records;
use serde::{Deserialize, Serialize};
use tenancy::Keychain;
use types::{Revision, UnixMillis};

/// `/keyring-shares`. Format 5. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharesRecord {
    v: u32,
    /// Whether the operator wants shares.
    pub is_on: bool,
    /// Rises with each epoch, and when the epochs end. A machine with a higher epoch has met restored records.
    pub number: u64,
    /// The epoch that the holders are to have.
    pub target: Option<TargetEpoch>,
    /// Set once every holder has the target. Older shares, and without a target all shares, may then be erased.
    pub is_settled: bool,
    /// The newest epoch that has reached all holders but those of disabled machines. Older ones open no newer file.
    #[serde(default)]
    pub opened_from: u64,
    /// Set from the first settled epoch on: no machine writes the keyring in plain.
    pub is_sealed: bool,
    /// The drives and machines that had the keyring in plain when that happened, and have not confirmed its erasure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unerased: Option<UnerasedPlaces>,
    #[serde(skip)]
    revision: Option<Revision>,
}

/// Where the keyring may still lie in plain. A drive that leaves stays here, until a rotation makes its copy stale.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnerasedPlaces {
    /// The drives, and the machines for their metadata directories.
    pub places: BTreeSet<Holder>,
    /// The key that was in use then.
    pub(super) key: Option<KeyId>,
}

/// The newest epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetEpoch {
    /// Its holders.
    pub epoch: Epoch,
    /// See [`super::HolderPlan`].
    pub(super) basis: String,
}

/// `/keyring-copy`: the keys in the operator's verified copy of the keyring.
#[derive(Serialize, Deserialize)]
pub struct SavedCopy {
    v: u32,
    keys: Vec<KeyId>,
    saved_at_ms: UnixMillis,
}

impl SharesRecord {
    /// The record; without one, that of a cluster which has never had shares.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv) -> Result<Self, KvError> {
        let found = control::read::<Self>(kv, &KEYRING_SHARES.key(&[])?).await?;
        let absent = Self {
            v: FORMAT_VERSION,
            is_on: false,
            number: 0,
            target: None,
            is_settled: true,
            opened_from: 0,
            is_sealed: false,
            unerased: None,
            revision: None,
        };
        Ok(found.map_or(absent, |(record, revision)| Self { revision: Some(revision), ..record }))
    }

    /// Whether an operator or the cluster has ever decided about shares.
    pub fn is_stored(&self) -> bool {
        self.revision.is_some()
    }

    /// The record in which the machines write the keyring in plain again, and then erase their shares.
    pub(super) fn without_epochs(&self) -> Self {
        let number = self.number + 1;
        Self {
            number,
            target: None,
            is_settled: true,
            is_sealed: false,
            unerased: None,
            ..self.clone()
        }
    }

    /// The record that replaces a restored one, on a machine that has the epoch `highest`. The leader then draws a new epoch.
    pub(super) fn after_restore(&self, highest: u64) -> Self {
        Self {
            is_on: true,
            number: highest,
            target: None,
            is_settled: false,
            is_sealed: true,
            ..self.clone()
        }
    }

    /// Replaces the record that was read, and returns whether it was still current.
    pub(super) async fn commit(&self, records: &Records) -> Result<bool, KvError> {
        let mut batch = Batch::default();
        control::put(&mut batch, KEYRING_SHARES.key(&[])?, self.revision, self)?;
        records.commit(batch).await
    }
}

impl SavedCopy {
    /// Adds the record of a copy with these `keys` to `batch`.
    ///
    /// # Errors
    /// None that keys can cause.
    pub fn record(batch: &mut Batch, keys: Vec<KeyId>, now: UnixMillis) -> Result<(), KvError> {
        let record = Self { v: FORMAT_VERSION, keys, saved_at_ms: now };
        batch.put(KEYRING_COPY.key(&[])?, control::encode(&record)?);
        Ok(())
    }

    /// Whether the recorded copy opens all data, now and after a rotation in progress; `None` if none is recorded.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn is_current(kv: &dyn Kv, keychain: &Keychain) -> Result<Option<bool>, KvError> {
        let key = KEYRING_COPY.key(&[])?;
        let (copy, needed) =
            tokio::try_join!(control::read::<Self>(kv, &key), keychain.needed_keys())?;
        Ok(copy.map(|(copy, _)| needed.iter().all(|id| copy.keys.contains(id))))
    }
}
