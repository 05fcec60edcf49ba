//! Reads the subject and the policies behind a key or a session, all at one revision.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kv::{KvError, Reader, control};
use types::{AccessKeyId, AccountId, Revision, UnixMillis};

use super::cache::GateCache;
use super::{Caller, Gate};
use crate::access_keys::Listed;
use crate::identity::{
    AuthorIdentity, Entity, Group, ManagedPolicy, PolicyRef, PolicySet, RightsHolder, Role,
    RoleCaller, Session, SessionOrigin, SessionTerms, SourceKey, User, canned, record_key,
};
use crate::policy::{EntityId, NamedPolicy, Policy, PolicyKind, Subject, SubjectKind};
use crate::{CredentialKind, Principal, access_keys, account};

/// A caller and the policies that follow it to every resource.
pub(super) struct Grants {
    pub(super) subject: Subject,
    pub(super) identity: Vec<NamedPolicy>,
    pub(super) boundary: Option<NamedPolicy>,
    pub(super) session: Option<Vec<NamedPolicy>>,
    pub(super) expires_at: Option<UnixMillis>,
    /// Set when the user behind the caller, or one of its groups, is disabled.
    pub(super) is_disabled: bool,
    /// See [`CredentialKind::Operator`].
    pub(super) is_operator: bool,
    /// The tenant of the user that assumed the caller's role, if that is not the role's tenant.
    other_tenant: Option<TenantRevision>,
    /// The identity revision of the caller's tenant at which they were read; `None` if no record describes the caller.
    pub(super) read_at: Option<Revision>,
    /// The time, in Unix milliseconds, at which the use of the key was last noted.
    pub(super) use_noted_at: AtomicU64,
}

#[derive(Clone, Copy)]
struct TenantRevision {
    account: AccountId,
    revision: Revision,
}

impl Grants {
    pub(super) fn new(subject: Subject) -> Self {
        Self {
            subject,
            identity: Vec::new(),
            boundary: None,
            session: None,
            expires_at: None,
            is_disabled: false,
            is_operator: false,
            other_tenant: None,
            read_at: None,
            use_noted_at: AtomicU64::new(0),
        }
    }

    /// Sets the policies of a session. The policy of its key becomes the boundary; `false` if there is one already.
    fn narrow(&mut self, policies: Vec<NamedPolicy>) -> bool {
        let of_key = self.session.replace(policies).and_then(|mut all| all.pop());
        of_key.is_none_or(|policy| self.boundary.replace(policy).is_none())
    }

    /// The grants of this caller's guest, who has no rights but those of its session policies.
    fn into_guest(mut self, name: &str) -> Option<Self> {
        let issuer = match self.subject.kind {
            SubjectKind::User(user) => Some(user),
            _ => None,
        };
        let is_of_root = issuer.is_none();
        self.subject.kind = SubjectKind::Federated { name: name.to_owned(), issuer, is_of_root };
        self.narrow(Vec::new()).then_some(self)
    }

    pub(super) fn root(account: AccountId) -> Self {
        Self::new(Subject::new(Some(account), SubjectKind::Root))
    }
}

/// Parses an identity policy. One that cannot be parsed denies everything.
pub(super) fn compile(name: String, text: &str) -> NamedPolicy {
    let policy = Policy::parse(text, PolicyKind::Identity).unwrap_or_else(|error| {
        tracing::error!(%error, name, "a stored policy cannot be parsed, and denies everything");
        Policy::deny_all()
    });
    NamedPolicy { name, policy: Arc::new(policy) }
}

impl Gate {
    /// The caller's grants at its tenant's identity `revision` or a later one; `None` when it was revoked.
    pub(super) async fn grants(
        &self,
        caller: Caller<'_>,
        revision: Option<Revision>,
    ) -> Result<Option<Arc<Grants>>, KvError> {
        let principal = match caller {
            Caller::Signed(principal) => principal,
            Caller::Unsigned(subject) => {
                let anonymous = || Subject::new(None, SubjectKind::Anonymous);
                let keyless = subject.filter(|subject| subject.account.is_none());
                return Ok(Some(Arc::new(Grants::new(keyless.cloned().unwrap_or_else(anonymous)))));
            }
        };
        if principal.credential == CredentialKind::Configured {
            return Ok(Some(Arc::new(Grants::root(principal.account))));
        }
        if principal.credential == CredentialKind::Operator {
            let grants = Grants { is_operator: true, ..Grants::root(principal.account) };
            return Ok(Some(Arc::new(grants)));
        }
        // The cache goes by the key's id, and an author's grants are not those of its key.
        if !matches!(principal.credential, CredentialKind::Author(_))
            && let Some((read_at, grants)) = self.cache.grants.get(&principal.access_key)
            && Some(read_at) == revision
            && self.is_unchanged(grants.other_tenant).await?
        {
            return Ok(Some(grants));
        }
        let load = |snapshot| self.load_grants(snapshot, principal);
        Box::pin(kv::read_snapshot(&*self.kv, load)).await
    }

