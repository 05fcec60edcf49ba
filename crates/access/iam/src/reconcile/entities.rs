//! Reads the state of an entity, and gives it another in one batch, so that no request meets half of a change.
//!
//! Fingerprints are stored: a change to what goes into them makes every imported entry count as changed here.

use serde_json::json;
use tenancy::action::iam::IamAction;
use tenancy::identity::{
    DISABLING_DOCUMENT, DISABLING_POLICY, EntityHead, OidcProvider, PolicyRef, canned,
};
use tenancy::policy::{EntityId, KeyValues};

use super::digest_of;
use super::state::{DEFAULT_SESSION_SECONDS, EntityState, PolicyName};
use crate::transaction::{BOUNDARY_KEY, Transaction, with_resource_keys};
use crate::{
    EntityKind, EntitySpec, IamError, IamResult, Identity, IdentityRecord, NewEntity, operators,
};

/// An entity that exists, and its state.
pub(super) struct StoredEntity {
    pub(super) identity: Identity,
    pub(super) state: EntityState,
}

/// Covers the id and all that decides the entity's rights.
pub(super) fn fingerprint(record: &IdentityRecord, state: &EntityState) -> String {
    let EntityState { document, policies, inline, boundary, groups, client_ids, .. } = state;
    let id = &record.head().id;
    digest_of(&json!([
        id,
        document,
        policies,
        inline,
        boundary,
        groups,
        state.is_disabled,
        client_ids
    ]))
}

/// The name of an entry: a provider's is its URL.
pub(super) fn entry_name(record: &IdentityRecord) -> &str {
    match record {
        IdentityRecord::Provider(provider) => &provider.url,
        other => &other.head().name,
    }
}

pub(super) fn namesake(name: &str, other: &str) -> IamError {
    IamError::AlreadyExists(format!("the name {name} differs only in case from {other}"))
}

fn stored_name(kind: EntityKind, name: &str) -> &str {
    OidcProvider::name_of(name).filter(|_| kind == EntityKind::Provider).unwrap_or(name)
}

