//! Keeps the tables of a standby site equal to those of its primary.
//!
//! The engine logs the changes, and applies them ([`tables::engine::site`]). This crate carries them: `sender.rs` decides
//! what the standby needs next, and `wire.rs` has the calls. One call is under way at a time, and takes all that was committed
//! during the call before. The standby stores all progress, so a new leader only asks for it.

mod recheck;
mod sender;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::Arc;

use bytes::Bytes;
use kv::lease::BatchIds;
use kv::{Direction, KeyRange, Kv, control};
use parking_lot::Mutex;
use runtime::Runtime;
use standby::{Kept, KeptCause, PartError, PartMode, SendProgress, Shortfall, SiteLink, SitePart};
use table_backups::{KeptBackup, KeptBackups, LoggedTable, Transfer, TransferKind, TransferStatus};
use tables::SiteError;
use tables::engine::Engine;
use tables::engine::site::{LostPositions, SiteTables};
use tables::schema::site::{KeepCause, KeptTable, TableMode};
use tenancy::site::SiteRecord;
use types::{AccountId, ErrorKind, TableId, TableName};

use sender::{Sender, SenderMemory};
use wire::Reply;

const NAME: &str = "tables";
/// What the id of a kept table begins with.
const KEPT_PREFIX: &str = "table-";
const BACKUP: &str = "backup";
const CONTENTS_MAX: usize = 5;
const EXPIRED_AT_ONCE: usize = 32;
const TRANSFERS_COUNTED_MAX: usize = 1000;

/// The tables of a paired site.
pub struct TablesPart {
    /// `None` if the metadata store serves no tables.
    tables: Option<SiteTables>,
    backups: KeptBackups,
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    /// A step takes it, and puts it back. After a failure the next step asks the standby again.
    memory: Mutex<Option<SenderMemory>>,
}

impl TablesPart {
    /// `engine` is `None` if the metadata store serves no tables.
    pub fn new(
        engine: Option<Engine>,
        kv: Arc<dyn Kv>,
        runtime: Runtime,
        writer: BatchIds,
    ) -> Self {
        let tables = engine.map(|engine| SiteTables::new(engine, LoggedTable::mark));
        let backups = KeptBackups { kv: kv.clone(), runtime: runtime.clone(), writer };
        Self { tables, backups, kv, runtime, memory: Mutex::default() }
    }

    /// The engine, and the id of the kept table that operators name.
    fn find(&self, kept: &Kept) -> Result<(&SiteTables, TableId), PartError> {
        let id = kept.id.strip_prefix(KEPT_PREFIX).and_then(|id| id.parse().ok());
        self.tables.as_ref().zip(id).ok_or_else(|| part_error(SiteError::NotKept))
    }

    async fn find_backup(&self, kept: &Kept) -> Result<KeptBackup, PartError> {
        let all = self.backups.list().await?;
        all.into_iter().find(|it| shown_backup(it).id == kept.id).ok_or_else(backup_not_kept)
    }
}

fn shown_backup(backup: &KeptBackup) -> Kept {
    Kept {
        id: format!("{BACKUP}-{}-{}", backup.account, backup.id),
        kind: BACKUP.to_owned(),
        name: backup.name.clone(),
        account: backup.account,
        cause: KeptCause::Unsent,
        size_bytes: Some(backup.size_bytes),
        kept_at: backup.kept_at_ms,
        expires_at: backup.expires_at_ms,
    }
}

fn shown_positions(lost: LostPositions) -> Vec<Shortfall> {
    let scans = (lost.scans > 0).then(|| Shortfall {
        what: "positions of scans".to_owned(),
        place: NAME.to_owned(),
        count: None,
        cause: "a scan that continues at the other site would skip items, so clients must begin it again. That ends \
                once both sites have run `undercroft upgrade finalize` with release 0.5 or later"
            .to_owned(),
    });
    let streams = lost.streams.into_iter().map(|table| Shortfall {
        what: "older stream records".to_owned(),
        place: format!("table {} of account {}", table.name, table.owner),
        count: None,
        cause: "the other site's stream begins with its last full copy of the tables, so consumers must read them first"
            .to_owned(),
    });
    scans.into_iter().chain(streams).collect()
}

