//! Reads that go round a replica which cannot be read, or whose disk hangs: what it holds the others have too.
//!
//! A replica is stopped only when another one can read just what it cannot, and a majority goes on without it: a record
//! that no replica can read says something of the record. One that only takes long is left alone.

use std::sync::{Arc, Weak};
use std::time::Duration;

use ::types::Revision;
use futures::future::{Either, select};
use kv::{Direction, Key, KeyRange, KvError, Page, ReadFloor, Reader, Step, Versioned};
use kv_fjall::reader::Shown;
use kv_fjall::reads::{Extent, disk_hangs, is_disk_hang};

use super::ids::ReplicaId;
use super::machine::{MachineHandle, NotRead};
use super::replica::Replica;
use super::shared::Shared;

/// A read that takes this long is sent to a second replica as well.
pub(super) const LATE: Duration = Duration::from_millis(250);
/// The same for a range, which may be slow on every replica.
const RANGE_LATE: Duration = Duration::from_secs(1);

fn floor_of(view: &dyn Shown) -> ReadFloor {
    ReadFloor::at(view.revision())
}

impl Shared {
    /// See [`kv::Kv::get`].
    pub(super) async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let replica = self.fresh().await?;
        if let Some(found) = replica.machine.cached(|view| view.cached(key)) {
            return Ok(found);
        }
        let key = key.clone();
        self.read(replica, Extent::Keys, move |view| view.get(&key)).await
    }

    /// See [`kv::Kv::multi_get_from`].
    pub(super) async fn multi_get(
        &self,
        keys: &[Key],
        floor: ReadFloor,
    ) -> Result<(Vec<Option<Versioned>>, ReadFloor), KvError> {
        let replica = self.at_floor(floor).await?;
        let cached = |view: &dyn Shown| Some((view.all_cached(keys)?, floor_of(view)));
        if let Some(found) = replica.machine.cached(cached) {
            return Ok(found);
        }
        let keys: Arc<[Key]> = keys.into();
        let read = move |view: &dyn Shown| {
            let found: Result<Vec<_>, KvError> = keys.iter().map(|key| view.get(key)).collect();
            Ok((found?, floor_of(view)))
        };
        self.read(replica, Extent::Keys, read).await
    }

    /// A replica that has reached `floor`, or else one that is up to date.
    async fn at_floor(&self, floor: ReadFloor) -> Result<Arc<Replica>, KvError> {
        let Some(revision) = floor.revision() else { return self.fresh().await };
        // The notice of a commit that another request has just made is usually on its way, and arrives before a new round ends.
        tokio::select! {
            biased;
            Some(replica) = self.showing(revision) => Ok(replica),
            fresh = self.fresh() => fresh,
        }
    }

    /// The best replica to read, as soon as it has this revision.
    async fn showing(&self, revision: Revision) -> Option<Arc<Replica>> {
        let leader = self.leader.borrow().as_ref().map(|leader| leader.id);
        let replica = self.readable(leader, None).filter(|_| !self.is_closed())?;
        loop {
            let next = replica.applied().map_or(0, |index| index + 1);
            if replica.machine.revision().ok()? >= revision {
                return Some(replica);
            }
            replica.machine.applied_at_least(next).await.ok()?;
        }
    }

    /// See [`kv::Kv::scan_from`].
    pub(super) async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
        floor: ReadFloor,
    ) -> Result<(Page, ReadFloor), KvError> {
        let replica = self.at_floor(floor).await?;
        let range = range.clone();
        let read =
            move |view: &dyn Shown| Ok((view.scan(&range, limit, direction)?, floor_of(view)));
        self.read(replica, Extent::Range, read).await
    }

    /// Reads at `first`, which is up to date, and also at another replica when `first` fails or is late.
    async fn read<T: Send + 'static>(
        &self,
        first: Arc<Replica>,
        extent: Extent,
        read: impl Fn(&dyn Shown) -> Result<T, KvError> + Clone + Send + 'static,
    ) -> Result<T, KvError> {
        let mut reading = std::pin::pin!(first.machine.read(extent, read.clone()));
        let delay = if extent == Extent::Keys { LATE } else { RANGE_LATE };
        let reading = match self.within(delay, &mut reading).await {
            Some(Ok(found)) => return Ok(found),
            Some(failed) => Either::Left(std::future::ready(failed)),
            None => Either::Right(reading),
        };
        // Boxed, so that this rare path does not enlarge the future of every read.
        let second = Box::pin(self.read_elsewhere(first.id, extent, read));
        let found = self.within(extent.timeout(), self.hedge(&first, reading, second));
        found.await.ok_or_else(disk_hangs)?
    }

    /// The same, at another replica than this one; `None` when there is none that can.
    async fn read_elsewhere<T: Send + 'static>(
        &self,
        than: ReplicaId,
        extent: Extent,
        read: impl FnOnce(&dyn Shown) -> Result<T, KvError> + Send + 'static,
    ) -> Option<T> {
        self.another(than)?;
        let second = self.fresh_but(Some(than)).await.ok()?;
        second.machine.read(extent, read).await.ok()
    }

    /// The first success of a read of `replica`, which is late or has failed, and of the same read elsewhere.
    async fn hedge<T>(
        &self,
        replica: &Replica,
        first: impl Future<Output = Result<T, NotRead>> + Unpin,
        second: impl Future<Output = Option<T>> + Unpin,
    ) -> Result<T, KvError> {
        let (failed, second) = match select(first, second).await {
            Either::Left((Ok(found), _)) | Either::Right((Some(found), _)) => return Ok(found),
            Either::Right((None, first)) => return Ok(first.await?),
            Either::Left((Err(failed), second)) => (failed, second),
        };
        let Some(found) = second.await else { return Err(failed.into()) };
        if let NotRead::Failed(error) = failed
            && !is_disk_hang(&error)
        {
            self.give_up(replica, &error);
        }
        Ok(found)
    }

    /// Calls the machine of a replica that is fresh enough for `floor`, and that of another one if the first stops just then.
    pub(super) async fn at_fresh<T>(
        &self,
        floor: ReadFloor,
        call: impl Fn(ReplicaId, &MachineHandle) -> Result<T, KvError>,
    ) -> Result<T, KvError> {
        let first = self.at_floor(floor).await?;
        let result = call(first.id, &first.machine);
        if result.is_ok() || self.another(first.id).is_none() {
            return result;
        }
        let second = Box::pin(self.fresh_but(Some(first.id))).await?;
        call(second.id, &second.machine)
    }

    /// A snapshot of one replica. It expires when that replica stops or stalls, and the next one is of another replica.
    pub(super) async fn snapshot(
        self: &Arc<Self>,
        life: Duration,
        floor: ReadFloor,
    ) -> Result<Box<dyn Reader>, KvError> {
        let open = |replica, machine: &MachineHandle| {
            let inner = machine.snapshot(life)?;
            Ok(Box::new(Minding { inner, replica, shared: Arc::downgrade(self) })
                as Box<dyn Reader>)
        };
        self.at_fresh(floor, open).await
    }

    /// Resolves once this replica is stalled and a retry could use another one.
    async fn stalls(&self, id: ReplicaId) {
        loop {
            self.setup.runtime.clock.sleep(LATE).await;
            let is_stalled = self.replica(id).is_some_and(|replica| replica.is_stalled());
            if is_stalled && (self.setup.options.peers.is_some() || self.another(id).is_some()) {
                return;
            }
        }
    }

    /// The best replica to read besides this one. It needs no leader, because the failure of one starts an election.
    fn another(&self, than: ReplicaId) -> Option<Arc<Replica>> {
        let leader = self.leader.borrow().as_ref().map(|leader| leader.id);
        self.readable(leader, Some(than))
    }

    /// Stops a replica that cannot read what another one can, if that leaves a majority.
    pub(super) fn give_up(&self, replica: &Replica, error: &KvError) {
        tracing::error!(%error, replica = %replica.id, "a metadata replica cannot read what others can");
        if self.goes_on_without(replica.id, None) {
            replica.machine.give_up(error);
        }
    }

    /// A replica failed to read something; `again` reads the same.
    async fn mistrust(
        &self,
        id: ReplicaId,
        error: &KvError,
        again: impl FnOnce(&dyn Shown) -> Result<(), KvError> + Send + 'static,
    ) {
        let (Some(replica), Some(other)) = (self.replica(id), self.another(id)) else { return };
        let read =
            self.within(self.setup.options.deadline, other.machine.read(Extent::Range, again));
        if matches!(read.await, Some(Ok(()))) {
            self.give_up(&replica, error);
        }
    }
}

