//! Decides the actions of IAM, which are values and not types.

use super::case::Question;
use super::{Gate, Refusal, Requester, Resource as _};
use crate::IamResource;
use crate::action::iam::IamAction;
use crate::policy::{Decision, ObjectState, Reason, Verdict};

impl Gate {
    /// Decides whether the requester may perform `action`. The IAM engine asks within its own transaction, so it needs no proof.
    ///
    /// # Errors
    /// [`Refusal`].
    #[runtime::boxed]
    pub async fn authorize_iam<'a>(
        &'a self,
        requester: Requester<'a>,
        action: IamAction,
        resource: IamResource,
    ) -> Result<(), Refusal> {
        let (resource, case) = IamResource::resolve(self, requester.caller, resource).await?;
        let effect = action.effect();
        let (action, object) = (action.name(), ObjectState::Irrelevant);
        let arn = &case.arn_for(action, resource.arn);
        let question = Question { action, arn, object };
        // As under AWS's password policy `AllowUsersToChangePassword`, only a deny keeps users from their own password.
        if action == IamAction::ChangePassword.name()
            && matches!(case.decide(requester, question).reason, Reason::NoAllow(_))
        {
            case.require_site(self, requester, question, effect)?;
            let reason = Reason::Rule("users may change their own password");
            let verdict = Verdict { decision: Decision::Allow, reason, steps: 0 };
            return case.enforce(self, requester, question, verdict);
        }
        case.require(self, requester, question, effect).map(drop)
    }
}
