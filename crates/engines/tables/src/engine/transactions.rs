//! Several items, written or read as one.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/transaction-apis.html>
//!
//! A transaction is one commit. It guards all that it looked at, so it is serializable with everything else; one that others were faster than is
//! tried again here, and not by the client.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use kv::{Attempt, Batch, Guard, Key, KvError, Reader, Versioned, Write};
use tenancy::action::{
    ConditionCheckItem, DeleteItem, GetItem, PartiQLDelete, PartiQLInsert, PartiQLSelect,
    PartiQLUpdate, PutItem, UpdateItem,
};
use tenancy::{Authorized, TableRef};
use types::{AccountId, limits};

use super::cached_table::{CachedTable, Growth};
use super::quota::Reservation;
use super::site::{Cause, request_digest};
use super::statements::{key_alone, key_and_more};
use super::write::{Change, Mutation, Written};
use super::{Engine, Inner};
use crate::capacity::Capacity;
use crate::definition::KeyError;
use crate::error::{Failure, TransactError, WriteError};
use crate::expression::{Condition, Update};
use crate::partiql::plan::whole_key;
use crate::schema::place::{FIRST_LOG, number_of};
use crate::schema::transaction::{self, Quarter, Shadow};
use crate::throughput::Access;
use crate::value::{Item, item_size};

/// What all items of a transaction may count together, in bytes.
const TRANSACTION_MAX_BYTES: usize = 4 << 20;
/// What is stored of them is at most twice as long, and a little.
const STORED_MAX_BYTES: usize = 2 * TRANSACTION_MAX_BYTES + (64 << 10);
/// Most bytes of a transaction's items, index entries and stream images. The rest of a batch is reserved for the
/// recovery log, so that neither recovery nor a running backup decides whether a transaction fits.
const UNLOGGED_MAX_BYTES: usize = 10 << 20;
/// The log has the items that were read, and a key and a header for each of up to 100 writes.
const LOGGED_MAX_BYTES: usize = STORED_MAX_BYTES + 100 * 2 * limits::KV_KEY_MAX_BYTES;
const _: () = assert!(UNLOGGED_MAX_BYTES + LOGGED_MAX_BYTES <= limits::KV_BATCH_MAX_BYTES);
/// Records that are read at once: of the largest, a few megabytes.
const READS_MAX: usize = 16;

/// One write of a transaction.
#[derive(Debug)]
pub enum TransactWrite {
    /// This item is put in the place of the one with its key.
    Put(Authorized<PutItem>, Item),
    /// The item with this key is changed, or made.
    Update(Authorized<UpdateItem>, Item, Update),
    /// The item with this key is removed.
    Delete(Authorized<DeleteItem>, Item),
    /// The item with this key stays what it is; its condition must hold.
    Check(Authorized<ConditionCheckItem>, Item),
    /// This item is made where there is none yet.
    Insert(Authorized<PartiQLInsert>, Item),
    /// The one item that the condition can hold for is changed.
    UpdateWhere(Authorized<PartiQLUpdate>, Update),
    /// The one item that the condition can hold for is removed.
    DeleteWhere(Authorized<PartiQLDelete>),
    /// The one item that the condition can hold for stays what it is.
    CheckWhere(Authorized<PartiQLSelect>),
}

/// By what a repetition is known.
#[derive(Clone, Copy, Debug)]
pub struct Repeatable<'a> {
    /// `ClientRequestToken`
    pub token: &'a str,
    /// All that is asked for: under the same token it must be the same.
    pub request: &'a [u8],
}

/// Result of a write transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionResult {
    /// The items before and after each write.
    Committed(Vec<Written>),
    /// A transaction with the same token was committed before. These are the current items, and nothing was written.
    Repeated(Vec<Option<Item>>),
}

/// The tables of a transaction.
type Tables = HashMap<TableRef, Arc<CachedTable>>;

/// What a transaction looks at, all as it was at one moment.
struct Seen {
    /// Where each item is, or why it can be nowhere.
    places: Vec<Result<Key, WriteError>>,
    records: HashMap<Key, Versioned>,
}

