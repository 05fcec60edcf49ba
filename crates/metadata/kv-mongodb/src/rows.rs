//! The stored form. Each document is `{_id, r, v}`: a text, a number and bytes. Integers in `v` have 8 bytes, big-endian.
//!
//! An id begins with the letter of its slice, `a` to `q`. Keys are hexadecimal, because MongoDB sorts bytes by length first.
//!
//! | rest of the id | `r` | `v` |
//! |---|---|---|
//! | `r` key | the record's revision | its value |
//! | `h` | the head | see [`Head`] |
//! | `c` | the rank of a writer that waits for the head | |
//! | `l` last revision, part | | the changes of a turn: revision, lengths of key and value + 1 (0: deleted), key, value |
//! | `o` session, its last sequence, turn | | the outcomes of a turn: sequence, then twice the revision, or twice the guard + 1 |
//! | `s` session, in `q` | its oldest read | opened, ended + 1, last sequence, floor, label |
//! | `m`, in `q` | the format, 1 | `ready` or `filling` |

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Buf as _, Bytes};
use kv::engine::{Memo, SessionRecord};
use kv::{Entry, Event, Key, KeyRange, KvError, SessionInfo, Slices, Versioned};
use types::{Revision, SessionId, UnixMillis, hex};

pub(crate) const MARK: &str = "qm";
pub(crate) const FORMAT: u64 = 1;
pub(crate) const READY: &[u8] = b"ready";
pub(crate) const FILLING: &[u8] = b"filling";
/// Sorts behind every hexadecimal digit.
const END: char = 'g';

/// A range of ids.
pub(crate) type Ids = Range<String>;

/// One document.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) id: String,
    pub(crate) number: u64,
    /// `None` where the query left it out.
    pub(crate) value: Option<Bytes>,
}

pub(crate) fn letter(slice: usize) -> char {
    char::from(b'a' + slice as u8)
}

pub(crate) fn head_id(slice: usize) -> String {
    format!("{}h", letter(slice))
}

pub(crate) fn claim_id(slice: usize) -> String {
    format!("{}c", letter(slice))
}

fn id_in(slice: usize, key: &Key) -> String {
    format!("{}r{}", letter(slice), hex::encode(key.as_bytes()))
}

pub(crate) fn record_id(key: &Key) -> String {
    id_in(Slices::slice_of(key), key)
}

pub(crate) fn record_ids(slice: usize, range: &KeyRange) -> Ids {
    id_in(slice, range.start())..id_in(slice, range.end())
}

pub(crate) fn session_id(id: SessionId) -> String {
    format!("qs{:016x}", id.get())
}

pub(crate) fn all_sessions() -> Ids {
    "qs".to_owned()..format!("qs{END}")
}

/// The ids with this beginning whose next number is at least `from` and below `until`.
fn numbered(begin: String, from: u64, until: Option<u64>) -> Ids {
    format!("{begin}{from:016x}")
        ..until.map_or(format!("{begin}{END}"), |until| format!("{begin}{until:016x}"))
}

pub(crate) fn log_ids(slice: usize, from: u64, until: Option<u64>) -> Ids {
    numbered(format!("{}l", letter(slice)), from, until)
}

pub(crate) fn outcome_ids(slice: usize, session: SessionId, from: u64, until: Option<u64>) -> Ids {
    numbered(format!("{}o{:016x}", letter(slice), session.get()), from, until)
}

fn integers(all: impl IntoIterator<Item = u64>) -> Vec<u8> {
    all.into_iter().flat_map(u64::to_be_bytes).collect()
}

/// The outcomes that a slice keeps of one session.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Window {
    /// No higher sequence has one.
    pub(crate) last: u64,
    /// Those of lower sequences may be gone.
    pub(crate) floor: u64,
}

/// The state of a slice. `v` has its fields behind `revision`, in this order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Head {
    pub(crate) revision: Revision,
    /// Random, and new after each turn that held all heads. Shared records and sessions are cached under it.
    pub(crate) epoch: u64,
    pub(crate) turns: u64,
    /// The log has all changes behind this revision.
    pub(crate) log_floor: u64,
    /// The next floor, and the bytes that were logged since.
    pub(crate) log_mark: u64,
    pub(crate) log_bytes: u64,
    pub(crate) windows: BTreeMap<SessionId, Window>,
}

