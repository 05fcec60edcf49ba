//! The engine: tables and their items as records of the key-value store.
//!
//! A write is one guarded commit: of the item, of what indexes have of it, and of the counters; so an index is never behind its table.
//! What is known of a table is kept in memory, and nothing is done by what is no longer so: each commit guards the table's record, and
//! each read looks at it, too.

mod authorization;
pub(crate) mod cached_table;
mod creation;
mod cuts;
mod indexes;
mod loading;
mod log;
mod policies;
mod quota;
mod read;
mod restored;
mod sealing;
pub mod site;
mod sizes;
mod spreading;
mod statements;
mod streams;
mod throttled;
mod transactions;
mod workers;
mod write;
mod write_coalescer;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use kv::lease::BatchIds;
use kv::{Batch, Cursor, Direction, Guard, KeyRange, Kv, Write, decode_counter};
use parking_lot::Mutex;
use runtime::Runtime;
use tenancy::action::{
    Action, CreateTable, DeleteTable, DescribeTable, DescribeTimeToLive, ListTables,
    ListTagsOfResource, ReadTableSchema, TagResource, UntagResource, UpdateTable, UpdateTimeToLive,
};
use tenancy::metering::GrowthLimit;
use tenancy::{Authorized, Keychain, TableRef};
use types::{AccountId, Revision, TableId, TableName, limits};

use crate::definition::Definition;
use crate::error::{CreateError, DeleteError, Failure, UpdateTableError};
use crate::schema::Kind;
use crate::schema::job::{self, Job, Work};
use crate::schema::order::ScanOrder;
use crate::schema::place::{all_of, collection, counters, counts};
use crate::schema::site::HIDDEN_PREFIX;
use crate::schema::site_log::PolicyChange;
use crate::schema::table::{self, Table};
use crate::schema::transaction::Quarter;
use crate::settings::{
    Billing, Changes, Expiry, ExpiryChange, OnDemandChange, Settings, TAGS_MAX, Throughput, View,
};
use crate::spec::TableSpec;
use crate::throughput::{ProvisionedCapacity, RecentRefusals};
use crate::value::Item;
use cached_table::CachedTable;
use write_coalescer::WriteCoalescer;

pub use crate::schema::change::{Change, ChangeKind, Position};
pub use authorization::{AccessError, TableFacts};
pub use cuts::CutPage;
pub use loading::{CutLoader, FillsTable};
pub use log::{LogEntry, LogUser, ReadsCuts, TableHandle};
pub use policies::{ExpectedPolicy, TableAccessChange, TablePolicyError, ValidPolicy};
pub use read::{Attributes, Found, Selection};
pub use sealing::sealed_so_far;
pub use sizes::IndexSize;
pub use streams::Changes as StreamChanges;
pub use transactions::{Repeatable, TransactWrite, TransactionResult};
pub use write::{BatchWrite, Written};

/// Tables that are known at once; when there are more, they are read again.
const KNOWN_MAX: usize = 10_000;

/// What an engine works with.
#[derive(Clone)]
pub struct EngineConfig {
    /// The records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Ids for batches of the process's writer session.
    pub writer: BatchIds,
    /// What items are sealed with.
    pub keychain: Keychain,
}

/// What there is to say of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The account that it belongs to.
    pub owner: AccountId,
    /// Its name.
    pub name: TableName,
    /// What is recorded of it.
    pub table: Arc<Table>,
    /// Its version: another one, and a higher one, whenever that changes.
    pub version: Revision,
    /// Its items.
    pub items: u64,
    /// What they count together, in bytes.
    pub bytes: u64,
    /// Estimated size of each index, by its name.
    pub indexes: BTreeMap<String, IndexSize>,
}

/// The engine. A clone is another handle of the same.
#[derive(Clone)]
pub struct Engine {
    inner: Arc<Inner>,
}

struct Inner {
    config: EngineConfig,
    known: Mutex<HashMap<TableRef, Arc<CachedTable>>>,
    coalescer: Arc<WriteCoalescer<write::Wanted, write::Answer>>,
    /// When old transactions of accounts were forgotten.
    forgotten: Mutex<HashMap<AccountId, Quarter>>,
    growth_limit: OnceLock<Arc<dyn GrowthLimit>>,
    provisioned: ProvisionedCapacity,
    refusals: RecentRefusals,
}

