//! Changes the mode of a site: first in its state, which each creation of a table guards, and then in each table's mark.

use kv::{Batch, Kv, Write};
use tenancy::site::{SiteReading, SiteRecord};

use super::SiteTables;
use super::forward::{forward_gap, forward_removal};
use super::session::{Conflicts, Session};
use super::stored::{Renaming, StoredTable, is_full};
use crate::error::{Failure, SiteError};
use crate::recovery::TablePhase;
use crate::schema::site::{
    KeepCause, KeptTable, OwnLog, SiteMark, SiteState, StandbyTables, TableMode,
};

/// The mark of a table that `batch` creates. The batch commits only in the present mode.
pub(in crate::engine) async fn mark_of_new_table(
    kv: &dyn Kv,
    batch: &mut Batch,
) -> Result<Option<SiteMark>, Failure> {
    let found = SiteState::read(kv).await?;
    batch.unchanged(SiteState::key()?, found.as_ref().map(|(_, revision)| *revision));
    let mode = found.map_or(TableMode::Alone, |(state, _)| state.mode);
    if mode.takes_writes() { Ok(mode.mark()) } else { Err(Failure::ReadOnly) }
}

impl SiteTables {
    /// Puts all tables into `mode`, while the record of the site's role equals `site`. A repetition resumes.
    ///
    /// # Errors
    /// [`SiteError::Superseded`] if that record has changed; [`Failure`].
    #[runtime::boxed]
    pub async fn set_mode(&self, mode: TableMode, site: &SiteRecord) -> Result<(), SiteError> {
        kv::transact(self.runtime(), || async {
            let role = SiteReading::read(self.kv()).await?;
            if role.record() != Some(site) {
                return Err(SiteError::Superseded);
            }
            let mut session = Session::open(self.inner()).await?;
            session.role = Some(role);
            match self.enter(&mut session, mode).await {
                // A call of the other site was still under way.
                Err(SiteError::Superseded) => Ok(None),
                entered => entered.map(Some),
            }
        })
        .await
    }

    async fn enter(&self, session: &mut Session<'_>, mode: TableMode) -> Result<(), SiteError> {
        if session.state.mode != mode {
            self.finish_swap(session).await?;
            let next = self.state_in(mode, &session.state).await?;
            session.store(next).await?;
        }
        let mut conflicts = Conflicts::default();
        while !session.state.is_marked {
            let mut renaming = Renaming::default();
            let mut next = session.state.clone();
            let tables = StoredTable::all(self.kv()).await?;
            let mut tables = tables.iter();
            for stored in tables.by_ref() {
                if inherited_phase(stored, &session.state) == Some(TablePhase::Deleting) {
                    // Its last backup stays at the other site, so this is the only copy here.
                    self.set_aside(&mut renaming, stored, KeepCause::Deleted).await?;
                    let marked = stored.table.marked(mode.mark());
                    forward_removal(&mut renaming.batch, &stored.place, &marked);
                } else {
                    mark(&mut renaming.batch, stored, &session.state)?;
                }
                if is_full(&renaming.batch) {
                    break;
                }
            }
            if tables.next().is_none() {
                next.is_marked = true;
                next.drops_unfinished = false;
            }
            let mut batch = renaming.into_batch();
            // A full store must not keep a site from changing its role.
            batch.use_reserve();
            conflicts.count(session.commit(batch, next).await?)?;
        }
        Ok(())
    }

    async fn state_in(&self, mode: TableMode, state: &SiteState) -> Result<SiteState, Failure> {
        let mut next = state.clone();
        next.mode = mode;
        next.is_marked = false;
        match mode {
            TableMode::Frozen => {}
            TableMode::Following => {
                if let Some(log) = state.log.filter(|_| state.replica.is_none()) {
                    let now = self.kv().revision().await?;
                    next.unshared_through = log.standby.copied_through.map(|it| it.min(now));
                }
                next.replica.get_or_insert_default();
            }
            TableMode::Alone => {
                next.drops_unfinished |= next.replica.take().is_some();
                next.log = None;
                next.unshared_through = None;
            }
            TableMode::Leading => {
                let replica = next.replica.take();
                next.drops_unfinished |= replica.is_some();
                // After a switchover that was given up, the former log goes on.
                if replica.is_some() || next.log.is_none() {
                    let id = self.runtime().entropy.nonzero_u64();
                    let start = self.kv().revision().await?;
                    let base = replica.as_ref().and_then(|replica| replica.position);
                    let order = replica.map(|replica| replica.order).unwrap_or_default();
                    let standby =
                        StandbyTables { order, copied_through: next.unshared_through.take() };
                    next.log =
                        Some(OwnLog { id, start, floor: start, base, confirmed: None, standby });
                }
            }
        }
        Ok(next)
    }
}

/// The phase of a table whose creation or deletion the former primary has left unfinished. No job here would finish it.
fn inherited_phase(stored: &StoredTable, state: &SiteState) -> Option<TablePhase> {
    // A client may have begun such work since the mode changed. That table has the new mark already.
    let is_inherited = state.drops_unfinished
        && state.mode.takes_writes()
        && stored.table.site == Some(SiteMark::ReadOnly);
    stored.table.settings.phase.filter(|_| is_inherited)
}

/// Adds what the mode of `state` changes in one table.
fn mark(batch: &mut Batch, stored: &StoredTable, state: &SiteState) -> Result<(), Failure> {
    match stored.table.site {
        Some(SiteMark::Copying { .. }) if state.mode.takes_writes() => return stored.remove(batch),
        Some(SiteMark::Shown) if state.mode.takes_writes() => {
            return make_ordinary(batch, stored, state.mode);
        }
        Some(SiteMark::Copying { .. } | SiteMark::Kept | SiteMark::Shown) => return Ok(()),
        None | Some(SiteMark::Forwarded | SiteMark::ReadOnly) => {}
    }
    let table = stored.table.marked(state.mode.mark());
    if inherited_phase(stored, state) == Some(TablePhase::Creating) {
        return StoredTable { place: stored.place.clone(), table, revision: stored.revision }
            .remove(batch);
    }
    if table != stored.table {
        let key = stored.guard(batch)?;
        batch.put(key, table.encode()?);
    }
    Ok(())
}

/// Makes a table that was recovered while the site took no writes one like all others.
fn make_ordinary(batch: &mut Batch, stored: &StoredTable, mode: TableMode) -> Result<(), Failure> {
    let table = stored.table.marked(mode.mark());
    // This guards the record of the kept table too, which changes only together with the table's.
    let key = stored.guard(batch)?;
    batch.put(key, table.encode()?);
    batch.write(Write::Delete(KeptTable::key(table.id)?));
    if table.is_forwarded() {
        forward_gap(batch, &stored.place, &table);
    }
    Ok(())
}
