//! Statements in PartiQL, carried out.

use std::sync::Arc;

use kv::{Direction, KeyRange};
use tenancy::action::{PartiQLDelete, PartiQLInsert, PartiQLSelect, PartiQLUpdate};
use tenancy::{Authorized, TableRef};

use super::read::{Attributes, Found, Selection, Way, check_values};
use super::write::{Change, Mutation, Written};
use super::{Engine, Inner};
use crate::definition::Keys;
use crate::error::{Failure, ReadError, WriteError};
use crate::expression::{Condition, Update};
use crate::partiql::Select;
use crate::partiql::plan::{
    Branch, branches, have_partitions, is_in_order, is_key_alone, tested_beside_partition,
    whole_key,
};
use crate::sortable::encode_value;
use crate::value::Item;

impl Engine {
    /// A page of the items that a statement asks for. Of `selection` count how many are looked at, and from where on. `shown` is that of
    /// [`Engine::query`].
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn select<T: Send>(
        &self,
        proof: Authorized<PartiQLSelect>,
        select: &Select,
        selection: Selection,
        shown: impl Fn(Item) -> T + Send + Sync,
    ) -> Result<Found<T>, ReadError> {
        let attributes = select.columns.as_ref().map(|paths| {
            Attributes::Named(paths.iter().map(|path| path.attribute.clone()).collect())
        });
        let selection = Selection {
            index: select.index.clone(),
            filter: select.condition.clone(),
            attributes: attributes.unwrap_or_default(),
            ..selection
        };
        let is_backward = select.order.last().is_some_and(|(_, is_descending)| *is_descending);
        let ranges = |way: &Way<'_>| ranges(way, select, is_backward);
        let direction = if is_backward { Direction::Backward } else { Direction::Forward };
        let floor = proof.read_floor();
        self.inner.look(&proof.into_resource(), floor, &selection, direction, &ranges, &shown).await
    }

    /// The one item that a statement asks for: by its key, and nothing else.
    ///
    /// # Errors
    /// [`ReadError`].
    #[runtime::boxed]
    pub async fn select_one(
        &self,
        proof: Authorized<PartiQLSelect>,
        select: &Select,
        is_consistent: bool,
    ) -> Result<Option<Item>, ReadError> {
        let (floor, place) = (proof.read_floor(), proof.into_resource());
        if let Some(index) = &select.index {
            let known = self.inner.table(&place).await?;
            let index = known.table.definition.indexes().find(|one| one.name == *index);
            let has_several = index.is_some_and(|index| has_several_keys(&index.keys));
            return Err(if has_several { ReadError::SeveralKeys } else { ReadError::NoKey });
        }
        let condition = select.condition.as_ref().ok_or(ReadError::NoKey)?;
        let key = self.inner.key_in(&place, |keys| key_alone(condition, keys)).await?;
        let keys = [key.ok_or(ReadError::NoKey)?];
        let found = self.inner.get((&place, floor), &keys, usize::MAX, is_consistent).await?;
        Ok(found.into_iter().next().flatten())
    }

    /// Makes an item where there is none yet.
    ///
    /// # Errors
    /// [`WriteError`].
    #[runtime::boxed]
    pub async fn insert(
        &self,
        proof: Authorized<PartiQLInsert>,
        item: Item,
    ) -> Result<Written, WriteError> {
        let change = Change { condition: None, mutation: Mutation::Insert(Arc::new(item)) };
        self.write(proof.into_resource(), change).await
    }

    /// Changes the one item that a condition can hold for, if it does.
    ///
    /// # Errors
    /// [`WriteError`].
    #[runtime::boxed]
    pub async fn update_where(
        &self,
        proof: Authorized<PartiQLUpdate>,
        condition: Condition,
        update: Update,
    ) -> Result<Written, WriteError> {
        let place = proof.into_resource();
        let key = self.inner.key_in(&place, |keys| whole_key(&condition, keys)).await?;
        let key = key.ok_or(WriteError::NoKey)?;
        let change = Change { condition: Some(condition), mutation: Mutation::Update(update, key) };
        self.write(place, change).await
    }