impl Engine {
    /// Makes all writes, or none.
    ///
    /// # Errors
    /// [`TransactError`].
    #[runtime::boxed]
    pub async fn transact_write<'a>(
        &'a self,
        writes: Vec<(TransactWrite, Option<Condition>)>,
        repeatable: Option<Repeatable<'a>>,
    ) -> Result<TransactionResult, TransactError> {
        let mut changes = Vec::with_capacity(writes.len());
        for (number, (write, condition)) in writes.into_iter().enumerate() {
            changes.push(self.inner.change(number, write, condition).await?);
        }
        share_table_ids(&mut changes);
        let mut tables = self.inner.tables(&changes).await?;
        let admit = |place: &TableRef, known: &CachedTable| {
            let mut of_table = changes.iter().filter(|(table, _)| table == place);
            of_table.try_for_each(|(_, change)| known.admit_write(change))
        };
        self.inner.admit(&mut tables, admit).await?;
        let token = self.inner.token(&tables, &changes, repeatable).await?;
        let (inner, changes, token) = (&self.inner, &changes, token.as_ref());
        kv::transact_with(&inner.config.runtime, tables, |mut tables| async move {
            let more = token.map_or(&[][..], |token| &token.near);
            let Some(seen) = inner.look_at(&mut tables, changes, more).await? else {
                return Ok(Attempt::Retry(tables));
            };
            let mut batch = Batch::default();
            // A repetition evaluates no condition: the items may have changed since the original.
            if let Some(token) = token
                && token.is_repetition(&seen, &mut batch)?
            {
                let items = read_again(&tables, changes, &seen)?;
                return Ok(Attempt::Done(TransactionResult::Repeated(items)));
            }
            let done = carry_out(&tables, changes, seen, &mut batch)?;
            forward(&tables, changes, &done, repeatable, &mut batch)?;
            let reserved = inner.reserve_all(changes, &done)?;
            match inner.commit(batch).await {
                Ok(true) => {
                    inner.account_for(&tables, changes, &done).await?;
                    Ok(Attempt::Done(TransactionResult::Committed(done)))
                }
                Ok(false) => {
                    reserved.into_iter().for_each(Reservation::cancel);
                    Ok(Attempt::Retry(tables))
                }
                Err(Failure::Kv(error)) if matches!(*error, KvError::TooLarge(_)) => {
                    reserved.into_iter().for_each(Reservation::cancel);
                    Err(TransactError::TooMuch)
                }
                Err(failure) => Err(failure.into()),
            }
        })
        .await
    }

    /// The items with these keys, all as they were at one moment.
    ///
    /// # Errors
    /// [`TransactError`].
    #[runtime::boxed]
    pub async fn transact_get(
        &self,
        gets: Vec<(Authorized<GetItem>, Item)>,
    ) -> Result<Vec<Option<Item>>, TransactError> {
        let of = |(proof, key): (Authorized<GetItem>, Item)| {
            (proof.into_resource(), Change { condition: None, mutation: Mutation::Check(key) })
        };
        self.inner.get_as_one(gets.into_iter().map(of).collect()).await
    }

    /// The items that these statements ask for, one each, by their keys and nothing else, all as they were at one moment.
    ///
    /// # Errors
    /// [`TransactError`].
    #[runtime::boxed]
    pub async fn transact_select(
        &self,
        selects: Vec<(Authorized<PartiQLSelect>, Option<Condition>)>,
    ) -> Result<Vec<Option<Item>>, TransactError> {
        let mut all = Vec::with_capacity(selects.len());
        for (number, (proof, condition)) in selects.into_iter().enumerate() {
            let place = proof.into_resource();
            let condition = condition.ok_or(TransactError::NoKey(number))?;
            let key = self.inner.key_in(&place, |keys| key_alone(&condition, keys)).await?;
            let key = key.ok_or(TransactError::NoKey(number))?;
            all.push((place, Change { condition: None, mutation: Mutation::Check(key) }));
        }
        self.inner.get_as_one(all).await
    }
}

