//! The operations of the transaction that writes a group. Pure.
//!
//! Etcd takes no transaction that changes a key twice, so each key gets one operation, for what the whole group makes
//! of it; what batches of the group changed in between is kept for watchers only. Keys that are removed one behind
//! the other are removed by one operation, which is exact: the transaction compares that nothing changed since they
//! were listed, and a list has no gaps.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use kv::Key;
use kv::engine::{Decided, Memo, SessionRecord};
use prost::Message;
use types::{BatchId, Revision, SessionId};

use super::client::RequestOp;
use super::layout::{Layout, encode_record};
use super::record::{BatchChanges, Block, Changes, Passing, Span, State, StoredSession};

/// From how many keys on a row of removed keys is told to watchers as a span: they have to list it themselves.
const SPAN_MIN_KEYS: usize = 16;

/// Removed keys that stand one behind the other.
struct Row {
    first: Key,
    last: Key,
    keys: usize,
}

/// The operations so far.
pub(super) struct Draft<'a> {
    layout: &'a Layout,
    ops: Vec<RequestOp>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(layout: &'a Layout) -> Self {
        Self { layout, ops: Vec::new() }
    }

    pub(super) fn into_ops(self) -> Vec<RequestOp> {
        self.ops
    }

    /// The state moves to this revision; it is put in any case, for all others compare it.
    pub(super) fn state(&mut self, old: &State, revision: Revision) {
        let state = State { revision: revision.0, ..old.clone() };
        self.ops.push(RequestOp::put(State::key(self.layout), state.encode()));
    }

    /// Records, and for watchers what changed. `runs` are lists without gaps of keys that were there before.
    pub(super) fn records(&mut self, runs: &[Vec<Key>], decided: &Decided) {
        let mut puts = BTreeMap::new();
        let mut removed = BTreeSet::new();
        for (key, record) in &decided.records {
            match record {
                Some(found) => drop(puts.insert(key, found.revision)),
                None => drop(removed.insert(key)),
            }
        }
        let rows = rows(runs, &mut removed, &puts);
        for (key, record) in &decided.records {
            if let Some(found) = record {
                let stored = encode_record(key, &found.value, found.revision);
                self.ops.push(RequestOp::put(self.layout.key(key), stored));
            } else if removed.contains(key) {
                self.ops.push(RequestOp::delete(self.layout.key(key)));
            }
        }
        for row in &rows {
            let end = self.layout.key(&row.last.successor());
            self.ops.push(RequestOp::delete_range(self.layout.key(&row.first), end));
        }
        let changes = changes(decided, &puts, rows);
        if !changes.batches.is_empty() {
            self.ops.push(RequestOp::put(Changes::key(self.layout), changes.encode_to_vec()));
        }
    }

    /// Outcomes, into the blocks that were read.
    pub(super) fn outcomes(
        &mut self,
        blocks: &mut HashMap<Bytes, Block>,
        outcomes: &BTreeMap<BatchId, Memo>,
    ) {
        let mut changed = BTreeSet::new();
        for (id, memo) in outcomes {
            let key = Block::key(self.layout, *id);
            blocks.entry(key.clone()).or_default().remember(id.sequence, *memo);
            changed.insert(key);
        }
        for key in changed {
            let stored = blocks.get(&key).map(Message::encode_to_vec).unwrap_or_default();
            self.ops.push(RequestOp::put(key, stored));
        }
    }

    /// New and changed sessions.
    pub(super) fn sessions(&mut self, sessions: &BTreeMap<SessionId, SessionRecord>) {
        for (id, record) in sessions {
            let key = StoredSession::key(self.layout, *id);
            self.ops.push(RequestOp::put(key, StoredSession::encode(record)));
        }
    }

    /// Removes sessions with their outcomes.
    pub(super) fn remove_sessions(&mut self, sessions: &BTreeSet<SessionId>) {
        for id in sessions {
            self.ops.push(RequestOp::delete(StoredSession::key(self.layout, *id)));
            let (first, end) = Block::all(self.layout, *id);
            self.ops.push(RequestOp::delete_range(first, end));
        }
    }

    /// Drops the outcomes of sessions, and raises their floors.
    pub(super) fn forget(&mut self, sessions: Vec<SessionRecord>) {
        for session in sessions {
            let id = session.info.id;
            let record = SessionRecord::without_outcomes(session.info);
            let key = StoredSession::key(self.layout, id);
            self.ops.push(RequestOp::put(key, StoredSession::encode(&record)));
            let (first, end) = Block::all(self.layout, id);
            self.ops.push(RequestOp::delete_range(first, end));
        }
    }
}

