//! Decides which drives must be swept after a start, and makes them count as lost until then.
//!
//! Each start records a random id in the metadata, and an orderly stop writes that id and the number of shards to each drive.
//! If the next start finds both on a drive, it is as the machine left it. Writes that missed the drive meanwhile have
//! filed their own repair tasks. The stop needs no metadata, which may have lost its majority by then.
//!
//! Any other drive is *unverified*. That includes every drive after a crash, because an image that was taken while the
//! server ran looks the same.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use kv::{Batch, Kv, KvError};
use net::{DriveState, LocalTransport};
use object_records::Record as _;
use object_records::upkeep::CleanStop;
use objects::Engine;
use placement::{Drive, DriveRole, Layout};
use shards::Store;
use tokio::task::JoinSet;
use types::{NodeId, RefillId};

use crate::cluster::{Cluster, Maker};
use crate::detached::on_thread;
use crate::node::Sweeps;

/// How long a start waits for the count of a drive's shards, and for the write of its mark.
const DRIVE_PATIENCE: Duration = Duration::from_secs(5);
/// How long it waits for the statuses of all drives.
const SETTLE_PATIENCE: Duration = Duration::from_secs(1);
/// The pause between attempts to record the next stop.
const RECORD_PAUSE: Duration = Duration::from_millis(250);

/// What the metadata says of this machine's last run.
#[derive(Clone, Copy)]
enum LastStop {
    /// The id that its orderly stop has left on the drives.
    Recorded(u64),
    /// It has recorded none, as before its first start.
    NeverRan,
    /// The record is unreadable, or the cluster's format has none.
    Unknown,
}

/// What a drive shows at a start.
enum DriveProof {
    /// It is as the last stop left it.
    Current,
    /// It is absent or new, has been marked as unverified, or its last stop has left a sweep undone.
    NeedsSweep,
    /// It has been marked, because the count of its shards takes long.
    Late(LateCount),
}

/// A drive whose mark can go without a sweep, if its count turns out to match.
struct LateCount {
    store: Arc<Store>,
    stop: u64,
    refill: RefillId,
}

impl LateCount {
    /// Waits for the count, and removes the mark if it matches.
    async fn finish(self) {
        if proof_of_stop(&self.store, self.stop).await.is_some()
            && let Err(error) = self.store.refilled(self.refill).await
        {
            tracing::warn!(%error, "a drive that is current counts as lost until a sweep");
        }
    }
}

/// See the module.
pub struct RestartCheck {
    engine: Engine,
    kv: Arc<dyn Kv>,
    carrier: Arc<LocalTransport>,
    maker: Maker,
    /// `None` with `dev`, whose drives are all local.
    node: Option<NodeId>,
    sweeps: Sweeps,
    /// Set once the metadata has this id.
    stop: OnceLock<u64>,
}

impl RestartCheck {
    /// For the drives that this process has opened.
    pub fn new(cluster: &Cluster, engine: Engine, sweeps: Sweeps) -> Self {
        Self {
            engine,
            kv: cluster.kv.clone(),
            carrier: cluster.carrier.clone(),
            maker: cluster.maker.clone(),
            node: cluster.node,
            sweeps,
            stop: OnceLock::new(),
        }
    }

    /// Marks the drives that are not as an orderly stop left them, and asks for a sweep. Call it before the drives serve
    /// peers or appear in health, and keep the result while they do.
    #[runtime::boxed]
    pub async fn check(self: Arc<Self>) -> JoinSet<()> {
        if !self.has_drives() {
            return JoinSet::new();
        }
        let late_counts = self.examine_drives().await;
        let mut tasks = late_counts.into_iter().map(LateCount::finish).collect();
        self.prepare_stop(&mut tasks).await;
        tasks
    }

