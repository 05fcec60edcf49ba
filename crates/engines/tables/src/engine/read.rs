//! Reading items: one by its key, those of a partition, or all.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kv::{Attempt, Cursor, Direction, Entry, Key, KeyRange, RequestReader};
use tenancy::action::{BatchGetItem, GetItem, Query, Scan};
use tenancy::{Authorized, TableRef};

use super::cached_table::CachedTable;
use super::{Engine, Inner};
use crate::capacity::{Capacity, read};
use crate::definition::{Index, KeyAttribute, Keys, Projected};
use crate::error::{Failure, ReadError};
use crate::expression::{Comparison, Condition, KeyCondition, KeyConditionError, SortCondition};
use crate::schema::place::Places;
use crate::schema::table::Table;
use crate::throughput::Access;
use crate::value::{Item, Value, item_size};

/// What one page looks at, in bytes as items count
/// (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Query.Pagination.html>).
const PAGE_BYTES: usize = 1 << 20;
/// What it takes to look where nothing can be, in reads: AWS counts so many.
const READS_OF_NOTHING: usize = 4;
/// Items that are read at once: of the largest, a few megabytes.
const ITEMS_AT_ONCE: usize = 16;

/// Which items are looked at, and which of them are wanted.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// By name; `None` for the table itself.
    pub index: Option<String>,
    /// What is returned of those that were looked at.
    pub filter: Option<Condition>,
    /// Most items to look at, at least 1.
    pub limit: Option<usize>,
    /// Goes on behind this one: [`Found::last`].
    pub after: Option<Item>,
    /// Whether the newest is asked for. It is given anyway; but of a global index that is refused.
    pub is_consistent: bool,
    /// What is to be there of each item.
    pub attributes: Attributes,
}

/// What is to be there of the items of an index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Attributes {
    /// What the index has.
    #[default]
    Projected,
    /// Everything.
    All,
    /// These, in the order in which they are asked for.
    Named(Vec<String>),
}

/// A page of items, or of what was made of each as soon as it was read: so that very many small ones need not be there all at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found<T = Item> {
    /// The table, as it was then.
    pub table: Arc<Table>,
    /// Those that are wanted.
    pub items: Vec<T>,
    /// How many were looked at.
    pub looked_at: usize,
    /// What these count together, in bytes.
    pub bytes: usize,
    /// What looking at them took.
    pub taken: Capacity,
    /// The key of the last one that was looked at, when there can be more.
    pub last: Option<Item>,
}

impl<T> Found<T> {
    /// Nothing yet.
    fn new(table: Arc<Table>) -> Self {
        let (items, taken) = (Vec::new(), Capacity::default());
        Self { table, items, looked_at: 0, bytes: 0, taken, last: None }
    }
}

/// Where to look, in this order.
type Ranges<'a> = dyn Fn(&Way<'_>) -> Result<Vec<KeyRange>, ReadError> + Send + Sync + 'a;

/// What is made of each item that is wanted.
type Show<'a, T> = dyn Fn(Item) -> T + Send + Sync + 'a;

/// What is looked through, and how.
pub(super) struct Way<'a> {
    known: &'a CachedTable,
    index: Option<&'a Index>,
    pub(super) places: Places<'a>,
    /// Whether the index lacks something that is wanted, which the table has.
    is_partial: bool,
}

impl Engine {
    /// The item with this key, as it is now. `is_consistent`: whether that was asked for, which takes more of the table's throughput.
    ///
    /// # Errors
    /// [`ReadError`].
    #[runtime::boxed]
    pub async fn get_item(
        &self,
        proof: Authorized<GetItem>,
        key: &Item,
        is_consistent: bool,
    ) -> Result<Option<Item>, ReadError> {
        let (floor, keys) = (proof.read_floor(), std::slice::from_ref(key));
        let found =
            self.inner.get((proof.resource(), floor), keys, usize::MAX, is_consistent).await?;
        Ok(found.into_iter().next().flatten())
    }

    /// The items with these keys, in their order. No more are read once they come to `enough` bytes: then fewer are given than were asked for.
    ///
    /// # Errors
    /// [`ReadError`].
    #[runtime::boxed]
    pub async fn get_items(
        &self,
        proof: Authorized<BatchGetItem>,
        keys: &[Item],
        enough: usize,
        is_consistent: bool,
    ) -> Result<Vec<Option<Item>>, ReadError> {
        self.inner.get((proof.resource(), proof.read_floor()), keys, enough, is_consistent).await
    }

