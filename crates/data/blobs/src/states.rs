//! The states of the drives and the round trips to them, probed in the background.
//!
//! A write goes by the last answers, and survives a wrong one: it replaces a drive that fails. Only after a quiet spell or a failure
//! does it wait for new answers, briefly, and only for drives that usually answer at once. An idle process probes nothing.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use net::{DriveState, ShardTransport};
use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::Notify;
use types::DriveId;

use crate::topology::Topology;

/// A round trip from which a line counts as slow.
pub(crate) const SLOW_ROUND_TRIP: Duration = Duration::from_millis(10);
/// A write starts new probes when the last ones are this old.
const FRESH: Duration = Duration::from_secs(1);
/// From this age on it also waits for the prompt drives.
const STALE: Duration = Duration::from_secs(2);
/// How long it waits for them.
const PROMPT_MAX: Duration = Duration::from_millis(250);
/// A read starts new probes when the last ones are this old.
const ROUND_TRIPS_FRESH: Duration = Duration::from_secs(5);
/// A probe that has not ended by now is lost. The carrier's own deadline is shorter.
const PROBE_MAX: Duration = Duration::from_secs(10);

/// See the module. All times are on the monotonic clock.
pub(crate) struct DriveStates {
    carrier: Arc<dyn ShardTransport>,
    clock: Arc<dyn Clock>,
    table: Mutex<Table>,
    answered: Notify,
}

/// The drives that take new shards.
#[derive(Clone)]
pub(crate) struct Known {
    /// Whose drives these are.
    pub(crate) topology: Arc<Topology>,
    pub(crate) up: Arc<HashSet<DriveId>>,
    pub(crate) full: usize,
}

#[derive(Default)]
struct Table {
    answers: HashMap<DriveId, Answer>,
    /// When each probe under way began. A drive has one at a time.
    probes: HashMap<DriveId, Duration>,
    /// Until when writes wait for some of those probes.
    awaited: HashMap<DriveId, Duration>,
    /// The last probes that a write started.
    round: Option<Round>,
    /// When reads start probes again.
    measured_until: Duration,
    /// `None` after a change of `answers`.
    known: Option<Known>,
}

struct Round {
    at: Duration,
    topology: Arc<Topology>,
}

#[derive(Clone, Copy)]
struct Answer {
    state: DriveState,
    took: Duration,
    /// Falls at once and rises slowly, because a probe may queue behind shards. `None` until the drive was reached.
    round_trip: Option<Duration>,
}

impl DriveStates {
    pub(crate) fn new(carrier: Arc<dyn ShardTransport>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { carrier, clock, table: Mutex::default(), answered: Notify::new() })
    }

    /// The states for a write.
    pub(crate) async fn recent(self: &Arc<Self>, topology: Arc<Topology>) -> Known {
        let due = self.table.lock().begin_round(&topology, self.clock.monotonic());
        self.probe(due);
        self.wait(|table| table.awaited.values().max().copied()).await;
        self.table.lock().known(topology)
    }

    /// The states once the probes under way have ended: for a write that the recent ones would refuse.
    pub(crate) async fn confirmed(&self, topology: Arc<Topology>) -> Known {
        let now = self.clock.monotonic();
        self.wait(|table| {
            let earlier = table.probes.values().filter(|began| **began <= now);
            earlier.max().map(|began| *began + PROBE_MAX)
        })
        .await;
        self.table.lock().known(topology)
    }

    /// Makes the next write probe all drives.
    pub(crate) fn forget(&self) {
        self.table.lock().round = None;
    }

    /// Starts probes for [`Self::round_trip`], unless the last ones are recent.
    pub(crate) fn measure(self: &Arc<Self>, topology: &Topology) {
        let now = self.clock.monotonic();
        let mut table = self.table.lock();
        if now >= table.measured_until {
            let due = table.begin_probes(topology, now);
            drop(table);
            self.probe(due);
        }
    }

    /// Zero while it is unknown.
    pub(crate) fn round_trip(&self, drive: DriveId) -> Duration {
        let table = self.table.lock();
        table.answers.get(&drive).and_then(|answer| answer.round_trip).unwrap_or_default()
    }

    /// The drives of this process answer within the call, and tasks wait for the others.
    fn probe(self: &Arc<Self>, drives: Vec<DriveId>) {
        for drive in drives {
            let states = self.clone();
            let mut probe = Box::pin(async move {
                let began = states.clock.monotonic();
                let state = states.carrier.status(drive).await.state;
                let took = states.clock.monotonic().saturating_sub(began);
                states.table.lock().record(drive, state, took);
                states.answered.notify_waiters();
            });
            if probe.as_mut().now_or_never().is_none() {
                tokio::spawn(probe);
            }
        }
    }

    /// Waits until the table has no deadline in the future.
    async fn wait(&self, deadline: impl Fn(&Table) -> Option<Duration>) {
        loop {
            // Before the look at the table, so that no answer is missed.
            let answered = self.answered.notified();
            let Some(deadline) = deadline(&self.table.lock()) else { return };
            let left = deadline.saturating_sub(self.clock.monotonic());
            if left.is_zero() || runtime::timeout(&*self.clock, left, answered).await.is_none() {
                return;
            }
        }
    }
}

