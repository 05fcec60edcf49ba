//! Operations on roles.

use std::collections::BTreeMap;

use iam::{EntityKind, EntitySpec, IdentityRecord, NewEntity, PageRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::identity::Role;

use super::trust::TrustSpec;
use super::{IdentityError, IdentityInfo, IdentityResult, RemovedIdentity, TenantScope};

const WAYS_TO_TRUST: &str = "--trust-user, --trust-tenant, --trust-provider, or --trust FILE";

tenant_operations! {
    /// Lists a tenant's roles.
    ListRoles("roles") -> Vec<RoleInfo> {}

    /// Shows a role with its trust and its policies.
    ShowRole("show_role") -> RoleInfo {
        /// The role's name.
        name: String,
    }

    /// Creates a role, which trusted callers assume through STS.
    CreateRole("create_role") -> RoleInfo {
        /// The role's name.
        name: String,
        /// The callers that may assume it.
        #[serde(flatten)]
        trust: TrustSpec,
        /// The longest life of a session, from 3,600 (the default) to 43,200 seconds.
        max_session_s: Option<u32>,
        /// The policies to attach, by name or ARN.
        #[serde(default)]
        policies: Vec<String>,
        /// Its permissions boundary, by name or ARN.
        boundary: Option<String>,
        /// Its tags.
        #[serde(default)]
        tags: BTreeMap<String, String>,
    }

    /// Replaces a role's trust policy, or changes the longest life of its sessions.
    UpdateRole("update_role") -> RoleInfo {
        /// The role's name.
        name: String,
        /// The callers that may assume it.
        #[serde(flatten)]
        trust: TrustSpec,
        /// The longest life of a session, from 3,600 to 43,200 seconds.
        max_session_s: Option<u32>,
    }

    /// Removes a role and ends its sessions. Refused while it has policies, unless it is forced.
    RemoveRole("remove_role") -> RemovedIdentity {
        /// The role's name.
        name: String,
        /// Also detaches its policies and deletes its inline policies.
        #[serde(default)]
        forced: bool,
    }
}

/// A role.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RoleInfo {
    /// Its names and policies.
    #[serde(flatten)]
    pub identity: IdentityInfo,
    /// The text of its trust policy.
    pub trust: String,
    /// The longest life of a session, in seconds.
    pub max_session_s: u32,
}

impl ListRoles {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<Vec<RoleInfo>> {
        let page = scope.iam.list(&scope.actor, EntityKind::Role, "/", &PageRequest::all()).await?;
        let mut roles = Vec::new();
        for listed in page.items {
            if let IdentityRecord::Role(role) = listed.record {
                roles.push(describe(&scope, role).await?);
            }
        }
        Ok(roles)
    }
}

impl ShowRole {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RoleInfo> {
        show(&scope, &self.name).await
    }
}

impl CreateRole {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RoleInfo> {
        let trust = self.trust.document(&scope).await?.ok_or_else(|| {
            IdentityError::Invalid(format!("say who may assume the role: {WAYS_TO_TRUST}"))
        })?;
        let max_session_seconds = self.max_session_s.unwrap_or(3600);
        let spec = EntitySpec::Role { trust, max_session_seconds };
        let (boundary, tags) = (self.boundary, self.tags.into_iter().collect());
        let new = NewEntity { boundary, tags, ..NewEntity::new(&self.name, spec) };
        scope.create(EntityKind::Role, new, &self.policies, &[]).await?;
        show(&scope, &self.name).await
    }
}

impl UpdateRole {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RoleInfo> {
        scope.find::<Role>(&self.name).await?;
        let trust = self.trust.document(&scope).await?;
        // The two changes commit apart, so the second must not be the one that is refused.
        match self.max_session_s {
            None if trust.is_none() => {
                let message = format!("say what to change: --max-session, {WAYS_TO_TRUST}");
                return Err(IdentityError::Invalid(message));
            }
            None | Some(3600..=43_200) => {}
            Some(_) => {
                let message = "a session lasts from 3,600 to 43,200 seconds at most";
                return Err(IdentityError::Invalid(message.to_owned()));
            }
        }
        if let Some(text) = trust {
            scope.iam.set_trust(&scope.actor, &self.name, &text).await?;
        }
        if self.max_session_s.is_some() {
            scope.iam.update_role(&scope.actor, &self.name, None, self.max_session_s).await?;
        }
        show(&scope, &self.name).await
    }
}

impl RemoveRole {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RemovedIdentity> {
        let role = show(&scope, &self.name).await?;
        scope.remove(EntityKind::Role, role.identity, &[], self.forced).await
    }
}

async fn show(scope: &TenantScope<'_>, name: &str) -> IdentityResult<RoleInfo> {
    describe(scope, scope.find(name).await?).await
}

async fn describe(scope: &TenantScope<'_>, role: Role) -> IdentityResult<RoleInfo> {
    let identity = scope.describe(&role, &role.policies, role.boundary.as_ref()).await?;
    let trust = role.trust.shown(&*scope.control.kv).await?;
    Ok(RoleInfo { identity, trust, max_session_s: role.max_session_seconds })
}
