//! The gate finds a resource and the caller's policies, asks [`crate::policy::decide`], and makes the proof. Nothing else makes proofs.
//!
//! A request costs one look-up: of the resource's record and the caller's tenant together. Their revisions validate the caches.

mod acl_use;
mod authors;
mod blocked_replicas;
mod cache;
mod case;
mod explain;
mod forks;
mod functions;
mod grants;
mod iam;
mod implied;
mod key_uses;
mod look_ups;
mod ordinary;
mod pace;
mod prospects;
mod queue;
mod resolve;
mod services;
mod simulate;
mod table;
#[cfg(test)]
mod tests;
mod twins;
mod upload;

use std::sync::Arc;

use kv::{Kv, KvError};
use types::{BucketName, ErrorKind, ObjectKey, UnixMillis};

use self::blocked_replicas::RefusedReplicas;
use self::cache::GateCache;
use self::case::Case;
use self::key_uses::KeyUses;
use self::pace::DecisionPacer;
use crate::account::{self, Tenant};
use crate::action::{Action, ListAllMyBuckets, ReadOwnSettings, ReplicateOwnBucket};
use crate::audit::{AuditSink, ChangeEvent, RefusingRule};
use crate::policy::{ConditionKeys, Decision, KeyValues, RequestContext, Subject, decide_denies};
use crate::site::{NotPrimary, WriteHold};
use crate::{Authorized, BucketRef, ObjectRef, Principal, TenantQueues};

pub use acl_use::AclUse;
pub use blocked_replicas::BlockedReplica;
pub(crate) use case::PendingDecision;
pub use explain::{DecisionCause, ExplainedCaller, Explanation};
pub use key_uses::KeyUse;
pub use resolve::Resource;
pub use services::InternalBucket;
pub use simulate::{SimulatedDecision, SimulatedIdentity, Simulation};
pub use table::TableCase;
pub use upload::UploadProof;

/// The gate said no.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// There is no bucket of that name.
    #[error("the bucket does not exist")]
    NoSuchBucket,
    /// The caller may not do this to this resource.
    #[error("access denied")]
    AccessDenied,
    /// The action is a write, and this site takes none.
    #[error(transparent)]
    NotPrimary(#[from] NotPrimary),
    /// The gate could not find out, and so denies.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl Refusal {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoSuchBucket => ErrorKind::NotFound,
            Self::AccessDenied => ErrorKind::Denied,
            Self::NotPrimary(refusal) => refusal.kind(),
            Self::Kv(error) => error.kind(),
        }
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub enum Caller<'a> {
    /// The holder of a key.
    Signed(&'a Principal),
    /// A caller without a key: anonymous, a service of this server, or a web identity.
    Unsigned(Option<&'a Subject>),
}

impl<'a> Caller<'a> {
    fn principal(self) -> Option<&'a Principal> {
        match self {
            Self::Signed(principal) => Some(principal),
            Self::Unsigned(_) => None,
        }
    }
}

impl<'a> From<&'a Principal> for Caller<'a> {
    fn from(principal: &'a Principal) -> Self {
        Self::Signed(principal)
    }
}

/// `None` is an anonymous caller.
impl<'a> From<Option<&'a Principal>> for Caller<'a> {
    fn from(principal: Option<&'a Principal>) -> Self {
        principal.map_or(Self::Unsigned(None), Self::Signed)
    }
}

/// The caller and the circumstances of a request.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    /// The sender.
    pub caller: Caller<'a>,
    /// The client, the transport and the time.
    pub context: &'a RequestContext,
    /// The condition keys of the request.
    pub keys: &'a dyn ConditionKeys,
    /// The gate marks it when only an ACL allows the request. That takes a second evaluation.
    pub acl_use: Option<&'a AclUse>,
}

impl<'a> Requester<'a> {
    /// For a request that has no condition keys of its own.
    pub fn new(caller: impl Into<Caller<'a>>, context: &'a RequestContext) -> Self {
        static NO_KEYS: KeyValues = KeyValues::new();
        Self { caller: caller.into(), context, keys: &NO_KEYS, acl_use: None }
    }
}