impl Engine {
    /// Over the records of `config`.
    pub fn new(config: EngineConfig) -> Self {
        Self::with_capacity_rule(config, ProvisionedCapacity::default())
    }

    /// As [`Self::new`], with a rule for the capacity of provisioned tables.
    pub fn with_capacity_rule(config: EngineConfig, provisioned: ProvisionedCapacity) -> Self {
        Self {
            inner: Arc::new(Inner {
                config,
                known: Mutex::default(),
                coalescer: Arc::default(),
                forgotten: Mutex::default(),
                growth_limit: OnceLock::new(),
                provisioned,
                refusals: RecentRefusals::default(),
            }),
        }
    }

    /// Makes a table; with a `stream` of all that becomes of its items, if one is wanted.
    ///
    /// # Errors
    /// [`CreateError`].
    #[runtime::boxed]
    pub async fn create_table(
        &self,
        proof: Authorized<CreateTable>,
        spec: &TableSpec,
        settings: Settings,
        stream: Option<View>,
    ) -> Result<Description, CreateError> {
        self.create_table_with_policy(proof, spec, settings, stream, None).await
    }

    /// Creates a table and its resource policy in one commit. `policy` must have been validated for this table.
    ///
    /// # Errors
    /// [`CreateError`].
    #[runtime::boxed]
    pub async fn create_table_with_policy(
        &self,
        proof: Authorized<CreateTable>,
        spec: &TableSpec,
        settings: Settings,
        stream: Option<View>,
        policy: Option<ValidPolicy>,
    ) -> Result<Description, CreateError> {
        let creator = tenancy::holdings::creator_guard(&proof).map_err(Failure::from)?;
        let definition = Definition::new(spec)?;
        let place = proof.into_resource();
        let mut draft = self.draft_table(place, definition, settings, stream, policy).await?;
        draft.batch.guards.extend(creator);
        let attempt = || self.try_create(&draft, Batch::default());
        kv::transact(&self.inner.config.runtime, attempt).await
    }

