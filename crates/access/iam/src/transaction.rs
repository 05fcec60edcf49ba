//! One attempt of an operation: its reads, its question to the gate, and its batch.
//!
//! Single records carry no guard. Every change rewrites the tenant's record, so the guard on that record covers all reads.

use std::fmt::Display;
use std::time::Duration;

use futures::future::BoxFuture;
use kv::{Batch, Cursor, KeyRange, KvError, Write, commit_known, control};
use tenancy::access_keys::StagedKey;
use tenancy::action::iam::IamAction;
use tenancy::audit::RefusingRule;
use tenancy::identity::{
    IdentityRevision, NameEntry, OidcProvider, PolicyRef, SessionOrigin, canned, operator_key,
};
use tenancy::policy::{ConditionKey, ConditionKeys as _, EntityId, KeyValues};
use tenancy::{CredentialKind, IamResource, Principal, Refusal, Requester, formats};
use types::AccountId;

use crate::model::CANNED_ARN;
use crate::{
    Actor, EntityKind, EntityRef, Iam, IamError, IamResult, Identity, IdentityRecord, validation,
};

pub(crate) const BOUNDARY_KEY: &str = "iam:PermissionsBoundary";
/// Records that a scan holds at once.
pub(crate) const SCAN_ENTRIES: usize = 64;
/// The longest wait of a change behind the others of its tenant.
const TURN_WAIT: Duration = Duration::from_secs(30);

/// The helpers return boxed futures, so that no operation compiles their bodies again.
pub(crate) type Pending<'a, T> = BoxFuture<'a, IamResult<T>>;

/// A change to one record, which has been authorised.
pub(crate) type RecordEdit<'a> = dyn Fn(&mut IdentityRecord) -> IamResult<()> + Sync + 'a;

pub(crate) struct Transaction<'a> {
    pub(crate) iam: &'a Iam,
    pub(crate) actor: &'a Actor,
    pub(crate) account: AccountId,
    pub(crate) revision: IdentityRevision,
    pub(crate) batch: Batch,
    pub(crate) staged_key: Option<StagedKey>,
    /// Cleared for the keys of root, which format 1 has.
    pub(crate) needs_format_2: bool,
    /// A canned policy of format 4 that one of its records names.
    policy_of_format_4: Option<&'static str>,
}

impl Iam {
    pub(crate) fn begin<'a>(&'a self, actor: &'a Actor) -> Pending<'a, Transaction<'a>> {
        Box::pin(async move {
            if matches!(actor, Actor::Signed { principal, .. } if is_barred(principal)) {
                return Err(IamError::SessionRefused);
            }
            let account = actor.account();
            let revision = IdentityRevision::read(&*self.kv, account).await?;
            let missing = || IamError::NoSuchEntity(format!("There is no tenant {account}."));
            Ok(Transaction {
                iam: self,
                actor,
                account,
                revision: revision.ok_or_else(missing)?,
                batch: Batch::default(),
                staged_key: None,
                needs_format_2: true,
                policy_of_format_4: None,
            })
        })
    }

    /// Repeats `attempt` while it returns `None`, which stands for a conflict. All changes of a tenant conflict, so
    /// they take turns, and `attempt` must not make another.
    pub(crate) fn retry<'a, T: Send + 'a>(
        &'a self,
        actor: &'a Actor,
        attempt: &'a (dyn Fn() -> Pending<'a, Option<T>> + Sync),
    ) -> Pending<'a, T> {
        self.in_turn(actor, kv::transact(&self.runtime, attempt))
    }

    /// Runs `change` after the earlier changes of the actor's tenant in this process.
    pub(crate) fn in_turn<'a, T>(
        &'a self,
        actor: &'a Actor,
        change: impl Future<Output = IamResult<T>> + Send + 'a,
    ) -> Pending<'a, T> {
        Box::pin(async move {
            let turn = self.changes.turn(actor.account());
            let turn = runtime::timeout(&*self.runtime.clock, TURN_WAIT, turn).await;
            let _turn = turn.ok_or(kv::Contended)?;
            change.await
        })
    }

    /// An entity for a reply: a role's trust policy names its principals as they are today.
    pub(crate) fn shown(&self, mut identity: Identity) -> Pending<'_, Identity> {
        Box::pin(async move {
            if let IdentityRecord::Role(role) = &mut identity.record {
                role.trust.text = role.trust.shown(&*self.kv).await?;
            }
            Ok(identity)
        })
    }

    /// Authorises `action` on an entity, and changes its record. Returns the entity after the change.
    pub(crate) fn edit<'a>(
        &'a self,
        actor: &'a Actor,
        (action, target): (IamAction, EntityRef<'a>),
        keys: &'a KeyValues,
        edit: &'a RecordEdit<'a>,
    ) -> Pending<'a, Identity> {
        let attempt = move || async move {
            let mut tx = self.begin(actor).await?;
            let mut identity = tx.load_own(action, target, keys.clone()).await?;
            let was_disabled = target.kind == EntityKind::User && identity.record.is_disabling();
            edit(&mut identity.record)?;
            if was_disabled && !identity.record.is_disabling() {
                tx.revoke_role_sessions(&identity.head().id).await?;
            }
            tx.put(&identity.record)?;
            Ok(tx.commit().await?.map(|()| identity))
        };
        self.in_turn(actor, kv::transact(&self.runtime, attempt))
    }
}