    async fn is_unchanged(&self, tenant: Option<TenantRevision>) -> Result<bool, KvError> {
        let Some(tenant) = tenant else { return Ok(true) };
        let found = self.kv.get(&account::record_key(tenant.account)?).await?;
        Ok(found.is_some_and(|found| found.revision == tenant.revision))
    }

    #[runtime::boxed]
    async fn load_grants(
        &self,
        snapshot: Arc<dyn Reader>,
        principal: &Principal,
    ) -> Result<Option<Arc<Grants>>, KvError> {
        let mut reader = GrantsReader::new(&*snapshot, &self.cache, principal.account);
        let Some(tenant) = snapshot.get(&account::record_key(principal.account)?).await? else {
            return Ok(None);
        };
        let dated = |grants| Arc::new(Grants { read_at: Some(tenant.revision), ..grants });
        let grants = match &principal.credential {
            CredentialKind::Temporary(session) => reader.session(session).await?,
            CredentialKind::Author(author) => {
                return Ok(reader.author(author).await?.map(dated));
            }
            _ => reader.key(&principal.access_key).await?,
        };
        // A revocation is not cached: a program of format 1 enables a key without raising the revision.
        let Some(grants) = grants.map(dated) else { return Ok(None) };
        let entry = (tenant.revision, grants.clone());
        self.cache.grants.insert(principal.access_key.clone(), entry, reader.text_bytes);
        Ok(Some(grants))
    }
}

/// Reads the identities of one tenant from a snapshot.
pub(super) struct GrantsReader<'a> {
    snapshot: &'a dyn Reader,
    cache: &'a GateCache,
    account: AccountId,
    /// The length of the inline policies that it has parsed.
    text_bytes: usize,
}

impl<'a> GrantsReader<'a> {
    pub(super) fn new(snapshot: &'a dyn Reader, cache: &'a GateCache, account: AccountId) -> Self {
        Self { snapshot, cache, account, text_bytes: 0 }
    }

    async fn key(&mut self, id: &AccessKeyId) -> Result<Option<Grants>, KvError> {
        let key = access_keys::holder(self.snapshot, id).await?;
        let Some(key) = key.filter(|key| key.account == self.account) else { return Ok(None) };
        let grants = match &key.user {
            Some(user) => self.user(user).await?,
            None => Some(Grants::root(key.account)),
        };
        let session = self.key_policy(&key);
        let expires_at = key.limits.expires_at_ms;
        Ok(grants.map(|grants| Grants { session, expires_at, ..grants }))
    }

    fn key_policy(&mut self, key: &Listed) -> Option<Vec<NamedPolicy>> {
        let text = key.limits.policy.as_deref()?;
        Some(vec![self.inline(format!("the policy of key {}", key.id), text)])
    }

    async fn author(&mut self, author: &AuthorIdentity) -> Result<Option<Grants>, KvError> {
        let grants = match &author.holder {
            RightsHolder::Root => Some(Grants::root(self.account)),
            RightsHolder::User(id) => self.user(id).await?,
            RightsHolder::Role { role, name } => self.role(role, name).await?,
            RightsHolder::Directory { name, groups } => {
                Some(self.directory_user(name, groups).await?)
            }
        };
        let Some(mut grants) = grants else { return Ok(None) };
        if let Some(key) = &author.key {
            let found = access_keys::holder(self.snapshot, &key.id).await?;
            match found
                .filter(|it| it.account == self.account && it.created_at == key.created_at_ms)
            {
                Some(found) => grants.session = self.key_policy(&found),
                None if key.has_policy => return Ok(None),
                None => {}
            }
        }
        let grants = match &author.guest {
            Some(name) => grants.into_guest(name),
            None => Some(grants),
        };
        match (grants, &author.session) {
            (Some(grants), Some(terms)) => self.apply_terms(grants, terms).await,
            (grants, _) => Ok(grants),
        }
    }