/// Takes from `removed` what stands in rows. Nothing that is put lies within a row.
fn rows(
    runs: &[Vec<Key>],
    removed: &mut BTreeSet<&Key>,
    puts: &BTreeMap<&Key, Revision>,
) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for run in runs {
        let mut row: Option<Row> = None;
        for key in run {
            let goes = removed.remove(key);
            if let (true, Some(open)) = (goes, row.as_mut())
                && puts.range::<Key, _>(&open.last..key).next().is_none()
            {
                open.last = key.clone();
                open.keys += 1;
                continue;
            }
            rows.extend(row.take());
            row = goes.then(|| Row { first: key.clone(), last: key.clone(), keys: 1 });
        }
        rows.extend(row);
    }
    rows
}

/// What watchers are told.
fn changes(decided: &Decided, puts: &BTreeMap<&Key, Revision>, rows: Vec<Row>) -> Changes {
    let told = || decided.changes.iter().filter(|change| !change.events.is_empty());
    // A span says what was there before the whole transaction, so it is for transactions of one batch.
    let is_one = told().nth(1).is_none();
    let mut spans: Vec<Row> =
        rows.into_iter().filter(|row| is_one && row.keys >= SPAN_MIN_KEYS).collect();
    spans.sort_by(|a, b| a.first.cmp(&b.first));
    let in_span = |key: &Key| {
        let behind = spans.partition_point(|span| span.first <= *key);
        behind.checked_sub(1).and_then(|at| spans.get(at)).is_some_and(|span| *key <= span.last)
    };
    let batches = told().map(|change| {
        let mut batch = BatchChanges { revision: change.revision.0, ..BatchChanges::default() };
        for event in &change.events {
            let key = event.key.to_bytes();
            match &event.value {
                Some(_) if puts.get(&event.key) == Some(&change.revision) => batch.put.push(key),
                Some(value) => batch.passing.push(Passing { key, value: value.clone() }),
                None if in_span(&event.key) => {}
                None => batch.removed.push(key),
            }
        }
        let span = |row: &Row| Span { first: row.first.to_bytes(), last: row.last.to_bytes() };
        batch.ranges = spans.iter().map(span).collect();
        batch
    });
    Changes { batches: batches.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(path: &str) -> Key {
        Key::control(path).expect("a path")
    }

    #[test]
    fn rows_hold_nothing_that_stays() {
        let keys: Vec<Key> = ["/a", "/b", "/c", "/d", "/e", "/f"].map(key).to_vec();
        let (between, stays) = (key("/bb"), key("/d"));
        let mut removed: BTreeSet<&Key> = keys.iter().filter(|key| **key != stays).collect();
        let other = key("/z");
        removed.insert(&other);
        let puts = BTreeMap::from([(&between, Revision(1))]);
        let rows = rows(&[keys.clone(), keys.clone()], &mut removed, &puts);
        let found: Vec<_> = rows.iter().map(|row| (row.first.clone(), row.last.clone())).collect();
        let expected = [("/a", "/b"), ("/c", "/c"), ("/e", "/f")];
        assert_eq!(found, expected.map(|(first, last)| (key(first), key(last))));
        assert_eq!(removed, BTreeSet::from([&other]), "it was in no list");
    }
}