/// AWS lets no session of GetFederationToken call IAM, and one of GetSessionToken only after MFA, which does not exist here.
fn is_barred(principal: &Principal) -> bool {
    let CredentialKind::Temporary(session) = &principal.credential else { return false };
    match session.origin {
        SessionOrigin::Federated { .. } => true,
        SessionOrigin::Key(_) => session.policies.is_none() && !session.is_login,
        SessionOrigin::Role { .. }
        | SessionOrigin::Directory { .. }
        | SessionOrigin::Password { .. } => false,
    }
}

impl<'t> Transaction<'t> {
    /// Asks the gate. A denial quotes `shown` and never `arn`, whose stored path would reveal that the entity exists.
    pub(crate) fn authorize<'a>(
        &'a self,
        action: IamAction,
        arn: &'a str,
        keys: &'a KeyValues,
        shown: &'a (dyn Display + Sync),
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let Actor::Signed { principal, context, client } = self.actor else { return Ok(()) };
            let keys = &keys.clone().with(client);
            let requester = Requester { caller: principal.into(), context, keys, acl_use: None };
            let resource = IamResource { owner: self.account, arn: arn.to_owned(), trust: None };
            match self.iam.gate.authorize_iam(requester, action, resource).await {
                Ok(()) => {
                    let confined = self.iam.confine(principal, action).await;
                    if matches!(confined, Err(IamError::Denied(_))) {
                        self.report_refusal(action, arn, RefusingRule::LimitedKey).await;
                    }
                    confined
                }
                Err(Refusal::NotPrimary(refusal)) => Err(refusal.into()),
                Err(Refusal::Kv(error)) => Err(error.into()),
                Err(_) => {
                    let subject = self.iam.gate.subject_to_show(principal).await;
                    let caller =
                        subject.map_or(principal.access_key.to_string(), |s| s.to_string());
                    Err(IamError::Denied(format!(
                        "User: {caller} is not authorized to perform: {} on resource: {shown}",
                        action.name()
                    )))
                }
            }
        })
    }

    pub(crate) async fn report_refusal(&self, action: IamAction, arn: &str, rule: RefusingRule) {
        if let Actor::Signed { principal, context, .. } = self.actor {
            self.iam.gate.report_refusal(principal, context, action.name(), arn, rule).await;
        }
    }

    /// Finds an entity and authorises `action` on it. Only an authorised caller learns that it is missing.
    pub(crate) fn load<'a>(
        &'a self,
        action: IamAction,
        target: EntityRef<'a>,
        keys: KeyValues,
    ) -> Pending<'a, Identity> {
        Box::pin(async move {
            let Some(identity) = self.find(target).await? else {
                let arn = match target.kind {
                    EntityKind::Policy | EntityKind::Provider => target.name.to_owned(),
                    kind => self.arn(kind, "/", target.name),
                };
                self.authorize(action, &arn, &keys, &target).await?;
                return Err(target.missing());
            };
            self.authorize(action, &identity.arn, &with_resource_keys(keys, &identity), &target)
                .await?;
            Ok(identity)
        })
    }

    /// [`Self::load`] for a change, which a canned policy does not allow.
    pub(crate) async fn load_own(
        &self,
        action: IamAction,
        target: EntityRef<'_>,
        keys: KeyValues,
    ) -> IamResult<Identity> {
        let identity = self.load(action, target, keys).await?;
        if identity.is_canned() {
            let message = format!("Policy {} is built in and cannot be changed.", identity.arn);
            return Err(IamError::InvalidInput(message));
        }
        Ok(identity)
    }

    pub(crate) fn arn(&self, kind: EntityKind, path: &str, name: &str) -> String {
        format!("arn:aws:iam::{}:{}{path}{name}", self.account, kind.word())
    }

    /// Looks a further entity up, after the operation has been authorised.
    pub(crate) async fn require(&self, target: EntityRef<'_>) -> IamResult<Identity> {
        self.find(target).await?.ok_or_else(|| target.missing())
    }

    fn find<'a>(&'a self, target: EntityRef<'a>) -> Pending<'a, Option<Identity>> {
        Box::pin(async move {
            let EntityRef { kind, name } = target;
            let canned = |name| canned::find(name).filter(|_| kind == EntityKind::Policy);
            let is_by_arn = matches!(kind, EntityKind::Policy | EntityKind::Provider);
            let is_operator = matches!(self.actor, Actor::Operator(_));
            if !is_by_arn || (is_operator && !name.starts_with("arn:")) {
                let short = OidcProvider::name_of(name).filter(|_| is_by_arn).unwrap_or(name);
                kind.validate_name(short)?;
                let found = self.by_name(kind, short).await?;
                return Ok(found.or_else(|| canned(name).map(Identity::of_canned)));
            }
            if let Some(policy) = name.strip_prefix(CANNED_ARN).and_then(canned) {
                return Ok(Some(Identity::of_canned(policy)));
            }
            // The ARN must be exact, so that a condition on `iam:PolicyARN` sees the policy that is used.
            let found = self.by_name(kind, name_in_arn(target)?).await?;
            Ok(found.filter(|found| found.arn == name))
        })
    }

    pub(crate) async fn by_name(
        &self,
        kind: EntityKind,
        name: &str,
    ) -> IamResult<Option<Identity>> {
        let Ok(key) = kind.name_key(self.account, name) else { return Ok(None) };
        match control::read::<NameEntry>(&*self.iam.kv, &key).await? {
            Some((entry, _)) => self.by_id(kind, &entry.id).await,
            None => Ok(None),
        }
    }

    pub(crate) fn by_id<'a>(
        &'a self,
        kind: EntityKind,
        id: &'a EntityId,
    ) -> Pending<'a, Option<Identity>> {
        Box::pin(async move {
            let key = kind.record_key(self.account, id)?;
            let Some(found) = self.iam.kv.get(&key).await? else { return Ok(None) };
            let record = kind.decode(&key, &found.value)?;
            let boundary = match record.boundary() {
                Some(policy) => self.policy(policy).await?,
                None => None,
            };
            let (arn, boundary_arn) = (record.arn(self.account), boundary.map(|policy| policy.arn));
            Ok(Some(Identity { arn, record, boundary_arn }))
        })
    }

    pub(crate) async fn policy(&self, policy: &PolicyRef) -> IamResult<Option<Identity>> {
        match policy {
            PolicyRef::Canned(name) => Ok(canned::find(name).map(Identity::of_canned)),
            PolicyRef::Managed(id) => self.by_id(EntityKind::Policy, id).await,
        }
    }

    /// Visits every record of a kind in the account. The quotas bound their number.
    pub(crate) fn visit<'a>(
        &'a self,
        kind: EntityKind,
        visit: &'a mut (dyn FnMut(&IdentityRecord) + Send),
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let prefix = control::IDENTITY.prefix(&[&self.account, &kind.word()]);
            let range = KeyRange::prefix(&prefix.map_err(KvError::from)?);
            let mut cursor = Cursor::live(&*self.iam.kv, range).page_entries(SCAN_ENTRIES);
            while let Some(entry) = cursor.next().await? {
                visit(&kind.decode(&entry.key, &entry.value)?);
            }
            Ok(())
        })
    }

    /// The keys of all names of a kind in the account.
    pub(crate) fn names(&self, kind: EntityKind) -> Result<KeyRange, KvError> {
        Ok(KeyRange::prefix(&control::IDENTITY_NAME.prefix(&[&self.account, &kind.word()])?))
    }

    pub(crate) fn count(&self, kind: EntityKind) -> Pending<'_, usize> {
        Box::pin(async move {
            let mut cursor = Cursor::live(&*self.iam.kv, self.names(kind)?).page_entries(1000);
            let mut count = 0;
            while cursor.next().await?.is_some() {
                count += 1;
            }
            Ok(count)
        })
    }

    /// Refuses one more entity of a kind beyond its quota. It counts the names only if the tenant's record has no count,
    /// or one that would refuse.
    pub(crate) async fn require_room(&mut self, kind: EntityKind) -> IamResult<()> {
        let count = match self.stored_count(kind).copied() {
            Some(count) if count < kind.quota().max => count,
            _ => self.count(kind).await?,
        };
        self.revision.account.identity_counts.insert(kind.word().to_owned(), count);
        kind.quota().check(count + 1)
    }

    fn stored_count(&mut self, kind: EntityKind) -> Option<&mut usize> {
        self.revision.account.identity_counts.get_mut(kind.word())
    }

    pub(crate) fn put(&mut self, record: &IdentityRecord) -> Result<(), KvError> {
        let key = record.kind().record_key(self.account, &record.head().id)?;
        self.batch.put(key, record.encode()?);
        for policy in record.attached().iter().chain(record.boundary()) {
            if let PolicyRef::Canned(name) = policy
                && let Some(policy) = canned::find(name).filter(|it| it.needs_format_4())
            {
                self.policy_of_format_4 = Some(policy.name);
            }
        }
        Ok(())
    }

    pub(crate) fn put_name(&mut self, record: &IdentityRecord) -> Result<(), KvError> {
        let entry = NameEntry { v: control::FORMAT_VERSION, id: record.head().id.clone() };
        let key = record.kind().name_key(self.account, &record.head().name)?;
        if let Some(count) = self.stored_count(record.kind()) {
            *count = count.saturating_add(1);
        }
        control::put(&mut self.batch, key, None, &entry)
    }

    pub(crate) fn delete_name(&mut self, kind: EntityKind, name: &str) -> Result<(), KvError> {
        if let Some(count) = self.stored_count(kind) {
            *count = count.saturating_sub(1);
        }
        self.batch.write(Write::Delete(kind.name_key(self.account, name)?));
        Ok(())
    }

    /// Deletes an entity with its name, and ends it as an operator.
    pub(crate) fn delete_entity(&mut self, record: &IdentityRecord) -> Result<(), KvError> {
        let (kind, head) = (record.kind(), record.head());
        self.batch.write(Write::Delete(kind.record_key(self.account, &head.id)?));
        self.batch.write(Write::Delete(operator_key(self.account, Some(&head.id))?));
        self.delete_name(kind, &head.name)
    }

    pub(crate) async fn require_format_3(&self) -> IamResult<()> {
        formats::is_format_3(&*self.iam.kv).await?.then_some(()).ok_or(IamError::NeedsFormat3)
    }

    /// Refuses the batch on a standby, and under a format that lacks what it writes.
    pub(crate) async fn require_committable(&self) -> IamResult<()> {
        self.revision.require_writable()?;
        if let Some(policy) = self.policy_of_format_4
            && !formats::is_format_4(&*self.iam.kv).await?
        {
            return Err(IamError::InvalidInput(needs_format_4(policy)));
        }
        if self.needs_format_2 && !formats::is_format_2(&*self.iam.kv).await? {
            return Err(IamError::NeedsFormat2);
        }
        Ok(())
    }

    /// Raises the identity revision and commits; `None` after a conflict.
    pub(crate) fn commit(self) -> Pending<'t, Option<()>> {
        Box::pin(async move {
            self.require_committable().await?;
            let Self { iam, revision, mut batch, staged_key, .. } = self;
            // A new entity or key guards the absence of its name. Any other change stays within its entity's limits, and
            // an entity cannot be deleted before its policies and memberships.
            if !batch.guards.iter().any(|guard| matches!(guard, kv::Guard::Absent(_))) {
                batch.frees_room();
            }
            revision.raise(&mut batch)?;
            let committed = commit_known(&*iam.kv, (iam.writer)(), batch).await?;
            if let Some((staged, revision)) = staged_key.zip(committed) {
                iam.access_keys.apply(&staged, revision);
            }
            Ok(committed.map(drop))
        })
    }
}

