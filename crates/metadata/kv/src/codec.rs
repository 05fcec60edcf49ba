//! Fields one behind the other, as proposals and messages between processes are made of them. Not here: which fields make
//! a proposal or a message, and their versions: a change of what is here is a new version of each.
//!
//! ```text
//! integers  big-endian
//! bytes     length (4), the bytes; so are keys and texts
//! event     key, revision (8), 0 | 1 value: bytes
//! session   id (8), label, opened at (8), oldest read (8), ended (8, 0: lives), last sequence (8)
//! demand    1: session (8), sequence (8), guards: count (4), writes: count (4)
//!           2: session (8), label, opened at (8)
//!           3: session (8), oldest read (8)
//!           4: session (8)
//! guard     1 absent: key · 2 revision: key, revision (8) · 3 exists: key
//!           4 empty range: start, end · 5 at most: key, limit (8)
//! write     1 put: key, value · 2 put stamped: prefix, suffix, value · 3 delete: key
//!           4 delete range: start, end · 5 add: key, by (8)
//! result    0 committed: revision (8) · 1 conflict: guard (8) · 2 fenced · 3 unknown · 4 done · 5 ended: revision (8)
//!           or an error
//! error     16 unavailable, 17 full, 18 corrupt: why · 19 compacted: revision (8) · 20 expired
//!           21 too many operations, 22 bytes, 23 too long a value: number (8) · 24 too wide a range
//!           25 more than the server takes: operations, most, bytes, most (8 each)
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use types::{BatchId, Revision, SessionId, UnixMillis};

use crate::engine::{Demand, Done};
use crate::{
    Batch, BatchTooLarge, Event, Guard, Key, KeyRange, KvError, Outcome, SessionInfo, Write,
};

/// A count may lie, so a list reserves memory for at most this many items before it has read them.
const RESERVED_ITEMS_MAX: usize = 64;

/// Writes stored forms.
pub struct Out(pub BytesMut);

impl Out {
    /// Writes a count or length in four bytes.
    pub fn count(&mut self, count: usize) {
        // Everything counted here is bounded far below by `types::limits`.
        self.0.put_u32(u32::try_from(count).unwrap_or(u32::MAX));
    }

    /// Writes bytes with their length.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    /// How many, and each.
    pub fn all<T>(&mut self, items: &[T], mut one: impl FnMut(&mut Self, &T)) {
        self.count(items.len());
        items.iter().for_each(|item| one(self, item));
    }

    /// 0, or 1 and what there is.
    pub(crate) fn maybe<T>(&mut self, item: Option<&T>, one: impl FnOnce(&mut Self, &T)) {
        self.0.put_u8(u8::from(item.is_some()));
        if let Some(item) = item {
            one(self, item);
        }
    }

    /// Writes a key.
    pub fn key(&mut self, key: &Key) {
        self.bytes(key.as_bytes());
    }

    /// Writes a demand.
    pub fn demand(&mut self, demand: &Demand) {
        match demand {
            Demand::Commit { id, batch } => {
                self.0.put_u8(1);
                self.0.put_u64(id.session.get());
                self.0.put_u64(id.sequence);
                self.all(&batch.guards, Self::guard);
                self.all(&batch.writes, Self::write);
            }
            Demand::OpenSession { id, label, now } => {
                self.0.put_u8(2);
                self.0.put_u64(id.get());
                self.bytes(label.as_bytes());
                self.0.put_u64(now.0);
            }
            Demand::ReportOldestRead { id, oldest } => {
                self.0.put_u8(3);
                self.0.put_u64(id.get());
                self.0.put_u64(oldest.0);
            }
            Demand::EndSession { id } => {
                self.0.put_u8(4);
                self.0.put_u64(id.get());
            }
        }
    }

    /// Writes the two ends of a range.
    pub fn range(&mut self, range: &KeyRange) {
        self.key(range.start());
        self.key(range.end());
    }

    fn guard(&mut self, guard: &Guard) {
        match guard {
            Guard::Absent(key) => {
                self.0.put_u8(1);
                self.key(key);
            }
            Guard::Revision(key, revision) => {
                self.0.put_u8(2);
                self.key(key);
                self.0.put_u64(revision.0);
            }
            Guard::Exists(key) => {
                self.0.put_u8(3);
                self.key(key);
            }
            Guard::EmptyRange(range) => {
                self.0.put_u8(4);
                self.range(range);
            }
            Guard::AtMost(key, limit) => {
                self.0.put_u8(5);
                self.key(key);
                self.0.put_i64(*limit);
            }
        }
    }

