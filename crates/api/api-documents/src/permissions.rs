//! The questions that routes put to the gate. They use DynamoDB's actions and condition keys, so one policy governs both APIs.

use tables::access::TableAccess;
use tables::engine::AccessError;
use tenancy::action::Action;
use tenancy::metering::Resource;
use tenancy::{Authorized, TableCase, TableRef};

use crate::problem::Problem;
use crate::request::Place;
use crate::service::Shared;

impl Shared {
    /// Proves that the caller may perform `A` on the table as a whole.
    pub(crate) async fn may<A>(&self, place: &Place) -> Result<Authorized<A>, Problem>
    where
        A: Action<Resource = TableRef>,
    {
        self.may_access(place, &TableAccess::default()).await
    }

    /// Proves that the caller may perform `A` on these entries, and charges the request to the table if that exists.
    pub(crate) async fn may_access<A>(
        &self,
        place: &Place,
        access: &TableAccess<'_>,
    ) -> Result<Authorized<A>, Problem>
    where
        A: Action<Resource = TableRef>,
    {
        let case = self.case(place).await?;
        let facts = self.config.engine.facts_for(&case, access).await;
        let answer = facts.authorize::<A>(&case, access, (&place.context, &place.client));
        // The engine caches the record, which the operation needs next.
        if let Ok(proof) = &answer
            && !access.is_creation
            && Box::pin(self.config.engine.known_table(case.own_schema())).await.is_ok()
        {
            let TableRef { owner, name, .. } = proof.resource();
            front::charge(*owner, Resource::Table(name.clone()));
        }
        answer.map_err(|error| match error {
            AccessError::Refused(_) => {
                let caller = case.subject().map_or("a revoked key".to_owned(), ToString::to_string);
                let (action, arn) = (A::NAME, case.arn());
                Problem::denied(&format!(
                    "access denied: {caller} may not perform {action} on {arn}"
                ))
            }
            AccessError::Failure(failure) => failure.into(),
        })
    }

    /// The policies of the caller and the table.
    pub(crate) async fn case<'a>(&'a self, place: &'a Place) -> Result<TableCase<'a>, Problem> {
        Ok(self.config.gate.table_case(&place.principal, place.table.clone().into()).await?)
    }
}
