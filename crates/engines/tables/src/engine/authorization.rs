//! Completes the gate's decision on a table with the condition keys that depend on the table's record.

use std::sync::Arc;

use tenancy::action::{Action, ReadTableSchema};
use tenancy::policy::ConditionKeys;
use tenancy::{Authorized, Refusal, RequestContext, TableCase, TableRef};

use super::Engine;
use crate::access::{RequestKeys, TableAccess};
use crate::error::Failure;
use crate::schema::table::Table;

/// A request on a table got no proof.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The gate refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The gate allowed, but the table whose record a policy needs is missing or cannot be read.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// The table's record, if a policy of the request needs it.
pub struct TableFacts(Option<Result<Arc<Table>, Failure>>);

impl Engine {
    /// Reads the table's current record if a policy of `case` needs it for `access`.
    #[runtime::boxed]
    pub async fn facts_for(&self, case: &TableCase<'_>, access: &TableAccess<'_>) -> TableFacts {
        if !case.reads_key(|key| access.needs_table(key)) {
            return TableFacts(None);
        }
        TableFacts(Some(Box::pin(self.current_table(case.own_schema())).await))
    }

    /// A table's record as it is now.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn current_table(
        &self,
        proof: Authorized<ReadTableSchema>,
    ) -> Result<Arc<Table>, Failure> {
        Ok(self.inner.read_table(&proof.into_resource()).await?.table.clone())
    }
}

impl TableFacts {
    /// Decides `access`. `client` has the keys that describe the client, such as `aws:UserAgent`.
    ///
    /// # Errors
    /// [`AccessError`]. A refusal comes first, so it does not reveal whether the table exists.
    pub fn authorize<A: Action<Resource = TableRef>>(
        self,
        case: &TableCase<'_>,
        access: &TableAccess<'_>,
        (context, client): (&RequestContext, &dyn ConditionKeys),
    ) -> Result<Authorized<A>, AccessError> {
        let record = self.0.transpose();
        let table = record.as_ref().ok().and_then(Option::as_deref);
        let keys = RequestKeys { access, table, others: client };
        let proof = case.authorize(context, &keys, table.map(|table| table.id))?;
        record?;
        Ok(proof)
    }
}
