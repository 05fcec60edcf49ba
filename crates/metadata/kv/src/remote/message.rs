//! What a process without records asks one that has them, and what it is answered, version 1.
//!
//! Fields are as in [`crate::codec`]; `maybe` is 0, or 1 and what there is.
//!
//! ```text
//! question  version (1 byte: 1), kind (1), body
//!  1 get        count (4, at most 128), keys
//!  2 scan       range: start, end; at most (4); 0 forward · 1 backward
//!  3 change     demand
//!  4 sessions, 5 revision, 6 status   nothing
//!  7 snapshot   maybe its life, in milliseconds (8); gets and scans of it follow
//!  8 watch      prefix, behind which revision (8)
//!  9 get from   maybe the floor (8), then as 1; version 0.2 refuses it
//! answer    version (1 byte: 1), kind (1), body
//!  0 refused    error
//!  1 found      count (4), for each key maybe: value: bytes, revision (8)
//!  2 page       more (1), count (4), entries: key, value: bytes, revision (8)
//!  3 done       result, and no error
//!  4 sessions   count (4), sessions
//!  5 revision   revision (8); of a snapshot, the one that it shows
//!  6 status     engine, replicas (4), disk bytes (8), commits (8), syncs (8), count (4), members
//!  7 events     count (4), events; the first answer to a watch has none and says that it has begun
//!  8 closed     nothing: the watched store has
//!  9 found from   maybe the next floor (8), then as 1
//! member    id, drive (8), state (1), maybe applied (8), maybe lag (8), maybe disk bytes (8), maybe trouble: bytes
//! state     0 leader · 1 follower · 2 learner · 3 candidate · 4 down
//! ```

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use types::{DriveId, Revision, limits};

use crate::codec::{In, Out};
use crate::engine::{Demand, Done};
use crate::{
    Direction, Entry, Event, Key, KeyRange, KvError, KvStatus, MemberState, MemberStatus, Page,
    ReadFloor, SessionInfo, Versioned,
};

const VERSION: u8 = 1;
/// Most keys that are asked for at once: more are asked for in portions, of one snapshot.
pub const KEYS_MAX: usize = 128;
/// Names of engines, as [`KvStatus::engine`] has them.
const ENGINES: [&str; 6] = ["lsm", "raft", "postgres", "etcd", "memory", "mongodb"];

/// What is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    Get(Vec<Key>),
    GetFrom(ReadFloor, Vec<Key>),
    Scan(KeyRange, usize, Direction),
    Change(Demand),
    Sessions,
    Revision,
    Status,
    Snapshot(Option<Duration>),
    Watch(Key, Revision),
}

/// What is answered, where nothing was refused.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Found(Vec<Option<Versioned>>),
    FoundFrom(ReadFloor, Vec<Option<Versioned>>),
    Page(Page),
    Done(Done),
    Sessions(Vec<SessionInfo>),
    Revision(Revision),
    Status(KvStatus),
    Events(Vec<Event>),
    Closed,
}

fn parsed<T>(message: Bytes, parse: impl FnOnce(&mut In) -> Option<T>) -> Result<T, String> {
    let mut input = In(message);
    match input.u8() {
        Some(VERSION) => {}
        Some(version) => {
            return Err(format!(
                "a node speaks version {version} of the metadata's messages, and this program knows only {VERSION}: \
                 bring all nodes to one release"
            ));
        }
        None => return Err("a message about metadata is empty".to_owned()),
    }
    let parsed = parse(&mut input).filter(|_| input.0.is_empty());
    parsed.ok_or_else(|| "a message about metadata does not parse".to_owned())
}

