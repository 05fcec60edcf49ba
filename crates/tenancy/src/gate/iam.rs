//! Decides the actions of IAM, which are values and not types.

use super::case::Question;
use super::{Gate, Refusal, Requester, Resource as _};
use crate::IamResource;
use crate::action::iam::IamAction;
use crate::policy::ObjectState;

impl Gate {
    /// Decides whether the requester may perform `action`. The IAM engine asks within its own transaction, so it needs no proof.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn authorize_iam(
        &self,
        requester: Requester<'_>,
        action: IamAction,
        resource: IamResource,
    ) -> Result<(), Refusal> {
        let (resource, case) = IamResource::resolve(self, requester.caller, resource).await?;
        let (action, object) = (action.name(), ObjectState::Irrelevant);
        let arn = &case.arn_for(action, resource.arn);
        case.require(self, requester, Question { action, arn, object }).map(drop)
    }
}