    async fn examine_drives(&self) -> Vec<LateCount> {
        let last = self.last_stop().await;
        let proofs = self.stores().into_iter().map(|store| async move {
            match store {
                Some(store) => examine(&self.maker, store, last).await,
                None => DriveProof::NeedsSweep,
            }
        });
        let proofs = join_all(proofs).await;
        let is_recorded = matches!(last, LastStop::Recorded(_));
        if is_recorded && proofs.iter().all(|proof| matches!(proof, DriveProof::Current)) {
            tracing::info!("the drives are as they were left: this start needs no sweep");
            return Vec::new();
        }
        // At a first start the sweep is routine, and its mention would only alarm.
        if !matches!(last, LastStop::NeverRan) {
            tracing::info!(
                "the drives may have changed since the last orderly stop: a background sweep looks for missing shards"
            );
        }
        self.sweeps.ask_after_start();
        // It only lets an earlier sweep count, so the start waits neither for a slow peer nor for success.
        self.maker.within(SETTLE_PATIENCE, self.engine.look_for_settled_refills()).await;
        let late = proofs.into_iter().filter_map(|proof| match proof {
            DriveProof::Late(count) => Some(count),
            DriveProof::Current | DriveProof::NeedsSweep => None,
        });
        late.collect()
    }

    /// Records the id of the next stop, which voids the marks of the last one. Until then an image from the last stop would
    /// pass for a current drive, so the drives take no shard.
    async fn prepare_stop(self: Arc<Self>, tasks: &mut JoinSet<()>) {
        let Err(error) = self.record_stop().await else { return };
        tracing::warn!(%error, "this machine's drives take no shards until the metadata has recorded its start");
        self.carrier.refuse_shards();
        tasks.spawn(async move {
            while self.record_stop().await.is_err() {
                self.maker.runtime().clock.sleep(RECORD_PAUSE).await;
            }
            self.carrier.accept_shards();
            tracing::info!("the metadata has recorded this start, and the drives take shards");
        });
    }

    /// Makes the drives take the mark when they close, except those that are in doubt.
    pub fn mark_stop(&self) {
        let Some(&stop) = self.stop.get() else { return };
        let stop = if self.sweeps.is_pending() { owing_a_sweep(stop) } else { stop };
        for store in self.carrier.drives().into_iter().filter_map(|id| self.carrier.store_of(id)) {
            let status = store.status();
            if matches!(status.state, DriveState::Up | DriveState::Full) && status.refill.is_none()
            {
                store.mark_stop(stop);
            }
        }
    }

    /// A machine without drives cannot have lost a shard.
    fn has_drives(&self) -> bool {
        let drives = self.engine.layout().drives;
        self.node.is_none_or(|own| drives.iter().any(|drive| drive.node == own))
    }

    fn key(&self) -> Result<kv::Key, KvError> {
        CleanStop::key(self.node.unwrap_or(NodeId::new(0)))
    }

    async fn last_stop(&self) -> LastStop {
        let Ok(key) = self.key() else { return LastStop::Unknown };
        match self.kv.get(&key).await {
            Ok(Some(found)) => CleanStop::decode(&found.value)
                .map_or(LastStop::Unknown, |last| LastStop::Recorded(last.stop)),
            Ok(None) if matches!(tenancy::formats::is_format_3(&*self.kv).await, Ok(true)) => {
                LastStop::NeverRan
            }
            Ok(None) | Err(_) => LastStop::Unknown,
        }
    }

    /// The store of each drive that may have shards here; `None` for one that is absent.
    fn stores(&self) -> Vec<Option<Arc<Store>>> {
        let layout = self.engine.layout();
        let drives = layout.drives.iter().filter(|drive| self.has_shards_here(&layout, drive));
        drives.map(|drive| self.carrier.store_of(drive.id)).collect()
    }

    fn has_shards_here(&self, layout: &Layout, drive: &Drive) -> bool {
        let may_have_shards = match drive.state {
            DriveRole::Active | DriveRole::Draining | DriveRole::Disabled => true,
            // Its former shards may have yet to move.
            DriveRole::Metadata => layout.dedicated.contains(&drive.id),
            DriveRole::Out => false,
        };
        may_have_shards && self.node.is_none_or(|node| node == drive.node)
    }

