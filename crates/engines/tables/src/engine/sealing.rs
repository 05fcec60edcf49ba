//! Sealing a tenant's tables anew when its keys were replaced, while they are used.
//!
//! A table's record names the generation that everything is sealed under which is written into it, and every write guards that record. So one
//! commit turns a table to the newest generation, and all that comes later is under it. What was there before is sealed anew page by page, each
//! record guarded to be what was read: one that somebody changed meanwhile is under the new key anyhow. A crash costs a page. When the last table
//! is done, nothing is under the generations before, and they go from the tenant's keys.
//!
//! No item changes by that, and no stream tells of it.
//!
//! An old key may go only when no process writes under it any more. Processes cache keys, and neither a clock nor a poll of
//! the other processes proves that they have stopped. The guard on the table's record does.

use keys::generation_of;
use kv::{Batch, Direction, Entry, Guard, Key};
use tenancy::{Rotation, TableRef};
use types::{TableId, limits};

use super::cached_table::{CachedTable, ENTRY_MAX_BYTES};
use super::{Engine, Inner};
use crate::error::Failure;
use crate::schema::Kind;
use crate::schema::place::{all_of, percent_before};
use crate::schema::table;

/// Records that are sealed anew at once.
const RECORDS_AT_ONCE: usize = 256;
// Each is guarded and put. An item is also put into an index that is being filled, and among the times at which items go.
const _: () = assert!(
    RECORDS_AT_ONCE * (2 * ENTRY_MAX_BYTES + 5 * limits::KV_KEY_MAX_BYTES)
        + 4 * limits::KV_VALUE_MAX_BYTES
        <= limits::KV_BATCH_MAX_BYTES
);

/// Some records of a table, all of one kind.
struct Portion {
    kind: Kind,
    entries: Vec<Entry>,
    /// Where to go on.
    next: Key,
}

/// How far the table is that is being sealed anew, for people who wait for it.
pub fn sealed_so_far(rotation: &Rotation) -> String {
    match rotation.next.as_ref().map(percent_before) {
        None => "begins".to_owned(),
        Some(Some((Kind::Item, percent))) => format!("items, {percent} %"),
        Some(Some((_, percent))) => format!("an index, {percent} %"),
        Some(None) => "the records of its stream".to_owned(),
    }
}

impl Engine {
    /// Goes on with what a tenant has whose keys are being replaced, by a page of records at most. Gives how many were sealed anew.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn seal_anew(&self, rotation: &Rotation) -> Result<usize, Failure> {
        let inner = &self.inner;
        let Some(name) = rotation.table.clone() else { return inner.next_table(rotation).await };
        let recorded = inner.config.keychain.recorded(rotation.tenant).await?;
        let newest = recorded.ok_or(Failure::NoKeys)?.newest;
        let known = match inner.read_any_table(&TableRef::new(rotation.tenant, name)).await {
            Err(Failure::NoTable) => return inner.next_table(rotation).await,
            known => known?,
        };
        if known.table.generation() < newest {
            let table = known.table.sealed_under(newest);
            let mut batch = Batch::default();
            known.guard(&mut batch);
            batch.put(known.key.clone(), table.encode()?);
            // When others changed it meanwhile, it comes again.
            return inner.commit(batch).await.map(|_| 0);
        }
        match inner.portion(known.table.id, rotation.next.as_ref()).await? {
            Some(portion) => inner.seal_portion(&known, rotation, portion).await,
            None => inner.next_table(rotation).await,
        }
    }
}

impl Inner {
    /// Turns to the table behind the one that is done. There is none behind the last: then only the log for a standby may
    /// be under former keys.
    async fn next_table(&self, rotation: &Rotation) -> Result<usize, Failure> {
        let owner = rotation.tenant;
        let first = match table::behind(owner, rotation.table.as_ref())? {
            Some(rest) => self.config.kv.scan(&rest, 1, Direction::Forward).await?.entries.pop(),
            None => None,
        };
        match first {
            Some(entry) => {
                let (name, mut batch) = (table::name_of(&entry.key, owner), Batch::default());
                rotation.go_on(&name.ok_or(Failure::Damaged)?, None, &mut batch)?;
                self.commit(batch).await?;
            }
            None => {
                self.reseal_site_log(owner).await?;
                self.config.keychain.end_rotation(rotation).await?;
            }
        }
        Ok(0)
    }

    /// What is next in a table; `None` behind all of it.
    async fn portion(
        &self,
        table: TableId,
        next: Option<&Key>,
    ) -> Result<Option<Portion>, Failure> {
        for kind in [Kind::Item, Kind::Entry, Kind::Change, Kind::Former] {
            let all = all_of(table, kind);
            let rest = match next {
                Some(next) => all.starting_at(next.clone()),
                None => Some(all.clone()),
            };
            let Some(rest) = rest else { continue };
            let page = self.config.kv.scan(&rest, RECORDS_AT_ONCE, Direction::Forward).await?;
            let Some(last) = page.entries.last() else { continue };
            // What is added behind the end goes on being added, and is under the new key.
            let next = if page.more { last.key.successor() } else { all.end().clone() };
            return Ok(Some(Portion { kind, entries: page.entries, next }));
        }
        Ok(None)
    }

    /// Seals anew what is under a former key. Gives how many records that were.
    async fn seal_portion(
        &self,
        known: &CachedTable,
        rotation: &Rotation,
        portion: Portion,
    ) -> Result<usize, Failure> {
        let (mut batch, mut sealed) = (Batch::default(), 0);
        known.guard(&mut batch);
        rotation.go_on(&known.place.name, Some(&portion.next), &mut batch)?;
        for Entry { key, value, revision } in &portion.entries {
            if generation_of(value)? >= known.table.generation() {
                continue;
            }
            sealed += 1;
            if portion.kind == Kind::Item {
                let item = known.open(key, value)?;
                // Whoever fills an index passes over what was written since it began: so this puts what the index has of it.
                known.change(&mut batch, key, Some(*revision), Some(&item), Some(&item))?;
                continue;
            }
            let place = match portion.kind {
                Kind::Change => known.place_of_change(key)?,
                _ => key.as_bytes().to_vec(),
            };
            let plain = known.tenant.open(&place, value)?;
            batch.guard(Guard::Revision(key.clone(), *revision));
            batch.put(key.clone(), known.seal_at(&place, &plain)?);
        }
        // When somebody changed one of them meanwhile, they come again, without it.
        Ok(if self.commit(batch).await? { sealed } else { 0 })
    }
}
