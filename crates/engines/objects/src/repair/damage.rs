//! What reads found damaged, on its way to becoming repair tasks; and the census of tasks.
//!
//! A read notes a blob here; a worker files the tasks, a few at a time, each blob once in a while. It drops the notes
//! about a drive that has returned. A drive calls a shard with wrong bytes whole, so only these notes keep a verdict from
//! doing the same: they go first, and a read that has failed files them itself. Not here: how tasks are filed and what becomes of them (`repair`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use blobs::{Damage, DamageKind, OnDamage, ReadBase, Relocate};
use futures::FutureExt as _;
use keys::frames::FrameCipher;
use net::{DriveState, ShardId};
use object_records::blob::{self, Blob};
use object_records::counter::{self, Counter};
use object_records::repair::{Fault, Missed, Reason};
use object_records::{BlobLocation, Home, Kind, Record as _, repair};
use parking_lot::Mutex;
use runtime::{Progress, Worker};
use types::{BlobId, CopyId, DriveId};

use crate::engine::Engine;
use crate::error::{Failure, ReadError};
use crate::metadata::scan;
use crate::model::OutputStream;
use crate::repair::Finding;
use crate::settings::classes::Freshness;

/// Blobs that may wait here; what is over is found again by the next read or by scrubbing.
const WAITING_MAX: usize = 10_000;
/// Tasks filed in one step.
const FILED_PER_STEP: usize = 16;
/// How long a blob is not filed again.
const QUIET: Duration = Duration::from_secs(600);
const INTERVAL: Duration = Duration::from_secs(1);
/// A failed read waits this long for its task.
const FILING_PATIENCE: Duration = Duration::from_secs(2);

/// Blobs whose damage is not filed yet.
#[derive(Default)]
pub(crate) struct DamageQueue {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    waiting: BTreeMap<BlobId, Found>,
    /// When a blob was last filed, by the monotonic clock.
    filed: HashMap<BlobId, Duration>,
    /// The copies in which reads have met wrong bytes, whether or not they are filed.
    corrupt: BTreeSet<(BlobId, u8, CopyId)>,
}

struct Found {
    home: Home,
    copies: BTreeMap<(u8, CopyId), (Fault, DriveId)>,
}

impl Found {
    fn is_corrupt(&self) -> bool {
        self.copies.values().any(|(fault, _)| *fault == Fault::Corrupt)
    }

    fn finding(&self, blob: BlobId) -> Finding {
        let copies = self.copies.iter();
        let copies = copies.map(|(&(index, copy), &(fault, _))| Missed { index, copy, fault });
        Finding { home: self.home, blob, reason: Reason::Read, copies: copies.collect() }
    }
}

/// What a read's damage is to a repair.
pub(crate) fn missed(damage: Damage) -> Missed {
    let fault = match damage.kind {
        DamageKind::Missing => Fault::Missing,
        DamageKind::Corrupt | DamageKind::Failed => Fault::Corrupt,
        DamageKind::Away => Fault::Away,
    };
    Missed { index: damage.copy.index, copy: damage.copy.copy, fault }
}

impl DamageQueue {
    fn note(&self, home: Home, id: BlobId, damage: Damage, now: Duration) {
        let mut state = self.state.lock();
        let Missed { index, copy, fault } = missed(damage);
        if state.corrupt.len() >= WAITING_MAX {
            state.corrupt.pop_first();
        }
        let is_news = fault == Fault::Corrupt && state.corrupt.insert((id, index, copy));
        let quiet = !is_news && state.filed.get(&id).is_some_and(|&at| now < at + QUIET);
        let room = state.waiting.len() < if is_news { 2 * WAITING_MAX } else { WAITING_MAX };
        if !quiet && (room || state.waiting.contains_key(&id)) {
            let fresh = || Found { home, copies: BTreeMap::new() };
            let found = state.waiting.entry(id).or_insert_with(fresh);
            let (worst, _) =
                found.copies.entry((index, copy)).or_insert((fault, damage.copy.drive));
            *worst = fault.min(*worst);
        }
    }

