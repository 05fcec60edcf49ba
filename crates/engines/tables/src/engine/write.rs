//! Writing items.

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::join_all;
use kv::{Attempt, Batch, Guard, Key, Versioned, Write, decode_counter};
use tenancy::action::{BatchWriteItem, DeleteItem, PutItem, UpdateItem};
use tenancy::{Authorized, TableRef};
use types::limits;

use super::cached_table::CachedTable;
use super::quota::{Reservation, counted_bytes};
use super::site::Cause;
use super::write_coalescer::{Turn, Waiting};
use super::{Engine, Inner};
use crate::codec;
use crate::error::{Failure, WriteError};
use crate::expression::{Condition, Update, UpdateError};
use crate::schema::place::collection;
use crate::schema::table::Table;
use crate::value::{ITEM_MAX_BYTES, Item, item_size};

/// Changes of one item that go into one commit when a stream tells each of them: of the largest items, with both images and the
/// image for a standby, 10 MB.
const TOLD_AT_ONCE: usize = 8;
const _: () =
    assert!((3 * TOLD_AT_ONCE + 3) * limits::KV_VALUE_MAX_BYTES <= limits::KV_BATCH_MAX_BYTES);

/// An item before and after a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The table, as it was then.
    pub table: Arc<Table>,
    /// `None` when there was none.
    pub old: Option<Arc<Item>>,
    /// `None` when there is none.
    pub new: Option<Arc<Item>>,
}

/// One write of several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchWrite {
    /// This item is put in the place of the one with its key.
    Put(Arc<Item>),
    /// The item with this key is removed.
    Delete(Item),
}

/// A mutation of one item, and the condition that the item must meet.
pub(super) struct Change {
    pub(super) condition: Option<Condition>,
    pub(super) mutation: Mutation,
}

/// What a write does to an item.
pub(super) enum Mutation {
    /// Stores the item, replacing any item with its key.
    Put(Arc<Item>),
    /// Stores the item; fails if its key exists.
    Insert(Arc<Item>),
    /// Applies the update to the item with this key, or to the bare key if there is no such item.
    Update(Update, Item),
    /// Removes the item with this key.
    Delete(Item),
    /// Only evaluates the condition on the item with this key.
    Check(Item),
}

/// What each change to an item found and left.
type Outcomes = Vec<Result<Written, WriteError>>;

pub(super) type Wanted = Arc<Change>;
/// `None` when the table is not as it was: it is to be asked again.
pub(super) type Answer = Option<Result<Written, WriteError>>;

impl Change {
    /// Where the item is, if it can be in this table.
    pub(super) fn place(&self, known: &CachedTable) -> Result<Key, WriteError> {
        let definition = &known.table.definition;
        let attributes = match &self.mutation {
            Mutation::Put(item) | Mutation::Insert(item) => {
                definition.admit(item)?;
                item
            }
            Mutation::Update(update, key) => {
                definition.check_key(key)?;
                let attributes = update.actions.iter().map(|action| &action.path().attribute);
                let mut changed = attributes.filter(|attribute| key.contains_key(*attribute));
                if let Some(attribute) = changed.next() {
                    return Err(WriteError::ChangesKey(attribute.clone()));
                }
                key
            }
            Mutation::Delete(key) | Mutation::Check(key) => {
                definition.check_key(key)?;
                key
            }
        };
        // It has the table's keys: that was checked.
        known.places().of(attributes, None).ok_or(WriteError::Failure(Failure::Damaged))
    }

