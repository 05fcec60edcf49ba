//! A carrier that keeps nothing, counts what reaches it and does as it is told.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use net::{
    Compacted, DriveState, DriveStatus, Frame, Presence, ScrubBudget, ScrubSlice, ShardError,
    ShardHeader, ShardId, ShardTransport, ShardWriter,
};
use tokio::sync::Notify;
use types::{DriveId, RefillId};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Answers,
    /// Takes every call and never answers.
    Silent,
    /// Begins shards and takes no frames.
    Stuck,
    /// Refuses frames for want of room.
    Full,
    /// Makes shards durable and never says so.
    Durable,
}

pub(crate) struct Probe {
    mode: Mode,
    calls: AtomicUsize,
    durable: Arc<Notify>,
    begun: Notify,
    dropped: Notify,
}

/// Tells when a call that is not answered ends.
struct Unanswered<'a>(&'a Notify);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

impl Probe {
    pub(crate) fn new(mode: Mode) -> Self {
        let (calls, durable) = (AtomicUsize::new(0), Arc::default());
        Self { mode, calls, durable, begun: Notify::new(), dropped: Notify::new() }
    }

    /// Calls that have reached it.
    pub(crate) fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }

    /// Returns when a shard was made durable.
    pub(crate) async fn durable(&self) {
        self.durable.notified().await;
    }

    /// Returns when a call has come that is not answered.
    pub(crate) async fn begun(&self) {
        self.begun.notified().await;
    }

    /// Returns when such a call was dropped.
    pub(crate) async fn dropped(&self) {
        self.dropped.notified().await;
    }

    async fn called<T>(&self, answer: T) -> T {
        self.calls.fetch_add(1, Ordering::SeqCst);
        if self.mode == Mode::Silent {
            self.begun.notify_one();
            let _unanswered = Unanswered(&self.dropped);
            std::future::pending::<()>().await;
        }
        answer
    }
}

#[async_trait::async_trait]
impl ShardTransport for Probe {
    async fn create(
        &self,
        drive: DriveId,
        _: ShardHeader,
    ) -> Result<Box<dyn ShardWriter>, ShardError> {
        let (mode, durable) = (self.mode, self.durable.clone());
        self.called(Ok(Box::new(Writer { drive, mode, durable }) as Box<dyn ShardWriter>)).await
    }

    async fn read(&self, _: DriveId, _: ShardId, _: u64, _: u32) -> Result<Vec<Frame>, ShardError> {
        self.called(Ok(Vec::new())).await
    }

    async fn header(&self, _: DriveId, id: ShardId) -> Result<ShardHeader, ShardError> {
        self.called(Err(ShardError::NotFound(id))).await
    }

    async fn delete(&self, _: DriveId, _: ShardId) -> Result<bool, ShardError> {
        self.called(Ok(true)).await
    }

    async fn list(
        &self,
        _: DriveId,
        _: Option<ShardId>,
        _: usize,
    ) -> Result<Vec<ShardHeader>, ShardError> {
        self.called(Ok(Vec::new())).await
    }

    async fn presence(&self, _: DriveId, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        self.called(Ok(vec![Presence::Absent; ids.len()])).await
    }

    async fn scrub(
        &self,
        _: DriveId,
        _: Option<ShardId>,
        _: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError> {
        self.called(Ok(ScrubSlice::default())).await
    }

    async fn compact(&self, _: DriveId, _: u64) -> Result<Compacted, ShardError> {
        self.called(Ok(Compacted::default())).await
    }

    async fn status(&self, _: DriveId) -> DriveStatus {
        let status = DriveStatus {
            state: DriveState::Up,
            capacity_bytes: 1,
            available_bytes: 1,
            file_system: None,
            room_bytes: 1,
            missing_bytes: 0,
            used_bytes: 0,
            shards: 0,
            quarantine_bytes: 0,
            refill: None,
        };
        self.called(status).await
    }

    async fn refilled(&self, _: DriveId, _: RefillId) -> Result<(), ShardError> {
        self.called(Ok(())).await
    }
}

struct Writer {
    drive: DriveId,
    mode: Mode,
    durable: Arc<Notify>,
}

#[async_trait::async_trait]
impl ShardWriter for Writer {
    async fn write(&mut self, _: Vec<Frame>) -> Result<(), ShardError> {
        match self.mode {
            Mode::Stuck => std::future::pending().await,
            Mode::Full => Err(ShardError::Full { drive: self.drive, available: 9 }),
            Mode::Answers | Mode::Silent | Mode::Durable => Ok(()),
        }
    }

    async fn commit(self: Box<Self>) -> Result<(), ShardError> {
        self.durable.notify_one();
        if self.mode == Mode::Durable {
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}
