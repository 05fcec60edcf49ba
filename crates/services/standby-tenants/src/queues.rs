//! Tells a queue that the primary has deleted from one that it never knew.
//!
//! `/site-tenants/last/led`, JSON, names the copy in which this site last led. Within that copy only a switchover makes it
//! the standby, and a switchover hands over every queue.

use kv::control::{self, FORMAT_VERSION, QUEUE, SITE_TENANTS};
use kv::{Batch, Key, KvError, Reader, Write};
use serde::{Deserialize, Serialize};
use standby::PartMode;
use tenancy::site::{SiteRecord, SiteRole};

use crate::TenantsConfig;
use crate::records::Listing;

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
}