    /// Items of one partition, in the order of their sort keys, or `backward`. `condition` says which, once the keys are known. `shown` makes of
    /// each what is returned.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn query<T: Send>(
        &self,
        proof: Authorized<Query>,
        condition: impl Fn(&Keys) -> Result<KeyCondition, KeyConditionError> + Send + Sync,
        backward: bool,
        selection: &Selection,
        shown: impl Fn(Item) -> T + Send + Sync,
    ) -> Result<Found<T>, ReadError> {
        let direction = if backward { Direction::Backward } else { Direction::Forward };
        let range = |way: &Way<'_>| {
            let keys = way.keys();
            let condition = condition(keys)?;
            check_kinds(&condition, keys)?;
            way.check_filter(selection.filter.as_ref())?;
            check_sizes(&condition, keys)?;
            let Some(range) = way.places.matching(&condition) else { return Ok(Vec::new()) };
            if let Some(after) = &selection.after {
                way.check_start(&condition, after, direction)?;
            }
            Ok(vec![range])
        };
        let floor = proof.read_floor();
        self.inner.look(&proof.into_resource(), floor, selection, direction, &range, &shown).await
    }

    /// All items, in no order that means anything; or one of so many parts of them, which are about as large: the first is 0. `shown` is that of [`Engine::query`].
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn scan<T: Send>(
        &self,
        proof: Authorized<Scan>,
        segment: Option<(u32, u32)>,
        selection: &Selection,
        shown: impl Fn(Item) -> T + Send + Sync,
    ) -> Result<Found<T>, ReadError> {
        let range = |way: &Way<'_>| {
            Ok(match segment {
                Some((number, of)) => way.places.segment(number, of).into_iter().collect(),
                None => vec![way.places.all()],
            })
        };
        let floor = proof.read_floor();
        let place = proof.into_resource();
        self.inner.look(&place, floor, selection, Direction::Forward, &range, &shown).await
    }
}

impl Inner {
    pub(super) async fn get(
        &self,
        (place, floor): (&TableRef, kv::ReadFloor),
        keys: &[Item],
        enough: usize,
        is_consistent: bool,
    ) -> Result<Vec<Option<Item>>, ReadError> {
        let known = self.admitted(place, |known| known.admit_read(None)).await?;
        kv::transact_with(&self.config.runtime, known, |known| async move {
            let places = places_of(&known, keys);
            let (wanted, floor) = (places.as_deref(), floor.including(known.revision));
            let found = self.fetch(&known, wanted.unwrap_or_default(), enough, floor).await?;
            match found {
                Some(items) => {
                    known.take_reads(&items, is_consistent);
                    places.map(|_| Attempt::Done(items))
                }
                None => Ok(Attempt::Retry(self.read_table(place).await?)),
            }
        })
        .await
    }

    /// The items at these places; `None` when the table is not as it was.
    async fn fetch(
        &self,
        known: &CachedTable,
        places: &[Key],
        enough: usize,
        floor: kv::ReadFloor,
    ) -> Result<Option<Vec<Option<Item>>>, ReadError> {
        let (mut items, mut bytes) = (Vec::with_capacity(places.len()), 0);
        loop {
            let rest = places.get(items.len()..).unwrap_or_default();
            let places = rest.get(..ITEMS_AT_ONCE).unwrap_or(rest);
            let keys = [std::slice::from_ref(&known.key), places].concat();
            let found = self.config.kv.multi_get_from(&keys, floor).await;
            let mut found = found.map_err(Failure::from)?.0.into_iter();
            let table = found.next().flatten();
            if table.map(|table| table.revision) != Some(known.revision) {
                return Ok(None);
            }
            for (at, stored) in places.iter().zip(found) {
                let item = stored.map(|stored| known.open(at, &stored.value)).transpose()?;
                bytes += item.as_ref().map_or(0, item_size);
                items.push(item);
                if bytes >= enough {
                    return Ok(Some(items));
                }
            }
            if places.len() == rest.len() {
                return Ok(Some(items));
            }
        }
    }

    /// Looks through ranges of a table, or of an index, one after the other.
    pub(super) async fn look<T: Send>(
        &self,
        place: &TableRef,
        floor: kv::ReadFloor,
        selection: &Selection,
        direction: Direction,
        ranges: &Ranges<'_>,
        shown: &Show<'_, T>,
    ) -> Result<Found<T>, ReadError> {
        let index = selection.index.as_deref();
        let known = self.admitted(place, |known| known.admit_read(index)).await?;
        kv::transact_with(&self.config.runtime, known, |known| async move {
            let reader = RequestReader::new(&*self.config.kv, floor.including(known.revision));
            let found = Self::page(&reader, &known, selection, direction, ranges, shown).await;
            // Only now: it was so all the time.
            let newest = reader.get(&known.key).await.map_err(Failure::from)?;
            if newest.map(|newest| newest.revision) == Some(known.revision) {
                let found = found?;
                known.take(Access::Read, || found.taken.clone());
                return Ok(Attempt::Done(found));
            }
            Ok(Attempt::Retry(self.read_table(place).await?))
        })
        .await
    }