fn backup_not_kept() -> PartError {
    PartError::new(ErrorKind::NotFound, "the backup is not kept at this site")
}

#[async_trait::async_trait]
impl SitePart for TablesPart {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn set_mode(&self, mode: PartMode, site: &SiteRecord) -> Result<(), PartError> {
        let Some(tables) = &self.tables else { return Ok(()) };
        let mode = match mode {
            PartMode::Alone => TableMode::Alone,
            PartMode::Leading => TableMode::Leading,
            PartMode::Frozen => TableMode::Frozen,
            PartMode::Following => TableMode::Following,
        };
        tables.set_mode(mode, site).await.map_err(part_error)
    }

    async fn send(&self, link: &SiteLink, site: &SiteRecord) -> Result<SendProgress, PartError> {
        let began_at = self.runtime.clock.monotonic();
        let Some(tables) = &self.tables else {
            return Ok(SendProgress { complete_at: Some(began_at), ..SendProgress::default() });
        };
        let Some(log) = tables.own_log().await.map_err(part_error)? else {
            return Ok(SendProgress::default());
        };
        let remembered = self.memory.lock().take();
        let mut memory = remembered
            .filter(|memory| memory.is_of(&log, site))
            .unwrap_or_else(|| SenderMemory::new(&log, site));
        let sender = Sender { tables, kv: &*self.kv, link, log, copy: site.copy, began_at };
        let progress = sender.step(&mut memory).await;
        if progress.is_err() {
            memory.forget_standby();
        }
        *self.memory.lock() = Some(memory);
        progress
    }

    /// The standby has all tables as of one moment, or lacks some of their items.
    fn leaves_stale_data(&self) -> bool {
        false
    }

    async fn receive(&self, _: &SiteRecord, call: &str, body: Bytes) -> Result<Bytes, PartError> {
        let Some(tables) = &self.tables else { return standby::encode(&Reply::NoTables) };
        let done = match call {
            wire::STATUS => tables.replica_status().await,
            wire::BEGIN => tables.begin(standby::decode(&body)?).await,
            wire::APPLY => tables.apply(wire::decode_delivery(&body)?).await,
            _ => {
                let message = "this release does not know that call for tables";
                return Err(PartError::new(ErrorKind::NotImplemented, message));
            }
        };
        let reply = match done {
            Ok(status) => Reply::Done(status),
            Err(SiteError::Superseded) => {
                Reply::Stale(tables.replica_status().await.map_err(part_error)?)
            }
            Err(SiteError::Diverged(cause)) => {
                let status = tables.replica_status().await.map_err(part_error)?;
                Reply::Diverged { status, cause: cause.to_owned() }
            }
            Err(error) => return Err(part_error(error)),
        };
        standby::encode(&reply)
    }

    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError> {
        let all = control::TABLE_TRANSFER.prefix(&[]).map_err(part_error)?;
        let page = self
            .kv
            .scan(&KeyRange::prefix(&all), TRANSFERS_COUNTED_MAX, Direction::Forward)
            .await?;
        let mut backups = 0;
        let mut running = 0;
        for entry in &page.entries {
            let Some(transfer) = control::parse::<Transfer>(&entry.value) else { continue };
            match (transfer.status(), &transfer.kind) {
                (TransferStatus::Running, _) => running += 1,
                (TransferStatus::Complete, TransferKind::Backup { is_deleted: false, .. }) => {
                    backups += 1;
                }
                _ => {}
            }
        }
        let kinds = [
            ("backups of tables", backups, "a backup stays at the site that made it"),
            (
                "running backups, restores, exports and imports of tables",
                running,
                "they do not move to the other site: start them again there",
            ),
        ];
        let shortfall = |(what, count, cause): (&str, u64, &str)| Shortfall {
            what: what.to_owned(),
            place: NAME.to_owned(),
            count: Some(count),
            cause: cause.to_owned(),
        };
        let kinds = kinds.into_iter().filter(|(_, count, _)| *count > 0);
        let mut left = Vec::from_iter(kinds.map(shortfall));
        if let Some(tables) = &self.tables {
            left.extend(shown_positions(tables.lost_positions().await.map_err(part_error)?));
        }
        Ok(left)
    }