    fn len(&self) -> usize {
        self.state.lock().waiting.len()
    }

    /// Whether a read of this process has met wrong bytes in `shard`.
    pub(crate) fn has_met_corrupt(&self, shard: ShardId) -> bool {
        self.state.lock().corrupt.contains(&(shard.blob, shard.index, shard.copy))
    }

    fn has_corrupt_waiting(&self) -> bool {
        self.state.lock().waiting.values().any(Found::is_corrupt)
    }

    /// Drops the notes that only say that a drive was away, if it answers again. The sweep after its return finds what it
    /// lacks. Filing them would report a whole cluster as degraded for up to ten minutes.
    fn drop_returned(&self, states: &HashMap<DriveId, DriveState>) {
        let answers = |drive| matches!(states.get(&drive), Some(DriveState::Up | DriveState::Full));
        self.state.lock().waiting.retain(|_, found| {
            found.copies.retain(|_, (fault, drive)| *fault != Fault::Away || !answers(*drive));
            !found.copies.is_empty()
        });
    }

    /// This blob has been repaired: what is found from now on is news.
    pub(crate) fn repaired(&self, id: BlobId) {
        let mut state = self.state.lock();
        state.filed.remove(&id);
        state.corrupt.retain(|(blob, ..)| *blob != id);
    }

    fn take(&self, now: Duration) -> Vec<(BlobId, Found)> {
        let mut state = self.state.lock();
        let corrupt = state.waiting.iter().filter(|(_, found)| found.is_corrupt());
        let others = state.waiting.iter().filter(|(_, found)| !found.is_corrupt());
        let ids = Vec::from_iter(corrupt.chain(others).take(FILED_PER_STEP).map(|(id, _)| *id));
        if state.filed.len() >= WAITING_MAX {
            state.filed.retain(|_, &mut at| now < at + QUIET);
            // Forgetting costs no more than filing a blob twice.
            if state.filed.len() >= WAITING_MAX {
                state.filed.clear();
            }
        }
        state.filed.extend(ids.iter().map(|&id| (id, now)));
        ids.into_iter().filter_map(|id| Some((id, state.waiting.remove(&id)?))).collect()
    }

    fn give_back(&self, id: BlobId, found: Found) {
        let mut state = self.state.lock();
        state.filed.remove(&id);
        state.waiting.insert(id, found);
    }
}

impl Engine {
    /// Begins to read `range` of a blob, or of its plaintext if there is a `cipher`: the first bytes have been read and verified when this returns.
    pub(crate) async fn open_blob(
        &self,
        home: Home,
        blob: &BlobLocation,
        cipher: Option<FrameCipher>,
        range: Range<u64>,
    ) -> Result<OutputStream, Failure> {
        let (on_damage, relocate) = self.callbacks(home);
        let blobs = &self.inner.blobs;
        let opened = blobs.open_sealed(blob.to_stored(), cipher, range, on_damage, Some(relocate));
        opened.await.map_err(|error| self.first_read_failure(error))
    }

    /// Files the wrong bytes that a failed read has met. Its client may delete the version next, on any machine.
    #[runtime::boxed]
    pub(crate) async fn file_after_failed_read(&self) {
        if !self.inner.damage.has_corrupt_waiting() {
            return;
        }
        // In a task of its own, because the notes that it has taken would end with a client that leaves.
        let engine = self.clone();
        let filing = tokio::spawn(async move { engine.file_noted_damage().await });
        // The worker repeats what has failed.
        runtime::timeout(&*self.inner.runtime.clock, FILING_PATIENCE, filing).await;
    }

    /// Files some of the notes, and returns their number.
    async fn file_noted_damage(&self) -> Result<usize, Failure> {
        let damage = &self.inner.damage;
        if damage.len() > 0 {
            damage.drop_returned(&self.drive_states().await);
        }
        let taken = damage.take(self.inner.runtime.clock.monotonic());
        let findings: Vec<Finding> = taken.iter().map(|(id, found)| found.finding(*id)).collect();
        match self.file_repair(&findings).await {
            Ok(_) => Ok(taken.len()),
            // What does not decode will not do so next time either.
            Err(failure @ Failure::Damaged(_)) => Err(failure),
            Err(failure) => {
                taken.into_iter().for_each(|(id, found)| damage.give_back(id, found));
                Err(failure)
            }
        }
    }