impl Inner {
    /// After a commit: charges the tables' throughput, and removes the counters of emptied partitions.
    async fn account_for(
        &self,
        tables: &Tables,
        changes: &[(TableRef, Change)],
        done: &[Written],
    ) -> Result<(), Failure> {
        for ((table, _), Written { old, new, .. }) in changes.iter().zip(done) {
            let known = known(tables, table)?;
            let (definition, old, new) = (&known.table.definition, old.as_deref(), new.as_deref());
            known.take(Access::Write, || Capacity::of_write(definition, old, new).in_transaction());
            if let (Some(item), None) = (old, new)
                && let Some(at) = known.places().of(item, None)
            {
                self.forget_collection(known, &at).await;
            }
        }
        Ok(())
    }

    async fn get_as_one(
        &self,
        mut keys: Vec<(TableRef, Change)>,
    ) -> Result<Vec<Option<Item>>, TransactError> {
        share_table_ids(&mut keys);
        let mut tables = self.tables(&keys).await?;
        self.admit(&mut tables, |_, known| known.admit_read(None)).await?;
        let keys = &keys;
        kv::transact_with(&self.config.runtime, tables, |mut tables| async move {
            let Some(seen) = self.look_at(&mut tables, keys, &[]).await? else {
                return Ok(Attempt::Retry(tables));
            };
            let places = all_or_reasons(seen.places)?;
            check_distinct(&places)?;
            let open = |((table, _), at): (&(TableRef, Change), &Key)| {
                let stored = seen.records.get(at);
                stored.map(|stored| known(&tables, table)?.open(at, &stored.value)).transpose()
            };
            let items = keys.iter().zip(&places).map(open).collect::<Result<Vec<_>, Failure>>()?;
            check_size(items.iter().flatten())?;
            for ((table, _), item) in keys.iter().zip(&items) {
                let taken = || Capacity::of_get(item.as_ref()).in_transaction();
                known(&tables, table)?.take(Access::Read, taken);
            }
            Ok(Attempt::Done(items))
        })
        .await
    }
}

/// By what a transaction is known when it is repeated.
struct RepeatableToken {
    /// Where it is recorded when it is made now.
    now: Key,
    /// Where it may have been recorded.
    near: Vec<Key>,
    request: Shadow,
    /// What stands for the request if the other site of a pair has made the transaction.
    forwarded_request: Option<Shadow>,
}

impl RepeatableToken {
    /// Whether this was done before. If not, what is added to `batch` says so from then on, and that nobody else did it meanwhile.
    fn is_repetition(&self, seen: &Seen, batch: &mut Batch) -> Result<bool, TransactError> {
        if let Some(before) = self.near.iter().find_map(|key| seen.records.get(key)) {
            let before = transaction::decode(&before.value).ok_or(Failure::Damaged)?;
            let is_same = before == self.request || Some(before) == self.forwarded_request;
            return if is_same { Ok(true) } else { Err(TransactError::OtherRequest) };
        }
        for key in &self.near {
            batch.guard(Guard::Absent(key.clone()));
        }
        batch.put(self.now.clone(), transaction::encode(self.request));
        Ok(false)
    }
}

impl Inner {
    /// What a write changes, and where. `number`: which it is, from 0 on.
    async fn change(
        &self,
        number: usize,
        write: TransactWrite,
        condition: Option<Condition>,
    ) -> Result<(TableRef, Change), TransactError> {
        let (table, mutation) = match write {
            TransactWrite::Put(proof, item) => {
                (proof.into_resource(), Mutation::Put(Arc::new(item)))
            }
            TransactWrite::Insert(proof, item) => {
                (proof.into_resource(), Mutation::Insert(Arc::new(item)))
            }
            TransactWrite::Update(proof, key, update) => {
                (proof.into_resource(), Mutation::Update(update, key))
            }
            TransactWrite::Delete(proof, key) => (proof.into_resource(), Mutation::Delete(key)),
            TransactWrite::Check(proof, key) => (proof.into_resource(), Mutation::Check(key)),
            TransactWrite::UpdateWhere(proof, update) => {
                let table = proof.into_resource();
                let key = self.key_of(&table, condition.as_ref()).await?;
                (table, Mutation::Update(update, key))
            }
            TransactWrite::DeleteWhere(proof) => {
                let table = proof.into_resource();
                let key = self.key_of(&table, condition.as_ref()).await?;
                (table, Mutation::Delete(key))
            }
            TransactWrite::CheckWhere(proof) => {
                let table = proof.into_resource();
                let condition = condition.as_ref().ok_or(TransactError::NoTest(number))?;
                let key = self.key_in(&table, |keys| key_and_more(condition, keys)).await?;
                (table, Mutation::Check(key.ok_or(TransactError::NoTest(number))?))
            }
        };
        Ok((table, Change { condition, mutation }))
    }

