//! An unversioned object has two names: its key, and its key with the version `null`. Each name has its own actions,
//! so an explicit deny of one action also holds for its *twin*. Only the engine knows whether an object is unversioned.

use super::case::{Case, DecisionRule, PendingDecision, Question};
use super::{Gate, Requester};
use crate::action::{Action as _, DeleteObject, DeleteObjectVersion, VERSION_ACTIONS};
use crate::policy::{AccessRequest, Decision, Policies, Reason, Verdict, decide_denies};

fn twin_of(action: &str) -> Option<(&'static str, DecisionRule)> {
    if action == DeleteObject::NAME {
        return Some((DeleteObjectVersion::NAME, by_bucket_policy));
    }
    let mut pairs = VERSION_ACTIONS.iter();
    let (plain, _) = pairs.find(|(plain, on_version)| *on_version == action && *plain != action)?;
    Some((plain, decide_denies))
}

/// As on AWS: an identity that may remove no versions can still delete in an unversioned bucket.
fn by_bucket_policy<'a>(request: &AccessRequest<'_>, policies: &Policies<'a>) -> Verdict<'a> {
    decide_denies(request, &Policies { resource: policies.resource, ..Policies::default() })
}

impl Case {
    /// The statement that denies the twin of the question's action, or may deny it once the object is read.
    pub(super) fn twin_denial(
        &self,
        requester: Requester<'_>,
        question: Question<'_>,
    ) -> Option<Reason<'_>> {
        let (action, rule) = twin_of(question.action)?;
        let verdict = self.decide_by(requester, Question { action, ..question }, rule);
        (verdict.decision != Decision::Allow).then_some(verdict.reason)
    }

    /// The decision that the engine must complete if the object is unversioned.
    pub(super) fn pending_twin(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
    ) -> Option<Box<PendingDecision>> {
        self.twin_denial(requester, question)?;
        let (action, rule) = twin_of(question.action)?;
        Some(self.defer(gate, requester, Question { action, ..question }, rule))
    }
}
