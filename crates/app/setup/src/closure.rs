//! The limit that *closes* a tenant: it refuses all requests of its callers and to its resources.
//!
//! It is an ordinary limit, which every release and a standby obey. Its `Id` has the tenant's own limit, so any later run
//! can open the tenant again.

use std::sync::Arc;

use control::health::{Findings, HealthCheck};
use kv::Kv;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tenancy::account;
use types::Revision;

/// The audit log shows it as the cause of each refusal.
const SID: &str = "ClosedUntilTheSetupFileIsApplied";

/// Names the closed tenants in health, because a killed run leaves them closed.
pub struct ClosedTenantsCheck {
    kv: Arc<dyn Kv>,
    /// The findings take a read of all tenants, so they serve until a control record changes.
    known: Mutex<Option<(Revision, Findings)>>,
}

impl ClosedTenantsCheck {
    /// For the tenants in this store.
    pub fn new(kv: Arc<dyn Kv>) -> Self {
        Self { kv, known: Mutex::default() }
    }
}

#[async_trait::async_trait]
impl HealthCheck for ClosedTenantsCheck {
    async fn findings(&self) -> Option<Findings> {
        let revision = self.kv.settled(kv::Slices::CONTROL).await.ok()?;
        if let Some((_, known)) = self.known.lock().as_ref().filter(|(at, _)| *at == revision) {
            return Some(known.clone());
        }
        let mut closed = account::list(&*self.kv).await.ok()?;
        closed.retain(|tenant| is_closed(tenant.settings.limit.as_deref()));
        let mut found = Findings::default();
        if let Some(first) = closed.first() {
            let name = first.name.as_ref().map_or(first.id.to_string(), ToString::to_string);
            let others = match closed.len() - 1 {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            found.problems.push(format!(
                "a set-up file has closed tenant {name}{others}, whose requests are all refused. Unless that run is \
                 still going on, repeat `undercroft apply FILE`"
            ));
        }
        *self.known.lock() = Some((revision, found.clone()));
        Some(found)
    }
}

pub(crate) fn is_closed(limit: Option<&str>) -> bool {
    limit.is_some_and(|text| saved_limit(text).is_some())
}

/// The limit that closes a tenant which has `limit`, and may be closed already.
pub(crate) fn closed(limit: Option<String>) -> String {
    let denial = json!({ "Sid": SID, "Effect": "Deny", "Action": "*", "Resource": "*" });
    let own = opened(limit).unwrap_or_default();
    json!({ "Version": "2012-10-17", "Id": own, "Statement": denial }).to_string()
}

/// The tenant's own limit.
pub(crate) fn opened(limit: Option<String>) -> Option<String> {
    let text = limit?;
    Some(saved_limit(&text).unwrap_or(text)).filter(|text| !text.is_empty())
}

/// The text that a closing limit has saved, which is empty for no limit.
fn saved_limit(text: &str) -> Option<String> {
    let tree: Value = serde_json::from_str(text).ok()?;
    tree["Id"].as_str().filter(|_| tree["Statement"]["Sid"] == SID).map(str::to_owned)
}
