//! Reads of a store's files. They run on threads of their own, so a caller can abandon a read that hangs, and a range
//! with millions of tombstones delays no other request. Point reads that hit the cache (`cache.rs`) do not come here.

use std::sync::Arc;
use std::time::Duration;

use kv::{Key, KeyRange, KvError, Step};
use runtime::{BlockingPool, Clock};

use super::reader::{Cursor, Shown, Stored, Visitor};
use crate::record::split_value;

/// Reads of each [`Extent`] that one store runs at a time.
const THREADS: usize = 16;
/// Entries that a visit fetches at its start.
const FETCH_ENTRIES_FIRST: usize = 16;
/// The same after a seek, which another seek usually follows.
const FETCH_ENTRIES_AFTER_SEEK: usize = 4;
/// Each further fetch takes eight times as many, up to this limit: four fetches just cover a page of 1,000 keys.
const FETCH_ENTRIES_MAX: usize = 432;
/// A fetch ends once its values have this many bytes.
const FETCH_BYTES: usize = 256 << 10;

/// How much a read covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Single keys: slow only when the disk is.
    Keys,
    /// A range: it may skip tombstones for seconds on a healthy disk.
    Range,
}

impl Extent {
    /// How long a caller waits for such a read.
    pub fn timeout(self) -> Duration {
        match self {
            Self::Keys => Duration::from_secs(10),
            Self::Range => Duration::from_secs(60),
        }
    }
}

const DISK_HANGS: &str = "the disk with the metadata does not answer; try again";

/// Error for a call that has waited too long for the disk.
pub fn disk_hangs() -> KvError {
    KvError::Unavailable(DISK_HANGS.to_owned())
}

/// Whether `error` is [`disk_hangs`]. Overload causes it too, so it is no evidence of damage.
pub fn is_disk_hang(error: &KvError) -> bool {
    matches!(error, KvError::Unavailable(why) if why == DISK_HANGS)
}

/// The threads that read one store.
#[derive(Clone)]
pub struct ReadPool {
    keys: BlockingPool,
    ranges: BlockingPool,
    clock: Arc<dyn Clock>,
}

impl ReadPool {
    /// A pool that times its reads with `clock`.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let pool = || BlockingPool::new(clock.clone(), THREADS);
        Self { keys: pool(), ranges: pool(), clock }
    }

    /// Reads without a timeout.
    pub async fn run<T: Send + 'static>(
        &self,
        extent: Extent,
        read: impl FnOnce() -> Result<T, KvError> + Send + 'static,
    ) -> Result<T, KvError> {
        let found = match extent {
            Extent::Keys => self.keys.run_batched(read).await,
            Extent::Range => self.ranges.run(read).await,
        };
        found.map_err(|_| disk_hangs())?
    }

    /// Reads within the [`Extent::timeout`].
    pub async fn read<T: Send + 'static>(
        &self,
        extent: Extent,
        read: impl FnOnce() -> Result<T, KvError> + Send + 'static,
    ) -> Result<T, KvError> {
        let found = runtime::timeout(&*self.clock, extent.timeout(), self.run(extent, read));
        found.await.ok_or_else(disk_hangs)?
    }

    /// Whether a read of single keys has been running for at least `limit`.
    pub fn is_late(&self, limit: Duration) -> bool {
        self.keys.is_late(limit)
    }

    /// See [`kv::Reader::visit`]. The visitor runs in the caller's task.
    pub async fn visit(
        &self,
        view: &(impl Shown + ?Sized),
        range: &KeyRange,
        visitor: Visitor<'_>,
    ) -> Result<(), KvError> {
        let (mut cursor, mut count) = (view.cursor(range), FETCH_ENTRIES_FIRST);
        loop {
            let (entries, rest) = self.read(Extent::Range, move || fetch(cursor, count)).await?;
            let step = show(&entries, visitor);
            let Some(rest) = rest else { return step.map(drop) };
            cursor = rest;
            let ahead = match &step {
                Ok(Step::Next) => {
                    count = (8 * count).min(FETCH_ENTRIES_MAX);
                    continue;
                }
                Ok(Step::SeekTo(target)) => range.starting_at(target.clone()),
                Ok(Step::Stop) | Err(_) => None,
            };
            let Some(ahead) = ahead else {
                // The last reader of a merged table removes its file.
                self.ranges.discard(cursor);
                return step.map(drop);
            };
            cursor.seek(ahead);
            count = FETCH_ENTRIES_AFTER_SEEK;
        }
    }
}

/// Entries, and the cursor unless it is exhausted.
type Fetched = (Vec<Stored>, Option<Box<dyn Cursor>>);

fn fetch(mut cursor: Box<dyn Cursor>, count: usize) -> Result<Fetched, KvError> {
    let (mut entries, mut bytes) = (Vec::with_capacity(count), 0);
    while entries.len() < count && bytes < FETCH_BYTES {
        let Some((key, stored)) = cursor.next().transpose()? else { return Ok((entries, None)) };
        bytes += stored.len();
        entries.push((key, stored));
    }
    Ok((entries, Some(cursor)))
}

/// Shows `entries` to the visitor, and returns the step that leads past them.
fn show(entries: &[Stored], visitor: Visitor<'_>) -> Result<Step, KvError> {
    let mut target: Option<Key> = None;
    for (key, stored) in entries {
        if target.as_ref().is_some_and(|target| **key < *target.as_bytes()) {
            continue;
        }
        let (revision, value) = split_value(stored)?;
        target = match visitor(key, value, revision) {
            Step::Next => None,
            Step::SeekTo(target) => Some(target).filter(|target| **key < *target.as_bytes()),
            Step::Stop => return Ok(Step::Stop),
        };
    }
    Ok(target.map_or(Step::Next, Step::SeekTo))
}
