//! The keys that everything else hangs on, as a file has them:
//!
//! ```text
//! {"v": 1, "keys": [{"purpose": "cluster", "id": UUID, "key": 64 hexadecimal digits}, {"purpose": "control", …}]}
//! ```
//! The cluster's records say which of them are in use. New ones are in every machine's file before they are, and old ones for as long as they
//! may have to open something.
//!
//! A key that was drawn after a theft also has `thefts`, the number of thefts before it. A restore sets the records back and
//! not this file, so the file tells whether the keys in use are stolen ones.

use std::num::NonZeroU32;

use runtime::Entropy;
use serde::{Deserialize, Serialize};
use types::hex;
use zeroize::{Zeroize as _, Zeroizing};

use crate::OpenError;
use crate::part::{KeyId, Part, SECRET_BYTES, sealing_key};

const VERSION: u32 = 1;

/// What a key is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// It is the cluster's part of each tenant's key, and wraps the tenant's part on the cluster.
    Cluster,
    /// It wraps what the control plane has: the tenant's part there, and secrets of access keys.
    Control,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct Keyring {
    keys: Vec<RingKey>,
}

#[derive(Clone, Debug)]
struct RingKey {
    purpose: Purpose,
    part: Part,
    /// The number of thefts before it was drawn.
    thefts: u32,
}

/// Text that is no keyring. It says nothing of what stands there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// It is something else, or damaged.
    #[error("it is not the JSON that it should be")]
    Malformed,
    /// It is newer than this program.
    #[error("its version {0} is not known to this version of the program")]
    Version(u32),
    /// Something needs a key that is not in it.
    #[error("it lacks a key for each purpose")]
    Incomplete,
}

#[derive(Serialize, Deserialize)]
struct File {
    v: u32,
    keys: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    purpose: Purpose,
    id: KeyId,
    key: String,
    /// Format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    thefts: Option<NonZeroU32>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

impl Keyring {
    /// A new one, with a key for each purpose.
    pub fn random(entropy: &dyn Entropy) -> Self {
        Self { keys: Vec::new() }.with_new_keys(0, entropy)
    }

    /// Reads the text of a file.
    ///
    /// # Errors
    /// [`KeyringError`].
    pub fn parse(text: &str) -> Result<Self, KeyringError> {
        let file: File = serde_json::from_str(text).map_err(|_| KeyringError::Malformed)?;
        if file.v != VERSION {
            return Err(KeyringError::Version(file.v));
        }
        let part = |entry: &Entry| {
            let secret: [u8; SECRET_BYTES] =
                Zeroizing::new(hex::decode(&entry.key)?).as_slice().try_into().ok()?;
            Some(RingKey {
                purpose: entry.purpose,
                part: Part::new(entry.id, Zeroizing::new(secret)),
                thefts: entry.thefts.map_or(0, NonZeroU32::get),
            })
        };
        let keys: Option<Vec<_>> = file.keys.iter().map(part).collect();
        let keyring = Self { keys: keys.ok_or(KeyringError::Malformed)? };
        let has = |purpose| keyring.keys.iter().any(|key| key.purpose == purpose);
        let is_whole = has(Purpose::Cluster) && has(Purpose::Control);
        if is_whole { Ok(keyring) } else { Err(KeyringError::Incomplete) }
    }

    /// The text of a file, which only its owner may read.
    ///
    /// # Panics
    /// Never: texts and numbers are JSON.
    pub fn to_text(&self) -> Zeroizing<String> {
        let entry = |RingKey { purpose, part, thefts }: &RingKey| Entry {
            purpose: *purpose,
            id: part.id(),
            key: hex::encode(part.expose()),
            thefts: NonZeroU32::new(*thefts),
        };
        let file = File { v: VERSION, keys: self.keys.iter().map(entry).collect() };
        let text = serde_json::to_string_pretty(&file).expect("it is JSON");
        Zeroizing::new(text + "\n")
    }

    /// The key for this that was made last.
    ///
    /// # Panics
    /// Never: there is one for each purpose.
    pub fn newest(&self, purpose: Purpose) -> &Part {
        let of = self.keys.iter().rfind(|key| key.purpose == purpose);
        &of.expect("a keyring has a key for each purpose").part
    }

    /// The key of this name.
    pub fn find(&self, id: KeyId) -> Option<&Part> {
        self.keys.iter().map(|key| &key.part).find(|part| part.id() == id)
    }

    /// The names of all keys, the oldest first.
    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.keys.iter().map(|key| key.part.id())
    }

