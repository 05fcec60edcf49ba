//! Batches: guards and writes that commit together or not at all.

use bytes::Bytes;
use types::{Revision, limits};

use crate::{Key, KeyRange};

/// No record has this key: see [`Batch::use_reserve`].
const RESERVE_MARK: &str = "/reserve";
/// No record has this key: see [`Batch::frees_room`].
const FREEING_MARK: &str = "/frees-room";

/// Whether a guard on the absence of `key` only marks its batch, and always holds.
pub(crate) fn is_mark(key: &Key) -> bool {
    [RESERVE_MARK, FREEING_MARK].iter().any(|mark| key.as_bytes() == mark.as_bytes())
}

/// A condition that must hold when the batch commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Guard {
    /// There is no such key.
    Absent(Key),
    /// The key was last put by exactly this revision.
    Revision(Key, Revision),
    /// There is such a key.
    Exists(Key),
    /// No key lies in the range.
    EmptyRange(KeyRange),
    /// The counter, with this batch's own `Add`s to it, is at most this.
    AtMost(Key, i64),
}

/// A change. A batch changes each key at most once, except that several `Add`s to one counter add up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Sets a value.
    Put(Key, Bytes),
    /// Sets a value under `prefix`, the commit's revision (8 bytes, big-endian), `suffix`.
    PutStamped(Key, Bytes, Bytes),
    /// Removes a key; nothing happens when it is absent.
    Delete(Key),
    /// Removes all keys of a range, at most `types::limits::KV_DELETE_RANGE_MAX_KEYS`. Only where the owner's
    /// schema says that nothing else counts or references them.
    DeleteRange(KeyRange),
    /// Adds to a counter: an absent one is 0, and the stored form is [`encode_counter`]. The counter has the batch's
    /// revision then, also when 0 was added.
    Add(Key, i64),
}

/// The stored form of a counter: its two's complement, big-endian.
pub fn encode_counter(value: i64) -> [u8; 8] {
    value.to_be_bytes()
}

/// Reads [`encode_counter`]'s form.
pub fn decode_counter(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}

/// A batch that breaks a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchTooLarge {
    /// More guards and writes than `types::limits::KV_BATCH_MAX_OPS`.
    #[error("a batch of {0} operations is over the limit")]
    Operations(usize),
    /// More bytes than `types::limits::KV_BATCH_MAX_BYTES`, or what it comes to is more than is written at once.
    #[error("a batch of {0} bytes is over the limit")]
    Bytes(usize),
    /// A value longer than `types::limits::KV_VALUE_MAX_BYTES`.
    #[error("a value of {0} bytes is over the limit")]
    Value(usize),
    /// A `DeleteRange` over more keys than `types::limits::KV_DELETE_RANGE_MAX_KEYS`.
    #[error("a range delete over more keys than the limit")]
    Range,
    /// More than the server that keeps the records takes at once; a batch is never split.
    #[error(
        "the batch comes to {operations} operations and {bytes} bytes, and the metadata server takes at most \
         {most_operations} and {most_bytes} at once; nothing was written"
    )]
    Server {
        /// What the batch comes to.
        operations: usize,
        /// The server's limit.
        most_operations: usize,
        /// What the batch comes to.
        bytes: usize,
        /// The server's limit.
        most_bytes: usize,
    },
}

/// Guards and writes, in the order they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// All must hold.
    pub guards: Vec<Guard>,
    /// All are done, in order.
    pub writes: Vec<Write>,
    /// Asks for a revision above that of every commit that was acknowledged before this one began, in any slice. That
    /// costs a [sliced](crate::Kv::is_sliced) store a read of all heads. Other stores order all commits anyway, so the
    /// logs and messages of replicas omit this flag.
    pub is_ordered: bool,
}

impl Batch {
    /// Adds a guard.
    pub fn guard(&mut self, guard: Guard) -> &mut Self {
        self.guards.push(guard);
        self
    }

    /// Adds a write.
    pub fn write(&mut self, write: Write) -> &mut Self {
        self.writes.push(write);
        self
    }

