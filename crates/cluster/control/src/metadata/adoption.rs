//! The search for moved shards after a restore: its worker, and its findings in health.
//!
//! Each machine searches its own drives, and records its progress in `/collection`. Until the search ends, the workers
//! rest that would call a shard lost, rebuild it or delete it. Not here: the choice among copies (`objects`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use host::cluster::{RECOVERY_NOTE, STILL_TO_JOIN, on_thread};
use host::records::read_layout;
use kv::{Batch, Kv, control};
use membership::nodes::Node;
use net::DriveState;
use object_records::hold::{Adoption, Orphans, Switch, switch_key};
use objects::Engine;
use placement::{Drive, DriveRole};
use runtime::disk::Disk;
use runtime::{Gauge, Progress, Runtime, Worker};
use types::{BlobId, DriveId, NodeId};

use super::error::MetadataError;
use crate::handles::Control;
use crate::health::{Findings, HealthCheck};
use crate::words::counted;

/// The workers that trust the places in the records.
const RESTING: [&str; 6] = ["repair-filer", "sweep", "scrub", "repair", "rebalance", "collect"];
/// This worker deletes by rules, tags and locks that may have been changed after the backup. It rests until
/// `meta reconcile`, so that the operator can repeat those changes first.
const EXPIRING: &str = "lifecycle";
const LOOK: Duration = Duration::from_millis(500);
const LOOK_WITHOUT_SEARCH: Duration = Duration::from_secs(5);
/// How long a command waits for machines and drives that may be starting.
const STRAGGLERS: Duration = Duration::from_secs(15);

/// The search for moved shards, as one process sees it.
#[derive(Clone)]
pub struct ShardSearch {
    kv: Arc<dyn Kv>,
    engine: Engine,
    runtime: Runtime,
    disk: Arc<dyn Disk>,
    /// The note that `recover` may have left on this machine.
    note: PathBuf,
}

#[derive(Default)]
struct SearchState {
    keeps_orphans: bool,
    adoption: Option<Adoption>,
    /// Unsearched drives that answer.
    present: Vec<Drive>,
    /// Machines that have not started and unsearched drives that do not answer, in words.
    absent: Vec<String>,
    /// After a recovery: the operator has not said yet that all machines have joined.
    awaits_joining: bool,
    /// Set while this process lacks the newest layout. It would take the shards on a drive that has just joined for lost.
    is_layout_stale: bool,
}

impl ShardSearch {
    /// The search of this server.
    pub fn new(control: &Control) -> Self {
        Self {
            kv: control.kv.clone(),
            engine: control.engine.clone(),
            runtime: control.runtime.clone(),
            disk: control.store.disk.clone(),
            note: control.store.dir.join(RECOVERY_NOTE),
        }
    }

    /// Adds the worker that searches the drives of `node` (`None`: all) to `workers`, and makes those rest that must.
    /// They wait at most `patience` for absent machines and drives.
    pub async fn with_worker(
        &self,
        workers: Vec<Box<dyn Worker>>,
        node: Option<NodeId>,
        patience: Duration,
    ) -> Vec<Box<dyn Worker>> {
        // In doubt they rest until the worker's first step.
        let state = self.state().await.ok();
        self.engine.set_adopting(state.as_ref().is_none_or(|state| state.adoption.is_some()));
        let is_unreconciled = Arc::new(AtomicBool::new(state.is_none_or(|it| it.keeps_orphans)));
        let wrap = |worker: Box<dyn Worker>| -> Box<dyn Worker> {
            let rests: RestCondition = if RESTING.contains(&worker.name()) {
                let engine = self.engine.clone();
                Box::new(move || engine.is_adopting())
            } else if worker.name() == EXPIRING {
                let is_unreconciled = is_unreconciled.clone();
                Box::new(move || is_unreconciled.load(Ordering::Relaxed))
            } else {
                return worker;
            };
            Box::new(RestingWorker { worker, rests })
        };
        let mut workers: Vec<_> = workers.into_iter().map(wrap).collect();
        let waits_until = self.runtime.clock.monotonic() + patience;
        workers.push(Box::new(SearchWorker {
            search: self.clone(),
            node,
            waits_until,
            adopted: 0,
            may_have_note: true,
            is_unreconciled,
        }));
        workers
    }

    /// Waits until the drives that answer are searched.
    pub(super) async fn finished(
        &self,
        progress: &crate::operation::Progress,
    ) -> Result<(), MetadataError> {
        let clock = &self.runtime.clock;
        let until = clock.monotonic() + STRAGGLERS;
        let mut catching_up_until = None;
        let mut said = String::new();
        loop {
            let state = self.state().await?;
            let Some(problem) = state.problem() else {
                // The caller judges blobs next, and the worker may not have seen the end yet.
                let limit = *catching_up_until.get_or_insert(clock.monotonic() + STRAGGLERS);
                if !self.is_behind(&state) || clock.monotonic() >= limit {
                    return Ok(());
                }
                clock.sleep(LOOK).await;
                continue;
            };
            if problem != said {
                progress(&problem);
                said = problem;
            }
            let is_patient = state.keeps_orphans && !state.absent.is_empty();
            if state.present.is_empty() && (!is_patient || clock.monotonic() >= until) {
                return Ok(());
            }
            clock.sleep(LOOK).await;
        }
    }

