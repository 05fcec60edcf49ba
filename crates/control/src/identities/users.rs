//! Operations on users. Their access keys are in [`crate::keys`].

use std::collections::BTreeMap;

use iam::{EntityKind, EntitySpec, IdentityRecord, NewEntity, PageRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::identity::{self, Group, User};

use super::{IdentityInfo, IdentityResult, RemovedIdentity, TenantScope};
use crate::keys::{self, KeyInfo};

tenant_operations! {
    /// Lists a tenant's users.
    ListUsers("users") -> Vec<UserInfo> {}

    /// Shows a user with its groups, policies and access keys.
    ShowUser("show_user") -> UserDetails {
        /// The user's name.
        name: String,
    }

    /// Creates a user. It may do only what policies allow it.
    CreateUser("create_user") -> UserDetails {
        /// The user's name.
        name: String,
        /// The policies to attach, by name or ARN.
        #[serde(default)]
        policies: Vec<String>,
        /// The names of its groups.
        #[serde(default)]
        groups: Vec<String>,
        /// Its permissions boundary, by name or ARN.
        boundary: Option<String>,
        /// Its tags.
        #[serde(default)]
        tags: BTreeMap<String, String>,
    }

    /// Removes a user. Refused while it has access keys, policies or groups, unless it is forced.
    RemoveUser("remove_user") -> RemovedIdentity {
        /// The user's name.
        name: String,
        /// Also deletes its access keys and inline policies, and takes it out of its groups.
        #[serde(default)]
        forced: bool,
    }
}

/// A user.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct UserInfo {
    /// Its names and policies.
    #[serde(flatten)]
    pub identity: IdentityInfo,
    /// The names of its groups.
    pub groups: Vec<String>,
}

/// A user with its access keys.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct UserDetails {
    /// The user.
    #[serde(flatten)]
    pub user: UserInfo,
    /// Its access keys.
    pub keys: Vec<KeyInfo>,
}

impl ListUsers {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<Vec<UserInfo>> {
        let page = scope.iam.list(&scope.actor, EntityKind::User, "/", &PageRequest::all()).await?;
        let mut users = Vec::new();
        for listed in page.items {
            if let IdentityRecord::User(user) = listed.record {
                users.push(describe(&scope, &user).await?);
            }
        }
        Ok(users)
    }
}

impl ShowUser {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<UserDetails> {
        show(&scope, &self.name).await
    }
}

impl CreateUser {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<UserDetails> {
        let (boundary, tags) = (self.boundary, self.tags.into_iter().collect());
        let new = NewEntity { boundary, tags, ..NewEntity::new(&self.name, EntitySpec::User) };
        scope.create(EntityKind::User, new, &self.policies, &self.groups).await?;
        show(&scope, &self.name).await
    }
}

impl RemoveUser {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RemovedIdentity> {
        let UserDetails { user, keys } = show(&scope, &self.name).await?;
        let holdings = [("access keys", keys.len()), ("groups", user.groups.len())];
        scope.remove(EntityKind::User, user.identity, &holdings, self.forced).await
    }
}

async fn show(scope: &TenantScope<'_>, name: &str) -> IdentityResult<UserDetails> {
    let user = scope.find::<User>(name).await?;
    let listed = scope.control.keyring.access_keys.list_of_user(&user).await?;
    let keys = keys::describe(scope.control, listed).await?;
    Ok(UserDetails { user: describe(scope, &user).await?, keys })
}

async fn describe(scope: &TenantScope<'_>, user: &User) -> IdentityResult<UserInfo> {
    let mut groups = Vec::new();
    for id in &user.groups {
        let group = identity::find::<Group>(&*scope.control.kv, scope.account, id).await?;
        groups.extend(group.map(|group| group.head.name));
    }
    let identity = scope.describe(user, &user.policies, user.boundary.as_ref()).await?;
    Ok(UserInfo { identity, groups })
}
