//! What a group reads, what was fetched of it, and the evaluation over that.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use parking_lot::Mutex;
use types::{BatchId, Revision, SessionId, limits};

use crate::engine::sessions::seen_in_slot;
use crate::engine::{Base, Decided, Demand, Done, Group, Memo, Seen, SessionRecord, Sessions};
use crate::{Batch, Guard, Key, KeyRange, KvError, Slices, Write, forgotten};

/// Keys that are fetched at first of a range that must be empty: those that the group itself deletes do not count.
const EMPTY_RANGE_KEYS: usize = 8;
/// By how much more is fetched of a range that was cut short.
const MORE: usize = 4;

/// What is to be fetched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Records: their revisions, and their values up to [`super::PEEK_BYTES`].
    pub keys: BTreeSet<Key>,
    /// The first keys of ranges, ascending: at most so many.
    pub ranges: BTreeMap<KeyRange, usize>,
    /// Sessions.
    pub sessions: BTreeSet<SessionId>,
    /// Outcomes: what lies in the slots of these batches.
    pub batches: BTreeSet<BatchId>,
    /// For a sliced store: the heads to lock.
    pub slices: Slices,
    /// For a sliced store: the slice that keeps the outcome of each batch.
    pub homes: BTreeMap<BatchId, usize>,
}

impl Needs {
    /// What the demands will read, as far as that can be told before.
    pub fn of<'a>(demands: impl IntoIterator<Item = &'a Demand>) -> Self {
        let mut needs = Self::default();
        for demand in demands {
            match demand {
                Demand::Commit { id, batch } => {
                    needs.sessions.insert(id.session);
                    needs.batches.insert(*id);
                    needs.add_batch(batch);
                }
                Demand::OpenSession { id, .. }
                | Demand::ReportOldestRead { id, .. }
                | Demand::EndSession { id } => {
                    needs.sessions.insert(*id);
                }
            }
        }
        needs
    }

    /// Adds what a sliced store must know of the same demands.
    pub(super) fn add_slices<'a>(&mut self, demands: impl IntoIterator<Item = &'a Demand>) {
        for demand in demands {
            let slices = Slices::of_demand(demand);
            self.slices = self.slices.and(slices);
            self.homes.extend(demand.batch_id().map(|id| (id, slices.lowest())));
        }
    }

    fn add_batch(&mut self, batch: &Batch) {
        for guard in &batch.guards {
            match guard {
                Guard::Absent(key)
                | Guard::Exists(key)
                | Guard::Revision(key, _)
                | Guard::AtMost(key, _) => {
                    self.keys.insert(key.clone());
                }
                Guard::EmptyRange(range) => self.add_range(range, EMPTY_RANGE_KEYS),
            }
        }
        for write in &batch.writes {
            match write {
                Write::Delete(key) | Write::Add(key, _) => {
                    self.keys.insert(key.clone());
                }
                Write::DeleteRange(range) => {
                    // One more than it may delete, and one to see that it need not be read further.
                    self.add_range(range, limits::KV_DELETE_RANGE_MAX_KEYS + 2);
                }
                Write::Put(..) | Write::PutStamped(..) => {}
            }
        }
    }

    fn add_range(&mut self, range: &KeyRange, keys: usize) {
        let most = self.ranges.entry(range.clone()).or_default();
        *most = keys.max(*most);
    }

    /// Whether there is nothing to fetch.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
            && self.ranges.is_empty()
            && self.sessions.is_empty()
            && self.batches.is_empty()
    }
}

/// The first keys of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedRange {
    /// Ascending.
    pub keys: Vec<Key>,
    /// Whether the range has no others.
    pub is_all: bool,
}

/// What the server had when the turn began, as far as it was asked for.
#[derive(Default)]
pub struct Fetched {
    /// The newest revision.
    pub revision: Revision,
    /// The heads that the turn holds, in a sliced store.
    pub locked: Option<Slices>,
    /// Records that were asked for; `None` when there is none.
    pub records: HashMap<Key, Option<(Revision, Option<Bytes>)>>,
    /// Ranges that were asked for.
    pub ranges: BTreeMap<KeyRange, FetchedRange>,
    /// Sessions that were asked for; `None` when there is none. Their last sequences are kept up with every group.
    pub sessions: HashMap<SessionId, Option<SessionRecord>>,
    /// What lies in the slots that were asked for: the highest sequence there that has an outcome.
    pub slots: HashMap<BatchId, Option<(u64, Memo)>>,
    /// What an evaluation found missing.
    missing: Mutex<Needs>,
}

impl Fetched {
    /// Nothing yet, at this revision.
    pub fn at(revision: Revision) -> Self {
        Self { revision, ..Self::default() }
    }

