//! Reads the share files of a machine whose server has not opened them.

use std::path::PathBuf;

use key_shares::{Holder, ShareFile};
use keys::Keyring;
use runtime::disk::Disk;

use super::outside::{file_of, open_with_file};
use super::places::{SHARES, read};

/// The share files in some directories.
#[derive(Debug, Default)]
pub struct FoundShares {
    /// The usable ones.
    pub files: Vec<ShareFile>,
    /// For each other one, a sentence that names it.
    pub faults: Vec<String>,
}

impl FoundShares {
    /// Reads the files in the metadata directories `dirs`. Blocks.
    pub fn read(disk: &dyn Disk, dirs: &[PathBuf]) -> Self {
        let mut found = Self::default();
        for dir in dirs {
            match read(disk, &dir.join(SHARES)) {
                Ok(file) => found.files.extend(file),
                Err(error) => found.faults.push(format!("{error:#}")),
            }
        }
        found
    }

    /// Whether a holder elsewhere may complete these shares: another machine, or Vault.
    pub fn may_open_with_others(&self) -> bool {
        let mut holders =
            self.files.iter().flat_map(ShareFile::epochs).flat_map(|it| it.holders.keys());
        let mut outside = self.files.iter().flat_map(ShareFile::outside_shares);
        holders.any(|holder| matches!(holder, Holder::Machine(_)))
            || outside.any(|it| file_of(it).is_none())
    }
}

/// The keyrings that the shares in `dirs` open, alone or with their unlock file. The newest comes first. Blocks.
pub fn open_at_rest(disk: &dyn Disk, dirs: &[PathBuf]) -> Vec<Keyring> {
    let FoundShares { files, .. } = FoundShares::read(disk, dirs);
    let encrypted = files.iter().flat_map(ShareFile::outside_shares);
    let outside: Vec<_> = encrypted.filter_map(|share| open_with_file(disk, share)).collect();
    let opened = key_shares::open(&files, &outside).bundles.into_iter();
    let mut keyrings: Vec<_> = opened.map(|bundle| bundle.keyring).collect();
    // Within one epoch, a drive that was away may have missed a rotation.
    keyrings.sort_by_key(|keyring| std::cmp::Reverse(keyring.ids().count()));
    keyrings
}
