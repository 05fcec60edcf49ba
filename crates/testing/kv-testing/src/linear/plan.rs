//! A history made ready to be searched: keys, values and sessions as numbers, and the places in the order of
//! commits that are known.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::{Batch, Direction, Guard, Key, KeyRange, Outcome, Page, Versioned, Write, decode_counter};
use types::{Revision, SessionId};

use super::history::{Call, History, Operation, Reply, short, value};
use super::state::{Cell, Value};

/// Which part of a history is looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// These keys, which no operation ties to others. Sessions are left out.
    Keys(BTreeSet<Key>),
    /// All of it.
    Everything,
}

/// A key as it was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Observed {
    pub(super) key: usize,
    pub(super) cell: Option<Cell>,
}

/// A guard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Test {
    Absent(usize),
    Exists(usize),
    Revision(usize, u64),
    Empty(Vec<usize>),
    /// The counter, the most, and what the batch itself adds.
    AtMost(usize, i64, i128),
}

/// What a write does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Put(Value),
    Delete,
    Add(i64),
}

/// What an operation is to the specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Observe {
        cells: Vec<Observed>,
        at: Option<u64>,
    },
    /// The last of the guards did not hold, the others did.
    Conflict {
        session: Option<usize>,
        tests: Vec<Test>,
    },
    Fenced {
        session: Option<usize>,
    },
    Commit {
        session: Option<usize>,
        tests: Vec<Test>,
        effects: Vec<(usize, Effect)>,
    },
    End {
        session: usize,
    },
}

/// One operation.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// Its place in the history.
    pub(super) origin: usize,
    pub(super) invoked: u64,
    /// `u64::MAX` without an answer.
    pub(super) returned: u64,
    pub(super) action: Action,
    /// Whether it must have happened.
    pub(super) must: bool,
}

impl Step {
    /// The keys that it depends on or changes.
    pub(super) fn keys(&self) -> Vec<usize> {
        let tested = |tests: &[Test]| -> Vec<usize> {
            let keys = tests.iter().flat_map(|test| match test {
                Test::Absent(key)
                | Test::Exists(key)
                | Test::Revision(key, _)
                | Test::AtMost(key, ..) => vec![*key],
                Test::Empty(keys) => keys.clone(),
            });
            keys.collect()
        };
        match &self.action {
            Action::Observe { cells, .. } => cells.iter().map(|observed| observed.key).collect(),
            Action::Conflict { tests, .. } => tested(tests),
            Action::Commit { tests, effects, .. } => {
                let mut keys = tested(tests);
                keys.extend(effects.iter().map(|(key, _)| *key));
                keys
            }
            Action::Fenced { .. } | Action::End { .. } => Vec::new(),
        }
    }

    /// Whether it changes the store.
    pub(super) fn is_change(&self) -> bool {
        matches!(self.action, Action::Commit { .. } | Action::End { .. })
    }
}

/// A revision that was seen, and the steps one of which it belongs to.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) revision: u64,
    pub(super) fillers: Vec<usize>,
}

/// See the module.
pub(super) struct Plan {
    pub(super) keys: Vec<Key>,
    pub(super) texts: Vec<Bytes>,
    pub(super) sessions: usize,
    /// By the time they began.
    pub(super) steps: Vec<Step>,
    /// By revision.
    pub(super) slots: Vec<Slot>,
}

/// All keys that a history speaks of.
fn universe(history: &History) -> Result<BTreeMap<Key, usize>, String> {
    let mut keys = BTreeSet::new();
    for operation in &history.operations {
        well_formed(operation).map_err(|what| format!("{what}: {operation}"))?;
        match &operation.call {
            Call::Get(key) => {
                keys.insert(key.clone());
            }
            Call::MultiGet(some) | Call::Snapshot(some) => keys.extend(some.iter().cloned()),
            Call::Scan(..) | Call::Revision | Call::EndSession(_) => {}
            Call::Commit(_, batch) => keys.extend(named(batch)),
        }
        if let Reply::Page(page) = &operation.reply {
            keys.extend(page.entries.iter().map(|entry| entry.key.clone()));
        }
    }
    Ok(keys.into_iter().enumerate().map(|(number, key)| (key, number)).collect())
}

/// The keys that a batch names.
fn named(batch: &Batch) -> impl Iterator<Item = Key> {
    let guarded = batch.guards.iter().filter_map(|guard| match guard {
        Guard::Absent(key)
        | Guard::Exists(key)
        | Guard::Revision(key, _)
        | Guard::AtMost(key, _) => Some(key.clone()),
        Guard::EmptyRange(_) => None,
    });
    guarded.chain(batch.writes.iter().filter_map(|write| match write {
        Write::Put(key, _) | Write::Delete(key) | Write::Add(key, _) => Some(key.clone()),
        Write::PutStamped(..) | Write::DeleteRange(_) => None,
    }))
}

