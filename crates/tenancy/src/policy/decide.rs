//! SKELETON: the policy helper replaces this file and keeps the signatures.

use super::{AccessRequest, Decision, Policies, Reason, SubjectKind, Verdict};

/// Decides a request.
pub fn decide<'a>(request: &AccessRequest<'_>, _policies: &Policies<'a>) -> Verdict<'a> {
    let is_root = matches!(request.subject.kind, SubjectKind::Root);
    match is_root && request.subject.account == Some(request.owner) {
        true => Verdict { decision: Decision::Allow, reason: Reason::Root },
        false => Verdict { decision: Decision::Deny, reason: Reason::NoAllow("identity") },
    }
}

/// Whether any resource that begins with `request.resource` might be allowed. `false` is certain, `true` is not.
pub fn may_allow(request: &AccessRequest<'_>, policies: &Policies<'_>) -> bool {
    decide(request, policies).decision != Decision::Deny
}
