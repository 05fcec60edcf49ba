//! Lets each tenant do one piece of work at a time, without delaying other tenants.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};
use types::AccountId;

/// One queue for each tenant that has work. Clones share them.
#[derive(Clone, Default)]
pub struct TenantQueues(Arc<parking_lot::Mutex<BTreeMap<AccountId, Queue>>>);

type Queue = Arc<Mutex<()>>;

impl TenantQueues {
    /// Waits for the tenant's turn, which ends when the guard is dropped.
    #[runtime::boxed]
    pub async fn turn(&self, tenant: AccountId) -> OwnedMutexGuard<()> {
        let queue = {
            let mut queues = self.0.lock();
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            queues.entry(tenant).or_default().clone()
        };
        queue.lock_owned().await
    }
}