    /// What a table is, and how much is in it.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn describe_table(
        &self,
        proof: Authorized<DescribeTable>,
    ) -> Result<Description, Failure> {
        let known = self.inner.read_any_table(&proof.into_resource()).await?;
        self.inner.describe(&known).await
    }

    /// What is known here of a table, which may be what it was a moment ago: whoever relies on it hears so from what it asks next.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn known_table(
        &self,
        proof: Authorized<ReadTableSchema>,
    ) -> Result<Arc<Table>, Failure> {
        Ok(self.inner.table(&proof.into_resource()).await?.table.clone())
    }

    /// What the items count that share an item's partition key, together with their entries in local indexes, in bytes. `None` where the table
    /// has no such indexes, or is from before that was counted.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn collection_bytes(
        &self,
        proof: Authorized<ReadTableSchema>,
        item: &Item,
    ) -> Result<Option<u64>, Failure> {
        let known = self.inner.table(&proof.into_resource()).await?;
        let Some(at) = known.places().of(item, None) else { return Ok(None) };
        if !known.table.settings.counts_collections {
            return Ok(None);
        }
        let found = self.inner.config.kv.get(&collection(known.table.id, &at)).await?;
        let count = found.and_then(|found| decode_counter(&found.value)).unwrap_or_default();
        Ok(Some(u64::try_from(count).unwrap_or_default()))
    }

    /// Removes a table, and says what it was. What was in it is gone at once, and its room is given back by [`Self::sweep`].
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn delete_table(
        &self,
        proof: Authorized<DeleteTable>,
    ) -> Result<Description, DeleteError> {
        let place = proof.into_resource();
        let described = kv::transact(&self.inner.config.runtime, || async {
            let known = self.inner.read_any_table(&place).await?;
            known.table.require_writable()?;
            let Settings { is_protected, log, .. } = &known.table.settings;
            match log {
                _ if *is_protected => return Err(DeleteError::Protected),
                Some(log) if !log.cuts.is_empty() => return Err(DeleteError::InUse),
                Some(_) => return Err(DeleteError::NeedsBackup),
                None => {}
            }
            let described = self.inner.describe(&known).await?;
            Ok(self.inner.commit(known.removal(Batch::default())?).await?.then_some(described))
        })
        .await?;
        self.inner.known.lock().remove(&any_table(&place));
        Ok(described)
    }

    /// Changes how much a table may be used, and whether it can be removed.
    ///
    /// # Errors
    /// [`UpdateTableError`].
    #[runtime::boxed]
    pub async fn update_table(
        &self,
        proof: Authorized<UpdateTable>,
        changes: &Changes,
    ) -> Result<Description, UpdateTableError> {
        self.inner.update(&proof.into_resource(), changes).await
    }

    /// Says when a table's items go by themselves. [`Self::tend_indexes`] removes them.
    ///
    /// # Errors
    /// [`UpdateTableError`].
    #[runtime::boxed]
    pub async fn set_expiry(
        &self,
        proof: Authorized<UpdateTimeToLive>,
        expiry: ExpiryChange,
    ) -> Result<(), UpdateTableError> {
        let changes = Changes { expiry: Some(expiry), ..Changes::default() };
        self.inner.update(&proof.into_resource(), &changes).await.map(drop)
    }

    /// When a table's items go by themselves.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn expiry(&self, proof: Authorized<DescribeTimeToLive>) -> Result<Expiry, Failure> {
        let known = self.inner.read_table(&proof.into_resource()).await?;
        Ok(known.table.settings.expiry.clone())
    }

    /// Gives a table tags, or other values to those that it has.
    ///
    /// # Errors
    /// [`UpdateTableError`].
    pub async fn tag_table(
        &self,
        proof: Authorized<TagResource>,
        tags: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), UpdateTableError> {
        let tags = tags.into_iter().map(|(name, value)| (name, Some(value))).collect();
        self.inner.retag(proof, tags).await
    }

    /// Takes tags from a table.
    ///
    /// # Errors
    /// [`UpdateTableError`].
    pub async fn untag_table(
        &self,
        proof: Authorized<UntagResource>,
        names: impl IntoIterator<Item = String>,
    ) -> Result<(), UpdateTableError> {
        let tags = names.into_iter().map(|name| (name, None)).collect();
        self.inner.retag(proof, tags).await
    }

    /// A table's tags.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn table_tags(
        &self,
        proof: Authorized<ListTagsOfResource>,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let known = self.inner.read_table(&proof.into_resource()).await?;
        Ok(known.table.settings.tags.clone())
    }

    /// The names of the account's tables behind `after`, in their order, at most `max`; and whether there are more.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn list_tables(
        &self,
        proof: Authorized<ListTables>,
        after: Option<&TableName>,
        max: usize,
    ) -> Result<(Vec<TableName>, bool), Failure> {
        let owner = proof.into_resource();
        let range = table::behind(owner, after)?;
        let Some(range) = range else { return Ok((Vec::new(), false)) };
        let max = max.clamp(1, limits::KV_SCAN_MAX_ENTRIES);
        let mut records = Cursor::live(&*self.inner.config.kv, range).page_entries(max + 1);
        let mut names = Vec::new();
        while let Some(entry) = records.next().await? {
            let Some(name) = table::name_of(&entry.key, owner) else { continue };
            let is_hidden = name.as_str().starts_with(HIDDEN_PREFIX)
                && Table::decode(&entry.value).is_some_and(|table| table.is_hidden());
            if is_hidden {
                continue;
            }
            if names.len() == max {
                return Ok((names, true));
            }
            names.push(name);
        }
        Ok((names, false))
    }

    /// Removes records of tables that are gone, a portion of each; gives how many were removed. There is nothing left to do when that is
    /// none.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn sweep(&self) -> Result<usize, Failure> {
        let kv = &self.inner.config.kv;
        let dropped = KeyRange::prefix(&table::all_dropped()?);
        let found = kv.scan(&dropped, limits::LIST_PAGE_MAX_KEYS, Direction::Forward).await?;
        let mut removed = 0;
        for entry in found.entries {
            let Some(id) = table::dropped_id(&entry.key) else { continue };
            let of_table = self.inner.sweep_table(id).await?;
            if of_table == 0 {
                let mut batch = Batch::default();
                batch.write(Write::Delete(entry.key));
                self.inner.commit(batch).await?;
            }
            removed += of_table;
        }
        Ok(removed)
    }
}

