//! What the lanes, readers and tasks of one process share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kv::engine::remote::{AWAY_BACKOFF, GoneBack};
use kv::{KvError, Slices};
use parking_lot::Mutex;
use runtime::Runtime;
use tokio::sync::watch;
use types::Revision;

use crate::MongoOptions;
use crate::rounds::Rounds;
use crate::rows::{Head, head_id};
use crate::setup::SetupFindings;
use crate::shards::{Places, complaint};
use crate::wire::{Fault, Found, Wire};

/// One lane for each shard, numbered by its first slice, and a last one for work on several shards.
pub(crate) const LANES: usize = Slices::COUNT + 1;
const CACHE_BYTES: usize = 16 << 20;

/// Heads by their slices.
pub(crate) type Heads = BTreeMap<usize, Head>;

/// Shared records and sessions, as they are in one epoch.
#[derive(Default)]
pub(crate) struct Cache {
    epoch: u64,
    rows: Found,
    bytes: usize,
}

impl Cache {
    pub(crate) fn has(&self, id: &str) -> bool {
        self.rows.contains_key(id)
    }

    /// What it has of `ids` in this epoch, and the other ids.
    pub(crate) fn look(&self, epoch: u64, ids: &[String]) -> (Found, Vec<String>) {
        let (known, missing): (Vec<_>, _) =
            ids.iter().cloned().partition(|id| epoch == self.epoch && self.has(id));
        (known.into_iter().map(|id| (id.clone(), self.rows[&id].clone())).collect(), missing)
    }

    pub(crate) fn keep(&mut self, epoch: u64, ids: &[String], found: &Found) {
        if epoch != self.epoch || self.bytes > CACHE_BYTES {
            *self = Self { epoch, ..Self::default() };
        }
        for (id, row) in ids.iter().filter_map(|id| found.get_key_value(id)) {
            let value = row.as_ref().and_then(|row| row.value.as_ref());
            self.bytes += 128 + 2 * id.len() + value.map_or(0, |value| value.len());
            self.rows.insert(id.clone(), row.clone());
        }
    }
}

pub(crate) struct Shared {
    pub(crate) wire: Wire,
    pub(crate) runtime: Runtime,
    pub(crate) options: MongoOptions,
    pub(crate) places: watch::Sender<Places>,
    pub(crate) cache: Mutex<Cache>,
    pub(crate) rounds: [Rounds; LANES],
    /// Keeps the lanes of this process from aborting each other.
    pub(crate) locks: [Arc<tokio::sync::Mutex<()>>; Slices::COUNT],
    /// The highest committed head of each slice that this process has seen.
    seen: Mutex<[Revision; Slices::COUNT]>,
    /// The highest of them at the last call of [`kv::Kv::settled`].
    pub(crate) lagged: AtomicU64,
    pub(crate) findings: Mutex<SetupFindings>,
    /// Set by who has waited long for a head.
    pub(crate) is_blocked: AtomicBool,
    pub(crate) is_filling: AtomicBool,
    pub(crate) gone_back: GoneBack,
    pub(crate) closed: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(wire: Wire, runtime: Runtime, options: MongoOptions) -> Self {
        Self {
            wire,
            runtime,
            options,
            places: watch::Sender::default(),
            cache: Mutex::default(),
            rounds: Default::default(),
            locks: Default::default(),
            seen: Mutex::default(),
            lagged: AtomicU64::new(0),
            findings: Mutex::default(),
            is_blocked: AtomicBool::new(false),
            is_filling: AtomicBool::new(false),
            gone_back: GoneBack::default(),
            closed: watch::Sender::new(false),
        }
    }

    /// Whether it takes calls.
    pub(crate) fn check(&self) -> Result<(), KvError> {
        if *self.closed.borrow() {
            return Err(kv::engine::closed());
        }
        if self.is_filling.load(Ordering::Relaxed) {
            let why =
                "the store is being filled from another one, and takes calls when that is done";
            return Err(KvError::Unavailable(why.to_owned()));
        }
        self.gone_back.check()
    }

