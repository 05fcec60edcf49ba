//! Reads the subject and the policies behind a key or a session, all at one revision.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kv::{KvError, Reader, control};
use types::{AccessKeyId, AccountId, Revision, UnixMillis};

use super::cache::GateCache;
use super::{Caller, Gate};
use crate::identity::{
    Entity, Group, ManagedPolicy, PolicyRef, PolicySet, Role, Session, SessionOrigin, SourceKey,
    User, canned, record_key,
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
    /// The time, in Unix milliseconds, at which the use of the key was last noted.
    pub(super) use_noted_at: AtomicU64,
}

impl Grants {
    pub(super) fn new(subject: Subject) -> Self {
        Self {
            subject,
            identity: Vec::new(),
            boundary: None,
            session: None,
            expires_at: None,
            use_noted_at: AtomicU64::new(0),
        }
    }

    /// Sets the policies of a session. The policy of its key becomes the boundary; `false` if there is one already.
    fn narrow(&mut self, policies: Vec<NamedPolicy>) -> bool {
        let of_key = self.session.replace(policies).and_then(|mut all| all.pop());
        of_key.is_none_or(|policy| self.boundary.replace(policy).is_none())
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
        match self.cache.grants.get(&principal.access_key) {
            Some((read_at, grants)) if Some(read_at) == revision => Ok(Some(grants)),
            _ => {
                let load = |snapshot| self.load_grants(snapshot, principal);
                Box::pin(kv::read_snapshot(&*self.kv, load)).await
            }
        }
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
        let grants = match &principal.credential {
            CredentialKind::Temporary(session) => reader.session(session).await?,
            _ => reader.key(&principal.access_key).await?,
        };
        // A revocation is not cached: a program of format 1 enables a key without raising the revision.
        let Some(grants) = grants.map(Arc::new) else { return Ok(None) };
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
        let policy =
            key.limits.policy.map(|text| self.inline(format!("the policy of key {id}"), &text));
        let (session, expires_at) = (policy.map(|it| vec![it]), key.limits.expires_at_ms);
        Ok(grants.map(|grants| Grants { session, expires_at, ..grants }))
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
        self.add_groups(&user.groups, &mut grants.identity).await?;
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
        // A condition on temporary keys must treat a login like the key or user that it stands for.
        let is_stand_in = session.is_login
            && matches!(session.origin, SessionOrigin::Key(_) | SessionOrigin::Password { .. });
        subject.token_issued_at = (!is_stand_in).then_some(session.issued_at);
        grants.expires_at =
            Some(grants.expires_at.map_or(session.expires_at, |end| end.min(session.expires_at)));
        Ok(Some(grants))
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
                let Some(mut grants) = self.source_key(key).await? else { return Ok(None) };
                let issuer = match grants.subject.kind {
                    SubjectKind::User(user) => Some(user),
                    _ => None,
                };
                let is_of_root = issuer.is_none();
                grants.subject.kind =
                    SubjectKind::Federated { name: name.clone(), issuer, is_of_root };
                // A guest has no rights but those of its session policies.
                Ok(grants.narrow(Vec::new()).then_some(grants))
            }
            SessionOrigin::Directory { name, groups } => {
                let kind =
                    SubjectKind::Federated { name: name.clone(), issuer: None, is_of_root: false };
                let mut grants = Grants::new(Subject::new(Some(self.account), kind));
                self.add_groups(groups, &mut grants.identity).await?;
                Ok(Some(grants))
            }
        }
    }

    async fn add_groups(
        &mut self,
        groups: &[EntityId],
        into: &mut Vec<NamedPolicy>,
    ) -> Result<(), KvError> {
        for id in groups {
            if let Some(group) = self.entity::<Group>(id).await? {
                self.add_policies(&group, &group.policies, into).await?;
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
