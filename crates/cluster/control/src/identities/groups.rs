//! Operations on groups of users.

use iam::{EntityKind, EntitySpec, IdentityRecord, NewEntity, PageRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::identity::{Group, User};

use super::{IdentityError, IdentityInfo, IdentityResult, RemovedIdentity, TenantScope};

tenant_operations! {
    /// Lists a tenant's groups.
    ListGroups("groups") -> Vec<IdentityInfo> {}

    /// Shows a group with its members and policies.
    ShowGroup("show_group") -> GroupDetails {
        /// The group's name.
        name: String,
    }

    /// Creates a group. Its members get its policies.
    CreateGroup("create_group") -> GroupDetails {
        /// The group's name.
        name: String,
        /// The policies to attach, by name or ARN.
        #[serde(default)]
        policies: Vec<String>,
    }

    /// Removes a group. Refused while it has members or policies, unless it is forced.
    RemoveGroup("remove_group") -> RemovedIdentity {
        /// The group's name.
        name: String,
        /// Also takes its members out, and deletes its inline policies.
        #[serde(default)]
        forced: bool,
    }

    /// Adds a user to a group.
    AddMember("add_member") -> GroupDetails {
        /// The group's name.
        name: String,
        /// The user's name.
        user: String,
    }

    /// Takes a user out of a group.
    RemoveMember("remove_member") -> GroupDetails {
        /// The group's name.
        name: String,
        /// The user's name.
        user: String,
    }
}

/// A group with its members.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GroupDetails {
    /// Its names and policies.
    #[serde(flatten)]
    pub identity: IdentityInfo,
    /// The names of its users.
    pub members: Vec<String>,
}

impl ListGroups {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<Vec<IdentityInfo>> {
        let page =
            scope.iam.list(&scope.actor, EntityKind::Group, "/", &PageRequest::all()).await?;
        let mut groups = Vec::new();
        for listed in page.items {
            if let IdentityRecord::Group(group) = listed.record {
                groups.push(scope.describe(&group, &group.policies, None).await?);
            }
        }
        Ok(groups)
    }
}

impl ShowGroup {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<GroupDetails> {
        show(&scope, &self.name).await
    }
}

impl CreateGroup {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<GroupDetails> {
        let new = NewEntity::new(&self.name, EntitySpec::Group);
        scope.create(EntityKind::Group, new, &self.policies, &[]).await?;
        show(&scope, &self.name).await
    }
}

impl RemoveGroup {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RemovedIdentity> {
        let GroupDetails { identity, members } = show(&scope, &self.name).await?;
        scope.remove(EntityKind::Group, identity, &[("members", members.len())], self.forced).await
    }
}

impl AddMember {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<GroupDetails> {
        scope.find::<Group>(&self.name).await?;
        scope.find::<User>(&self.user).await?;
        scope.iam.add_member(&scope.actor, &self.name, &self.user).await?;
        show(&scope, &self.name).await
    }
}

impl RemoveMember {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<GroupDetails> {
        let group = scope.find::<Group>(&self.name).await?;
        let user = scope.find::<User>(&self.user).await?;
        if !user.groups.contains(&group.head.id) {
            let (user, group) = (user.head.name, group.head.name);
            return Err(IdentityError::Unknown(format!(
                "{user} is not in the group {group}: `undercroft user show {user}` lists its groups"
            )));
        }
        scope.iam.remove_member(&scope.actor, &self.name, &self.user).await?;
        show(&scope, &self.name).await
    }
}

async fn show(scope: &TenantScope<'_>, name: &str) -> IdentityResult<GroupDetails> {
    let group = scope.find::<Group>(name).await?;
    let (_, members) = scope.iam.members(&scope.actor, name).await?;
    let members = members.into_iter().map(|member| member.name).collect();
    Ok(GroupDetails { identity: scope.describe(&group, &group.policies, None).await?, members })
}
