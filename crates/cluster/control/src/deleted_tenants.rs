//! Removes the leftovers of deleted tenants.
//!
//! One commit deletes a tenant's record, so a refused deletion removes nothing. The leftovers follow in batches that guard
//! the record's absence. That absence is the only mark: a crash, a request that was under way and a deletion by 0.3 all
//! leave the same state, which the worker `deleted-tenants` finds. The creation of a tenant does not rely on the worker,
//! and clears its number first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kv::control::{self, ControlKind};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, KeyRange, Kv, KvError, Write, commit_known};
use runtime::{Progress, Runtime, Worker};
use tenancy::account;
use tenancy::holdings::{self, LeftoverRemoval, TenantFilter};
use types::{AccountId, limits};

const INTERVAL: Duration = Duration::from_secs(3600);
/// The pause after a round that had work, which may have met a conflict.
const RECHECK: Duration = Duration::from_secs(5);
/// Leaves room for the guards of a [`LeftoverRemoval`].
const RECORDS_PER_BATCH: usize = limits::SMALL_BATCH_MAX_OPS - 3;
/// Kinds whose first part is an account, and on which no other record depends once the tenant has no data.
const PLAIN_KINDS: [ControlKind; 8] = [
    control::EVENT_TARGET,
    control::FUNCTION,
    control::IMPORTED_IDENTITY,
    control::NAMED_KEY,
    control::OPERATOR,
    control::TABLE_POLICY,
    control::TABLE_STORE,
    control::TABLE_TRANSFER,
];

/// Removes leftovers on request, and as the worker `deleted-tenants`.
pub struct TenantSweeper {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
}

impl TenantSweeper {
    /// Removes all leftovers under this number, unless a tenant has it.
    ///
    /// # Errors
    /// Those of the store. A repetition continues.
    #[runtime::boxed]
    pub async fn clear(&self, tenant: AccountId) -> Result<(), KvError> {
        // Only a pass that finds nothing proves that no batch of the one before met a conflict.
        kv::transact(&self.runtime, || async {
            if account::find(&*self.kv, tenant).await?.is_some() {
                return Ok(Some(()));
            }
            let is_deleted = |owner: AccountId| owner == tenant;
            let mut found = self.sweep_by_content(&is_deleted).await?;
            found += self.sweep_by_key(tenant).await?;
            Ok((found == 0).then_some(()))
        })
        .await
    }

    /// One pass over all deleted tenants. Like the other sweeps, it returns the number of batches that it tried.
    async fn sweep_all(&self) -> Result<usize, KvError> {
        let accounts = account::list(&*self.kv).await?;
        let live: BTreeSet<AccountId> = accounts.iter().map(|account| account.id).collect();
        let is_deleted = |owner: AccountId| !live.contains(&owner);
        let mut found = self.sweep_by_content(&is_deleted).await?;
        let mut owners = holdings::owners(&*self.kv, control::QUEUE).await?;
        // The prefix of named keys also covers the key record, which every tenant with transactions has.
        for kind in PLAIN_KINDS {
            owners.extend(holdings::owners(&*self.kv, kind).await?);
        }
        for tenant in &owners - &live {
            found += self.sweep_by_key(tenant).await?;
        }
        Ok(found)
    }

    /// Sweeps the records that name their tenant only in their values.
    async fn sweep_by_content(&self, is_deleted: TenantFilter<'_>) -> Result<usize, KvError> {
        let mut removals = events::leftover_events(&*self.kv, is_deleted).await?;
        removals.extend(inventory::leftovers(&*self.kv, is_deleted).await?);
        removals.extend(access_patterns::leftovers(&*self.kv, is_deleted).await?);
        removals.extend(jobs::leftovers(&*self.kv, is_deleted).await?);
        self.commit(removals).await
    }

    async fn sweep_by_key(&self, tenant: AccountId) -> Result<usize, KvError> {
        // Under 0.3 a bucket or a table could be created during the deletion. Its data needs these records.
        if holdings::blocker(&*self.kv, tenant).await?.is_some() {
            return Ok(0);
        }
        let queues = events::leftover_queues(&*self.kv, tenant).await?;
        let mut found = self.commit(queues).await?;
        for kind in PLAIN_KINDS {
            found += self.sweep_range(tenant, holdings::range_of(kind, tenant)?).await?;
        }
        found += self.sweep_range(tenant, tables::schema::transactions_of(tenant)).await?;
        Ok(found)
    }

    async fn sweep_range(&self, tenant: AccountId, range: KeyRange) -> Result<usize, KvError> {
        let mut cursor = Cursor::live(&*self.kv, range);
        let mut found = 0;
        loop {
            let entries = cursor.next_some(RECORDS_PER_BATCH).await?;
            if entries.is_empty() {
                return Ok(found);
            }
            let mut batch = Batch::default();
            batch.writes.extend(entries.into_iter().map(|entry| Write::Delete(entry.key)));
            found += self.commit(vec![LeftoverRemoval::new(tenant, batch)?]).await?;
        }
    }