    async fn page<T: Send>(
        reader: &RequestReader<'_>,
        known: &CachedTable,
        selection: &Selection,
        direction: Direction,
        ranges: &Ranges<'_>,
        shown: &Show<'_, T>,
    ) -> Result<Found<T>, ReadError> {
        let way = Way::new(known, selection)?;
        let mut rest = VecDeque::from(ranges(&way)?);
        let least = if rest.is_empty() { READS_OF_NOTHING } else { 1 };
        let mut is_begun = match &selection.after {
            Some(after) if !rest.is_empty() => way.go_behind(after, &mut rest, direction)?,
            _ => false,
        };
        let (definition, index) = (&known.table.definition, selection.index.as_deref());
        let taken = |bytes| Capacity::of_read(definition, index, bytes, selection.is_consistent);
        let mut found = Found::new(known.table.clone());
        while let Some(range) = rest.pop_front() {
            let (bytes, left) =
                Self::look_through(reader, &way, selection, (range, direction), shown, &mut found)
                    .await?;
            // Each range takes something, even when there is nothing in it, but only once.
            if bytes > 0 || !is_begun {
                found.taken += taken(bytes);
            }
            is_begun = false;
            if found.last.is_some() {
                // At the end of the last range there is no next page.
                found.last = found.last.filter(|_| left.is_some() || !rest.is_empty());
                break;
            }
        }
        if found.taken.total() == 0 {
            (0..least).for_each(|_| found.taken += taken(0));
        }
        Ok(found)
    }

    /// Looks through a range until the page is full. Gives what was looked at there, in bytes as the table or the index has it, and what is left.
    async fn look_through<T: Send>(
        reader: &RequestReader<'_>,
        way: &Way<'_>,
        selection: &Selection,
        (range, direction): (KeyRange, Direction),
        shown: &Show<'_, T>,
        found: &mut Found<T>,
    ) -> Result<(usize, Option<KeyRange>), ReadError> {
        let limit = selection.limit.unwrap_or(usize::MAX).max(1);
        let mut bytes = 0;
        let mut cursor = Cursor::of_request(reader, range.clone()).direction(direction);
        loop {
            cursor.set_page_entries(limit - found.looked_at);
            let Some(entry) = cursor.next().await.map_err(Failure::from)? else {
                return Ok((bytes, None));
            };
            let Some(item) = Self::item_at(reader, way, &entry).await? else { continue };
            let size = item_size(&item);
            found.looked_at += 1;
            found.bytes += size;
            bytes += way.size_there(&item).unwrap_or(size);
            if way.is_partial {
                found.taken.table += read(size, selection.is_consistent);
            }
            if found.looked_at >= limit || found.bytes >= PAGE_BYTES {
                found.last = Some(way.key_of(&item));
            }
            if selection.filter.as_ref().is_none_or(|filter| filter.holds(&item)) {
                found.items.push(shown(item));
            }
            if found.last.is_some() {
                return Ok((bytes, range.beyond(&entry.key, direction)));
            }
        }
    }

    /// What is wanted of the item at an entry. `None` when it went, or moved, since the entry was read.
    async fn item_at(
        reader: &RequestReader<'_>,
        way: &Way<'_>,
        entry: &Entry,
    ) -> Result<Option<Item>, Failure> {
        let (item, is_whole) = way.known.open_entry(&entry.key, &entry.value)?;
        if is_whole && !way.is_partial {
            return Ok(Some(item));
        }
        Self::fetch_of(reader, way, &entry.key, &item).await
    }

    /// What is wanted of the item that an index has at `entry`, from the table. `None` when it is no longer there.
    async fn fetch_of(
        reader: &RequestReader<'_>,
        way: &Way<'_>,
        entry: &Key,
        keys: &Item,
    ) -> Result<Option<Item>, Failure> {
        let (known, index) = (way.known, way.index.ok_or(Failure::Damaged)?);
        let at = known.places().of(keys, None).ok_or(Failure::Damaged)?;
        let Some(found) = reader.get(&at).await? else { return Ok(None) };
        let item = known.open(&at, &found.value)?;
        let is_there = index.entry_size(&item, &known.table.definition.keys).is_some();
        if !is_there || way.places.of(&item, Some(&at)).as_ref() != Some(entry) {
            return Ok(None);
        }
        Ok(if way.is_partial {
            Some(item)
        } else {
            index.entry(&item, &known.table.definition.keys)
        })
    }
}

