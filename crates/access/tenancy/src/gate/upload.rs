//! AWS's rule for uploads in another tenant's bucket: their initiator may list and abort them without a grant of the bucket's owner.

use types::{AccountId, BucketName, ObjectKey};

use super::case::{Case, Question};
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{Action, PutObject, Unconditional};
use crate::policy::{Decision, Reason, Verdict};
use crate::{Authorized, ObjectRef};

/// That a caller may do `A` to the uploads of a key, or only to those that its tenant began.
#[derive(Debug)]
pub struct UploadProof<A: Action> {
    proof: Authorized<A>,
    initiator: Option<AccountId>,
}

impl<A: Action> From<Authorized<A>> for UploadProof<A> {
    fn from(proof: Authorized<A>) -> Self {
        Self { proof, initiator: None }
    }
}

impl<A: Action<Resource = ObjectRef, Depends = Unconditional>> UploadProof<A> {
    /// The key of the uploads.
    pub fn object(&self) -> &ObjectRef {
        self.proof.resource()
    }

    /// Takes the key out, with the initiator that the engine must require of the upload.
    pub fn into_parts(self) -> (ObjectRef, Option<AccountId>) {
        (self.proof.into_resource(), self.initiator)
    }
}

impl Gate {
    /// As [`Self::authorize_request`]. A caller of another tenant who may write the key is also judged as if its tenant owned the bucket; its
    /// own policies and all explicit denies still apply.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn authorize_upload<A: Action<Resource = ObjectRef, Depends = Unconditional>>(
        &self,
        requester: Requester<'_>,
        name: (BucketName, ObjectKey),
    ) -> Result<UploadProof<A>, Refusal> {
        let (object, case) = ObjectRef::resolve(self, requester.caller, name).await?;
        let arn = object.arn(&case);
        let allows = |case: &Case, requester, question| {
            case.decide(requester, question).decision == Decision::Allow
        };
        let (question, context) = (Question::of::<A>(&arn), requester.context.expecting(None));
        let principal = requester.caller.principal().filter(|principal| {
            principal.account != case.owner
                && !allows(&case, requester, question)
                && allows(&case, requester, Question::of::<PutObject>(&arn))
                && allows(
                    &Case { owner: principal.account, ..case.clone() },
                    Requester { context: &context, ..requester },
                    question,
                )
        });
        let Some(principal) = principal else {
            return self.prove(&case, requester, object).map(Into::into);
        };
        case.require_site(self, requester, question, A::EFFECT)?;
        let reason = Reason::Rule("the caller's tenant may do it to its own uploads");
        let verdict = Verdict { decision: Decision::Allow, reason, steps: 0 };
        case.enforce(self, requester, question, verdict)?;
        let proof = Authorized::new(Some(principal.clone()), object, None);
        Ok(UploadProof { proof, initiator: Some(principal.account) })
    }
}
