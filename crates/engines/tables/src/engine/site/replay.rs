//! Applies the primary's commits and the pages of a fresh copy. Neither throughput nor a quota refuses them.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kv::{Batch, Key, Write};
use serde::{Deserialize, Serialize};
use tenancy::TableRef;
use types::{AccountId, Revision, TableId, limits};

use super::SiteTables;
use super::copy::hidden_name;
use super::definitions::{Followed, empty_like, follow, jobs_of, recovery_days, set_recovery};
use super::forward::DIGEST_BYTES;
use super::sending::{CopyPage, LogPage};
use super::session::{Conflicts, Session};
use super::stored::{Renaming, StoredTable, put_jobs};
use crate::codec;
use crate::engine::cached_table::{CachedTable, Growth};
use crate::engine::{TableHandle, policies};
use crate::error::{Failure, SiteError};
use crate::schema::order::TakenOrder;
use crate::schema::site::{KeepCause, OrderSharing, Replica, SiteMark, TableMode};
use crate::schema::site_log::{EntryKind, Header, PolicyChange, SiteEntry, TablePayload};
use crate::schema::table;
use crate::schema::transaction::{self, Quarter};
use crate::value::Item;

/// A batch takes whole commits until it has so many entries or bytes of them.
const BATCH_ENTRIES: usize = 512;
const BATCH_ENTRY_BYTES: usize = 1 << 20;
/// Several commits share a batch only while the items that they replace, and the batch itself, are smaller.
const SHARED_MAX_BYTES: usize = limits::KV_BATCH_MAX_BYTES / 2;
const ITEMS_PER_READ: usize = 64;

/// How far a standby has followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Changes with each commit of the standby. A call that names another version changes nothing.
    pub version: Revision,
    /// The positions.
    pub replica: Replica,
    /// The order that a fresh copy could have.
    #[serde(default)]
    pub possible_order: OrderSharing,
}

/// What a primary sends to a standby whose status it knows.
pub struct Delivery {
    /// The version of that status.
    pub expected: Revision,
    /// The commits that follow its position.
    pub log: LogPage,
    /// The next page of its fresh copy, which was read after `log`.
    pub page: Option<CopyPage>,
}

/// Entries that commit together.
#[derive(Clone, Copy)]
struct Unit<'a> {
    entries: &'a [SiteEntry],
    /// The position that they complete.
    through: Option<Revision>,
}

impl Unit<'_> {
    fn is_of_items(&self) -> bool {
        self.entries.iter().all(|entry| entry.header.kind.is_of_items())
    }
}

/// The tables of some entries, by their owner and shared id. `None` for one that a fresh copy has not reached.
type Tables = HashMap<(AccountId, TableId), Option<Arc<CachedTable>>>;

/// An entry that changes the item at `at`.
struct ItemWrite<'a> {
    known: &'a CachedTable,
    at: Key,
    new: Option<Item>,
    is_expiry: bool,
}

/// An item before and after a batch.
struct NetChange<'a> {
    known: &'a CachedTable,
    revision: Option<Revision>,
    old: Option<Item>,
    new: Option<Item>,
}

impl SiteTables {
    /// How far this standby has followed.
    ///
    /// # Errors
    /// [`Failure::ReadOnly`] unless the tables follow; [`SiteError`].
    #[runtime::boxed]
    pub async fn replica_status(&self) -> Result<ReplicaStatus, SiteError> {
        self.status_of(&self.follow_session().await?).await
    }

    /// Applies a delivery. After an error, a part of its commits may have been applied.
    ///
    /// # Errors
    /// [`SiteError::Superseded`] if the status is not the expected one, and the others of [`SiteError`].
    #[runtime::boxed]
    pub async fn apply(&self, delivery: Delivery) -> Result<ReplicaStatus, SiteError> {
        let mut session = self.follow_session().await?;
        let status = self.status_of(&session).await?;
        if status.version != delivery.expected || status.replica.receiving().is_none() {
            return Err(SiteError::Superseded);
        }
        if delivery.page.is_some() && status.replica.copy.is_none() {
            return Err(SiteError::Diverged("a page belongs to no copy"));
        }
        self.apply_units(&mut session, &units_of(&delivery)).await?;
        if status.replica.copy.is_some() {
            self.advance_copy(&mut session, &delivery).await?;
        }
        self.status_of(&session).await
    }

