//! The parts of a server that a run needs.

use std::sync::Arc;

use control::Control;
use control::deleted_tenants::TenantSweeper;
use kv::Kv;
use kv::lease::BatchIds;
use runtime::Runtime;
use tenancy::Gate;
use types::{AccountId, limits};

/// Unlike [`Control`], a test can make these without a machine.
pub(crate) struct SetupHandles {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) runtime: Runtime,
    pub(crate) writer: BatchIds,
    pub(crate) gate: Gate,
    pub(crate) iam: iam::Iam,
    pub(crate) engine: objects::Engine,
    /// `None` on a store that takes no tables.
    pub(crate) tables: Option<tables::engine::Engine>,
    pub(crate) events: events::Events,
    pub(crate) quotas: Arc<quotas::TenantQuotas>,
    pub(crate) cluster_id: String,
    pub(crate) root_account: AccountId,
    /// The most guards and writes that the store takes in one commit.
    pub(crate) batch_max_ops: usize,
}

impl SetupHandles {
    pub(crate) fn of(control: &Control) -> Self {
        let tables = control.table_backups.as_ref().map(|backups| backups.tables.clone());
        // A store takes tables if and only if it takes the largest batches.
        let batch_max_ops = match tables {
            Some(_) => limits::KV_BATCH_MAX_OPS,
            None => limits::SMALL_BATCH_MAX_OPS,
        };
        Self {
            kv: control.kv.clone(),
            runtime: control.runtime.clone(),
            writer: control.writer.clone(),
            gate: control.gate.clone(),
            iam: control.iam.clone(),
            engine: control.engine.clone(),
            tables,
            events: control.events.clone(),
            quotas: control.quotas.clone(),
            cluster_id: control.store.cluster.clone(),
            root_account: control.root_account(),
            batch_max_ops,
        }
    }

    pub(crate) fn sweeper(&self) -> TenantSweeper {
        TenantSweeper {
            kv: self.kv.clone(),
            runtime: self.runtime.clone(),
            writer: self.writer.clone(),
        }
    }
}
