//! The order of evaluation: explicit denies, the operator's limits, then the resource's side and the caller's.
//!
//! More allows and fewer denies never turn an allow into a deny. So two passes bound the answer for an object that was not read: one
//! guesses every test of the object for the caller, the other against it.

use std::cell::Cell;

use super::acl_mapping;
use super::effort::Effort;
use super::keys::KnowledgeLevel;
use super::principal::PrincipalMatch;
use super::statement::EvaluationPass;
use super::{
    AccessRequest, Decision, NamedPolicy, ObjectState, Policies, Reason, SubjectKind, Verdict,
};

/// The owner's root keeps these actions whatever the resource's policy says, so that it can repair the policy.
const POLICY_ACTIONS: [&str; 9] = [
    "s3:GetBucketPolicy",
    "s3:PutBucketPolicy",
    "s3:DeleteBucketPolicy",
    "dynamodb:GetResourcePolicy",
    "dynamodb:PutResourcePolicy",
    "dynamodb:DeleteResourcePolicy",
    "sqs:GetQueueAttributes",
    "sqs:SetQueueAttributes",
    "sqs:RemovePermission",
];

/// The cause of an allow, or that of a deny.
type PassResult<'a> = Result<Reason<'a>, Reason<'a>>;

/// Decides a request.
pub fn decide<'a>(request: &AccessRequest<'_>, policies: &Policies<'a>) -> Verdict<'a> {
    decide_with(request, None, policies)
}

/// See [`EvaluationPass::implied_by`].
pub(super) fn decide_with<'a>(
    request: &AccessRequest<'_>,
    implied_by: Option<&AccessRequest<'_>>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let effort = Effort::default();
    let pass = favourable_pass(request, policies, knowledge(request), &effort);
    let best = EvaluationPass { implied_by, ..pass };
    let (decision, reason) = match evaluate(&best, policies) {
        Err(reason) => (Decision::Deny, reason),
        Ok(reason) if !best.has_guessed.get() => (Decision::Allow, reason),
        Ok(_) => match evaluate(&EvaluationPass { favours_caller: false, ..best }, policies) {
            Ok(reason) => (Decision::Allow, reason),
            Err(_) => (Decision::NeedsObject, Reason::Rule("the object's tags or ACL decide")),
        },
    };
    verdict(decision, reason, &effort)
}

/// Decides by the explicit denies alone, and allows everything else.
pub(crate) fn decide_denies<'a>(
    request: &AccessRequest<'_>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let effort = Effort::default();
    let best = favourable_pass(request, policies, knowledge(request), &effort);
    let worst = EvaluationPass { favours_caller: false, ..best };
    let (decision, reason) = match scan(&worst, policies.all()) {
        Ok(_) => (Decision::Allow, Reason::Rule("no statement denies it")),
        Err(reason) if worst.has_guessed.get() => (Decision::NeedsObject, reason),
        Err(reason) => (Decision::Deny, reason),
    };
    verdict(decision, reason, &effort)
}

/// Decides by the caller's own policies and its tenant's limit, as if the resource trusted the caller's account.
pub(crate) fn decide_identity<'a>(
    request: &AccessRequest<'_>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let effort = Effort::default();
    let pass = favourable_pass(request, policies, KnowledgeLevel::Object, &effort);
    let result = CallerSide::scan(&pass, policies).and_then(|caller| {
        if let Some(limit) = policies.caller_limit {
            scan(&pass, [limit])?.ok_or(Reason::NoAllow("limit"))?;
        }
        caller.complete(PrincipalMatch::Account, Reason::Acl)
    });
    match result {
        Ok(reason) => verdict(Decision::Allow, reason, &effort),
        Err(reason) => verdict(Decision::Deny, reason, &effort),
    }
}

fn knowledge(request: &AccessRequest<'_>) -> KnowledgeLevel {
    match request.object {
        ObjectState::Unread => KnowledgeLevel::Request,
        ObjectState::Irrelevant | ObjectState::Read(_) => KnowledgeLevel::Object,
    }
}

/// An evaluation that stopped early may have missed a deny.
fn verdict<'a>(decision: Decision, reason: Reason<'a>, effort: &Effort) -> Verdict<'a> {
    let too_costly = Reason::Rule("the policies take too much work for this request");
    let (decision, reason) =
        if effort.is_exhausted() { (Decision::Deny, too_costly) } else { (decision, reason) };
    Verdict { decision, reason, steps: effort.steps() }
}