/// What no state could explain, and what the checker does not know.
fn well_formed(operation: &Operation) -> Result<(), String> {
    let records = |asked: usize, found: usize| {
        if asked == found { Ok(()) } else { Err(format!("{found} records for {asked} keys")) }
    };
    match (&operation.call, &operation.reply) {
        (_, Reply::Contradiction(..)) => {
            Err("one batch has two outcomes that cannot both be true".to_owned())
        }
        (_, Reply::Damaged(why)) => Err(format!("{operation}: what is stored is damaged: {why}")),
        (Call::Commit(_, batch), _)
            if batch.writes.iter().any(|write| matches!(write, Write::PutStamped(..))) =>
        {
            Err("stamped keys are not part of these histories".to_owned())
        }
        (Call::Commit(_, batch), Reply::Outcome(Outcome::Conflict(index))) => {
            if *index < batch.guards.len() { Ok(()) } else { Err("no such guard".to_owned()) }
        }
        (_, Reply::Lost | Reply::Refused)
        | (Call::Commit(..), Reply::Outcome(_))
        | (Call::Revision | Call::EndSession(_), Reply::Revision(_)) => Ok(()),
        (Call::Get(_), Reply::Found(found)) => records(1, found.len()),
        (Call::MultiGet(keys), Reply::Found(found)) => records(keys.len(), found.len()),
        (Call::Snapshot(_), Reply::Snapshot(_, found)) if found.is_empty() => Ok(()),
        (Call::Snapshot(keys), Reply::Snapshot(_, found)) => records(keys.len(), found.len()),
        (Call::Scan(range, limit, direction), Reply::Page(page)) => {
            whole(range, *limit, *direction, page)
        }
        _ => Err("an answer to another question".to_owned()),
    }
}

fn whole(range: &KeyRange, limit: usize, way: Direction, page: &Page) -> Result<(), String> {
    let keys: Vec<&Key> = page.entries.iter().map(|entry| &entry.key).collect();
    let in_order = keys.windows(2).all(|pair| match way {
        Direction::Forward => pair.first() < pair.last(),
        Direction::Backward => pair.first() > pair.last(),
    });
    if !in_order || keys.len() > limit || !keys.iter().all(|key| range.contains(key)) {
        return Err("a page out of order, over its limit or beyond its range".to_owned());
    }
    if keys.is_empty() && page.more {
        return Err("an empty page says that there is more".to_owned());
    }
    Ok(())
}

fn within<'a>(
    keys: &'a BTreeMap<Key, usize>,
    range: &KeyRange,
) -> impl Iterator<Item = usize> + 'a {
    keys.range(range.start().clone()..range.end().clone()).map(|(_, number)| *number)
}

/// The keys that an operation depends on or changes.
fn touched(keys: &BTreeMap<Key, usize>, call: &Call) -> Vec<usize> {
    let number = |key: &Key| keys.get(key).copied();
    match call {
        Call::Get(key) => number(key).into_iter().collect(),
        Call::MultiGet(some) | Call::Snapshot(some) => some.iter().filter_map(number).collect(),
        Call::Scan(range, ..) => within(keys, range).collect(),
        Call::Revision | Call::EndSession(_) => Vec::new(),
        Call::Commit(_, batch) => {
            let mut found: Vec<usize> = named(batch).filter_map(|key| number(&key)).collect();
            for guard in &batch.guards {
                if let Guard::EmptyRange(range) = guard {
                    found.extend(within(keys, range));
                }
            }
            for write in &batch.writes {
                if let Write::DeleteRange(range) = write {
                    found.extend(within(keys, range));
                }
            }
            found
        }
    }
}

/// The groups of keys that operations tie together.
///
/// # Errors
/// When some answer is impossible whatever the store held.
pub(super) fn groups(history: &History) -> Result<Vec<BTreeSet<Key>>, String> {
    let keys = universe(history)?;
    let mut parent: Vec<usize> = (0..keys.len()).collect();
    fn root(parent: &mut [usize], mut key: usize) -> usize {
        while let Some(&up) = parent.get(key).filter(|up| **up != key) {
            key = up;
        }
        key
    }
    for operation in &history.operations {
        let together = touched(&keys, &operation.call);
        for pair in together.windows(2) {
            if let [a, b] = pair {
                let (a, b) = (root(&mut parent, *a), root(&mut parent, *b));
                if let Some(place) = parent.get_mut(a.max(b)) {
                    *place = a.min(b);
                }
            }
        }
    }
    let mut groups: BTreeMap<usize, BTreeSet<Key>> = BTreeMap::new();
    for (key, number) in &keys {
        groups.entry(root(&mut parent, *number)).or_default().insert(key.clone());
    }
    Ok(groups.into_values().collect())
}

