//! One group of batches: guards evaluated in order against what is stored and what the earlier batches of
//! the group changed, and the writes that come of it. Pure but for the reads; the engine makes it real.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use bytes::Bytes;
use types::{BatchId, Revision, SessionId, UnixMillis, limits};

use super::history::Change;
use super::sessions::{Memo, Seen, SessionRecord, Sessions, WINDOW_SLOTS};
use crate::{
    Batch, BatchTooLarge, Event, Guard, Key, KeyRange, KvError, Outcome, SessionInfo, Versioned,
    Write, decode_counter, encode_counter, forgotten,
};

/// What is stored when a group begins.
pub trait Base {
    /// The newest revision.
    fn revision(&self) -> Revision;

    /// The revision of the commit that follows `revision`.
    fn revision_after(&self, revision: Revision) -> Revision {
        Revision(revision.0 + 1)
    }

    /// A record, without its value when that is longer than `limit` bytes.
    fn peek(&self, key: &Key, limit: usize) -> Result<Option<(Revision, Option<Bytes>)>, KvError>;

    /// The keys of a range, ascending.
    fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Result<Key, KvError>>;
}

/// Why nothing came of a demand.
#[derive(Debug)]
pub enum Refused {
    /// It was evaluated, and this is the answer: on every replica that has the same records.
    Answer(KvError),
    /// What it rests on could not be read: this says something of a disk, and nothing of the demand.
    Unreadable(KvError),
}

impl From<Refused> for KvError {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Answer(error) | Refused::Unreadable(error) => error,
        }
    }
}

impl From<KvError> for Refused {
    fn from(error: KvError) -> Self {
        Self::Answer(error)
    }
}

impl From<BatchTooLarge> for Refused {
    fn from(error: BatchTooLarge) -> Self {
        Self::Answer(error.into())
    }
}

/// Most that the changes of a group come to, in bytes, or where the group is made of log entries, those of one entry: a
/// range delete takes a few bytes to ask for and comes to all its keys. A batch beyond it is not taken.
pub(crate) const CHANGES_MAX_BYTES: usize = 32 << 20;
/// What a changed key costs beside its bytes and its value's.
const CHANGE_BYTES: usize = 32;
// The largest batch fits, and so does a small one with the largest range delete.
const _: () = assert!(
    limits::KV_BATCH_MAX_BYTES + limits::KV_BATCH_MAX_OPS * CHANGE_BYTES <= CHANGES_MAX_BYTES
);
const _: () = assert!(
    limits::KV_DELETE_RANGE_MAX_KEYS * (limits::KV_KEY_MAX_BYTES + CHANGE_BYTES)
        + limits::SMALL_BATCH_MAX_BYTES
        + limits::KV_BATCH_MAX_OPS * CHANGE_BYTES
        <= CHANGES_MAX_BYTES
);

/// Values up to this length are kept when a guard reads them, for an `Add` may follow.
const KEEP_BYTES: usize = 16;

/// What is known of a key within the group.
#[derive(Clone)]
struct Cell {
    /// Who put it; `None` when it is absent.
    revision: Option<Revision>,
    /// Its value, when that was needed.
    value: Option<Bytes>,
    /// Whether this group changed it.
    dirty: bool,
}

/// What one batch changes: values to put, `None` to remove.
type Stage = BTreeMap<Key, Option<Bytes>>;

/// A group under evaluation.
pub struct Group<'a, B> {
    base: &'a B,
    table: &'a dyn Sessions,
    cells: BTreeMap<Key, Cell>,
    revision: Revision,
    /// In order, so that of two that share a slot of the window the later is written last.
    outcomes: BTreeMap<BatchId, Memo>,
    /// The highest sequence of this group in each slot of a session's window.
    slots: HashMap<(SessionId, u64), u64>,
    sessions: BTreeMap<SessionId, SessionRecord>,
    forgotten: BTreeSet<SessionId>,
    /// Newest ended sessions whose outcomes are kept when another one ends, and all ended ones whose outcomes are kept
    /// now, with the commits that ended them.
    windows: Option<(usize, Vec<(Revision, SessionId)>)>,
    changes: Vec<Change>,
    commits: u64,
    /// What the changes come to, in bytes, and what those before the newest entry came to.
    bytes: usize,
    bytes_before: usize,
}

