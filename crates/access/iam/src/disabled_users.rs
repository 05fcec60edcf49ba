//! A change that ends a user's disabled state also revokes its role sessions, because it may be a step of a deletion.

use tenancy::identity::{PolicySet, revoke_role_sessions};
use tenancy::policy::EntityId;

use crate::transaction::Transaction;
use crate::{EntityKind, IamResult, IdentityRecord};

impl IdentityRecord {
    /// Whether it has the disabling policy itself.
    pub(crate) fn is_disabling(&self) -> bool {
        self.policies().is_some_and(PolicySet::is_disabling)
    }
}

impl Transaction<'_> {
    /// Whether a user or one of its groups has the disabling policy.
    pub(crate) async fn is_disabled(&self, user: &IdentityRecord) -> IamResult<bool> {
        for id in user.groups() {
            let group = self.by_id(EntityKind::Group, id).await?;
            if group.is_some_and(|group| group.record.is_disabling()) {
                return Ok(true);
            }
        }
        Ok(user.is_disabling())
    }

    pub(crate) async fn revoke_role_sessions(&mut self, user: &EntityId) -> IamResult<()> {
        let now = self.iam.runtime.clock.now();
        Ok(revoke_role_sessions(&*self.iam.kv, &mut self.batch, user, now).await?)
    }
}
