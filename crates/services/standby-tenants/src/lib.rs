//! Keeps the tenants of a standby site equal to those of its primary: their identities, keys, quotas, targets and queues.
//!
//! The primary logs *whose* records have changed ([`tenancy::site::changes`]). A *round* takes some tenants from one
//! snapshot: it sends a digest of each record, the standby answers what differs, and the primary sends that. The first
//! copy, a rejoin and the periodic comparison are the same rounds over all account numbers.
//!
//! Secrets are in the clear in transit, and each site seals them under its own keyring.

mod apply;
mod kept;
mod kinds;
mod modes;
mod position;
mod queues;
mod records;
mod round;
mod send;
mod successors;
mod survey;
#[cfg(test)]
mod tests;
mod waits;
mod wire;

use std::sync::Arc;

use bytes::Bytes;
use events::Events;
use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError, commit_known};
use runtime::Runtime;
use standby::{
    Kept, PartError, PartMode, SendProgress, Shortfall, SiteLink, SitePart, decode, encode,
};
use tenancy::Keychain;
use tenancy::access_keys::AccessKeys;
use tenancy::site::{AdoptedRoot, SiteRecord};
use tokio::sync::Mutex;
use types::{AccountId, ClusterId, ErrorKind};

use crate::send::SenderState;

const PART: &str = "tenants";

/// The handles that the part needs.
pub struct TenantsConfig {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// Opens and seals secrets.
    pub keychain: Keychain,
    /// Knows the keys of this process's configuration.
    pub access_keys: AccessKeys,
    /// Owns the queues.
    pub events: Events,
    /// This cluster.
    pub cluster: ClusterId,
    /// The root account with which this cluster was made.
    pub first_root: AccountId,
    /// The other parts of this site, which have the tenants' data.
    pub data_parts: Vec<Arc<dyn SitePart>>,
}

/// The tenants of one site of a pair.
pub struct TenantsPart {
    config: TenantsConfig,
    sender: Mutex<Option<SenderState>>,
}

impl TenantsPart {
    /// Does nothing until the pair calls it.
    pub fn new(config: TenantsConfig) -> Self {
        Self { config, sender: Mutex::default() }
    }
}

impl TenantsConfig {
    /// `false` after a conflict.
    async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }

    async fn root_account(&self) -> Result<AccountId, KvError> {
        let adopted = AdoptedRoot::read(&*self.kv).await?;
        Ok(adopted.map_or(self.first_root, |(root, _)| root.account))
    }
}

#[async_trait::async_trait]
impl SitePart for TenantsPart {
    fn name(&self) -> &'static str {
        PART
    }

    async fn set_mode(&self, mode: PartMode, site: &SiteRecord) -> Result<(), PartError> {
        Ok(self.config.set_mode(mode, site).await?)
    }

    async fn send(&self, link: &SiteLink, site: &SiteRecord) -> Result<SendProgress, PartError> {
        self.config.send(&mut *self.sender.lock().await, link, site).await
    }

    async fn receive(
        &self,
        site: &SiteRecord,
        call: &str,
        body: Bytes,
    ) -> Result<Bytes, PartError> {
        match call {
            wire::COMPARE => encode(&self.config.compare(site, decode(&body)?).await?),
            wire::APPLY => encode(&self.config.apply(site, decode(&body)?).await?),
            _ => {
                let message =
                    "this site does not know the call: upgrade it to the primary's release";
                Err(PartError::new(ErrorKind::NotImplemented, message))
            }
        }
    }

    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError> {
        Ok(self.config.left_behind().await?)
    }

    async fn waiting_at_standby(&self) -> Result<Vec<Shortfall>, PartError> {
        Ok(self.config.waiting_at_standby().await?)
    }

    async fn contents(&self) -> Result<Vec<String>, PartError> {
        Ok(self.config.contents().await?)
    }

    async fn kept(&self) -> Result<Vec<Kept>, PartError> {
        Ok(self.config.kept().await?)
    }

    async fn recover(&self, kept: &Kept, name: &str) -> Result<(), PartError> {
        self.config.recover(kept, name).await
    }

    async fn discard(&self, kept: &Kept) -> Result<(), PartError> {
        self.config.discard(kept).await
    }
}

/// A change to this site's records was not made.
#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error("the role of this site has changed meanwhile")]
    OtherRole,
    #[error("a later call has overtaken this one")]
    Overtaken,
    #[error(
        "the tenant's record cannot be read at the primary, and the standby has no readable one"
    )]
    NoTenant,
    #[error("the data of the deleted tenant with this number was not set aside: {0}")]
    NotHidden(PartError),
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl From<kv::Contended> for ChangeError {
    fn from(error: kv::Contended) -> Self {
        Self::Kv(error.into())
    }
}

impl From<kv::InvalidKey> for ChangeError {
    fn from(error: kv::InvalidKey) -> Self {
        Self::Kv(error.into())
    }
}

impl ChangeError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::OtherRole | Self::Overtaken => ErrorKind::Unavailable,
            Self::NoTenant => ErrorKind::Corrupt,
            // Whatever the cause, it must not end the call, which has other tenants' revocations.
            Self::NotHidden(_) => ErrorKind::Conflict,
            Self::Kv(error) => error.kind(),
        }
    }
}

impl From<ChangeError> for PartError {
    fn from(error: ChangeError) -> Self {
        Self::new(error.kind(), error)
    }
}