/// What was seen of one revision: at which key, which value (unless only a guard saw it), and by whom.
struct Sighting {
    key: usize,
    value: Option<Value>,
    origin: usize,
}

struct Builder<'a> {
    keys: BTreeMap<Key, usize>,
    texts: Vec<Bytes>,
    numbers: BTreeMap<Bytes, u32>,
    sessions: BTreeMap<SessionId, usize>,
    with_sessions: bool,
    steps: Vec<Step>,
    /// Revisions that were told to the one who committed.
    told: BTreeMap<u64, Vec<usize>>,
    seen: BTreeMap<u64, Vec<Sighting>>,
    history: &'a History,
}

impl Plan {
    /// Makes a plan of the part of `history` in `scope`.
    ///
    /// # Errors
    /// When no order can exist, for people.
    pub(super) fn new(history: &History, scope: &Scope) -> Result<Self, String> {
        let keys = universe(history)?;
        let mut inside: Vec<(usize, &Operation)> = history.operations.iter().enumerate().collect();
        if let Scope::Keys(group) = scope {
            let group: BTreeSet<usize> =
                group.iter().filter_map(|key| keys.get(key).copied()).collect();
            inside.retain(|(_, operation)| {
                touched(&keys, &operation.call).iter().any(|key| group.contains(key))
            });
        }
        inside.sort_by_key(|(_, operation)| operation.invoked);
        let mut builder = Builder {
            keys,
            texts: Vec::new(),
            numbers: BTreeMap::new(),
            sessions: BTreeMap::new(),
            with_sessions: *scope == Scope::Everything,
            steps: Vec::new(),
            told: BTreeMap::new(),
            seen: BTreeMap::new(),
            history,
        };
        for (origin, operation) in inside {
            builder.add(origin, operation);
        }
        builder.finish()
    }
}