    /// A fresh copy may have begun after the operator has read the list of a switchover, so its outcome names them again.
    async fn waiting_at_standby(&self) -> Result<Vec<Shortfall>, PartError> {
        let Some(tables) = &self.tables else { return Ok(Vec::new()) };
        Ok(shown_positions(tables.lost_positions().await.map_err(part_error)?))
    }

    async fn contents(&self) -> Result<Vec<String>, PartError> {
        let Some(tables) = &self.tables else { return Ok(Vec::new()) };
        let names = tables.some_tables(CONTENTS_MAX).await.map_err(part_error)?;
        Ok(names.iter().map(|name| format!("table {name}")).collect())
    }

    async fn kept(&self) -> Result<Vec<Kept>, PartError> {
        let Some(tables) = &self.tables else { return Ok(Vec::new()) };
        let site = tenancy::site::read(&*self.kv).await?;
        let keep_deleted = site.map(|(site, _)| site.keep_deleted());
        let shown = |kept: KeptTable, size_bytes| Kept {
            id: format!("{KEPT_PREFIX}{}", kept.id),
            kind: "table".to_owned(),
            name: if kept.is_shown { &kept.stored_as } else { &kept.name }.to_string(),
            account: kept.account,
            cause: match kept.cause {
                KeepCause::Deleted => KeptCause::Deleted,
                KeepCause::Unsent => KeptCause::Unsent,
            },
            size_bytes,
            kept_at: kept.kept_at_ms,
            expires_at: keep_deleted.and_then(|keep| kept.expires_at(keep)),
        };
        let mut all = Vec::new();
        for kept in tables.kept().await.map_err(part_error)? {
            let size_bytes = tables.kept_bytes(&kept).await.map_err(part_error)?;
            all.push(shown(kept, size_bytes));
        }
        all.extend(self.backups.list().await?.iter().map(shown_backup));
        Ok(all)
    }

    async fn hide_leftovers(&self, site: &SiteRecord, account: AccountId) -> Result<(), PartError> {
        let Some(tables) = &self.tables else { return Ok(()) };
        self.backups.set_aside(site, account).await?;
        tables.hide_recovered(account).await.map_err(part_error)
    }

    async fn expire_kept(&self, site: &SiteRecord) -> Result<(), PartError> {
        let Some(tables) = &self.tables else { return Ok(()) };
        tables.expire_kept(site.keep_deleted(), EXPIRED_AT_ONCE).await.map_err(part_error)
    }

    async fn recover(&self, kept: &Kept, name: &str) -> Result<(), PartError> {
        if kept.kind == BACKUP {
            if name != kept.name {
                let message = "a backup keeps its name: recover it without --as";
                return Err(PartError::new(ErrorKind::Invalid, message));
            }
            let was_kept = self.backups.recover(&self.find_backup(kept).await?).await?;
            return was_kept.then_some(()).ok_or_else(backup_not_kept);
        }
        let (tables, id) = self.find(kept)?;
        let name =
            TableName::new(name).map_err(|error| PartError::new(ErrorKind::Invalid, error))?;
        tables.recover(id, &name).await.map_err(part_error)
    }

    async fn discard(&self, kept: &Kept) -> Result<(), PartError> {
        if kept.kind == BACKUP {
            let was_kept = self.backups.discard(&self.find_backup(kept).await?).await?;
            return was_kept.then_some(()).ok_or_else(backup_not_kept);
        }
        let (tables, id) = self.find(kept)?;
        tables.discard(id).await.map_err(part_error)
    }
}

fn part_error(error: impl Into<SiteError>) -> PartError {
    let error = error.into();
    PartError::new(error.kind(), error)
}