    /// Removes the one item that a condition can hold for, if it does. `None` when there is no such item.
    ///
    /// # Errors
    /// [`WriteError`].
    #[runtime::boxed]
    pub async fn delete_where(
        &self,
        proof: Authorized<PartiQLDelete>,
        condition: Condition,
    ) -> Result<Option<Written>, WriteError> {
        let place = proof.into_resource();
        let key = self.inner.key_in(&place, |keys| whole_key(&condition, keys)).await?;
        let key = key.ok_or(WriteError::NoKey)?;
        let change = Change { condition: Some(condition), mutation: Mutation::Delete(key) };
        match self.write(place, change).await {
            Err(WriteError::Condition(None)) => Ok(None),
            done => done.map(Some),
        }
    }
}

impl Inner {
    /// What a condition says of a table's keys; `None` when that is not enough.
    pub(super) async fn key_in(
        &self,
        place: &TableRef,
        key: impl Fn(&Keys) -> Option<Item> + Send,
    ) -> Result<Option<Item>, Failure> {
        let known = self.table(place).await?;
        let found = key(&known.table.definition.keys);
        if found.is_some() {
            return Ok(found);
        }
        // By what the table was: it may be another one by now.
        let known = self.read_table(place).await?;
        Ok(key(&known.table.definition.keys))
    }
}

/// Where a statement looks, in the order in which it does.
fn ranges(way: &Way<'_>, select: &Select, is_backward: bool) -> Result<Vec<KeyRange>, ReadError> {
    let keys = way.keys();
    if has_several_keys(keys) {
        return Err(ReadError::SeveralKeys);
    }
    let condition = select.condition.as_ref();
    let found = condition.map(|of| branches(of, keys)).filter(|found| have_partitions(found));
    let is_key = |name: &String| keys.all().any(|key| key.name == *name);
    if !select.order.iter().all(|(name, _)| found.is_some() && is_key(name)) {
        return Err(ReadError::Unordered);
    }
    let (Some(condition), Some(found)) = (condition, found) else {
        return Ok(vec![way.places.all()]);
    };
    way.check_tested(&tested_beside_partition(condition, keys))?;
    if !is_in_order(&select.order, &found, keys, is_backward) {
        return Err(ReadError::OtherOrder);
    }
    let mut ranges = ranges_of(way, &found)?;
    if is_backward {
        ranges.reverse();
    }
    Ok(ranges)
}

/// Where these branches are: by their partition keys, then by their sort keys, and nothing twice.
fn ranges_of(way: &Way<'_>, branches: &[Branch<'_>]) -> Result<Vec<KeyRange>, ReadError> {
    let mut places = Vec::with_capacity(branches.len());
    for condition in branches.iter().filter_map(Branch::condition) {
        check_values(&condition, way.keys())?;
        let mut partition = Vec::new();
        condition.partition.iter().for_each(|value| encode_value(value, &mut partition));
        places.extend(way.places.matching(&condition).map(|range| (partition, range)));
    }
    places.sort_by(|(one, of_one), (other, of_other)| {
        (one, of_one.start()).cmp(&(other, of_other.start()))
    });
    let mut ranges: Vec<KeyRange> = Vec::with_capacity(places.len());
    for (_, range) in places {
        let before = ranges.pop_if(|last| last.contains(range.start()));
        let joined = before.and_then(|before| {
            KeyRange::new(before.start().clone(), before.end().max(range.end()).clone())
        });
        ranges.push(joined.unwrap_or(range));
    }
    Ok(ranges)
}

/// Only global indexes have such keys.
fn has_several_keys(keys: &Keys) -> bool {
    keys.partition.len() > 1 || keys.sort.len() > 1
}

/// The key that a condition consists of.
pub(super) fn key_alone(condition: &Condition, keys: &Keys) -> Option<Item> {
    whole_key(condition, keys).filter(|_| is_key_alone(condition, keys))
}

/// The key that a condition has, when it tests something else as well.
pub(super) fn key_and_more(condition: &Condition, keys: &Keys) -> Option<Item> {
    whole_key(condition, keys).filter(|_| !is_key_alone(condition, keys))
}