    fn write(&mut self, write: &Write) {
        match write {
            Write::Put(key, value) => {
                self.0.put_u8(1);
                self.key(key);
                self.bytes(value);
            }
            Write::PutStamped(prefix, suffix, value) => {
                self.0.put_u8(2);
                self.key(prefix);
                self.bytes(suffix);
                self.bytes(value);
            }
            Write::Delete(key) => {
                self.0.put_u8(3);
                self.key(key);
            }
            Write::DeleteRange(range) => {
                self.0.put_u8(4);
                self.range(range);
            }
            Write::Add(key, by) => {
                self.0.put_u8(5);
                self.key(key);
                self.0.put_i64(*by);
            }
        }
    }

    /// Writes an event.
    pub fn event(&mut self, event: &Event) {
        self.key(&event.key);
        self.0.put_u64(event.revision.0);
        self.maybe(event.value.as_ref(), |out, value| out.bytes(value));
    }

    /// Writes a session.
    pub fn session(&mut self, session: &SessionInfo) {
        self.0.put_u64(session.id.get());
        self.bytes(session.label.as_bytes());
        self.0.put_u64(session.opened_at.0);
        self.0.put_u64(session.oldest_read.0);
        self.0.put_u64(session.ended.map_or(0, |revision| revision.0));
        self.0.put_u64(session.last_sequence);
    }

    /// Writes a kind (1 byte) and a number (8).
    pub fn numbered(&mut self, kind: u8, number: u64) {
        self.0.put_u8(kind);
        self.0.put_u64(number);
    }

    /// Writes a kind (1 byte) and a text.
    pub fn said(&mut self, kind: u8, why: &str) {
        self.0.put_u8(kind);
        self.bytes(why.as_bytes());
    }

    /// Writes the result of a demand.
    pub fn result(&mut self, result: &Result<Done, KvError>) {
        match result {
            Ok(Done::Outcome(Outcome::Committed(revision))) => self.numbered(0, revision.0),
            Ok(Done::Outcome(Outcome::Conflict(guard))) => self.numbered(1, *guard as u64),
            Ok(Done::Outcome(Outcome::Fenced)) => self.0.put_u8(2),
            Ok(Done::Outcome(Outcome::Unknown)) => self.0.put_u8(3),
            Ok(Done::Unit) => self.0.put_u8(4),
            Ok(Done::Revision(revision)) => self.numbered(5, revision.0),
            Err(error) => self.error(error),
        }
    }

    /// Writes an error.
    pub fn error(&mut self, error: &KvError) {
        match error {
            KvError::Unavailable(why) => self.said(16, why),
            KvError::Full(why) => self.said(17, why),
            KvError::Corrupt(why) => self.said(18, why),
            KvError::Compacted(revision) => self.numbered(19, revision.0),
            KvError::SnapshotExpired => self.0.put_u8(20),
            KvError::TooLarge(BatchTooLarge::Operations(count)) => self.numbered(21, *count as u64),
            KvError::TooLarge(BatchTooLarge::Bytes(count)) => self.numbered(22, *count as u64),
            KvError::TooLarge(BatchTooLarge::Value(count)) => self.numbered(23, *count as u64),
            KvError::TooLarge(BatchTooLarge::Range) => self.0.put_u8(24),
            KvError::TooLarge(BatchTooLarge::Server {
                operations,
                most_operations,
                bytes,
                most_bytes,
            }) => {
                self.numbered(25, *operations as u64);
                for number in [most_operations, bytes, most_bytes] {
                    self.0.put_u64(*number as u64);
                }
            }
        }
    }
}

/// Reads stored forms; `None` when they are not.
pub struct In(pub Bytes);

impl In {
    /// Reads one byte.
    pub fn u8(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    /// Reads an integer of eight bytes.
    pub fn u64(&mut self) -> Option<u64> {
        self.0.try_get_u64().ok()
    }

    /// Reads a count or length in four bytes.
    pub fn count(&mut self) -> Option<usize> {
        self.0.try_get_u32().ok().map(|count| count as usize)
    }

    /// Reads bytes with their length.
    pub fn bytes(&mut self) -> Option<Bytes> {
        let len = self.count()?;
        (len <= self.0.len()).then(|| self.0.split_to(len))
    }

    /// Reads UTF-8 text with its length.
    pub fn text(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.to_vec()).ok()
    }

    /// As many as are counted. What is not there cannot be counted into memory: each takes a byte at least.
    pub fn all<T>(&mut self, mut one: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.count().filter(|count| *count <= self.0.len())?;
        let mut items = Vec::with_capacity(count.min(RESERVED_ITEMS_MAX));
        for _ in 0..count {
            items.push(one(self)?);
        }
        Some(items)
    }