    async fn source_key(&mut self, key: &SourceKey) -> Result<Option<Grants>, KvError> {
        match key {
            SourceKey::Configured(_) => Ok(Some(Grants::root(self.account))),
            SourceKey::Recorded(id) => self.key(id).await,
        }
    }

    pub(super) async fn user(&mut self, id: &EntityId) -> Result<Option<Grants>, KvError> {
        let Some(user) = self.entity::<User>(id).await? else { return Ok(None) };
        let kind = SubjectKind::User(user.entity_name(self.account));
        let mut grants = self.holder(kind, &user, &user.policies, user.boundary.as_ref()).await?;
        grants.is_disabled = user.policies.is_disabling();
        self.add_groups(&user.groups, &mut grants).await?;
        Ok(Some(grants))
    }

    pub(super) async fn role(
        &mut self,
        id: &EntityId,
        name: &str,
    ) -> Result<Option<Grants>, KvError> {
        let Some(role) = self.entity::<Role>(id).await? else { return Ok(None) };
        let kind =
            SubjectKind::RoleSession { role: role.entity_name(self.account), name: name.into() };
        self.holder(kind, &role, &role.policies, role.boundary.as_ref()).await.map(Some)
    }

    async fn holder<E: Entity>(
        &mut self,
        kind: SubjectKind,
        entity: &E,
        policies: &PolicySet,
        boundary: Option<&PolicyRef>,
    ) -> Result<Grants, KvError> {
        let mut grants = Grants::new(Subject::new(Some(self.account), kind));
        grants.subject.tags.clone_from(&entity.head().tags);
        self.add_policies(entity, policies, &mut grants.identity).await?;
        if let Some(boundary) = boundary {
            grants.boundary = Some(self.attached(boundary).await?);
        }
        Ok(grants)
    }

    async fn session(&mut self, session: &Session) -> Result<Option<Grants>, KvError> {
        if let Some(SourceKey::Recorded(id)) = session.origin.source_key()
            && access_keys::generation(self.snapshot, id).await? != session.key_generation
        {
            return Ok(None);
        }
        let Some(mut grants) = self.origin(&session.origin).await? else { return Ok(None) };
        grants.expires_at =
            Some(grants.expires_at.map_or(session.expires_at, |end| end.min(session.expires_at)));
        self.apply_terms(grants, &session.terms()).await
    }

    async fn apply_terms(
        &mut self,
        mut grants: Grants,
        session: &SessionTerms,
    ) -> Result<Option<Grants>, KvError> {
        if let Some(policies) = &session.policies {
            let inline = policies.inline.as_deref();
            let inline = inline.map(|text| self.inline("the session policy".to_owned(), text));
            let mut all = Vec::from_iter(inline);
            for policy in &policies.attached {
                all.push(self.attached(policy).await?);
            }
            if !grants.narrow(all) {
                return Ok(None);
            }
        }
        let subject = &mut grants.subject;
        let is_replaced =
            |key: &str| session.tags.iter().any(|tag| tag.0.eq_ignore_ascii_case(key));
        subject.tags.retain(|(key, _)| !is_replaced(key));
        subject.tags.extend_from_slice(&session.tags);
        subject.claims.clone_from(&session.claims);
        subject.token_issued_at = session.token_issued_at_ms;
        if let Some(RoleCaller::User(user)) = &session.assumed_by
            && user.is_revoked(self.snapshot).await?
        {
            return Ok(None);
        }
        if let Some(caller) = &session.assumed_by {
            self.tie_to_caller(&mut grants, caller).await?;
        }
        Ok(Some(grants))
    }

