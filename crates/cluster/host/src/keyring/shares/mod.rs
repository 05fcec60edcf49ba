//! Keeps the keyring on no disk in plain: each holder has one share, and any two open it (crate `key-shares`).
//!
//! The holders change with the machines and drives (`holders.rs`). A change takes three steps, each of which any machine
//! can continue after a crash:
//!
//! 1. The leader draws a new epoch, and names it in the record as the *target* (`leader.rs`, `record.rs`).
//! 2. Each holder fetches the epoch from a peer, and adds its share to those that it has (`follower.rs`).
//! 3. Once **every** holder has it, the leader marks the target as *settled*. Only then does a machine erase its older
//!    shares, and any keyring in plain.
//!
//! So any two holders always have an epoch in common, also if one of them was off all the time. Once only disabled
//! machines lack the target, the others keep their older shares for those, but seal the keyring under the target alone.
//! The secrets of an epoch are never in a record: a thief who has an old keyring must learn nothing from a later replica.
//!
//! `places.rs` writes the files, `outside.rs` has the unlock file, and `at_rest.rs` serves commands on a stopped machine.
//! Not here: the wait of a locked start ([`crate::unlock`]).

mod at_rest;
mod follower;
mod holders;
mod leader;
mod outside;
mod places;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use bucket_keys::KeyService;
use key_shares::{EpochSecrets, HeldShare, Holder, KeyBundle, OutsideShare, ShareFile};
use keys::{KeyId, Keyring, Part};
use membership::nodes::KeyCustody;
use parking_lot::Mutex;
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use types::hex;

pub use at_rest::{FoundShares, open_at_rest};
pub use holders::{HolderPlan, HolderShortage};
pub(super) use leader::ShareLeader;
pub use leader::{AllHoldings, SharesError, SharesProgress};
pub use outside::UnlockFile;
pub use places::SHARES;
pub(super) use places::{HomePlace, SharePlaces};
pub use record::{SavedCopy, SharesRecord};

use crate::holders::CopyHolders;

/// A holder that stays away keeps epochs from settling, and each further change adds one.
const EPOCHS_MAX: usize = 16;
const JOINER_PLACE: &[u8] = b"join/credentials.json";

/// This machine's part in the shares. It exists from the beginning of a start, before the keyring does.
pub struct MachineShares {
    custody: KeyCustody,
    outside: Option<Arc<dyn KeyService>>,
    runtime: Runtime,
    state: Mutex<ShareState>,
}

#[derive(Default)]
struct ShareState {
    /// The one that this process uses.
    keyring: Option<Arc<Keyring>>,
    /// The keyring's key that is in use, which seals the machine's other secrets.
    sealing_key: Option<Part>,
    /// The epochs that are kept, the oldest first.
    epochs: Vec<EpochSecrets>,
    /// The files as they were last read or written. Peers get their shares.
    found: Vec<ShareFile>,
    /// The encrypted shares that the outside holder has decrypted lately.
    outside_shares: Vec<OutsideShare>,
    outside_fault: Option<String>,
    /// Set when this machine writes no secret in plain.
    is_sealed: bool,
    /// See [`SharesRecord::opened_from`]. It never falls, also if the record does after a restore.
    opened_from: u64,
    /// Set when `epochs` has nothing but a target that has reached all holders.
    is_settled: bool,
}

/// What a peer asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyRequest {
    /// The shares of this machine, to combine with its own.
    Shares,
    /// The keyring and the epochs, because it has no share, or an old one.
    Bundle,
}

/// The answer to a [`KeyRequest`]. It is secret.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct KeyReply {
    /// For [`KeyRequest::Shares`].
    pub shares: Vec<HeldShare>,
    /// For [`KeyRequest::Bundle`], unless the machine is locked.
    pub bundle: Option<KeyBundle>,
}

/// The shares that a machine has on its disks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareHoldings {
    /// For each epoch and holder, the places that have its share and the current keyring.
    pub epochs: BTreeMap<KeyId, BTreeMap<Holder, CopyHolders>>,
    /// Set when all its open drives are current.
    pub is_complete: bool,
    /// Set when it writes no secret in plain.
    pub is_sealed: bool,
    /// Set while a drive of it has the keyring in plain.
    pub has_plain: bool,
    /// Its drives, and the machine itself, as far as this process has seen them without the keyring in plain.
    pub erased: BTreeSet<Holder>,
    /// A file or directory on its drives that may hold keys in plain, and that the server must not erase.
    pub leftover: Option<PathBuf>,
    /// A disk that has two shares, because several drives, or a drive and the unlock file, lie on it.
    pub shared_disk: Option<String>,
}

impl MachineShares {
    /// With `has_own_file`, the operator has named the keyring's file.
    pub fn new(
        has_own_file: bool,
        outside: Option<Arc<dyn KeyService>>,
        runtime: Runtime,
    ) -> Arc<Self> {
        let custody = match (has_own_file, &outside) {
            (true, _) => KeyCustody::OwnFile,
            (false, Some(_)) => KeyCustody::OutsideHolder,
            (false, None) => KeyCustody::Drives,
        };
        Arc::new(Self { custody, outside, runtime, state: Mutex::default() })
    }

