//! Finds the queues and tenants that refuse messages, or soon will.

use std::collections::{BTreeMap, BTreeSet};

use bucket_rules::EventTarget;
use kv::KvError;
use types::{AccountId, QueueName};

use super::room::{QueueHolding, queue_holdings, room_bytes};
use super::send::{EVENTS_MAX, MESSAGES_MAX};
use crate::handle::Events;

/// A limit refuses a message before it is reached exactly, so health reports it from this share on.
const NEARLY_FULL_PERCENT: u64 = 90;

/// The use of one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueFill {
    /// The owner of the queues.
    pub tenant: AccountId,
    /// The limit, and the queue that it applies to.
    pub limit: QueueLimit,
    /// In the limit's unit.
    pub used: u64,
    /// In the limit's unit.
    pub max: u64,
}

/// A limit that refuses messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueLimit {
    /// The bytes of a queue.
    Bytes(QueueName),
    /// The messages of a queue.
    Messages(QueueName),
    /// The messages up to which a queue takes the events of its buckets.
    Events(QueueName),
    /// The bytes of all queues of a tenant.
    TenantBytes,
}

impl QueueFill {
    /// It can exceed 100, because no limit refuses a dead letter and an operator can lower the limits.
    pub fn percent(&self) -> u64 {
        self.used.saturating_mul(100).checked_div(self.max).unwrap_or(100)
    }

    fn is_nearly_full(&self) -> bool {
        self.used > 0 && self.percent() >= NEARLY_FULL_PERCENT
    }
}

impl Events {
    /// The queues and tenants that have used 90 % of a limit, the fullest first. It reads the record and the two counters
    /// of each queue, and no message.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn nearly_full_queues(&self) -> Result<Vec<QueueFill>, KvError> {
        let mut holdings = queue_holdings(&*self.feeds.kv, None).await?;
        holdings.retain(|held| held.messages > 0);
        if holdings.is_empty() {
            return Ok(Vec::new());
        }
        // This also finds out which store sets the default of `queue_limit`, so it comes first.
        let tenant_max = self.read_tenant_limit_bytes().await;
        let routes = self.routes(None).await?;
        let targets =
            BTreeSet::from_iter(routes.into_iter().map(|it| (it.status.tenant, it.target)));

        let mut fills = Vec::new();
        let mut by_tenant = BTreeMap::<AccountId, u64>::new();
        for held in &holdings {
            let tenant = held.queue.tenant;
            *by_tenant.entry(tenant).or_default() += room_bytes(held.messages, held.bytes);
            let target = EventTarget::Queue(held.queue.name.to_string());
            let name = held.queue.name.clone();
            let (limit, max) = match targets.contains(&(tenant, target)) {
                true => (QueueLimit::Events(name), EVENTS_MAX),
                false => (QueueLimit::Messages(name), MESSAGES_MAX),
            };
            let by_count =
                QueueFill { tenant, limit, used: held.messages, max: max.unsigned_abs() };
            fills.push(std::cmp::max_by_key(
                by_count,
                self.fill_by_bytes(held),
                QueueFill::percent,
            ));
        }
        for (tenant, used) in by_tenant {
            fills.push(QueueFill { tenant, limit: QueueLimit::TenantBytes, used, max: tenant_max });
        }
        fills.retain(QueueFill::is_nearly_full);
        fills.sort_by_key(|fill| std::cmp::Reverse(fill.percent()));
        Ok(fills)
    }

    fn fill_by_bytes(&self, held: &QueueHolding) -> QueueFill {
        QueueFill {
            tenant: held.queue.tenant,
            limit: QueueLimit::Bytes(held.queue.name.clone()),
            used: held.bytes,
            max: self.queue_limit().0,
        }
    }
}