    /// The failure of a read that has not given out a byte yet.
    pub(crate) fn first_read_failure(&self, error: ReadError) -> Failure {
        match error {
            // Its shards may lie on a machine that has not started since the restore.
            ReadError::Corrupt if self.is_adopting() => ReadError::Unavailable.into(),
            error => error.into(),
        }
    }

    /// As [`Self::open_blob`], beginning with the first poll; `base` pays for it.
    pub(crate) fn read_blob(
        &self,
        home: Home,
        blob: &BlobLocation,
        cipher: Option<FrameCipher>,
        range: Range<u64>,
        base: Arc<ReadBase>,
    ) -> OutputStream {
        let (on_damage, relocate) = self.callbacks(home);
        self.inner.blobs.read(blob.to_stored(), cipher, range, on_damage, Some(relocate), base)
    }

    /// What a read of a blob calls when it meets damage, or does not find a copy where it should be.
    pub(crate) fn callbacks(&self, home: Home) -> (OnDamage, Relocate) {
        let (engine, first) = (self.clone(), AtomicBool::new(true));
        let on_damage: OnDamage = Arc::new(move |id, damage| {
            if first.swap(false, Ordering::Relaxed) {
                engine.inner.figures.degraded_reads.fetch_add(1, Ordering::Relaxed);
            }
            // The documented target `objects::repair` selects repairs, not the reads that find damage.
            tracing::debug!(target: "objects::damage", blob = %id, ?damage, "a shard could not be read");
            let now = engine.inner.runtime.clock.monotonic();
            engine.inner.damage.note(home, id, damage, now);
        });
        let engine = self.clone();
        let relocate: Relocate = Arc::new(move |id| {
            let engine = engine.clone();
            async move {
                let is_adopting = engine.is_adopting();
                let found = engine.inner.kv.get(&blob::key(home, id)).await.ok()??;
                let mut location = Blob::decode(&found.value).ok()?.location;
                if is_adopting {
                    location.copies =
                        [engine.find_copies(&location).await, location.copies].concat();
                    location.copies.sort_by_key(|copy| copy.index);
                    location.copies.dedup_by_key(|copy| copy.index);
                }
                Some(location.shard_copies())
            }
            .boxed()
        });
        (on_damage, relocate)
    }
}

/// Files repair tasks for what reads have found.
pub(crate) struct Filer {
    engine: Engine,
    /// Blobs that a requested round has yet to file, without a rest between its steps.
    requested: usize,
}

impl Filer {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, requested: 0 }
    }
}

#[async_trait::async_trait]
impl Worker for Filer {
    fn name(&self) -> &'static str {
        "repair-filer"
    }

    fn about(&self) -> &'static str {
        "Files repair tasks for damage that reads have met."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let damage = &self.engine.inner.damage;
        let filed = self.engine.file_noted_damage().await.map_err(|it| it.to_string())?;
        self.requested = self.requested.saturating_sub(filed).min(damage.len());
        let has_more = self.requested > 0 || damage.has_corrupt_waiting();
        Ok(if has_more { Progress::More } else { Progress::Idle(INTERVAL) })
    }

    fn round_asked(&mut self) {
        self.requested = self.engine.inner.damage.len();
    }
}

/// Counts the objects and the repair tasks that wait, in the whole store.
pub(crate) struct Census {
    engine: Engine,
    /// Latest start of the next census, on the monotonic clock.
    due: Duration,
    /// The same while tasks wait in a cluster: other machines finish them unnoticed.
    due_soon: Duration,
    /// Duration of the last census.
    took: Duration,
    /// Wakes of repair before the last census. A drive that returns, or a new layout, causes one on every machine.
    wakes: u64,
}

