//! The policies that apply to one caller and one resource, and the decisions over them.

use std::fmt;
use std::sync::Arc;

use types::{AccessKeyId, AccountId, UnixMillis};

use super::cache::{ResourceRules, TenantState};
use super::grants::Grants;
use super::pace::StepCounter;
use super::{AclUse, Gate, Refusal, Requester};
use crate::action::{Action, Dependence, Effect};
use crate::audit::{AuditEvent, AuditSink};
use crate::policy::acl::ObjectOwnership;
use crate::policy::{
    AccessRequest, AclRules, ConditionKey, ConditionKeys, Decision, KeyValues, ObjectFacts,
    ObjectState, Policies, Reason, RequestContext, Subject, Verdict, decide, may_allow, must_allow,
};
use crate::sharing::BucketSharing;
use crate::site::NotPrimary;

/// [`decide`], or a function that decides by a part of the policies.
pub(super) type DecisionRule = for<'a> fn(&AccessRequest<'_>, &Policies<'a>) -> Verdict<'a>;

/// An action on an ARN.
#[derive(Clone, Copy)]
pub(super) struct Question<'a> {
    pub(super) action: &'a str,
    pub(super) arn: &'a str,
    pub(super) object: ObjectState<'a>,
}

impl<'a> Question<'a> {
    pub(super) fn of<A: Action>(arn: &'a str) -> Self {
        let reads = A::Depends::READS_OBJECT;
        let object = if reads { ObjectState::Unread } else { ObjectState::Irrelevant };
        Self { action: A::NAME, arn, object }
    }
}

/// Everything that the gate found for one caller and one resource.
#[derive(Clone)]
pub struct Case {
    /// `None` when the caller's key, user or role was revoked.
    pub(super) grants: Option<Arc<Grants>>,
    pub(super) caller_tenant: Option<Arc<TenantState>>,
    /// Set when the owner is not the caller's tenant.
    pub(super) other_owner: Option<Arc<TenantState>>,
    pub(super) owner: AccountId,
    pub(super) rules: Option<Arc<ResourceRules>>,
    pub(super) sharing: BucketSharing,
    /// The ARN of a table or of its part.
    pub(super) table_arn: String,
    pub(super) region: Arc<str>,
    pub(super) steps: StepCounter,
    pub(super) floor: kv::ReadFloor,
    /// Set when the grants or the rules have changed since the first read: see [`super::look_ups`].
    pub(super) has_newer_part: bool,
}

impl Case {
    pub(super) fn subject(&self) -> Option<&Subject> {
        self.grants.as_ref().map(|grants| &grants.subject)
    }

    fn policies<'a>(&'a self, grants: &'a Grants) -> Policies<'a> {
        // Without any policy, a root may do everything in its own tenant and nothing in another.
        if grants.is_operator {
            return Policies::default();
        }
        let (rules, block) = (self.rules.as_deref(), self.sharing.block);
        let has_acls = self.sharing.ownership != ObjectOwnership::BucketOwnerEnforced;
        Policies {
            caller_limit: self.caller_tenant.as_ref().and_then(|tenant| tenant.limit.as_ref()),
            owner_limit: self.other_owner.as_ref().and_then(|tenant| tenant.limit.as_ref()),
            identity: &grants.identity,
            boundary: grants.boundary.as_ref(),
            session: grants.session.as_deref(),
            resource: rules.and_then(|rules| rules.policy.as_ref()),
            restricts_resource_policy: block.restricts_buckets
                && rules.is_some_and(|rules| rules.is_public),
            acls: has_acls.then(|| AclRules {
                bucket: rules.and_then(|rules| rules.bucket.acl.as_ref()),
                ignores_public: block.ignores_acls,
            }),
        }
    }