/// What a group comes to, free of what it was evaluated against.
pub struct Decided {
    /// The newest revision.
    pub revision: Revision,
    /// Changed records, by key; `None` for those removed.
    pub records: Vec<(Key, Option<Versioned>)>,
    /// New outcomes.
    pub outcomes: BTreeMap<BatchId, Memo>,
    /// New and changed sessions.
    pub sessions: BTreeMap<SessionId, SessionRecord>,
    /// Sessions to remove with all their outcomes. None is among `sessions`, or has one of `outcomes`.
    pub forgotten: BTreeSet<SessionId>,
    /// For watchers.
    pub changes: Vec<Change>,
    /// Batches that committed.
    pub commits: u64,
}

impl Decided {
    /// Whether there is anything to make durable. Conflicts alone are not: they travel with the next commit.
    pub fn is_durable_work(&self) -> bool {
        self.commits > 0 || !self.sessions.is_empty()
    }

    /// Whether there is anything at all to tell those who are asked next.
    pub(crate) fn is_work(&self) -> bool {
        self.is_durable_work() || !self.outcomes.is_empty()
    }
}

/// What a batch hears that would be taken if it came alone.
fn crowded() -> KvError {
    KvError::Unavailable(
        "too much is removed at once: nothing of this batch was done, try again".to_owned(),
    )
}

impl<'a, B: Base> Group<'a, B> {
    /// An empty group over what is durable.
    pub fn new(base: &'a B, table: &'a dyn Sessions) -> Self {
        Self {
            base,
            table,
            cells: BTreeMap::new(),
            revision: base.revision(),
            outcomes: BTreeMap::new(),
            slots: HashMap::new(),
            sessions: BTreeMap::new(),
            forgotten: BTreeSet::new(),
            windows: None,
            changes: Vec::new(),
            commits: 0,
            bytes: 0,
            bytes_before: 0,
        }
    }

    /// What its changes come to, in bytes, about.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Says that what follows is of another log entry: what an entry comes to is bounded entry by entry.
    pub fn begin_entry(&mut self) {
        self.bytes_before = self.bytes;
    }

    /// Has each end of a session drop the outcomes of all but the `kept` that ended last, given those that have ended
    /// and have outcomes.
    pub fn keep_windows(mut self, kept: usize, ended: Vec<(Revision, SessionId)>) -> Self {
        self.windows = Some((kept, ended));
        self
    }

    /// Ends the evaluation.
    pub fn decide(self) -> Decided {
        let changed = self.cells.into_iter().filter(|(_, cell)| cell.dirty);
        let records = changed
            .map(|(key, cell)| {
                let put = cell.revision.zip(cell.value);
                (key, put.map(|(revision, value)| Versioned { value, revision }))
            })
            .collect();
        Decided {
            revision: self.revision,
            records,
            outcomes: self.outcomes,
            sessions: self.sessions,
            forgotten: self.forgotten,
            changes: self.changes,
            commits: self.commits,
        }
    }

    /// A session, as the group leaves it.
    pub fn session(&self, id: SessionId) -> Option<&SessionRecord> {
        if self.forgotten.contains(&id) {
            return None;
        }
        self.sessions.get(&id).or_else(|| self.table.record(id))
    }

    /// What became of a batch that was handed in before: as if each batch of the group had been one by itself.
    pub fn decided(&self, id: BatchId) -> Option<Outcome> {
        if self.forgotten.contains(&id.session)
            || self.sessions.get(&id.session).is_some_and(|record| id.sequence < record.floor)
        {
            return Some(Outcome::Unknown);
        }
        let newest = self.slots.get(&(id.session, id.sequence % WINDOW_SLOTS));
        if newest.is_some_and(|newest| *newest > id.sequence) {
            return Some(Outcome::Unknown);
        }
        match (self.outcomes.get(&id), self.table.seen(id)) {
            (Some(memo), _) => Some(memo.outcome()),
            (None, Seen::Decided(memo)) => Some(memo.outcome()),
            (None, Seen::TooOld) => Some(Outcome::Unknown),
            (None, Seen::Never) => None,
        }
    }

