//! The tenant that an operator acts for, and the steps that users, groups and roles share.

use std::collections::BTreeMap;

use iam::{Actor, EntityKind, Iam, NewEntity};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::account::TenantError;
use tenancy::identity::{self, Entity, ManagedPolicy, PolicyRef, PolicySet, canned};
use types::{AccountId, UnixMillis};

use super::{IdentityError, IdentityResult};
use crate::handles::Control;
use crate::tenants::TenantsError;

/// The fields that users, groups and roles share.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct IdentityInfo {
    /// Its name.
    pub name: String,
    /// Its ARN, by which policies name it.
    pub arn: String,
    /// The ARNs of its attached policies.
    pub policies: Vec<String>,
    /// The text of each inline policy, by name.
    pub inline_policies: BTreeMap<String, String>,
    /// The ARN of its permissions boundary. A group has none.
    pub boundary: Option<String>,
    /// Its tags. A group has none.
    pub tags: BTreeMap<String, String>,
    /// The time of its creation, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub created_at_ms: UnixMillis,
}

/// An identity that was removed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemovedIdentity {
    /// Its ARN.
    pub removed: String,
}

/// An operator's access to one tenant.
#[derive(Clone)]
pub(crate) struct TenantScope<'a> {
    pub(crate) control: &'a Control,
    pub(crate) iam: &'a Iam,
    pub(crate) account: AccountId,
    pub(crate) actor: Actor,
}

impl<'a> TenantScope<'a> {
    /// For `tenant`, or for the root account.
    pub(crate) async fn open(control: &'a Control, tenant: Option<&str>) -> IdentityResult<Self> {
        let account = control.account_of(tenant).await.map_err(|error| match error {
            TenantsError::Tenant(TenantError::Unknown(tenant)) => IdentityError::Unknown(format!(
                "there is no tenant {tenant}: see `undercroft tenant list`, or create it with `undercroft tenant create {tenant}`"
            )),
            other => other.into(),
        })?;
        Ok(Self { control, iam: &control.iam, account, actor: Actor::Operator(account) })
    }

    /// The user, group or role of this name.
    pub(crate) async fn find<E: Entity>(&self, name: &str) -> IdentityResult<E> {
        let found = identity::find_named(&*self.control.kv, self.account, name).await?;
        found.ok_or_else(|| self.unknown(E::KIND, name))
    }

    fn unknown(&self, kind: &str, name: &str) -> IdentityError {
        let account = self.account;
        IdentityError::Unknown(format!(
            "tenant {account} has no {kind} {name:?}: see `undercroft {kind} list`, or name another tenant with --tenant"
        ))
    }

    /// The ARN for a policy's name. A name that is both canned and the tenant's own is refused: a user who may create policies could
    /// otherwise put its own in place of `readonly`.
    pub(super) async fn policy_arn(&self, name: &str) -> IdentityResult<String> {
        if name.starts_with("arn:") {
            return Ok(name.to_owned());
        }
        let own =
            identity::find_named::<ManagedPolicy>(&*self.control.kv, self.account, name).await?;
        match (own.map(|own| own.arn(self.account)), canned_arn(name)) {
            (Some(own), Some(canned)) => Err(IdentityError::Invalid(format!(
                "two policies are called {name}: give {canned} for the canned one, or {own} for the tenant's"
            ))),
            (own, canned) => own.or(canned).ok_or_else(|| self.unknown("policy", name)),
        }
    }

    /// The ARN and the text in force of an attached policy.
    async fn resolve(&self, policy: &PolicyRef) -> IdentityResult<Option<(String, String)>> {
        Ok(match policy {
            PolicyRef::Canned(name) => canned::find(name).map(|it| (it.arn(), it.text.to_owned())),
            PolicyRef::Managed(id) => {
                let found =
                    identity::find::<ManagedPolicy>(&*self.control.kv, self.account, id).await?;
                found.and_then(|it| Some((it.arn(self.account), it.in_force()?.text.clone())))
            }
        })
    }