    /// What the item is afterwards.
    pub(super) fn carry_out(
        &self,
        table: &Table,
        old: Option<&Arc<Item>>,
    ) -> Result<Option<Arc<Item>>, WriteError> {
        if let Some(condition) = &self.condition {
            let holds = match old {
                Some(item) => condition.holds(item),
                None => condition.holds(&Item::new()),
            };
            if !holds {
                return Err(WriteError::Condition(old.cloned()));
            }
        }
        match &self.mutation {
            Mutation::Insert(_) if old.is_some() => Err(WriteError::Exists),
            Mutation::Put(item) | Mutation::Insert(item) => Ok(Some(item.clone())),
            Mutation::Delete(_) => Ok(None),
            Mutation::Check(_) => Ok(old.cloned()),
            // There is nothing to take away, and that makes no item.
            Mutation::Update(update, _) if old.is_none() && update.only_removes() => Ok(None),
            Mutation::Update(update, key) => {
                let new = update.apply(old.map_or(key, |item| item))?;
                table.definition.check_item(&new)?;
                if !fits(&new) {
                    return Err(UpdateError::TooLarge.into());
                }
                Ok(Some(Arc::new(new)))
            }
        }
    }
}

impl Engine {
    /// Puts an item in the place of the one with its key.
    ///
    /// # Errors
    /// [`WriteError`].
    #[runtime::boxed]
    pub async fn put_item(
        &self,
        proof: Authorized<PutItem>,
        item: Item,
        condition: Option<Condition>,
    ) -> Result<Written, WriteError> {
        let change = Change { condition, mutation: Mutation::Put(Arc::new(item)) };
        self.write(proof.into_resource(), change).await
    }

    /// Changes the item with this key, or makes it.
    ///
    /// # Errors
    /// [`WriteError`].
    #[runtime::boxed]
    pub async fn update_item(
        &self,
        proof: Authorized<UpdateItem>,
        key: Item,
        update: Update,
        condition: Option<Condition>,
    ) -> Result<Written, WriteError> {
        // As AWS does, whatever the item is and the condition says.
        if update.set_bytes() > ITEM_MAX_BYTES {
            return Err(UpdateError::TooLarge.into());
        }
        let change = Change { condition, mutation: Mutation::Update(update, key) };
        self.write(proof.into_resource(), change).await
    }

    /// Removes the item with this key, if there is one.
    ///
    /// # Errors
    /// [`WriteError`].
    #[runtime::boxed]
    pub async fn delete_item(
        &self,
        proof: Authorized<DeleteItem>,
        key: Item,
        condition: Option<Condition>,
    ) -> Result<Written, WriteError> {
        self.write(proof.into_resource(), Change { condition, mutation: Mutation::Delete(key) })
            .await
    }

    /// Makes several writes, each by itself, and gives what became of each. All are checked before the first is made.
    ///
    /// # Errors
    /// [`WriteError`], when nothing was written.
    #[runtime::boxed]
    pub async fn write_items(
        &self,
        writes: Vec<(Authorized<BatchWriteItem>, BatchWrite)>,
    ) -> Result<Vec<Result<Written, WriteError>>, WriteError> {
        let (mut places, mut changes) = (HashSet::new(), Vec::new());
        for (proof, write) in writes {
            let mutation = match write {
                BatchWrite::Put(item) => Mutation::Put(item),
                BatchWrite::Delete(key) => Mutation::Delete(key),
            };
            let (place, change) = (proof.into_resource(), Change { condition: None, mutation });
            let mut known = self.inner.table(&place).await?;
            if !places.insert(self.inner.place(&place, &mut known, &change).await?) {
                return Err(WriteError::Duplicates);
            }
            changes.push((place, change));
        }
        let writes = changes.into_iter().map(|(place, change)| self.write(place, change));
        Ok(join_all(writes).await)
    }

    pub(super) async fn write(
        &self,
        place: TableRef,
        change: Change,
    ) -> Result<Written, WriteError> {
        let (inner, change) = (&self.inner, &Arc::new(change));
        let place = &place;
        let known = inner.admitted(place, |known| known.admit_write(change)).await?;
        kv::transact_with(&inner.config.runtime, known, |mut known| async move {
            let at = inner.place(place, &mut known, change).await?;
            let (answer, turn) = inner.coalescer.join(&at, change.clone());
            if let Some(turn) = turn {
                // A task of its own: when this caller goes away, others wait all the same.
                tokio::spawn(inner.clone().serve(known.clone(), turn));
            }
            match answer.await {
                Ok(Some(done)) => {
                    known.take_write(&done);
                    done.map(Attempt::Done)
                }
                Ok(None) => Ok(Attempt::Retry(inner.read_table(place).await?)),
                Err(_) => Err(Failure::Contended.into()),
            }
        })
        .await
    }
}

