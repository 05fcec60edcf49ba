//! Reads through a function. The ordinary read and `s3:GetObjectThroughFunction` each allow one, and an explicit deny of
//! either refuses it: the first protects an object whatever the function lets through, the second keeps it from the function.

use types::{BucketName, ObjectKey};

use super::case::{Case, PendingDecision, Question};
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{Action as _, GetObject, GetObjectThroughFunction, GetObjectVersion};
use crate::policy::{AccessRequest, Decision, Policies, Verdict, decide, decide_denies};
use crate::{Authorized, ObjectRef};

impl Gate {
    /// Proves that the requester may read a function's result for a current object.
    ///
    /// # Errors
    /// [`Refusal`].
    #[runtime::boxed]
    pub async fn authorize_function<'a>(
        &'a self,
        requester: Requester<'a>,
        object: (BucketName, ObjectKey),
    ) -> Result<Authorized<GetObjectThroughFunction>, Refusal> {
        let (object, case) = ObjectRef::resolve(self, requester.caller, object).await?;
        let arn = object.arn(&case);
        let original = Question::of::<GetObject>(&arn);
        let result = Question::of::<GetObjectThroughFunction>(&arn);
        let relies_on_original = case.decide(requester, original).decision == Decision::Allow
            || case.decide(requester, result).decision == Decision::Deny;
        let granting = if relies_on_original { original } else { result };
        let other = if relies_on_original { result } else { original };
        let veto = case.function_veto(self, requester, other)?;
        let mut pending =
            case.require(self, requester, granting, GetObjectThroughFunction::EFFECT)?;
        if pending.is_some() && !relies_on_original {
            pending = Some(case.defer(self, requester, result, decide_result_or_original));
        }
        let proof = Authorized::new(requester.caller.principal().cloned(), object, pending);
        Ok(proof.with_floor(case.floor).with_veto(veto))
    }

    /// The same for a named version or the object of a snapshot, which only `s3:GetObjectVersion` allows.
    ///
    /// # Errors
    /// [`Refusal`].
    #[runtime::boxed]
    pub async fn authorize_function_on_version<'a>(
        &'a self,
        requester: Requester<'a>,
        object: (BucketName, ObjectKey),
    ) -> Result<Authorized<GetObjectVersion>, Refusal> {
        let (object, case) = ObjectRef::resolve(self, requester.caller, object).await?;
        let arn = object.arn(&case);
        let veto =
            case.function_veto(self, requester, Question::of::<GetObjectThroughFunction>(&arn))?;
        Ok(self.prove::<GetObjectVersion>(&case, requester, object)?.with_veto(veto))
    }
}

/// The object's tags may satisfy the allow of either action.
fn decide_result_or_original<'a>(
    request: &AccessRequest<'_>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let verdict = decide(request, policies);
    let only_lacks_allow = verdict.decision == Decision::Deny
        && decide_denies(request, policies).decision == Decision::Allow;
    if !only_lacks_allow {
        return verdict;
    }
    decide(&AccessRequest { action: GetObject::NAME, ..*request }, policies)
}

impl Case {
    /// Reports an explicit deny of `question`, and refuses. Returns the rest of the decision if the object's tags decide.
    fn function_veto(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
    ) -> Result<Option<Box<PendingDecision>>, Refusal> {
        let verdict = self.decide_by(requester, question, decide_denies);
        match verdict.decision {
            Decision::Allow => Ok(None),
            Decision::NeedsObject => Ok(Some(self.defer(gate, requester, question, decide_denies))),
            Decision::Deny => self.enforce(gate, requester, question, verdict).map(|()| None),
        }
    }
}