/// Whether any resource that begins with `request.resource` might be allowed. `false` is certain, `true` is not.
pub fn may_allow(request: &AccessRequest<'_>, policies: &Policies<'_>) -> bool {
    let effort = Effort::default();
    // The face's keys, such as a version id, may differ from one object to the next.
    let pass = favourable_pass(request, policies, KnowledgeLevel::Caller, &effort);
    evaluate(&EvaluationPass { is_prefix: true, ..pass }, policies).is_ok() || effort.is_exhausted()
}

/// Whether every resource that begins with `request.resource` is allowed. `true` is certain, `false` is not.
pub(crate) fn must_allow(request: &AccessRequest<'_>, policies: &Policies<'_>) -> bool {
    let effort = Effort::default();
    let pass = favourable_pass(request, policies, KnowledgeLevel::Request, &effort);
    let worst = EvaluationPass { is_prefix: true, favours_caller: false, ..pass };
    evaluate(&worst, policies).is_ok() && !effort.is_exhausted()
}

/// Denies if an explicit deny may hold for any resource that begins with `request.resource`. It needs no allow.
pub(crate) fn decide_denies_under<'a>(
    request: &AccessRequest<'_>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let effort = Effort::default();
    let pass = favourable_pass(request, policies, KnowledgeLevel::Request, &effort);
    let worst = EvaluationPass { is_prefix: true, favours_caller: false, ..pass };
    match scan(&worst, policies.all()) {
        Ok(_) => verdict(Decision::Allow, Reason::Rule("no statement denies it"), &effort),
        Err(reason) => verdict(Decision::Deny, reason, &effort),
    }
}

/// Allows if any values of the open keys and any stored object might get the request allowed.
pub(crate) fn decide_prospect<'a>(
    request: &AccessRequest<'_>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let effort = Effort::default();
    verdict_of(&favourable_pass(request, policies, KnowledgeLevel::Request, &effort), policies)
}

/// [`decide_prospect`] for any one resource that begins with `request.resource`.
pub(crate) fn decide_prospect_under<'a>(
    request: &AccessRequest<'_>,
    policies: &Policies<'a>,
) -> Verdict<'a> {
    let effort = Effort::default();
    let pass = favourable_pass(request, policies, KnowledgeLevel::Request, &effort);
    verdict_of(&EvaluationPass { is_prefix: true, ..pass }, policies)
}

fn verdict_of<'a>(pass: &EvaluationPass<'_>, policies: &Policies<'a>) -> Verdict<'a> {
    match evaluate(pass, policies) {
        Ok(reason) => verdict(Decision::Allow, reason, pass.effort),
        Err(reason) => verdict(Decision::Deny, reason, pass.effort),
    }
}

fn favourable_pass<'a>(
    request: &'a AccessRequest<'a>,
    policies: &Policies<'_>,
    knows: KnowledgeLevel,
    effort: &'a Effort,
) -> EvaluationPass<'a> {
    let (has_boundary, has_guessed) = (policies.boundary.is_some(), Cell::new(false));
    EvaluationPass {
        request,
        implied_by: None,
        knows,
        favours_caller: true,
        is_prefix: false,
        has_boundary,
        has_guessed,
        effort,
    }
}