impl Table {
    /// The drives that a write must probe now.
    fn begin_round(&mut self, topology: &Arc<Topology>, now: Duration) -> Vec<DriveId> {
        let round = self.round.as_ref().filter(|round| Arc::ptr_eq(&round.topology, topology));
        let age = round.map_or(Duration::MAX, |round| now.saturating_sub(round.at));
        if age < FRESH {
            return Vec::new();
        }
        self.round = Some(Round { at: now, topology: topology.clone() });
        let due = self.begin_probes(topology, now);
        for (drive, began) in &self.probes {
            let patience = match self.answers.get(drive) {
                None => PROBE_MAX,
                Some(answer) if age >= STALE && answer.is_prompt() => PROMPT_MAX,
                Some(_) => continue,
            };
            self.awaited.insert(*drive, *began + patience);
        }
        due
    }

    fn begin_probes(&mut self, topology: &Topology, now: Duration) -> Vec<DriveId> {
        self.measured_until = now + ROUND_TRIPS_FRESH;
        self.probes.retain(|_, began| now < *began + PROBE_MAX);
        let drives = topology.layout.active().map(|drive| drive.id);
        let due: Vec<DriveId> = drives.filter(|drive| !self.probes.contains_key(drive)).collect();
        self.probes.extend(due.iter().map(|drive| (*drive, now)));
        due
    }

    fn record(&mut self, drive: DriveId, state: DriveState, took: Duration) {
        self.probes.remove(&drive);
        self.awaited.remove(&drive);
        let last = self.answers.get(&drive).copied();
        let round_trip = match last.and_then(|last| last.round_trip) {
            // This may be a deadline.
            before if state == DriveState::Away => before,
            Some(before) if before < took => Some(before + (took - before) / 4),
            _ => Some(took),
        };
        self.answers.insert(drive, Answer { state, took, round_trip });
        if last.is_none_or(|last| last.state != state) {
            self.known = None;
        }
    }

    fn known(&mut self, topology: Arc<Topology>) -> Known {
        self.known.take_if(|known| !Arc::ptr_eq(&known.topology, &topology));
        let answers = &self.answers;
        let known = self.known.get_or_insert_with(|| {
            let in_state = |state| {
                let drives = topology.layout.active().map(|drive| drive.id);
                drives.filter(move |drive| answers.get(drive).is_some_and(|it| it.state == state))
            };
            Known {
                up: Arc::new(in_state(DriveState::Up).collect()),
                full: in_state(DriveState::Full).count(),
                topology: topology.clone(),
            }
        });
        known.clone()
    }
}

impl Answer {
    /// Whether the next answer is worth a wait. A drive that was not up gets longer: if it is back, the blob is wider.
    fn is_prompt(&self) -> bool {
        self.took < if self.state == DriveState::Up { SLOW_ROUND_TRIP } else { PROMPT_MAX }
    }
}
