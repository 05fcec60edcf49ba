//! Keeps objects and policies from overtaking the settings that restrict all buckets of their tenant.
//!
//! Those settings travel with the tenants. So a call names them as the primary has them after it has read what the call
//! carries, and the standby refuses the call until it enforces them too. Their lifting waits in turn
//! (`standby-tenants/src/waits.rs`).

use kv::{Kv, KvError};
use serde::{Deserialize, Serialize};
use standby::PartError;
use tenancy::account;
use tenancy::policy::acl::PublicAccessBlock;
use types::{AccountId, ErrorKind};

use crate::wire;

#[derive(Serialize, Deserialize)]
struct Restrictions {
    account: AccountId,
    block: PublicAccessBlock,
    limit: Option<String>,
}

impl Restrictions {
    async fn of(kv: &dyn Kv, account: AccountId) -> Result<Self, KvError> {
        let found = account::find(kv, account).await?;
        let settings = found.map(|(tenant, _)| tenant.settings).unwrap_or_default();
        let block = settings.public_access_block.unwrap_or_default();
        Ok(Self { account, block, limit: settings.limit })
    }
}

/// The restrictions of a tenant at the primary, for a call. Empty if it has none.
pub(crate) async fn read(kv: &dyn Kv, account: AccountId) -> Result<Vec<u8>, PartError> {
    let ours = Restrictions::of(kv, account).await?;
    if ours.block == PublicAccessBlock::default() && ours.limit.is_none() {
        return Ok(Vec::new());
    }
    serde_json::to_vec(&ours).map_err(|error| PartError::new(ErrorKind::Internal, error))
}

/// Refuses unless the standby enforces the restrictions that a call has `sent`.
pub(crate) async fn require(kv: &dyn Kv, sent: &[u8]) -> Result<(), PartError> {
    if sent.is_empty() {
        return Ok(());
    }
    let sent: Restrictions = serde_json::from_slice(sent).map_err(|_| wire::malformed("limit"))?;
    let ours = Restrictions::of(kv, sent.account).await?;
    let has_block = ours.block.union(sent.block) == ours.block;
    // Two policies have no order, so only the same limit counts.
    if has_block && (sent.limit.is_none() || sent.limit == ours.limit) {
        return Ok(());
    }
    let message = format!(
        "the public access block or the limit of tenant {} has not arrived at the standby",
        sent.account
    );
    Err(PartError::new(ErrorKind::Unavailable, message))
}