/// The allow that names the caller most closely, or the first deny as the error.
fn scan<'a>(
    pass: &EvaluationPass<'_>,
    policies: impl IntoIterator<Item = &'a NamedPolicy>,
) -> Result<Option<(PrincipalMatch, Reason<'a>)>, Reason<'a>> {
    let mut best: Option<(PrincipalMatch, Reason<'a>)> = None;
    for named in policies {
        for (index, statement) in named.policy.statements.iter().enumerate() {
            let closest = best.map(|(closeness, _)| closeness);
            if statement.is_allow && closest == Some(PrincipalMatch::Direct) {
                continue;
            }
            let closeness = match statement.applies(pass) {
                None if named.policy.is_of_minio => statement.implies(pass),
                closeness => closeness,
            };
            let Some(closeness) = closeness else { continue };
            let sid = statement.sid.as_deref().filter(|sid| !sid.is_empty());
            let reason = Reason::Statement { policy: &named.name, index, sid };
            if !statement.is_allow {
                return Err(reason);
            }
            if Some(closeness) > closest {
                best = Some((closeness, reason));
            }
        }
    }
    Ok(best)
}

/// The answers of the caller's own policies, none of which denies explicitly.
struct CallerSide<'a> {
    identity: Option<Reason<'a>>,
    is_within_boundary: bool,
    is_within_session: bool,
}

impl<'a> CallerSide<'a> {
    fn scan(pass: &EvaluationPass<'_>, policies: &Policies<'a>) -> Result<Self, Reason<'a>> {
        let has_root_rights = matches!(
            pass.request.subject.kind,
            SubjectKind::Root | SubjectKind::Federated { is_of_root: true, .. }
        );
        let identity = scan(pass, policies.identity)?.map(|(_, reason)| reason);
        let session = scan(pass, policies.session.unwrap_or_default())?;
        let boundary = scan(pass, policies.boundary)?;
        Ok(Self {
            identity: if has_root_rights { Some(Reason::Root) } else { identity },
            is_within_boundary: policies.boundary.is_none() || boundary.is_some(),
            is_within_session: policies.session.is_none() || session.is_some(),
        })
    }

    /// Completes a grant of the caller's own account with the layers that its closeness leaves in force.
    fn complete(&self, closeness: PrincipalMatch, grant: Reason<'a>) -> PassResult<'a> {
        let reason = match closeness {
            PrincipalMatch::Account => self.identity.ok_or(Reason::NoAllow("identity"))?,
            _ => grant,
        };
        if closeness <= PrincipalMatch::Issuer && !self.is_within_boundary {
            return Err(Reason::NoAllow("boundary"));
        }
        if closeness <= PrincipalMatch::User && !self.is_within_session {
            return Err(Reason::NoAllow("session"));
        }
        Ok(reason)
    }
}

fn evaluate<'a>(pass: &EvaluationPass<'_>, policies: &Policies<'a>) -> PassResult<'a> {
    let (request, subject) = (pass.request, pass.request.subject);
    let is_of_owner = subject.account == Some(request.owner);
    let mut is_within_limits = true;
    for limit in [policies.caller_limit, policies.owner_limit].into_iter().flatten() {
        is_within_limits &= scan(pass, [limit])?.is_some();
    }
    let caller = CallerSide::scan(pass, policies)?;
    let repairs_policy = is_of_owner
        && matches!(subject.kind, SubjectKind::Root)
        && policies.session.is_none()
        && POLICY_ACTIONS.contains(&request.action);
    let by_policy = scan(pass, policies.resource.filter(|_| !repairs_policy))?;
    if !is_within_limits {
        return Err(Reason::NoAllow("limit"));
    }
    if by_policy.is_none() && needs_trust(request) {
        return Err(Reason::NoAllow("trust"));
    }
    let acl = acl_mapping::evaluate(policies.acls, pass);
    let is_restricted = policies.restricts_resource_policy
        && !is_of_owner
        && !matches!(subject.kind, SubjectKind::Service(_));
    // A bucket's policy grants nothing on the objects of other accounts.
    let by_policy = by_policy.filter(|_| !is_restricted && acl.owner == Some(request.owner));
    let by_acl = acl.grant.map(|closeness| (closeness, Reason::Acl));
    let grant = by_acl.into_iter().chain(by_policy).max_by_key(|(closeness, _)| *closeness);
    if subject.account.is_some() && subject.account == acl.owner {
        // In another tenant's bucket, even a public grant on the account's own object leaves the caller's policies in force.
        let grant = grant.filter(|_| is_of_owner);
        let (closeness, reason) = grant.unwrap_or((PrincipalMatch::Account, Reason::Acl));
        return caller.complete(closeness, reason);
    }
    let (_, reason) = grant.ok_or(match is_restricted {
        true => Reason::Rule("the public access block restricts the bucket's public policy"),
        false => Reason::NoAllow("resource"),
    })?;
    if subject.account.is_some() {
        caller.complete(PrincipalMatch::Account, reason)?;
    }
    Ok(reason)
}

/// Whether the request opens a session of a role, which the role's trust policy must allow for every caller.
fn needs_trust(request: &AccessRequest<'_>) -> bool {
    let is_of_sts = request.action.get(..4).is_some_and(|it| it.eq_ignore_ascii_case("sts:"));
    is_of_sts && request.resource.splitn(6, ':').nth(5).is_some_and(|it| it.starts_with("role/"))
}