    pub(super) async fn status_of(
        &self,
        session: &Session<'_>,
    ) -> Result<ReplicaStatus, SiteError> {
        let status = session.revision.zip(session.state.replica.clone());
        let (version, replica) = status.ok_or(Failure::ReadOnly)?;
        let possible_order = match replica.receiving_order() {
            OrderSharing::Shared => OrderSharing::Shared,
            OrderSharing::Separate => self.possible_order().await?,
        };
        Ok(ReplicaStatus { version, replica, possible_order })
    }

    /// Whether this site's format lets it share the order of scans.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn possible_order(&self) -> Result<OrderSharing, Failure> {
        let may_share = tenancy::formats::is_format_5(self.kv()).await?;
        Ok(if may_share { OrderSharing::Shared } else { OrderSharing::Separate })
    }

    pub(super) async fn follow_session(&self) -> Result<Session<'_>, SiteError> {
        let mut session = Session::open(self.inner()).await?;
        if session.state.mode != TableMode::Following || !session.state.is_marked {
            return Err(Failure::ReadOnly.into());
        }
        self.finish_swap(&mut session).await?;
        Ok(session)
    }

    async fn apply_units(
        &self,
        session: &mut Session<'_>,
        mut units: &[Unit<'_>],
    ) -> Result<(), SiteError> {
        let copy = session.state.replica.as_ref().and_then(|it| Some(it.copy.as_ref()?.id));
        let order =
            session.state.replica.as_ref().map(Replica::receiving_order).unwrap_or_default();
        let mut units_max = BATCH_ENTRIES;
        let mut conflicts = Conflicts::default();
        while !units.is_empty() {
            let (group, rest) = units.split_at(group_len(units).min(units_max));
            let mut emptied = Vec::new();
            let batch = match group {
                [Unit { entries: [entry], .. }] if !entry.header.kind.is_of_items() => {
                    Some(self.table_batch(entry, copy, order).await?)
                }
                _ => self.items_batch(group, copy, &mut emptied).await?,
            };
            let Some(batch) = batch else {
                if group.len() == 1 {
                    return Err(SiteError::Diverged("a commit is too large for this site"));
                }
                units_max = group.len() / 2;
                continue;
            };
            let through = group.iter().rev().find_map(|unit| unit.through);
            let next = session.with_replica(|replica| advance(replica, through));
            // The workers of indexes and keys change this site's tables, too.
            if conflicts.count(session.commit(batch, next).await?)? {
                units = rest;
                for (known, at) in emptied {
                    self.inner().forget_collection(&known, &at).await;
                }
            }
        }
        Ok(())
    }

    /// The batch for entries of items; `None` if it would be too large. Adds the places of removed items to `emptied`.
    async fn items_batch(
        &self,
        group: &[Unit<'_>],
        copy: Option<u64>,
        emptied: &mut Vec<(Arc<CachedTable>, Key)>,
    ) -> Result<Option<Batch>, SiteError> {
        let entries = || group.iter().flat_map(|unit| unit.entries);
        let mut tables = Tables::new();
        for SiteEntry { header, .. } in entries() {
            if let Entry::Vacant(vacant) = tables.entry(table_key(header)) {
                vacant.insert(self.table_of_items(header, copy).await?);
            }
        }
        let mut writes = Vec::new();
        let mut tokens = BTreeMap::new();
        for entry in entries() {
            let Some(Some(known)) = tables.get(&table_key(&entry.header)) else { continue };
            match entry.header.kind {
                // A promotion discards the copy, and a token must not outlive its transaction.
                EntryKind::Token if copy.is_some() => {}
                EntryKind::Token => tokens.extend([self.token_record(known, entry).await?]),
                _ => writes.push(item_write(known, entry)?),
            }
        }
        let max_bytes = if group.len() == 1 { usize::MAX } else { SHARED_MAX_BYTES };
        let Some(mut changes) = self.read_items(&writes, max_bytes).await? else { return Ok(None) };
        let mut batch = Batch::default();
        for ItemWrite { known, at, new, is_expiry } in writes {
            let change = changes.get_mut(&at).ok_or(Failure::Damaged)?;
            if copy.is_none() {
                known.tell(&mut batch, &at, change.new.as_ref(), new.as_ref(), is_expiry)?;
            }
            change.new = new;
        }
        let mut growth = HashMap::<TableId, Growth>::new();
        for (at, NetChange { known, revision, old, new }) in &changes {
            if old != new {
                let grown = known.change(&mut batch, at, *revision, old.as_ref(), new.as_ref())?;
                *growth.entry(known.table.id).or_default() += grown;
            }
        }
        for known in tables.values().flatten() {
            known.guard(&mut batch);
            known.grow(&mut batch, growth.remove(&known.table.id).unwrap_or_default());
            if known.table.settings.counts_collections {
                let own = changes.iter().filter(|(_, it)| it.known.table.id == known.table.id);
                let removed = own.filter(|(_, it)| it.new.is_none());
                emptied.extend(removed.map(|(at, _)| (known.clone(), at.clone())));
            }
        }
        batch.writes.extend(tokens.into_iter().map(|(key, value)| Write::Put(key, value.into())));
        Ok(has_room(&batch, max_bytes).then_some(batch))
    }

    async fn table_of_items(
        &self,
        header: &Header,
        copy: Option<u64>,
    ) -> Result<Option<Arc<CachedTable>>, SiteError> {
        match self.inner().read_any_table(&place_of(header, copy)?).await {
            Ok(known) if known.table.shared_id() == header.shared_id => Ok(Some(known)),
            // The copy will read these items later, or their table is gone.
            Err(Failure::NoTable) if copy.is_some() => Ok(None),
            Ok(_) | Err(Failure::NoTable) => Err(SiteError::Diverged("a table is missing")),
            Err(failure) => Err(failure.into()),
        }
    }

    /// The stored items of `writes`, as yet unchanged. `None` if they have more than `max_bytes`.
    async fn read_items<'a>(
        &self,
        writes: &[ItemWrite<'a>],
        max_bytes: usize,
    ) -> Result<Option<BTreeMap<Key, NetChange<'a>>>, SiteError> {
        let places: BTreeMap<_, _> = writes.iter().map(|write| (&write.at, write.known)).collect();
        let places = Vec::from_iter(places);
        let mut changes = BTreeMap::new();
        let mut bytes = 0;
        for places in places.chunks(ITEMS_PER_READ) {
            let keys: Vec<Key> = places.iter().map(|(at, _)| (*at).clone()).collect();
            for (&(at, known), stored) in places.iter().zip(self.kv().multi_get(&keys).await?) {
                bytes += stored.as_ref().map_or(0, |stored| stored.value.len());
                let old = match stored.as_ref().map(|it| known.open(at, &it.value)).transpose() {
                    Err(Failure::Damaged) => return Err(SiteError::Diverged("an item is damaged")),
                    old => old?,
                };
                let revision = stored.map(|stored| stored.revision);
                changes.insert(at.clone(), NetChange { known, revision, new: old.clone(), old });
            }
            if bytes > max_bytes {
                return Ok(None);
            }
        }
        Ok(Some(changes))
    }

    /// The record by which this site knows a repetition of the primary's transaction.
    async fn token_record(
        &self,
        known: &CachedTable,
        entry: &SiteEntry,
    ) -> Result<(Key, Vec<u8>), Failure> {
        let (digest, token) =
            entry.payload.split_at_checked(DIGEST_BYTES).ok_or(Failure::Damaged)?;
        let now = Quarter::of(self.runtime().clock.now());
        self.inner().forget_transactions(known.place.owner, now).await?;
        let key = transaction::key(known.place.owner, now, known.tenant.partition(0, token));
        Ok((key, transaction::encode(known.tenant.partition(0, digest))))
    }

    /// The batch for an entry about a table as a whole. Applying the entry twice does no harm.
    async fn table_batch(
        &self,
        entry: &SiteEntry,
        copy: Option<u64>,
        order: OrderSharing,
    ) -> Result<Batch, SiteError> {
        let header = &entry.header;
        let found = StoredTable::read(self.kv(), place_of(header, copy)?).await?;
        let own = found.as_ref().filter(|found| found.table.shared_id() == header.shared_id);
        let mut renaming = Renaming::default();
        match (header.kind, own) {
            (EntryKind::Removal, None) => {}
            (EntryKind::Removal, Some(own)) if copy.is_some() => own.remove(&mut renaming.batch)?,
            (EntryKind::Removal, Some(own)) => {
                self.set_aside(&mut renaming, own, KeepCause::Deleted).await?;
            }
            (EntryKind::Table, _) => {
                match found.as_ref().filter(|_| own.is_none()) {
                    None => {}
                    Some(other) if other.table.site == Some(SiteMark::Shown) => {
                        self.hide(&mut renaming, other).await?;
                    }
                    Some(_) => return Err(SiteError::Diverged("another table has the name")),
                }
                self.define(&mut renaming.batch, entry, own, copy, order).await?;
            }
            _ => return Err(SiteError::Diverged("the log has a gap")),
        }
        Ok(renaming.into_batch())
    }

    /// Adds the creation or the change of a table.
    async fn define(
        &self,
        batch: &mut Batch,
        entry: &SiteEntry,
        own: Option<&StoredTable>,
        copy: Option<u64>,
        order: OrderSharing,
    ) -> Result<(), SiteError> {
        let header = &entry.header;
        let TablePayload { table: primary, policy, order_key } =
            serde_json::from_slice(&entry.payload).map_err(|_| Failure::Damaged)?;
        let place = place_of(header, copy)?;
        let entropy = &self.runtime().entropy;
        let local = match own {
            Some(own) => {
                own.guard(batch)?;
                own.table.clone()
            }
            None if copy.is_none() && policy == PolicyChange::Keep => {
                return Err(SiteError::Diverged("a table is missing"));
            }
            None => {
                let keys = self.inner().config.keychain.recorded(header.owner).await?;
                let keys = keys.ok_or(Failure::NoKeys)?;
                batch.guard(keys.guard);
                let id = TableId::new(entropy.nonzero_u64());
                let taken = match (order, &order_key) {
                    (OrderSharing::Separate, _) => None,
                    (OrderSharing::Shared, Some(key)) => {
                        Some(TakenOrder::of(&primary, key, &keys.keys, &**entropy)?)
                    }
                    (OrderSharing::Shared, None) => {
                        return Err(SiteError::Diverged("a table has come without its order"));
                    }
                };
                let may_spread = self.inner().may_spread().await?;
                empty_like(&primary, id, may_spread, taken).sealed_under(keys.newest)
            }
        };
        let days = recovery_days(&primary);
        let mark = match copy {
            Some(_) => SiteMark::Copying { name: header.name.clone(), recovery_days: days },
            None => SiteMark::ReadOnly,
        };
        let site_tag = (entropy.nonzero_u64() as u16).max(1);
        let Followed { mut table, jobs } =
            follow(&local.marked(Some(mark)), &primary, site_tag, order)
                .ok_or(SiteError::Diverged("a table has no room for another index or stream"))?;
        if copy.is_none() && days != recovery_days(&table) {
            let read = own.map_or(Revision(0), |own| own.revision);
            set_recovery(&mut table, days, read, self.runtime().clock.now());
            let handle = TableHandle { owner: place.owner, name: place.name.clone(), id: table.id };
            (self.mark_recovery)(batch, &handle)?;
        }
        batch.put(table::key(&place)?, table.encode()?);
        put_jobs(batch, &place, &table, if own.is_some() { jobs } else { jobs_of(&table) })?;
        match policy {
            PolicyChange::Keep => {}
            PolicyChange::Remove => drop(batch.write(Write::Delete(policies::key(&place)?))),
            PolicyChange::Put(policy) => policies::put(batch, &place, table.id, &policy)?,
        }
        Ok(())
    }
}