impl Inner {
    /// Whether a batch was committed; not, when a guard did not hold.
    async fn commit(&self, batch: Batch) -> Result<bool, Failure> {
        let config = &self.config;
        Ok(kv::commit_known(&*config.kv, (config.writer)(), batch).await?.is_some())
    }

    /// What is known of a table.
    async fn table(&self, place: &TableRef) -> Result<Arc<CachedTable>, Failure> {
        let known = self.known.lock().get(&any_table(place)).cloned();
        match known.filter(|known| place.id.is_none_or(|id| id == known.table.id)) {
            Some(known) => Ok(known),
            None => self.read_table(place).await,
        }
    }

    /// Reads the record of a table that serves requests.
    async fn read_table(&self, place: &TableRef) -> Result<Arc<CachedTable>, Failure> {
        let known = self.read_any_table(place).await?;
        if known.serves_requests() { Ok(known) } else { Err(Failure::NoTable) }
    }

    /// Reads a table's record. A later table of the same name is not the one that a proof with an id covers.
    #[runtime::boxed]
    async fn read_any_table(&self, place: &TableRef) -> Result<Arc<CachedTable>, Failure> {
        let (wanted, place) = (place.id, &any_table(place));
        let key = table::key(place)?;
        let Some(found) = self.config.kv.get(&key).await? else {
            self.known.lock().remove(place);
            return Err(Failure::NoTable);
        };
        let table = Arc::new(Table::decode(&found.value).ok_or(Failure::Damaged)?);
        let tenant = self.config.keychain.of(place.owner, table.generation()).await?;
        let tenant = tenant.ok_or(Failure::NoKeys)?;
        let order = ScanOrder::of(&table, &tenant)?;
        let mut all = self.known.lock();
        let before = all.get(place).filter(|before| before.table.id == table.id);
        let known = Arc::new(CachedTable {
            place: place.clone(),
            buckets: before.map(|before| before.buckets.clone()).unwrap_or_default(),
            provisioned: self.provisioned,
            table,
            key,
            revision: found.revision,
            tenant,
            order,
            runtime: self.config.runtime.clone(),
            new_items: Mutex::default(),
        });
        if all.len() >= KNOWN_MAX {
            // Not what was taken of bounded throughput, as long as there is room.
            all.retain(|_, known| known.is_limited());
        }
        if all.len() >= KNOWN_MAX {
            all.clear();
        }
        if known.serves_requests() {
            all.insert(place.clone(), known.clone());
        } else {
            all.remove(place);
        }
        if wanted.is_none_or(|id| id == known.table.id) { Ok(known) } else { Err(Failure::NoTable) }
    }

    async fn retag<A: Action<Resource = TableRef>>(
        &self,
        proof: Authorized<A>,
        tags: BTreeMap<String, Option<String>>,
    ) -> Result<(), UpdateTableError> {
        let changes = Changes { tags, ..Changes::default() };
        self.update(proof.resource(), &changes).await.map(drop)
    }

    async fn update(
        &self,
        place: &TableRef,
        changes: &Changes,
    ) -> Result<Description, UpdateTableError> {
        kv::transact(&self.config.runtime, || async {
            let known = self.read_table(place).await?;
            known.table.require_writable()?;
            let (mut definition, work) = indexes::changed(&known.table, changes)?;
            check_changes(&definition, &known.table.settings, changes)?;
            let now = self.config.runtime.clock.timestamp();
            let mut settings = known.table.changed(changes, now);
            let stream = settings.change_stream(&mut definition, changes, now)?;
            let stream = stream.map(|number| (number, Work::Trim));
            if settings.tags.len() > TAGS_MAX {
                return Err(UpdateTableError::TooManyTags);
            }
            let table = known.table.with(definition, settings);
            if table == *known.table {
                return Ok(Some(()));
            }
            let mut batch = Batch::default();
            known.replace(&mut batch, &table)?;
            if stream.is_none() && matches!(work, Some((_, Work::Drop))) {
                batch.frees_room();
            }
            for (index, work) in work.into_iter().chain(stream) {
                batch.put(
                    job::key(table.id, index).map_err(Failure::from)?,
                    Job::new(place, work).encode()?,
                );
            }
            Ok(self.commit(batch).await?.then_some(()))
        })
        .await?;
        let newest = self.read_table(place).await?;
        Ok(self.describe(&newest).await?)
    }

