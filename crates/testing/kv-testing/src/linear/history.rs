//! Histories: what was asked, when, and what was answered.

use std::fmt;

use bytes::Bytes;
use kv::{Batch, Direction, Guard, Key, KeyRange, Outcome, Page, Versioned, Write, decode_counter};
use types::{Revision, SessionId};

/// What a client asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// `Kv::get`.
    Get(Key),
    /// `Kv::multi_get`.
    MultiGet(Vec<Key>),
    /// `Kv::scan`.
    Scan(KeyRange, usize, Direction),
    /// `Kv::snapshot`, and these keys of it. The operation ends with the call; what is read later through
    /// the snapshot must be as of then.
    Snapshot(Vec<Key>),
    /// `Kv::revision`.
    Revision,
    /// `Kv::commit`, with all its repetitions under one id.
    Commit(SessionId, Batch),
    /// `Kv::end_session`, with all its repetitions.
    EndSession(SessionId),
}

/// What was answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// To `Get` (one) and `MultiGet`: a record per key.
    Found(Vec<Option<Versioned>>),
    /// To `Scan`.
    Page(Page),
    /// To `Snapshot`: its revision, and a record per key (nothing when they could not be read).
    Snapshot(Revision, Vec<Option<Versioned>>),
    /// To `Revision` and `EndSession`.
    Revision(Revision),
    /// To `Commit`.
    Outcome(Outcome),
    /// Nothing, or that nobody can say.
    Lost,
    /// An error that says that nothing happened, and nothing will.
    Refused,
    /// Two answers to one batch that cannot both be true.
    Contradiction(Outcome, Outcome),
    /// To a read: what is stored does not verify; why. No store may say so that others could have answered for.
    Damaged(String),
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Who.
    pub client: usize,
    /// When it began, on the history's clock: no two events are at one time.
    pub invoked: u64,
    /// When it was answered. Says nothing for what has no answer.
    pub returned: u64,
    /// The question.
    pub call: Call,
    /// The answer.
    pub reply: Reply,
}

/// What all clients did, in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// All of it.
    pub operations: Vec<Operation>,
}

/// A key or value, short enough to be read.
pub(super) fn short(bytes: &[u8]) -> String {
    const SHOWN: usize = 40;
    let text = bytes.escape_ascii().to_string();
    if text.len() <= SHOWN { text } else { format!("{}.. ({} bytes)", &text[..SHOWN], bytes.len()) }
}

fn key(key: &Key) -> String {
    short(key.as_bytes())
}

fn range(range: &KeyRange) -> String {
    format!("{}..{}", key(range.start()), key(range.end()))
}

pub(super) fn value(bytes: &Bytes) -> String {
    match decode_counter(bytes) {
        Some(number) => number.to_string(),
        None => format!("\"{}\"", short(bytes)),
    }
}

fn record(found: &Option<Versioned>) -> String {
    match found {
        Some(found) => format!("{} at {}", value(&found.value), found.revision),
        None => "absent".to_owned(),
    }
}

fn list<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    items.iter().map(show).collect::<Vec<_>>().join(", ")
}

fn guard(guard: &Guard) -> String {
    match guard {
        Guard::Absent(k) => format!("if {} is absent", key(k)),
        Guard::Exists(k) => format!("if {} exists", key(k)),
        Guard::Revision(k, revision) => format!("if {} is at {revision}", key(k)),
        Guard::EmptyRange(r) => format!("if {} is empty", range(r)),
        Guard::AtMost(k, most) => format!("if {} is at most {most}", key(k)),
    }
}

fn write(write: &Write) -> String {
    match write {
        Write::Put(k, v) => format!("put {} {}", key(k), value(v)),
        Write::PutStamped(k, ..) => format!("put stamped {}", key(k)),
        Write::Delete(k) => format!("delete {}", key(k)),
        Write::DeleteRange(r) => format!("delete {}", range(r)),
        Write::Add(k, by) => format!("add {by} to {}", key(k)),
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get(k) => write!(f, "get {}", key(k)),
            Self::MultiGet(keys) => write!(f, "multi-get {}", list(keys, key)),
            Self::Scan(r, limit, Direction::Forward) => {
                write!(f, "scan {} up to {limit}", range(r))
            }
            Self::Scan(r, limit, Direction::Backward) => {
                write!(f, "scan backward {} up to {limit}", range(r))
            }
            Self::Snapshot(keys) => write!(f, "snapshot of {}", list(keys, key)),
            Self::Revision => write!(f, "revision"),
            Self::Commit(session, batch) => {
                let guards = batch.guards.iter().map(guard);
                let parts: Vec<String> = guards.chain(batch.writes.iter().map(write)).collect();
                write!(f, "batch of {session}: {}", parts.join(", "))
            }
            Self::EndSession(session) => write!(f, "end session {session}"),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Found(found) => write!(f, "{}", list(found, record)),
            Self::Page(page) => {
                let entry = |entry: &kv::Entry| {
                    format!("{} = {} at {}", key(&entry.key), value(&entry.value), entry.revision)
                };
                let more = if page.more { ", more" } else { "" };
                write!(f, "[{}]{more}", list(&page.entries, entry))
            }
            Self::Snapshot(revision, found) => write!(f, "at {revision}: {}", list(found, record)),
            Self::Revision(revision) => write!(f, "{revision}"),
            Self::Outcome(Outcome::Committed(revision)) => write!(f, "committed at {revision}"),
            Self::Outcome(Outcome::Conflict(index)) => write!(f, "guard {index} did not hold"),
            Self::Outcome(Outcome::Fenced) => write!(f, "fenced"),
            Self::Outcome(Outcome::Unknown) | Self::Lost => write!(f, "no answer"),
            Self::Refused => write!(f, "refused"),
            Self::Contradiction(first, second) => write!(f, "{first:?}, and also {second:?}"),
            Self::Damaged(why) => write!(f, "damaged: {why}"),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = match self.reply {
            Reply::Lost | Reply::Outcome(Outcome::Unknown) => "...".to_owned(),
            _ => self.returned.to_string(),
        };
        write!(
            f,
            "client {} {}..{until} {} -> {}",
            self.client, self.invoked, self.call, self.reply
        )
    }
}
