//! Begins, finds and deletes transfers. Each begins in one commit with its change to a table.

use kv::Batch;
use tables::DeleteError;
use tables::definition::Definition;
use tables::engine::{Description, ReadsCuts, TableHandle};
use tables::recovery::{RECOVERY_MAX_DAYS, RecoveryWindow, TableOrigin};
use tables::schema::table::Table;
use tables::settings::Settings;
use tenancy::action::{
    Action, BatchWriteItem, CreateBackup, DeleteBackup, DeleteTable, ExportTableToPointInTime,
    ImportTable, RestoreTableFromBackup, RestoreTableToPointInTime, UpdateContinuousBackups,
};
use tenancy::metering::Growth;
use tenancy::{Author, Authorized, BucketRef, TableRef};
use types::{AccountId, Revision, UnixMillis, limits};

use crate::TableBackups;
use crate::archiver::LoggedTable;
use crate::cut::CutReader;
use crate::error::{
    BackupError, DATA_CORRUPTED, INTERNAL_ERROR, INVALID_ITEM, LOST_FILES, NO_ROOM_FOR_LAST_BACKUP,
};
use crate::transfer::{
    BucketFolder, ExportEncryption, FilePosition, ImportFormat, Transfer, TransferKind,
    TransferStage, TransferStatus,
};

const RUNNING_MAX: usize = 50;
/// Stands for a size that is not known yet, so that only a full quota refuses the request.
const UNKNOWN_BYTES: u64 = 1;
/// An export has at least a data file, two manifests and their digests.
const EXPORT_MIN_OBJECTS: u64 = 5;

/// What a restore reads.
pub enum RestoreSource {
    /// The backup of this id.
    Backup(Authorized<RestoreTableFromBackup>, String),
    /// A table at this time or else now.
    Time(Authorized<RestoreTableToPointInTime>, Option<UnixMillis>),
}

/// The table that a restore or an import makes.
pub struct RestoreTarget<A: Action> {
    /// The permission to fill it.
    pub proof: Authorized<A>,
    /// Its keys and indexes.
    pub definition: Definition,
    /// Its settings.
    pub settings: Settings,
}

/// The parameters of an export.
pub struct ExportOrder {
    /// The time whose items it writes; `None` is now.
    pub time: Option<UnixMillis>,
    /// The bucket that it writes to.
    pub bucket: BucketRef,
    /// The start of its keys.
    pub prefix: String,
    /// The encryption of its files.
    pub encryption: ExportEncryption,
    /// See [`Transfer::token`].
    pub token: Option<String>,
    /// The caller, whose rights each step needs.
    pub author: Author,
}

/// The parameters of an import.
pub struct ImportOrder {
    /// The bucket that it reads.
    pub bucket: BucketRef,
    /// The start of the keys of its files.
    pub prefix: String,
    /// Their form.
    pub format: ImportFormat,
    /// The request, which the face shows again.
    pub request: serde_json::Value,
    /// See [`Transfer::token`].
    pub token: Option<String>,
    /// The caller, whose rights each step needs.
    pub author: Author,
}

/// The least that the files of a cut at `time` take. The size of a table in the past is not known.
fn copy_growth(source: &Description, time: Option<UnixMillis>) -> Growth {
    let known_bytes = if time.is_some() { 0 } else { source.bytes };
    Growth { bytes: known_bytes.max(UNKNOWN_BYTES), objects: 1 }
}

/// The reader of the cut `id` of `table`, at `time` or else at the commit that begins it.
fn cut_at(
    id: u64,
    table: &Table,
    time: Option<UnixMillis>,
    now: UnixMillis,
) -> Result<CutReader, BackupError> {
    let log = table.settings.log.as_ref();
    let earliest = log.and_then(|log| log.window).ok_or(BackupError::NoRecovery)?.earliest(now);
    // Clients round times to whole seconds.
    if time.is_some_and(|time| time.seconds() < earliest.seconds() || time > now) {
        return Err(BackupError::OutsideWindow(earliest));
    }
    let time = time.map(|time| time.max(earliest));
    Ok(CutReader { id, next: time.and(log).map(|log| log.from), time, after: None })
}

impl TableBackups {
    /// Refuses a further transfer of `owner` that the cluster cannot take.
    async fn admit(&self, owner: AccountId) -> Result<(), BackupError> {
        if !tenancy::formats::is_format_3(&*self.kv).await? {
            return Err(BackupError::NotFinalized);
        }
        if self.count_running(owner).await? >= RUNNING_MAX {
            return Err(BackupError::TooMany);
        }
        Ok(())
    }

