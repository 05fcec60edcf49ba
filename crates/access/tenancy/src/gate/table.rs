//! A table's decision in two steps, because some condition keys depend on the table's key schema and tags.

use types::TableId;

use super::case::{Case, Question};
use super::pace::DecisionPacer;
use super::{Gate, Refusal, Requester, Resource};
use crate::action::{Action, ReadTableSchema};
use crate::policy::{ConditionKey, ConditionKeys, RequestContext, Subject, decide_denies};
use crate::{Authorized, Principal, TableAddress, TableRef};

/// A caller, a table and the policies of both, before the decision.
pub struct TableCase<'a> {
    gate: &'a Gate,
    principal: &'a Principal,
    table: TableRef,
    case: Case,
}

impl Gate {
    /// Looks up the policies of a caller and a table. This grants nothing.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn table_case<'a>(
        &'a self,
        principal: &'a Principal,
        address: TableAddress,
    ) -> Result<TableCase<'a>, Refusal> {
        let (table, case) = TableRef::resolve(self, principal.into(), address).await?;
        Ok(TableCase { gate: self, principal, table, case })
    }
}

impl TableCase<'_> {
    /// The caller; `None` when its key, user or role was revoked.
    pub fn subject(&self) -> Option<&Subject> {
        self.case.subject()
    }

    /// The ARN of the table, or of its part.
    pub fn arn(&self) -> &str {
        &self.case.table_arn
    }

    /// Directs the decision at `index/NAME` or `stream/LABEL`.
    pub fn narrow_to(&mut self, part: &str) {
        self.case.table_arn.extend(["/", part]);
    }

    /// Whether a policy of this case reads such a key.
    pub fn reads_key(&self, is_wanted: impl Fn(&ConditionKey) -> bool) -> bool {
        self.case.condition_keys().any(is_wanted)
    }

    /// Lets the server read the table's record for its own use.
    pub fn own_schema(&self) -> Authorized<ReadTableSchema> {
        Authorized::new(None, self.table.clone(), None)
    }

    /// Lets other requests run if the decisions on this case were costly. A batch calls it after each.
    pub async fn pace(&self) {
        DecisionPacer::new(self.gate, self.principal.account).spend(self.case.steps.take()).await;
    }

    /// Refuses if a statement denies `A`. It needs no allow and grants nothing, so the audit log gets only a refusal.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`].
    pub fn refuse_denied<A: Action<Resource = TableRef>>(
        &self,
        context: &RequestContext,
        keys: &dyn ConditionKeys,
    ) -> Result<(), Refusal> {
        let requester = Requester { caller: self.principal.into(), context, keys, acl_use: None };
        let question = Question::of::<A>(self.arn());
        self.case.refuse_denied(self.gate, requester, question, decide_denies)
    }

    /// Decides. `keys_from` is the table whose record supplied condition keys: the proof then holds for no later table of that name.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`].
    pub fn authorize<A: Action<Resource = TableRef>>(
        &self,
        context: &RequestContext,
        keys: &dyn ConditionKeys,
        keys_from: Option<TableId>,
    ) -> Result<Authorized<A>, Refusal> {
        let requester = Requester { caller: self.principal.into(), context, keys, acl_use: None };
        self.case.require(self.gate, requester, Question::of::<A>(self.arn()), A::EFFECT)?;
        let table = TableRef { id: keys_from.or(self.table.id), ..self.table.clone() };
        Ok(Authorized::new(Some(self.principal.clone()), table, None).with_floor(self.case.floor))
    }
}
