//! The operations on a whole account.

use tenancy::action::iam::IamAction;
use tenancy::policy::KeyValues;

use crate::{Actor, EntityKind, Iam, IamResult};

impl Iam {
    /// The number of entities of each kind.
    #[runtime::boxed]
    pub async fn summary(&self, actor: &Actor) -> IamResult<Vec<(EntityKind, usize)>> {
        let (tx, mut counts) = (self.begin(actor).await?, Vec::new());
        tx.authorize(IamAction::GetAccountSummary, "*", &KeyValues::new(), &"*").await?;
        for kind in EntityKind::ALL {
            counts.push((*kind, tx.count(*kind).await?));
        }
        Ok(counts)
    }

    /// Authorises an action on a kind of resource that does not exist here, whose answer is always the same.
    #[runtime::boxed]
    pub async fn authorize_absent(&self, actor: &Actor, action: IamAction) -> IamResult<()> {
        self.begin(actor).await?.authorize(action, "*", &KeyValues::new(), &"*").await
    }
}