    /// Nothing, or what there is.
    pub(crate) fn maybe<T>(
        &mut self,
        one: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<Option<T>> {
        Some(if self.flag()? { Some(one(self)?) } else { None })
    }

    /// Reads a byte that must be 0 or 1.
    pub fn flag(&mut self) -> Option<bool> {
        match self.u8()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    /// Reads an integer of eight bytes that fits a `usize`.
    pub fn number(&mut self) -> Option<usize> {
        usize::try_from(self.u64()?).ok()
    }

    /// Reads a key.
    pub fn key(&mut self) -> Option<Key> {
        Key::new(self.bytes()?).ok()
    }

    /// Reads the two ends of a range.
    pub fn range(&mut self) -> Option<KeyRange> {
        KeyRange::of_ends(self.bytes()?, self.bytes()?)
    }

    fn session_id(&mut self) -> Option<SessionId> {
        self.u64().map(SessionId::new)
    }

    /// Reads a demand.
    pub fn demand(&mut self) -> Option<Demand> {
        Some(match self.u8()? {
            1 => {
                let id = BatchId { session: self.session_id()?, sequence: self.u64()? };
                let guards = self.all(Self::guard)?;
                let writes = self.all(Self::write)?;
                Demand::Commit { id, batch: Batch { guards, writes, is_ordered: false } }
            }
            2 => Demand::OpenSession {
                id: self.session_id()?,
                label: self.text()?,
                now: UnixMillis(self.u64()?),
            },
            3 => Demand::ReportOldestRead { id: self.session_id()?, oldest: Revision(self.u64()?) },
            4 => Demand::EndSession { id: self.session_id()? },
            _ => return None,
        })
    }

    fn guard(&mut self) -> Option<Guard> {
        Some(match self.u8()? {
            1 => Guard::Absent(self.key()?),
            2 => Guard::Revision(self.key()?, Revision(self.u64()?)),
            3 => Guard::Exists(self.key()?),
            4 => Guard::EmptyRange(self.range()?),
            5 => Guard::AtMost(self.key()?, self.0.try_get_i64().ok()?),
            _ => return None,
        })
    }

    fn write(&mut self) -> Option<Write> {
        Some(match self.u8()? {
            1 => Write::Put(self.key()?, self.bytes()?),
            2 => Write::PutStamped(self.key()?, self.bytes()?, self.bytes()?),
            3 => Write::Delete(self.key()?),
            4 => Write::DeleteRange(self.range()?),
            5 => Write::Add(self.key()?, self.0.try_get_i64().ok()?),
            _ => return None,
        })
    }

    /// Reads an event.
    pub fn event(&mut self) -> Option<Event> {
        let (key, revision) = (self.key()?, Revision(self.u64()?));
        Some(Event { key, value: self.maybe(Self::bytes)?, revision })
    }

    /// Reads a session.
    pub fn session(&mut self) -> Option<SessionInfo> {
        Some(SessionInfo {
            id: self.session_id()?,
            label: self.text()?,
            opened_at: UnixMillis(self.u64()?),
            oldest_read: Revision(self.u64()?),
            ended: self.u64().map(|revision| (revision != 0).then_some(Revision(revision)))?,
            last_sequence: self.u64()?,
        })
    }

    /// Reads the result of a demand.
    pub fn result(&mut self) -> Option<Result<Done, KvError>> {
        Some(Ok(match self.u8()? {
            0 => Done::Outcome(Outcome::Committed(Revision(self.u64()?))),
            1 => Done::Outcome(Outcome::Conflict(self.number()?)),
            2 => Done::Outcome(Outcome::Fenced),
            3 => Done::Outcome(Outcome::Unknown),
            4 => Done::Unit,
            5 => Done::Revision(Revision(self.u64()?)),
            kind => return self.error_of(kind).map(Err),
        }))
    }

    /// Reads an error.
    pub fn error(&mut self) -> Option<KvError> {
        let kind = self.u8()?;
        self.error_of(kind)
    }

    fn error_of(&mut self, kind: u8) -> Option<KvError> {
        Some(match kind {
            16 => KvError::Unavailable(self.text()?),
            17 => KvError::Full(self.text()?),
            18 => KvError::Corrupt(self.text()?),
            19 => KvError::Compacted(Revision(self.u64()?)),
            20 => KvError::SnapshotExpired,
            21 => BatchTooLarge::Operations(self.number()?).into(),
            22 => BatchTooLarge::Bytes(self.number()?).into(),
            23 => BatchTooLarge::Value(self.number()?).into(),
            24 => BatchTooLarge::Range.into(),
            25 => BatchTooLarge::Server {
                operations: self.number()?,
                most_operations: self.number()?,
                bytes: self.number()?,
                most_bytes: self.number()?,
            }
            .into(),
            _ => return None,
        })
    }
}