    async fn describe(&self, known: &CachedTable) -> Result<Description, Failure> {
        let keys = counters(known.table.id, known.table.settings.counts_by_slice);
        let found = self.config.kv.multi_get(&keys).await?;
        let [items, bytes] =
            counts(&found).map(|count| u64::try_from(count.unwrap_or(0)).unwrap_or(0));
        let indexes = self.index_sizes(known, items, bytes).await?;
        let (name, table) = (known.place.name.clone(), known.table.clone());
        let (owner, version) = (known.place.owner, known.revision);
        Ok(Description { owner, name, table, version, items, bytes, indexes })
    }

    /// Removes some records of a table that is gone; gives how many.
    async fn sweep_table(&self, id: TableId) -> Result<usize, Failure> {
        for kind in Kind::ALL {
            let removed = self.remove_some(&all_of(id, kind), None).await?;
            if removed > 0 {
                return Ok(removed);
            }
        }
        Ok(0)
    }

    /// Removes some records of a range that nobody writes into any more, as the guard says; gives how many.
    async fn remove_some(&self, range: &KeyRange, guard: Option<Guard>) -> Result<usize, Failure> {
        let most = limits::KV_DELETE_RANGE_MAX_KEYS.min(limits::KV_SCAN_MAX_ENTRIES);
        let page = self.config.kv.scan(range, most, Direction::Forward).await?;
        let (Some(first), Some(last)) = (page.entries.first(), page.entries.last()) else {
            return Ok(0);
        };
        // From the first one on: the store passes over all that was deleted in a range while other commits wait.
        let range = range.starting_at(first.key.clone());
        if let Some(range) = range.and_then(|range| range.ending_before(last.key.successor())) {
            let mut batch = Batch::default();
            batch.guards.extend(guard);
            batch.write(Write::DeleteRange(range));
            if !self.commit(batch).await? {
                return Ok(0);
            }
        }
        Ok(page.entries.len())
    }
}

impl CachedTable {
    fn serves_requests(&self) -> bool {
        self.table.settings.phase.is_none() && !self.table.is_hidden()
    }

    /// Adds a change of the table's record that clients see, and that a standby therefore needs.
    fn replace(&self, batch: &mut Batch, table: &Table) -> Result<(), Failure> {
        self.guard(batch);
        batch.put(self.key.clone(), table.encode()?);
        site::forward_table(batch, &self.place, table, PolicyChange::Keep)
    }

    /// Adds the removal of the table to `batch`.
    fn removal(&self, mut batch: Batch) -> Result<Batch, Failure> {
        self.table.require_writable()?;
        self.guard(&mut batch);
        remove_table(&mut batch, &self.place, &self.table)?;
        Ok(batch)
    }
}

/// Adds the removal of a table whose record `batch` guards.
fn remove_table(batch: &mut Batch, place: &TableRef, table: &Table) -> Result<(), Failure> {
    batch.write(Write::Delete(table::key(place)?));
    batch.write(Write::Delete(policies::key(place)?));
    batch.put(table::dropped(table.id)?, Vec::new());
    site::forward_removal(batch, place, table);
    Ok(())
}

/// The same place without the id that a decision relied on.
fn any_table(place: &TableRef) -> TableRef {
    TableRef::new(place.owner, place.name.clone())
}

/// Checks that changes fit the table, and would change something that they name.
fn check_changes(
    definition: &Definition,
    settings: &Settings,
    changes: &Changes,
) -> Result<(), UpdateTableError> {
    let has = |name: &&String| definition.global.iter().any(|index| index.name == **name);
    let mut named = changes.index_throughput.keys().chain(changes.index_on_demand_limits.keys());
    if let Some(unknown) = named.find(|name| !has(name)) {
        return Err(UpdateTableError::NoIndex(unknown.clone()));
    }
    let is_limited = changes.on_demand_limit != OnDemandChange::default()
        || !changes.index_on_demand_limits.is_empty();
    if is_limited && changes.billing.unwrap_or(settings.billing) != Billing::OnDemand {
        return Err(UpdateTableError::NotOnDemand);
    }
    match changes.billing {
        Some(same @ Billing::Provisioned(throughput))
            if same == settings.billing && changes.index_throughput.is_empty() =>
        {
            let Throughput { reads, writes } = throughput;
            Err(UpdateTableError::SameThroughput { reads, writes })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
