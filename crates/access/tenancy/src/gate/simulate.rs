//! IAM's policy simulator. As on AWS it reads no resource's policy, so it reveals nothing about other tenants.

use std::sync::Arc;

use types::AccountId;

use super::case::{Case, Question};
use super::explain::stand_in;
use super::grants::GrantsReader;
use super::pace::DecisionPacer;
use super::{Caller, Gate, Refusal, Requester, Resource as _};
use crate::identity::SessionOrigin;
use crate::policy::{
    AssumedKeys, ConditionKeys, Decision, EntityId, NamedPolicy, ObjectState, Reason,
    RequestContext,
};

/// The holder of the simulated policies.
#[derive(Clone, Debug)]
pub enum SimulatedIdentity {
    /// A user, with its groups.
    User(EntityId),
    /// A member of only this group.
    Group(EntityId),
    /// A session of a role.
    Role(EntityId),
}

/// The answer to a simulated request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimulatedDecision {
    /// Whether the policies allow it.
    pub is_allowed: bool,
    /// The name of the policy that allowed or explicitly denied.
    pub policy: Option<String>,
}

/// The policies of an identity at one revision.
pub struct Simulation<'a> {
    case: Case,
    pacer: DecisionPacer<'a>,
}

impl Gate {
    /// Reads an identity's policies, adds `further` ones, and replaces its boundary if there is a `boundary`.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`] when the identity is gone; those of the store.
    #[runtime::boxed]
    pub async fn simulation<'a>(
        &'a self,
        (account, identity): (AccountId, SimulatedIdentity),
        further: Vec<NamedPolicy>,
        boundary: Option<NamedPolicy>,
    ) -> Result<Simulation<'a>, Refusal> {
        let root = stand_in(account)?;
        let (_, mut case) = AccountId::resolve(self, Caller::Signed(&root), account).await?;
        let (snapshot, name) = (self.kv.snapshot().await?, "simulation".to_owned());
        let mut reader = GrantsReader::new(&*snapshot, &self.cache, account);
        let grants = match identity {
            SimulatedIdentity::User(id) => reader.user(&id).await?,
            SimulatedIdentity::Role(id) => reader.role(&id, &name).await?,
            SimulatedIdentity::Group(id) => {
                reader.origin(&SessionOrigin::Directory { name, groups: vec![id] }).await?
            }
        };
        let mut grants = grants.ok_or(Refusal::AccessDenied)?;
        grants.identity.extend(further);
        grants.boundary = boundary.or(grants.boundary);
        case.grants = Some(Arc::new(grants));
        Ok(Simulation { case, pacer: DecisionPacer::new(self, account) })
    }
}

impl Simulation<'_> {
    /// Decides `action` on `arn`. `keys` override even the global condition keys.
    #[runtime::boxed]
    pub async fn decide(
        &mut self,
        (action, arn): (&str, &str),
        context: &RequestContext,
        keys: &dyn ConditionKeys,
    ) -> SimulatedDecision {
        let keys = &AssumedKeys(keys);
        let requester = Requester { keys, ..Requester::new(Caller::Unsigned(None), context) };
        let arn = &self.case.arn_for(action, arn.to_owned());
        let question = Question { action, arn, object: ObjectState::Irrelevant };
        let verdict = self.case.decide_by(requester, question, crate::policy::decide_identity);
        let verdict = self.case.with_ordinary_denies(requester, question, verdict);
        self.pacer.spend(self.case.steps.take()).await;
        let policy = match verdict.reason {
            Reason::Statement { policy, .. } => Some(policy.to_owned()),
            _ => None,
        };
        SimulatedDecision { is_allowed: verdict.decision == Decision::Allow, policy }
    }
}
