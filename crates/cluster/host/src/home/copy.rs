//! The format of `machine.copy.json`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use keys::{Keyring, Part, sealing_key};
use runtime::Entropy;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;
use types::{NodeId, hex};
use zeroize::{Zeroize as _, Zeroizing};

use super::names::{self, COPY};
use crate::small_file::{read_text, write_mounted};

const VERSION: u32 = 1;

/// Texts by file name.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct FileSet(pub(super) BTreeMap<String, String>);

impl Drop for FileSet {
    fn drop(&mut self) {
        self.0.values_mut().for_each(|text| text.zeroize());
    }
}

/// The machine that a copy belongs to. A drive that moves to another machine must not bring its identity along.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyOwner {
    pub(crate) cluster: String,
    /// `None` with `dev`, where each drive is a node.
    pub(crate) node: Option<NodeId>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct MachineCopy {
    pub(super) owner: CopyOwner,
    pub(super) generation: u64,
    /// Set when `files` were also written as files of the same directory.
    pub(super) is_home: bool,
    pub(super) files: FileSet,
    pub(super) sealed: Option<SealedFiles>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SealedFiles {
    /// Where the keyring was.
    pub(super) keyring: PathBuf,
    bytes: String,
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    v: u32,
    checksum: String,
    copy: T,
}

impl MachineCopy {
    /// The copy in `dir`, if there is one.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = dir.join(COPY);
        let Some(text) = read_text(disk, &path)? else { return Ok(None) };
        let damaged = || format!("{} is damaged, or of a newer program", path.display());
        // The parser's message could quote a secret.
        let stored = serde_json::from_str::<Stored<Self>>(&text).ok();
        let Stored { v, checksum, copy } = stored.with_context(damaged)?;
        let is_inside = copy.files.0.keys().all(|name| names::is_inside(name));
        ensure!(v == VERSION && checksum == copy.checksum()? && is_inside, damaged());
        Ok(Some(copy))
    }

    pub(super) fn write(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        is_mounted: &dyn Fn() -> bool,
    ) -> anyhow::Result<()> {
        let stored = Stored { v: VERSION, checksum: self.checksum()?, copy: self };
        let bytes = Zeroizing::new(serde_json::to_vec(&stored)?);
        Ok(write_mounted(disk, &dir.join(COPY), &bytes, is_mounted)?)
    }

    /// Moves the secrets from `files` to `sealed`. `keyring` is the file that has `key`.
    pub(super) fn seal(
        &mut self,
        key: &Part,
        keyring: &Path,
        entropy: &dyn Entropy,
    ) -> anyhow::Result<()> {
        let all = std::mem::take(&mut self.files.0).into_iter();
        let (secret, public) = all.partition(|(name, _)| names::is_secret(name));
        let plain = Zeroizing::new(serde_json::to_vec(&FileSet(secret))?);
        let bytes = hex::encode(&key.seal(entropy, self.seal_place().as_bytes(), &plain));
        let keyring = std::path::absolute(keyring)?.display().to_string().into();
        (self.files.0, self.sealed) = (public, Some(SealedFiles { keyring, bytes }));
        Ok(())
    }

    /// The sealed files, and the key of `keyring` that opens them.
    pub(super) fn unseal(&self, keyring: &Keyring) -> Option<(FileSet, Part)> {
        let bytes = hex::decode(&self.sealed.as_ref()?.bytes)?;
        let key = keyring.find(sealing_key(&bytes).ok()?)?;
        let plain = key.open(self.seal_place().as_bytes(), &bytes).ok()?;
        Some((serde_json::from_slice(&plain).ok()?, key.clone()))
    }

    fn seal_place(&self) -> String {
        let node = self.owner.node.map(|node| node.to_string()).unwrap_or_default();
        format!("machine/{}/{node}", self.owner.cluster)
    }

    fn checksum(&self) -> serde_json::Result<String> {
        Ok(format!("{:016x}", XxHash3_64::oneshot(&Zeroizing::new(serde_json::to_vec(self)?))))
    }
}