    /// Whether both keyrings have the key of this name, with the same secret. It does not take constant time.
    pub fn shares(&self, other: &Self, id: KeyId) -> bool {
        self.find(id)
            .zip(other.find(id))
            .is_some_and(|(ours, theirs)| ours.expose() == theirs.expose())
    }

    /// Opens a key that one of these has wrapped.
    ///
    /// # Errors
    /// When none of them did, or it was changed.
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<Part, OpenError> {
        let under = self.find(sealing_key(wrapped)?).ok_or(OpenError::OtherKey)?;
        Part::unwrap(wrapped, under)
    }

    /// Opens what one of these has sealed for `place`.
    ///
    /// # Errors
    /// When none of them did, or it was changed or moved.
    pub fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, OpenError> {
        let under = self.find(sealing_key(sealed)?).ok_or(OpenError::OtherKey)?;
        under.open(place, sealed)
    }

    /// The same with another new key for each purpose.
    #[must_use]
    pub fn renewed(&self, entropy: &dyn Entropy) -> Self {
        self.clone().with_new_keys(self.thefts(), entropy)
    }

    /// As [`Self::renewed`], and all present keys count as stolen.
    #[must_use]
    pub fn renewed_after_theft(&self, entropy: &dyn Entropy) -> Self {
        self.clone().with_new_keys(self.thefts().saturating_add(1), entropy)
    }

    /// Whether it has this key, and one that was drawn after the theft of this key.
    pub fn knows_as_stolen(&self, id: KeyId) -> bool {
        let key = self.keys.iter().find(|key| key.part.id() == id);
        key.is_some_and(|key| key.thefts < self.thefts())
    }

    fn thefts(&self) -> u32 {
        self.keys.iter().map(|key| key.thefts).max().unwrap_or(0)
    }

    fn with_new_keys(mut self, thefts: u32, entropy: &dyn Entropy) -> Self {
        for purpose in [Purpose::Cluster, Purpose::Control] {
            self.keys.push(RingKey { purpose, part: Part::random(entropy), thefts });
        }
        self
    }

    /// The same with the keys of `other` that it lacks. They count as older than its own.
    #[must_use]
    pub fn with_keys_of(&self, other: &Self) -> Self {
        let lacking = other.keys.iter().filter(|key| self.find(key.part.id()).is_none());
        Self { keys: lacking.chain(&self.keys).cloned().collect() }
    }

    /// The same without these keys.
    #[must_use]
    pub fn without(&self, ids: &[KeyId]) -> Self {
        let mut keys = self.keys.clone();
        keys.retain(|key| !ids.contains(&key.part.id()));
        Self { keys }
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;

    use super::*;

    #[test]
    fn a_keyring_comes_back_from_its_text() {
        let entropy = SimEntropy::new(1);
        let keyring = Keyring::random(&entropy);
        let renewed = keyring.renewed(&entropy);
        let read = Keyring::parse(&renewed.to_text()).expect("it is one");
        for purpose in [Purpose::Cluster, Purpose::Control] {
            assert_eq!(read.newest(purpose).expose(), renewed.newest(purpose).expose());
            let old = keyring.newest(purpose);
            assert_ne!(read.newest(purpose).id(), old.id());
            assert_eq!(read.find(old.id()).map(Part::expose), Some(old.expose()));
            assert!(read.without(&[old.id()]).find(old.id()).is_none());
        }
    }

    #[test]
    fn the_file_remembers_which_keys_were_stolen() {
        let entropy = SimEntropy::new(1);
        let stolen = Keyring::random(&entropy).renewed(&entropy);
        assert!(!stolen.to_text().contains("thefts"), "release 0.4 writes the same text");
        let later = stolen.renewed_after_theft(&entropy).renewed(&entropy);
        for keyring in [&later, &stolen.with_keys_of(&later)] {
            let read = Keyring::parse(&keyring.to_text()).expect("it is one");
            for id in later.ids() {
                assert_eq!(read.knows_as_stolen(id), stolen.find(id).is_some());
            }
        }
    }

    #[test]
    fn what_is_none_is_refused_in_silence() {
        let text = Keyring::random(&SimEntropy::new(1)).to_text();
        let parse = |text: &str| Keyring::parse(text).err();
        assert_eq!(parse(""), Some(KeyringError::Malformed));
        assert_eq!(parse(&text.replace("\"v\": 1", "\"v\": 2")), Some(KeyringError::Version(2)));
        assert_eq!(parse(&text.replace("control", "cluster")), Some(KeyringError::Incomplete));
        assert_eq!(
            parse(&text.replacen("\"key\": \"", "\"key\": \"0", 1)),
            Some(KeyringError::Malformed)
        );
    }
}