const CENSUS_INTERVAL: Duration = Duration::from_secs(15);
const CENSUS_SOON: Duration = Duration::from_secs(2);
/// The census rests this many times as long as it took.
const CENSUS_REST: u32 = 50;
/// But no longer than this: repair learns from it of tasks that other machines have filed.
const CENSUS_REST_MAX: Duration = Duration::from_secs(600);

impl Census {
    pub(crate) fn new(engine: Engine) -> Self {
        let zero = Duration::ZERO;
        Self { engine, due: zero, due_soon: zero, took: zero, wakes: 0 }
    }
}

#[async_trait::async_trait]
impl Worker for Census {
    fn name(&self) -> &'static str {
        "repair-census"
    }

    fn about(&self) -> &'static str {
        "Counts objects and waiting repair tasks."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let clock = &self.engine.inner.runtime.clock;
        let began = clock.monotonic();
        let upkeep = &self.engine.inner.upkeep;
        let wakes = upkeep.wakes.load(Ordering::Acquire);
        let has_tasks = upkeep.margins.smallest().flatten().is_some();
        let is_soon = has_tasks && began >= self.due_soon && self.engine.is_upkeep_shared();
        if wakes == self.wakes && began < self.due && !is_soon {
            return Ok(Progress::Idle(INTERVAL));
        }
        self.engine.take_census().await.map_err(|e| e.to_string())?;
        let now = clock.monotonic();
        let took = now.saturating_sub(began);
        // One slow census may have waited for an election; two show a large store.
        let rest = (took.min(self.took) * CENSUS_REST).min(CENSUS_REST_MAX);
        (self.due, self.due_soon) = (now + rest.max(CENSUS_INTERVAL), now + rest.max(CENSUS_SOON));
        (self.took, self.wakes) = (took, wakes);
        Ok(Progress::Idle(INTERVAL))
    }

    fn round_asked(&mut self) {
        self.due = Duration::ZERO;
    }
}

impl Engine {
    /// Counts objects and waiting repair tasks, for the figures.
    pub(crate) async fn take_census(&self) -> Result<(), kv::KvError> {
        let margins = &self.inner.upkeep.margins;
        let _alone = margins.census.lock().await;
        margins.begin();
        let repairs = &self.inner.upkeep.repairs;
        repairs.begin();
        let counted = count(self.inner.kv.as_ref()).await?;
        repairs.replace(counted.tokens);
        // Nobody else may look at them for long, and the figures tell what they bear.
        self.class_table(Freshness::Newest).await?;
        let figures = &self.inner.figures;
        figures.under_replicated.store(counted.repairs, Ordering::Relaxed);
        margins.counted(counted.smallest_margin);
        for (figure, sum) in figures.counters.iter().zip(counted.counters) {
            figure.store(sum, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// What a census found.
#[derive(Default)]
struct Counted {
    repairs: u64,
    /// Of these tasks.
    smallest_margin: Option<u8>,
    /// Each [`Counter`], summed over all buckets.
    counters: [u64; Counter::ALL.len()],
    /// Tokens that have repair tasks.
    tokens: BTreeSet<u32>,
}

/// One tour over counters and repair tasks.
async fn count(kv: &dyn kv::Kv) -> Result<Counted, kv::KvError> {
    let mut counted = Counted::default();
    let mut visit = |kind, key: &[u8], value: &[u8], _| {
        if kind == Kind::Repair {
            counted.repairs += 1;
            // A key that cannot be read says the worst.
            let margin = repair::parse_key(key).map_or(0, |(margin, _)| margin);
            let smallest = counted.smallest_margin.map_or(margin, |known| known.min(margin));
            counted.smallest_margin = Some(smallest);
            counted.tokens.extend(scan::place_of(key).map(|(token, _)| token));
        } else if let Some((_, which)) = counter::parse_key(key) {
            let value = kv::decode_counter(value).unwrap_or(0);
            counted.counters[which as usize] += u64::try_from(value).unwrap_or(0);
        }
        ControlFlow::Continue(())
    };
    scan::visit(kv, &[Kind::Counter, Kind::Repair], &mut visit).await?;
    Ok(counted)
}
