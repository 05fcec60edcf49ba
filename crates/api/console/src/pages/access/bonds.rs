//! The policies and memberships that a deletion removes first, in an order that is safe to stop at any step.

use iam::{EntityKind, EntityRef};
use serde_json::Value;
use tenancy::identity::{DISABLING_POLICY, PolicySet};

use super::documents::managed_text;
use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

/// The order of removal: the loss of a `Deny` widens the rights that remain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Restraint {
    OnlyAllows,
    MayDeny,
    Disables,
}

impl Restraint {
    /// `text` is `None` for a policy that the visitor may not read.
    fn of_policy(text: Option<&str>) -> Self {
        let document = text.and_then(|text| serde_json::from_str::<Value>(text).ok());
        let allows = |statement: &Value| statement["Effect"] == "Allow";
        let only_allows = document.is_some_and(|document| match &document["Statement"] {
            Value::Array(all) => all.iter().all(allows),
            one => allows(one),
        });
        if only_allows { Self::OnlyAllows } else { Self::MayDeny }
    }
}

enum Bond {
    Group { name: String },
    Attached { arn: String },
    Inline { name: String },
}

pub(super) struct HolderBonds<'a> {
    holder: EntityRef<'a>,
    bonds: Vec<(Restraint, Bond)>,
}

impl<'a> HolderBonds<'a> {
    /// Fails if a list is denied: a hidden bond would stop the deletion after the others are gone.
    pub(super) async fn read(visit: &Visit, holder: EntityRef<'a>) -> Result<Self, Problem> {
        let (iam, actor) = visit.iam()?;
        let mut bonds = Vec::new();
        if holder.kind == EntityKind::User {
            for group in iam.groups_of(&actor, holder.name).await? {
                let disables = group.record.policies().is_some_and(PolicySet::is_disabling);
                let restraint = if disables { Restraint::Disables } else { Restraint::MayDeny };
                bonds.push((restraint, Bond::Group { name: group.head().name.clone() }));
            }
        }
        for policy in iam.list_attached(&actor, holder, "/").await? {
            let text = managed_text(visit, &policy.arn).await?;
            bonds.push((Restraint::of_policy(text.as_deref()), Bond::Attached { arn: policy.arn }));
        }
        for name in iam.list_inline(&actor, holder).await? {
            let restraint = if name == DISABLING_POLICY {
                Restraint::Disables
            } else {
                let text = iam.get_inline(&actor, holder, &name).await.unless_denied()?;
                Restraint::of_policy(text.as_deref())
            };
            bonds.push((restraint, Bond::Inline { name }));
        }
        bonds.sort_by_key(|(restraint, _)| *restraint);
        Ok(Self { holder, bonds })
    }

    pub(super) async fn remove(self, visit: &Visit) -> Result<(), Problem> {
        let (iam, actor) = visit.iam()?;
        for (_, bond) in self.bonds {
            match bond {
                Bond::Group { name } => iam.remove_member(&actor, &name, self.holder.name).await?,
                Bond::Attached { arn } => iam.detach(&actor, self.holder, &arn).await?,
                Bond::Inline { name } => iam.delete_inline(&actor, self.holder, &name).await?,
            }
        }
        Ok(())
    }
}
