//! The definition of linearizability, tried in every way: slow, plain, and sharing nothing with the search.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::{
    Batch, Direction, Guard, Key, Outcome, Page, Versioned, Write, decode_counter, encode_counter,
};
use types::{Revision, SessionId};

use super::history::{Call, History, Operation, Reply};

/// A revision that nobody saw.
const HIDDEN: Revision = Revision(u64::MAX);

#[derive(Clone, Default)]
struct Store {
    entries: BTreeMap<Key, Versioned>,
    newest: u64,
    ended: BTreeSet<SessionId>,
}

impl Store {
    fn counter(&self, key: &Key) -> Option<i64> {
        self.entries.get(key).map_or(Some(0), |found| decode_counter(&found.value))
    }

    fn holds(&self, guard: &Guard, writes: &[Write]) -> bool {
        match guard {
            Guard::Absent(key) => !self.entries.contains_key(key),
            Guard::Exists(key) => self.entries.contains_key(key),
            Guard::Revision(key, at) => self.entries.get(key).is_some_and(|f| f.revision == *at),
            Guard::EmptyRange(range) => !self.entries.keys().any(|key| range.contains(key)),
            Guard::AtMost(key, most) => self.counter(key).is_some_and(|number| {
                let added = writes.iter().map(|write| match write {
                    Write::Add(counter, by) if counter == key => *by,
                    _ => 0,
                });
                number + added.sum::<i64>() <= *most
            }),
        }
    }

    fn commit(&mut self, id: SessionId, batch: &Batch, at: Revision) -> bool {
        let guarded = batch.guards.iter().all(|guard| self.holds(guard, &batch.writes));
        if self.ended.contains(&id) || !guarded {
            return false;
        }
        for write in &batch.writes {
            match write {
                Write::Put(key, value) => {
                    let put = Versioned { value: value.clone(), revision: at };
                    self.entries.insert(key.clone(), put);
                }
                Write::Delete(key) => {
                    self.entries.remove(key);
                }
                Write::DeleteRange(range) => self.entries.retain(|key, _| !range.contains(key)),
                Write::Add(key, by) => {
                    let Some(number) = self.counter(key) else { return false };
                    let value = Bytes::copy_from_slice(&encode_counter(number + by));
                    self.entries.insert(key.clone(), Versioned { value, revision: at });
                }
                Write::PutStamped(..) => return false,
            }
        }
        true
    }

    fn page_fits(&self, call: &Call, page: &Page) -> bool {
        let Call::Scan(range, limit, way) = call else { return false };
        let mut held: Vec<(&Key, &Versioned)> =
            self.entries.iter().filter(|(key, _)| range.contains(key)).collect();
        if *way == Direction::Backward {
            held.reverse();
        }
        let shown = page.entries.len();
        let same = page.entries.iter().zip(&held).all(|(entry, (key, found))| {
            entry.key == **key && entry.value == found.value && entry.revision == found.revision
        });
        shown <= *limit
            && shown <= held.len()
            && same
            && (page.more && shown > 0 || shown == held.len() && !page.more)
    }

    /// All stores that may be there after `operation` has happened as it says. `revisions` are all that
    /// anybody saw.
    fn after(&self, operation: &Operation, revisions: &BTreeSet<u64>) -> Vec<Store> {
        let found = |key: &Key| self.entries.get(key).cloned();
        let kept = |fits: bool| if fits { vec![self.clone()] } else { vec![] };
        match (&operation.call, &operation.reply) {
            (Call::Get(key), Reply::Found(seen)) => kept(*seen == [found(key)]),
            (Call::MultiGet(keys), Reply::Found(seen)) => {
                kept(*seen == keys.iter().map(found).collect::<Vec<_>>())
            }
            (Call::Scan(..), Reply::Page(page)) => kept(self.page_fits(&operation.call, page)),
            (Call::Snapshot(keys), Reply::Snapshot(at, seen)) => {
                let fits = seen.is_empty() || *seen == keys.iter().map(found).collect::<Vec<_>>();
                self.at(at.0).into_iter().filter(|_| fits).collect()
            }
            (Call::Revision, Reply::Revision(at)) => self.at(at.0).into_iter().collect(),
            (Call::Commit(id, _), Reply::Outcome(Outcome::Fenced)) => kept(self.ended.contains(id)),
            (Call::Commit(id, batch), Reply::Outcome(Outcome::Conflict(index))) => {
                let first = batch.guards.iter().position(|g| !self.holds(g, &batch.writes));
                kept(first == Some(*index) && !self.ended.contains(id))
            }
            (Call::Commit(..), Reply::Outcome(Outcome::Committed(at)))
            | (Call::EndSession(_), Reply::Revision(at)) => {
                self.change(operation, at.0, *at).into_iter().collect()
            }
            (Call::Commit(..) | Call::EndSession(_), Reply::Lost) => {
                let seen =
                    revisions.iter().filter_map(|at| self.change(operation, *at, Revision(*at)));
                seen.chain(self.change(operation, self.newest + 1, HIDDEN)).collect()
            }
            _ => vec![],
        }
    }

    fn at(&self, revision: u64) -> Option<Store> {
        (revision >= self.newest).then(|| Store { newest: revision, ..self.clone() })
    }

    fn change(&self, operation: &Operation, number: u64, shown: Revision) -> Option<Store> {
        let mut store = Store { newest: number, ..self.clone() };
        let done = match &operation.call {
            Call::Commit(id, batch) => store.commit(*id, batch, shown),
            Call::EndSession(id) => store.ended.insert(*id),
            _ => false,
        };
        (done && number > self.newest).then_some(store)
    }
}

fn revisions(history: &History) -> BTreeSet<u64> {
    let mut all = BTreeSet::new();
    for operation in &history.operations {
        match &operation.reply {
            Reply::Found(found) => all.extend(found.iter().flatten().map(|f| f.revision.0)),
            Reply::Snapshot(_, found) => all.extend(found.iter().flatten().map(|f| f.revision.0)),
            Reply::Page(page) => all.extend(page.entries.iter().map(|entry| entry.revision.0)),
            _ => {}
        }
        // A guard for a revision that no answer shows never holds: nobody could know it.
        if let (Call::Commit(_, batch), Reply::Outcome(Outcome::Committed(_))) =
            (&operation.call, &operation.reply)
        {
            all.extend(batch.guards.iter().filter_map(|guard| match guard {
                Guard::Revision(_, at) => Some(at.0),
                _ => None,
            }));
        }
    }
    all
}

/// Whether there is an order.
pub(super) fn is_linearizable(history: &History) -> bool {
    let operations: Vec<&Operation> = history
        .operations
        .iter()
        .filter(|operation| match (&operation.call, &operation.reply) {
            (_, Reply::Refused) => false,
            (Call::Commit(..) | Call::EndSession(_), Reply::Lost) => true,
            (_, reply) => *reply != Reply::Lost,
        })
        .collect();
    orders(&operations, 0, &Store::default(), &revisions(history))
}

fn orders(
    operations: &[&Operation],
    placed: u32,
    store: &Store,
    revisions: &BTreeSet<u64>,
) -> bool {
    let left = || (0..operations.len()).filter(|index| placed & (1 << index) == 0);
    let must = |index: &usize| operations[*index].reply != Reply::Lost;
    let Some(first_end) = left().filter(must).map(|index| operations[index].returned).min() else {
        return true;
    };
    left().any(|index| {
        operations[index].invoked <= first_end
            && store
                .after(operations[index], revisions)
                .iter()
                .any(|next| orders(operations, placed | 1 << index, next, revisions))
    })
}