impl Question {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Out(BytesMut::with_capacity(256));
        out.0.put_u8(VERSION);
        match self {
            Self::Get(keys) => {
                out.0.put_u8(1);
                out.all(keys, Out::key);
            }
            Self::GetFrom(floor, keys) => {
                out.floored(*floor);
                out.all(keys, Out::key);
            }
            Self::Scan(range, limit, direction) => {
                out.0.put_u8(2);
                out.range(range);
                out.count(*limit);
                out.0.put_u8(match direction {
                    Direction::Forward => 0,
                    Direction::Backward => 1,
                });
            }
            Self::Change(demand) => {
                out.0.put_u8(3);
                out.demand(demand);
            }
            Self::Sessions => out.0.put_u8(4),
            Self::Revision => out.0.put_u8(5),
            Self::Status => out.0.put_u8(6),
            Self::Snapshot(life) => {
                out.0.put_u8(7);
                let millis = life.map(|life| u64::try_from(life.as_millis()).unwrap_or(u64::MAX));
                out.maybe(millis.as_ref(), |out, millis| out.0.put_u64(*millis));
            }
            Self::Watch(prefix, after) => {
                out.0.put_u8(8);
                out.key(prefix);
                out.0.put_u64(after.0);
            }
        }
        out.0.freeze()
    }

    /// Reads [`Self::encode`]'s form; keys and values share its memory.
    ///
    /// # Errors
    /// Why it cannot be read, for people.
    pub(super) fn decode(message: Bytes) -> Result<Self, String> {
        parsed(message, |input| {
            Some(match input.u8()? {
                1 => Self::Get(input.few(In::key)?),
                2 => Self::Scan(
                    input.range()?,
                    input
                        .count()
                        .filter(|limit| (1..=limits::KV_SCAN_MAX_ENTRIES).contains(limit))?,
                    match input.u8()? {
                        0 => Direction::Forward,
                        1 => Direction::Backward,
                        _ => return None,
                    },
                ),
                3 => Self::Change(input.demand()?),
                4 => Self::Sessions,
                5 => Self::Revision,
                6 => Self::Status,
                7 => Self::Snapshot(input.maybe(In::u64)?.map(Duration::from_millis)),
                8 => Self::Watch(Key::of_prefix(input.bytes()?)?, Revision(input.u64()?)),
                9 => Self::GetFrom(input.floor()?, input.few(In::key)?),
                _ => return None,
            })
        })
    }
}

/// The form of an answer, or of a refusal.
pub(super) fn encode_answer(answer: &Result<Answer, KvError>) -> Bytes {
    let mut out = Out(BytesMut::with_capacity(256));
    out.0.put_u8(VERSION);
    match answer {
        Err(error) => {
            out.0.put_u8(0);
            out.error(error);
        }
        Ok(Answer::Found(found)) => {
            out.0.put_u8(1);
            out.all(found, |out, found| out.maybe(found.as_ref(), Out::versioned));
        }
        Ok(Answer::FoundFrom(floor, found)) => {
            out.floored(*floor);
            out.all(found, |out, found| out.maybe(found.as_ref(), Out::versioned));
        }
        Ok(Answer::Page(page)) => {
            out.0.put_u8(2);
            out.0.put_u8(u8::from(page.more));
            out.all(&page.entries, |out, entry| {
                out.key(&entry.key);
                out.bytes(&entry.value);
                out.0.put_u64(entry.revision.0);
            });
        }
        Ok(Answer::Done(done)) => {
            out.0.put_u8(3);
            out.result(&Ok(*done));
        }
        Ok(Answer::Sessions(sessions)) => {
            out.0.put_u8(4);
            out.all(sessions, Out::session);
        }
        Ok(Answer::Revision(revision)) => {
            out.0.put_u8(5);
            out.0.put_u64(revision.0);
        }
        Ok(Answer::Status(status)) => {
            out.0.put_u8(6);
            out.status(status);
        }
        Ok(Answer::Events(events)) => {
            out.0.put_u8(7);
            out.all(events, Out::event);
        }
        Ok(Answer::Closed) => out.0.put_u8(8),
    }
    out.0.freeze()
}