impl Transaction<'_> {
    /// Refuses a name that IAM takes for that of another entity.
    pub(super) async fn exactly(
        &self,
        kind: EntityKind,
        name: &str,
    ) -> IamResult<Option<Identity>> {
        let Some(found) = self.by_name(kind, stored_name(kind, name)).await? else {
            return Ok(None);
        };
        match entry_name(&found.record) {
            stored if stored == name => Ok(Some(found)),
            stored if stored.eq_ignore_ascii_case(name) => Err(namesake(name, stored)),
            stored => Err(IamError::AlreadyExists(format!("{name} is spelled {stored} here"))),
        }
    }

    pub(super) async fn required(&self, kind: EntityKind, name: &str) -> IamResult<Identity> {
        self.exactly(kind, name).await?.ok_or_else(|| kind.named(name).missing())
    }

    pub(super) async fn stored_entity(
        &self,
        kind: EntityKind,
        name: &str,
    ) -> IamResult<Option<StoredEntity>> {
        let Some(identity) = self.exactly(kind, name).await? else { return Ok(None) };
        let state = self.state_of(&identity.record).await?;
        Ok(Some(StoredEntity { identity, state }))
    }

    pub(super) async fn state_of(&self, record: &IdentityRecord) -> IamResult<EntityState> {
        let head = record.head();
        let mut state = EntityState {
            path: Some(head.path.clone()).filter(|path| path != "/"),
            tags: head.tags.iter().cloned().collect(),
            inline: record.policies().map(|set| set.inline.clone()).unwrap_or_default(),
            ..EntityState::default()
        };
        for policy in record.attached() {
            state.policies.insert(self.policy_name(policy).await?);
        }
        if let Some(policy) = record.boundary() {
            state.boundary = Some(self.policy_name(policy).await?);
        }
        for id in record.groups() {
            state.groups.insert(self.name_by_id(EntityKind::Group, id).await?);
        }
        match record {
            IdentityRecord::User(_) | IdentityRecord::Group(_) => {
                state.is_disabled = state.inline.remove(DISABLING_POLICY).is_some();
            }
            IdentityRecord::Role(role) => {
                state.document = Some(role.trust.shown(&*self.iam.kv).await?);
                state.description.clone_from(&role.description);
                state.max_session_seconds =
                    Some(role.max_session_seconds).filter(|it| *it != DEFAULT_SESSION_SECONDS);
            }
            IdentityRecord::Policy(policy) => {
                state.document = policy.in_force().map(|version| version.text.clone());
                state.description.clone_from(&policy.description);
            }
            IdentityRecord::Provider(provider) => {
                state.client_ids = provider.client_ids.iter().cloned().collect();
                state.thumbprints = provider.thumbprints.iter().cloned().collect();
            }
        }
        Ok(state)
    }

    /// A reference dangles only under a concurrent change or after damage. It may be that of a deny, so it is an error.
    pub(super) async fn name_by_id(&self, kind: EntityKind, id: &EntityId) -> IamResult<String> {
        let found = self.by_id(kind, id).await?.ok_or_else(|| {
            let kind = kind.word();
            IamError::Unavailable(format!("The {kind} {id} was removed meanwhile: try again."))
        })?;
        Ok(found.head().name.clone())
    }

    async fn policy_name(&self, policy: &PolicyRef) -> IamResult<PolicyName> {
        Ok(match policy {
            PolicyRef::Canned(name) => PolicyName::Canned(name.clone()),
            PolicyRef::Managed(id) => {
                PolicyName::Own(self.name_by_id(EntityKind::Policy, id).await?)
            }
        })
    }

    async fn named_policy(&self, policy: &PolicyName) -> IamResult<Identity> {
        match policy {
            PolicyName::Own(name) => self.required(EntityKind::Policy, name).await,
            PolicyName::Canned(name) => canned::find(name)
                .map(Identity::of_canned)
                .ok_or_else(|| EntityKind::Policy.named(name).missing()),
        }
    }

    /// Adds the creation or the change of a valid entity to the batch, and returns its new record.
    pub(super) async fn stage_entity(
        &mut self,
        kind: EntityKind,
        name: &str,
        stored: Option<&StoredEntity>,
        wanted: &EntityState,
    ) -> IamResult<IdentityRecord> {
        let mut record = match stored {
            Some(stored) => self.with_document(stored, wanted).await?,
            None => self.new_record(kind, name, wanted).await?,
        };
        Box::pin(self.authorize_change(&record, stored, wanted)).await?;
        record.head_mut().tags = Vec::from_iter(wanted.tags.clone());
        match &mut record {
            IdentityRecord::Policy(policy) => policy.description.clone_from(&wanted.description),
            IdentityRecord::Provider(provider) => {
                provider.client_ids = Vec::from_iter(wanted.client_ids.clone());
                provider.thumbprints = Vec::from_iter(wanted.thumbprints.clone());
            }
            IdentityRecord::Role(role) => {
                role.description.clone_from(&wanted.description);
                role.max_session_seconds = wanted.session_seconds();
            }
            IdentityRecord::User(_) | IdentityRecord::Group(_) => {}
        }
        if EntityKind::HOLDERS.contains(&kind) {
            self.set_rights(&mut record, wanted).await?;
        }
        match stored {
            None => {
                self.require_room(kind).await?;
                self.put_name(&record)?;
            }
            Some(StoredEntity { identity, .. }) if kind == EntityKind::User => {
                // As after IAM's own operations, the role sessions from before it was disabled do not return.
                // Its groups may change in the same commit, so their stored state cannot overrule its own flag.
                let is_enabled = identity.record.is_disabling() && !record.is_disabling();
                if is_enabled
                    || (self.is_disabled(&identity.record).await?
                        && !self.is_disabled(&record).await?)
                {
                    self.revoke_role_sessions(&record.head().id).await?;
                }
            }
            Some(_) => {}
        }
        self.put(&record)?;
        Ok(record)
    }

    async fn new_record(
        &self,
        kind: EntityKind,
        name: &str,
        wanted: &EntityState,
    ) -> IamResult<IdentityRecord> {
        let document = wanted.document.clone().unwrap_or_default();
        let spec = match kind {
            EntityKind::User => EntitySpec::User,
            EntityKind::Group => EntitySpec::Group,
            EntityKind::Policy => EntitySpec::Policy { document },
            EntityKind::Role => {
                EntitySpec::Role { trust: document, max_session_seconds: wanted.session_seconds() }
            }
            EntityKind::Provider => {
                EntitySpec::Provider { client_ids: Vec::new(), thumbprints: Vec::new() }
            }
        };
        let head = EntityHead {
            id: EntityId::random(kind.id_prefix(), &*self.iam.runtime.entropy),
            name: stored_name(kind, name).to_owned(),
            path: wanted.path().to_owned(),
            created_at_ms: self.iam.runtime.clock.now(),
            tags: Vec::new(),
        };
        NewEntity::new(name, spec).record(self, head).await
    }

    async fn with_document(
        &self,
        stored: &StoredEntity,
        wanted: &EntityState,
    ) -> IamResult<IdentityRecord> {
        let mut record = stored.identity.record.clone();
        let text = wanted.document.as_deref().unwrap_or_default();
        match &mut record {
            _ if stored.state.has_same_document(wanted) => {}
            IdentityRecord::Role(role) => role.trust = self.trust_policy(text).await?,
            IdentityRecord::Policy(policy) => {
                operators::add_version(policy, text, self.iam.runtime.clock.now());
            }
            _ => {}
        }
        Ok(record)
    }

    async fn set_rights(&self, record: &mut IdentityRecord, wanted: &EntityState) -> IamResult<()> {
        let set = record.policies_mut()?;
        set.inline.clone_from(&wanted.inline);
        if wanted.is_disabled {
            set.inline.insert(DISABLING_POLICY.to_owned(), DISABLING_DOCUMENT.to_owned());
        }
        set.attached.clear();
        for policy in &wanted.policies {
            set.attached.push(self.named_policy(policy).await?.policy_ref());
        }
        if record.kind() != EntityKind::Group {
            *record.boundary_mut()? = match &wanted.boundary {
                Some(policy) => Some(self.named_policy(policy).await?.policy_ref()),
                None => None,
            };
        }
        if let IdentityRecord::User(user) = record {
            user.groups.clear();
            for name in &wanted.groups {
                user.groups.push(self.required(EntityKind::Group, name).await?.head().id.clone());
            }
        }
        Ok(())
    }

    /// Asks the gate for each operation of IAM that the change stands for, because the operator's limit binds root too.
    async fn authorize_change(
        &self,
        record: &IdentityRecord,
        stored: Option<&StoredEntity>,
        wanted: &EntityState,
    ) -> IamResult<()> {
        let kind = record.kind();
        let arn = record.arn(self.account);
        let blank = EntityState::default();
        let before = stored.map_or(&blank, |stored| &stored.state);
        let mut keys = KeyValues::new();
        if let Some(policy) = &wanted.boundary {
            keys.push(BOUNDARY_KEY, self.named_policy(policy).await?.arn);
        }
        if let Some(stored) = stored {
            keys = with_resource_keys(keys, &stored.identity);
        }
        for action in own_actions(kind, stored.map(|it| &it.state), wanted)? {
            self.authorize(action, &arn, &keys, &arn).await?;
        }
        for policy in before.policies.symmetric_difference(&wanted.policies) {
            let verb = if wanted.policies.contains(policy) { "Attach" } else { "Detach" };
            let mut keys = keys.clone();
            keys.push("iam:PolicyARN", self.named_policy(policy).await?.arn);
            self.authorize(kind.action(verb, "Policy")?, &arn, &keys, &arn).await?;
        }
        for name in before.groups.symmetric_difference(&wanted.groups) {
            let action = match wanted.groups.contains(name) {
                true => IamAction::AddUserToGroup,
                false => IamAction::RemoveUserFromGroup,
            };
            let arn = self.required(EntityKind::Group, name).await?.arn;
            self.authorize(action, &arn, &KeyValues::new(), &arn).await?;
        }
        Ok(())
    }
}