impl Builder<'_> {
    fn value(&mut self, bytes: &Bytes) -> Value {
        if let Some(number) = decode_counter(bytes) {
            return Value::Number(number);
        }
        if let Some(text) = self.numbers.get(bytes) {
            return Value::Text(*text);
        }
        let text = u32::try_from(self.texts.len()).unwrap_or(u32::MAX);
        self.texts.push(bytes.clone());
        self.numbers.insert(bytes.clone(), text);
        Value::Text(text)
    }

    fn key(&self, key: &Key) -> usize {
        // The universe holds every key that is named.
        self.keys.get(key).copied().unwrap_or(usize::MAX)
    }

    fn session(&mut self, id: SessionId) -> Option<usize> {
        let next = self.sessions.len();
        self.with_sessions.then(|| *self.sessions.entry(id).or_insert(next))
    }

    fn observed(&mut self, origin: usize, key: &Key, found: Option<&Versioned>) -> Observed {
        let key = self.key(key);
        let cell = found.map(|found| {
            let value = self.value(&found.value);
            let sighting = Sighting { key, value: Some(value), origin };
            self.seen.entry(found.revision.0).or_default().push(sighting);
            Cell { value, revision: found.revision.0 }
        });
        Observed { key, cell }
    }

    fn add(&mut self, origin: usize, operation: &Operation) {
        let action = match (&operation.call, &operation.reply) {
            (_, Reply::Refused) => return,
            (Call::Commit(session, batch), reply) => self.commit(origin, *session, batch, reply),
            (Call::EndSession(id), Reply::Revision(_) | Reply::Lost) => {
                self.session(*id).map(|session| Action::End { session })
            }
            (_, Reply::Lost) => return,
            (_, reply) => self.read(origin, &operation.call, reply),
        };
        let Some(action) = action else { return };
        let number = self.steps.len();
        let told = match &operation.reply {
            Reply::Outcome(Outcome::Committed(revision)) => Some(*revision),
            Reply::Revision(revision) if matches!(action, Action::End { .. }) => Some(*revision),
            _ => None,
        };
        if let Some(Revision(revision)) = told {
            self.told.entry(revision).or_default().push(number);
        }
        let lost = matches!(operation.reply, Reply::Lost | Reply::Outcome(Outcome::Unknown));
        let returned = if lost { u64::MAX } else { operation.returned };
        let (invoked, must) = (operation.invoked, !lost);
        self.steps.push(Step { origin, invoked, returned, action, must });
    }

    fn read(&mut self, origin: usize, call: &Call, reply: &Reply) -> Option<Action> {
        let (cells, at) = match (call, reply) {
            (Call::Get(key), Reply::Found(found)) => {
                let found = found.first().and_then(Option::as_ref);
                (vec![self.observed(origin, key, found)], None)
            }
            (Call::MultiGet(keys), Reply::Found(found)) => {
                (self.all_observed(origin, keys, found), None)
            }
            (Call::Snapshot(keys), Reply::Snapshot(at, found)) => {
                (self.all_observed(origin, keys, found), Some(at.0))
            }
            (Call::Revision, Reply::Revision(at)) => (Vec::new(), Some(at.0)),
            (Call::Scan(range, _, way), Reply::Page(page)) => {
                (self.page(origin, range, *way, page), None)
            }
            _ => return None,
        };
        Some(Action::Observe { cells, at })
    }

    fn all_observed(
        &mut self,
        origin: usize,
        keys: &[Key],
        found: &[Option<Versioned>],
    ) -> Vec<Observed> {
        keys.iter()
            .zip(found)
            .map(|(key, found)| self.observed(origin, key, found.as_ref()))
            .collect()
    }

    /// What a page says of all keys that it covers, those that are not in it included.
    fn page(
        &mut self,
        origin: usize,
        range: &KeyRange,
        way: Direction,
        page: &Page,
    ) -> Vec<Observed> {
        let mut covered = Some(range.clone());
        if let Some(last) = page.entries.last().filter(|_| page.more) {
            covered = match way {
                Direction::Forward => range.ending_before(last.key.successor()),
                Direction::Backward => range.starting_at(last.key.clone()),
            };
        }
        let mut cells: BTreeMap<usize, Option<Cell>> = match &covered {
            Some(covered) => within(&self.keys, covered).map(|key| (key, None)).collect(),
            None => BTreeMap::new(),
        };
        for entry in &page.entries {
            let found = Versioned { value: entry.value.clone(), revision: entry.revision };
            let observed = self.observed(origin, &entry.key, Some(&found));
            cells.insert(observed.key, observed.cell);
        }
        cells.into_iter().map(|(key, cell)| Observed { key, cell }).collect()
    }

    fn commit(
        &mut self,
        origin: usize,
        id: SessionId,
        batch: &Batch,
        reply: &Reply,
    ) -> Option<Action> {
        let session = self.session(id);
        let mut tests: Vec<Test> =
            batch.guards.iter().map(|guard| self.test(guard, &batch.writes)).collect();
        match reply {
            // What is fenced tells nothing of keys.
            Reply::Outcome(Outcome::Fenced) => {
                return self.with_sessions.then_some(Action::Fenced { session });
            }
            Reply::Outcome(Outcome::Conflict(index)) => {
                tests.truncate(index + 1);
                return Some(Action::Conflict { session, tests });
            }
            Reply::Outcome(Outcome::Committed(_)) => {
                for test in &tests {
                    if let Test::Revision(key, revision) = test {
                        let sighting = Sighting { key: *key, value: None, origin };
                        self.seen.entry(*revision).or_default().push(sighting);
                    }
                }
            }
            _ => {}
        }
        let mut effects = Vec::new();
        for write in &batch.writes {
            match write {
                Write::Put(key, bytes) => {
                    effects.push((self.key(key), Effect::Put(self.value(bytes))));
                }
                Write::Delete(key) => effects.push((self.key(key), Effect::Delete)),
                Write::Add(key, by) => effects.push((self.key(key), Effect::Add(*by))),
                Write::DeleteRange(range) => {
                    effects.extend(within(&self.keys, range).map(|key| (key, Effect::Delete)));
                }
                // Refused by `well_formed`.
                Write::PutStamped(..) => {}
            }
        }
        Some(Action::Commit { session, tests, effects })
    }

    fn test(&self, guard: &Guard, writes: &[Write]) -> Test {
        match guard {
            Guard::Absent(key) => Test::Absent(self.key(key)),
            Guard::Exists(key) => Test::Exists(self.key(key)),
            Guard::Revision(key, revision) => Test::Revision(self.key(key), revision.0),
            Guard::EmptyRange(range) => Test::Empty(within(&self.keys, range).collect()),
            Guard::AtMost(key, most) => {
                let added = writes.iter().map(|write| match write {
                    Write::Add(counter, by) if counter == key => i128::from(*by),
                    _ => 0,
                });
                Test::AtMost(self.key(key), *most, added.sum())
            }
        }
    }

    /// Whether a step may be what was seen.
    fn accounts_for(step: &Step, sighting: &Sighting) -> bool {
        let Action::Commit { effects, .. } = &step.action else { return false };
        let last = effects.iter().rev().find(|(key, _)| *key == sighting.key);
        match (last.map(|(_, effect)| effect), sighting.value) {
            (Some(Effect::Put(put)), Some(value)) => *put == value,
            (Some(Effect::Add(_)), Some(value)) => matches!(value, Value::Number(_)),
            (Some(Effect::Put(_) | Effect::Add(_)), None) => true,
            (Some(Effect::Delete) | None, _) => false,
        }
    }

    fn finish(mut self) -> Result<Plan, String> {
        let revisions: BTreeSet<u64> = self.told.keys().chain(self.seen.keys()).copied().collect();
        let mut slots = Vec::new();
        let mut place: BTreeMap<usize, u64> = BTreeMap::new();
        for revision in revisions {
            let sightings = self.seen.get(&revision).map(Vec::as_slice).unwrap_or_default();
            let fillers = match self.told.get(&revision).map(Vec::as_slice) {
                Some([one]) => vec![*one],
                Some(several) => return Err(self.doubled(revision, several)),
                None => (0..self.steps.len())
                    .filter(|number| self.steps.get(*number).is_some_and(|step| !step.must))
                    .collect(),
            };
            let fitting = |number: &usize| {
                let step = self.steps.get(*number);
                step.is_some_and(|step| sightings.iter().all(|s| Self::accounts_for(step, s)))
            };
            let fillers: Vec<usize> = fillers.into_iter().filter(fitting).collect();
            if fillers.is_empty() {
                return Err(self.unaccounted(revision, sightings));
            }
            if let [one] = fillers[..]
                && let Some(other) = place.insert(one, revision)
            {
                return Err(self.twice(one, other, revision));
            }
            slots.push(Slot { revision, fillers });
        }
        for number in place.into_keys() {
            if let Some(step) = self.steps.get_mut(number) {
                step.must = true;
            }
        }
        let mut keys: Vec<(Key, usize)> = self.keys.into_iter().collect();
        keys.sort_by_key(|(_, number)| *number);
        Ok(Plan {
            keys: keys.into_iter().map(|(key, _)| key).collect(),
            texts: self.texts,
            sessions: self.sessions.len(),
            steps: self.steps,
            slots,
        })
    }

    fn operation(&self, origin: usize) -> String {
        match self.history.operations.get(origin) {
            Some(operation) => format!("#{origin} {operation}"),
            None => format!("#{origin}"),
        }
    }

    fn steps_text(&self, steps: &[usize]) -> String {
        let text = |number: &usize| {
            let origin = self.steps.get(*number).map_or(usize::MAX, |step| step.origin);
            format!("\n  {}", self.operation(origin))
        };
        steps.iter().map(text).collect()
    }

    fn doubled(&self, revision: u64, steps: &[usize]) -> String {
        format!("several commits have the one revision {revision}:{}", self.steps_text(steps))
    }

    fn twice(&self, step: usize, first: u64, second: u64) -> String {
        format!(
            "one batch was seen at two revisions, {first} and {second}:{}",
            self.steps_text(&[step])
        )
    }

    fn unaccounted(&self, revision: u64, sightings: &[Sighting]) -> String {
        let mut text = match self.told.get(&revision) {
            Some(steps) => format!(
                "what was seen of revision {revision} is not what its batch wrote:{}\nseen by:",
                self.steps_text(steps)
            ),
            None => format!("revision {revision} was seen, but no batch can have written it:"),
        };
        let mut wanted: BTreeSet<&Bytes> = BTreeSet::new();
        for sighting in sightings.iter().take(5) {
            text.push_str(&format!("\n  {}", self.operation(sighting.origin)));
            if let Some(Value::Text(number)) = sighting.value {
                wanted.extend(self.texts.get(number as usize));
            }
        }
        for bytes in wanted {
            let of = |write: &Write| matches!(write, Write::Put(_, put) if put == bytes);
            for (origin, operation) in self.history.operations.iter().enumerate() {
                if matches!(&operation.call, Call::Commit(_, batch) if batch.writes.iter().any(of))
                {
                    let what = short(value(bytes).as_bytes());
                    text.push_str(&format!("\n{what} is of\n  {}", self.operation(origin)));
                }
            }
        }
        text
    }
}