    /// Where the settings put the keyring.
    pub fn custody(&self) -> KeyCustody {
        self.custody
    }

    /// Whether this machine writes no secret in plain.
    pub fn is_sealed(&self) -> bool {
        self.state.lock().is_sealed
    }

    /// Why the outside holder has failed its last test.
    pub fn outside_fault(&self) -> Option<String> {
        self.state.lock().outside_fault.clone()
    }

    /// The key for the machine's other secrets, while they must be sealed.
    pub(crate) fn sealing_key(&self) -> Option<Part> {
        let state = self.state.lock();
        state.sealing_key.clone().filter(|_| state.is_sealed)
    }

    /// Seals the file of access keys for a machine that joins; `None` if that may store it in plain.
    pub(crate) fn seal_for_joiner(&self, text: &str) -> Option<String> {
        let sealed =
            self.sealing_key()?.seal(&*self.runtime.entropy, JOINER_PLACE, text.as_bytes());
        Some(hex::encode(&sealed))
    }

    /// Reverses [`Self::seal_for_joiner`].
    pub(crate) fn open_as_joiner(
        keyring: &Keyring,
        sealed: &str,
    ) -> Option<zeroize::Zeroizing<String>> {
        let opened = keyring.open(JOINER_PLACE, &hex::decode(sealed)?).ok()?;
        Some(std::str::from_utf8(&opened).ok()?.to_owned().into())
    }

    pub(crate) fn reply_to(&self, request: KeyRequest) -> KeyReply {
        let state = self.state.lock();
        match request {
            KeyRequest::Shares => {
                let shares = state.found.iter().flat_map(ShareFile::shares).cloned();
                KeyReply { shares: shares.collect(), bundle: None }
            }
            KeyRequest::Bundle => {
                let bundle = state.keyring.as_deref().map(|keyring| state.bundle(keyring));
                KeyReply { shares: Vec::new(), bundle }
            }
        }
    }

    /// Takes note of the files on the disks, whose shares peers may ask for.
    pub(crate) fn set_found(&self, files: Vec<ShareFile>) {
        let mut state = self.state.lock();
        let remembered = files.iter().filter_map(|file| file.opened_from).max();
        state.opened_from = state.opened_from.max(remembered.map_or(0, u64::from));
        state.found = files;
    }

    /// The highest number of an epoch that this machine has a share or the secrets of.
    pub(crate) fn highest_epoch(&self) -> u64 {
        let state = self.state.lock();
        let known = state.epochs.iter().map(EpochSecrets::epoch);
        let found = state.found.iter().flat_map(ShareFile::epochs);
        known.chain(found).map(|epoch| epoch.number).max().unwrap_or(0)
    }

    /// Ends the start's search for the keyring. `sealing_key` is set if this machine must write no secret in plain.
    pub(crate) fn unlock(&self, bundle: KeyBundle, sealing_key: Option<Part>) {
        let mut state = self.state.lock();
        state.keyring = Some(Arc::new(bundle.keyring));
        state.is_sealed = sealing_key.is_some();
        state.sealing_key = sealing_key;
        state.learn(bundle.epochs);
    }

    /// Takes note of the epochs that `record` has retired, and returns whether that is news.
    pub(crate) fn retire_epochs(&self, record: &SharesRecord) -> bool {
        let mut state = self.state.lock();
        let is_news = record.opened_from > state.opened_from;
        state.opened_from = state.opened_from.max(record.opened_from);
        is_news
    }

    pub(super) fn keyring(&self) -> Option<Arc<Keyring>> {
        self.state.lock().keyring.clone()
    }

    pub(super) fn set_keyring(&self, keyring: Arc<Keyring>) {
        self.state.lock().keyring = Some(keyring);
    }

    pub(super) fn unseal(&self) {
        self.state.lock().is_sealed = false;
    }

    fn knows(&self, epoch: KeyId) -> bool {
        self.state.lock().epochs.iter().any(|secrets| secrets.epoch().id == epoch)
    }

    /// Whether a removed drive may lose its share: an epoch without it has reached all holders.
    pub(super) fn has_settled_with(&self, is_member: impl Fn(Holder) -> bool) -> bool {
        let state = self.state.lock();
        let mut holders = state.epochs.iter().flat_map(|secrets| secrets.epoch().holders.keys());
        state.is_sealed && state.is_settled && holders.all(|holder| is_member(*holder))
    }
}

impl ShareState {
    fn bundle(&self, keyring: &Keyring) -> KeyBundle {
        KeyBundle { keyring: keyring.clone(), epochs: self.epochs.clone() }
    }

    fn learn(&mut self, epochs: impl IntoIterator<Item = EpochSecrets>) {
        for secrets in epochs {
            if self.epochs.iter().all(|known| known.epoch().id != secrets.epoch().id) {
                self.epochs.push(secrets);
                self.is_settled = false;
            }
        }
        self.epochs.sort_by_key(|secrets| secrets.epoch().number);
        // The oldest is the one that the absent holder has. Without that of `opened_from`, it would open the files again.
        while self.epochs.len() > EPOCHS_MAX {
            let keeps_second = self.epochs[1].epoch().number == self.opened_from;
            self.epochs.remove(if keeps_second { 2 } else { 1 });
        }
    }
}
