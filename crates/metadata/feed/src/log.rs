//! The entries of one feed. They lie under the owner's token, behind [`KEY_KIND`] and the owner's id (8 bytes):
//!
//! | rest of the key | value |
//! |---|---|
//! | `0` | a counter of all entries that were ever appended |
//! | `1` | the cursor of the last removed entry, as JSON |
//! | `2`, revision (8), index in the batch (1) | the time in milliseconds (8), then the payload |
//! | `3` and `4`, and more | see `parking` |

use std::fmt;

use bytes::Bytes;
use kv::{Batch, Direction, Key, KeyRange, Kv, KvError, Versioned, Write, decode_counter};
use serde::{Deserialize, Serialize};
use types::{Revision, Token, UnixMillis};

/// The byte behind the token.
pub const KEY_KIND: u8 = 0x58;
const HEAD: u8 = 0;
const START: u8 = 1;
const ENTRIES: u8 = 2;
pub(crate) const PARKED: u8 = 3;
pub(crate) const PARKED_COUNTS: u8 = 4;

/// The feed of one owner, such as a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Feed(pub u64);

/// A position behind an entry. The default lies before all entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedCursor {
    pub(crate) count: u64,
    pub(crate) revision: Revision,
    index: u8,
}

/// One entry.
#[derive(Clone, Debug)]
pub struct FeedEntry {
    /// The position behind it.
    pub cursor: FeedCursor,
    /// The time of its commit, by the writer's clock.
    pub time: UnixMillis,
    /// The owner's bytes.
    pub payload: Bytes,
}

impl FeedCursor {
    /// The revision of the batch that has appended the entry.
    pub fn revision(self) -> Revision {
        self.revision
    }

    /// The number of entries from `earlier` to this position.
    pub fn entries_since(self, earlier: Self) -> u64 {
        self.count.saturating_sub(earlier.count)
    }

    /// Hexadecimal digits of fixed width that rise with the position, also across restores.
    pub fn sequencer(self, epoch: u64) -> String {
        format!("{epoch:010X}{:016X}{:02X}", self.revision.0, self.index)
    }
}

impl fmt::Display for Feed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl Feed {
    /// Adds at most 255 entries to `batch`, which has none of this feed yet.
    pub fn append(self, batch: &mut Batch, time: UnixMillis, payloads: &[Bytes]) {
        assert!(payloads.len() <= u8::MAX.into(), "an index has one byte");
        for (index, payload) in (0..u8::MAX).zip(payloads) {
            let value = [&time.0.to_be_bytes()[..], payload].concat();
            batch.write(Write::PutStamped(self.key(&[ENTRIES]), vec![index].into(), value.into()));
        }
        batch.write(Write::Add(self.head_key(), payloads.len() as i64));
    }

    /// The position behind the newest entry.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn head(self, kv: &dyn Kv) -> Result<FeedCursor, KvError> {
        Ok(head_of(kv.get(&self.head_key()).await?.as_ref()))
    }

    /// The position before the oldest entry.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn start(self, kv: &dyn Kv) -> Result<FeedCursor, KvError> {
        start_of(kv.get(&self.start_key()).await?.as_ref())
    }

    /// At most `limit` entries behind `cursor`, which must not lie before the start.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn read(
        self,
        kv: &dyn Kv,
        mut cursor: FeedCursor,
        limit: usize,
    ) -> Result<Vec<FeedEntry>, KvError> {
        let all = KeyRange::prefix(&self.key(&[ENTRIES]));
        let Some(range) = all.starting_at(self.behind(cursor)) else { return Ok(Vec::new()) };
        let mut entries = Vec::new();
        for entry in kv.scan(&range, limit, Direction::Forward).await?.entries {
            let index = entry.key.as_bytes().last().copied().unwrap_or_default();
            cursor = FeedCursor { count: cursor.count + 1, revision: entry.revision, index };
            let time = entry.value.first_chunk().map_or(0, |time| u64::from_be_bytes(*time));
            let payload = entry.value.slice(entry.value.len().min(8)..);
            entries.push(FeedEntry { cursor, time: UnixMillis(time), payload });
        }
        Ok(entries)
    }

    /// The key whose record [`FeedCursor::of_head`] reads, for a look-up of many heads.
    pub fn head_key(self) -> Key {
        self.key(&[HEAD])
    }

    pub(crate) fn start_key(self) -> Key {
        self.key(&[START])
    }

    /// The entries behind `after`, up to and including that of `last`.
    pub(crate) fn between(self, after: FeedCursor, last: FeedCursor) -> Option<KeyRange> {
        KeyRange::new(self.behind(after), self.behind(last))
    }

    fn behind(self, cursor: FeedCursor) -> Key {
        let stamp = cursor.revision.0.to_be_bytes();
        self.key(&[&[ENTRIES][..], &stamp, &[cursor.index]].concat()).successor()
    }

    #[allow(clippy::expect_used, reason = "a short key under a token is valid")]
    pub(crate) fn key(self, rest: &[u8]) -> Key {
        let id = self.0.to_be_bytes();
        Key::data(Token::of(&id), &[&[KEY_KIND], &id, rest]).expect("a short key")
    }
}

/// The counter has the revision of the last batch that appended.
pub(crate) fn head_of(counter: Option<&Versioned>) -> FeedCursor {
    let count = counter.and_then(|it| decode_counter(&it.value)).unwrap_or_default();
    let revision = counter.map(|it| it.revision).unwrap_or_default();
    FeedCursor { count: count.try_into().unwrap_or_default(), revision, index: u8::MAX }
}

pub(crate) fn start_of(found: Option<&Versioned>) -> Result<FeedCursor, KvError> {
    let start = found.map(|found| serde_json::from_slice(&found.value)).transpose();
    let damaged = |_| KvError::Corrupt("the start of a feed cannot be read".to_owned());
    Ok(start.map_err(damaged)?.unwrap_or_default())
}