impl Inner {
    /// Where the item is that a change is made to, by what its table is now.
    async fn place(
        &self,
        table: &TableRef,
        known: &mut Arc<CachedTable>,
        change: &Change,
    ) -> Result<Key, WriteError> {
        loop {
            let error = match change.place(known) {
                Ok(at) => return Ok(at),
                Err(error) => error,
            };
            // By what the table was: it may be another one by now.
            let newest = self.read_table(table).await?;
            if newest.revision == known.revision {
                return Err(error);
            }
            *known = newest;
        }
    }

    /// Does what is wanted of an item, until nobody wants anything.
    async fn serve(self: Arc<Self>, mut known: Arc<CachedTable>, mut turn: Turn<Wanted, Answer>) {
        loop {
            let waiting = turn.take();
            if waiting.is_empty() {
                return;
            }
            let mut waiting = waiting.into_iter().peekable();
            while waiting.peek().is_some() {
                // What a stream tells of each must fit into the commit.
                let has_stream = known.table.settings.stream().is_some();
                let most = if has_stream { TOLD_AT_ONCE } else { usize::MAX };
                let (changes, replies): (Vec<Wanted>, Vec<_>) = waiting
                    .by_ref()
                    .take(most)
                    .map(|Waiting { wanted, reply }| (wanted, reply))
                    .unzip();
                let done = self.write_all(&mut known, turn.key(), &changes).await;
                let answers: Vec<Answer> = match done {
                    Ok(Some(done)) => done.into_iter().map(Some).collect(),
                    Ok(None) => changes.iter().map(|_| None).collect(),
                    Err(failure) => {
                        changes.iter().map(|_| Some(Err(failure.clone().into()))).collect()
                    }
                };
                for (reply, answer) in replies.into_iter().zip(answers) {
                    // Whoever has gone away does not want it.
                    let _ = reply.send(answer);
                }
            }
        }
    }

    /// Makes changes to one item, one after the other, in one commit. `None` when its table is not as it was.
    async fn write_all(
        &self,
        known: &mut Arc<CachedTable>,
        at: &Key,
        changes: &[Wanted],
    ) -> Result<Option<Outcomes>, Failure> {
        if let Some(done) = self.write_new(known, at, changes).await? {
            return Ok(Some(done));
        }
        kv::transact_with(&self.config.runtime, known, |known| async move {
            let found = self.config.kv.multi_get(&[known.key.clone(), at.clone()]).await?;
            let [table, item] = found.as_slice() else { return Err(Failure::Damaged) };
            if table.as_ref().map(|table| table.revision) != Some(known.revision) {
                // Those who ask look at it, too, and whether what they want still fits.
                if let Ok(newest) = self.read_table(&known.place).await
                    && newest.table.id == known.table.id
                {
                    *known = newest;
                }
                return Ok(Attempt::Done(None));
            }
            Ok(match self.write_over(known, at, item.as_ref(), changes).await? {
                Some(done) => Attempt::Done(Some(done)),
                None => Attempt::Retry(known),
            })
        })
        .await
    }

    /// Commits puts without a read if their item is probably new. `None` when nothing was written.
    async fn write_new(
        &self,
        known: &CachedTable,
        at: &Key,
        changes: &[Wanted],
    ) -> Result<Option<Outcomes>, Failure> {
        let is_put =
            |change: &Wanted| matches!(change.mutation, Mutation::Put(_) | Mutation::Insert(_));
        if !changes.iter().all(is_put) || !known.expects_new_item() {
            return Ok(None);
        }
        let done = self.write_over(known, at, None, changes).await?;
        // If every condition failed, no commit has verified the prediction.
        Ok(done.filter(|done| done.iter().any(Result::is_ok)))
    }