/// The actions of a change that name no second entity.
fn own_actions(
    kind: EntityKind,
    stored: Option<&EntityState>,
    wanted: &EntityState,
) -> IamResult<Vec<IamAction>> {
    let mut actions = Vec::new();
    if stored.is_none() {
        actions.push(kind.action("Create", "")?);
    }
    for field in stored.unwrap_or(&EntityState::default()).differences(wanted) {
        actions.push(match (field, kind) {
            ("tags", _) => kind.action("Tag", "")?,
            ("inline_policies" | "disabled", _) => kind.action("Put", "Policy")?,
            ("policies" | "groups", _) => continue,
            _ if stored.is_none() => continue,
            ("boundary", _) if wanted.boundary.is_some() => {
                kind.action("Put", "PermissionsBoundary")?
            }
            ("boundary", _) => kind.action("Delete", "PermissionsBoundary")?,
            ("document", EntityKind::Role) => IamAction::UpdateAssumeRolePolicy,
            (_, EntityKind::Role) => IamAction::UpdateRole,
            ("thumbprints", _) => IamAction::UpdateOpenIDConnectProviderThumbprint,
            ("client_ids", _) => IamAction::AddClientIDToOpenIDConnectProvider,
            _ => IamAction::CreatePolicyVersion,
        });
    }
    Ok(actions)
}
