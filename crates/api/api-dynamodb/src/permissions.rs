//! The questions that operations put to the gate.

use std::sync::Arc;

use tables::Failure;
use tables::access::TableAccess;
use tables::engine::AccessError;
use tables::schema::table::Table;
use tenancy::action::{
    Action, BatchWriteItem, DeleteItem, GetItem, PutItem, Query, Scan, UpdateItem,
};
use tenancy::metering::Resource;
use tenancy::policy::Subject;
use tenancy::{Authorized, Refusal, Requester, TableAddress, TableCase, TableRef};
use types::AccountId;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::names::NamedTable;

impl Call {
    /// Proves that the caller may perform `A` on a table as a whole.
    pub(crate) async fn may<A>(&self, table: &NamedTable) -> ApiResult<Authorized<A>>
    where
        A: Action<Resource = TableRef>,
    {
        self.may_access(table, &TableAccess::default()).await
    }

    /// Proves that the caller may perform `A` on these items and attributes of a table or its index.
    pub(crate) async fn may_access<A>(
        &self,
        table: &NamedTable,
        access: &TableAccess<'_>,
    ) -> ApiResult<Authorized<A>>
    where
        A: Action<Resource = TableRef>,
    {
        let case = self.case(table, access.index.map(|index| format!("index/{index}"))).await?;
        self.decide(&case, access).await
    }

    /// The policies for a table, or for its part `index/NAME` or `stream/LABEL`.
    pub(crate) async fn case(
        &self,
        table: &NamedTable,
        part: Option<String>,
    ) -> ApiResult<TableCase<'_>> {
        let address = TableAddress { owner: Some(table.owner), name: table.name.clone(), part };
        let case = self.config.gate.table_case(&self.principal, address).await;
        case.map_err(|refusal| refused(refusal, None, "dynamodb:*", table.as_str()))
    }

    /// Proves that the policies of `case` allow `A`, and charges the request to the table if that exists.
    pub(crate) async fn decide<A>(
        &self,
        case: &TableCase<'_>,
        access: &TableAccess<'_>,
    ) -> ApiResult<Authorized<A>>
    where
        A: Action<Resource = TableRef>,
    {
        let facts = self.engine().facts_for(case, access).await;
        let answer = facts.authorize::<A>(case, access, (&self.context, &self.client));
        case.pace().await;
        if A::NAME.strip_prefix("dynamodb:PartiQL").is_some_and(|verb| verb != "Select") {
            front::note_write();
        }
        // The engine caches the record, which the operation needs next.
        if let Ok(proof) = &answer
            && !access.is_creation
            && Box::pin(self.engine().known_table(case.own_schema())).await.is_ok()
        {
            let TableRef { owner, name, .. } = proof.resource();
            front::charge(*owner, Resource::Table(name.clone()));
        }
        answer.map_err(|error| match error {
            AccessError::Refused(refusal) => refused(refusal, case.subject(), A::NAME, case.arn()),
            AccessError::Failure(failure) => mapping::failure(failure),
        })
    }

    /// Proves that a restore may fill this new table. AWS wants an allow of all seven actions. Policies that were written
    /// for release 0.3 allow only `BatchWriteItem`, so the other six count only when they are denied.
    pub(crate) async fn may_restore_into(
        &self,
        table: &NamedTable,
    ) -> ApiResult<Authorized<BatchWriteItem>> {
        let case = self.case(table, None).await?;
        self.refuse_denied::<PutItem>(&case)?;
        self.refuse_denied::<UpdateItem>(&case)?;
        self.refuse_denied::<DeleteItem>(&case)?;
        self.refuse_denied::<GetItem>(&case)?;
        self.refuse_denied::<Query>(&case)?;
        self.refuse_denied::<Scan>(&case)?;
        self.decide(&case, &TableAccess { is_creation: true, ..TableAccess::default() }).await
    }

    fn refuse_denied<A: Action<Resource = TableRef>>(&self, case: &TableCase<'_>) -> ApiResult<()> {
        case.refuse_denied::<A>(&self.context, &self.client)
            .map_err(|refusal| refused(refusal, case.subject(), A::NAME, case.arn()))
    }

    /// Authorises `A` on a table, then reads the table's record for the reply.
    pub(crate) async fn table_for<A>(
        &self,
        table: &NamedTable,
        part: Option<String>,
    ) -> ApiResult<Result<Arc<Table>, Failure>>
    where
        A: Action<Resource = TableRef>,
    {
        let case = self.case(table, part).await?;
        self.decide::<A>(&case, &TableAccess::default()).await?;
        Ok(self.engine().current_table(case.own_schema()).await)
    }

    /// The record of a table for a listing of the caller's account, which never covers the tables of another.
    pub(crate) async fn own_table(&self, table: &NamedTable) -> ApiResult<Arc<Table>> {
        let found = match table.is_foreign() {
            true => Err(Failure::NoTable),
            false => self.engine().current_table(self.case(table, None).await?.own_schema()).await,
        };
        found.map_err(mapping::of_table(table))
    }

    /// Proves that the caller may perform `A` on its account.
    pub(crate) async fn may_account<A>(&self) -> ApiResult<Authorized<A>>
    where
        A: Action<Resource = AccountId>,
    {
        let (gate, account) = (&self.config.gate, self.principal.account);
        let requester =
            Requester { keys: &self.client, ..Requester::new(&self.principal, &self.context) };
        match gate.authorize_request(requester, account).await {
            Ok(proof) => Ok(proof),
            Err(refusal) => Err(Box::pin(self.refused_for_account(refusal, A::NAME)).await),
        }
    }

    async fn refused_for_account(&self, refusal: Refusal, action: &str) -> ApiError {
        let subject = self.config.gate.subject_to_show(&self.principal).await;
        refused(refusal, subject.as_ref(), action, &self.arn(self.principal.account, "*"))
    }
}

/// The gate refused `action` on the resource `arn`, or could not decide.
fn refused(refusal: Refusal, caller: Option<&Subject>, action: &str, arn: &str) -> ApiError {
    let message = match (refusal, caller) {
        (Refusal::NotPrimary(refusal), _) => return mapping::not_primary(&refusal),
        (Refusal::Kv(error), _) => return mapping::failure(error.into()),
        (_, Some(user)) => {
            format!("User: {user} is not authorized to perform: {action} on resource: {arn}")
        }
        (_, None) => format!(
            "The caller's key, user or role was revoked, so it is not authorized to perform: {action} on resource: {arn}"
        ),
    };
    ApiError::new(Code::AccessDenied, message)
}
