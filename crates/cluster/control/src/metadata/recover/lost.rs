//! The versions that a recovery does not bring back.

use std::fmt;

use objects::LostVersion;
use serde::{Deserialize, Serialize};

/// A version whose bytes are on no drive and at no target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingVersion {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Its version id, as clients name it.
    pub version: String,
    /// Its size.
    pub bytes: u64,
    /// Set when it is deleted, and only snapshots keep it.
    pub is_in_snapshot: bool,
    /// Set when its drives are offline or fail to read, so that it may be intact.
    #[serde(default)]
    pub is_in_doubt: bool,
}

/// Receives each missing version. An error ends the listing.
pub type OnMissing<'a> = &'a mut (dyn FnMut(MissingVersion) -> anyhow::Result<()> + Send);

impl MissingVersion {
    /// As the drives of a running cluster judge it.
    pub(super) fn judged(lost: &LostVersion) -> Self {
        Self { is_in_doubt: !lost.loss.verdict.is_proven_lost(), ..lost.into() }
    }
}

impl From<&LostVersion> for MissingVersion {
    fn from(lost: &LostVersion) -> Self {
        Self {
            bucket: lost.bucket.clone(),
            key: lost.key.clone(),
            version: lost.name.to_string(),
            bytes: lost.len,
            is_in_snapshot: lost.is_kept,
            is_in_doubt: false,
        }
    }
}

/// One line. The key is quoted and escaped, because a tenant chose it.
impl fmt::Display for MissingVersion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bucket, key, version, bytes, is_in_snapshot, is_in_doubt } = self;
        let place = if *is_in_snapshot { ", only in a snapshot" } else { "" };
        let doubt = if *is_in_doubt { ", may be intact" } else { "" };
        write!(out, "{bucket} {key:?} version {version}, {bytes} bytes{place}{doubt}")
    }
}
