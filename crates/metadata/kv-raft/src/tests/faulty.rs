//! A transport that loses, delays, duplicates and reorders what replicas say to each other, and cuts them apart.

use std::collections::BTreeSet;

use runtime::{Entropy, SimEntropy};

use super::super::transport::{Ask, Chunks, SnapshotMeta, Told, Unreached};
use super::super::types::Vote;
use super::*;

/// How likely what happens to a message, in thousandths.
#[derive(Clone, Copy, Default)]
pub(super) struct Rates {
    pub(super) lost: u64,
    pub(super) reply_lost: u64,
    pub(super) twice: u64,
    pub(super) late: u64,
}

/// See the module.
pub(super) struct Faulty {
    inner: Arc<dyn Transport>,
    dice: SimEntropy,
    rates: Mutex<Rates>,
    /// Drives that do not hear each other, both ways.
    cut: Mutex<BTreeSet<(DriveId, DriveId)>>,
    /// Drives that are asked in vain and ask in vain: nobody ever hears that nobody answers.
    silent: Mutex<BTreeSet<DriveId>>,
    clock: Arc<dyn runtime::Clock>,
}

impl Faulty {
    pub(super) fn new(inner: Arc<dyn Transport>, seed: u64) -> Arc<Self> {
        Arc::new(Self {
            inner,
            dice: SimEntropy::new(seed),
            rates: Mutex::default(),
            cut: Mutex::default(),
            silent: Mutex::default(),
            clock: Runtime::real().clock,
        })
    }

    /// Paths with faults, and their faults.
    pub(super) fn paths(seed: u64) -> (Paths, Arc<Self>) {
        let local = Arc::new(LocalTransport::default());
        let faults = Self::new(local.clone(), seed);
        (Paths { local, transport: faults.clone(), lines: None }, faults)
    }

    pub(super) fn set(&self, rates: Rates) {
        *self.rates.lock() = rates;
    }

    /// Cuts one drive off from all others of `drives`.
    pub(super) fn isolate(&self, drive: DriveId, drives: impl Iterator<Item = DriveId>) {
        let mut cut = self.cut.lock();
        for other in drives.filter(|other| *other != drive) {
            cut.insert((drive, other));
            cut.insert((other, drive));
        }
    }

    pub(super) fn heal(&self) {
        self.cut.lock().clear();
        self.silent.lock().clear();
        *self.rates.lock() = Rates::default();
    }

    /// From here on nothing comes of what this drive asks or is asked.
    pub(super) fn silence(&self, drive: DriveId) {
        self.silent.lock().insert(drive);
    }

    fn is_silent(&self, from: Option<ReplicaId>, to: ReplicaId) -> bool {
        let silent = self.silent.lock();
        silent.contains(&to.drive) || from.is_some_and(|from| silent.contains(&from.drive))
    }

    fn happens(&self, thousandths: u64) -> bool {
        thousandths > 0 && self.dice.nonzero_u64() % 1000 < thousandths
    }

    fn is_cut(&self, from: Option<ReplicaId>, to: ReplicaId) -> bool {
        from.is_some_and(|from| self.cut.lock().contains(&(from.drive, to.drive)))
    }

    async fn wait(&self) {
        let millis = self.dice.nonzero_u64() % 30;
        self.clock.sleep(Duration::from_millis(millis)).await;
    }
}

fn lost() -> Unreached {
    Unreached("the test lost it".to_owned())
}

#[async_trait::async_trait]
impl Transport for Faulty {
    async fn ask(
        &self,
        from: Option<ReplicaId>,
        to: (ReplicaId, &ReplicaNode),
        ask: Ask,
    ) -> Result<Told, Unreached> {
        if self.is_silent(from, to.0) {
            return std::future::pending().await;
        }
        let rates = *self.rates.lock();
        if self.is_cut(from, to.0) || self.happens(rates.lost) {
            self.wait().await;
            return Err(lost());
        }
        if self.happens(rates.late) {
            self.wait().await;
        }
        if self.happens(rates.twice) {
            // The second one comes whenever it does.
            let (inner, clock) = (self.inner.clone(), self.clock.clone());
            let (id, node, ask) = (to.0, to.1.clone(), ask.clone());
            let millis = self.dice.nonzero_u64() % 50;
            tokio::spawn(async move {
                clock.sleep(Duration::from_millis(millis)).await;
                let _ = inner.ask(from, (id, &node), ask).await;
            });
        }
        let told = self.inner.ask(from, to, ask).await;
        if self.is_cut(from, to.0) || self.happens(rates.reply_lost) {
            return Err(lost());
        }
        told
    }

    async fn send_snapshot(
        &self,
        from: ReplicaId,
        to: (ReplicaId, &ReplicaNode),
        head: (Vote, SnapshotMeta),
        chunks: Chunks,
    ) -> Result<Vote, Unreached> {
        if self.is_cut(Some(from), to.0) {
            return Err(lost());
        }
        self.inner.send_snapshot(from, to, head, chunks).await
    }
}
