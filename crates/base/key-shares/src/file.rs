//! `keyring.shares.json`: the sealed keyring, and one holder's share of each kept epoch.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::num::NonZeroU64;

use keys::{KeyId, Keyring, Part};
use runtime::Entropy;
use serde::{Deserialize, Serialize};
use types::hex;
use zeroize::Zeroizing;

use crate::{Epoch, HeldShare, Holder, KeyBundle, sha256};

const VERSION: u32 = 1;

/// What one disk holds. Alone it opens nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShareFile {
    /// The cluster's id.
    pub cluster: String,
    /// The names of the keyring's keys.
    keys: Vec<KeyId>,
    epochs: Vec<KeptEpoch>,
    /// See [`FileContent::opened_from`]. The file remembers it, because a restore sets the cluster's record back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opened_from: Option<NonZeroU64>,
    /// The [`KeyBundle`], sealed under a key that was drawn for this file.
    sealed: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct KeptEpoch {
    epoch: Epoch,
    share: HeldShare,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outside: Option<OutsideShare>,
    /// The file's key, wrapped by the unlock key. Absent if this epoch does not open the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    file_key: Option<String>,
}

/// The share of an outside holder, as that holder has encrypted it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutsideShare {
    /// The id of its epoch.
    pub epoch: KeyId,
    /// Its holder.
    pub holder: Holder,
    /// The name of Vault's key, or the path of the unlock file.
    pub key: String,
    /// In the holder's own form.
    pub ciphertext: String,
}

/// What a [`ShareFile`] is to hold.
pub struct FileContent<'a> {
    /// The cluster's id.
    pub cluster: &'a str,
    /// The keyring and the epochs.
    pub bundle: &'a KeyBundle,
    /// The machine and the drive of the file. An epoch has at most one of them among its holders.
    pub holders: &'a [Holder],
    /// The encrypted shares of the machine's outside holder.
    pub outside: &'a [OutsideShare],
    /// Whether shares of other epochs stay. Other holders may need them until the newest epoch has reached all.
    pub keeps_other_shares: bool,
    /// Epochs with a lower number do not open this file, because a thief may know them. Their shares stay, for the file of a
    /// holder that is away.
    pub opened_from: u64,
}

/// A file that cannot be used. The message never quotes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is damaged, or of a newer program")]
pub struct DamagedFile;

/// The result of [`open`].
#[derive(Debug, Default)]
pub struct OpenedFiles {
    /// The bundles that the shares open, that of the newest epoch first.
    pub bundles: Vec<KeyBundle>,
    /// The holders whose shares do not have the hash of their epoch.
    pub damaged: BTreeSet<Holder>,
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    v: u32,
    sha256: String,
    file: T,
}

impl FileContent<'_> {
    /// The file that replaces `former`; `None` if it would hold no share.
    pub fn seal(&self, former: Option<&ShareFile>, entropy: &dyn Entropy) -> Option<ShareFile> {
        let file_key = Part::random(entropy);
        let wrap = |unlock_key: Part| hex::encode(&file_key.wrap(&unlock_key, entropy));
        let epochs = self.kept_epochs(former, wrap);
        let plain = Zeroizing::new(serde_json::to_vec(self.bundle).ok()?);
        let sealed = hex::encode(&file_key.seal(entropy, self.cluster.as_bytes(), &plain));
        let keys = self.bundle.keyring.ids().collect();
        (!epochs.is_empty()).then(|| ShareFile {
            cluster: self.cluster.to_owned(),
            keys,
            epochs,
            opened_from: NonZeroU64::new(self.opened_from),
            sealed,
        })
    }

    /// Whether `found` needs no new write.
    pub fn is_in(&self, found: Option<&ShareFile>) -> bool {
        let wanted = self.kept_epochs(found, |_| String::new());
        let Some(found) = found else { return wanted.is_empty() };
        let facts =
            |kept: &KeptEpoch| (kept.share.clone(), kept.outside.clone(), kept.file_key.is_some());
        found.cluster == self.cluster
            && found.opened_from >= NonZeroU64::new(self.opened_from)
            && self.bundle.keyring.ids().eq(found.keys.iter().copied())
            && wanted.iter().map(facts).eq(found.epochs.iter().map(facts))
    }

    fn kept_epochs(
        &self,
        former: Option<&ShareFile>,
        wrap: impl Fn(Part) -> String,
    ) -> Vec<KeptEpoch> {
        let former = former.filter(|former| former.cluster == self.cluster);
        let former = former.map_or(&[][..], |former| &former.epochs);
        let numbers = self.bundle.epochs.iter().map(|secrets| secrets.epoch().number);
        // A holder that has not fetched that epoch yet must still be able to open its file.
        let opened_from = numbers.filter(|number| *number == self.opened_from).max().unwrap_or(0);
        let mut epochs = Vec::new();
        for secrets in &self.bundle.epochs {
            let epoch = secrets.epoch().clone();
            let Some(share) = self.holders.iter().find_map(|it| secrets.share_of(*it)) else {
                continue;
            };
            // An outside holder that does not answer now must not lose its share by that.
            let known = former.iter().filter_map(|kept| kept.outside.as_ref());
            let outside = self.outside.iter().chain(known).find(|it| it.epoch == epoch.id).cloned();
            let file_key = secrets.unlock_key().filter(|_| epoch.number >= opened_from).map(&wrap);
            epochs.push(KeptEpoch { epoch, share, outside, file_key });
        }
        let is_known = |id| self.bundle.epochs.iter().any(|secrets| secrets.epoch().id == id);
        let others = former.iter().filter(|it| self.keeps_other_shares && !is_known(it.epoch.id));
        epochs.extend(others.map(|kept| KeptEpoch { file_key: None, ..kept.clone() }));
        epochs
    }
}