    async fn key_of(
        &self,
        table: &TableRef,
        condition: Option<&Condition>,
    ) -> Result<Item, TransactError> {
        let no_key = || TransactError::Malformed(WriteError::NoKey);
        let condition = condition.ok_or_else(no_key)?;
        self.key_in(table, |keys| whole_key(condition, keys)).await?.ok_or_else(no_key)
    }

    /// What is known of the tables.
    async fn tables(&self, changes: &[(TableRef, Change)]) -> Result<Tables, Failure> {
        let mut tables = Tables::new();
        for (place, _) in changes {
            if !tables.contains_key(place) {
                tables.insert(place.clone(), self.table(place).await?);
            }
        }
        Ok(tables)
    }

    /// Lets a transaction in, when each of its tables does. One that does not is looked at again: it may be another one by now.
    async fn admit(
        &self,
        tables: &mut Tables,
        admit: impl Fn(&TableRef, &CachedTable) -> Result<(), Failure> + Send + Sync,
    ) -> Result<(), Failure> {
        for (place, known) in tables {
            if admit(place, known).is_err() {
                *known = self.read_table(place).await?;
                admit(place, known).inspect_err(|failure| self.record_refusal(known, failure))?;
            }
        }
        Ok(())
    }

    /// The records of the tables, the items, and `more`. `None` when a table was not as it was known: now it is.
    async fn look_at(
        &self,
        tables: &mut Tables,
        changes: &[(TableRef, Change)],
        more: &[Key],
    ) -> Result<Option<Seen>, TransactError> {
        let place = |(table, change): &(TableRef, Change)| change.place(known(tables, table)?);
        let places: Vec<Result<Key, WriteError>> = changes.iter().map(place).collect();
        let of_tables = tables.values().map(|known| &known.key);
        let keys = of_tables.chain(more).chain(places.iter().flatten());
        let keys: Vec<Key> = keys.cloned().collect();
        let read = |reader| read_records(reader, &keys);
        let records = kv::read_snapshot(&*self.config.kv, read).await?;
        let is_current = |known: &Arc<CachedTable>| {
            records.get(&known.key).map(|found: &Versioned| found.revision) == Some(known.revision)
        };
        if tables.values().all(is_current) {
            return Ok(Some(Seen { places, records }));
        }
        for (place, known) in tables {
            *known = self.read_table(place).await?;
        }
        Ok(None)
    }

    async fn token(
        &self,
        tables: &Tables,
        changes: &[(TableRef, Change)],
        repeatable: Option<Repeatable<'_>>,
    ) -> Result<Option<RepeatableToken>, Failure> {
        let (Some(repeatable), Some((table, _))) = (repeatable, changes.first()) else {
            return Ok(None);
        };
        let known = known(tables, table)?;
        let shadow = |bytes: &[u8]| -> Shadow { known.tenant.partition(0, bytes) };
        let (token, request) = (shadow(repeatable.token.as_bytes()), shadow(repeatable.request));
        let (account, now) = (table.owner, Quarter::of(self.config.runtime.clock.now()));
        self.forget_transactions(account, now).await?;
        let (key, near) =
            (transaction::key(account, now, token), transaction::near(account, now, token));
        let is_paired = known.table.site.is_some();
        let forwarded_request = is_paired.then(|| shadow(&request_digest(repeatable.request)));
        Ok(Some(RepeatableToken { now: key, near, request, forwarded_request }))
    }

