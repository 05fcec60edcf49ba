//! Managed policies: their versions, and the entities that use them.

use std::collections::BTreeMap;

use tenancy::action::iam::IamAction;
use tenancy::identity::{EntityHead, ManagedPolicy, PolicyRef, PolicyVersion, canned};
use tenancy::policy::{KeyValues, Policy, PolicyKind};

use crate::transaction::{Pending, Transaction};
use crate::{
    Actor, EntityKind, Iam, IamError, IamResult, Identity, IdentityRecord, Page, PageRequest,
    quotas, validation,
};

/// The number of entities that use a policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PolicyUsage {
    /// Users, groups and roles that have it attached.
    pub attachments: usize,
    /// Users and roles that have it as their boundary.
    pub boundaries: usize,
}

/// A way to use a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageKind {
    /// Attached, to grant permissions.
    Attachment,
    /// As a permissions boundary.
    Boundary,
}

/// Selects policies. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct PolicyFilter {
    /// The beginning of the path.
    pub path_prefix: Option<String>,
    /// Only the canned policies, or only the tenant's own.
    pub is_canned: Option<bool>,
    /// Only policies that are used in this way.
    pub used_as: Option<UsageKind>,
}

/// A user, group or role that uses a policy.
#[derive(Clone, Debug)]
pub struct PolicyHolder {
    /// Its kind.
    pub kind: EntityKind,
    /// Its id, name and path, without tags.
    pub head: EntityHead,
}

pub(crate) fn validate_document(text: &str) -> IamResult<()> {
    validation::size(quotas::POLICY_SIZE, &[text])?;
    Ok(Policy::parse(text, PolicyKind::Identity).map(drop)?)
}

fn managed(record: &mut IdentityRecord) -> IamResult<&mut ManagedPolicy> {
    match record {
        IdentityRecord::Policy(policy) => Ok(policy),
        other => Err(other.kind().unfit()),
    }
}

fn position(policy: &ManagedPolicy, number: u32) -> IamResult<usize> {
    policy.versions.iter().position(|version| version.number == number).ok_or_else(|| {
        let name = &policy.head.name;
        IamError::NoSuchEntity(format!("Policy {name} version v{number} does not exist."))
    })
}

impl Iam {
    /// A policy and the count of its uses.
    #[runtime::boxed]
    pub async fn get_policy(
        &self,
        actor: &Actor,
        policy: &str,
    ) -> IamResult<(Identity, PolicyUsage)> {
        let (tx, target) = (self.begin(actor).await?, EntityKind::Policy.named(policy));
        let policy = tx.load(IamAction::GetPolicy, target, KeyValues::new()).await?;
        let usage = tx.usage().await?.remove(&policy.policy_ref()).unwrap_or_default();
        Ok((policy, usage))
    }

    /// Lists the tenant's own policies, then the canned ones.
    #[runtime::boxed]
    pub async fn list_policies(
        &self,
        actor: &Actor,
        filter: &PolicyFilter,
        request: &PageRequest,
    ) -> IamResult<Page<(Identity, PolicyUsage)>> {
        let (tx, prefix) = (self.begin(actor).await?, filter.path_prefix.as_deref().unwrap_or("/"));
        tx.authorize_list(EntityKind::Policy, prefix).await?;
        let usage = tx.usage().await?;
        let usage_of = |it: &Identity| usage.get(&it.policy_ref()).copied().unwrap_or_default();
        let is_wanted = |policy: &Identity| {
            policy.head().path.starts_with(prefix)
                && filter.is_canned.is_none_or(|is_canned| is_canned == policy.is_canned())
                && filter.used_as.is_none_or(|kind| match kind {
                    UsageKind::Attachment => usage_of(policy).attachments > 0,
                    UsageKind::Boundary => usage_of(policy).boundaries > 0,
                })
        };
        let mut page = tx.page(EntityKind::Policy, request, &is_wanted).await?;
        if page.marker.is_none() {
            let max_items = request.max_items - page.items.len();
            let all = canned::ALL.iter().map(Identity::of_canned).filter(is_wanted).collect();
            // `~` sorts after every character of a name.
            let rest = PageRequest { max_items, ..request.clone() }
                .cut(all, |policy| format!("~{}", policy.head().name));
            page.items.extend(rest.items);
            page.marker = rest.marker;
        }
        let with_usage = |policy| {
            let usage = usage_of(&policy);
            (policy, usage)
        };
        Ok(Page { items: page.items.into_iter().map(with_usage).collect(), marker: page.marker })
    }

