//! What random clients ask for: few keys, so that they meet; groups of them, so that histories fall apart.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::{Batch, Direction, Guard, Key, KeyRange, Write};
use runtime::{Entropy, SimEntropy};
use types::{Revision, SessionId, Token};

use super::history::{Call, Reply};

/// Plain keys of a group; it has one counter more.
const PLAIN: usize = 4;

/// Keys that are used together.
pub(super) struct Group {
    plain: Vec<Key>,
    counter: Key,
    range: KeyRange,
    /// An absent key that every batch guards. Its head gives the batches of several slices one order of revisions.
    anchor: Option<Key>,
}

impl Group {
    /// Groups under `space`: control keys and data keys in turn.
    pub(super) fn all(space: &str, count: usize) -> Vec<Self> {
        (0..count).map(|number| Self::new(space, number, PLAIN)).collect()
    }

    /// For a sliced store: plain control keys, shared ones, and data in five slices.
    #[allow(clippy::expect_used, reason = "a space of this length is the caller's contract")]
    pub(super) fn sliced(space: &str, number: usize) -> Self {
        let owner = [&[0x60][..], &(number as u64).to_be_bytes()].concat();
        let data =
            |rest: &[u8]| Key::data(Token::of(space.as_bytes()), &[&owner, rest]).expect("short");
        let shared = |name: &str| {
            Key::control(&format!("/identities/{space}/{number}/{name}")).expect("short")
        };
        let spread = |slice: usize| data(&[((number + 3 * slice) << 4) as u8]);
        let (key, prefix): (&dyn Fn(usize) -> Key, _) = match number % 4 {
            0 => return Self::new(space, number, PLAIN),
            1 => (&|name| shared(&name.to_string()), shared("")),
            _ => (&spread, data(&[])),
        };
        let anchor = Key::data(Token((number as u32) << 29), &[space.as_bytes(), &owner]).ok();
        Self {
            plain: (0..PLAIN).map(key).collect(),
            counter: key(PLAIN),
            range: KeyRange::prefix(&prefix),
            anchor,
        }
    }

    #[allow(clippy::expect_used, reason = "a space of this length is the caller's contract")]
    pub(super) fn new(space: &str, number: usize, plain: usize) -> Self {
        let key = |name: &str| {
            let made = if number.is_multiple_of(2) {
                Key::control(&format!("/{space}/{number}/{name}"))
            } else {
                let group = number.to_be_bytes();
                Key::data(Token::of(space.as_bytes()), &[space.as_bytes(), &group, name.as_bytes()])
            };
            made.expect("the space is short")
        };
        Self {
            plain: (0..plain).map(|number| key(&format!("r{number}"))).collect(),
            counter: key("n"),
            range: KeyRange::prefix(&key("")),
            anchor: None,
        }
    }

    /// All its keys.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.plain.iter().chain([&self.counter]).cloned().collect()
    }

    /// What they all lie in.
    pub(super) fn range(&self) -> &KeyRange {
        &self.range
    }
}

/// Makes the calls of one client.
pub(super) struct Maker {
    client: usize,
    entropy: SimEntropy,
    values: u64,
    /// The revisions that this client saw last, for its guards; often they are old.
    known: BTreeMap<Key, Option<Revision>>,
}

impl Maker {
    pub(super) fn new(client: usize, seed: u64) -> Self {
        let seed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(client as u64);
        Self { client, entropy: SimEntropy::new(seed), values: 0, known: BTreeMap::new() }
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.entropy.nonzero_u64() % bound.max(1)
    }

    pub(super) fn percent(&self, chance: u64) -> bool {
        self.below(100) < chance
    }

    pub(super) fn session_id(&self) -> SessionId {
        SessionId::new(self.entropy.nonzero_u64())
    }

    /// A value that no other write has.
    fn value(&mut self) -> Bytes {
        self.values += 1;
        let mut text = format!("v{}.{}", self.client, self.values);
        // Eight bytes would be a counter.
        if text.len() >= 8 || self.percent(4) {
            text.push_str(&"-".repeat(4 + self.below(300) as usize));
        }
        text.into()
    }

