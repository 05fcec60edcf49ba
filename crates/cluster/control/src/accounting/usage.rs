//! The operation that shows usage, and the service's ties to this machine and its health.

use std::sync::{Arc, Weak};

use runtime::disk::RealDisk;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{AccountId, ErrorKind, NodeId};
pub use usage::{BucketMetrics, Usage};
use usage::{MachineProbe, UsageError, UsageQuery, UsageReport};

use crate::handles::Control;
use crate::health::{Findings, HealthCheck, HealthSource};
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::TenantsError;

/// Shows what tenants, buckets, tables and classes store, and their requests in a period.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetUsage {
    /// Only this tenant, by name or account id. A removed tenant has only its id.
    pub tenant: Option<String>,
    /// The other filters, and the grouping.
    #[serde(flatten)]
    pub query: UsageQuery,
}

/// [`GetUsage`] failed.
#[derive(Debug, thiserror::Error)]
pub enum GetUsageError {
    /// The tenant is unknown.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The query is malformed, or the metadata store failed.
    #[error(transparent)]
    Usage(#[from] UsageError),
}

impl OperationError for GetUsageError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Tenant(error) => error.kind(),
            Self::Usage(error) => error.kind(),
        }
    }
}

impl Operation for GetUsage {
    const NAME: &'static str = "usage";
    type Reply = UsageReport;
    type Error = GetUsageError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (tenant, unknown) = match self.tenant.as_deref() {
            None => (None, None),
            Some(text) => match (control.account_of(Some(text)).await, text.parse::<AccountId>()) {
                (Ok(tenant), _) => (Some(tenant), None),
                (Err(error), Ok(removed)) => (Some(removed), Some(error)),
                (Err(error), Err(_)) => return Err(error.into()),
            },
        };
        let mut report = Box::pin(control.usage.report(&self.query, tenant)).await?;
        report.notes.extend(kept_note(control, tenant).await);
        match unknown {
            Some(error) if report.rows.len() + report.omitted_rows == 0 => Err(error.into()),
            _ => Ok(report),
        }
    }
}

#[async_trait::async_trait]
impl HealthCheck for Usage {
    async fn findings(&self) -> Option<Findings> {
        Some(Findings { problems: Vec::from_iter(self.stall()), ..Findings::default() })
    }
}

/// Measures this process, and the drives of this machine.
pub struct ServerProbe {
    node: Option<NodeId>,
    /// Weak, because its checks own the [`Usage`] that owns this probe.
    health: Weak<dyn HealthSource>,
    /// A server can start again within its process.
    earlier_cpu_ms: u64,
}

impl ServerProbe {
    /// Without `node`, all drives belong to this machine.
    pub fn new(node: Option<NodeId>, health: &Arc<dyn HealthSource>) -> Self {
        Self { node, health: Arc::downgrade(health), earlier_cpu_ms: process_cpu_ms() }
    }
}

#[async_trait::async_trait]
impl MachineProbe for ServerProbe {
    fn node(&self) -> Option<NodeId> {
        self.node
    }

    async fn cpu_ms(&self) -> u64 {
        process_cpu_ms().saturating_sub(self.earlier_cpu_ms)
    }

    async fn space(&self) -> (u64, u64) {
        let Some(health) = self.health.upgrade() else { return (0, 0) };
        let report = health.report().await;
        let own = report.nodes.iter().filter(|node| self.node.is_none_or(|id| id == node.id));
        own.flat_map(|node| &node.drives).fold((0_u64, 0_u64), |(used, capacity), drive| {
            (used.saturating_add(drive.used_bytes), capacity.saturating_add(drive.capacity_bytes))
        })
    }
}

fn process_cpu_ms() -> u64 {
    runtime::off_the_runtime(|| host::processor::used_ms(&RealDisk)).unwrap_or(0)
}

/// What this site has set aside takes space, but counts for no quota or bill, and so has no row.
async fn kept_note(control: &Control, tenant: Option<AccountId>) -> Option<String> {
    let mut kept = match control.site.kept().await {
        Ok(kept) => kept,
        Err(error) => return Some(format!("What this site has set aside is unknown: {error}.")),
    };
    kept.retain(|kept| tenant.is_none_or(|tenant| kept.account == tenant));
    let size = types::units::ByteSize(kept.iter().filter_map(|kept| kept.size_bytes).sum());
    (!kept.is_empty()).then(|| {
        format!(
            "This site has also set {size} aside, which count for no quota or bill: `undercroft site kept` lists them, \
             and `undercroft site discard` frees them."
        )
    })
}