/// Authorizes every action. Clones share the caches.
#[derive(Clone)]
pub struct Gate {
    kv: Arc<dyn Kv>,
    cache: Arc<GateCache>,
    key_uses: Arc<KeyUses>,
    refused_replicas: Arc<RefusedReplicas>,
    costly_decisions: TenantQueues,
    write_hold: WriteHold,
    /// The region in the ARNs of tables.
    region: Arc<str>,
    audit: Option<Arc<dyn AuditSink>>,
}

impl Gate {
    /// Over the records of `kv`, in the region `us-east-1`, without an audit log.
    pub fn new(kv: Arc<dyn Kv>) -> Self {
        let (cache, key_uses, costly_decisions) = Default::default();
        Self {
            kv,
            cache,
            key_uses,
            refused_replicas: Arc::default(),
            costly_decisions,
            write_hold: WriteHold::default(),
            region: "us-east-1".into(),
            audit: None,
        }
    }

    /// The same gate for another region.
    #[must_use]
    pub fn in_region(self, region: &str) -> Self {
        Self { region: region.into(), ..self }
    }

    /// The region in the ARNs of tables.
    pub fn region(&self) -> &str {
        &self.region
    }

    /// The switch that holds back all writes through this gate and its clones.
    pub fn write_hold(&self) -> &WriteHold {
        &self.write_hold
    }