/// Reads [`encode_answer`]'s form; keys and values share its memory.
///
/// # Errors
/// Why it cannot be read, for people.
pub(super) fn decode_answer(message: Bytes) -> Result<Result<Answer, KvError>, String> {
    parsed(message, |input| {
        Some(Ok(match input.u8()? {
            0 => return input.error().map(Err),
            1 => Answer::Found(input.few(|input| input.maybe(In::versioned))?),
            2 => Answer::Page(Page { more: input.flag()?, entries: input.all(In::page_entry)? }),
            3 => Answer::Done(input.result()?.ok()?),
            4 => Answer::Sessions(input.all(In::session)?),
            5 => Answer::Revision(Revision(input.u64()?)),
            6 => Answer::Status(input.status()?),
            7 => Answer::Events(input.all(In::event)?),
            8 => Answer::Closed,
            9 => Answer::FoundFrom(input.floor()?, input.few(|it| it.maybe(In::versioned))?),
            _ => return None,
        }))
    })
}

impl Out {
    /// The kind that has a floor, and the floor.
    fn floored(&mut self, floor: ReadFloor) {
        self.0.put_u8(9);
        self.maybe(floor.revision().as_ref(), |out, revision| out.0.put_u64(revision.0));
    }

    fn versioned(&mut self, found: &Versioned) {
        self.bytes(&found.value);
        self.0.put_u64(found.revision.0);
    }

    fn status(&mut self, status: &KvStatus) {
        self.bytes(status.engine.as_bytes());
        self.0.put_u32(status.replicas);
        self.0.put_u64(status.disk_bytes);
        self.0.put_u64(status.commits);
        self.0.put_u64(status.syncs);
        self.all(&status.members, Self::member);
    }

    fn member(&mut self, member: &MemberStatus) {
        self.bytes(member.id.as_bytes());
        self.0.put_u64(member.drive.get());
        self.0.put_u8(match member.state {
            MemberState::Leader => 0,
            MemberState::Follower => 1,
            MemberState::Learner => 2,
            MemberState::Candidate => 3,
            MemberState::Down => 4,
        });
        for number in [member.applied, member.lag, member.disk_bytes] {
            self.maybe(number.as_ref(), |out, number| out.0.put_u64(*number));
        }
        self.maybe(member.trouble.as_ref(), |out, why| out.bytes(why.as_bytes()));
    }
}

impl In {
    fn floor(&mut self) -> Option<ReadFloor> {
        Some(self.maybe(Self::u64)?.map(Revision).map(ReadFloor::at).unwrap_or_default())
    }

    /// As many as are counted, and no more than may be asked for at once.
    fn few<T>(&mut self, mut one: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut left = KEYS_MAX;
        self.all(|input| {
            left = left.checked_sub(1)?;
            one(input)
        })
    }

    fn versioned(&mut self) -> Option<Versioned> {
        Some(Versioned { value: self.bytes()?, revision: Revision(self.u64()?) })
    }

    fn page_entry(&mut self) -> Option<Entry> {
        Some(Entry { key: self.key()?, value: self.bytes()?, revision: Revision(self.u64()?) })
    }

    fn status(&mut self) -> Option<KvStatus> {
        let engine = self.bytes()?;
        let known = ENGINES.into_iter().find(|known| known.as_bytes() == engine);
        let status = KvStatus {
            engine: known.unwrap_or("unknown"),
            replicas: u32::try_from(self.count()?).ok()?,
            disk_bytes: self.u64()?,
            commits: self.u64()?,
            syncs: self.u64()?,
            members: self.all(Self::member)?,
            ..KvStatus::default()
        };
        let refuses_writes = status.members.iter().any(MemberStatus::shows_lapse);
        Some(KvStatus { refuses_writes, ..status })
    }

    fn member(&mut self) -> Option<MemberStatus> {
        Some(MemberStatus {
            id: self.text()?,
            drive: DriveId::new(self.u64()?),
            state: match self.u8()? {
                0 => MemberState::Leader,
                1 => MemberState::Follower,
                2 => MemberState::Learner,
                3 => MemberState::Candidate,
                4 => MemberState::Down,
                _ => return None,
            },
            applied: self.maybe(Self::u64)?,
            lag: self.maybe(Self::u64)?,
            disk_bytes: self.maybe(Self::u64)?,
            trouble: self.maybe(Self::text)?,
        })
    }
}

#[cfg(test)]
mod tests;