    /// Makes changes to the item `stored`, and commits them if they change anything. `None` after a conflict.
    async fn write_over(
        &self,
        known: &CachedTable,
        at: &Key,
        stored: Option<&Versioned>,
        changes: &[Wanted],
    ) -> Result<Option<Outcomes>, Failure> {
        known.table.require_writable()?;
        let old = stored.map(|item| known.open(at, &item.value).map(Arc::new)).transpose()?;
        let mut reservation = self.reservation(known.place.owner);
        let (new, done) = carry_out(changes, &known.table, old.clone(), &mut reservation);
        // The stream records each change, even if a later one reverts it.
        let is_told = known.table.settings.stream().is_some()
            && done.iter().flatten().any(|written| written.old != written.new);
        if new == old && !is_told {
            reservation.cancel();
            known.count_write(false);
            return Ok(Some(done));
        }
        let mut batch = Batch::default();
        known.guard(&mut batch);
        let (old, new) = (old.as_deref(), new.as_deref());
        let growth = known.change(&mut batch, at, stored.map(|item| item.revision), old, new)?;
        known.grow(&mut batch, growth);
        for Written { old, new, .. } in done.iter().flatten() {
            known.tell(&mut batch, at, old.as_deref(), new.as_deref(), false)?;
            if is_told {
                // The standby's stream needs each change, too.
                known.forward(&mut batch, at, old.as_deref(), new.as_deref(), Cause::Client)?;
            }
        }
        if !is_told {
            known.forward(&mut batch, at, old, new, Cause::Client)?;
        }
        let is_committed = self.commit(batch).await?;
        known.count_write(is_committed && old.is_none());
        if !is_committed {
            reservation.cancel();
            return Ok(None);
        }
        if new.is_none() {
            self.forget_collection(known, at).await;
        }
        Ok(Some(done))
    }

    /// Removes the counter of a partition that has nothing any more, once an item has gone from it. When that fails, a zero stays.
    pub(super) async fn forget_collection(&self, known: &CachedTable, item: &Key) {
        if !known.table.settings.counts_collections {
            return;
        }
        let key = collection(known.table.id, item);
        let Ok(Some(found)) = self.config.kv.get(&key).await else { return };
        if decode_counter(&found.value) == Some(0) {
            let mut batch = Batch::default();
            batch.guard(Guard::Revision(key.clone(), found.revision));
            batch.write(Write::Delete(key));
            let _ = self.commit(batch).await;
        }
    }
}

/// Whether an item can be stored. One of many tiny members is longer there than it counts, and may not fit into a value.
pub(super) fn fits(item: &Item) -> bool {
    const PLAIN_MAX_BYTES: usize = limits::KV_VALUE_MAX_BYTES - 1024;
    match item_size(item) {
        // What is stored is never more than four times as long: a set of one empty text, in a list, counts 1 byte and takes 3.
        size if size <= PLAIN_MAX_BYTES / 4 => true,
        size => size <= ITEM_MAX_BYTES && codec::encode(item).len() <= PLAIN_MAX_BYTES,
    }
}

/// What an item is after changes, and what each of them found and left. The quota refuses each change by itself.
fn carry_out(
    changes: &[Wanted],
    table: &Arc<Table>,
    old: Option<Arc<Item>>,
    reservation: &mut Reservation<'_>,
) -> (Option<Arc<Item>>, Outcomes) {
    let stored_bytes = counted_bytes(old.as_deref());
    let mut now = old;
    let mut done = Vec::with_capacity(changes.len());
    for change in changes {
        let new = change.carry_out(table, now.as_ref()).and_then(|new| {
            reservation.cover(counted_bytes(new.as_deref()) - stored_bytes)?;
            Ok(new)
        });
        done.push(new.map(|new| {
            let old = std::mem::replace(&mut now, new.clone());
            Written { table: table.clone(), old, new }
        }));
    }
    (now, done)
}