impl Row {
    pub(crate) fn new(id: String, number: u64, value: impl Into<Bytes>) -> Self {
        Self { id, number, value: Some(value.into()) }
    }

    fn damaged(&self) -> KvError {
        KvError::Corrupt(format!("the document {:.40} in MongoDB is damaged", self.id))
    }

    /// Reads the integers at the beginning of `rest`.
    fn take<const N: usize>(&self, rest: &mut Bytes) -> Result<[u64; N], KvError> {
        if rest.len() < 8 * N {
            Err(self.damaged())
        } else {
            Ok(std::array::from_fn(|_| rest.get_u64()))
        }
    }

    fn bytes(&self) -> Bytes {
        self.value.clone().unwrap_or_default()
    }

    pub(crate) fn key(&self) -> Result<Key, KvError> {
        Ok(Key::new(self.id.get(2..).and_then(hex::decode).ok_or_else(|| self.damaged())?)?)
    }

    pub(crate) fn versioned(&self) -> Versioned {
        Versioned { value: self.bytes(), revision: Revision(self.number) }
    }

    pub(crate) fn entry(&self) -> Result<Entry, KvError> {
        Ok(Entry { key: self.key()?, value: self.bytes(), revision: Revision(self.number) })
    }

    pub(crate) fn of_head(slice: usize, head: &Head) -> Self {
        let windows =
            head.windows.iter().flat_map(|(id, window)| [id.get(), window.last, window.floor]);
        let fields = [head.epoch, head.turns, head.log_floor, head.log_mark, head.log_bytes];
        Self::new(head_id(slice), head.revision.0, integers(fields.into_iter().chain(windows)))
    }

    pub(crate) fn head(&self) -> Result<Head, KvError> {
        let (mut rest, mut windows) = (self.bytes(), BTreeMap::new());
        let [epoch, turns, log_floor, log_mark, log_bytes] = self.take(&mut rest)?;
        while !rest.is_empty() {
            let [id, last, floor] = self.take(&mut rest)?;
            windows.insert(SessionId::new(id), Window { last, floor });
        }
        Ok(Head {
            revision: Revision(self.number),
            epoch,
            turns,
            log_floor,
            log_mark,
            log_bytes,
            windows,
        })
    }

    pub(crate) fn of_session(SessionRecord { info, floor }: &SessionRecord) -> Self {
        let ended = info.ended.map_or(0, |ended| ended.0 + 1);
        let mut value = integers([info.opened_at.0, ended, info.last_sequence, *floor]);
        value.extend(info.label.as_bytes());
        Self::new(session_id(info.id), info.oldest_read.0, value)
    }

