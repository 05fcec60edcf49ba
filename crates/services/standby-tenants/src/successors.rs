//! Keeps a new tenant from inheriting what a former tenant with its account number has left at the standby.
//!
//! A comparison never removes the names of KMS keys, because kept objects may need them. And a queue of the former tenant
//! may have the name of one of the successor's. The other parts hide what only this site has, such as backups. What follows
//! the primary has left before the successor is sent (`waits.rs`).

use kv::control::{self, NAMED_KEY, QUEUE, TENANT};
use kv::{Batch, Cursor, Versioned, Write};
use tenancy::account::Account;
use tenancy::holdings;
use types::AccountId;

use crate::position::Position;
use crate::{ChangeError, TenantsConfig};

impl TenantsConfig {
    /// See [`standby::SitePart::hide_leftovers`].
    pub(crate) async fn hide_leftovers(
        &self,
        round: &Position,
        id: AccountId,
    ) -> Result<(), ChangeError> {
        // A late call must not hide what an operator has given to the successor since.
        let site = self.guard_round(round, &mut Batch::default()).await?;
        for part in &self.data_parts {
            part.hide_leftovers(&site, id).await.map_err(ChangeError::NotHidden)?;
        }
        Ok(())
    }

    /// Clears the number `id`, unless the standby has the tenant whose record is `portable`.
    pub(crate) async fn clear_for_successor(
        &self,
        round: &Position,
        id: AccountId,
        portable: &str,
    ) -> Result<(), ChangeError> {
        let tenant_key = TENANT.key(&[&id])?;
        let wanted: Account = control::decode(&tenant_key, portable.as_bytes())?;
        // Without a record, what lies under the number is a deleted tenant's. A damaged record proves nothing.
        let is_new = |stored: Option<&Versioned>| {
            stored.is_none_or(|stored| {
                let stored = control::parse::<Account>(&stored.value);
                stored.is_some_and(|it| it.created_at_ms != wanted.created_at_ms)
            })
        };
        let former = self.kv.get(&tenant_key).await?;
        if !is_new(former.as_ref()) {
            return Ok(());
        }
        // A deleted tenant keeps its record here for as long as it has data.
        if former.is_some() {
            self.hide_leftovers(round, id).await?;
        }
        for kind in [QUEUE, NAMED_KEY] {
            let mut entries = Cursor::live(&*self.kv, holdings::range_of(kind, id)?);
            while let Some(entry) = entries.next().await? {
                kv::transact(&self.runtime, || async {
                    // A repetition of this call may have stored the new tenant and its records meanwhile.
                    let tenant = self.kv.get(&tenant_key).await?;
                    let stored = self.kv.get(&entry.key).await?;
                    let Some(stored) = stored.filter(|_| is_new(tenant.as_ref())) else {
                        return Ok(Some(()));
                    };
                    let mut batch = Batch::default();
                    let site = self.guard_round(round, &mut batch).await?;
                    batch.unchanged(tenant_key.clone(), tenant.map(|it| it.revision)).frees_room();
                    if kind == QUEUE {
                        let copy = self.new_copy(&site).await?;
                        let events = &self.events;
                        events
                            .stage_removal(&mut batch, &entry.key, &stored, copy.as_deref())
                            .await?;
                    } else {
                        batch.write(Write::Delete(entry.key.clone()));
                    }
                    let is_done = batch.writes.is_empty() || self.commit(batch).await?;
                    Ok::<_, ChangeError>(is_done.then_some(()))
                })
                .await?;
            }
        }
        Ok(())
    }
}