    /// Whether the search waits for machines that have yet to join a recovered cluster.
    pub(super) async fn awaits_joining(&self) -> Result<bool, MetadataError> {
        Ok(self.state().await?.awaits_joining)
    }

    /// Ends that wait. Drives that come later are searched all the same, but repair does not wait for them.
    pub(super) async fn end_joining(&self) -> Result<(), MetadataError> {
        let Some(adoption) = self.state().await?.adoption else { return Ok(()) };
        if !adoption.awaited.contains(&STILL_TO_JOIN) {
            return Ok(());
        }
        let end = |mut adoption: Adoption| {
            adoption.awaited.remove(&STILL_TO_JOIN);
            Some(adoption)
        };
        Ok(self.update(adoption.id, end).await?)
    }

    /// Why the search has not ended, if it has not.
    pub(super) async fn obstacle(&self) -> Result<Option<String>, MetadataError> {
        const BEHIND: &str = "this machine has not seen the end of the search for shards yet";
        let state = self.state().await?;
        Ok(state.problem().or_else(|| self.is_behind(&state).then(|| BEHIND.to_owned())))
    }

    /// Whether the engine still works as before the end of the search.
    fn is_behind(&self, state: &SearchState) -> bool {
        state.is_layout_stale || self.engine.is_adopting()
    }

    async fn state(&self) -> Result<SearchState, MetadataError> {
        let mut state = SearchState::default();
        let Some(found) = self.kv.get(&switch_key()).await? else { return Ok(state) };
        let switch = control::parse::<Switch>(&found.value);
        state.keeps_orphans = switch.as_ref().is_none_or(|switch| switch.orphans == Orphans::Off);
        let Some(adoption) = switch.and_then(|switch| switch.adoption) else { return Ok(state) };
        state.awaits_joining = state.keeps_orphans && adoption.awaited.contains(&STILL_TO_JOIN);
        for (node, _) in control::read_all::<Node>(&*self.kv, control::NODE).await? {
            if node.state.is_trusted() && adoption.awaited.contains(&node.id) {
                state.absent.push(format!("machine {}", node.id));
            }
        }
        // Read after the search's record: a machine adds its drives before it reports that it has started.
        let layout = read_layout(&*self.kv).await?.map(|(layout, _)| layout);
        state.is_layout_stale =
            layout.as_ref().is_some_and(|it| it.epoch > self.engine.layout().epoch);
        let mut drives = layout.map(|layout| layout.drives).unwrap_or_default();
        drives.retain(|drive| {
            drive.state != DriveRole::Out && !adoption.searched.contains(&drive.id)
        });
        let statuses =
            if drives.is_empty() { Vec::new() } else { self.engine.drive_statuses().await };
        for drive in drives {
            let status = statuses.iter().find(|(known, _)| known.id == drive.id);
            match status.map(|(_, status)| status.state) {
                None | Some(DriveState::Up | DriveState::Full) => state.present.push(drive),
                Some(_) => state.absent.push(format!("drive {}", drive.id)),
            }
        }
        Ok(SearchState { adoption: Some(adoption), ..state })
    }

    /// Changes the search `id`, unless another one has replaced it.
    async fn update(
        &self,
        id: u64,
        change: impl Fn(Adoption) -> Option<Adoption> + Sync,
    ) -> Result<(), kv::KvError> {
        kv::transact(&self.runtime, || async {
            let found = control::read::<Switch>(&*self.kv, &switch_key()).await?;
            let Some((mut switch, revision)) = found else { return Ok(Some(())) };
            let Some(adoption) = switch.adoption.filter(|it| it.id == id) else {
                return Ok(Some(()));
            };
            switch.adoption = change(adoption);
            let mut batch = Batch::default();
            control::put(&mut batch, switch_key(), Some(revision), &switch)?;
            Ok(kv::commit_known(&*self.kv, self.engine.next_batch_id(), batch).await?.map(drop))
        })
        .await
    }
}

impl SearchState {
    fn problem(&self) -> Option<String> {
        match (self.present.len(), self.absent.join(", ")) {
            (0, _) if self.awaits_joining => Some(
                "the recovery is not finished, and repair rests: join the other machines, then run `undercroft recover`"
                    .to_owned(),
            ),
            (0, absent) if absent.is_empty() => None,
            (0, absent) => Some(format!(
                "the search for shards that moved after the backup waits for {absent}: wait if they are starting, \
                 bring them back, or replace or remove what is lost"
            )),
            (drives, _) => Some(format!(
                "the metadata was restored, and {} still being searched for shards that moved after the backup: \
                 counts of lost objects are not final",
                counted(drives, "drive is", "drives are")
            )),
        }
    }
}

