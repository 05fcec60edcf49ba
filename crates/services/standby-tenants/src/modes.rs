//! Marks each tenant's record for the gate, and starts or ends the following.
//!
//! The marks only give clients an early and exact answer. The fence itself is the guard on `/site` in each change.

use std::collections::BTreeMap;

use kv::control::{self, FORMAT_VERSION, TENANT};
use kv::{Batch, Cursor, Write};
use standby::PartMode;
use tenancy::account::{Account, TenantSettings};
use tenancy::site::{NotPrimary, RecordOwner, SiteReading, SiteRecord, changes};
use types::limits;

use crate::position::Position;
use crate::records::{TenantEntry, tenants_from};
use crate::{ChangeError, TenantsConfig};

/// Each takes two operations, and the batch itself three.
const TENANTS_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 3) / 2;

impl TenantsConfig {
    pub(crate) async fn set_mode(
        &self,
        mode: PartMode,
        site: &SiteRecord,
    ) -> Result<(), ChangeError> {
        // First, because a call of the other site would mark its tenants again.
        self.set_following(mode, site).await?;
        let mark = match mode {
            PartMode::Alone | PartMode::Leading => None,
            PartMode::Frozen | PartMode::Following => {
                Some(NotPrimary { role: site.role, other_url: site.other_url.clone() })
            }
        };
        if mark.is_none() {
            self.add_configured_tenants(site).await?;
        }
        let mut next = Some(0);
        while let Some(first) = next {
            next = self.mark_tenants(first, mark.as_ref(), site).await?;
        }
        match mode {
            PartMode::Alone | PartMode::Following => self.drop_log(site).await,
            PartMode::Leading | PartMode::Frozen => Ok(()),
        }
    }

    /// Commits `batch` only while `site` is the stored record. `false` after a conflict.
    async fn commit_for(&self, site: &SiteRecord, mut batch: Batch) -> Result<bool, ChangeError> {
        let stored = SiteReading::read(&*self.kv).await?;
        if stored.record() != Some(site) {
            return Err(ChangeError::OtherRole);
        }
        if batch.writes.is_empty() {
            return Ok(true);
        }
        stored.guard(&mut batch)?;
        // A full site must be able to change its role, and these batches add one small field or record for each tenant.
        batch.frees_room();
        Ok(self.commit(batch).await?)
    }

    async fn set_following(&self, mode: PartMode, site: &SiteRecord) -> Result<(), ChangeError> {
        let follows = mode == PartMode::Following;
        let key = Position::key()?;
        kv::transact(&self.runtime, || async {
            let mut batch = Batch::default();
            self.stage_led_copy(&mut batch, mode, site).await?;
            let found = self.kv.get(&key).await?;
            let is_readable =
                found.as_ref().is_some_and(|it| control::parse::<Position>(&it.value).is_some());
            if follows && !is_readable {
                let read = found.map(|found| found.revision);
                control::put(&mut batch, key.clone(), read, &Position::new(site, 0))?;
            } else if !follows && found.is_some() {
                batch.write(Write::Delete(key.clone()));
            }
            Ok(self.commit_for(site, batch).await?.then_some(()))
        })
        .await
    }

    /// Marks some tenants from the number `first` on, and returns the number at which to continue.
    async fn mark_tenants(
        &self,
        first: u64,
        mark: Option<&NotPrimary>,
        site: &SiteRecord,
    ) -> Result<Option<u64>, ChangeError> {
        kv::transact(&self.runtime, || async {
            let tenants = tenants_from(&*self.kv, first, TENANTS_PER_BATCH).await?;
            let last = tenants.last().filter(|_| tenants.len() == TENANTS_PER_BATCH);
            let next = last.map(|tenant| tenant.number + 1);
            let mut batch = Batch::default();
            for TenantEntry { entry, .. } in tenants {
                // The gate refuses everything to a tenant whose record is damaged.
                let Some(account) = control::parse::<Account>(&entry.value) else { continue };
                if account.read_only.as_ref() != mark {
                    let marked = Account { read_only: mark.cloned(), ..account };
                    control::put(&mut batch, entry.key, Some(entry.revision), &marked)?;
                }
            }
            Ok(self.commit_for(site, batch).await?.then_some(next))
        })
        .await
    }

    /// Does what a start omits on a standby: it records the accounts that the configuration needs.
    async fn add_configured_tenants(&self, site: &SiteRecord) -> Result<(), ChangeError> {
        self.access_keys.load_root().await?;
        let accounts = Vec::from_iter(self.access_keys.credentials().accounts());
        for id in accounts {
            let key = TENANT.key(&[&id])?;
            kv::transact(&self.runtime, || async {
                let mut batch = Batch::default();
                if self.kv.get(&key).await?.is_none() {
                    let account = Account {
                        v: FORMAT_VERSION,
                        id,
                        created_at_ms: self.runtime.clock.now(),
                        name: None,
                        settings: TenantSettings::default(),
                        identity_counts: BTreeMap::new(),
                        read_only: None,
                    };
                    control::put(&mut batch, key.clone(), None, &account)?;
                    changes::log_change(&mut batch, RecordOwner::Tenant(id))?;
                }
                Ok::<_, ChangeError>(self.commit_for(site, batch).await?.then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    async fn drop_log(&self, site: &SiteRecord) -> Result<(), ChangeError> {
        let mut keys =
            Vec::from_iter(changes::unsent(&*self.kv).await?.into_iter().map(|it| it.key));
        for range in changes::marks()? {
            let mut marks = Cursor::live(&*self.kv, range);
            while let Some(entry) = marks.next().await? {
                keys.push(entry.key);
            }
        }
        for some in keys.chunks(TENANTS_PER_BATCH) {
            let mut batch = Batch::default();
            batch.writes.extend(some.iter().cloned().map(Write::Delete));
            if !self.commit_for(site, batch).await? {
                return Err(ChangeError::OtherRole);
            }
        }
        Ok(())
    }
}