    /// Removes what is known of an account's old transactions; once in each quarter of an hour.
    pub(super) async fn forget_transactions(
        &self,
        account: AccountId,
        now: Quarter,
    ) -> Result<(), Failure> {
        if self.forgotten.lock().insert(account, now) == Some(now) {
            return Ok(());
        }
        let Some(all) = transaction::old(account, now) else { return Ok(()) };
        if self.remove_some(&all, None).await? > 0 {
            // The next transaction goes on.
            self.forgotten.lock().remove(&account);
        }
        Ok(())
    }
}

/// Gives all parts on one table the id that any of their proofs has, so that the transaction counts that table once.
fn share_table_ids(changes: &mut [(TableRef, Change)]) {
    let with_ids = changes.iter().filter(|(table, _)| table.id.is_some());
    let with_ids: Vec<TableRef> = with_ids.map(|(table, _)| table.clone()).collect();
    for (table, _) in changes.iter_mut().filter(|(table, _)| table.id.is_none()) {
        let same = with_ids.iter().find(|it| it.owner == table.owner && it.name == table.name);
        table.id = same.and_then(|same| same.id);
    }
}

/// The current items of a repeated transaction, which consume read capacity.
fn read_again(
    tables: &Tables,
    changes: &[(TableRef, Change)],
    seen: &Seen,
) -> Result<Vec<Option<Item>>, Failure> {
    let mut items = Vec::with_capacity(changes.len());
    for ((table, _), at) in changes.iter().zip(&seen.places) {
        let known = known(tables, table)?;
        let stored = at.as_ref().ok().and_then(|at| Some((at, seen.records.get(at)?)));
        let item = stored.map(|(at, stored)| known.open(at, &stored.value)).transpose()?;
        known.take(Access::Read, || Capacity::of_get(item.as_ref()).in_transaction());
        items.push(item);
    }
    Ok(items)
}

/// What all changes leave, and in `batch` what makes it so.
fn carry_out(
    tables: &Tables,
    changes: &[(TableRef, Change)],
    seen: Seen,
    batch: &mut Batch,
) -> Result<Vec<Written>, TransactError> {
    let Seen { places, records } = seen;
    tables.values().try_for_each(|known| known.table.require_writable())?;
    if let Some(error) = places.iter().find_map(|place| place.as_ref().err().filter(is_malformed)) {
        return Err(TransactError::Malformed(error.clone()));
    }
    let places = all_or_reasons(places)?;
    check_distinct(&places)?;
    let one = |((table, change), at): (&(TableRef, Change), &Key)| {
        let known = known(tables, table)?;
        let old = records.get(at).map(|stored| known.open(at, &stored.value).map(Arc::new));
        let old = old.transpose()?;
        let new = change.carry_out(&known.table, old.as_ref())?;
        Ok(Written { table: known.table.clone(), old, new })
    };
    let done = all_or_reasons(changes.iter().zip(&places).map(one).collect())?;
    let changed = done.iter().filter(|written| written.old != written.new);
    check_size(changed.filter_map(|written| written.new.as_deref()))?;
    tables.values().for_each(|known| known.guard(batch));
    let mut growth = HashMap::<&TableRef, Growth>::new();
    for (((table, _), at), written) in changes.iter().zip(&places).zip(&done) {
        let revision = records.get(at).map(|stored| stored.revision);
        if written.old == written.new {
            batch.unchanged(at.clone(), revision);
            continue;
        }
        let (old, new) = (written.old.as_deref(), written.new.as_deref());
        let grown = known(tables, table)?.change(batch, at, revision, old, new)?;
        known(tables, table)?.tell(batch, at, old, new, false)?;
        *growth.entry(table).or_default() += grown;
    }
    for (table, growth) in growth {
        known(tables, table)?.grow(batch, growth);
    }
    if unlogged_bytes(batch) > UNLOGGED_MAX_BYTES {
        return Err(TransactError::TooMuch);
    }
    Ok(done)
}