    /// Stops a role's session while the user that assumed it is disabled. As on AWS, the session outlives a deleted user.
    async fn tie_to_caller(&self, grants: &mut Grants, caller: &RoleCaller) -> Result<(), KvError> {
        let reader = |account| Self::new(self.snapshot, self.cache, account);
        let account = match caller {
            RoleCaller::User(user) => {
                let found = reader(user.account).user(&user.id).await?;
                grants.is_disabled |= found.is_some_and(|user| user.is_disabled);
                user.account
            }
            RoleCaller::Directory { account, groups } => {
                for id in groups {
                    let found = reader(*account).entity::<Group>(id).await?;
                    grants.is_disabled |= found.is_some_and(|group| group.policies.is_disabling());
                }
                *account
            }
            RoleCaller::Other => return Ok(()),
        };
        if account != self.account {
            let tenant = self.snapshot.get(&account::record_key(account)?).await?;
            grants.other_tenant =
                tenant.map(|it| TenantRevision { account, revision: it.revision });
        }
        Ok(())
    }

    pub(super) async fn origin(
        &mut self,
        origin: &SessionOrigin,
    ) -> Result<Option<Grants>, KvError> {
        match origin {
            SessionOrigin::Role { role, name } => self.role(role, name).await,
            SessionOrigin::Key(key) => self.source_key(key).await,
            SessionOrigin::Password { user, salt } => {
                let password = self.entity::<User>(user).await?.and_then(|user| user.password);
                let is_current = password.is_some_and(|password| password.salt == *salt);
                if is_current { self.user(user).await } else { Ok(None) }
            }
            SessionOrigin::Federated { key, name } => {
                Ok(self.source_key(key).await?.and_then(|grants| grants.into_guest(name)))
            }
            SessionOrigin::Directory { name, groups } => {
                self.directory_user(name, groups).await.map(Some)
            }
        }
    }

    async fn directory_user(&mut self, name: &str, groups: &[EntityId]) -> Result<Grants, KvError> {
        let kind =
            SubjectKind::Federated { name: name.to_owned(), issuer: None, is_of_root: false };
        let mut grants = Grants::new(Subject::new(Some(self.account), kind));
        self.add_groups(groups, &mut grants).await?;
        Ok(grants)
    }

    async fn add_groups(
        &mut self,
        groups: &[EntityId],
        grants: &mut Grants,
    ) -> Result<(), KvError> {
        for id in groups {
            if let Some(group) = self.entity::<Group>(id).await? {
                grants.is_disabled |= group.policies.is_disabling();
                self.add_policies(&group, &group.policies, &mut grants.identity).await?;
            }
        }
        Ok(())
    }

    async fn add_policies<E: Entity>(
        &mut self,
        holder: &E,
        policies: &PolicySet,
        into: &mut Vec<NamedPolicy>,
    ) -> Result<(), KvError> {
        for (name, text) in &policies.inline {
            let name = format!("inline policy {name} of {} {}", E::KIND, holder.head().name);
            into.push(self.inline(name, text));
        }
        for policy in &policies.attached {
            into.push(self.attached(policy).await?);
        }
        Ok(())
    }

    fn inline(&mut self, name: String, text: &str) -> NamedPolicy {
        self.text_bytes += text.len();
        compile(name, text)
    }

    /// A policy that is missing denies everything: it may have held a deny.
    async fn attached(&self, policy: &PolicyRef) -> Result<NamedPolicy, KvError> {
        let record = match policy {
            PolicyRef::Canned(_) => None,
            PolicyRef::Managed(id) => {
                self.snapshot.get(&record_key::<ManagedPolicy>(self.account, id)?).await?
            }
        };
        let revision = record.as_ref().map(|record| record.revision);
        if let Some((_, known)) = self.cache.managed.get(policy).filter(|(at, _)| *at == revision) {
            return Ok(known);
        }
        let document = match policy {
            PolicyRef::Canned(name) => canned::find(name).map(|it| (it.arn(), it.text.to_owned())),
            PolicyRef::Managed(_) => record
                .and_then(|record| control::parse::<ManagedPolicy>(&record.value))
                .and_then(|it| Some((it.arn(self.account), it.in_force()?.text.clone()))),
        };
        let Some((arn, text)) = document else {
            let name = "an attached policy that cannot be read".to_owned();
            return Ok(NamedPolicy { name, policy: Arc::new(Policy::deny_all()) });
        };
        let named = compile(arn, &text);
        self.cache.managed.insert(policy.clone(), (revision, named.clone()), text.len());
        Ok(named)
    }

    async fn entity<E: Entity>(&self, id: &EntityId) -> Result<Option<E>, KvError> {
        let key = record_key::<E>(self.account, id)?;
        let found = self.snapshot.get(&key).await?;
        found.map(|found| control::decode(&key, &found.value)).transpose()
    }
}
