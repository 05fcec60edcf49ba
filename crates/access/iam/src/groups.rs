//! The members of groups. A user's record lists its groups, which is the direction that the gate reads.

use tenancy::action::iam::IamAction;
use tenancy::identity::EntityHead;
use tenancy::policy::{EntityId, KeyValues};

use crate::transaction::{Pending, Transaction};
use crate::{Actor, EntityKind, Iam, IamResult, Identity, IdentityRecord, quotas};

impl Iam {
    /// Adds a user to a group, unless it is a member.
    #[runtime::boxed]
    pub async fn add_member(&self, actor: &Actor, group: &str, user: &str) -> IamResult<()> {
        self.set_member(actor, IamAction::AddUserToGroup, group, user).await
    }

    /// Removes a user from a group, if it is a member.
    #[runtime::boxed]
    pub async fn remove_member(&self, actor: &Actor, group: &str, user: &str) -> IamResult<()> {
        self.set_member(actor, IamAction::RemoveUserFromGroup, group, user).await
    }

    fn set_member<'a>(
        &'a self,
        actor: &'a Actor,
        action: IamAction,
        group: &'a str,
        user: &'a str,
    ) -> Pending<'a, ()> {
        self.in_turn(
            actor,
            kv::transact(&self.runtime, move || async move {
                let mut tx = self.begin(actor).await?;
                let group =
                    tx.load(action, EntityKind::Group.named(group), KeyValues::new()).await?;
                let mut record = tx.require(EntityKind::User.named(user)).await?.record;
                let is_leaving = action == IamAction::RemoveUserFromGroup
                    && record.groups().contains(&group.head().id);
                if is_leaving && group.record.is_disabling() {
                    tx.revoke_role_sessions(&record.head().id).await?;
                }
                if let IdentityRecord::User(user) = &mut record {
                    user.groups.retain(|id| *id != group.head().id);
                    if action == IamAction::AddUserToGroup {
                        user.groups.push(group.head().id.clone());
                    }
                    quotas::GROUPS_PER_USER.check(user.groups.len())?;
                }
                tx.put(&record)?;
                tx.commit().await
            }),
        )
    }

    /// A group, and its members without their tags.
    #[runtime::boxed]
    pub async fn members(
        &self,
        actor: &Actor,
        group: &str,
    ) -> IamResult<(Identity, Vec<EntityHead>)> {
        let (tx, target) = (self.begin(actor).await?, EntityKind::Group.named(group));
        let group = tx.load(IamAction::GetGroup, target, KeyValues::new()).await?;
        let members = tx.members(&group.head().id).await?;
        Ok((group, members))
    }

    /// The groups that a user is in.
    #[runtime::boxed]
    pub async fn groups_of(&self, actor: &Actor, user: &str) -> IamResult<Vec<Identity>> {
        let (tx, target) = (self.begin(actor).await?, EntityKind::User.named(user));
        let user = tx.load(IamAction::ListGroupsForUser, target, KeyValues::new()).await?;
        let mut groups = Vec::new();
        for id in user.record.groups() {
            groups.extend(tx.by_id(EntityKind::Group, id).await?);
        }
        Ok(groups)
    }
}

impl Transaction<'_> {
    pub(crate) async fn members(&self, group: &EntityId) -> IamResult<Vec<EntityHead>> {
        let mut members = Vec::new();
        let mut collect = |user: &IdentityRecord| {
            if user.groups().contains(group) {
                members.push(EntityHead { tags: Vec::new(), ..user.head().clone() });
            }
        };
        self.visit(EntityKind::User, &mut collect).await?;
        Ok(members)
    }
}