    fn remember(&mut self, id: BatchId, memo: Memo) -> Outcome {
        self.outcomes.insert(id, memo);
        self.slots.insert((id.session, id.sequence % WINDOW_SLOTS), id.sequence);
        memo.outcome()
    }

    /// Evaluates a batch that is not [`Self::decided`].
    ///
    /// # Errors
    /// When nothing came of it: it breaks a limit, or what it relies on cannot be read.
    pub fn commit(&mut self, id: BatchId, batch: Batch) -> Result<Outcome, Refused> {
        if !self.is_open(id.session) {
            let has_lost_outcomes = self.is_forgotten(id.session)?;
            return Ok(if has_lost_outcomes { Outcome::Unknown } else { Outcome::Fenced });
        }
        let to_forget: Vec<SessionId> = batch.forgotten_sessions().collect();
        if let Some(open) = to_forget.iter().find(|session| self.is_open(**session)) {
            let why = format!("the session {open} is to be forgotten, and has not ended");
            return Err(KvError::Corrupt(why).into());
        }
        for (index, guard) in batch.guards.iter().enumerate() {
            if !self.holds(guard, &batch.writes)? {
                let memo = Memo::Conflict(u32::try_from(index).unwrap_or(u32::MAX));
                return Ok(self.remember(id, memo));
            }
        }
        let floor = self.revision.max(batch.jump().unwrap_or_default());
        let revision = self.base.revision_after(floor);
        let (stage, bytes) = self.stage(batch.writes, revision)?;
        if self.bytes - self.bytes_before + bytes > CHANGES_MAX_BYTES {
            return Err(crowded().into());
        }
        self.apply(stage, bytes, revision);
        for session in to_forget {
            self.forget_session(session);
        }
        Ok(self.remember(id, Memo::Committed(revision)))
    }

    fn is_open(&self, id: SessionId) -> bool {
        self.session(id).is_some_and(|record| record.info.ended.is_none())
    }

    fn is_forgotten(&mut self, id: SessionId) -> Result<bool, Refused> {
        Ok(self.session(id).is_none() && self.cell(&forgotten::mark(id)?)?.revision.is_some())
    }

    /// Leaves the group as if it had begun without the session: replicas cut the same entries into different groups.
    fn forget_session(&mut self, id: SessionId) {
        self.sessions.remove(&id);
        self.outcomes.retain(|batch, _| batch.session != id);
        if let Some((_, ended)) = &mut self.windows {
            ended.retain(|(_, session)| *session != id);
        }
        self.forgotten.insert(id);
    }

    /// Opens a session.
    pub fn open_session(
        &mut self,
        id: SessionId,
        label: String,
        now: UnixMillis,
    ) -> Result<(), Refused> {
        if self.session(id).is_some() || self.is_forgotten(id)? {
            return Err(KvError::Unavailable(format!("the session id {id} is taken")).into());
        }
        let info = SessionInfo {
            id,
            label,
            opened_at: now,
            oldest_read: self.revision,
            ended: None,
            last_sequence: 0,
        };
        self.sessions.insert(id, SessionRecord::new(info));
        Ok(())
    }

    /// Records how far back a session still reads. An ended one reads nothing that counts.
    pub fn report_oldest_read(&mut self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        let mut record = self.known_session(id)?;
        if record.info.ended.is_none() && oldest > record.info.oldest_read {
            record.info.oldest_read = oldest;
            self.sessions.insert(id, record);
        }
        Ok(())
    }

    /// Ends a session.
    pub fn end_session(&mut self, id: SessionId) -> Result<Revision, KvError> {
        let mut record = self.known_session(id)?;
        if let Some(ended) = record.info.ended {
            return Ok(ended);
        }
        let revision = self.base.revision_after(self.revision);
        record.info.ended = Some(revision);
        let may_have_outcomes = record.may_have_outcomes();
        self.sessions.insert(id, record);
        self.apply(Stage::new(), 0, revision);
        if may_have_outcomes {
            self.forget_windows(revision, id);
        }
        Ok(revision)
    }