    async fn commit(&self, removals: Vec<LeftoverRemoval>) -> Result<usize, KvError> {
        let count = removals.len();
        for removal in removals {
            commit_known(&*self.kv, (self.writer)(), removal.into_batch()).await?;
        }
        Ok(count)
    }
}

#[async_trait::async_trait]
impl Worker for TenantSweeper {
    fn name(&self) -> &'static str {
        "deleted-tenants"
    }

    fn about(&self) -> &'static str {
        "Removes the queues, targets, functions and other records that deleted tenants have left."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let found = self.sweep_all().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(if found == 0 { INTERVAL } else { RECHECK }))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use kv::Key;
    use kv::memory::Memory;
    use tenancy::account::{Tenant, TenantError};
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;

    const DELETED: AccountId = AccountId::new(7).expect("an account");
    const LIVE: AccountId = AccountId::new(8).expect("an account");

    async fn put(sweeper: &TenantSweeper, path: &str, value: &str) {
        let mut batch = Batch::default();
        batch.put(Key::control(path).expect("a key"), value.as_bytes().to_vec());
        commit_known(&*sweeper.kv, (sweeper.writer)(), batch).await.expect("a commit");
    }

    async fn count(sweeper: &TenantSweeper, tenant: AccountId) -> usize {
        let all = KeyRange::prefix(&Key::spaces()[0]);
        let mut cursor = Cursor::live(&*sweeper.kv, all);
        let mut count = 0;
        while let Some(entry) = cursor.next().await.expect("a scan") {
            let path = String::from_utf8_lossy(entry.key.as_bytes());
            count += usize::from(path.contains(&format!("/{tenant}")));
        }
        count
    }

    /// Two numbers with 104 records each. One lacks its tenant, as after a crash or a deletion by 0.3.
    async fn interrupted_deletion() -> TenantSweeper {
        let kv: Arc<dyn Kv> = Memory::new();
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.expect("a session");
        let sequence = AtomicU64::new(1);
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        account::ensure(&*kv, writer(), LIVE, UnixMillis(0)).await.expect("a tenant");
        let sweeper = TenantSweeper { kv, runtime: Runtime::real(), writer };
        for tenant in [DELETED, LIVE] {
            for number in 0..100 {
                put(&sweeper, &format!("/table-transfers/{tenant}/{number}"), "{}").await;
            }
            put(&sweeper, &format!("/table-stores/{tenant}"), "{}").await;
            put(&sweeper, &format!("/functions/{tenant}/resize"), "{}").await;
            put(&sweeper, &format!("/tenants/{tenant}/named-keys/app"), "{}").await;
            let queue = serde_json::json!({
                "v": 1, "id": tenant.get(), "tenant": tenant, "name": "uploads",
                "created_at_ms": 0, "changed_at_ms": 0, "settings": events::QueueSettings::default(),
            });
            put(&sweeper, &format!("/queues/{tenant}/uploads"), &queue.to_string()).await;
        }
        sweeper
    }

    #[tokio::test]
    async fn the_worker_completes_a_deletion_and_spares_other_tenants() {
        let mut sweeper = interrupted_deletion().await;
        assert_eq!(count(&sweeper, DELETED).await, 104);
        sweeper.step().await.expect("a round");
        assert_eq!(count(&sweeper, DELETED).await, 0);
        assert_eq!(count(&sweeper, LIVE).await, 105);
    }

    #[tokio::test]
    async fn a_number_is_cleared_only_while_it_has_no_tenant() {
        let sweeper = interrupted_deletion().await;
        sweeper.clear(DELETED).await.expect("cleared");
        assert_eq!(count(&sweeper, DELETED).await, 0);
        sweeper.clear(LIVE).await.expect("nothing to do");
        // As a sweep that began before this tenant was created.
        sweeper.sweep_by_key(LIVE).await.expect("only conflicts");
        assert_eq!(count(&sweeper, LIVE).await, 105);
    }

    #[tokio::test]
    async fn data_without_a_tenant_is_neither_removed_nor_inherited() {
        let sweeper = interrupted_deletion().await;
        put(&sweeper, &format!("/tenants/{DELETED}/tables/late"), "{}").await;
        sweeper.clear(DELETED).await.expect("nothing to do");
        assert_eq!(count(&sweeper, DELETED).await, 105);
        let tenant = Tenant::Number(DELETED);
        let made = account::create(&*sweeper.kv, &sweeper.runtime, &sweeper.writer, &tenant).await;
        assert!(matches!(made, Err(TenantError::NumberInUse(_, "tables"))), "{made:?}");
    }
}