    /// Adds a [`Write::Put`].
    pub fn put(&mut self, key: Key, value: impl Into<Bytes>) -> &mut Self {
        self.write(Write::Put(key, value.into()))
    }

    /// Adds the guard that a key still is what was read: `Revision`, or `Absent` for `None`.
    pub fn unchanged(&mut self, key: Key, read: Option<Revision>) -> &mut Self {
        self.guard(match read {
            Some(revision) => Guard::Revision(key, revision),
            None => Guard::Absent(key),
        })
    }

    /// Lets a nearly full store take this batch in the first half of its reserve, because it revokes access or may lead to
    /// free space. The mark is a guard that always holds, so every engine and every release can carry it.
    pub fn use_reserve(&mut self) -> &mut Self {
        self.mark(RESERVE_MARK)
    }

    /// Lets a full store take this batch for as long as it takes deletes, because it frees space or stops growth.
    ///
    /// What such batches add must be bounded by what is stored already, such as one record for each thing that is being
    /// deleted: a tenant that repeats its request must not use up the reserve. It adds two guards, because an older
    /// release knows only the mark of [`Self::use_reserve`].
    pub fn frees_room(&mut self) -> &mut Self {
        self.use_reserve().mark(FREEING_MARK)
    }

    pub(crate) fn uses_reserve(&self) -> bool {
        self.has_mark(RESERVE_MARK)
    }

    pub(crate) fn is_freeing_room(&self) -> bool {
        self.has_mark(FREEING_MARK)
    }

    fn mark(&mut self, mark: &str) -> &mut Self {
        if !self.has_mark(mark) {
            self.guards.extend(Key::control(mark).ok().map(Guard::Absent));
        }
        self
    }

    fn has_mark(&self, mark: &str) -> bool {
        let is_it = |key: &Key| key.as_bytes() == mark.as_bytes();
        self.guards.iter().any(|guard| matches!(guard, Guard::Absent(key) if is_it(key)))
    }

    /// Bytes of its keys and values, those of guards among them.
    pub fn bytes(&self) -> usize {
        let range =
            |range: &KeyRange| range.start().as_bytes().len() + range.end().as_bytes().len();
        let guards = self.guards.iter().map(|guard| match guard {
            Guard::Absent(key) | Guard::Exists(key) => key.as_bytes().len(),
            Guard::Revision(key, _) | Guard::AtMost(key, _) => key.as_bytes().len() + 8,
            Guard::EmptyRange(keys) => range(keys),
        });
        let writes = self.writes.iter().map(|write| match write {
            Write::Put(key, value) => key.as_bytes().len() + value.len(),
            Write::PutStamped(key, suffix, value) => {
                key.as_bytes().len() + 8 + suffix.len() + value.len()
            }
            Write::Delete(key) | Write::Add(key, _) => key.as_bytes().len() + 8,
            Write::DeleteRange(keys) => range(keys),
        });
        guards.sum::<usize>() + writes.sum::<usize>()
    }

    /// Checks the limits that hold on every engine.
    pub fn check_limits(&self) -> Result<(), BatchTooLarge> {
        let operations = self.guards.len() + self.writes.len();
        if operations > limits::KV_BATCH_MAX_OPS {
            return Err(BatchTooLarge::Operations(operations));
        }
        for write in &self.writes {
            // Only a stamped key can be over the limit.
            if let Write::PutStamped(key, suffix, _) = write {
                let len = key.as_bytes().len() + 8 + suffix.len();
                if len > limits::KV_KEY_MAX_BYTES {
                    return Err(BatchTooLarge::Bytes(len));
                }
            }
            if let Write::Put(_, value) | Write::PutStamped(_, _, value) = write
                && value.len() > limits::KV_VALUE_MAX_BYTES
            {
                return Err(BatchTooLarge::Value(value.len()));
            }
        }
        let total = self.bytes();
        if total > limits::KV_BATCH_MAX_BYTES { Err(BatchTooLarge::Bytes(total)) } else { Ok(()) }
    }
}