    /// Drops the outcomes of sessions that ended before others, now that one more has. Only for one that may have
    /// outcomes: others are not in the list when a group begins, so they would count for the rest of a group alone.
    fn forget_windows(&mut self, revision: Revision, id: SessionId) {
        let Some((kept, ended)) = &mut self.windows else { return };
        ended.push((revision, id));
        ended.sort_unstable();
        let gone: Vec<_> = ended.drain(..ended.len().saturating_sub(*kept)).collect();
        for (_, id) in gone {
            if let Ok(record) = self.known_session(id) {
                self.sessions.insert(id, SessionRecord::without_outcomes(record.info));
            }
        }
    }

    /// A session as it is behind all that the group holds.
    fn known_session(&self, id: SessionId) -> Result<SessionRecord, KvError> {
        let mut record = self
            .session(id)
            .cloned()
            .ok_or_else(|| KvError::Unavailable(format!("the session {id} is unknown")))?;
        let whole =
            BatchId { session: id, sequence: 0 }..=BatchId { session: id, sequence: u64::MAX };
        let newest = self.outcomes.range(whole).next_back().map_or(0, |(batch, _)| batch.sequence);
        record.info.last_sequence = record.info.last_sequence.max(newest);
        Ok(record)
    }

    /// What is known of a key, read if need be.
    fn cell(&mut self, key: &Key) -> Result<&Cell, Refused> {
        match self.cells.entry(key.clone()) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(place) => {
                let found = self.base.peek(key, KEEP_BYTES).map_err(Refused::Unreadable)?;
                let (revision, value) = found.unzip();
                Ok(place.insert(Cell { revision, value: value.flatten(), dirty: false }))
            }
        }
    }

    fn counter(&mut self, key: &Key) -> Result<i64, Refused> {
        let cell = self.cell(key)?;
        match (cell.revision, cell.value.as_deref().and_then(decode_counter)) {
            (None, _) => Ok(0),
            (Some(_), Some(value)) => Ok(value),
            (Some(_), None) => {
                Err(KvError::Corrupt(format!("{key:?} does not hold a counter")).into())
            }
        }
    }

    fn holds(&mut self, guard: &Guard, writes: &[Write]) -> Result<bool, Refused> {
        Ok(match guard {
            Guard::Absent(key) => self.cell(key)?.revision.is_none(),
            Guard::Exists(key) => self.cell(key)?.revision.is_some(),
            Guard::Revision(key, revision) => self.cell(key)?.revision == Some(*revision),
            Guard::EmptyRange(range) => self.live_keys(range, &Stage::new(), 1)?.is_empty(),
            Guard::AtMost(key, most) => {
                let mut sum = i128::from(self.counter(key)?);
                for write in writes {
                    match write {
                        Write::Add(counter, by) if counter == key => sum += i128::from(*by),
                        _ => {}
                    }
                }
                sum <= i128::from(*most)
            }
        })
    }

    /// At most `limit` keys that are in the range once `stage` is done.
    fn live_keys(
        &self,
        range: &KeyRange,
        stage: &Stage,
        limit: usize,
    ) -> Result<Vec<Key>, Refused> {
        let within = (Bound::Included(range.start()), Bound::Excluded(range.end()));
        let staged = stage.range::<Key, _>(within);
        let mut found: Vec<Key> =
            staged.filter(|(_, value)| value.is_some()).map(|(key, _)| key.clone()).collect();
        for (key, cell) in self.cells.range::<Key, _>(within) {
            if cell.dirty && cell.revision.is_some() && !stage.contains_key(key) {
                found.push(key.clone());
            }
        }
        for key in self.base.keys(range) {
            if found.len() >= limit {
                break;
            }
            let key = key.map_err(Refused::Unreadable)?;
            let changed = self.cells.get(&key).is_some_and(|cell| cell.dirty);
            if !changed && !stage.contains_key(&key) {
                found.push(key);
            }
        }
        found.truncate(limit);
        Ok(found)
    }

    /// Works out what the writes of one batch come to, in order, and how many bytes that is.
    fn stage(&mut self, writes: Vec<Write>, revision: Revision) -> Result<(Stage, usize), Refused> {
        let (mut stage, mut bytes) = (Stage::new(), 0);
        for write in writes {
            bytes += self.stage_one(&mut stage, write, revision)?;
            if bytes > CHANGES_MAX_BYTES {
                return Err(BatchTooLarge::Bytes(bytes).into());
            }
        }
        Ok((stage, bytes))
    }

    /// Works out what a write comes to behind those before it, and how many bytes that is.
    fn stage_one(
        &mut self,
        stage: &mut Stage,
        write: Write,
        revision: Revision,
    ) -> Result<usize, Refused> {
        let mut bytes = 0;
        let mut change = |stage: &mut Stage, key: Key, value: Option<Bytes>| {
            bytes += CHANGE_BYTES + key.as_bytes().len() + value.as_ref().map_or(0, Bytes::len);
            stage.insert(key, value);
        };
        match write {
            Write::Put(key, value) => change(stage, key, Some(value)),
            Write::PutStamped(prefix, suffix, value) => {
                let mut stamped = prefix.as_bytes().to_vec();
                stamped.extend_from_slice(&revision.0.to_be_bytes());
                stamped.extend_from_slice(&suffix);
                let len = stamped.len();
                let key = Key::new(stamped).map_err(|_| BatchTooLarge::Bytes(len))?;
                change(stage, key, Some(value));
            }
            Write::Delete(key) => {
                if stage.contains_key(&key) || self.cell(&key)?.revision.is_some() {
                    change(stage, key, None);
                }
            }
            Write::DeleteRange(range) => {
                let limit = limits::KV_DELETE_RANGE_MAX_KEYS;
                let keys = self.live_keys(&range, stage, limit + 1)?;
                if keys.len() > limit {
                    return Err(BatchTooLarge::Range.into());
                }
                keys.into_iter().for_each(|key| change(stage, key, None));
            }
            Write::Add(key, by) => {
                let value = match stage.get(&key) {
                    Some(Some(value)) => decode_counter(value)
                        .ok_or_else(|| KvError::Corrupt(format!("{key:?} is no counter")))?,
                    Some(None) => 0,
                    None => self.counter(&key)?,
                };
                let sum = value
                    .checked_add(by)
                    .ok_or_else(|| KvError::Corrupt(format!("{key:?} overflows")))?;
                change(stage, key, Some(Bytes::copy_from_slice(&encode_counter(sum))));
            }
        }
        Ok(bytes)
    }

    fn apply(&mut self, stage: Stage, bytes: usize, revision: Revision) {
        self.bytes += bytes;
        let mut events = Vec::with_capacity(stage.len());
        for (key, value) in stage {
            events.push(Event { key: key.clone(), value: value.clone(), revision });
            let put = value.is_some().then_some(revision);
            self.cells.insert(key, Cell { revision: put, value, dirty: true });
        }
        self.changes.push(Change { revision, events });
        self.revision = revision;
        self.commits += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Demand, Done, SessionTable};
    use super::*;

    /// Whatever range is looked at has as many keys, as long ones, as may be.
    struct Crowded;

    impl Base for Crowded {
        fn revision(&self) -> Revision {
            Revision(1)
        }

        fn peek(&self, _: &Key, _: usize) -> Result<Option<(Revision, Option<Bytes>)>, KvError> {
            Ok(None)
        }

        fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Result<Key, KvError>> {
            let start = range.start().as_bytes().to_vec();
            (0..limits::KV_DELETE_RANGE_MAX_KEYS as u32).map(move |number| {
                let mut bytes = start.clone();
                bytes.extend_from_slice(&number.to_be_bytes());
                bytes.resize(limits::KV_KEY_MAX_BYTES, 0);
                Ok(Key::new(bytes).expect("a key"))
            })
        }
    }

    const SESSION: SessionId = SessionId::new(1);

    fn removal(sequence: u64, ranges: u32) -> Demand {
        let mut batch = Batch::default();
        for number in 0..ranges {
            let mut start = b"t\0\0\0\0/".to_vec();
            start.extend_from_slice(&sequence.to_be_bytes());
            start.extend_from_slice(&number.to_be_bytes());
            let range = KeyRange::prefix(&Key::new(start).expect("a key"));
            batch.write(Write::DeleteRange(range));
        }
        assert_eq!(batch.check_limits(), Ok(()), "it takes few bytes to ask for");
        Demand::Commit { id: BatchId { session: SESSION, sequence }, batch }
    }

    #[test]
    fn what_is_removed_at_once_is_bounded_and_beyond_that_nothing_is_done() {
        let table = SessionTable::default();
        let mut group = Group::new(&Crowded, &table);
        group.open_session(SESSION, String::new(), UnixMillis(0)).expect("opens");
        let refused = group.evaluate(removal(1, 2));
        let Err(Refused::Answer(KvError::TooLarge(BatchTooLarge::Bytes(bytes)))) = refused else {
            panic!("{refused:?}")
        };
        assert!(bytes > CHANGES_MAX_BYTES);
        assert_eq!(group.bytes(), 0, "nothing of it was done");
        let committed = |sequence, group: &mut Group<'_, Crowded>| {
            let done = group.evaluate(removal(sequence, 1));
            assert!(matches!(done, Ok(Done::Outcome(Outcome::Committed(_)))), "{done:?}");
        };
        committed(2, &mut group);
        let refused = group.evaluate(removal(3, 1));
        assert!(matches!(refused, Err(Refused::Answer(KvError::Unavailable(_)))), "{refused:?}");
        // A repetition of what was done is answered, and another entry has room of its own.
        committed(2, &mut group);
        group.begin_entry();
        committed(3, &mut group);
        let decided = group.decide();
        assert_eq!(decided.commits, 2);
        assert_eq!(decided.records.len(), 2 * limits::KV_DELETE_RANGE_MAX_KEYS);
    }

    #[test]
    fn all_that_a_demand_holds_is_counted() {
        let key =
            |byte| Key::new([b"t\0\0\0\0".to_vec(), vec![byte; 1000]].concat()).expect("a key");
        let range = || KeyRange::prefix(&key(1));
        let single = [
            Write::Delete(key(1)),
            Write::Add(key(1), 1),
            Write::Put(key(1), Bytes::new()),
            Write::DeleteRange(range()),
        ];
        for write in single {
            let mut batch = Batch::default();
            batch.write(write);
            assert!(batch.bytes() >= 1005, "{batch:?}");
        }
        let guards = [
            Guard::Absent(key(1)),
            Guard::Exists(key(1)),
            Guard::Revision(key(1), Revision(1)),
            Guard::AtMost(key(1), 1),
            Guard::EmptyRange(range()),
        ];
        for guard in guards {
            let mut batch = Batch::default();
            batch.guard(guard);
            let id = BatchId { session: SESSION, sequence: 1 };
            let bytes = batch.bytes();
            assert!(bytes >= 1005, "{batch:?}");
            assert!(Demand::Commit { id, batch }.waiting_bytes() > bytes);
        }
    }

    #[test]
    fn guards_count_for_the_limits() {
        let long = |number: u8| {
            Key::new([b"t\0\0\0\0".to_vec(), vec![number; limits::KV_KEY_MAX_BYTES - 5]].concat())
        };
        let mut batch = Batch::default();
        for number in 1..(limits::KV_BATCH_MAX_BYTES / limits::KV_VALUE_MAX_BYTES) as u8 {
            batch.put(long(number).expect("a key"), vec![0; limits::KV_VALUE_MAX_BYTES]);
        }
        assert_eq!(batch.check_limits(), Ok(()));
        for number in 0..200 {
            batch.guard(Guard::Absent(long(number).expect("a key")));
        }
        assert!(matches!(batch.check_limits(), Err(BatchTooLarge::Bytes(_))));
    }
}