    /// The session, with the batches that `heads` know.
    pub(crate) fn session<'a>(
        &self,
        heads: impl Iterator<Item = &'a Head>,
    ) -> Result<SessionRecord, KvError> {
        let mut rest = self.bytes();
        let [opened_at, ended, last, floor] = self.take(&mut rest)?;
        let id = self.id.get(2..).and_then(|id| u64::from_str_radix(id, 16).ok());
        let id = SessionId::new(id.ok_or_else(|| self.damaged())?);
        let info = SessionInfo {
            id,
            label: String::from_utf8_lossy(&rest).into_owned(),
            opened_at: UnixMillis(opened_at),
            oldest_read: Revision(self.number),
            ended: ended.checked_sub(1).map(Revision),
            last_sequence: heads
                .filter_map(|head| Some(head.windows.get(&id)?.last))
                .fold(last, u64::max),
        };
        Ok(SessionRecord { info, floor })
    }

    /// `first` is the start of the [`outcome_ids`] of the session's last sequence.
    pub(crate) fn of_outcomes(first: &str, turn: u64, outcomes: &[(u64, Memo)]) -> Self {
        let pair = |(sequence, memo): &(u64, Memo)| match memo {
            Memo::Committed(revision) => [*sequence, revision.0 << 1],
            Memo::Conflict(guard) => [*sequence, u64::from(*guard) << 1 | 1],
        };
        Self::new(format!("{first}{turn:x}"), 0, integers(outcomes.iter().flat_map(pair)))
    }

    pub(crate) fn outcomes(&self) -> Result<Vec<(u64, Memo)>, KvError> {
        let (mut rest, mut all) = (self.bytes(), Vec::new());
        while !rest.is_empty() {
            let [sequence, memo] = self.take(&mut rest)?;
            let (is_conflict, number) = (memo & 1 == 1, memo >> 1);
            all.push((
                sequence,
                if is_conflict {
                    Memo::Conflict(number as u32)
                } else {
                    Memo::Committed(Revision(number))
                },
            ));
        }
        Ok(all)
    }

    /// The documents that log `events`, for the turn that ends at `last`.
    pub(crate) fn of_events(slice: usize, last: Revision, events: &[&Event]) -> Vec<Self> {
        const PART_BYTES: usize = 2 << 20;
        let mut parts: Vec<Vec<u8>> = Vec::new();
        for Event { key, value, revision } in events {
            let mut part = parts.pop_if(|part| part.len() < PART_BYTES).unwrap_or_default();
            let length = value.as_ref().map_or(0, |value| value.len() as u64 + 1);
            part.extend(integers([revision.0, key.as_bytes().len() as u64, length]));
            part.extend(key.as_bytes());
            part.extend(value.as_deref().unwrap_or_default());
            parts.push(part);
        }
        let first = log_ids(slice, last.0, None).start;
        parts
            .into_iter()
            .enumerate()
            .map(|(at, part)| Self::new(format!("{first}{at:04x}"), 0, part))
            .collect()
    }

    pub(crate) fn events(&self) -> Result<Vec<Event>, KvError> {
        let (mut rest, mut all) = (self.bytes(), Vec::new());
        while !rest.is_empty() {
            let [revision, key, value] = self.take(&mut rest)?;
            let mut next = |len: u64| match usize::try_from(len) {
                Ok(len) if len <= rest.len() => Ok(rest.split_to(len)),
                _ => Err(self.damaged()),
            };
            let (key, value) = (Key::new(next(key)?)?, value.checked_sub(1).map(next).transpose()?);
            all.push(Event { key, value, revision: Revision(revision) });
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let shown = |row: &Row| {
            format!("{} {} {}", row.id, row.number, hex::encode(&row.bytes()).replace("00", ""))
        };
        let (session, key) = (SessionId::new(0xab), Key::control("/k").expect("a key"));
        assert_eq!(record_id(&key), "qr2f6b");
        let windows = [(session, Window { last: 8, floor: 7 })].into();
        let head = Head {
            revision: Revision(1),
            epoch: 2,
            turns: 3,
            log_floor: 4,
            log_mark: 5,
            log_bytes: 6,
            windows,
        };
        assert_eq!(shown(&Row::of_head(1, &head)), "bh 1 0203040506ab0807");
        let memos = [(1, Memo::Committed(Revision(3))), (2, Memo::Conflict(1))];
        let outcomes = Row::of_outcomes(&outcome_ids(0, session, 2, None).start, 9, &memos);
        assert_eq!(shown(&outcomes), "ao00000000000000ab00000000000000029 0 01060203");
        let event = Event { key, value: Some("v".into()), revision: Revision(7) };
        assert_eq!(
            shown(&Row::of_events(16, Revision(8), &[&event])[0]),
            "ql00000000000000080000 0 0702022f6b76"
        );
        let stored =
            Row::new(session_id(session), 4, [integers([1, 3, 5, 6]), b"x".to_vec()].concat());
        let record = stored.session([head].iter()).expect("a session");
        assert_eq!((record.info.ended, record.info.last_sequence), (Some(Revision(2)), 8));
        assert_eq!(shown(&Row::of_session(&record)), "qs00000000000000ab 4 0103080678");
    }
}