impl ShareFile {
    /// Reads the bytes of a file.
    ///
    /// # Errors
    /// [`DamagedFile`].
    pub fn parse(bytes: &[u8]) -> Result<Self, DamagedFile> {
        let stored: Stored<Self> = serde_json::from_slice(bytes).map_err(|_| DamagedFile)?;
        let is_whole = stored.v == VERSION && stored.sha256 == stored.file.checksum();
        if is_whole { Ok(stored.file) } else { Err(DamagedFile) }
    }

    /// The bytes of a file, which only its owner may read.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let stored = Stored { v: VERSION, sha256: self.checksum(), file: self };
        // Texts and numbers always have a JSON form.
        Zeroizing::new(serde_json::to_vec(&stored).unwrap_or_default())
    }

    /// The epochs of which it has a share.
    pub fn epochs(&self) -> impl Iterator<Item = &Epoch> {
        self.epochs.iter().map(|kept| &kept.epoch)
    }

    /// Whether the keyring in it has the keys of `keyring`.
    pub fn has_keys_of(&self, keyring: &Keyring) -> bool {
        keyring.ids().all(|id| self.keys.contains(&id))
    }

    /// Its shares.
    pub fn shares(&self) -> impl Iterator<Item = &HeldShare> {
        self.epochs.iter().map(|kept| &kept.share)
    }

    /// The encrypted shares of the outside holder.
    pub fn outside_shares(&self) -> impl Iterator<Item = &OutsideShare> {
        self.epochs.iter().filter_map(|kept| kept.outside.as_ref())
    }

    fn checksum(&self) -> String {
        sha256(&Zeroizing::new(serde_json::to_vec(self).unwrap_or_default()))
    }

    fn open(&self, shares: &[HeldShare]) -> Option<KeyBundle> {
        let file_key = self.epochs.iter().find_map(|kept| {
            let wrapped = hex::decode(kept.file_key.as_ref()?)?;
            Part::unwrap(&wrapped, &kept.epoch.combine(shares)?).ok()
        });
        let plain = file_key?.open(self.cluster.as_bytes(), &hex::decode(&self.sealed)?).ok()?;
        serde_json::from_slice(&plain).ok()
    }
}

/// Opens what the shares in `files` and the `further` ones can open.
pub fn open(files: &[ShareFile], further: &[HeldShare]) -> OpenedFiles {
    let own = files.iter().flat_map(ShareFile::shares);
    let shares: Vec<HeldShare> = own.chain(further).cloned().collect();
    let is_damaged = |share: &&HeldShare| {
        let mut epochs = files.iter().flat_map(ShareFile::epochs);
        epochs.any(|epoch| epoch.id == share.epoch && !epoch.has(share))
    };
    let damaged = shares.iter().filter(is_damaged).map(|share| share.holder).collect();
    let mut bundles: Vec<_> = files.iter().filter_map(|file| file.open(&shares)).collect();
    bundles.sort_by_key(|bundle| Reverse(bundle.epochs.iter().map(|it| it.epoch().number).max()));
    OpenedFiles { bundles, damaged }
}