/// Where the items with these keys are.
fn places_of(known: &CachedTable, keys: &[Item]) -> Result<Vec<Key>, ReadError> {
    let mut places = Vec::with_capacity(keys.len());
    for key in keys {
        known.table.definition.check_key(key)?;
        places.push(known.places().of(key, None).ok_or(ReadError::Failure(Failure::Damaged))?);
    }
    let mut sorted: Vec<&Key> = places.iter().collect();
    sorted.sort_unstable();
    match sorted.is_sorted_by(|one, next| one < next) {
        true => Ok(places),
        false => Err(ReadError::Duplicates),
    }
}

impl<'a> Way<'a> {
    fn new(known: &'a CachedTable, selection: &Selection) -> Result<Self, ReadError> {
        let definition = &known.table.definition;
        let Some(name) = &selection.index else {
            return Ok(Self { known, index: None, places: known.places(), is_partial: false });
        };
        let index = definition.indexes().find(|index| index.name == *name);
        let index = index.ok_or_else(|| ReadError::NoIndex(name.clone()))?;
        if index.is_filling {
            return Err(ReadError::Filling(name.clone()));
        }
        let missing: Vec<&str> = match &selection.attributes {
            Attributes::Named(names) => {
                missing(index, &definition.keys, names.iter().map(String::as_str))
            }
            Attributes::All | Attributes::Projected => Vec::new(),
        };
        let is_whole = index.projected == Projected::All;
        let is_partial =
            !missing.is_empty() || selection.attributes == Attributes::All && !is_whole;
        // What a global index lacks would be elsewhere.
        if definition.global.iter().any(|global| global.number == index.number) {
            if selection.is_consistent {
                return Err(ReadError::Consistent);
            }
            if !missing.is_empty() {
                let attributes = missing.join(", ");
                return Err(ReadError::NotProjected { index: name.clone(), attributes });
            }
            if is_partial {
                return Err(ReadError::NotWhole(name.clone()));
            }
        }
        Ok(Self { known, index: Some(index), places: known.entries(index), is_partial })
    }

