//! Streams: what became of a table's items, in the order of the commits. A change is told by the batch that makes it, so none is missing and none is
//! told twice.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Streams.html>

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kv::{Batch, Cursor, Direction, Entry, Guard, Key, KeyRange, Slices, Write};
use tenancy::action::{DescribeStream, GetRecords, GetShardIterator, ListStreams};
use tenancy::{Authorized, TableRef};
use types::{Revision, TableId, TableName, UnixMillis, limits};

use super::cached_table::CachedTable;
use super::indexes::{Found, sum_of};
use super::{Engine, Inner};
use crate::codec;
use crate::error::{Failure, StreamError};
use crate::schema::change::{self, Change, ChangeKind, Position, TRIMMED};
use crate::schema::job::Job;
use crate::schema::place::{change_part, changes, changes_from, place_of_change};
use crate::schema::table::{self, Table};
use crate::settings::{Stream, View};
use crate::value::{Item, item_size};

/// Most times that a read reloads a table whose key was rotated under it.
const KEY_RELOADS_MAX: u32 = 32;
/// How long a change is told.
const KEPT: Duration = Duration::from_secs(24 * 3600);
/// What one page of changes comes to, in bytes as items count.
const PAGE_BYTES: usize = 1 << 20;
/// Approximate number of parts that one batch trims.
const TRIMMED_AT_ONCE: usize = 1000;
/// Page size of the search for a time.
const SEARCHED_AT_ONCE: usize = 100;

/// Changes, and where to go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// In their order.
    pub changes: Vec<(Position, Change)>,
    /// Behind the last one; `None` when the stream has ended, and there are no more.
    pub next: Option<Position>,
    /// What the stream tells.
    pub view: View,
}

impl CachedTable {
    /// Tells the table's stream what became of an item, if it has one and something did.
    pub(super) fn tell(
        &self,
        batch: &mut Batch,
        at: &Key,
        old: Option<&Item>,
        new: Option<&Item>,
        by_service: bool,
    ) -> Result<(), Failure> {
        let Some(stream) = self.table.settings.stream() else { return Ok(()) };
        let (kind, item) = match (old, new) {
            (None, Some(new)) => (ChangeKind::Insert, new),
            (Some(old), Some(new)) if old != new => (ChangeKind::Modify, new),
            (Some(old), None) => (ChangeKind::Remove, old),
            _ => return Ok(()),
        };
        let (tells_new, tells_old) = match stream.view {
            View::KeysOnly => (false, false),
            View::NewImage => (true, false),
            View::OldImage => (false, true),
            View::NewAndOldImages => (true, true),
        };
        let change = Change {
            kind,
            by_service,
            at: self.runtime.clock.timestamp(),
            keys: self.table.definition.keys.of(item),
            new: new.filter(|_| tells_new).cloned(),
            old: old.filter(|_| tells_old).cloned(),
        };
        self.append(batch, stream.shard_of(Slices::slice_of(at)), &change)
    }

    /// Adds a change to the stream of this number.
    pub(super) fn append(
        &self,
        batch: &mut Batch,
        stream: u16,
        change: &Change,
    ) -> Result<(), Failure> {
        let prefix = changes(self.table.id, stream);
        // Each write of a batch has another number, and a later one a higher one.
        let number = batch.writes.len() as u32;
        for (part, plain) in change::encode(change) {
            let suffix = [&number.to_be_bytes()[..], &[part]].concat();
            let sealed = self.seal_at(&[prefix.as_bytes(), &suffix].concat(), &plain)?;
            batch.write(Write::PutStamped(prefix.clone(), suffix.into(), sealed.into()));
        }
        Ok(())
    }

    /// What the part of a change that lies at `key` is sealed for. That did not know its revision.
    pub(super) fn place_of_change(&self, key: &Key) -> Result<Vec<u8>, Failure> {
        let prefix = changes(self.table.id, 0).as_bytes().len();
        let parts = key.as_bytes().split_at_checked(prefix);
        let parts = parts.and_then(|(prefix, rest)| Some([prefix, rest.get(8..)?].concat()));
        parts.ok_or(Failure::Damaged)
    }

    /// A part of a change that lies at `key`.
    pub(crate) fn open_change(&self, key: &Key, sealed: &[u8]) -> Result<Vec<u8>, Failure> {
        Ok(self.tenant.open(&self.place_of_change(key)?, sealed)?)
    }
}