#[async_trait::async_trait]
impl HealthCheck for ShardSearch {
    async fn findings(&self) -> Option<Findings> {
        const KEPT: &str = "since the restore, unreferenced shards are not deleted, and no object or item expires: run `undercroft \
                            recover` or `undercroft meta verify`, then `undercroft meta reconcile`";
        let state = self.state().await.ok()?;
        let notes = Vec::from_iter(state.keeps_orphans.then(|| KEPT.to_owned()));
        Some(Findings { problems: Vec::from_iter(state.problem()), notes, ..Findings::default() })
    }
}

struct SearchWorker {
    search: ShardSearch,
    node: Option<NodeId>,
    /// On the monotonic clock.
    waits_until: Duration,
    adopted: u64,
    may_have_note: bool,
    is_unreconciled: Arc<AtomicBool>,
}

impl SearchWorker {
    async fn work(&mut self) -> anyhow::Result<Progress> {
        let (search, node) = (&self.search, self.node);
        let SearchState {
            keeps_orphans,
            adoption,
            present,
            absent,
            awaits_joining,
            is_layout_stale,
        } = search.state().await?;
        self.is_unreconciled.store(keeps_orphans, Ordering::Relaxed);
        if !keeps_orphans && std::mem::take(&mut self.may_have_note) {
            let disk = search.disk.clone();
            let note = search.note.clone();
            // Most machines have none, and a hanging disk must not hold the worker up.
            drop(on_thread("recovery-note", move || disk.remove(&note)));
        }
        let is_patient = keeps_orphans && search.runtime.clock.monotonic() < self.waits_until;
        let may_find_more = awaits_joining || (!absent.is_empty() && is_patient);
        let is_behind = is_layout_stale && search.engine.is_adopting();
        search.engine.set_adopting(!present.is_empty() || may_find_more || is_behind);
        let Some(adoption) = adoption else { return Ok(Progress::Idle(LOOK_WITHOUT_SEARCH)) };
        if !keeps_orphans && present.is_empty() && absent.is_empty() {
            search.update(adoption.id, |_| None).await?;
            return Ok(Progress::More);
        }
        let own = present.iter().filter(|drive| node.is_none_or(|node| drive.node == node));
        let own: Vec<DriveId> = own.map(|drive| drive.id).collect();
        if own.is_empty() && !node.is_some_and(|node| adoption.awaited.contains(&node)) {
            return Ok(Progress::Idle(LOOK));
        }
        let page = |drive: DriveId| {
            let after = adoption
                .cursors
                .get(&drive)
                .map(|&(session, sequence)| BlobId { session, sequence });
            search.engine.adopt_page(drive, after)
        };
        let pages = join_all(own.clone().into_iter().map(page)).await;
        let record = |mut adoption: Adoption| {
            adoption.awaited.retain(|id| Some(*id) != node);
            for (drive, page) in own.iter().zip(&pages) {
                let Ok(page) = page else { continue };
                adoption.cursors.remove(drive);
                adoption
                    .cursors
                    .extend(page.next.map(|blob| (*drive, (blob.session, blob.sequence))));
                adoption.searched.extend(page.next.is_none().then_some(*drive));
            }
            Some(adoption)
        };
        search.update(adoption.id, record).await?;
        for page in pages {
            self.adopted += page?.adopted;
        }
        Ok(Progress::More)
    }
}

#[async_trait::async_trait]
impl Worker for SearchWorker {
    fn name(&self) -> &'static str {
        "adoption"
    }

    fn about(&self) -> &'static str {
        "After a restore, finds the shards that have moved since the backup, and records their places."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.work().await.map_err(|error| format!("{error:#}"))
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.adopted, round: None, unit: "records" }
    }
}

type RestCondition = Box<dyn Fn() -> bool + Send + Sync>;

/// A worker that takes no step while a condition holds.
struct RestingWorker {
    worker: Box<dyn Worker>,
    rests: RestCondition,
}

#[async_trait::async_trait]
impl Worker for RestingWorker {
    fn name(&self) -> &'static str {
        self.worker.name()
    }

    fn about(&self) -> &'static str {
        self.worker.about()
    }

    fn is_local(&self) -> bool {
        self.worker.is_local()
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if (self.rests)() { Ok(Progress::Idle(LOOK)) } else { self.worker.step().await }
    }

    fn round_asked(&mut self) {
        self.worker.round_asked();
    }

    fn gauge(&self) -> Gauge {
        self.worker.gauge()
    }
}