    async fn record_stop(&self) -> Result<(), KvError> {
        if !tenancy::formats::is_format_3(&*self.kv).await? {
            return Ok(());
        }
        let stop = self.maker.runtime().entropy.nonzero_u64();
        let mut batch = Batch::default();
        batch.put(self.key()?, CleanStop { v: 1, stop }.encode());
        // Repair writes shards while the metadata is short of room, so this must not be refused then.
        batch.frees_room();
        if kv::commit_known(&*self.kv, self.engine.next_batch_id(), batch).await?.is_some() {
            self.stop.get_or_init(|| stop);
        }
        Ok(())
    }
}

/// The id on the drives after an orderly `stop` that owes a sweep. Release 0.4 takes it for another stop's, and sweeps too.
fn owing_a_sweep(stop: u64) -> u64 {
    !stop
}

/// `None` unless the drive is as `stop` left it. Waits for the count of its shards.
async fn proof_of_stop(store: &Store, stop: u64) -> Option<DriveProof> {
    if store.is_as_stopped(stop).await {
        return Some(DriveProof::Current);
    }
    store.is_as_stopped(owing_a_sweep(stop)).await.then_some(DriveProof::NeedsSweep)
}

/// Marks the drive as unverified unless it proves in time that it is current.
async fn examine(maker: &Maker, store: Arc<Store>, last: LastStop) -> DriveProof {
    let mut late_stop = None;
    match last {
        LastStop::Recorded(stop) => {
            match maker.within(DRIVE_PATIENCE, proof_of_stop(&store, stop)).await {
                Some(Some(proof)) => return proof,
                Some(None) => {}
                // A matching count must not remove a mark that the drive had before.
                None => late_stop = store.status().refill.is_none().then_some(stop),
            }
        }
        LastStop::NeverRan => {
            let is_counted = maker.within(DRIVE_PATIENCE, store.counted()).await.is_some();
            if is_counted && store.status().shards == 0 {
                return DriveProof::NeedsSweep;
            }
        }
        LastStop::Unknown => {}
    }
    let marking = on_thread("drive-mark", {
        let maker = maker.clone();
        let store = store.clone();
        move || maker.mark_unverified(&store)
    });
    // The store shows the mark before it writes it, so a disk that hangs need not hold up the start.
    let refill = maker.within(DRIVE_PATIENCE, marking).await.and_then(Result::ok).flatten();
    match (late_stop, refill) {
        (Some(stop), Some(refill)) => DriveProof::Late(LateCount { store, stop, refill }),
        _ => DriveProof::NeedsSweep,
    }
}

#[cfg(test)]
mod tests {
    use runtime::disk::RealDisk;
    use types::DriveId;

    use super::*;
    use crate::cluster::is_unverified;

    #[tokio::test]
    async fn a_drive_without_the_mark_of_the_last_stop_stays_unverified_across_restarts() {
        let root = soak::scratch();
        let path = root.path().join("drive");
        let process = || Maker::for_tests(Arc::new(RealDisk), &root.path().join("meta"));
        // Starts, and stops with the given mark. Returns the refill mark that the drive had meanwhile.
        let run = async |maker: Maker, last: LastStop, stop: Option<u64>| {
            let store = maker.open(&path).expect("opens");
            examine(&maker, store.clone(), last).await;
            let refill = store.status().refill;
            stop.inspect(|stop| store.mark_stop(*stop));
            store.close().await;
            refill
        };
        let first = process();
        first.make(&path, DriveId::new(1), NodeId::new(1)).expect("made");
        assert_eq!(run(first, LastStop::Recorded(1), None).await, None, "it is new");
        assert_eq!(run(process(), LastStop::NeverRan, Some(2)).await, None);
        assert_eq!(run(process(), LastStop::Recorded(2), Some(owing_a_sweep(5))).await, None);
        assert_eq!(run(process(), LastStop::Recorded(5), None).await, None);

        let after_crash = run(process(), LastStop::Recorded(3), Some(4)).await;
        assert!(after_crash.is_some_and(is_unverified));
        assert_eq!(run(process(), LastStop::Recorded(4), None).await, after_crash);
        let again = run(process(), LastStop::Unknown, None).await;
        assert!(again.is_some_and(is_unverified));
        assert_ne!(again, after_crash, "an earlier sweep must not remove it");
    }
}
