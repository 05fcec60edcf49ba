//! Snapshots: pinned where they are taken, staged where they arrive.

use std::sync::Arc;

use bytes::Bytes;
use kv::KvError;
use kv::engine::closed;
use kv_fjall::record::damaged;
use runtime::{Clock, off_the_runtime};

use super::super::types::TypeConfig;
use super::record::Applied;
use super::sending::Hold;
use super::store::{MachineStore, MachineView};
use super::stream::{Incoming, Outgoing, Piece};
use super::{Point, Shared};

/// What openraft calls a snapshot's description.
pub(in super::super) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
/// What openraft calls a snapshot.
pub(in super::super) type Snapshot =
    openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// A point, and all records as they were there.
type Seen = (Point, Arc<dyn MachineView>);

impl Point {
    pub(super) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied.log_id, last_membership: self.membership.clone() }
    }
}

/// A snapshot, here or arrived.
pub(in super::super) enum SnapshotData {
    /// A view of the machine that it was taken of.
    Pinned(Pinned),
    /// A store that is filled, durable, and not in use yet.
    Staged(Staged),
}

/// A view at one entry. What it shows is kept on disk as long as it lives.
pub(in super::super) struct Pinned {
    pub(super) view: Arc<dyn MachineView>,
    pub(super) point: Point,
    pub(super) cluster: String,
    /// There is one when it is to be sent.
    pub(super) hold: Option<Hold>,
    pub(super) clock: Arc<dyn Clock>,
}

impl SnapshotData {
    /// To be kept until it has arrived and is in use.
    pub(in super::super) fn hold(&self) -> Option<Hold> {
        match self {
            Self::Pinned(pinned) => pinned.hold.clone(),
            Self::Staged(_) => None,
        }
    }
}

impl Pinned {
    /// Its chunks, from the first on.
    pub(in super::super) fn chunks(&self) -> Chunks {
        let outgoing = Outgoing::new(self.view.clone(), &self.point, &self.cluster);
        Chunks { outgoing, hold: self.hold.clone(), clock: self.clock.clone() }
    }
}

/// The chunks of a snapshot: about 256 KiB each, made one by one.
pub(in super::super) struct Chunks {
    outgoing: Outgoing,
    hold: Option<Hold>,
    clock: Arc<dyn Clock>,
}

impl Chunks {
    /// The next one; `None` behind the last. Reads off the runtime's threads.
    ///
    /// # Errors
    /// When something cannot be read.
    pub(in super::super) fn next(&mut self) -> Result<Option<Bytes>, KvError> {
        if let Some(hold) = &self.hold {
            hold.move_on(self.clock.monotonic());
        }
        off_the_runtime(|| self.outgoing.next())
    }
}

/// A snapshot that is arriving. Dropped, it leaves nothing.
pub(in super::super) struct Receiving {
    store: Arc<dyn MachineStore>,
    incoming: Incoming,
    point: Option<Point>,
    ended: bool,
}

/// A snapshot that has arrived. Dropped, it leaves nothing.
pub(in super::super) struct Staged {
    pub(super) store: Arc<dyn MachineStore>,
    pub(super) point: Point,
}

impl Receiving {
    pub(super) fn new(store: Arc<dyn MachineStore>, cluster: String) -> Self {
        Self { store, incoming: Incoming::new(cluster), point: None, ended: false }
    }

    /// Stores the next chunk, off the runtime's threads; whether it was the last.
    ///
    /// # Errors
    /// When the chunk is refused or cannot be stored: begin again with a new one.
    pub(in super::super) fn chunk(&mut self, chunk: &[u8]) -> Result<bool, KvError> {
        match self.incoming.read(chunk)? {
            Piece::First(point) => self.point = Some(point),
            Piece::Records(changes) if changes.is_empty() => {}
            Piece::Records(changes) => off_the_runtime(|| self.store.write(changes))?,
            Piece::Last => self.ended = true,
        }
        Ok(self.ended)
    }

    /// Makes it durable: from here on installing it is one renamed file.
    ///
    /// # Errors
    /// When the last chunk has not come, or the disk fails.
    pub(in super::super) fn finish(self) -> Result<Staged, KvError> {
        let Self { store, point: Some(point), ended: true, .. } = self else {
            return Err(KvError::Corrupt("a snapshot ended before its last chunk".to_owned()));
        };
        let stored = off_the_runtime(|| store.get(super::record::APPLIED_KEY))?;
        if stored.map(|bytes| Applied::decode(&bytes)).transpose()?.as_ref() != Some(&point.applied)
        {
            return Err(damaged("a snapshot is of another entry than it says"));
        }
        off_the_runtime(|| store.persist(&point.applied))?;
        Ok(Staged { store, point })
    }
}

#[cfg(test)]
impl Staged {
    /// What it is of, as openraft wants to know it.
    pub(in super::super) fn meta(&self) -> SnapshotMeta {
        self.point.meta()
    }
}

/// Takes snapshots: see [`openraft::RaftSnapshotBuilder`].
pub(in super::super) struct Builder(pub(super) Arc<Shared>);

impl Shared {
    /// A snapshot of what is applied now, durable: the log may be purged up to it.
    pub(super) fn take_snapshot(&self) -> Result<Snapshot, KvError> {
        let (point, view) = off_the_runtime(|| self.persist())?;
        Ok(self.snapshot_of(point, view, None))
    }

    /// A snapshot for a follower. It need not be durable here, for the log has all entries up to it and is not purged
    /// on the strength of it; so a follower that cannot be reached costs no sync each time it is tried. The first one
    /// is: openraft takes that when it starts, and then takes what is applied for something to purge a log by that
    /// lacks it.
    pub(super) fn snapshot_to_send(&self) -> Result<Snapshot, KvError> {
        // From before the view is taken: the log is to have all entries behind that.
        let hold = self.sending.begin(0, self.clock.monotonic());
        let (point, view) = match self.view_once_persisted()? {
            Some(found) => found,
            None => off_the_runtime(|| self.persist())?,
        };
        let store = self.state.lock().as_ref().map(|state| state.store.clone());
        // It waits for a batch that is being synced.
        let bytes = store.map_or(0, |store| off_the_runtime(|| store.disk_bytes()));
        hold.begin(bytes, self.clock.monotonic());
        Ok(self.snapshot_of(point, view, Some(hold)))
    }

    /// The applied state, if this machine has persisted since its start. Waits for no persist: the caller also applies entries.
    fn view_once_persisted(&self) -> Result<Option<Seen>, KvError> {
        let was_persisted = self.durable.lock().is_some();
        self.check()?;
        let state = self.state.lock();
        let state = state.as_ref().ok_or_else(closed)?;
        Ok(was_persisted.then(|| (state.point(), state.view())))
    }

    fn snapshot_of(
        &self,
        point: Point,
        view: Arc<dyn MachineView>,
        hold: Option<Hold>,
    ) -> Snapshot {
        let (meta, cluster) = (point.meta(), self.options.cluster.clone());
        let clock = self.clock.clone();
        let pinned = Pinned { view, point, cluster, hold, clock };
        Snapshot { meta, snapshot: SnapshotData::Pinned(pinned) }
    }
}
