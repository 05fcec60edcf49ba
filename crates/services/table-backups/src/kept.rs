//! The transfers that a deleted tenant has left at a standby, from that site's time as the primary.
//!
//! Its number may return, so no request finds them. They still end and expire like all others, and an operator can give a
//! backup to the tenant that has the number.

use std::sync::Arc;

use kv::control::{self, TABLE_TRANSFER};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, Key, KeyRange, Kv, KvError, commit_known};
use runtime::Runtime;
use tenancy::holdings;
use tenancy::site::{SiteReading, SiteRecord};
use types::{AccountId, UnixMillis};

use crate::transfer::{Transfer, TransferKind, TransferStage, TransferStatus};

/// Sets transfers aside, and carries out the operators' orders for the backups among them.
pub struct KeptBackups {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
}

/// A complete backup that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptBackup {
    /// The number of its tenant.
    pub account: AccountId,
    /// The end of its ARN.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The size of its items.
    pub size_bytes: u64,
    /// When it was set aside.
    pub kept_at_ms: UnixMillis,
    /// Set for the backup that the deletion of a table has left.
    pub expires_at_ms: Option<UnixMillis>,
}

impl KeptBackup {
    fn of(transfer: &Transfer) -> Option<Self> {
        let TransferKind::Backup { name, expires_at_ms, is_deleted: false, .. } = &transfer.kind
        else {
            return None;
        };
        let is_complete = transfer.status() == TransferStatus::Complete;
        Some(Self {
            account: transfer.table.owner,
            id: transfer.id.clone(),
            name: name.clone(),
            size_bytes: transfer.bytes,
            kept_at_ms: transfer.kept_at_ms.filter(|_| is_complete)?,
            expires_at_ms: *expires_at_ms,
        })
    }
}

impl KeptBackups {
    /// Hides all transfers of `account`, while the record of the site's role equals `site`.
    ///
    /// # Errors
    /// Those of the store; [`KvError::Unavailable`] if that record has changed. A repetition continues.
    #[runtime::boxed]
    pub async fn set_aside(&self, site: &SiteRecord, account: AccountId) -> Result<(), KvError> {
        let mut entries = Cursor::live(&*self.kv, holdings::range_of(TABLE_TRANSFER, account)?);
        while let Some(entry) = entries.next().await? {
            kv::transact(&self.runtime, || self.try_set_aside(site, &entry.key)).await?;
        }
        Ok(())
    }

    /// `None` after a conflict.
    async fn try_set_aside(&self, site: &SiteRecord, key: &Key) -> Result<Option<()>, KvError> {
        let Some(found) = self.kv.get(key).await? else { return Ok(Some(())) };
        // A damaged record serves no request either.
        let transfer = control::parse::<Transfer>(&found.value).filter(Transfer::is_shown);
        let Some(mut transfer) = transfer else { return Ok(Some(())) };
        // In a later role, the number's new tenant may have made the transfer.
        let role = SiteReading::read(&*self.kv).await?;
        if role.record() != Some(site) {
            return Err(KvError::Unavailable("the role of this site has changed".to_owned()));
        }
        transfer.kept_at_ms = Some(self.runtime.clock.timestamp());
        let mut batch = transfer.batch(Some(found.revision))?;
        role.guard(&mut batch)?;
        Ok(self.commit(batch).await?.then_some(()))
    }

    /// The kept backups of all tenants.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self) -> Result<Vec<KeptBackup>, KvError> {
        let mut entries = Cursor::live(&*self.kv, KeyRange::prefix(&TABLE_TRANSFER.prefix(&[])?));
        let mut all = Vec::new();
        while let Some(entry) = entries.next().await? {
            all.extend(control::parse::<Transfer>(&entry.value).as_ref().and_then(KeptBackup::of));
        }
        Ok(all)
    }

    /// Gives the backup to the tenant that has its number. `false` if it is not kept.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn recover(&self, kept: &KeptBackup) -> Result<bool, KvError> {
        self.change(kept, |backup| backup.kept_at_ms = None).await
    }

    /// Deletes the backup. Its files follow. `false` if it is not kept.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn discard(&self, kept: &KeptBackup) -> Result<bool, KvError> {
        let delete = |backup: &mut Transfer| {
            if let TransferKind::Backup { is_deleted, .. } = &mut backup.kind {
                *is_deleted = true;
                backup.stage = TransferStage::Clean;
            }
        };
        self.change(kept, delete).await
    }

    async fn change(&self, kept: &KeptBackup, change: fn(&mut Transfer)) -> Result<bool, KvError> {
        let key = TABLE_TRANSFER.key(&[&kept.account, &kept.id])?;
        kv::transact(&self.runtime, || async {
            let found = control::read::<Transfer>(&*self.kv, &key).await?;
            let found = found.filter(|(backup, _)| KeptBackup::of(backup).is_some());
            let Some((mut backup, read)) = found else { return Ok(Some(false)) };
            change(&mut backup);
            Ok(self.commit(backup.batch(Some(read))?).await?.then_some(true))
        })
        .await
    }

    async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }
}
