//! The access keys of users and of root. An operation without a user's name means the caller itself, and for an operator root.

use tenancy::access_keys::{KeyChange, Listed, NewKey};
use tenancy::action::iam::IamAction;
use tenancy::audit::RefusingRule;
use tenancy::policy::{EntityId, KeyValues, SubjectKind};
use tenancy::{CredentialKind, KeyUse, Refusal};
use types::{AccessKeyId, AccountId, UnixMillis};

use crate::transaction::{Pending, Transaction, with_resource_keys};
use crate::{Actor, EntityKind, Iam, IamError, IamResult, Identity, IdentityRecord, quotas};

/// An identity that can have access keys.
#[derive(Clone, Debug)]
pub enum KeyHolder {
    /// The root of an account.
    Root {
        /// The account.
        account: AccountId,
        /// The time of the account's creation.
        created_at: UnixMillis,
    },
    /// A user.
    User(Box<Identity>),
}

impl KeyHolder {
    /// Its ARN.
    pub fn arn(&self) -> String {
        match self {
            Self::Root { account, .. } => format!("arn:aws:iam::{account}:root"),
            Self::User(user) => user.arn.clone(),
        }
    }

    pub(crate) fn id(&self) -> Option<&EntityId> {
        if let Self::User(user) = self { Some(&user.head().id) } else { None }
    }

    fn describe(&self, key: Listed) -> KeyInfo {
        let user = if let Self::User(user) = self { Some(user.head().name.clone()) } else { None };
        KeyInfo { key, user }
    }
}

/// An access key without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyInfo {
    /// Its id, state and label.
    pub key: Listed,
    /// The name of its user; `None` for root.
    pub user: Option<String>,
}

pub(crate) fn parse_id(id: &str) -> IamResult<AccessKeyId> {
    AccessKeyId::new(id).map_err(|_| {
        IamError::Validation("The specified value for accessKeyId is invalid.".to_owned())
    })
}

impl Iam {
    /// Reads a user, or the caller itself, for an `action` that shows a part of it.
    #[runtime::boxed]
    pub async fn read_holder(
        &self,
        actor: &Actor,
        action: IamAction,
        user: Option<&str>,
    ) -> IamResult<KeyHolder> {
        self.begin(actor).await?.key_holder(action, user).await
    }

    /// Creates a key. The quota binds all callers but an operator who creates a key of root.
    #[runtime::boxed]
    pub async fn create_key(
        &self,
        actor: &Actor,
        user: Option<&str>,
        label: &str,
    ) -> IamResult<(KeyInfo, NewKey)> {
        self.retry(actor, &|| {
            Box::pin(async move {
                let mut tx = self.begin(actor).await?;
                let holder = tx.holder_to_change(IamAction::CreateAccessKey, user).await?;
                if holder.id().is_some() || matches!(actor, Actor::Signed { .. }) {
                    quotas::KEYS_PER_USER.check(tx.keys_of(&holder).await?.len() + 1)?;
                }
                let (keys, user) = (&self.access_keys, holder.id().cloned());
                let (staged, made) = keys.stage_new(&mut tx.batch, tx.account, user, label).await?;
                let info = holder.describe(staged.listed.clone());
                tx.staged_key = Some(staged);
                Ok(tx.commit().await?.map(|()| (info, made)))
            })
        })
        .await
    }

    /// Lists keys by their id. The keys of the configuration are not among them.
    #[runtime::boxed]
    pub async fn list_keys(&self, actor: &Actor, user: Option<&str>) -> IamResult<Vec<KeyInfo>> {
        let tx = self.begin(actor).await?;
        let holder = tx.key_holder(IamAction::ListAccessKeys, user).await?;
        let keys = tx.keys_of(&holder).await?;
        Ok(keys.into_iter().map(|key| holder.describe(key)).collect())
    }

    /// Disables a key, or enables it.
    #[runtime::boxed]
    pub async fn set_key_disabled(
        &self,
        actor: &Actor,
        user: Option<&str>,
        id: &str,
        is_disabled: bool,
    ) -> IamResult<()> {
        self.change_key(actor, user, id, KeyChange::SetDisabled(is_disabled)).await
    }

    /// Deletes a key.
    #[runtime::boxed]
    pub async fn delete_key(&self, actor: &Actor, user: Option<&str>, id: &str) -> IamResult<()> {
        self.change_key(actor, user, id, KeyChange::Delete).await
    }