    fn plain(&self, group: &Group) -> Key {
        let index = self.below(group.plain.len() as u64) as usize;
        group.plain.get(index).unwrap_or(&group.counter).clone()
    }

    fn any(&self, group: &Group) -> Key {
        if self.percent(25) { group.counter.clone() } else { self.plain(group) }
    }

    fn part(&self, group: &Group) -> KeyRange {
        let (a, b) = (self.any(group), self.any(group));
        let (start, end) = (a.clone().min(b.clone()), a.max(b).successor());
        KeyRange::new(start, end).unwrap_or_else(|| group.range.clone())
    }

    /// A call that is not the end of a session.
    pub(super) fn call(&mut self, groups: &[Group], session: SessionId) -> Call {
        let Some(group) = groups.get(self.below(groups.len() as u64) as usize) else {
            return Call::Revision;
        };
        match self.below(100) {
            0..18 => Call::Get(self.any(group)),
            18..26 => {
                let count = 1 + self.below(4);
                Call::MultiGet((0..count).map(|_| self.any(group)).collect())
            }
            26..34 => {
                let range = if self.percent(50) { group.range.clone() } else { self.part(group) };
                let way = [Direction::Forward, Direction::Backward][self.below(2) as usize];
                Call::Scan(range, 1 + self.below(7) as usize, way)
            }
            34..39 => Call::Snapshot(group.keys()),
            39..42 => Call::Revision,
            _ => Call::Commit(session, self.batch(group)),
        }
    }

    fn batch(&mut self, group: &Group) -> Batch {
        let mut batch = Batch::default();
        let key = self.plain(group);
        match self.below(100) {
            0..22 => {
                batch.put(key, self.value());
            }
            22..52 => {
                // As it was when this client last looked.
                let known = self.known.get(&key).copied().flatten();
                batch.unchanged(key.clone(), known).put(key, self.value());
            }
            52..60 => {
                if let Some(Some(known)) = self.known.get(&key).copied() {
                    batch.guard(Guard::Revision(key.clone(), known));
                }
                batch.write(Write::Delete(key));
            }
            60..82 => {
                let by = self.below(1000) as i64 - 300;
                if self.percent(30) {
                    let most = self.below(4000) as i64;
                    batch.guard(Guard::AtMost(group.counter.clone(), most));
                }
                batch.write(Write::Add(group.counter.clone(), by));
            }
            82..86 => {
                let range = self.part(group);
                batch.guard(Guard::EmptyRange(range)).put(key, self.value());
            }
            86..88 => {
                batch.write(Write::DeleteRange(self.part(group)));
            }
            88..92 => {
                batch.guard(Guard::Exists(key)).write(Write::Add(group.counter.clone(), 1));
            }
            _ => {
                for key in group.plain.iter().take(2 + self.below(3) as usize) {
                    let value = self.value();
                    batch.put(key.clone(), value);
                }
                batch.write(Write::Add(group.counter.clone(), 7));
            }
        }
        batch.guards.extend(group.anchor.clone().map(Guard::Absent));
        batch
    }

    /// Remembers what was seen, for later guards.
    pub(super) fn learn(&mut self, call: &Call, reply: &Reply) {
        match (call, reply) {
            (Call::Get(key), Reply::Found(found)) => {
                let revision = found.first().and_then(|found| found.as_ref().map(|f| f.revision));
                self.known.insert(key.clone(), revision);
            }
            (
                Call::MultiGet(keys) | Call::Snapshot(keys),
                Reply::Found(found) | Reply::Snapshot(_, found),
            ) => {
                for (key, found) in keys.iter().zip(found) {
                    self.known.insert(key.clone(), found.as_ref().map(|found| found.revision));
                }
            }
            (Call::Commit(_, batch), Reply::Outcome(kv::Outcome::Committed(revision))) => {
                for write in &batch.writes {
                    match write {
                        Write::Put(key, _) | Write::Add(key, _) => {
                            self.known.insert(key.clone(), Some(*revision));
                        }
                        Write::Delete(key) => {
                            self.known.insert(key.clone(), None);
                        }
                        Write::PutStamped(..) | Write::DeleteRange(_) => {}
                    }
                }
            }
            _ => {}
        }
    }
}