    /// The answer to a write that needs no proof, such as an operator's; `None` if this process takes writes. It costs a read.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn site_refusal(&self) -> Result<Option<NotPrimary>, KvError> {
        let by_role = crate::site::refusal(&*self.kv).await?;
        Ok(by_role.or_else(|| self.write_hold.refusal()))
    }

    /// Whether the last look-up of this tenant has found that the site takes no writes. It reads nothing.
    pub fn is_read_only(&self, tenant: types::AccountId) -> bool {
        self.cache.tenants.get(&tenant).is_some_and(|tenant| tenant.read_only.is_some())
    }

    /// The same gate, which reports its decisions to `audit`.
    #[must_use]
    pub fn audited_by(self, audit: Option<Arc<dyn AuditSink>>) -> Self {
        Self { audit, ..self }
    }

    /// The receiver of this gate's reports, if the process keeps an audit log.
    pub fn audit_sink(&self) -> Option<Arc<dyn AuditSink>> {
        self.audit.clone()
    }

    /// Reports that `action` has issued this temporary key, so that the audit log ties the key to the request that asked for it.
    pub fn report_session(
        &self,
        (key, subject): (&crate::AccessKey, &crate::policy::Subject),
        action: &str,
        context: &crate::RequestContext,
    ) {
        let Some(audit) = &self.audit else { return };
        audit.record(&crate::audit::AuditEvent {
            subject: Some(subject),
            access_key: Some(&key.id),
            action,
            resource: &subject.to_string(),
            owner: key.account,
            context,
            is_allowed: true,
            reason: crate::policy::Reason::Rule("STS has issued this session"),
        });
    }

    /// Reports that `rule`, which is no policy, has refused the caller an action.
    #[runtime::boxed]
    pub async fn report_refusal(
        &self,
        caller: &Principal,
        context: &RequestContext,
        action: &str,
        resource: &str,
        rule: RefusingRule,
    ) {
        let owner = match rule {
            RefusingRule::OtherTenant(owner) => owner,
            _ => caller.account,
        };
        let Some(audit) = &self.audit else { return };
        let subject = self.subject_to_show(caller).await;
        audit.record(&crate::audit::AuditEvent {
            subject: subject.as_ref(),
            access_key: Some(&caller.access_key),
            action,
            resource,
            owner,
            context,
            is_allowed: false,
            reason: rule.reason(),
        });
    }

    /// Reports an operator's change to the audit log.
    pub fn report_change(&self, change: &ChangeEvent<'_>) {
        if let Some(audit) = &self.audit {
            audit.record_change(change);
        }
    }

    /// [`Self::authorize_request`] for a signed request without condition keys.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn authorize<A: Action<Resource: Resource>>(
        &self,
        caller: &Principal,
        resource: impl Into<<A::Resource as Resource>::Name>,
        context: &RequestContext,
    ) -> Result<Authorized<A>, Refusal> {
        self.authorize_request(Requester::new(caller, context), resource.into()).await
    }

    /// Finds the resource and decides whether the requester may perform `A` on it. The action's [`Resource`] says what names one.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn authorize_request<A: Action<Resource: Resource>>(
        &self,
        requester: Requester<'_>,
        resource: <A::Resource as Resource>::Name,
    ) -> Result<Authorized<A>, Refusal> {
        let (resource, case) = A::Resource::resolve(self, requester.caller, resource).await?;
        self.prove(&case, requester, resource)
    }

    /// Whether the requester may perform `A`, without a proof and without an entry in the audit log.
    ///
    /// # Errors
    /// The resource is missing or cannot be looked up.
    pub async fn permits<A: Action<Resource: Resource>>(
        &self,
        requester: Requester<'_>,
        resource: <A::Resource as Resource>::Name,
    ) -> Result<bool, Refusal> {
        let (resource, case) = A::Resource::resolve(self, requester.caller, resource).await?;
        let arn = case.arn_for(A::NAME, resource.arn(&case));
        let question = case::Question::of::<A>(&arn);
        Ok(case.decide(requester, question).decision == Decision::Allow
            && case.twin_denial(requester, question).is_none())
    }

    /// Whether a statement may deny `A`, as opposed to a missing allow. It makes no entry in the audit log.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up.
    pub async fn denies<A: Action<Resource = ObjectRef>>(
        &self,
        requester: Requester<'_>,
        object: (BucketName, ObjectKey),
    ) -> Result<bool, Refusal> {
        let (object, case) = ObjectRef::resolve(self, requester.caller, object).await?;
        let arn = object.arn(&case);
        let question = case::Question::of::<A>(&arn);
        Ok(case.decide_by(requester, question, decide_denies).decision != Decision::Allow)
    }

    /// Refuses a requester who may perform `A` on no object of the bucket. It grants nothing.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up, or the requester may perform `A` on none of its objects.
    pub async fn require_any<A: Action<Resource = ObjectRef>>(
        &self,
        requester: Requester<'_>,
        bucket: BucketName,
    ) -> Result<(), Refusal> {
        let (bucket, case) = BucketRef::resolve(self, requester.caller, bucket).await?;
        let objects = format!("{}/", bucket.arn(&case));
        case.require_under(self, requester, case::Question::of::<A>(&objects), false)
    }

    /// Looks the bucket up once and gives one answer for each key, in order. Each has condition keys of its own.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up, or this site takes no writes.
    pub async fn authorize_entries<A: Action<Resource = ObjectRef>>(
        &self,
        requester: Requester<'_>,
        bucket: BucketName,
        entries: Vec<(ObjectKey, impl ConditionKeys)>,
    ) -> Result<Vec<Result<Authorized<A>, Refusal>>, Refusal> {
        let (bucket, case) = BucketRef::resolve(self, requester.caller, bucket).await?;
        let tenant = requester.caller.principal().map_or(bucket.owner, |it| it.account);
        let (mut answers, mut pacer) = (Vec::new(), DecisionPacer::new(self, tenant));
        for (key, keys) in entries {
            let object = ObjectRef { bucket: bucket.clone(), key };
            match self.prove(&case, Requester { keys: &keys, ..requester }, object) {
                // This holds for every key, and clients retry only a request that fails as a whole.
                Err(refusal @ Refusal::NotPrimary(_)) => return Err(refusal),
                answer => answers.push(answer),
            }
            pacer.spend(case.steps.take()).await;
        }
        Ok(answers)
    }

    /// [`Self::permits`] for each key of a bucket, with one look-up.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up.
    pub async fn permits_entries<A: Action<Resource = ObjectRef>>(
        &self,
        requester: Requester<'_>,
        bucket: BucketName,
        entries: &[(&str, impl ConditionKeys)],
    ) -> Result<Vec<bool>, Refusal> {
        let (bucket, case) = BucketRef::resolve(self, requester.caller, bucket).await?;
        let tenant = requester.caller.principal().map_or(bucket.owner, |it| it.account);
        let (mut answers, mut pacer) = (Vec::new(), DecisionPacer::new(self, tenant));
        for (key, keys) in entries {
            let (arn, requester) =
                (format!("{}/{key}", bucket.arn(&case)), Requester { keys, ..requester });
            let question = case::Question::of::<A>(&arn);
            answers.push(
                case.decide(requester, question).decision == Decision::Allow
                    && case.twin_denial(requester, question).is_none(),
            );
            pacer.spend(case.steps.take()).await;
        }
        Ok(answers)
    }

    /// Lets the server list a tenant's buckets, to show a caller those that it may use.
    pub fn own_bucket_list(&self, account: types::AccountId) -> Authorized<ListAllMyBuckets> {
        Authorized::new(None, account, None)
    }

    /// Lets the server read a bucket's CORS rules, website and logging, which it applies for every caller.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up.
    #[runtime::boxed]
    pub async fn own_settings(
        &self,
        bucket: BucketName,
    ) -> Result<Authorized<ReadOwnSettings>, Refusal> {
        let (bucket, case) = BucketRef::resolve(self, Caller::Unsigned(None), bucket).await?;
        Ok(Authorized::new(None, bucket, None).with_floor(case.floor))
    }

    /// Lets the server read a bucket's versions for its replication targets, and set up their rules for an operator.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up.
    #[runtime::boxed]
    pub async fn own_replication(
        &self,
        bucket: BucketName,
    ) -> Result<Authorized<ReplicateOwnBucket>, Refusal> {
        Ok(Authorized::new(None, self.own_settings(bucket).await?.into_resource(), None))
    }

    /// The user, role or root behind a principal.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`] when its key, user or role was revoked, its user is disabled, or it has expired by `now`.
    #[runtime::boxed]
    pub async fn subject(
        &self,
        principal: &Principal,
        now: UnixMillis,
    ) -> Result<Subject, Refusal> {
        let (_, case) =
            types::AccountId::resolve(self, principal.into(), principal.account).await?;
        let grants = case.standing(now).map_err(|_| Refusal::AccessDenied)?;
        Ok(grants.subject.clone())
    }

    /// [`Self::subject`] for logs and messages, which also name a disabled user. `None` when it is revoked or cannot be read.
    #[runtime::boxed]
    pub async fn subject_to_show(&self, principal: &Principal) -> Option<Subject> {
        let found = types::AccountId::resolve(self, principal.into(), principal.account).await;
        let (_, case) = found.ok()?;
        case.subject().cloned()
    }

    /// The ARNs for which the principal's own policies allow something, with `*` for each wildcard. They tell a caller who may
    /// not list buckets or tables what to try. They grant nothing, and the resources may not exist.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn named_resources(
        &self,
        principal: &Principal,
        context: &RequestContext,
    ) -> Result<Vec<String>, Refusal> {
        let (_, case) =
            types::AccountId::resolve(self, principal.into(), principal.account).await?;
        Ok(case.named_resources(context))
    }

    /// Whether a tenant with this account exists.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn has_tenant(&self, account: types::AccountId) -> Result<bool, Refusal> {
        Ok(account::find(self.kv.as_ref(), account).await?.is_some())
    }

    /// The tenant that has this e-mail address.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn tenant_with_email(
        &self,
        email: &crate::EmailAddress,
    ) -> Result<Option<types::AccountId>, Refusal> {
        Ok(account::with_email(self.kv.as_ref(), email).await?)
    }

    /// Whether a principal acts for this tenant.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`] when it does not, or there is none.
    #[runtime::boxed]
    pub async fn is_tenant(&self, principal: &Principal, tenant: &Tenant) -> Result<(), Refusal> {
        let account = match tenant {
            Tenant::Number(number) => Some(*number),
            Tenant::Name(name) => account::named(self.kv.as_ref(), name).await?,
        };
        if account == Some(principal.account) { Ok(()) } else { Err(Refusal::AccessDenied) }
    }

    fn prove<A: Action<Resource: Resource>>(
        &self,
        case: &Case,
        requester: Requester<'_>,
        resource: A::Resource,
    ) -> Result<Authorized<A>, Refusal> {
        let arn = case.arn_for(A::NAME, resource.arn(case));
        let question = case::Question::of::<A>(&arn);
        let pending = case
            .require(self, requester, question, A::EFFECT)
            .inspect_err(|_| self.refused_replicas.note(case, requester, question))?;
        let proof = Authorized::new(requester.caller.principal().cloned(), resource, pending);
        Ok(proof.with_floor(case.floor).with_twin(case.pending_twin(self, requester, question)))
    }
}