    /// Refuses a time between a backup of the metadata and its restore. The log would give the backup's items for it.
    async fn refuse_lost_time(&self, time: Option<UnixMillis>) -> Result<(), BackupError> {
        let Some(time) = time else { return Ok(()) };
        for span in feed::read_lost_spans(&*self.kv).await? {
            if let Some(from) = span.from_ms.filter(|from| *from < time && time < span.until_ms) {
                return Err(BackupError::LostSpan { from, until: span.until_ms });
            }
        }
        Ok(())
    }

    /// The id of a new transfer, that of its cut, and the time.
    fn new_ids(&self) -> (String, u64, UnixMillis) {
        let now = self.runtime.clock.timestamp();
        let random = self.runtime.entropy.nonzero_u64();
        (format!("{:014}-{:08x}", now.0, random as u32), random, now)
    }

    /// Stores the transfer that `make` gives for a table, in the commit that begins its cut.
    async fn begin_copy<A: ReadsCuts>(
        &self,
        proof: Authorized<A>,
        cut: u64,
        make: &(dyn Fn(&TableHandle, &Description) -> Result<Transfer, BackupError> + Sync),
    ) -> Result<(Transfer, Description), BackupError> {
        let made = parking_lot::Mutex::new(None);
        let user = |table: &TableHandle, described: &Description| {
            let transfer = make(table, described)?;
            let mut batch = transfer.batch(None)?;
            *made.lock() = Some(transfer);
            LoggedTable::mark(&mut batch, table)?;
            Ok::<_, BackupError>(batch)
        };
        let described = Box::pin(self.tables.begin_cut(proof, cut, &user)).await?;
        Ok((made.into_inner().expect("the commit had a transfer"), described))
    }

