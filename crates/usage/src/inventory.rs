//! What buckets and tables store now.

use types::AccountId;

use crate::handle::UsageError;
use crate::model::{Holding, Tags};

/// The source of holdings. A resource's classes come in the same order each time.
#[async_trait::async_trait]
pub trait Inventory: Send + Sync + 'static {
    /// Those of one or all tenants.
    async fn holdings(&self, tenant: Option<AccountId>) -> Result<Vec<Holding>, UsageError>;

    /// All, with the tags of buckets.
    async fn tagged_holdings(&self) -> Result<Vec<(Holding, Tags)>, UsageError>;
}
