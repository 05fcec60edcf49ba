//! Operations on users. Their access keys are in [`crate::identities::keys`].

use std::collections::BTreeMap;

use iam::{EntityKind, EntitySpec, IdentityRecord, NewEntity, PageRequest, PasswordChange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::identity::{self, Group, User};

use super::{IdentityInfo, IdentityResult, RemovedIdentity, TenantScope};
use crate::identities::keys::{self, KeyInfo};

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

    /// Removes a user. Refused while it has access keys, a password, policies or groups, unless it is forced.
    RemoveUser("remove_user") -> RemovedIdentity {
        /// The user's name.
        name: String,
        /// Also deletes its access keys and inline policies, and takes it out of its groups.
        #[serde(default)]
        forced: bool,
    }

    /// Sets the password with which a user signs in to the console. Logins with its old password end.
    SetPassword("set_password") -> ChangedPassword {
        /// The user's name.
        name: String,
        /// 8 to 128 characters. By default the server makes one up, and the reply has it.
        password: Option<PasswordText>,
        /// The user must choose another password to sign in.
        #[serde(default)]
        temporary: bool,
    }

    /// Removes a user's password, and ends its logins.
    RemovePassword("remove_password") -> ChangedPassword {
        /// The user's name.
        name: String,
    }
}

/// A password; `Debug` hides it.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct PasswordText(pub String);

impl std::fmt::Debug for PasswordText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(not shown)")
    }
}

/// A user whose password was set or removed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChangedPassword {
    /// The user's name.
    pub user: String,
    /// Whether it has a password now.
    pub has_password: bool,
    /// The password that the server has made up. No later reply has it.
    pub password: Option<PasswordText>,
}

/// A user.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct UserInfo {
    /// Its names and policies.
    #[serde(flatten)]
    pub identity: IdentityInfo,
    /// The names of its groups.
    pub groups: Vec<String>,
    /// Whether it has a password for the console.
    #[serde(default)]
    pub has_password: bool,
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
        let holdings = [
            ("access keys", keys.len()),
            ("groups", user.groups.len()),
            ("passwords", usize::from(user.has_password)),
        ];
        scope.remove(EntityKind::User, user.identity, &holdings, self.forced).await
    }
}

impl SetPassword {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ChangedPassword> {
        let (user, name) = (scope.find::<User>(&self.name).await?, Some(self.name.as_str()));
        let random = format!("{:032x}", scope.control.runtime.entropy.u128());
        let password = self.password.as_ref().map_or(&random, |given| &given.0);
        if user.password.is_some() {
            let change =
                PasswordChange { password: Some(password), needs_reset: Some(self.temporary) };
            scope.iam.update_login_profile(&scope.actor, name, change).await?;
        } else {
            scope.iam.create_login_profile(&scope.actor, name, password, self.temporary).await?;
        }
        let password = self.password.is_none().then_some(PasswordText(random));
        Ok(ChangedPassword { user: user.head.name, has_password: true, password })
    }
}

impl RemovePassword {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ChangedPassword> {
        let user = scope.find::<User>(&self.name).await?.head.name;
        scope.iam.remove_password(&scope.actor, &user).await?;
        Ok(ChangedPassword { user, has_password: false, password: None })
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
    Ok(UserInfo { identity, groups, has_password: user.password.is_some() })
}