impl Engine {
    /// The account's tables that have streams, with these, behind `after`, at most `max` tables; and whether there are more.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn list_streams(
        &self,
        proof: Authorized<ListStreams>,
        after: Option<&TableName>,
        max: usize,
    ) -> Result<(Vec<(TableName, Vec<Stream>)>, bool), Failure> {
        let owner = proof.into_resource();
        let mut found = Vec::new();
        let Some(range) = table::behind(owner, after)? else { return Ok((found, false)) };
        let mut tables = Cursor::live(&*self.inner.config.kv, range);
        while let Some(entry) = tables.next().await? {
            let Some(name) = table::name_of(&entry.key, owner) else { continue };
            let table = Table::decode(&entry.value).ok_or(Failure::Damaged)?;
            if table.settings.streams.is_empty() || table.is_hidden() {
                continue;
            }
            if found.len() == max {
                return Ok((found, true));
            }
            found.push((name, table.settings.streams));
        }
        Ok((found, false))
    }

    /// A table, as whoever wants to read its streams needs it.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn table_of_stream(
        &self,
        proof: Authorized<DescribeStream>,
    ) -> Result<Arc<Table>, Failure> {
        Ok(self.inner.read_table(&proof.into_resource()).await?.table.clone())
    }

    /// Position of the last change of a stream, also when it is trimmed. `None` for a stream without changes.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn last_of_stream(
        &self,
        _proof: Authorized<DescribeStream>,
        (table, stream): (TableId, u16),
    ) -> Result<Option<Position>, Failure> {
        self.inner.last_change(table, stream).await
    }

    /// Where the next change will be.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn end_of_stream(
        &self,
        _proof: Authorized<GetShardIterator>,
        (table, stream): (TableId, u16),
    ) -> Result<Position, Failure> {
        let newest = self
            .inner
            .config
            .kv
            .settled(Slices::one(Slices::slice_of(&changes(table, stream))))
            .await?;
        Ok(Position { revision: Revision(newest.0 + 1), number: 0 })
    }

    /// Whether a consumer misses no change when it resumes at the change at `at`, or after it if `has_read`.
    ///
    /// # Errors
    /// [`StreamError`].
    #[runtime::boxed]
    pub async fn can_resume_stream(
        &self,
        proof: Authorized<GetShardIterator>,
        stream: (TableId, u16),
        at: Position,
        has_read: bool,
    ) -> Result<bool, StreamError> {
        let (known, of) = self.inner.stream(&proof.into_resource(), stream).await?;
        let Some(rest) = changes_from(known.table.id, of.number, at) else { return Ok(false) };
        let kv = &self.inner.config.kv;
        let page = kv.scan(&rest, 1, Direction::Forward).await.map_err(Failure::from)?;
        let first = page.entries.first().map(|entry| place_of_change(&entry.key));
        Ok(match first {
            Some(found) => {
                let (found, part) = found.ok_or(Failure::Damaged)?;
                found == at && (part == 0 || has_read && part == TRIMMED)
            }
            // A closed stream gets no more changes.
            None => of.ended_at_ms.is_some(),
        })
    }

    /// Position of the first change that was made at `time` or later.
    ///
    /// # Errors
    /// [`StreamError`].
    #[runtime::boxed]
    pub async fn stream_position_at(
        &self,
        proof: Authorized<GetShardIterator>,
        stream: (TableId, u16),
        time: UnixMillis,
    ) -> Result<Position, StreamError> {
        let place = proof.into_resource();
        for _ in 0..KEY_RELOADS_MAX {
            let (known, of) = self.inner.stream(&place, stream).await?;
            match self.inner.position_at(&known, &of, time).await {
                Err(Failure::NoKeys) => {}
                found => return Ok(found?),
            }
        }
        Err(Failure::NoKeys.into())
    }

    /// Up to `max` changes of a stream, from `from` on. The default position stands for the oldest change that is left.
    ///
    /// # Errors
    /// [`StreamError`].
    #[runtime::boxed]
    pub async fn read_stream(
        &self,
        proof: Authorized<GetRecords>,
        stream: (TableId, u16),
        from: Position,
        max: usize,
    ) -> Result<Changes, StreamError> {
        let place = proof.into_resource();
        for _ in 0..KEY_RELOADS_MAX {
            let (known, of) = self.inner.stream(&place, stream).await?;
            let read = match self.inner.read_changes(&known, &of, from, max).await {
                // The table got another key since it was read.
                Err(Failure::NoKeys) => continue,
                read => read?,
            };
            // After the read, since the trimmer may have removed changes meanwhile.
            let trimmed = self.inner.trimmed(stream).await?;
            if from != Position::default() && trimmed.is_some_and(|trimmed| trimmed >= from) {
                return Err(StreamError::Trimmed);
            }
            return Ok(read);
        }
        Err(Failure::NoKeys.into())
    }
}

