//! The record `/site`, JSON. It needs format 4, because release 0.3 would take writes on a standby.

use std::time::Duration;

use kv::control::{self, SITE};
use kv::{Batch, Key, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{ClusterId, Revision};

use super::NotPrimary;

/// What a paired site does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SiteRole {
    /// It takes clients' writes, and sends them to the other site.
    Primary,
    /// It takes no writes, and sends its last changes before a switchover.
    HandingOver,
    /// It copies the primary, and serves reads.
    Standby,
    /// It is becoming the primary.
    TakingOver,
    /// The other site was promoted. This one changes nothing until it rejoins.
    Replaced,
}

/// A site's record of its pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRecord {
    /// The version of this record's format: 1.
    pub v: u32,
    /// The pair's random id, in hexadecimal digits. Both sites have the same.
    pub pair: String,
    /// The S3 address of the other site.
    pub other_url: String,
    /// The cluster at that address.
    pub other_cluster: ClusterId,
    /// The secret that signs the calls between the sites, sealed under the keyring for this record's key.
    pub sealed_secret: String,
    /// Rises with each change of the primary.
    pub epoch: u64,
    /// Rises whenever the standby's state is unknown, so that everything is compared or copied again.
    pub copy: u64,
    /// How long the standby keeps a bucket or table that the primary has deleted.
    pub keep_deleted_seconds: u64,
    /// What this site does.
    pub role: SiteRole,
}

impl SiteRecord {
    /// How long the standby keeps a bucket or table that the primary has deleted.
    pub fn keep_deleted(&self) -> Duration {
        Duration::from_secs(self.keep_deleted_seconds)
    }

    /// The answer to a client's write; `None` on the primary.
    pub fn refusal(&self) -> Option<NotPrimary> {
        let refusal = || NotPrimary { role: self.role, other_url: self.other_url.clone() };
        (self.role != SiteRole::Primary).then(refusal)
    }
}

/// The key of the record.
///
/// # Errors
/// None in practice: the path is constant.
pub fn key() -> Result<Key, KvError> {
    Ok(SITE.key(&[])?)
}

/// The record and its revision; `None` in an unpaired cluster.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn read(kv: &dyn Kv) -> Result<Option<(SiteRecord, Revision)>, KvError> {
    control::read(kv, &key()?).await
}

/// The record or its absence at one moment, for a batch that relies on it, such as the creation of a bucket.
#[derive(Clone, Debug)]
pub struct SiteReading(Option<(SiteRecord, Revision)>);

impl SiteReading {
    /// Reads the record.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv) -> Result<Self, KvError> {
        Ok(Self(read(kv).await?))
    }

    /// From what a read of [`key`] has found.
    ///
    /// # Errors
    /// The record is damaged.
    pub fn from_stored(found: Option<kv::Versioned>) -> Result<Self, KvError> {
        let Some(found) = found else { return Ok(Self(None)) };
        Ok(Self(Some((control::decode(&key()?, &found.value)?, found.revision))))
    }

    /// `None` in an unpaired cluster.
    pub fn record(&self) -> Option<&SiteRecord> {
        self.0.as_ref().map(|(record, _)| record)
    }

    /// Passes in an unpaired cluster and on a primary.
    ///
    /// # Errors
    /// The site takes no writes of clients.
    pub fn require_writable(&self) -> Result<(), NotPrimary> {
        self.record().and_then(SiteRecord::refusal).map_or(Ok(()), Err)
    }

    /// Lets `batch` commit only while the record is unchanged, or still absent.
    ///
    /// # Errors
    /// As [`key`].
    pub fn guard(&self, batch: &mut Batch) -> Result<(), KvError> {
        batch.unchanged(key()?, self.0.as_ref().map(|(_, revision)| *revision));
        Ok(())
    }
}