    /// The name and the text of each policy that an operator or the tenant wrote for `holder`.
    pub(super) async fn documents(
        &self,
        holder: &str,
        policies: &PolicySet,
    ) -> IdentityResult<Vec<(String, String)>> {
        let inline = policies.inline.iter();
        let mut documents: Vec<_> = inline
            .map(|(name, text)| (format!("inline policy {name} of {holder}"), text.clone()))
            .collect();
        for policy in policies.attached.iter().filter(|it| matches!(it, PolicyRef::Managed(_))) {
            documents.extend(self.resolve(policy).await?);
        }
        Ok(documents)
    }

    pub(super) async fn describe(
        &self,
        entity: &impl Entity,
        set: &PolicySet,
        boundary: Option<&PolicyRef>,
    ) -> IdentityResult<IdentityInfo> {
        let head = entity.head();
        let mut info = IdentityInfo {
            name: head.name.clone(),
            arn: entity.arn(self.account),
            policies: Vec::new(),
            inline_policies: set.inline.clone(),
            boundary: None,
            tags: head.tags.iter().cloned().collect(),
            created_at_ms: head.created_at_ms,
        };
        for policy in &set.attached {
            info.policies.extend(self.resolve(policy).await?.map(|(arn, _)| arn));
        }
        if let Some(policy) = boundary {
            info.boundary = self.resolve(policy).await?.map(|(arn, _)| arn);
        }
        Ok(info)
    }

    /// Creates a user, group or role with its policies, its boundary and the groups of a user. A refusal leaves nothing behind.
    pub(super) async fn create(
        &self,
        kind: EntityKind,
        mut new: NewEntity,
        policies: &[String],
        groups: &[String],
    ) -> IdentityResult<()> {
        let mut arns = Vec::new();
        for name in policies {
            arns.push(self.policy_arn(name).await?);
        }
        if let Some(name) = &new.boundary {
            new.boundary = Some(self.policy_arn(name).await?);
        }
        for group in groups {
            self.find::<identity::Group>(group).await?;
        }
        self.iam.create(&self.actor, &new).await?;
        let equipped = async {
            for arn in &arns {
                self.iam.attach(&self.actor, kind.named(&new.name), arn).await?;
            }
            for group in groups {
                self.iam.add_member(&self.actor, group, &new.name).await?;
            }
            IdentityResult::Ok(())
        };
        let result = Box::pin(equipped).await;
        if result.is_err()
            && let Err(error) = self.iam.purge(self.account, kind.named(&new.name)).await
        {
            tracing::warn!(%error, name = new.name, "an identity stays without some of its policies");
        }
        result
    }

    /// Removes a user, group or role. `holdings` has the number of each other thing that depends on it.
    pub(super) async fn remove(
        &self,
        kind: EntityKind,
        info: IdentityInfo,
        holdings: &[(&str, usize)],
        is_forced: bool,
    ) -> IdentityResult<RemovedIdentity> {
        let policies = ("policies", info.policies.len() + info.inline_policies.len());
        let held = holdings.iter().chain([&policies]).filter(|(_, count)| *count > 0);
        let held: Vec<_> = held.map(|(what, count)| format!("{what} ({count})")).collect();
        match (is_forced, held.is_empty()) {
            (true, _) => self.iam.purge(self.account, kind.named(&info.name)).await?,
            (false, true) => self.iam.delete(&self.actor, kind.named(&info.name)).await?,
            (false, false) => {
                return Err(IdentityError::InUse(format!(
                    "{} still has {}: nothing was removed; --forced removes it all the same",
                    info.arn,
                    held.join(", ")
                )));
            }
        }
        Ok(RemovedIdentity { removed: info.arn })
    }
}

/// The ARN of the canned policy with this name, in any case.
pub(super) fn canned_arn(name: &str) -> Option<String> {
    canned::ALL.iter().find(|it| it.name.eq_ignore_ascii_case(name)).map(|it| it.arn())
}