    /// Turns point-in-time recovery on for so many days, or off.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn set_recovery(
        &self,
        proof: Authorized<UpdateContinuousBackups>,
        days: Option<u8>,
    ) -> Result<Option<RecoveryWindow>, BackupError> {
        if !tenancy::formats::is_format_3(&*self.kv).await? {
            return days.map_or(Ok(None), |_| Err(BackupError::NotFinalized));
        }
        let user = |table: &TableHandle, _: &Description| {
            let mut batch = Batch::default();
            LoggedTable::mark(&mut batch, table).map(|()| batch).map_err(BackupError::from)
        };
        Box::pin(self.tables.set_recovery(proof, days, &user)).await
    }

    /// Begins a backup of the table as it is now.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn create_backup(
        &self,
        proof: Authorized<CreateBackup>,
        name: &str,
    ) -> Result<Transfer, BackupError> {
        self.admit(proof.resource().owner).await?;
        Ok(self.back_up(proof, name, None).await?.0)
    }

    /// Closes a table that has point-in-time recovery. It is deleted once a backup of it is complete. No quota and no
    /// limit of transfers refuses that, but full drives do.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn delete_table(
        &self,
        proof: Authorized<DeleteTable>,
    ) -> Result<Description, BackupError> {
        let name = format!("{}$DeletedTableBackup", proof.resource().name);
        Ok(self.back_up(proof, &name, Some(u64::from(RECOVERY_MAX_DAYS) * 86_400_000)).await?.1)
    }

    async fn back_up<A: ReadsCuts>(
        &self,
        proof: Authorized<A>,
        name: &str,
        term_ms: Option<u64>,
    ) -> Result<(Transfer, Description), BackupError> {
        let (id, cut, now) = self.new_ids();
        // A smaller file lies in the metadata.
        let least_blob = limits::INLINE_MAX_BYTES as u64 + 1;
        let are_drives_full =
            A::PHASE.is_some() && self.objects.shortage(least_blob).await.is_some();
        self.begin_copy(proof, cut, &|table, described| {
            let settings = &described.table.settings;
            match A::PHASE {
                Some(_) if settings.is_protected => return Err(DeleteError::Protected.into()),
                Some(_) if settings.log.as_ref().is_some_and(|log| !log.cuts.is_empty()) => {
                    return Err(DeleteError::InUse.into());
                }
                Some(_) if are_drives_full && described.bytes >= least_blob => {
                    let message = format!("{NO_ROOM_FOR_LAST_BACKUP}. The table was kept.");
                    return Err(BackupError::Failed(INTERNAL_ERROR, message));
                }
                Some(_) => {}
                None => self.tables.check_room(table.owner, copy_growth(described, None))?,
            }
            let (source, expires_at_ms) = (
                Box::new((*described.table).clone()),
                term_ms.map(|term| UnixMillis(now.0 + term)),
            );
            let kind = TransferKind::Backup {
                name: name.to_owned(),
                source,
                expires_at_ms,
                is_deleted: false,
            };
            let stage =
                TransferStage::Copy(CutReader { id: cut, next: None, time: None, after: None });
            let begun = Transfer::new(&id, table, kind, stage, now);
            Ok(Transfer { table_bytes: Some(described.bytes), ..begun })
        })
        .await
    }

    /// Deletes a backup. Its files follow.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn delete_backup(
        &self,
        proof: Authorized<DeleteBackup>,
        id: &str,
    ) -> Result<Transfer, BackupError> {
        kv::transact(&self.runtime, || async {
            let (mut backup, read) = self.find_of(proof.resource(), "backup", id).await?;
            let reads_it = |(other, _): &(Transfer, _)| {
                other.ended_at_ms.is_none() && matches!(&other.kind, TransferKind::Restore { backup: Some(it), .. } if it == id)
            };
            if backup.ended_at_ms.is_none() || self.read_unfinished(Some(backup.table.owner)).await?.iter().any(reads_it) {
                return Err(BackupError::InUse);
            }
            if let TransferKind::Backup { is_deleted, .. } = &mut backup.kind {
                (*is_deleted, backup.stage) = (true, TransferStage::Clean);
            }
            Ok(self.commit(backup.batch(Some(read))?).await?.then_some(backup))
        })
        .await
    }

    /// Makes a table, which serves once it has the items of `source`.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn restore(
        &self,
        source: RestoreSource,
        mut target: RestoreTarget<BatchWriteItem>,
    ) -> Result<Description, BackupError> {
        self.admit(target.proof.resource().owner).await?;
        let (id, cut, now) = self.new_ids();
        let (proof, time) = match source {
            RestoreSource::Time(proof, time) => (proof, time),
            RestoreSource::Backup(proof, backup) => {
                let (found, _) = self.find_of(proof.resource(), "backup", &backup).await?;
                if found.status() != TransferStatus::Complete {
                    return Err(found
                        .ended_at_ms
                        .map_or(BackupError::InUse, |_| BackupError::NotFound));
                }
                if found.is_lost {
                    return Err(BackupError::Failed(DATA_CORRUPTED, LOST_FILES.to_owned()));
                }
                let bytes = found.table_bytes.unwrap_or(UNKNOWN_BYTES);
                self.tables.check_room(found.table.owner, Growth { bytes, objects: 0 })?;
                let (table, backup) = (found.table.name.to_string(), Some(backup));
                target.settings.origin =
                    Some(TableOrigin { table, backup: backup.clone(), at_ms: found.began_at_ms });
                let begin = |target: &TableHandle| {
                    let kind =
                        TransferKind::Restore { target: target.clone(), backup: backup.clone() };
                    let begun =
                        Transfer::new(&id, &found.table, kind, TransferStage::Deliver(0), now);
                    Transfer { files: found.files, items: found.items, bytes: found.bytes, ..begun }
                        .batch(None)
                };
                return Ok(Box::pin(self.tables.begin_loading(
                    target.proof,
                    target.definition,
                    target.settings,
                    &begin,
                ))
                .await?);
            }
        };
        self.refuse_lost_time(time).await?;
        let table = proof.resource().name.to_string();
        target.settings.origin =
            Some(TableOrigin { table, backup: None, at_ms: time.unwrap_or(now) });
        self.restore_to_time(proof, target, (&id, cut), (time, now)).await
    }

    async fn restore_to_time(
        &self,
        proof: Authorized<RestoreTableToPointInTime>,
        RestoreTarget { proof: to_fill, definition, settings }: RestoreTarget<BatchWriteItem>,
        (id, cut): (&str, u64),
        (time, now): (Option<UnixMillis>, UnixMillis),
    ) -> Result<Description, BackupError> {
        let keys = definition.keys.clone();
        let loader = |table: &TableHandle,
                      source: &Description,
                      target: &TableHandle|
         -> Result<Batch, BackupError> {
            if source.table.definition.keys != keys {
                return Err(tables::Failure::NoTable.into());
            }
            // The copy stays until the new table is complete.
            let copy = copy_growth(source, time);
            self.tables.check_room(table.owner, Growth { bytes: 2 * copy.bytes, ..copy })?;
            let kind = TransferKind::Restore { target: target.clone(), backup: None };
            let stage = TransferStage::Copy(cut_at(cut, &source.table, time, now)?);
            let mut batch = Transfer::new(id, table, kind, stage, now).batch(None)?;
            LoggedTable::mark(&mut batch, table)?;
            Ok(batch)
        };
        Box::pin(self.tables.begin_loading_cut(proof, cut, to_fill, definition, settings, &loader))
            .await
    }

    /// Begins an export of the table.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn export(
        &self,
        proof: Authorized<ExportTableToPointInTime>,
        order: ExportOrder,
    ) -> Result<Transfer, BackupError> {
        let ExportOrder { time, bucket, prefix, encryption, token, author } = order;
        let to = BucketFolder::new(&bucket, prefix);
        if let Some(earlier) =
            self.find_repeated(proof.resource(), "export", token.as_deref()).await?
        {
            let kind = TransferKind::Export { at_ms: time.unwrap_or(earlier.began_at_ms), to };
            return if earlier.kind == kind { Ok(earlier) } else { Err(BackupError::TokenReused) };
        }
        self.admit(proof.resource().owner).await?;
        self.refuse_lost_time(time).await?;
        let files = Growth { bytes: UNKNOWN_BYTES, objects: EXPORT_MIN_OBJECTS };
        self.objects.check_room(&bucket, files).await?;
        let (id, cut, now) = self.new_ids();
        let make = |table: &TableHandle, source: &Description| {
            self.tables.check_room(table.owner, copy_growth(source, time))?;
            let kind = TransferKind::Export { at_ms: time.unwrap_or(now), to: to.clone() };
            let begun = Transfer::new(
                &id,
                table,
                kind,
                TransferStage::Copy(cut_at(cut, &source.table, time, now)?),
                now,
            );
            Ok(Transfer {
                token: token.clone(),
                encryption,
                table_uuid: Some(source.table.uuid()),
                author: Some(author.clone()),
                ..begun
            })
        };
        Ok(self.begin_copy(proof, cut, &make).await?.0)
    }

    /// Makes a table, which serves once it has the items of the order's files.
    ///
    /// # Errors
    /// [`BackupError`].
    #[runtime::boxed]
    pub async fn import(
        &self,
        target: RestoreTarget<ImportTable>,
        order: ImportOrder,
    ) -> Result<Transfer, BackupError> {
        let ImportOrder { bucket, prefix, format, request, token, author } = order;
        let from = BucketFolder::new(&bucket, prefix);
        if let ImportFormat::Csv(_, Some(names)) = &format
            && let Some(key) = target.definition.keys.all().find(|key| !names.contains(&key.name))
        {
            let cause = format!("HeaderList lacks the key attribute {:?}.", key.name);
            return Err(BackupError::Failed(INVALID_ITEM, cause));
        }
        let place = target.proof.resource().clone();
        let kind = TransferKind::Import { from, format, request };
        if let Some(earlier) = self.find_repeated(&place, "import", token.as_deref()).await? {
            return if earlier.kind == kind { Ok(earlier) } else { Err(BackupError::TokenReused) };
        }
        self.admit(place.owner).await?;
        // It writes no file, so only a fork that is not complete is refused.
        self.objects.check_room(&bucket, Growth::default()).await?;
        self.tables.check_room(place.owner, Growth { bytes: UNKNOWN_BYTES, objects: 0 })?;
        let (id, _, now) = self.new_ids();
        let begin = |table: &TableHandle| {
            let begun = Transfer::new(
                &id,
                table,
                kind.clone(),
                TransferStage::import_at(None, None, FilePosition::default()),
                now,
            );
            Transfer { token: token.clone(), author: Some(author.clone()), ..begun }.batch(None)
        };
        Box::pin(self.tables.begin_loading(
            target.proof,
            target.definition,
            target.settings,
            &begin,
        ))
        .await?;
        Ok(self.find_of(&place, "import", &id).await?.0)
    }

    /// The backup, export or import `id` of the table that the proof names.
    ///
    /// # Errors
    /// [`BackupError::NotFound`], or those of the store.
    pub async fn find<A: Action<Resource = TableRef>>(
        &self,
        proof: &Authorized<A>,
        noun: &str,
        id: &str,
    ) -> Result<Transfer, BackupError> {
        Ok(self.find_of(proof.resource(), noun, id).await?.0)
    }

    /// The transfers of one tenant or of all, each tenant's oldest first.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self, owner: Option<AccountId>) -> Result<Vec<Transfer>, BackupError> {
        Ok(self
            .read_all(owner)
            .await?
            .into_iter()
            .map(|(transfer, _)| transfer)
            .filter(Transfer::is_shown)
            .collect())
    }

    async fn find_of(
        &self,
        table: &TableRef,
        noun: &str,
        id: &str,
    ) -> Result<(Transfer, Revision), BackupError> {
        let is_it = |(it, _): &(Transfer, _)| {
            it.table.name == table.name && it.noun() == noun && it.is_shown()
        };
        self.read(table.owner, id).await?.filter(is_it).ok_or(BackupError::NotFound)
    }

    /// As on AWS, a token holds for eight hours.
    async fn find_repeated(
        &self,
        table: &TableRef,
        noun: &str,
        token: Option<&str>,
    ) -> Result<Option<Transfer>, BackupError> {
        let since = self.runtime.clock.now().0.saturating_sub(8 * 3_600_000);
        let is_it = |it: &Transfer| {
            token.is_some()
                && it.token.as_deref() == token
                && it.table.name == table.name
                && it.noun() == noun
                && it.began_at_ms.0 > since
        };
        Ok(self.list(Some(table.owner)).await?.into_iter().find(is_it))
    }
}