    /// The marks of the sessions that were asked for and are absent.
    pub(super) fn marks_to_fetch(&self) -> Needs {
        let absent = self.sessions.iter().filter(|(_, record)| record.is_none());
        let keys = absent.filter_map(|(id, _)| forgotten::mark(*id).ok()).collect();
        Needs { keys, ..Needs::default() }
    }

    /// Whether the session's mark was fetched, and exists.
    pub(super) fn is_forgotten(&self, id: SessionId) -> bool {
        forgotten::mark(id).is_ok_and(|mark| matches!(self.records.get(&mark), Some(Some(_))))
    }

    /// Marks everything asked for as absent, for the store to fill in what there is.
    pub fn expect(&mut self, needs: &Needs) {
        self.records.extend(needs.keys.iter().map(|key| (key.clone(), None)));
        self.sessions.extend(needs.sessions.iter().map(|id| (*id, None)));
        self.slots.extend(needs.batches.iter().map(|id| (*id, None)));
        for range in needs.ranges.keys() {
            self.ranges.insert(range.clone(), FetchedRange { keys: Vec::new(), is_all: true });
        }
    }
}

fn not_fetched() -> KvError {
    KvError::Unavailable("a record was not fetched".to_owned())
}

impl Base for Fetched {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn revision_after(&self, revision: Revision) -> Revision {
        self.locked.map_or(Revision(revision.0 + 1), |slices| slices.revision_after(revision))
    }

    fn peek(&self, key: &Key, limit: usize) -> Result<Option<(Revision, Option<Bytes>)>, KvError> {
        let Some(found) = self.records.get(key) else {
            self.missing.lock().keys.insert(key.clone());
            return Err(not_fetched());
        };
        let short = |value: Option<Bytes>| value.filter(|value| value.len() <= limit);
        Ok(found.clone().map(|(revision, value)| (revision, short(value))))
    }

    fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Result<Key, KvError>> {
        let found = self.ranges.get(range);
        let keys = found.map_or(&[][..], |found| &found.keys);
        let is_all = found.is_some_and(|found| found.is_all);
        let more = (MORE * keys.len()).max(EMPTY_RANGE_KEYS);
        // Only an evaluation that walks past the end of what was fetched needs more.
        let end = (!is_all).then_some(()).into_iter().map(move |()| {
            self.missing.lock().add_range(range, more);
            Err(not_fetched())
        });
        keys.iter().cloned().map(Ok).chain(end)
    }
}

impl Sessions for Fetched {
    fn record(&self, id: SessionId) -> Option<&SessionRecord> {
        let Some(found) = self.sessions.get(&id) else {
            self.missing.lock().sessions.insert(id);
            return None;
        };
        found.as_ref()
    }

    fn seen(&self, id: BatchId) -> Seen {
        let Some(slot) = self.slots.get(&id) else {
            self.missing.lock().batches.insert(id);
            return Seen::Never;
        };
        match self.record(id.session) {
            Some(record) if id.sequence < record.floor => Seen::TooOld,
            Some(_) => seen_in_slot(*slot, id.sequence),
            None => Seen::Never,
        }
    }
}

/// One for each demand.
type Answers = Vec<Result<Done, KvError>>;

/// Carries out demands in order over what was fetched. With each goes whether it may have been written before by a
/// turn whose reply was lost.
///
/// # Errors
/// What must be fetched in addition before this can be told.
pub fn evaluate<'a>(
    fetched: &Fetched,
    demands: impl IntoIterator<Item = (&'a Demand, bool)>,
) -> Result<(Answers, Decided), Box<Needs>> {
    let mut group = Group::new(fetched, fetched);
    let mut done = Vec::new();
    for (demand, in_doubt) in demands {
        done.push(if in_doubt && was_opened(&group, demand) {
            Ok(Done::Unit)
        } else {
            group.carry_out(demand.clone(), |_| Ok(()))
        });
    }
    let mut decided = group.decide();
    let missing = std::mem::take(&mut *fetched.missing.lock());
    if !missing.is_empty() {
        return Err(Box::new(missing));
    }
    keep_last_sequences(fetched, &mut decided);
    Ok((done, decided))
}

/// Whether the demand opens a session that is there just as it wants it: then the lost turn has done it.
fn was_opened(group: &Group<'_, Fetched>, demand: &Demand) -> bool {
    let Demand::OpenSession { id, label, now } = demand else { return false };
    group
        .session(*id)
        .is_some_and(|record| record.info.label == *label && record.info.opened_at == *now)
}

/// Sessions whose batches have new outcomes change with them.
fn keep_last_sequences(fetched: &Fetched, decided: &mut Decided) {
    for id in decided.outcomes.keys() {
        let known = decided.sessions.get(&id.session).or_else(|| fetched.record(id.session));
        let Some(known) = known else { continue };
        if id.sequence > known.info.last_sequence {
            let mut record = known.clone();
            record.info.last_sequence = id.sequence;
            decided.sessions.insert(id.session, record);
        }
    }
}