impl Inner {
    /// The current table, and the settings of a stream with the number of one of its shards.
    async fn stream(
        &self,
        place: &TableRef,
        (table, stream): (TableId, u16),
    ) -> Result<(Arc<CachedTable>, Stream), StreamError> {
        let known = self.read_table(place).await?;
        // Another table may have the name of a deleted one.
        let is_same = known.table.id == table;
        let mut streams = known.table.settings.streams.iter().filter(|_| is_same);
        let of = streams.find(|known| known.shards().contains(&stream));
        let of = of.map(|of| Stream { number: stream, ..of.clone() });
        Ok((known.clone(), of.ok_or(StreamError::NoStream)?))
    }

    /// Position of the newest trimmed change. `None` without a trim marker.
    async fn trimmed(&self, (table, stream): (TableId, u16)) -> Result<Option<Position>, Failure> {
        let all = KeyRange::prefix(&changes(table, stream));
        let first = self.config.kv.scan(&all, 1, Direction::Forward).await?.entries.pop();
        let first = first.and_then(|entry| place_of_change(&entry.key));
        Ok(first.filter(|(_, part)| *part == TRIMMED).map(|(at, _)| at))
    }

    /// Position of the last change, also when it is trimmed.
    async fn last_change(&self, table: TableId, stream: u16) -> Result<Option<Position>, Failure> {
        let all = KeyRange::prefix(&changes(table, stream));
        let last = self.config.kv.scan(&all, 1, Direction::Backward).await?.entries.pop();
        Ok(last.and_then(|entry| place_of_change(&entry.key)).map(|(at, _)| at))
    }

    /// Binary search for the first change that was made at `time` or later. Times ascend as far as the clocks of the writers agree.
    async fn position_at(
        &self,
        known: &CachedTable,
        of: &Stream,
        time: UnixMillis,
    ) -> Result<Position, Failure> {
        let Some(last) = self.last_change(known.table.id, of.number).await? else {
            return Ok(Position::default());
        };
        // All changes before `from` are older than `time`; the first one at or after revision `late` is not.
        let (mut from, mut early, mut late) = (Position::default(), 0, last.revision.0 + 1);
        while early < late {
            let middle = Position { revision: Revision(early + (late - early) / 2), number: 0 };
            match self.read_changes(known, of, middle, 1).await?.changes.pop() {
                Some((at, change)) if change.at < time => {
                    (from, early) = (at.next(), at.revision.0 + 1);
                }
                _ => late = middle.revision.0,
            }
        }
        // The commit of the last older change may have more of them.
        loop {
            let page = self.read_changes(known, of, from, SEARCHED_AT_ONCE).await?.changes;
            let is_older = |(_, change): &&(Position, Change)| change.at < time;
            let Some((at, _)) = page.iter().take_while(is_older).last() else { return Ok(from) };
            from = at.next();
        }
    }

    async fn read_changes(
        &self,
        known: &CachedTable,
        of: &Stream,
        from: Position,
        max: usize,
    ) -> Result<Changes, Failure> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        // A change has up to three parts.
        let most = limits::LIST_PAGE_MAX_KEYS.min(3 * max);
        let range = changes_from(known.table.id, of.number, from);
        let mut parts = range.map(|range| Cursor::live(&*self.config.kv, range).page_entries(most));
        // A change whose other parts are still to come.
        let mut pending: Option<Pending> = None;
        while let Some(parts) = &mut parts
            && let Some(entry) = parts.next().await?
        {
            let (at, part) = place_of_change(&entry.key).ok_or(Failure::Damaged)?;
            if part == TRIMMED {
                continue;
            }
            let plain = known.open_change(&entry.key, &entry.value)?;
            if part == 0 {
                let (change, missing) = change::decode(&plain).ok_or(Failure::Damaged)?;
                pending = Some(Pending { at, change, missing });
            } else if let Some(pending) = pending.as_mut().filter(|pending| pending.at == at) {
                pending.add(part, &plain)?;
            }
            // Else it is what is left of a change that is being forgotten.
            let done = pending.take_if(|pending| pending.missing.is_empty());
            let Some(Pending { at, change, .. }) = done else { continue };
            let images = [Some(&change.keys), change.new.as_ref(), change.old.as_ref()];
            bytes += images.into_iter().flatten().map(item_size).sum::<usize>();
            found.push((at, change));
            if found.len() == max || bytes >= PAGE_BYTES {
                return Ok(Changes { changes: found, next: Some(at.next()), view: of.view });
            }
        }
        let next = found.last().map_or(from, |(at, _)| at.next());
        let next = of.ended_at_ms.is_none().then_some(next);
        Ok(Changes { changes: found, next, view: of.view })
    }
}

/// Changes at the beginning of a stream that are older than the retention time.
struct ExpiredChanges {
    /// Position and first part of the newest one.
    newest: (Position, Entry),
    /// Number of records up to there.
    entries: usize,
}