/// A snapshot that tells of a replica which cannot be read.
struct Minding {
    inner: Box<dyn Reader>,
    replica: ReplicaId,
    shared: Weak<Shared>,
}

impl Minding {
    async fn mind<T>(
        &self,
        read: impl Future<Output = Result<T, KvError>>,
        again: impl FnOnce(&dyn Shown) -> Result<(), KvError> + Send + 'static,
    ) -> Result<T, KvError> {
        let Some(shared) = self.shared.upgrade() else { return read.await };
        let found = tokio::select! {
            biased;
            found = read => found,
            () = shared.stalls(self.replica) => return Err(KvError::SnapshotExpired),
        };
        if let Err(error @ (KvError::Corrupt(_) | KvError::Unavailable(_))) = &found
            && !is_disk_hang(error)
        {
            shared.mistrust(self.replica, error, again).await;
            if shared.replica(self.replica).is_none_or(|replica| replica.machine.is_over()) {
                return Err(KvError::SnapshotExpired);
            }
        }
        found
    }
}

#[async_trait::async_trait]
impl Reader for Minding {
    fn revision(&self) -> Revision {
        self.inner.revision()
    }

    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        let again = key.clone();
        self.mind(self.inner.get(key), move |view| view.get(&again).map(drop)).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        let again = keys.to_vec();
        let again =
            move |view: &dyn Shown| again.iter().try_for_each(|key| view.get(key).map(drop));
        self.mind(self.inner.multi_get(keys), again).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        let again = range.clone();
        let again = move |view: &dyn Shown| view.scan(&again, limit, direction).map(drop);
        self.mind(self.inner.scan(range, limit, direction), again).await
    }

    async fn visit(
        &self,
        range: &KeyRange,
        visitor: &mut (dyn for<'a> FnMut(&'a [u8], &'a [u8], Revision) -> Step + Send),
    ) -> Result<(), KvError> {
        let again = range.clone();
        let again = move |view: &dyn Shown| {
            let mut cursor = view.cursor(&again);
            while let Some(entry) = cursor.next() {
                entry?;
            }
            Ok(())
        };
        self.mind(self.inner.visit(range, visitor), again).await
    }
}