/// Moves the position of the tables that receive.
pub(super) fn advance(replica: &mut Replica, through: Option<Revision>) {
    let of_copy = replica.copy.as_mut().map(|copy| &mut copy.position);
    if let Some((position, through)) = of_copy.or(replica.position.as_mut()).zip(through) {
        position.through = through;
    }
}

/// A commit of items is one unit. Each entry about a table, and each entry of a page, is a unit of its own.
fn units_of(delivery: &Delivery) -> Vec<Unit<'_>> {
    let alone = |entry| Unit { entries: std::slice::from_ref(entry), through: None };
    let mut units = Vec::new();
    for commit in &delivery.log.commits {
        let whole = Unit { entries: &commit.entries, through: None };
        if whole.is_of_items() {
            units.push(whole);
        } else {
            units.extend(commit.entries.iter().map(alone));
        }
        if let Some(last) = units.last_mut() {
            last.through = Some(commit.revision);
        }
    }
    if let Some(last) = units.last_mut() {
        last.through = Some(delivery.log.through);
    }
    units.extend(delivery.page.iter().flat_map(|page| &page.entries).map(alone));
    units
}

/// How many of the first units share a batch: at least one.
fn group_len(units: &[Unit<'_>]) -> usize {
    let mut entries = 0;
    let mut bytes = 0;
    let fits = |unit: &&Unit<'_>| {
        entries += unit.entries.len();
        bytes += unit.entries.iter().map(SiteEntry::bytes).sum::<usize>();
        unit.is_of_items() && entries <= BATCH_ENTRIES && bytes <= BATCH_ENTRY_BYTES
    };
    units.iter().take_while(fits).count().max(1)
}

