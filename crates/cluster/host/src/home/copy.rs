//! The format of `machine.copy.json`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use keys::{KeyId, Keyring, Part, sealing_key};
use runtime::Entropy;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;
use types::{NodeId, hex};
use zeroize::{Zeroize as _, Zeroizing};

use super::names::{self, CERTIFICATE, COPY};
use crate::small_file::{read_text, replace_secret, write_mounted};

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
    /// Set when shares hold the keyring. The node's key is then not sealed, because the start needs it to ask for them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) by_shares: bool,
}

/// A key that seals the secrets in the copies.
#[derive(Clone)]
pub(crate) struct CopyKey {
    pub(crate) key: Part,
    pub(crate) source: KeyringSource,
}

/// Where a start gets the keyring that opens the copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyringSource {
    /// From the file of `--keyring`, which protects only the drives.
    OwnFile,
    /// From shares, which protect every disk of the machine.
    Shares,
}

impl CopyKey {
    pub(crate) fn id(&self) -> (KeyId, KeyringSource) {
        (self.key.id(), self.source)
    }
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
        let is_plain = |former: Self| former.sealed.is_none();
        let former = self.sealed.as_ref().and_then(|_| Self::read(disk, dir).ok().flatten());
        let write = if former.is_some_and(is_plain) { replace_secret } else { write_mounted };
        Ok(write(disk, &dir.join(COPY), &bytes, is_mounted)?)
    }

    /// Moves the secrets from `files` to `sealed`. `keyring` is the file that has `key`.
    pub(super) fn seal(
        &mut self,
        CopyKey { key, source }: &CopyKey,
        keyring: &Path,
        entropy: &dyn Entropy,
    ) -> anyhow::Result<()> {
        let all = std::mem::take(&mut self.files.0).into_iter();
        let by_shares = *source == KeyringSource::Shares;
        let is_sealed = |name: &str| names::is_secret(name) && !(by_shares && name == CERTIFICATE);
        let (secret, public) = all.partition(|(name, _)| is_sealed(name));
        let plain = Zeroizing::new(serde_json::to_vec(&FileSet(secret))?);
        let bytes = hex::encode(&key.seal(entropy, self.seal_place().as_bytes(), &plain));
        let keyring = std::path::absolute(keyring)?.display().to_string().into();
        (self.files.0, self.sealed) = (public, Some(SealedFiles { keyring, bytes, by_shares }));
        Ok(())
    }

    /// The sealed files, and the key of `keyring` that opens them.
    pub(super) fn unseal(&self, keyring: &Keyring) -> Option<(FileSet, CopyKey)> {
        let sealed = self.sealed.as_ref()?;
        let source = if sealed.by_shares { KeyringSource::Shares } else { KeyringSource::OwnFile };
        let bytes = hex::decode(&sealed.bytes)?;
        let key = keyring.find(sealing_key(&bytes).ok()?)?;
        let plain = key.open(self.seal_place().as_bytes(), &bytes).ok()?;
        Some((serde_json::from_slice(&plain).ok()?, CopyKey { key: key.clone(), source }))
    }

    pub(super) fn is_sealed_by_shares(&self) -> bool {
        self.sealed.as_ref().is_some_and(|sealed| sealed.by_shares)
    }

    fn seal_place(&self) -> String {
        let node = self.owner.node.map(|node| node.to_string()).unwrap_or_default();
        format!("machine/{}/{node}", self.owner.cluster)
    }

    fn checksum(&self) -> serde_json::Result<String> {
        Ok(format!("{:016x}", XxHash3_64::oneshot(&Zeroizing::new(serde_json::to_vec(self)?))))
    }
}
