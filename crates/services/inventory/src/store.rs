//! `/inventories/BUCKET-ID/ID`: a configuration and the state of its runs. It needs format 3.

use std::sync::Arc;

use kv::control::{self, FORMAT_VERSION, INVENTORY};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, Key, KeyRange, Kv, KvError, Write, commit_known, transact};
use objects::{Engine, Failure};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use tenancy::action::{GetInventoryConfiguration, PutInventoryConfiguration};
use tenancy::{Authorized, Gate};
use types::{AccountId, BucketId, BucketName, Revision, UnixMillis};

use crate::config::InventoryConfig;
use crate::delivery::DeliveryError;
use crate::run::InventoryRun;

/// Each costs a listing of the bucket a day.
const PER_BUCKET_MAX: usize = 100;

/// The inventories of a cluster. It is also the kind of the job that runs them.
#[derive(Clone)]
pub struct Inventories {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Lists the buckets and stores the files.
    pub engine: Engine,
    /// Decides whether a target takes the files.
    pub gate: Gate,
}

/// One inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InventoryRecord {
    v: u32,
    /// The bucket that it lists.
    pub bucket: BucketName,
    pub(crate) bucket_id: BucketId,
    /// That bucket's tenant.
    pub owner: AccountId,
    /// Its configuration.
    pub config: InventoryConfig,
    /// The start of its last complete run.
    pub completed_at_ms: Option<UnixMillis>,
    /// The time and the cause of its last step, if that has failed.
    pub failure: Option<(UnixMillis, String)>,
    pub(crate) run: Option<InventoryRun>,
}

/// An inventory was not found or not changed.
#[derive(Debug, thiserror::Error)]
pub enum InventoryError {
    /// The bucket has no inventory of this id.
    #[error("The specified configuration does not exist.")]
    NotFound,
    /// The bucket has the most inventories that it can have.
    #[error("A bucket has up to {PER_BUCKET_MAX} inventories. Delete some.")]
    TooMany,
    /// The target cannot take the files, for this reason.
    #[error("The inventory was not saved: {0}.")]
    Target(String),
    /// The engine or the store failed.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<KvError> for InventoryError {
    fn from(error: KvError) -> Self {
        Self::Failure(error.into())
    }
}

impl From<kv::Contended> for InventoryError {
    fn from(_: kv::Contended) -> Self {
        Self::Failure(Failure::Contended)
    }
}

fn key(bucket: BucketId, id: &str) -> Result<Key, KvError> {
    Ok(INVENTORY.key(&[&bucket, &id])?)
}

impl Inventories {
    /// Stores a configuration. Its first run begins within seconds; an equal configuration changes nothing.
    ///
    /// # Errors
    /// [`InventoryError`].
    #[runtime::boxed]
    pub async fn put(
        &self,
        proof: Authorized<PutInventoryConfiguration>,
        config: InventoryConfig,
    ) -> Result<(), InventoryError> {
        self.engine.require_format_3("an inventory").await?;
        let bucket = proof.into_resource();
        let (v, bucket_id, owner) = (FORMAT_VERSION, bucket.id, bucket.owner);
        let new = InventoryRecord {
            v,
            bucket: bucket.name,
            bucket_id,
            owner,
            config,
            completed_at_ms: None,
            failure: None,
            run: None,
        };
        match self.authorize(&new, &new.folder()).await {
            Err(DeliveryError::Store(error)) => return Err(error.into()),
            Err(error) if new.config.is_enabled => {
                return Err(InventoryError::Target(error.to_string()));
            }
            _ => {}
        }
        transact(&self.runtime, || async {
            let all = self.read_of(Some(bucket_id)).await?;
            match all.iter().find(|(old, _)| old.config.id == new.config.id) {
                Some((old, _)) if old.config == new.config => Ok(Some(())),
                None if all.len() >= PER_BUCKET_MAX => Err(InventoryError::TooMany),
                found => Ok(self.save(&new, found.map(|(_, read)| *read)).await?.then_some(())),
            }
        })
        .await
    }

    /// The bucket's configurations, in order of id.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(
        &self,
        proof: Authorized<GetInventoryConfiguration>,
    ) -> Result<Vec<InventoryConfig>, InventoryError> {
        Ok(self
            .read_of(Some(proof.resource().id))
            .await?
            .into_iter()
            .map(|(record, _)| record.config)
            .collect())
    }

    /// Removes a configuration. Its files stay.
    ///
    /// # Errors
    /// [`InventoryError`].
    #[runtime::boxed]
    pub async fn delete(
        &self,
        proof: Authorized<PutInventoryConfiguration>,
        id: &str,
    ) -> Result<(), InventoryError> {
        let all = self.read_of(Some(proof.resource().id)).await?;
        let (record, _) = all
            .iter()
            .find(|(record, _)| record.config.id == id)
            .ok_or(InventoryError::NotFound)?;
        Ok(self.remove(record).await?)
    }

    /// The inventories of all buckets.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn all(&self) -> Result<Vec<InventoryRecord>, KvError> {
        Ok(self.read_of(None).await?.into_iter().map(|(record, _)| record).collect())
    }

    pub(crate) async fn read_of(
        &self,
        bucket: Option<BucketId>,
    ) -> Result<Vec<(InventoryRecord, Revision)>, KvError> {
        let prefix =
            bucket.map_or_else(|| INVENTORY.prefix(&[]), |bucket| INVENTORY.prefix(&[&bucket]))?;
        let (mut cursor, mut all) =
            (Cursor::live(&*self.kv, KeyRange::prefix(&prefix)), Vec::new());
        while let Some(entry) = cursor.next().await? {
            all.push((control::decode(&entry.key, &entry.value)?, entry.revision));
        }
        Ok(all)
    }

    /// `false` if the record has changed since it was `read`.
    pub(crate) async fn save(
        &self,
        record: &InventoryRecord,
        read: Option<Revision>,
    ) -> Result<bool, KvError> {
        let mut batch = Batch::default();
        control::put(&mut batch, key(record.bucket_id, &record.config.id)?, read, record)?;
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }

    pub(crate) async fn remove(&self, record: &InventoryRecord) -> Result<(), KvError> {
        let mut batch = Batch::default();
        batch.write(Write::Delete(key(record.bucket_id, &record.config.id)?));
        commit_known(&*self.kv, (self.writer)(), batch).await.map(drop)
    }
}