/// A change that was read in part.
struct Pending {
    at: Position,
    change: Change,
    missing: Vec<u8>,
}

impl Pending {
    fn add(&mut self, part: u8, plain: &[u8]) -> Result<(), Failure> {
        let image = Some(codec::decode(plain)?);
        match part {
            1 => self.change.new = image,
            _ => self.change.old = image,
        }
        self.missing.retain(|missing| *missing != part);
        Ok(())
    }
}

impl Inner {
    /// Forgets a page of changes that are older than is kept, and at last the stream itself when it has ended. Gives how many changes that were.
    pub(super) async fn trim(&self, found: &Found, job: &Job) -> Result<usize, Failure> {
        let Some(known) = self.table_of(found, job).await? else {
            return self.finish(found, Batch::default()).await;
        };
        let settings = &known.table.settings;
        let Some(stream) = settings.streams.iter().find(|stream| stream.number == found.index)
        else {
            return self.finish(found, Batch::default()).await;
        };
        let now = self.config.runtime.clock.certain();
        let horizon = now.0.saturating_sub(KEPT.as_millis() as u64);
        if stream.ended_at_ms.is_none_or(|ended| ended.0 >= horizon) {
            return sum_of(
                join_all(stream.shards().map(|shard| self.trim_shard(&known, shard, horizon)))
                    .await,
            );
        }
        for shard in stream.shards() {
            let removed =
                self.remove_some(&KeyRange::prefix(&changes(found.table, shard)), None).await?;
            if removed > 0 {
                return Ok(removed);
            }
        }
        self.forget(found, &known, stream.number).await
    }

    async fn trim_shard(
        &self,
        known: &CachedTable,
        shard: u16,
        horizon: u64,
    ) -> Result<usize, Failure> {
        let all = KeyRange::prefix(&changes(known.table.id, shard));
        let Some(old) = self.old_changes(known, &all, horizon).await? else { return Ok(0) };
        let marker = change_part(known.table.id, shard, old.newest.0, TRIMMED);
        let Some(range) = all.ending_before(marker.clone()) else { return Ok(0) };
        if old.entries + 2 > limits::KV_DELETE_RANGE_MAX_KEYS {
            // Too many for one batch, since most of them are damaged.
            return self.remove_some(&range, None).await;
        }
        // The marker lets a consumer resume that has read all trimmed changes.
        let (place, nothing) = (known.place_of_change(&marker)?, codec::encode(&Item::new()));
        let mut batch = Batch::default();
        known.guard(&mut batch);
        // Fails if another node has trimmed more meanwhile.
        batch.guard(Guard::Revision(old.newest.1.key, old.newest.1.revision));
        batch.write(Write::DeleteRange(range));
        batch.put(marker, known.seal_at(&place, &nothing)?);
        Ok(if self.commit(batch).await? { old.entries } else { 0 })
    }

    /// Changes at the beginning of a stream that were made before `horizon`. Damaged ones expire with the next readable one.
    async fn old_changes(
        &self,
        known: &CachedTable,
        all: &KeyRange,
        horizon: u64,
    ) -> Result<Option<ExpiredChanges>, Failure> {
        let (mut old, mut looked_at) = (None, 0);
        // Usually the first change is young. The trim marker may precede it.
        let mut parts = Cursor::live(&*self.config.kv, all.clone()).page_entries(2);
        while let Some(entry) = parts.next().await? {
            parts.set_page_entries(TRIMMED_AT_ONCE);
            looked_at += 1;
            let (at, part) = place_of_change(&entry.key).ok_or(Failure::Damaged)?;
            if part != 0 {
                continue;
            }
            let plain = match known.open_change(&entry.key, &entry.value) {
                Err(Failure::Damaged) => continue,
                plain => plain?,
            };
            let (change, _) = change::decode(&plain).ok_or(Failure::Damaged)?;
            if change.at.0 >= horizon {
                return Ok(old);
            }
            old = Some(ExpiredChanges { newest: (at, entry), entries: looked_at });
            if looked_at >= TRIMMED_AT_ONCE {
                return Ok(old);
            }
        }
        Ok(old)
    }

    /// Removes a stream that has ended, and has nothing left.
    async fn forget(
        &self,
        found: &Found,
        known: &CachedTable,
        stream: u16,
    ) -> Result<usize, Failure> {
        let mut settings = known.table.settings.clone();
        settings.streams.retain(|other| other.number != stream);
        let table = known.table.with(known.table.definition.clone(), settings);
        let mut batch = Batch::default();
        known.guard(&mut batch);
        batch.put(known.key.clone(), table.encode()?);
        self.finish(found, batch).await
    }
}
