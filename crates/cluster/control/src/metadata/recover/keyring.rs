//! Finds the keyring that opens a backup.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use host::keyring::{SHARES, keyrings_on, open_at_rest, read_saved, recorded_root_keys};
use host::places::META_INSIDE;
use host::records::{ClusterRecord, commit_alone};
use keys::Keyring;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv, control};
use runtime::Runtime;
use runtime::disk::Disk;
use tenancy::{Keychain, Secret};
use types::{BatchId, SessionId};

use super::backup::BackupFile;
use crate::metadata::error::MetadataError;

/// Where the operator says that the keyring is.
#[derive(Clone, Debug, Default)]
pub struct KeyringSources {
    /// A copy that `key save` wrote.
    pub saved: Option<PathBuf>,
    /// The file that the server is given with `--keyring`.
    pub own: Option<PathBuf>,
}

/// The keyrings that may open a backup, each with its file.
pub struct Keyrings {
    found: Vec<(PathBuf, Keyring)>,
}

/// The keyring of a backup.
pub(super) struct BackupKeyring {
    /// The file that it was read from.
    pub(super) file: PathBuf,
    pub(super) keyring: Keyring,
    keychain: Keychain,
}

impl BackupKeyring {
    /// The text of `credentials.json`, if the cluster's record has it.
    pub(super) fn root_keys(&self, record: &ClusterRecord) -> Option<Secret> {
        recorded_root_keys(record, &self.keychain)
    }
}

impl Keyrings {
    /// Reads the file that the operator has named. If there is none, it takes what servers have left on the `drives`: keyrings,
    /// or two shares.
    ///
    /// # Errors
    /// When a named file is missing or no keyring.
    pub fn read(
        disk: &dyn Disk,
        sources: &KeyringSources,
        drives: &[PathBuf],
    ) -> anyhow::Result<Self> {
        if let Some(file) = sources.saved.as_ref().or(sources.own.as_ref()) {
            let keyring = read_saved(disk, file).with_context(|| {
                format!("{} is no usable keyring. Nothing was changed", file.display())
            })?;
            return Ok(Self { found: vec![(file.clone(), keyring)] });
        }
        let mut files: Vec<_> = drives.iter().flat_map(|drive| keyrings_on(disk, drive)).collect();
        // One that was put aside serves only if no current one does: it lacks the newer keys.
        files.sort_by_key(|file| file.to_string_lossy().contains("put-aside"));
        let usable = |file: PathBuf| read_saved(disk, &file).ok().map(|keyring| (file, keyring));
        let dirs: Vec<_> = drives.iter().map(|drive| drive.join(META_INSIDE)).collect();
        let of_shares =
            open_at_rest(disk, &dirs).into_iter().map(|keyring| (PathBuf::from(SHARES), keyring));
        Ok(Self { found: of_shares.chain(files.into_iter().filter_map(usable)).collect() })
    }

    /// The likeliest one, to decrypt a backup with.
    pub fn first(&self) -> Option<&Keyring> {
        self.found.first().map(|(_, keyring)| keyring)
    }

    /// The first keyring that opens all of `backup`; `None` if its cluster never had one.
    pub(super) async fn of(
        self,
        backup: &BackupFile<'_>,
        runtime: &Runtime,
    ) -> Result<Option<BackupKeyring>, MetadataError> {
        let Some(record) = backup.records(control::KEYRING)?.pop() else { return Ok(None) };
        // The keychain judges, as at a start. It reads this one record, and writes nothing.
        let kv: Arc<dyn Kv> = Memory::new();
        let mut batch = Batch::default();
        batch.put(record.key, record.value);
        commit_alone(kv.clone(), runtime.clone(), batch).await?;
        let writer: BatchIds = Arc::new(|| BatchId { session: SessionId::new(0), sequence: 0 });
        let keychain = Keychain::new(kv, runtime.clone(), writer);

        let mut tried = Vec::new();
        for (file, keyring) in self.found {
            if keychain.wants(&keyring).await? && keychain.adopt(keyring.clone()).await? {
                return Ok(Some(BackupKeyring { file, keyring, keychain }));
            }
            tried.push(file.display().to_string());
        }
        if tried.is_empty() {
            return Err(MetadataError::NoKeyring);
        }
        let needed: Vec<_> =
            keychain.needed_keys().await?.iter().map(ToString::to_string).collect();
        Err(MetadataError::WrongKeyring { files: tried.join(", "), keys: needed.join(", ") })
    }
}
