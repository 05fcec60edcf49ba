//! `/table-transfers/ACCOUNT/ID`: a backup, restore, export or import. `/table-work/ACCOUNT/ID` marks it while it has steps left.

use kv::control::{self, FORMAT_VERSION, TABLE_TRANSFER, TABLE_WORK};
use kv::{Batch, Cursor, Direction, Key, KeyRange, KvError, Write, commit_known};
use serde::{Deserialize, Serialize};
use tables::engine::TableHandle;
use tables::schema::table::Table;
use tenancy::{Author, BucketRef};
use types::{AccountId, BucketId, BucketName, Revision, TableName, UnixMillis};

use crate::TableBackups;
use crate::cut::CutReader;
use crate::store::QuotaRule;

/// Bounds the search for a failed restore, which each DescribeTable of a missing table makes.
const RECENT_TRANSFERS: usize = 100;

/// A backup, restore, export or import.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Transfer {
    pub(crate) v: u32,
    /// The end of its ARN. Ids sort by time.
    pub id: String,
    /// The source, or the table that an import fills.
    pub table: TableHandle,
    /// What it does.
    pub kind: TransferKind,
    /// The time of its request.
    pub began_at_ms: UnixMillis,
    /// The time at which it was complete or failed.
    pub ended_at_ms: Option<UnixMillis>,
    /// The items that it has copied or read.
    pub items: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Why it has failed; while it runs, why its last step has.
    pub failure: Option<TransferFailure>,
    /// The client's token, which makes a repeated request harmless.
    pub token: Option<String>,
    /// The `TableId` of an export's or an import's table. Release 0.3 stored none.
    pub table_uuid: Option<String>,
    /// The caller of an export or an import. Release 0.3 stored none.
    pub(crate) author: Option<Author>,
    /// The bytes that a backup's table counted against the quota. Release 0.3 stored none.
    pub(crate) table_bytes: Option<u64>,
    /// The encryption of an export's files. Release 0.3 stored none.
    #[serde(default)]
    pub(crate) encryption: ExportEncryption,
    /// Format 4: the time at which a standby hid it from clients, because its tenant was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kept_at_ms: Option<UnixMillis>,
    /// Whether the drives had lost a file of this backup when they were last asked. Release 0.4 ignores it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    pub(crate) stage: TransferStage,
    /// The number of its files.
    pub(crate) files: u64,
}

/// The kinds of transfers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferKind {
    /// A backup.
    Backup {
        /// Its name.
        name: String,
        /// The table's record at that time.
        source: Box<Table>,
        /// Set for the backup that the deletion of a table leaves.
        expires_at_ms: Option<UnixMillis>,
        /// Set once it is deleted.
        is_deleted: bool,
    },
    /// A restore.
    Restore {
        /// The new table.
        target: TableHandle,
        /// The backup whose files it reads; it has its own after a cut.
        backup: Option<String>,
    },
    /// An export.
    Export {
        /// The time whose items it writes.
        at_ms: UnixMillis,
        /// Its target.
        to: BucketFolder,
    },
    /// An import.
    Import {
        /// Its source.
        from: BucketFolder,
        /// The form of the files.
        format: ImportFormat,
        /// The request, which the face shows again.
        request: serde_json::Value,
    },
}

/// Keys in a bucket on which the requester was found to have the permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketFolder {
    /// The bucket.
    pub bucket: BucketName,
    /// Its id: the name may get another owner.
    pub bucket_id: BucketId,
    /// The start of the keys.
    pub prefix: String,
}

impl BucketFolder {
    /// The keys of `bucket` that begin with `prefix`.
    pub fn new(bucket: &BucketRef, prefix: String) -> Self {
        Self { bucket: bucket.name.clone(), bucket_id: bucket.id, prefix }
    }
}

/// The encryption that an export asks of its bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExportEncryption {
    /// The request names none.
    #[default]
    BucketDefault,
    /// SSE-S3.
    Aes256,
}

/// The form of an import's files. They may be compressed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImportFormat {
    /// A sequence of `{"Item": …}`.
    Json,
    /// CSV with this separator, and with these names in place of a first row.
    Csv(char, Option<Vec<String>>),
}

/// The cause of a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferFailure {
    /// AWS's name for it.
    pub code: String,
    /// What happened.
    pub message: String,
    /// When.
    pub at_ms: UnixMillis,
}

