//! Read-only access to prices and bills, for a face, which may not hold the metadata store.

use std::sync::Arc;

use kv::Kv;
use types::AccountId;
use usage::Usage;

use crate::{Bill, BillError, PriceBook};

/// Reads prices and bills.
pub struct CostReader {
    kv: Arc<dyn Kv>,
    usage: Usage,
}

impl CostReader {
    /// A reader of the prices in `kv`.
    pub fn new(kv: Arc<dyn Kv>, usage: Usage) -> Self {
        Self { kv, usage }
    }

    /// The stored price book.
    ///
    /// # Errors
    /// [`BillError`].
    #[runtime::boxed]
    pub async fn prices(&self) -> Result<PriceBook, BillError> {
        Ok(PriceBook::load(&*self.kv).await?)
    }

    /// As [`Bill::read`].
    ///
    /// # Errors
    /// [`BillError`].
    #[runtime::boxed]
    pub async fn bill(
        &self,
        month: Option<&str>,
        tenant: Option<AccountId>,
    ) -> Result<Bill, BillError> {
        Bill::read(&*self.kv, &self.usage, month, tenant).await
    }
}