    /// The caller's grants, or the reason why it may do nothing, not even what needs no permission.
    pub(super) fn standing(&self, now: UnixMillis) -> Result<&Grants, &'static str> {
        match self.grants.as_deref() {
            None => Err("the key, user or role was revoked"),
            Some(grants) if grants.is_disabled => Err("the user or one of its groups is disabled"),
            Some(grants) if grants.expires_at.is_some_and(|end| end <= now) => {
                Err("the session has expired")
            }
            Some(grants) => Ok(grants),
        }
    }

    /// The caller's grants, or the denial that precedes all policies.
    fn admit(&self, context: &RequestContext) -> Result<&Grants, Verdict<'static>> {
        let denial =
            |rule| Verdict { decision: Decision::Deny, reason: Reason::Rule(rule), steps: 0 };
        if context.expected_owner.is_some_and(|owner| owner != self.owner) {
            return Err(denial("the request expects another owner"));
        }
        self.standing(context.time).map_err(denial)
    }

    fn request<'a>(
        &'a self,
        grants: &'a Grants,
        (context, keys): (&'a RequestContext, &'a dyn ConditionKeys),
        Question { action, arn, object }: Question<'a>,
    ) -> AccessRequest<'a> {
        let (subject, owner) = (&grants.subject, self.owner);
        AccessRequest {
            subject,
            action,
            resource: arn,
            owner,
            region: &self.region,
            context,
            keys,
            object,
        }
    }

    pub(super) fn named_resources(&self, context: &RequestContext) -> Vec<String> {
        let Ok(grants) = self.admit(context) else { return Vec::new() };
        let question = Question { action: "", arn: "", object: ObjectState::Irrelevant };
        let keys = KeyValues::new();
        let request = self.request(grants, (context, &keys), question);
        let policies = grants.identity.iter().chain(grants.session.iter().flatten());
        policies.flat_map(|named| named.policy.allowed_resources(&request)).collect()
    }

    pub(super) fn decide(&self, requester: Requester<'_>, question: Question<'_>) -> Verdict<'_> {
        let verdict = self.decide_by(requester, question, decide);
        self.with_ordinary_denies(requester, question, verdict)
    }

    pub(super) fn decide_by(
        &self,
        requester: Requester<'_>,
        question: Question<'_>,
        rule: DecisionRule,
    ) -> Verdict<'_> {
        match self.admit(requester.context) {
            Ok(grants) => {
                let request = self.request(grants, (requester.context, requester.keys), question);
                let verdict = rule(&request, &self.policies(grants));
                self.steps.add(verdict.steps);
                verdict
            }
            Err(denial) => denial,
        }
    }

    /// Marks `flag` if an allowed request would be denied without ACLs.
    fn note_acl_use(
        &self,
        flag: Option<&AclUse>,
        circumstances: (&RequestContext, &dyn ConditionKeys),
        question: Question<'_>,
    ) {
        let (Some(flag), Some(grants)) = (flag, self.grants.as_deref()) else { return };
        let request = self.request(grants, (circumstances.0, circumstances.1), question);
        let mut policies = self.policies(grants);
        if policies.acls.take().is_some() && decide(&request, &policies).decision == Decision::Deny
        {
            flag.mark();
        }
    }

    /// Decides and reports. Returns the rest of the decision if that needs the object.
    pub(super) fn require(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
        effect: Effect,
    ) -> Result<Option<Box<PendingDecision>>, Refusal> {
        let verdict = self.decide(requester, question);
        gate.key_uses.note(self, requester, question.action);
        // The policies come first, so that a stranger does not learn the primary's address.
        if verdict.decision != Decision::Deny {
            self.require_site(gate, requester, question, effect)?;
        }
        if let (Decision::NeedsObject, ObjectState::Unread) = (verdict.decision, question.object) {
            return Ok(Some(self.defer(gate, requester, question, decide)));
        }
        self.enforce(gate, requester, question, verdict)?;
        self.note_acl_use(requester.acl_use, (requester.context, requester.keys), question);
        Ok(None)
    }

    /// The reason for which this site takes no writes of the caller or for the owner.
    pub(super) fn write_refusal(&self, gate: &Gate) -> Option<NotPrimary> {
        let mut tenants = self.other_owner.iter().chain(&self.caller_tenant);
        let mark = tenants.find_map(|tenant| tenant.read_only.clone());
        mark.or_else(|| gate.write_hold.refusal())
    }

    /// Refuses a write on a site that takes none, and reports that refusal.
    pub(super) fn require_site(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
        effect: Effect,
    ) -> Result<(), Refusal> {
        if effect == Effect::Read {
            return Ok(());
        }
        let Some(refusal) = self.write_refusal(gate) else { return Ok(()) };
        let reason = Reason::Rule("this site takes no writes");
        let verdict = Verdict { decision: Decision::Deny, reason, steps: 0 };
        let access_key = requester.caller.principal().map(|principal| &principal.access_key);
        self.report(gate.audit.as_deref(), access_key, requester.context, question, verdict);
        Err(refusal.into())
    }

    /// Reports `verdict` to the audit log, and refuses unless it allows.
    pub(super) fn enforce(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
        verdict: Verdict<'_>,
    ) -> Result<(), Refusal> {
        let access_key = requester.caller.principal().map(|principal| &principal.access_key);
        self.report(gate.audit.as_deref(), access_key, requester.context, question, verdict);
        if verdict.decision == Decision::Allow { Ok(()) } else { Err(Refusal::AccessDenied) }
    }

    /// Refuses unless `rule`, which reads only denies, allows. That grants nothing, so the audit log gets only a refusal.
    pub(super) fn refuse_denied(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
        rule: DecisionRule,
    ) -> Result<(), Refusal> {
        let verdict = self.decide_by(requester, question, rule);
        if verdict.decision == Decision::Allow {
            return Ok(());
        }
        self.enforce(gate, requester, question, verdict)
    }

    /// Keeps a question until the engine has read the object.
    pub(super) fn defer(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
        rule: DecisionRule,
    ) -> Box<PendingDecision> {
        Box::new(PendingDecision {
            case: self.clone(),
            rule,
            action: question.action.to_owned(),
            arn: question.arn.to_owned(),
            context: *requester.context,
            keys: self.copy_keys(requester.keys),
            access_key: requester.caller.principal().map(|it| it.access_key.clone()),
            audit: gate.audit.clone(),
            acl_use: requester.acl_use.cloned(),
        })
    }

    /// Refuses a requester who may act on nothing that begins with the question's ARN, or with `needs_all` not on all of that.
    pub(super) fn require_under(
        &self,
        gate: &Gate,
        requester: Requester<'_>,
        question: Question<'_>,
        needs_all: bool,
    ) -> Result<(), Refusal> {
        let verdict = match self.admit(requester.context) {
            Ok(grants) => {
                let request = self.request(grants, (requester.context, requester.keys), question);
                let policies = self.policies(grants);
                let by_rule =
                    |decision, rule| Verdict { decision, reason: Reason::Rule(rule), steps: 0 };
                match needs_all {
                    // This grants nothing, so the log gets only the decisions on single keys that follow.
                    false if may_allow(&request, &policies) => return Ok(()),
                    false => by_rule(Decision::Deny, "no policy allows it for any key"),
                    true if must_allow(&request, &policies) => {
                        by_rule(Decision::Allow, "the policies allow it for every key")
                    }
                    true => by_rule(Decision::Deny, "the policies do not allow it for every key"),
                }
            }
            Err(denial) => denial,
        };
        self.enforce(gate, requester, question, verdict)
    }

    /// The values of all keys that the policies read, for a decision that outlives the request's head.
    fn copy_keys(&self, keys: &dyn ConditionKeys) -> KeyValues {
        KeyValues::copy(keys, self.condition_keys())
    }

    /// Every key that a policy of this case reads.
    pub(super) fn condition_keys(&self) -> impl Iterator<Item = &ConditionKey> {
        let policies =
            self.grants.as_deref().map(|grants| self.policies(grants)).unwrap_or_default();
        policies.all().flat_map(|named| named.policy.condition_keys())
    }

    fn report(
        &self,
        audit: Option<&dyn AuditSink>,
        access_key: Option<&AccessKeyId>,
        context: &RequestContext,
        question: Question<'_>,
        verdict: Verdict<'_>,
    ) {
        let Some(audit) = audit else { return };
        audit.record(&AuditEvent {
            subject: self.subject(),
            access_key,
            action: question.action,
            resource: question.arn,
            owner: self.owner,
            context,
            is_allowed: verdict.decision == Decision::Allow,
            reason: verdict.reason,
        });
    }
}