/// The state of a transfer for its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferStatus {
    /// It has steps left.
    Running,
    /// It has succeeded.
    Complete,
    /// It has given up.
    Failed,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TransferStage {
    /// It copies a cut into its files.
    Copy(CutReader),
    /// It turns its files, from this one on, into a table or an export.
    Deliver(u64),
    /// It reads a bucket: the key and the ETag of the current file, and the rows of it that are stored. Without an ETag,
    /// that file is done.
    Import {
        key: Option<String>,
        etag: Option<String>,
        rows: u64,
        /// See [`FilePosition::values`].
        #[serde(default)]
        values: u64,
    },
    /// It removes its files.
    Clean,
    Done,
}

/// How much of a file an import has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FilePosition {
    /// Whole lines of JSON, or rows of CSV. Release 0.3 continues behind these.
    pub(crate) rows: u64,
    /// The JSON values that end in the next line. Release 0.3 ignores this count, and fails on such a line.
    pub(crate) values: u64,
}

impl TransferStage {
    pub(crate) fn import_at(key: Option<String>, etag: Option<String>, at: FilePosition) -> Self {
        Self::Import { key, etag, rows: at.rows, values: at.values }
    }
}

impl Transfer {
    pub(crate) fn new(
        id: &str,
        table: &TableHandle,
        kind: TransferKind,
        stage: TransferStage,
        now: UnixMillis,
    ) -> Self {
        Self {
            v: FORMAT_VERSION,
            id: id.to_owned(),
            table: table.clone(),
            kind,
            began_at_ms: now,
            ended_at_ms: None,
            items: 0,
            bytes: 0,
            failure: None,
            token: None,
            table_uuid: None,
            author: None,
            table_bytes: None,
            encryption: ExportEncryption::default(),
            kept_at_ms: None,
            is_lost: false,
            stage,
            files: 0,
        }
    }

    /// Its state.
    pub fn status(&self) -> TransferStatus {
        match (self.ended_at_ms, &self.failure) {
            (None, _) => TransferStatus::Running,
            (Some(_), None) => TransferStatus::Complete,
            (Some(_), Some(_)) => TransferStatus::Failed,
        }
    }

    /// `backup`, `restore`, `export` or `import`.
    pub fn noun(&self) -> &'static str {
        match self.kind {
            TransferKind::Backup { .. } => "backup",
            TransferKind::Restore { .. } => "restore",
            TransferKind::Export { .. } => "export",
            TransferKind::Import { .. } => "import",
        }
    }

    /// The cause, once it has ended as failed.
    pub fn final_failure(&self) -> Option<&TransferFailure> {
        self.failure.as_ref().filter(|_| self.ended_at_ms.is_some())
    }

    /// The new table of a restore or an import.
    pub fn filled_table(&self) -> Option<&TableHandle> {
        match &self.kind {
            TransferKind::Restore { target, .. } => Some(target),
            TransferKind::Import { .. } => Some(&self.table),
            TransferKind::Backup { .. } | TransferKind::Export { .. } => None,
        }
    }

    /// Whether it is the backup that the deletion of a table awaits, or has left.
    pub(crate) fn is_last_backup(&self) -> bool {
        matches!(self.kind, TransferKind::Backup { expires_at_ms: Some(_), .. })
    }

    pub(crate) fn quota_rule(&self) -> QuotaRule {
        if self.is_last_backup() { QuotaRule::Waived } else { QuotaRule::Enforced }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        matches!(self.kind, TransferKind::Backup { is_deleted: true, .. })
    }

    /// Whether requests find it.
    pub(crate) fn is_shown(&self) -> bool {
        !self.is_deleted() && self.kept_at_ms.is_none()
    }

    /// The batch that stores it, if its record is still as it was `read`. A deleted one ends with its files.
    pub(crate) fn batch(&self, read: Option<Revision>) -> Result<Batch, KvError> {
        let (parts, mut batch): ([&dyn std::fmt::Display; 2], _) =
            ([&self.table.owner, &self.id], Batch::default());
        let (key, mark, is_done) = (
            TABLE_TRANSFER.key(&parts)?,
            TABLE_WORK.key(&parts)?,
            self.stage == TransferStage::Done,
        );
        match is_done && self.is_deleted() {
            true => drop(batch.unchanged(key.clone(), read).write(Write::Delete(key))),
            false => control::put(&mut batch, key, read, self)?,
        }
        batch.write(if is_done {
            Write::Delete(mark)
        } else {
            Write::Put(mark, Default::default())
        });
        // All that an ended transfer still does is to remove its files.
        if self.ended_at_ms.is_some() {
            batch.frees_room();
        }
        Ok(batch)
    }
}

