//! Operations on the policies that users, groups and roles can share.

use iam::{
    EntityKind, EntitySpec, Identity, IdentityRecord, NewEntity, PageRequest, PolicyFilter,
    PolicyUsage,
};
use kv::KvError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::scope::canned_arn;
use super::{IdentityError, IdentityResult, RemovedIdentity, TenantScope, warnings};

const CANNED_PREFIX: &str = "arn:aws:iam::aws:";

tenant_operations! {
    /// Lists a tenant's policies and the canned ones.
    ListPolicies("policies") -> Vec<PolicyInfo> {}

    /// Shows a policy with its document.
    ShowPolicy("show_policy") -> PolicyDetails {
        /// The policy's name or ARN.
        name: String,
    }

    /// Creates a policy.
    CreatePolicy("create_policy") -> PolicyDetails {
        /// The policy's name.
        name: String,
        /// The text of the policy.
        document: String,
    }

    /// Puts a new version of a policy in force. Of five versions, the oldest is deleted.
    UpdatePolicy("update_policy") -> PolicyDetails {
        /// The policy's name or ARN.
        name: String,
        /// The text of the new version.
        document: String,
    }

    /// Removes a policy with all its versions. Refused while it is attached or is a boundary.
    RemovePolicy("remove_policy") -> RemovedIdentity {
        /// The policy's name or ARN.
        name: String,
    }
}

/// A policy.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PolicyInfo {
    /// Its name.
    pub name: String,
    /// Its ARN.
    pub arn: String,
    /// Whether the program has it built in.
    pub is_canned: bool,
    /// The number of the version in force.
    pub version: u32,
    /// The number of its uses in the tenant, as an attached policy or as a boundary.
    pub attachments: usize,
}

/// A policy with its document.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PolicyDetails {
    /// The policy.
    #[serde(flatten)]
    pub policy: PolicyInfo,
    /// The text of the version in force.
    pub document: String,
    /// Its actions that do not exist here.
    pub warnings: Vec<String>,
}

impl ListPolicies {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<Vec<PolicyInfo>> {
        let (filter, page) = (PolicyFilter::default(), PageRequest::all());
        let listed = scope.iam.list_policies(&scope.actor, &filter, &page).await?.items;
        Ok(listed.into_iter().filter_map(describe).map(|(policy, _)| policy).collect())
    }
}

impl ShowPolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<PolicyDetails> {
        show(&scope, &scope.policy_arn(&self.name).await?).await
    }
}

impl CreatePolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<PolicyDetails> {
        if canned_arn(&self.name).is_some() {
            let message = format!("{} is the name of a canned policy: choose another", self.name);
            return Err(IdentityError::Invalid(message));
        }
        let new = NewEntity::new(&self.name, EntitySpec::Policy { document: self.document });
        show(&scope, &scope.iam.create(&scope.actor, &new).await?.arn).await
    }
}

impl UpdatePolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<PolicyDetails> {
        let arn = own_arn(&scope, &self.name).await?;
        scope.iam.replace_document(scope.account, &arn, &self.document).await?;
        show(&scope, &arn).await
    }
}

impl RemovePolicy {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RemovedIdentity> {
        let arn = own_arn(&scope, &self.name).await?;
        let holders = scope.iam.policy_holders(&scope.actor, &arn, None).await?;
        if let Some(first) = holders.first() {
            let (kind, name, count) = (first.kind.word(), &first.head.name, holders.len());
            return Err(IdentityError::InUse(format!(
                "{arn} still has holders ({count}), such as the {kind} {name}: nothing was removed; `undercroft policy detach` detaches it"
            )));
        }
        scope.iam.purge(scope.account, EntityKind::Policy.named(&arn)).await?;
        Ok(RemovedIdentity { removed: arn })
    }
}

/// The ARN of a policy that may be changed.
async fn own_arn(scope: &TenantScope<'_>, name: &str) -> IdentityResult<String> {
    let arn = scope.policy_arn(name).await?;
    if arn.starts_with(CANNED_PREFIX) {
        let message =
            format!("{name} is canned and cannot be changed: create a policy of your own");
        return Err(IdentityError::Invalid(message));
    }
    Ok(arn)
}

async fn show(scope: &TenantScope<'_>, arn: &str) -> IdentityResult<PolicyDetails> {
    let found = describe(scope.iam.get_policy(&scope.actor, arn).await?);
    let damaged = || KvError::Corrupt(format!("{arn} has no version in force"));
    let (policy, document) = found.ok_or_else(damaged)?;
    let warnings = if policy.is_canned {
        Vec::new()
    } else {
        warnings::of_policy(&document, scope.control.gate.region())
    };
    Ok(PolicyDetails { policy, document, warnings })
}

/// The policy and its text.
fn describe((identity, usage): (Identity, PolicyUsage)) -> Option<(PolicyInfo, String)> {
    let IdentityRecord::Policy(policy) = identity.record else { return None };
    let document = policy.in_force()?.text.clone();
    let info = PolicyInfo {
        name: policy.head.name,
        is_canned: identity.arn.starts_with(CANNED_PREFIX),
        arn: identity.arn,
        version: policy.default_version,
        attachments: usage.attachments + usage.boundaries,
    };
    Some((info, document))
}
