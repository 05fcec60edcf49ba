//! Several reads at one revision, repeated on a new snapshot when the first one is lost.
//!
//! A snapshot lives on one replica, node or connection, and ends with it. Another replica cannot continue it, because it has
//! moved on to a later revision. So the reader starts over, and its client does not notice the loss.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use types::Revision;

use crate::{Direction, Key, KeyRange, Kv, KvError, Page, ReadFloor, Reader, Step, Versioned};

/// Most snapshots of one call: five replicas survive two losses.
const SNAPSHOTS_MAX: u32 = 3;

/// Runs `read` on a snapshot. If it fails after the snapshot has expired, it runs again on a new one, so it must change nothing
/// before its last read of the snapshot.
///
/// # Errors
/// The error of the last run, or that of taking a snapshot.
pub fn read_snapshot<T, E, F>(
    kv: &dyn Kv,
    read: impl FnMut(Arc<dyn Reader>) -> F,
) -> impl Future<Output = Result<T, E>>
where
    F: Future<Output = Result<T, E>>,
    E: From<KvError>,
{
    read_snapshot_from(kv, ReadFloor::default(), read)
}

/// As [`read_snapshot`], but any revision from `floor` on will do.
///
/// # Errors
/// As [`read_snapshot`].
pub async fn read_snapshot_from<T, E, F>(
    kv: &dyn Kv,
    floor: ReadFloor,
    mut read: impl FnMut(Arc<dyn Reader>) -> F,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
    E: From<KvError>,
{
    let mut taken = 0;
    loop {
        let inner = kv.snapshot_from(floor).await?;
        taken += 1;
        let snapshot = Arc::new(TrackedSnapshot { inner, has_expired: AtomicBool::new(false) });
        match read(snapshot.clone()).await {
            Err(_) if taken < SNAPSHOTS_MAX && snapshot.has_expired.load(Ordering::Relaxed) => {}
            result => return result,
        }
    }
}

/// Remembers an expiry, which the caller's error type may hide.
struct TrackedSnapshot {
    inner: Box<dyn Reader>,
    has_expired: AtomicBool,
}

impl TrackedSnapshot {
    fn track<T>(&self, result: Result<T, KvError>) -> Result<T, KvError> {
        if matches!(result, Err(KvError::SnapshotExpired)) {
            self.has_expired.store(true, Ordering::Relaxed);
        }
        result
    }
}

#[async_trait::async_trait]
impl Reader for TrackedSnapshot {
    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.track(self.inner.get(key).await)
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.track(self.inner.multi_get(keys).await)
    }

    async fn scan(&self, range: &KeyRange, limit: usize, way: Direction) -> Result<Page, KvError> {
        self.track(self.inner.scan(range, limit, way).await)
    }

    async fn visit(
        &self,
        range: &KeyRange,
        visit: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        self.track(self.inner.visit(range, visit).await)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;
    use crate::interpose::{Interposed, SnapshotLoss};
    use crate::memory::Memory;

    fn key() -> Key {
        Key::control("/a").expect("a key")
    }

    #[tokio::test]
    async fn a_read_survives_two_lost_snapshots_and_not_three() {
        for losses in 0..=SNAPSHOTS_MAX {
            let (loss, runs) = (Arc::new(SnapshotLoss::default()), &AtomicU32::new(0));
            let kv = Interposed::new(Memory::new(), loss.clone());
            let read = read_snapshot(&*kv, |reader| {
                if runs.fetch_add(1, Ordering::Relaxed) < losses {
                    loss.at_read(1);
                }
                async move { reader.get(&key()).await }
            });
            let is_lost = matches!(read.await, Err(KvError::SnapshotExpired));
            assert_eq!(is_lost, losses == SNAPSHOTS_MAX);
            assert_eq!(runs.load(Ordering::Relaxed), SNAPSHOTS_MAX.min(losses + 1));
        }
    }

    #[tokio::test]
    async fn another_error_is_not_retried() {
        let (kv, runs) = (Memory::new(), &AtomicU32::new(0));
        let read = read_snapshot(&*kv, |reader| async move {
            runs.fetch_add(1, Ordering::Relaxed);
            reader.get(&key()).await?;
            Err::<(), _>(KvError::Unavailable("of another call".to_owned()))
        });
        assert!(matches!(read.await, Err(KvError::Unavailable(_))));
        assert_eq!(runs.load(Ordering::Relaxed), 1);
    }
}