impl TableBackups {
    pub(crate) async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }

    pub(crate) async fn read(
        &self,
        owner: AccountId,
        id: &str,
    ) -> Result<Option<(Transfer, Revision)>, KvError> {
        let Ok(key) = TABLE_TRANSFER.key(&[&owner, &id]) else { return Ok(None) };
        control::read(&*self.kv, &key).await
    }

    pub(crate) async fn read_all(
        &self,
        owner: Option<AccountId>,
    ) -> Result<Vec<(Transfer, Revision)>, KvError> {
        let prefix = owner
            .map_or_else(|| TABLE_TRANSFER.prefix(&[]), |owner| TABLE_TRANSFER.prefix(&[&owner]))?;
        let (mut cursor, mut all) =
            (Cursor::live(&*self.kv, KeyRange::prefix(&prefix)), Vec::new());
        while let Some(entry) = cursor.next().await? {
            all.push((control::decode(&entry.key, &entry.value)?, entry.revision));
        }
        Ok(all)
    }

    /// Up to `max` of a tenant's wanted transfers behind the id `after`, the oldest first. It reads no earlier ones, and
    /// stops when it has enough.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list_after(
        &self,
        owner: AccountId,
        after: &str,
        max: usize,
        is_wanted: &(dyn Fn(&Transfer) -> bool + Sync),
    ) -> Result<Vec<Transfer>, KvError> {
        let all = KeyRange::prefix(&TABLE_TRANSFER.prefix(&[&owner])?);
        // The position comes from a client, so it may be no id.
        let start = TABLE_TRANSFER.key(&[&owner, &after]).ok();
        let range = start.and_then(|start| all.starting_at(start)).unwrap_or(all);
        let mut cursor = Cursor::live(&*self.kv, range);
        let mut found = Vec::new();
        while found.len() < max
            && let Some(entry) = cursor.next().await?
        {
            let transfer: Transfer = control::decode(&entry.key, &entry.value)?;
            if transfer.id.as_str() > after && transfer.is_shown() && is_wanted(&transfer) {
                found.push(transfer);
            }
        }
        Ok(found)
    }

    /// The latest restore into a table of this name, if it is among the tenant's recent transfers.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn last_restore_into(
        &self,
        owner: AccountId,
        name: &TableName,
    ) -> Result<Option<Transfer>, KvError> {
        let all = KeyRange::prefix(&TABLE_TRANSFER.prefix(&[&owner])?);
        let recent = self.kv.scan(&all, RECENT_TRANSFERS, Direction::Backward).await?;
        for entry in recent.entries {
            let transfer: Transfer = control::decode(&entry.key, &entry.value)?;
            if matches!(&transfer.kind, TransferKind::Restore { target, .. } if target.name == *name)
                && transfer.is_shown()
            {
                return Ok(Some(transfer));
            }
        }
        Ok(None)
    }

    /// The number of a tenant's transfers that have not ended.
    pub(crate) async fn count_running(&self, owner: AccountId) -> Result<usize, KvError> {
        let unfinished = self.read_unfinished(Some(owner)).await?;
        Ok(unfinished.iter().filter(|(transfer, _)| transfer.ended_at_ms.is_none()).count())
    }

    /// The transfers of all tenants that have not ended.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn running(&self) -> Result<Vec<Transfer>, KvError> {
        let all = self.read_unfinished(None).await?.into_iter().map(|(transfer, _)| transfer);
        Ok(all.filter(|transfer| transfer.ended_at_ms.is_none()).collect())
    }

    /// The transfers that have steps left, the one that has waited longest first.
    pub(crate) async fn read_unfinished(
        &self,
        owner: Option<AccountId>,
    ) -> Result<Vec<(Transfer, Revision)>, KvError> {
        let (marks, records) = (TABLE_WORK.prefix(&[])?, TABLE_TRANSFER.prefix(&[])?);
        let prefix = owner.map_or(Ok(marks.clone()), |owner| TABLE_WORK.prefix(&[&owner]))?;
        let (mut cursor, mut all) =
            (Cursor::live(&*self.kv, KeyRange::prefix(&prefix)), Vec::new());
        while let Some(mark) = cursor.next().await? {
            let key = Key::new(
                [records.as_bytes(), &mark.key.as_bytes()[marks.as_bytes().len()..]].concat(),
            )?;
            all.extend(control::read::<Transfer>(&*self.kv, &key).await?);
        }
        all.sort_by_key(|(_, revision)| *revision);
        Ok(all)
    }
}