    fn change_key<'a>(
        &'a self,
        actor: &'a Actor,
        user: Option<&'a str>,
        id: &'a str,
        change: KeyChange,
    ) -> Pending<'a, ()> {
        let action = match change {
            KeyChange::SetDisabled(_) => IamAction::UpdateAccessKey,
            KeyChange::Delete => IamAction::DeleteAccessKey,
        };
        self.in_turn(
            actor,
            kv::transact(&self.runtime, move || async move {
                let (key, mut tx) = (parse_id(id)?, self.begin(actor).await?);
                let holder = tx.holder_to_change(action, user).await?;
                let staged = self.access_keys.stage_change(&mut tx.batch, &key, change).await?;
                if staged.listed.account != tx.account || staged.listed.user.as_ref() != holder.id()
                {
                    return Err(IamError::no_key(id));
                }
                tx.staged_key = Some(staged);
                tx.commit().await
            }),
        )
    }

    /// A key of the account, and its last use.
    #[runtime::boxed]
    pub async fn key_last_use(
        &self,
        actor: &Actor,
        id: &str,
    ) -> IamResult<(KeyInfo, Option<KeyUse>)> {
        let (key, tx) = (parse_id(id)?, self.begin(actor).await?);
        let key = self.access_keys.find(&key).await?.filter(|key| key.account == tx.account);
        let holder = match key.as_ref().map(|key| &key.user) {
            Some(Some(user)) => {
                tx.by_id(EntityKind::User, user).await?.map(Box::new).map(KeyHolder::User)
            }
            Some(None) => Some(tx.root()),
            None => None,
        };
        let keys = match &holder {
            Some(KeyHolder::User(user)) => with_resource_keys(KeyValues::new(), user),
            _ => KeyValues::new(),
        };
        let arn = holder.as_ref().map_or_else(|| "*".to_owned(), KeyHolder::arn);
        let shown = format!("access key {id}");
        tx.authorize(IamAction::GetAccessKeyLastUsed, &arn, &keys, &shown).await?;
        let (key, holder) = key.zip(holder).ok_or_else(|| IamError::no_key(id))?;
        let last_use = self.last_use(&key.id).await?;
        Ok((holder.describe(key), last_use))
    }
}

impl Transaction<'_> {
    fn root(&self) -> KeyHolder {
        KeyHolder::Root { account: self.account, created_at: self.revision.account.created_at_ms }
    }

    /// Finds a user or the caller, and authorises `action` on it. Only root and operators reach root.
    pub(crate) fn key_holder<'a>(
        &'a self,
        action: IamAction,
        user: Option<&'a str>,
    ) -> Pending<'a, KeyHolder> {
        Box::pin(async move {
            let name = match user {
                Some(name) => Some(name.to_owned()),
                None => self.own_name(action).await?,
            };
            let Some(name) = name else {
                let (root, arn) = (self.root(), self.root().arn());
                self.authorize(action, &arn, &KeyValues::new(), &arn).await?;
                return Ok(root);
            };
            let user = self.load(action, EntityKind::User.named(&name), KeyValues::new()).await?;
            Ok(KeyHolder::User(Box::new(user)))
        })
    }

    /// [`Self::key_holder`] for a change. A session of root would escape its policies and its expiry through a key of root.
    pub(crate) async fn holder_to_change(
        &mut self,
        action: IamAction,
        user: Option<&str>,
    ) -> IamResult<KeyHolder> {
        let holder = self.key_holder(action, user).await?;
        self.needs_format_2 = holder.id().is_some();
        if let (KeyHolder::Root { .. }, Actor::Signed { principal, .. }) = (&holder, self.actor)
            && matches!(&principal.credential, CredentialKind::Temporary(session) if !session.is_login)
        {
            self.report_refusal(action, &holder.arn(), RefusingRule::LimitedKey).await;
            let message = "Temporary credentials cannot create or change the access keys of root.";
            return Err(IamError::Denied(message.into()));
        }
        if let Actor::Signed { principal, .. } = self.actor
            && self.iam.is_limited(principal).await?
        {
            self.report_refusal(action, &holder.arn(), RefusingRule::LimitedKey).await;
            let message =
                "A key with a policy or an expiry of its own cannot create or change access keys.";
            return Err(IamError::Denied(message.into()));
        }
        Ok(holder)
    }

    /// The name of the calling user; `None` for root and operators.
    async fn own_name(&self, action: IamAction) -> IamResult<Option<String>> {
        let Actor::Signed { principal, context, .. } = self.actor else { return Ok(None) };
        match self.iam.gate.subject(principal, context.time).await.map(|subject| subject.kind) {
            Ok(SubjectKind::Root) => Ok(None),
            Ok(SubjectKind::User(user)) => Ok(Some(user.name)),
            Ok(_) => Err(IamError::Validation(
                "Must specify userName when calling with non-User credentials".into(),
            )),
            Err(Refusal::Kv(error)) => Err(error.into()),
            Err(_) => {
                self.report_refusal(action, "*", RefusingRule::Revoked).await;
                let message = "The caller's key, user or role was revoked or disabled.";
                Err(IamError::Denied(message.into()))
            }
        }
    }

    /// The keys of a user, or of root. Root's have no index, because format 1 has them too.
    pub(crate) fn keys_of<'a>(&'a self, holder: &'a KeyHolder) -> Pending<'a, Vec<Listed>> {
        Box::pin(async move {
            if let KeyHolder::User(identity) = holder {
                let IdentityRecord::User(user) = &identity.record else {
                    return Err(identity.record.kind().unfit());
                };
                return Ok(self.iam.access_keys.list_of_user(user).await?);
            }
            let mut keys = self.iam.access_keys.list(Some(self.account)).await?;
            keys.retain(|key| key.user.is_none());
            Ok(keys)
        })
    }
}
