//! Access keys with a chosen id and secret, and with a policy or an expiry of their own.

use tenancy::access_keys::KeySettings;
use tenancy::action::iam::IamAction;

use crate::access_keys::parse_id;
use crate::{Actor, Iam, IamError, IamResult, managed, quotas};

/// The keys that a write may meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyWrite {
    /// It refuses a key that exists.
    Create,
    /// It creates the key, or changes that of the same holder.
    Put,
    /// It decides as [`Self::Put`], and stores nothing.
    Compare,
}

impl Iam {
    /// Brings the key `id` of a user, or of the caller, into a state. Returns whether that is a change.
    #[runtime::boxed]
    pub async fn put_key(
        &self,
        actor: &Actor,
        (user, id): (Option<&str>, &str),
        settings: &KeySettings,
        write: KeyWrite,
    ) -> IamResult<bool> {
        let id = &parse_id(id).map_err(|_| {
            IamError::Validation(
                "An access key id has 3 to 128 letters, digits and _-.@+".to_owned(),
            )
        })?;
        settings.policy.iter().flatten().try_for_each(|text| managed::validate_document(text))?;
        self.retry(actor, &|| {
            Box::pin(async move {
                let mut tx = self.begin(actor).await?;
                // A known secret is as good as a new key, and so is a limit that is lifted.
                let holder = tx.holder_to_change(IamAction::CreateAccessKey, user).await?;
                tx.require_format_3().await?;
                match self.access_keys.find(id).await? {
                    None => quotas::CHOSEN_KEYS.check(tx.keys_of(&holder).await?.len() + 1)?,
                    Some(_) if write == KeyWrite::Create => {
                        return Err(tenancy::access_keys::AccessKeyError::Taken(id.clone()).into());
                    }
                    Some(_) => drop(tx.key_holder(IamAction::UpdateAccessKey, user).await?),
                }
                let owner = (tx.account, holder.id().cloned());
                tx.staged_key =
                    self.access_keys.stage_chosen(&mut tx.batch, owner, id, settings).await?;
                if tx.staged_key.is_none() || write == KeyWrite::Compare {
                    return Ok(Some(tx.staged_key.is_some()));
                }
                Ok(tx.commit().await?.map(|()| true))
            })
        })
        .await
    }
}
