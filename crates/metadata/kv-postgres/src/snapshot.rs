//! Snapshots: read-only transactions at REPEATABLE READ, each on a connection of its own, which they keep until they
//! are dropped or their life is over. There are only so many connections for them, apart from those of commits.

use std::sync::{Arc, Weak};
use std::time::Duration;

use deadpool_postgres::{Object, Pool};
use kv::{Direction, Key, KeyRange, KvError, Page, Reader, Versioned};
use parking_lot::Mutex;
use runtime::Clock;
use tokio::task::JoinHandle;
use tokio_postgres::Error;
use types::Revision;

use super::connect::{self, Lease, Limits};
use super::errors;
use super::reads;

/// The connection, until the snapshot is over.
type Slot = Mutex<Option<Arc<Lease>>>;

/// All open snapshots.
#[derive(Default)]
pub(super) struct Snapshots(Mutex<Vec<Weak<Slot>>>);

impl Snapshots {
    /// Takes one.
    pub(super) async fn open(
        &self,
        pool: &Pool,
        clock: &Arc<dyn Clock>,
        limits: Limits,
        life: Duration,
    ) -> Result<Snapshot, KvError> {
        let (lease, revision) = connect::repeatedly(pool, &**clock, limits, |lease| async move {
            // Nobody else gets it: its transaction stays open.
            lease.keep();
            // The server ends it when this process has gone without a word.
            let begin = format!(
                "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; \
                 SET LOCAL idle_in_transaction_session_timeout = {}",
                i32::try_from(life.as_millis()).unwrap_or(i32::MAX).max(1)
            );
            lease.batch_execute(&begin).await?;
            let revision = reads::revision(&lease).await?;
            Ok((lease, revision))
        })
        .await?;
        let slot: Arc<Slot> = Arc::new(Mutex::new(Some(lease)));
        let mut open = self.0.lock();
        open.retain(|other| other.strong_count() > 0);
        open.push(Arc::downgrade(&slot));
        let timer = tokio::spawn({
            let (clock, slot) = (clock.clone(), Arc::downgrade(&slot));
            async move {
                clock.sleep(life).await;
                if let Some(slot) = slot.upgrade() {
                    drop(slot.lock().take());
                }
            }
        });
        let end = clock.monotonic() + life;
        Ok(Snapshot { slot, revision, clock: clock.clone(), end, timer })
    }

    /// Ends all.
    pub(super) fn clear(&self) {
        for slot in self.0.lock().drain(..).filter_map(|slot| slot.upgrade()) {
            drop(slot.lock().take());
        }
    }
}

/// See [`Reader`].
pub(super) struct Snapshot {
    slot: Arc<Slot>,
    revision: Revision,
    clock: Arc<dyn Clock>,
    /// On the monotonic clock.
    end: Duration,
    timer: JoinHandle<()>,
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.timer.abort();
    }
}

impl Snapshot {
    async fn read<T>(
        &self,
        work: impl AsyncFnOnce(&Object) -> Result<T, Error> + Send,
    ) -> Result<T, KvError> {
        let lease = self.slot.lock().clone().ok_or(KvError::SnapshotExpired)?;
        let left = self.end.saturating_sub(self.clock.monotonic());
        let answer = tokio::select! {
            answer = work(&lease) => answer,
            () = self.clock.sleep(left) => return Err(KvError::SnapshotExpired),
        };
        answer.map_err(|error| {
            // Its transaction cannot be taken up again on another connection.
            drop(self.slot.lock().take());
            match errors::remedy(&error) {
                // A new snapshot would only wait as long again.
                errors::Remedy::Repeat if !errors::is_timeout(&error) => KvError::SnapshotExpired,
                _ => errors::error(&error),
            }
        })
    }
}

#[async_trait::async_trait]
impl Reader for Snapshot {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.read(async |client| reads::get(client, key).await).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.read(async |client| reads::multi_get(client, keys).await).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let (rows, more) =
            self.read(async |client| reads::scan(client, range, limit, direction).await).await?;
        reads::page(&rows, more)
    }
}
