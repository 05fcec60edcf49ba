//! Explains a request to a member of the tenant that owns its resource. Unlike the simulator, it reads the resource's policy too.

use tenancy::action::iam::IamAction;
use tenancy::policy::KeyValues;
use tenancy::{ExplainedCaller, Explanation, Refusal, RequestContext};

use crate::{Actor, EntityKind, EntityRef, Iam, IamResult};

/// The sender of an explained request.
#[derive(Clone, Copy, Debug)]
pub enum ExplainedSender<'a> {
    /// The actor. It needs no permission, because it could send the request.
    Actor,
    /// A request without a signature, which the actor could send too.
    Anonymous,
    /// A user or role, on which the actor needs `iam:SimulatePrincipalPolicy`.
    Entity(EntityRef<'a>),
}

impl Iam {
    /// Decides an action on an ARN as if the request came from the actor's address. It changes nothing.
    ///
    /// Returns `None` for a resource that is missing or belongs to another tenant. The explanation may name a policy that the actor
    /// cannot read: check that before showing the name.
    #[runtime::boxed]
    pub async fn explain<'a>(
        &'a self,
        actor: &Actor,
        sender: ExplainedSender<'a>,
        request: (&str, &str),
        keys: &KeyValues,
    ) -> IamResult<Option<Explanation>> {
        let tx = self.begin(actor).await?;
        let (itself, context) = match actor {
            Actor::Signed { principal, context, .. } => {
                (ExplainedCaller::Signer(principal.clone()), *context)
            }
            Actor::Operator(account) => {
                (ExplainedCaller::Root(*account), RequestContext::at(self.runtime.clock.now()))
            }
        };
        let caller = match sender {
            ExplainedSender::Actor => itself,
            ExplainedSender::Anonymous => ExplainedCaller::Anonymous,
            ExplainedSender::Entity(target) => {
                let action = IamAction::SimulatePrincipalPolicy;
                let id = tx.load(action, target, KeyValues::new()).await?.head().id.clone();
                match target.kind {
                    EntityKind::User => ExplainedCaller::User(tx.account, id),
                    EntityKind::Role => ExplainedCaller::Role(tx.account, id),
                    other => return Err(other.unfit()),
                }
            }
        };
        match Box::pin(self.gate.explain(&caller, request, &context, keys)).await {
            Ok(explanation) => Ok(Some(explanation).filter(|it| it.owner == tx.account)),
            Err(Refusal::NoSuchBucket | Refusal::AccessDenied) => Ok(None),
            Err(Refusal::NotPrimary(refusal)) => Err(refusal.into()),
            Err(Refusal::Kv(error)) => Err(error.into()),
        }
    }
}