    /// Those of the index, or else of the table.
    pub(super) fn keys(&self) -> &'a Keys {
        self.index.map_or(&self.known.table.definition.keys, |index| &index.keys)
    }

    /// Checks that the index, if one is looked through, has what items are tested for.
    pub(super) fn check_tested(&self, attributes: &[&str]) -> Result<(), ReadError> {
        let Some(index) = self.index else { return Ok(()) };
        let keys = &self.known.table.definition.keys;
        let missing = missing(index, keys, attributes.iter().copied());
        if missing.is_empty() {
            return Ok(());
        }
        let attributes = missing.join(", ");
        Err(ReadError::NotTested { index: index.name.clone(), attributes })
    }

    /// Refuses a query filter on key attributes of the table or index that it reads: they belong into the key condition.
    fn check_filter(&self, filter: Option<&Condition>) -> Result<(), ReadError> {
        let Some(filter) = filter else { return Ok(()) };
        let attributes = filter.attributes();
        match self.keys().all().find(|key| attributes.contains(&key.name.as_str())) {
            Some(key) => Err(ReadError::FiltersKey(key.name.clone())),
            None => Ok(()),
        }
    }

    /// Refuses a start key after which no item can match the key condition.
    fn check_start(
        &self,
        condition: &KeyCondition,
        after: &Item,
        direction: Direction,
    ) -> Result<(), ReadError> {
        let at = self.place_of(after)?;
        let is_table = self.index.is_none();
        if is_table && self.keys().sort.is_empty() {
            return Err(ReadError::StartAlone);
        }
        let whole = |partition| KeyCondition { partition, equal: Vec::new(), sort: None };
        let here = self.places.matching(&whole(condition.partition.clone()));
        let is_here = here.is_some_and(|here| here.contains(&at));
        if condition.equal.is_empty() && condition.sort.is_none() {
            return if is_here { Ok(()) } else { Err(ReadError::StartOutside) };
        }
        // The sort key is checked first, also in another partition.
        let partition = self.keys().partition.iter().filter_map(|key| key.of(after));
        let partition = partition.map(|(_, value)| value).collect();
        let there = self.places.matching(&KeyCondition { partition, ..condition.clone() });
        let there = there.filter(|there| there.contains(&at)).ok_or(ReadError::StartUnmatched)?;
        let is_last = there.beyond(&at, direction).is_none();
        match condition.sort {
            Some(SortCondition::Is(Comparison::Equal, _)) if is_last && is_here => {
                Err(ReadError::StartAlone)
            }
            Some(SortCondition::BeginsWith(_)) if is_last && is_here => {
                Err(ReadError::StartOutside)
            }
            Some(SortCondition::Is(Comparison::Equal, _)) if !is_here => {
                Err(ReadError::StartElsewhere)
            }
            _ if is_last => Err(ReadError::StartUnmatched),
            _ if is_here => Ok(()),
            _ => Err(ReadError::StartElsewhere),
        }
    }

    /// The record key of the item, or of its index entry. `key` must have all key attributes and no others.
    fn place_of(&self, key: &Item) -> Result<Key, ReadError> {
        let fits = |attribute: &KeyAttribute| {
            key.get(&attribute.name).is_some_and(|value| value.kind() == attribute.kind.kind())
        };
        if !self.attributes().all(fits) || self.key_of(key).len() != key.len() {
            return Err(ReadError::Start);
        }
        self.known.table.definition.keys.check_sizes(key)?;
        self.keys().check_sizes(key)?;
        let item = self.known.places().of(key, None).ok_or(ReadError::Start)?;
        match self.index {
            Some(_) => self.places.of(key, Some(&item)).ok_or(ReadError::Start),
            None => Ok(item),
        }
    }

    /// What the index has of an item that was read from the table, in bytes.
    fn size_there(&self, item: &Item) -> Option<usize> {
        let index = self.index.filter(|_| self.is_partial)?;
        index.entry_size(item, &self.known.table.definition.keys)
    }

    /// All that say where an item is.
    fn attributes(&self) -> impl Iterator<Item = &'a KeyAttribute> {
        let of_index = self.index.into_iter().flat_map(|index| index.keys.all());
        self.known.table.definition.keys.all().chain(of_index)
    }

    /// What says where an item is.
    fn key_of(&self, item: &Item) -> Item {
        self.attributes().filter_map(|key| key.of(item)).collect()
    }

    /// Leaves of `ranges` what is behind an item. Gives whether the first that is left was begun already.
    fn go_behind(
        &self,
        after: &Item,
        ranges: &mut VecDeque<KeyRange>,
        direction: Direction,
    ) -> Result<bool, ReadError> {
        let at = self.place_of(after)?;
        while let Some(range) = ranges.pop_front() {
            if range.contains(&at) {
                let more = range.beyond(&at, direction);
                let is_begun = more.is_some();
                more.into_iter().for_each(|more| ranges.push_front(more));
                return Ok(is_begun);
            }
        }
        Err(ReadError::StartOutside)
    }
}

/// Which of these attributes an index lacks of the items of a table with these keys: in their order, and each once.
fn missing<'a>(index: &Index, table: &Keys, names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut told = BTreeSet::new();
    names.filter(|name| !index.projects(name, table) && told.insert(*name)).collect()
}

/// Checks the kinds of the values that keys are compared with.
fn check_kinds(condition: &KeyCondition, keys: &Keys) -> Result<(), ReadError> {
    for values in compared(condition) {
        if keys.all().zip(values).any(|(key, value)| value.kind() != key.kind.kind()) {
            return Err(ReadError::OtherKind);
        }
    }
    Ok(())
}

/// Checks the sizes of the values that keys are compared with.
fn check_sizes(condition: &KeyCondition, keys: &Keys) -> Result<(), ReadError> {
    for values in compared(condition) {
        let item = keys.all().zip(values).map(|(key, value)| (key.name.clone(), value.clone()));
        keys.check_sizes(&item.collect())?;
    }
    Ok(())
}

/// Checks the kinds and sizes of the values that keys are compared with.
pub(super) fn check_values(condition: &KeyCondition, keys: &Keys) -> Result<(), ReadError> {
    check_kinds(condition, keys)?;
    check_sizes(condition, keys)
}

/// The values that keys are compared with, in the order of the keys; two lists for the two ends of BETWEEN.
fn compared(condition: &KeyCondition) -> Vec<Vec<&Value>> {
    let last = match &condition.sort {
        None => vec![None],
        Some(SortCondition::Between(low, high)) => vec![Some(low), Some(high)],
        Some(SortCondition::Is(_, value) | SortCondition::BeginsWith(value)) => vec![Some(value)],
    };
    let equal = || condition.partition.iter().chain(&condition.equal);
    last.into_iter().map(|last| equal().chain(last).collect()).collect()
}