/// Whether `batch` has at most `max_bytes`, and the site's state still fits into it.
fn has_room(batch: &Batch, max_bytes: usize) -> bool {
    const STATE_OPS: usize = 4;
    const STATE_BYTES: usize = 4 * limits::KV_KEY_MAX_BYTES;
    batch.guards.len() + batch.writes.len() + STATE_OPS <= limits::KV_BATCH_MAX_OPS
        && batch.bytes() <= max_bytes.min(limits::KV_BATCH_MAX_BYTES - STATE_BYTES)
}

fn table_key(header: &Header) -> (AccountId, TableId) {
    (header.owner, header.shared_id)
}

/// Where this site has the table of an entry: under its name, or hidden in the fresh copy with the id `copy`.
fn place_of(header: &Header, copy: Option<u64>) -> Result<TableRef, Failure> {
    let name = match copy {
        Some(copy) => hidden_name(copy, header.shared_id)?,
        None => header.name.clone(),
    };
    Ok(TableRef::new(header.owner, name))
}

fn item_write<'a>(known: &'a CachedTable, entry: &SiteEntry) -> Result<ItemWrite<'a>, Failure> {
    let item = codec::decode(&entry.payload)?;
    let at = known.places().of(&item, None).ok_or(Failure::Damaged)?;
    let kind = entry.header.kind;
    let new = (kind == EntryKind::Put).then_some(item);
    Ok(ItemWrite { known, at, new, is_expiry: kind == EntryKind::Expiry })
}