/// Adds a transaction to the log for the standby, if its tables have one.
fn forward(
    tables: &Tables,
    changes: &[(TableRef, Change)],
    done: &[Written],
    repeatable: Option<Repeatable<'_>>,
    batch: &mut Batch,
) -> Result<(), Failure> {
    if !tables.values().any(|known| known.table.is_forwarded()) {
        return Ok(());
    }
    let own_writes = batch.writes.len();
    let mut first = None;
    for ((table, change), Written { old, new, .. }) in changes.iter().zip(done) {
        let known = known(tables, table)?;
        let at = change.place(known).map_err(|_| Failure::Damaged)?;
        known.forward(batch, &at, old.as_deref(), new.as_deref(), Cause::Client)?;
        first.get_or_insert((known, at));
    }
    let Some((known, at)) = first else { return Ok(()) };
    if let Some(repeatable) = repeatable {
        known.forward_token(batch, &at, repeatable)?;
    }
    // A standby never decides whether a transaction fits. This takes far more than 4 MB of old or of stored items.
    if batch.bytes() > limits::KV_BATCH_MAX_BYTES {
        batch.writes.truncate(own_writes);
        super::site::forward_gap(batch, &known.place, &known.table);
    }
    Ok(())
}

/// The size of `batch` without its entries for recovery logs.
fn unlogged_bytes(batch: &Batch) -> usize {
    let is_logged = |write: &&Write| match write {
        Write::PutStamped(stream, ..) => number_of(stream.as_bytes()) >= Some(FIRST_LOG),
        _ => false,
    };
    let writes = batch.writes.iter().filter(is_logged).cloned().collect();
    batch.bytes() - Batch { writes, ..Batch::default() }.bytes()
}

/// What is wrong whatever the table has is not a reason to cancel, but to refuse.
fn is_malformed(error: &&WriteError) -> bool {
    matches!(
        error,
        WriteError::TooLarge
            | WriteError::Value(_)
            | WriteError::Key(KeyError::Empty { .. } | KeyError::IndexEmpty { .. })
    )
}

fn known<'a>(tables: &'a Tables, table: &TableRef) -> Result<&'a CachedTable, Failure> {
    tables.get(table).map(|known| &**known).ok_or(Failure::NoTable)
}

fn check_distinct(places: &[Key]) -> Result<(), TransactError> {
    let distinct: HashSet<&Key> = places.iter().collect();
    if distinct.len() == places.len() { Ok(()) } else { Err(TransactError::Duplicates) }
}

fn check_size<'a>(items: impl Iterator<Item = &'a Item>) -> Result<(), TransactError> {
    let sum: usize = items.map(item_size).sum();
    if sum > TRANSACTION_MAX_BYTES { Err(TransactError::TooLarge) } else { Ok(()) }
}

/// All that was done, or why not: a reason for each that is in the way.
fn all_or_reasons<T>(done: Vec<Result<T, WriteError>>) -> Result<Vec<T>, TransactError> {
    let mut reasons = BTreeMap::new();
    let (count, mut all) = (done.len(), Vec::with_capacity(done.len()));
    for (at, done) in done.into_iter().enumerate() {
        match done {
            Ok(done) => all.push(done),
            Err(WriteError::Failure(failure)) => return Err(failure.into()),
            Err(error) => {
                reasons.insert(at, error);
            }
        }
    }
    if reasons.is_empty() {
        return Ok(all);
    }
    Err(TransactError::Cancelled((0..count).map(|at| reasons.remove(&at)).collect()))
}

/// The records under `keys` that exist.
async fn read_records(
    reader: Arc<dyn Reader>,
    keys: &[Key],
) -> Result<HashMap<Key, Versioned>, TransactError> {
    let (mut records, mut bytes) = (HashMap::new(), 0);
    for keys in keys.chunks(READS_MAX) {
        for (key, found) in keys.iter().zip(reader.multi_get(keys).await?) {
            let Some(found) = found else { continue };
            bytes += found.value.len();
            records.insert(key.clone(), found);
        }
        if bytes > STORED_MAX_BYTES {
            return Err(TransactError::TooLarge);
        }
    }
    Ok(records)
}