    /// The entities that use a policy in one way, or in any.
    #[runtime::boxed]
    pub async fn policy_holders(
        &self,
        actor: &Actor,
        policy: &str,
        used_as: Option<UsageKind>,
    ) -> IamResult<Vec<PolicyHolder>> {
        let (tx, target) = (self.begin(actor).await?, EntityKind::Policy.named(policy));
        let policy = tx.load(IamAction::ListEntitiesForPolicy, target, KeyValues::new()).await?;
        let (policy, mut holders) = (policy.policy_ref(), Vec::new());
        let mut collect = |record: &IdentityRecord| {
            if (used_as != Some(UsageKind::Boundary) && record.attached().contains(&policy))
                || (used_as != Some(UsageKind::Attachment) && record.boundary() == Some(&policy))
            {
                let head = EntityHead { tags: Vec::new(), ..record.head().clone() };
                holders.push(PolicyHolder { kind: record.kind(), head });
            }
        };
        for kind in EntityKind::HOLDERS {
            tx.visit(kind, &mut collect).await?;
        }
        Ok(holders)
    }

    /// Adds a version, and returns it.
    #[runtime::boxed]
    pub async fn create_version(
        &self,
        actor: &Actor,
        policy: &str,
        text: &str,
        is_default: bool,
    ) -> IamResult<PolicyVersion> {
        let created_at_ms = self.runtime.clock.now();
        let version = |number| PolicyVersion { number, text: text.to_owned(), created_at_ms };
        let edit = |record: &mut IdentityRecord| {
            validate_document(text)?;
            let policy = managed(record)?;
            policy.last_version += 1;
            policy.versions.push(version(policy.last_version));
            if is_default {
                policy.default_version = policy.last_version;
            }
            quotas::VERSIONS_PER_POLICY.check(policy.versions.len())
        };
        let asked = (IamAction::CreatePolicyVersion, EntityKind::Policy.named(policy));
        let mut changed = self.edit(actor, asked, &KeyValues::new(), &edit).await?;
        Ok(version(managed(&mut changed.record)?.last_version))
    }

    /// A version, and whether it is the default.
    #[runtime::boxed]
    pub async fn get_version(
        &self,
        actor: &Actor,
        policy: &str,
        number: u32,
    ) -> IamResult<(PolicyVersion, bool)> {
        let target = EntityKind::Policy.named(policy);
        let mut found = self.read(actor, IamAction::GetPolicyVersion, target).await?;
        let policy = managed(&mut found.record)?;
        let index = position(policy, number)?;
        Ok((policy.versions.swap_remove(index), policy.default_version == number))
    }

    /// Puts a version in force.
    #[runtime::boxed]
    pub async fn set_default_version(
        &self,
        actor: &Actor,
        policy: &str,
        number: u32,
    ) -> IamResult<()> {
        let edit = |record: &mut IdentityRecord| {
            let policy = managed(record)?;
            policy.default_version = number;
            position(policy, number).map(drop)
        };
        let asked = (IamAction::SetDefaultPolicyVersion, EntityKind::Policy.named(policy));
        self.edit(actor, asked, &KeyValues::new(), &edit).await.map(drop)
    }

    /// Deletes a version that is not in force.
    #[runtime::boxed]
    pub async fn delete_version(&self, actor: &Actor, policy: &str, number: u32) -> IamResult<()> {
        let edit = |record: &mut IdentityRecord| {
            let policy = managed(record)?;
            if policy.default_version == number {
                let message = "Cannot delete the default version of a policy.";
                return Err(IamError::DeleteConflict(message.into()));
            }
            policy.versions.remove(position(policy, number)?);
            Ok(())
        };
        let asked = (IamAction::DeletePolicyVersion, EntityKind::Policy.named(policy));
        self.edit(actor, asked, &KeyValues::new(), &edit).await.map(drop)
    }
}

impl Transaction<'_> {
    /// Counts the uses of every policy that has any.
    pub(crate) fn usage(&self) -> Pending<'_, BTreeMap<PolicyRef, PolicyUsage>> {
        Box::pin(async move {
            let mut usage = BTreeMap::<PolicyRef, PolicyUsage>::new();
            let mut count = |record: &IdentityRecord| {
                for policy in record.attached() {
                    usage.entry(policy.clone()).or_default().attachments += 1;
                }
                if let Some(policy) = record.boundary() {
                    usage.entry(policy.clone()).or_default().boundaries += 1;
                }
            };
            for kind in EntityKind::HOLDERS {
                self.visit(kind, &mut count).await?;
            }
            Ok(usage)
        })
    }
}