/// The name at the end of the ARN of a policy or provider.
fn name_in_arn(EntityRef { kind, name: arn }: EntityRef<'_>) -> IamResult<&str> {
    validation::printable("ARN", arn, 20..=2048)?;
    let resource = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(':'));
    let name = resource.and_then(|(_, rest)| rest.strip_prefix(kind.word())?.strip_prefix('/'));
    let name = name.ok_or_else(|| IamError::InvalidInput(format!("ARN {arn} is not valid.")))?;
    Ok(name.rsplit_once('/').filter(|_| kind == EntityKind::Policy).map_or(name, |(_, last)| last))
}

/// Adds the entity's tags, and its boundary unless the request sets another.
pub(crate) fn with_resource_keys(mut keys: KeyValues, identity: &Identity) -> KeyValues {
    for (key, value) in &identity.head().tags {
        keys.push(&format!("aws:ResourceTag/{key}"), value);
        keys.push(&format!("iam:ResourceTag/{key}"), value);
    }
    if let Some(arn) = &identity.boundary_arn
        && keys.values(&ConditionKey::new(BOUNDARY_KEY)).is_empty()
    {
        keys.push(BOUNDARY_KEY, arn);
    }
    keys
}

/// The refusal of a canned policy that release 0.3 lacks.
pub(crate) fn needs_format_4(policy: &str) -> String {
    format!("The policy {policy} needs format 4: run `undercroft upgrade finalize` first.")
}
