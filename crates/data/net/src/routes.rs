//! The way to every drive of a cluster: those of this process directly, the others through their nodes.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use shards::{
    Compacted, DriveStatus, Frame, FramePool, FrameRun, Presence, ScrubBudget, ScrubSlice,
    ShardError, ShardHeader, ShardId,
};
use types::{DriveId, NodeId, RefillId};

use crate::{ShardTransport, ShardWriter};

/// Sends each call to the node that has the drive.
pub struct Routes {
    here: Arc<dyn ShardTransport>,
    table: RwLock<Arc<RouteTable>>,
}

/// Which node has which drive, and how each node is reached.
#[derive(Clone, Default)]
pub struct RouteTable {
    /// Drives of other nodes. What is not among them is looked for in this process.
    pub drives: HashMap<DriveId, NodeId>,
    /// The other nodes. Drives of one that is missing here are away.
    pub nodes: HashMap<NodeId, Arc<dyn ShardTransport>>,
}

impl Routes {
    /// Routes to the drives of this process alone.
    pub fn new(here: Arc<dyn ShardTransport>) -> Self {
        Self { here, table: RwLock::default() }
    }

    /// What holds now.
    pub fn table(&self) -> Arc<RouteTable> {
        self.table.read().clone()
    }

    /// What holds from now on. Shards that are being written stay on their way.
    pub fn replace(&self, table: RouteTable) {
        *self.table.write() = Arc::new(table);
    }

    fn to(&self, drive: DriveId) -> Result<Arc<dyn ShardTransport>, ShardError> {
        let table = self.table.read();
        match table.drives.get(&drive) {
            None => Ok(self.here.clone()),
            Some(node) => table.nodes.get(node).cloned().ok_or(ShardError::Away(drive)),
        }
    }
}

#[async_trait::async_trait]
impl ShardTransport for Routes {
    fn is_local(&self, drive: DriveId) -> bool {
        !self.table.read().drives.contains_key(&drive)
    }

    fn watches_reads(&self, drive: DriveId) -> bool {
        self.to(drive).is_ok_and(|carrier| carrier.watches_reads(drive))
    }

    async fn create(
        &self,
        drive: DriveId,
        header: ShardHeader,
    ) -> Result<Box<dyn ShardWriter>, ShardError> {
        self.to(drive)?.create(drive, header).await
    }

    async fn read(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
    ) -> Result<Vec<Frame>, ShardError> {
        self.to(drive)?.read(drive, id, first, count).await
    }

    async fn read_pooled(
        &self,
        drive: DriveId,
        id: ShardId,
        first: u64,
        count: u32,
        pool: &FramePool,
    ) -> Result<FrameRun, ShardError> {
        self.to(drive)?.read_pooled(drive, id, first, count, pool).await
    }

    async fn header(&self, drive: DriveId, id: ShardId) -> Result<ShardHeader, ShardError> {
        self.to(drive)?.header(drive, id).await
    }

    async fn delete(&self, drive: DriveId, id: ShardId) -> Result<bool, ShardError> {
        self.to(drive)?.delete(drive, id).await
    }

    async fn list(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<ShardHeader>, ShardError> {
        self.to(drive)?.list(drive, after, limit).await
    }

    async fn presence(
        &self,
        drive: DriveId,
        ids: Vec<ShardId>,
    ) -> Result<Vec<Presence>, ShardError> {
        self.to(drive)?.presence(drive, ids).await
    }

    async fn listed(&self, drive: DriveId, ids: Vec<ShardId>) -> Result<Vec<Presence>, ShardError> {
        self.to(drive)?.listed(drive, ids).await
    }

    async fn scrub(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        budget: ScrubBudget,
    ) -> Result<ScrubSlice, ShardError> {
        self.to(drive)?.scrub(drive, after, budget).await
    }

    async fn compact(&self, drive: DriveId, budget_bytes: u64) -> Result<Compacted, ShardError> {
        self.to(drive)?.compact(drive, budget_bytes).await
    }

    async fn status(&self, drive: DriveId) -> DriveStatus {
        match self.to(drive) {
            Ok(carrier) => carrier.status(drive).await,
            Err(_) => DriveStatus::AWAY,
        }
    }

    async fn look_now(&self, drive: DriveId) -> DriveStatus {
        match self.to(drive) {
            Ok(carrier) => carrier.look_now(drive).await,
            Err(_) => DriveStatus::AWAY,
        }
    }

    async fn refilled(&self, drive: DriveId, refill: RefillId) -> Result<(), ShardError> {
        self.to(drive)?.refilled(drive, refill).await
    }
}