/// A decision that waits for the object's tags and ACL.
pub(crate) struct PendingDecision {
    case: Case,
    rule: DecisionRule,
    action: String,
    arn: String,
    context: RequestContext,
    keys: KeyValues,
    access_key: Option<AccessKeyId>,
    audit: Option<Arc<dyn AuditSink>>,
    acl_use: Option<AclUse>,
}

impl PendingDecision {
    /// Decides on this revision, and reports.
    pub(crate) fn finish(&self, facts: ObjectFacts<'_>) -> bool {
        self.conclude(facts, true)
    }

    /// Decides on this revision. Reports a denial, and a permission if it `is_final`.
    pub(crate) fn conclude(&self, facts: ObjectFacts<'_>, is_final: bool) -> bool {
        let Self { case, rule, action, arn, context, keys, access_key, audit, acl_use } = self;
        let question = Question { action, arn, object: ObjectState::Read(facts) };
        let verdict = match case.admit(context) {
            Ok(grants) => {
                rule(&case.request(grants, (context, keys), question), &case.policies(grants))
            }
            Err(denial) => denial,
        };
        if is_final || verdict.decision != Decision::Allow {
            case.report(audit.as_deref(), access_key.as_ref(), context, question, verdict);
        }
        if is_final && verdict.decision == Decision::Allow {
            case.note_acl_use(acl_use.as_ref(), (context, keys), question);
        }
        verdict.decision == Decision::Allow
    }
}

impl fmt::Debug for PendingDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PendingDecision({} on {})", self.action, self.arn)
    }
}