    pub(crate) fn lane(&self, slices: Slices) -> usize {
        let lanes = self.places.borrow().lanes;
        let first = lanes[slices.lowest()];
        if slices.iter().all(|slice| lanes[slice] == first) { first } else { LANES - 1 }
    }

    /// The slices whose shards answer.
    pub(crate) fn present(&self) -> Slices {
        Slices::ALL.without(self.places.borrow().away)
    }

    /// Waits out an election. A shard that has been away for longer is not waited for, so its requests take no room.
    pub(crate) async fn await_present(&self, slices: Slices) -> Result<(), KvError> {
        self.check()?;
        let clock = &*self.runtime.clock;
        if self.places.borrow().away.meets(slices) {
            let mut places = self.places.subscribe();
            let left = (places.borrow().away_since + self.options.deadline)
                .saturating_sub(clock.monotonic());
            runtime::timeout(
                clock,
                left,
                runtime::until(&mut places, |places| !places.away.meets(slices)),
            )
            .await;
        }
        let places = self.places.borrow();
        if !places.away.meets(slices) {
            return Ok(());
        }
        Err(KvError::Unavailable(
            Vec::from_iter(places.shards.iter().filter_map(complaint)).join("; "),
        ))
    }

    /// Repeats `work` on these slices until it succeeds or the deadline has passed.
    pub(crate) async fn repeatedly<T, F>(
        &self,
        slices: Slices,
        work: impl Fn() -> F,
    ) -> Result<T, KvError>
    where
        F: Future<Output = Result<T, Fault>>,
    {
        self.persist(|| async {
            self.await_present(slices).await?;
            Ok(self.in_time(work()).await)
        })
        .await
    }

    /// Repeats `attempt` while its inner result is a fault that may pass.
    pub(crate) async fn persist<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, KvError>
    where
        F: Future<Output = Result<Result<T, Fault>, KvError>>,
    {
        let clock = &*self.runtime.clock;
        let mut backoff = AWAY_BACKOFF;
        let end = clock.monotonic() + self.options.deadline;
        loop {
            match attempt().await? {
                Err(Fault::Away(_) | Fault::Conflict) if clock.monotonic() < end => {
                    clock.sleep(backoff.next_pause()).await
                }
                done => return Ok(done?),
            }
        }
    }

    /// One attempt leaves time for another.
    ///
    /// This drops the driver's future, against the driver's general advice. In tasks of their own, the calls to one lost
    /// shard would hold all connections to a router, and stop the other slices. The drop is safe here: the driver closes
    /// a connection that awaits a reply, each attempt has its own session, and only a commit, which is never dropped,
    /// gives a transaction any effect.
    pub(crate) async fn in_time<T>(
        &self,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let done = runtime::timeout(&*self.runtime.clock, self.options.deadline / 2, work).await;
        done.unwrap_or_else(|| {
            self.is_blocked.store(true, Ordering::Relaxed);
            Err(Fault::Away("MongoDB did not answer in time".to_owned()))
        })
    }

    pub(crate) fn seen(&self) -> [Revision; Slices::COUNT] {
        *self.seen.lock()
    }

    pub(crate) fn see(&self, heads: &Heads) {
        let mut seen = self.seen.lock();
        heads.iter().for_each(|(slice, head)| seen[*slice] = head.revision.max(seen[*slice]));
    }

    /// The heads of `slices` in `found`. None may be lower than this process had `seen` before it asked.
    pub(crate) fn heads_in(
        &self,
        found: &Found,
        slices: Slices,
        seen: &[Revision],
    ) -> Result<Heads, Fault> {
        let head = |slice: usize| {
            let row = found.get(&head_id(slice)).and_then(Option::as_ref);
            let head = row
                .ok_or_else(|| {
                    Fault::Damaged(format!("MongoDB has lost the head of slice {slice}"))
                })?
                .head()?;
            match seen.get(slice).filter(|seen| **seen > head.revision) {
                Some(seen) => {
                    let what = format!(
                        "slice {slice} in MongoDB was at revision {seen} and then at {}",
                        head.revision
                    );
                    Err(self.gone_back.note(&what).into())
                }
                None => Ok((slice, head)),
            }
        };
        slices.iter().map(head).collect()
    }
}
