//! Tells a queue that the primary has deleted from one that it never knew.
//!
//! `/site-tenants/last/led`, JSON, names the copy in which this site last led. Within that copy only a switchover makes it
//! the standby, and a switchover hands over every queue.

use kv::control::{self, FORMAT_VERSION, QUEUE, SITE_TENANTS, TENANT};
use kv::{Batch, Cursor, Key, KeyRange, KvError, Reader, Write};
use serde::{Deserialize, Serialize};
use standby::PartMode;
use tenancy::account::Account;
use tenancy::site::{SiteRecord, SiteRole};
use types::AccountId;

use crate::position::Position;
use crate::records::Listing;
use crate::{ChangeError, TenantsConfig};

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct LedCopy {
    v: u32,
    copy: String,
}

impl LedCopy {
    fn of(site: &SiteRecord) -> Self {
        Self { v: FORMAT_VERSION, copy: format!("{}/{}", site.pair, site.copy) }
    }

    fn key() -> Result<Key, KvError> {
        Ok(SITE_TENANTS.key(&[&"last", &"led"])?)
    }
}

impl TenantsConfig {
    /// The name of the present copy, unless this site has led in it.
    pub(crate) async fn new_copy(&self, site: &SiteRecord) -> Result<Option<String>, KvError> {
        let found = self.kv.get(&LedCopy::key()?).await?;
        let led = found.and_then(|found| control::parse::<LedCopy>(&found.value));
        let present = LedCopy::of(site);
        Ok((led.as_ref() != Some(&present)).then_some(present.copy))
    }

    pub(crate) async fn stage_led_copy(
        &self,
        batch: &mut Batch,
        mode: PartMode,
        site: &SiteRecord,
    ) -> Result<(), KvError> {
        let key = LedCopy::key()?;
        let leads = mode == PartMode::Leading || site.role == SiteRole::HandingOver;
        if mode == PartMode::Alone {
            if self.kv.get(&key).await?.is_some() {
                batch.write(Write::Delete(key));
            }
        } else if leads && self.new_copy(site).await?.is_some() {
            batch.put(key, control::encode(&LedCopy::of(site))?);
        }
        Ok(())
    }

    /// Makes each queue differ once in a new copy, so that the primary's definition marks those that both sites have.
    pub(crate) async fn doubt_queues(
        &self,
        snapshot: &dyn Reader,
        site: &SiteRecord,
        listing: &mut Listing,
    ) -> Result<(), KvError> {
        let Some(copy) = self.new_copy(site).await? else { return Ok(()) };
        for (key, listed) in listing.iter_mut().filter(|(_, listed)| listed.kind == QUEUE) {
            let found = snapshot.get(&Key::control(key)?).await?;
            let queue = found.and_then(|found| control::parse::<events::EventQueue>(&found.value));
            if queue.is_none_or(|queue| queue.shared_in.as_ref() != Some(&copy)) {
                listed.digest = None;
            }
        }
        Ok(())
    }

    /// Deletes the queues of the tenant `id` if `portable` is the record of another tenant with that number.
    pub(crate) async fn remove_former_queues(
        &self,
        round: &Position,
        id: AccountId,
        portable: &str,
    ) -> Result<(), ChangeError> {
        let tenant_key = TENANT.key(&[&id])?;
        let wanted: Account = control::decode(&tenant_key, portable.as_bytes())?;
        let is_former = |value: &[u8]| {
            control::parse::<Account>(value)
                .is_some_and(|it| it.created_at_ms != wanted.created_at_ms)
        };
        if !self.kv.get(&tenant_key).await?.is_some_and(|found| is_former(&found.value)) {
            return Ok(());
        }
        let mut entries = Cursor::live(&*self.kv, KeyRange::prefix(&QUEUE.prefix(&[&id])?));
        while let Some(entry) = entries.next().await? {
            kv::transact(&self.runtime, || async {
                // A repetition of this call may have stored the new tenant and its queues meanwhile.
                let tenant = self.kv.get(&tenant_key).await?.filter(|it| is_former(&it.value));
                let Some(tenant) = tenant else { return Ok(Some(())) };
                let Some(stored) = self.kv.get(&entry.key).await? else { return Ok(Some(())) };
                let mut batch = Batch::default();
                self.guard_round(round, &mut batch).await?;
                batch.unchanged(tenant_key.clone(), Some(tenant.revision));
                batch.frees_room();
                self.events.stage_removal(&mut batch, &entry.key, &stored, None).await?;
                Ok::<_, ChangeError>(self.commit(batch).await?.then_some(()))
            })
            .await?;
        }
        Ok(())
    }
}
