//! The tables of a paired site. The service `standby-tables` carries their changes from one site to the other.
//!
//! **The fence.** Each table's record has a mark, and every write guards that record. So from the commit that sets the mark
//! on, a write is either logged or refused (`mode.rs`).
//!
//! **The log.** A write on the primary adds its new items to one log for the cluster, in its own batch (`forward.rs`). So do
//! changes to a table's record and policy. Two commits that touch one record lock one slice, and a change of a table's
//! record locks all. The order of revisions is therefore a serial order on a sliced store too, up to a revision below
//! which no slice commits any more (`sending.rs`). The log is bounded (`trimming.rs`).
//!
//! **The replay.** The standby applies whole commits in that order, many in a batch, with its position in the same batch
//! (`replay.rs`). Its tables have ids, keys, indexes, streams and recovery logs of their own (`definitions.rs`).
//!
//! **A fresh copy** goes into hidden tables, which follow the log meanwhile, and then replace the former ones together
//! (`copy.rs`). A table that the primary deleted, or that has changes which the primary lacks, is set aside (`kept.rs`).
//! A copy brings no stream records, so the primary names the streams that have some (`positions.rs`).
//!
//! No method takes a proof: only the pair's other site and operators reach them.

mod copy;
mod definitions;
mod deleting;
mod forward;
mod kept;
mod mode;
mod positions;
mod replay;
mod sending;
mod session;
mod stored;
mod trimming;

use kv::{Batch, KvError};

use super::{Engine, Inner, TableHandle};

pub use crate::schema::site_log::SiteEntry;
pub use copy::Beginning;
pub use deleting::DeletingTables;
pub(super) use forward::{Cause, forward_gap, forward_removal, forward_table, request_digest};
pub(super) use mode::mark_of_new_table;
pub use positions::LostPositions;
pub use replay::{Delivery, ReplicaStatus};
pub use sending::{CopyPage, LogPage, LoggedCommit};
pub(super) use trimming::LOG_MAX_BYTES;
pub use trimming::LogTrimmer;

/// Adds to a batch that turns a table's recovery log on what the service of backups needs to find that log.
pub type RecoveryMarker = fn(&mut Batch, &TableHandle) -> Result<(), KvError>;

/// The engine's operations for a pair of sites.
#[derive(Clone)]
pub struct SiteTables {
    engine: Engine,
    mark_recovery: RecoveryMarker,
}

impl SiteTables {
    /// Over the tables of `engine`.
    pub fn new(engine: Engine, mark_recovery: RecoveryMarker) -> Self {
        Self { engine, mark_recovery }
    }

    fn inner(&self) -> &Inner {
        &self.engine.inner
    }

    fn kv(&self) -> &dyn kv::Kv {
        &*self.inner().config.kv
    }

    fn runtime(&self) -> &runtime::Runtime {
        &self.inner().config.runtime
    }
}
