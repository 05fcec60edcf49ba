//! A transport in front of another one, for tests that watch, delay or falsify calls.

use std::sync::Arc;

use shards::{
    Compacted, DriveStatus, Frame, Presence, ScrubBudget, ScrubSlice, ShardError, ShardHeader,
    ShardId,
};
use types::{DriveId, RefillId};

use crate::{ShardTransport, ShardWriter};

/// The kinds of call to a [`ShardTransport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the call of the same name")]
pub enum Call {
    Create,
    Read,
    Header,
    Delete,
    List,
    Presence,
    Scrub,
    Compact,
    Status,
    LookNow,
    Refilled,
}

/// Sees the calls to a transport. By default every call passes unchanged.
#[async_trait::async_trait]
pub trait Interposer: Send + Sync + 'static {
    /// Runs before a call reaches the inner transport, and may delay it.
    async fn before(&self, _call: Call, _drive: DriveId) {}

    /// Runs when the inner transport has answered a call.
    fn after(&self, _call: Call, _drive: DriveId) {}

    /// Sees, and may change, what a scrub found.
    fn scrubbed(&self, _drive: DriveId, _slice: &mut ScrubSlice) {}
}

/// A transport with an interposer in front of it.
pub struct Interposed {
    inner: Arc<dyn ShardTransport>,
    by: Arc<dyn Interposer>,
}

impl Interposed {
    /// Puts `by` in front of `inner`.
    pub fn new(inner: Arc<dyn ShardTransport>, by: Arc<dyn Interposer>) -> Arc<Self> {
        Arc::new(Self { inner, by })
    }

    async fn pass<T>(&self, call: Call, drive: DriveId, inner: impl Future<Output = T>) -> T {
        self.by.before(call, drive).await;
        let answer = inner.await;
        self.by.after(call, drive);
        answer
    }
}

type Answer<T> = Result<T, ShardError>;

#[async_trait::async_trait]
impl ShardTransport for Interposed {
    fn is_local(&self, drive: DriveId) -> bool {
        self.inner.is_local(drive)
    }

    async fn create(&self, drive: DriveId, header: ShardHeader) -> Answer<Box<dyn ShardWriter>> {
        self.pass(Call::Create, drive, self.inner.create(drive, header)).await
    }

    async fn read(&self, drive: DriveId, id: ShardId, at: u64, count: u32) -> Answer<Vec<Frame>> {
        self.pass(Call::Read, drive, self.inner.read(drive, id, at, count)).await
    }

    async fn header(&self, drive: DriveId, id: ShardId) -> Answer<ShardHeader> {
        self.pass(Call::Header, drive, self.inner.header(drive, id)).await
    }

    async fn delete(&self, drive: DriveId, id: ShardId) -> Answer<bool> {
        self.pass(Call::Delete, drive, self.inner.delete(drive, id)).await
    }

    async fn list(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: usize,
    ) -> Answer<Vec<ShardHeader>> {
        self.pass(Call::List, drive, self.inner.list(drive, after, limit)).await
    }

    async fn presence(&self, drive: DriveId, ids: Vec<ShardId>) -> Answer<Vec<Presence>> {
        self.pass(Call::Presence, drive, self.inner.presence(drive, ids)).await
    }

    async fn listed(&self, drive: DriveId, ids: Vec<ShardId>) -> Answer<Vec<Presence>> {
        self.pass(Call::Presence, drive, self.inner.listed(drive, ids)).await
    }

    async fn scrub(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        budget: ScrubBudget,
    ) -> Answer<ScrubSlice> {
        let mut slice =
            self.pass(Call::Scrub, drive, self.inner.scrub(drive, after, budget)).await?;
        self.by.scrubbed(drive, &mut slice);
        Ok(slice)
    }

    async fn compact(&self, drive: DriveId, budget_bytes: u64) -> Answer<Compacted> {
        self.pass(Call::Compact, drive, self.inner.compact(drive, budget_bytes)).await
    }

    async fn status(&self, drive: DriveId) -> DriveStatus {
        self.pass(Call::Status, drive, self.inner.status(drive)).await
    }

    async fn look_now(&self, drive: DriveId) -> DriveStatus {
        self.pass(Call::LookNow, drive, self.inner.look_now(drive)).await
    }

    async fn refilled(&self, drive: DriveId, refill: RefillId) -> Answer<()> {
        self.pass(Call::Refilled, drive, self.inner.refilled(drive, refill)).await
    }
}
