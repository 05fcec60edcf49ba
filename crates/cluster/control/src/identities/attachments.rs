//! Operations that give a policy to a user, group or role, or take it away: attached, inline, or as a boundary.

use iam::{EntityKind, EntityRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::identity::{Group, Role, User};

use super::{IdentityError, IdentityInfo, IdentityResult, TenantScope, warnings};

tenant_operations! {
    /// Attaches a policy to a user, group or role.
    AttachPolicy("attach_policy") -> ChangedHolder {
        /// The policy's name or ARN.
        name: String,
        /// Its holder.
        #[serde(flatten)]
        holder: PolicyHolder,
        /// Makes it the permissions boundary of the user or role, in place of an earlier one.
        #[serde(default)]
        boundary: bool,
    }

    /// Detaches a policy from a user, group or role.
    DetachPolicy("detach_policy") -> ChangedHolder {
        /// The policy's name or ARN.
        name: String,
        /// Its holder.
        #[serde(flatten)]
        holder: PolicyHolder,
        /// Removes it as the permissions boundary of the user or role.
        #[serde(default)]
        boundary: bool,
    }

    /// Creates or replaces an inline policy of a user, group or role.
    PutInlinePolicy("put_inline_policy") -> ChangedHolder {
        /// The inline policy's name.
        name: String,
        /// Its holder.
        #[serde(flatten)]
        holder: PolicyHolder,
        /// The text of the policy.
        document: String,
    }

    /// Removes an inline policy of a user, group or role.
    RemoveInlinePolicy("remove_inline_policy") -> ChangedHolder {
        /// The inline policy's name.
        name: String,
        /// Its holder.
        #[serde(flatten)]
        holder: PolicyHolder,
    }
}

/// Exactly one of a user, a group and a role.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PolicyHolder {
    /// The name of the user that holds the policy.
    pub user: Option<String>,
    /// The name of the group that holds the policy.
    pub group: Option<String>,
    /// The name of the role that holds the policy.
    pub role: Option<String>,
}

/// A user, group or role after a change of its policies.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChangedHolder {
    /// Its names and policies.
    #[serde(flatten)]
    pub identity: IdentityInfo,
    /// The actions of a new inline policy that do not exist here.
    pub warnings: Vec<String>,
}

impl PolicyHolder {
    /// The holder, and its present state.
    async fn find(&self, scope: &TenantScope<'_>) -> IdentityResult<(EntityRef<'_>, IdentityInfo)> {
        Ok(match (&self.user, &self.group, &self.role) {
            (Some(name), None, None) => {
                let it = scope.find::<User>(name).await?;
                let info = scope.describe(&it, &it.policies, it.boundary.as_ref()).await?;
                (EntityKind::User.named(name), info)
            }
            (None, Some(name), None) => {
                let it = scope.find::<Group>(name).await?;
                (EntityKind::Group.named(name), scope.describe(&it, &it.policies, None).await?)
            }
            (None, None, Some(name)) => {
                let it = scope.find::<Role>(name).await?;
                let info = scope.describe(&it, &it.policies, it.boundary.as_ref()).await?;
                (EntityKind::Role.named(name), info)
            }
            _ => {
                let message = "give exactly one of `user`, `group` and `role`";
                return Err(IdentityError::Invalid(message.to_owned()));
            }
        })
    }

    async fn changed(&self, scope: &TenantScope<'_>) -> IdentityResult<ChangedHolder> {
        Ok(ChangedHolder { identity: self.find(scope).await?.1, warnings: Vec::new() })
    }
}

impl AttachPolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ChangedHolder> {
        let (holder, _) = self.holder.find(&scope).await?;
        let arn = scope.policy_arn(&self.name).await?;
        match (self.boundary, &self.holder.group) {
            (false, _) => scope.iam.attach(&scope.actor, holder, &arn).await?,
            (true, None) => scope.iam.set_boundary(&scope.actor, holder, Some(&arn)).await?,
            (true, Some(_)) => {
                let message = "a group has no permissions boundary: set it on each user";
                return Err(IdentityError::Invalid(message.to_owned()));
            }
        }
        self.holder.changed(&scope).await
    }
}

impl DetachPolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ChangedHolder> {
        let (holder, info) = self.holder.find(&scope).await?;
        let arn = scope.policy_arn(&self.name).await?;
        match self.boundary {
            false => scope.iam.detach(&scope.actor, holder, &arn).await?,
            true if info.boundary.as_ref() == Some(&arn) => {
                scope.iam.set_boundary(&scope.actor, holder, None).await?;
            }
            true => {
                let actual = info.boundary.as_deref().unwrap_or("none");
                let message =
                    format!("{arn} is not the boundary of {}, which has {actual}", info.arn);
                return Err(IdentityError::Unknown(message));
            }
        }
        self.holder.changed(&scope).await
    }
}

impl PutInlinePolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ChangedHolder> {
        let (holder, _) = self.holder.find(&scope).await?;
        scope.iam.put_inline(&scope.actor, holder, &self.name, &self.document).await?;
        let warnings = warnings::of_policy(&self.document, scope.control.gate.region());
        Ok(ChangedHolder { warnings, ..self.holder.changed(&scope).await? })
    }
}

impl RemoveInlinePolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<ChangedHolder> {
        let (holder, _) = self.holder.find(&scope).await?;
        scope.iam.delete_inline(&scope.actor, holder, &self.name).await?;
        self.holder.changed(&scope).await
    }
}
