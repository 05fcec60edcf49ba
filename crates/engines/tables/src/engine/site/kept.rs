//! Tables that a site has set aside. Each stays an ordinary table under a hidden name, so that checks, rotations of keys and
//! backups of the metadata cover it.

use std::time::Duration;

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Cursor, Guard, KeyRange, Write};
use tenancy::TableRef;
use types::{AccountId, Revision, TableId, TableName, UnixMillis};

use super::SiteTables;
use super::copy::hidden_name;
use super::forward::forward_gap;
use super::session::Session;
use super::stored::{Renaming, StoredTable};
use crate::error::{Failure, SiteError};
use crate::recovery::TablePhase;
use crate::schema::place::{counters, counts};
use crate::schema::site::{KeepCause, KeptTable, SiteMark, SiteState};
use crate::schema::table;

impl KeptTable {
    /// When it is discarded; `None` if only an operator discards it.
    pub fn expires_at(&self, keep_deleted: Duration) -> Option<UnixMillis> {
        let keep_ms = u64::try_from(keep_deleted.as_millis()).unwrap_or(u64::MAX);
        let expires = self.cause == KeepCause::Deleted && !self.is_shown;
        expires.then(|| UnixMillis(self.kept_at_ms.0.saturating_add(keep_ms)))
    }
}

/// A kept table's two records.
struct Found {
    kept: KeptTable,
    read: Revision,
    stored: StoredTable,
}

impl SiteTables {
    /// The tables that were set aside.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn kept(&self) -> Result<Vec<KeptTable>, Failure> {
        let all = control::read_all(self.kv(), control::KEPT_TABLE).await?;
        Ok(all.into_iter().map(|(kept, _)| kept).collect())
    }

    /// The bytes that the items of a kept table count; `None` if it is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn kept_bytes(&self, kept: &KeptTable) -> Result<Option<u64>, Failure> {
        let place = TableRef::new(kept.account, kept.stored_as.clone());
        let Some(stored) = StoredTable::read(self.kv(), place).await? else { return Ok(None) };
        let keys = counters(stored.table.id, stored.table.settings.counts_by_slice);
        let [_, bytes] = counts(&self.kv().multi_get(&keys).await?);
        Ok(bytes.and_then(|bytes| u64::try_from(bytes).ok()))
    }

    /// The names of at most `max` tables of any tenant, without those that were set aside.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn some_tables(&self, max: usize) -> Result<Vec<TableName>, Failure> {
        let mut records = Cursor::live(self.kv(), KeyRange::prefix(&table::all_tenants()?));
        let mut names = Vec::new();
        while names.len() < max
            && let Some(entry) = records.next().await?
        {
            let mark = StoredTable::of(&entry).and_then(|stored| stored.table.site);
            if matches!(mark, None | Some(SiteMark::Forwarded | SiteMark::ReadOnly)) {
                names.extend(table::place_of(&entry.key).map(|place| place.name));
            }
        }
        Ok(names)
    }

    /// Gives a kept table back to its tenant as `name`. On a site that takes writes it becomes an ordinary table, and a
    /// standby gets a fresh copy. Elsewhere clients can read it, and it stays among the kept ones until the site takes writes.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn recover(&self, id: TableId, name: &TableName) -> Result<(), SiteError> {
        kv::transact(self.runtime(), || async {
            match self.try_recover(id, name).await {
                Err(SiteError::Superseded) => Ok(None),
                recovered => recovered.map(|is_committed| is_committed.then_some(())),
            }
        })
        .await
    }

    async fn try_recover(&self, id: TableId, name: &TableName) -> Result<bool, SiteError> {
        let Found { mut kept, read, stored } = self.find_kept(id).await?;
        let mut session = Session::open(self.inner()).await?;
        // Half-way through, a name looks free that a hidden table is about to take.
        self.finish_swap(&mut session).await?;
        let mode = session.state.mode;
        let place = TableRef::new(kept.account, name.clone());
        let mut renaming = Renaming::default();
        if place != stored.place {
            let key = table::key(&place)?;
            if self.kv().get(&key).await?.is_some() {
                return Err(SiteError::Exists(name.clone()));
            }
            renaming.batch.guard(Guard::Absent(key));
        }
        let mark = if mode.takes_writes() { mode.mark() } else { Some(SiteMark::Shown) };
        let table = stored.table.marked(mark);
        renaming.rename(self.inner(), &stored, &place, &table).await?;
        let mut batch = renaming.into_batch();
        let key = KeptTable::key(id)?;
        if mode.takes_writes() {
            batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key));
        } else {
            kept.stored_as = name.clone();
            kept.is_shown = true;
            control::put(&mut batch, key, Some(read), &kept)?;
        }
        if table.is_forwarded() {
            forward_gap(&mut batch, &place, &table);
        }
        if session.revision.is_none() {
            batch.guard(Guard::Absent(SiteState::key()?));
            return Ok(self.inner().commit(batch).await?);
        }
        // A new version of the state stops a call that has seen the name free.
        let next = session.state.clone();
        session.commit(batch, next).await
    }

    /// Hides the tables of `account` again that were recovered while the site took no writes.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn hide_recovered(&self, account: AccountId) -> Result<(), SiteError> {
        let mut shown = self.kept().await?;
        shown.retain(|kept| kept.account == account && kept.is_shown);
        for kept in shown {
            kv::transact(self.runtime(), || async {
                match self.try_hide(kept.id).await {
                    Err(SiteError::Superseded) => Ok(None),
                    Err(SiteError::NotKept) => Ok(Some(())),
                    hidden => hidden.map(|is_committed| is_committed.then_some(())),
                }
            })
            .await?;
        }
        Ok(())
    }

    async fn try_hide(&self, id: TableId) -> Result<bool, SiteError> {
        let mut session = Session::open(self.inner()).await?;
        let found = self.find_kept(id).await?;
        if !found.kept.is_shown {
            return Ok(true);
        }
        let mut renaming = Renaming::default();
        self.hide(&mut renaming, &found.stored).await?;
        let mut batch = renaming.into_batch();
        batch.use_reserve();
        let next = session.state.clone();
        session.commit(batch, next).await
    }

    /// Deletes a kept table.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn discard(&self, id: TableId) -> Result<(), SiteError> {
        kv::transact(self.runtime(), || async {
            let found = self.find_kept(id).await?;
            Ok(self.remove_kept(&found).await?.then_some(()))
        })
        .await
    }

    /// Deletes up to `max` tables that the primary deleted more than `keep_deleted` ago.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn expire_kept(&self, keep_deleted: Duration, max: usize) -> Result<(), SiteError> {
        let now = self.runtime().clock.certain();
        let is_due = |kept: &KeptTable| kept.expires_at(keep_deleted).is_some_and(|at| at <= now);
        let mut due = self.kept().await?;
        due.retain(is_due);
        due.truncate(max);
        for kept in due {
            // An operator may have recovered it meanwhile.
            match self.find_kept(kept.id).await {
                Ok(found) if is_due(&found.kept) => drop(self.remove_kept(&found).await?),
                Ok(_) | Err(SiteError::NotKept) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn remove_kept(&self, found: &Found) -> Result<bool, Failure> {
        let key = KeptTable::key(found.kept.id)?;
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), Some(found.read)).write(Write::Delete(key)).frees_room();
        found.stored.remove(&mut batch)?;
        self.inner().commit(batch).await
    }

    async fn find_kept(&self, id: TableId) -> Result<Found, SiteError> {
        let found = control::read::<KeptTable>(self.kv(), &KeptTable::key(id)?).await?;
        let (kept, read) = found.ok_or(SiteError::NotKept)?;
        let place = TableRef::new(kept.account, kept.stored_as.clone());
        let stored = StoredTable::read(self.kv(), place).await?;
        let stored = stored.filter(|stored| stored.table.id == id).ok_or(SiteError::NotKept)?;
        Ok(Found { kept, read, stored })
    }

    /// Frees the name of a table, and keeps its items. A table that was never completely filled is removed.
    pub(super) async fn set_aside(
        &self,
        renaming: &mut Renaming,
        stored: &StoredTable,
        cause: KeepCause,
    ) -> Result<(), Failure> {
        if stored.table.settings.phase == Some(TablePhase::Creating) {
            return stored.remove(&mut renaming.batch);
        }
        let kept = KeptTable {
            v: FORMAT_VERSION,
            id: stored.table.id,
            account: stored.place.owner,
            name: stored.place.name.clone(),
            stored_as: stored.place.name.clone(),
            is_shown: false,
            cause,
            kept_at_ms: self.runtime().clock.timestamp(),
        };
        self.store_hidden(renaming, stored, kept).await
    }

    /// Hides a recovered table again, as when the primary has a table of its name. An operator wanted it, so it does not expire.
    pub(super) async fn hide(
        &self,
        renaming: &mut Renaming,
        stored: &StoredTable,
    ) -> Result<(), SiteError> {
        let kept = match self.find_kept(stored.table.id).await {
            Err(SiteError::NotKept) => return Err(SiteError::Superseded),
            found => found?.kept,
        };
        let kept = KeptTable { is_shown: false, cause: KeepCause::Unsent, ..kept };
        Ok(self.store_hidden(renaming, stored, kept).await?)
    }

    async fn store_hidden(
        &self,
        renaming: &mut Renaming,
        stored: &StoredTable,
        mut kept: KeptTable,
    ) -> Result<(), Failure> {
        let entropy = &self.runtime().entropy;
        let mut table = stored.table.marked(Some(SiteMark::Kept));
        // It is another table from here on: its successor may have the same shared id.
        table.shared_id = Some(TableId::new(entropy.nonzero_u64()));
        table.settings.log = None;
        table.settings.phase = None;
        kept.stored_as = hidden_name(entropy.nonzero_u64(), table.id)?;
        let place = TableRef::new(kept.account, kept.stored_as.clone());
        renaming.rename(self.inner(), stored, &place, &table).await?;
        renaming.batch.put(KeptTable::key(table.id)?, control::encode(&kept)?);
        Ok(())
    }
}
