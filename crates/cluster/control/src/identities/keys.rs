//! Operations on the access keys in the cluster's records. Keys from a credentials file are changed in that file.

use iam::{IamError, KeyWrite};
use kv::KvError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::Secret;
use tenancy::access_keys::{self, AccessKeyError, KeyConfiguration, KeySettings, Listed};
use tenancy::account::TenantError;
use tenancy::identity::{self, User};
use types::{AccessKeyId, AccountId, ErrorKind, InvalidName, UnixMillis};

use crate::SecretUrl;
use crate::handles::Control;
use crate::identities::{IdentityError, TenantScope};
use crate::operation::{Operation, OperationError, Progress};
use crate::tenants::{TenantInfo, TenantsError};

/// Lists the access keys of users and of roots. Keys from a credentials file are not listed.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListKeys {
    /// Lists only the keys of this tenant, given by name or account number.
    pub tenant: Option<String>,
}

/// Creates an access key of a tenant's root, which has all rights in the tenant, and the tenant if necessary. Only this reply shows the secrets.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CreateKey {
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
    /// One word for the key's purpose.
    #[serde(default)]
    pub label: String,
}

/// Creates an access key of a user. Only this reply shows the secrets.
// Not a field of `CreateKey`: an older server would ignore the field and create a key of root.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CreateUserKey {
    /// The user's name.
    pub user: String,
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
    /// One word for the key's purpose.
    #[serde(default)]
    pub label: String,
}

/// Creates an access key with a chosen id and secret, such as one that an application has already.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ImportKey {
    /// The access key id: 3 to 128 letters, digits and `_-.@+`.
    pub id: String,
    /// The secret: 8 to 256 characters.
    #[schemars(with = "String")]
    pub secret: SecretUrl,
    /// The user's name; none for a key of the tenant's root.
    pub user: Option<String>,
    /// The tenant's name or account number; the root account by default.
    pub tenant: Option<String>,
    /// One word for the key's purpose.
    #[serde(default)]
    pub label: String,
}

/// Disables an access key until it is enabled again.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DisableKey {
    /// The access key id.
    pub id: String,
}

/// Enables an access key.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct EnableKey {
    /// The access key id.
    pub id: String,
}

/// Removes an access key permanently.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveKey {
    /// The access key id.
    pub id: String,
}

/// An access key without its secrets.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyInfo {
    /// The access key id.
    pub id: String,
    /// The account number of its tenant.
    #[schemars(with = "String")]
    pub tenant: AccountId,
    /// Its purpose; may be empty.
    pub label: String,
    /// Whether requests with it are refused.
    pub is_disabled: bool,
    /// When it was created, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub created_at_ms: UnixMillis,
    /// The name of its user; none for a key of the tenant's root.
    pub user: Option<String>,
    /// The time of its last use, in milliseconds since 1970. It may be two minutes behind.
    #[schemars(with = "Option<u64>")]
    pub last_used_at_ms: Option<UnixMillis>,
    /// The service of its last use, such as `s3`.
    pub last_service: Option<String>,
    /// The key's own policy, which narrows the rights of its user or root.
    pub policy: Option<String>,
    /// The time from which it is refused, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub expires_at_ms: Option<UnixMillis>,
    /// Set if a key that was just disabled or removed stays valid somewhere. It says what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A new access key with its secrets.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NewKey {
    /// The tenant: `NAME (ACCOUNT)`, or the account number if it has no name.
    pub tenant: String,
    /// The name of its user; none for a key of the tenant's root.
    pub user: Option<String>,
    /// The access key id.
    pub access_key_id: String,
    /// Signs requests.
    pub secret_access_key: String,
    /// Authenticates to S3 and to the documents API as `Authorization: Bearer TOKEN`.
    pub bearer_token: String,
}

const REVOKE_CONFIGURED: &str = "take it out of credentials.json or the settings on each machine of that cluster, and restart them";

/// An operation on access keys failed.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The id is malformed.
    #[error("this is no id of an access key")]
    Id(#[from] InvalidName),
    /// No command revokes a key of the configuration.
    #[error(
        "the access key {0} is in this server's configuration, so it stays valid: {REVOKE_CONFIGURED}"
    )]
    Configured(AccessKeyId),
    /// The tenant was not found or not created.
    #[error(transparent)]
    Tenant(#[from] TenantsError),
    /// The key was not found or not changed.
    #[error(transparent)]
    Key(#[from] AccessKeyError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for KeysError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Id(_) => ErrorKind::Invalid,
            Self::Configured(_) => ErrorKind::NotFound,
            Self::Tenant(error) => error.kind(),
            Self::Key(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

impl Operation for ListKeys {
    const NAME: &'static str = "keys";
    type Reply = Vec<KeyInfo>;
    type Error = KeysError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let account = match self.tenant {
            Some(tenant) => Some(control.tenants().show(&tenant).await?.tenant),
            None => None,
        };
        let keys = control.keyring.access_keys.list(account).await?;
        Ok(describe(control, keys).await?)
    }
}

impl Operation for CreateKey {
    const NAME: &'static str = "create_key";
    type Reply = NewKey;
    type Error = KeysError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let tenants = control.tenants();
        let tenant = self.tenant.unwrap_or_else(|| control.root_account().to_string());
        let owner = match tenants.show(&tenant).await {
            Err(TenantsError::Tenant(TenantError::Unknown(_))) => tenants.create(&tenant).await,
            found => found,
        }?;
        let new = control.keyring.access_keys.create(owner.tenant, &self.label).await?;
        Ok(NewKey::new(owner, None, &new))
    }
}

impl Operation for CreateUserKey {
    const NAME: &'static str = "create_user_key";
    const PATH_FIELD: &'static str = "user";
    type Reply = NewKey;
    type Error = IdentityError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let scope = TenantScope::open(control, self.tenant.as_deref()).await?;
        let owner = control.tenants().show(&scope.account.to_string()).await?;
        scope.find::<User>(&self.user).await?;
        let created = scope.iam.create_key(&scope.actor, Some(&self.user), &self.label).await;
        let (info, new) = created.map_err(|error| match error {
            IamError::LimitExceeded(quota) => IdentityError::InUse(format!(
                "{quota}; remove a key of {} with `undercroft key delete ID` first",
                self.user
            )),
            other => other.into(),
        })?;
        Ok(NewKey::new(owner, info.user, &new))
    }
}

impl Operation for ImportKey {
    const NAME: &'static str = "import_key";
    type Reply = Vec<KeyInfo>;
    type Error = IdentityError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let scope = TenantScope::open(control, self.tenant.as_deref()).await?;
        let secret = Some(Secret::new(self.secret.0));
        let settings = KeySettings { secret, label: Some(self.label), ..KeySettings::default() };
        scope
            .iam
            .put_key(&scope.actor, (self.user.as_deref(), &self.id), &settings, KeyWrite::Create)
            .await?;
        let (made, _) = scope.iam.key_last_use(&scope.actor, &self.id).await?;
        Ok(describe(control, vec![made.key]).await.map_err(IamError::from)?)
    }
}

impl Operation for DisableKey {
    const NAME: &'static str = "disable_key";
    type Reply = Vec<KeyInfo>;
    type Error = KeysError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let warning = revocation_warning(control, &AccessKeyId::new(&self.id)?).await?;
        Ok(with_warning(set_disabled(control, &self.id, true).await?, warning))
    }
}

impl Operation for EnableKey {
    const NAME: &'static str = "enable_key";
    type Reply = Vec<KeyInfo>;
    type Error = KeysError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        set_disabled(control, &self.id, false).await
    }
}

impl Operation for RemoveKey {
    const NAME: &'static str = "remove_key";
    type Reply = Vec<KeyInfo>;
    type Error = KeysError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let id = AccessKeyId::new(&self.id)?;
        let warning = revocation_warning(control, &id).await?;
        let removed = list_one(control, &id).await?;
        control.keyring.access_keys.delete(&id).await?;
        Ok(with_warning(removed, warning))
    }
}

impl NewKey {
    fn new(owner: TenantInfo, user: Option<String>, new: &access_keys::NewKey) -> Self {
        Self {
            tenant: match owner.name {
                Some(name) => format!("{name} ({})", owner.tenant),
                None => owner.tenant.to_string(),
            },
            user,
            access_key_id: new.key.id.to_string(),
            secret_access_key: new.key.secret.expose().to_owned(),
            bearer_token: new.token.expose().to_owned(),
        }
    }
}

/// Adds the name of its user and its last use to each key.
pub(crate) async fn describe(
    control: &Control,
    keys: Vec<Listed>,
) -> Result<Vec<KeyInfo>, KvError> {
    let mut described = Vec::new();
    for key in keys {
        let user = match &key.user {
            Some(id) => {
                let user = identity::find::<User>(&*control.kv, key.account, id).await?;
                Some(user.map_or_else(|| id.to_string(), |user| user.head.name))
            }
            None => None,
        };
        let used = control.iam.last_use(&key.id).await?;
        let (last_used_at_ms, last_service) = used.map(|used| (used.at, used.service)).unzip();
        described.push(KeyInfo {
            id: key.id.to_string(),
            tenant: key.account,
            label: key.label,
            is_disabled: key.is_disabled,
            created_at_ms: key.created_at,
            user,
            last_used_at_ms,
            last_service,
            policy: key.limits.policy,
            expires_at_ms: key.limits.expires_at_ms,
            warning: None,
        });
    }
    Ok(described)
}

async fn set_disabled(
    control: &Control,
    id: &str,
    is_disabled: bool,
) -> Result<Vec<KeyInfo>, KeysError> {
    let id = AccessKeyId::new(id)?;
    control.keyring.access_keys.set_disabled(&id, is_disabled).await?;
    list_one(control, &id).await
}

/// Says where the key `id` stays valid if its record is disabled or removed. Refuses a configured key without a record.
async fn revocation_warning(
    control: &Control,
    id: &AccessKeyId,
) -> Result<Option<String>, KeysError> {
    let access_keys = &control.keyring.access_keys;
    Ok(match access_keys.configuration_of(id).await? {
        None => None,
        Some(KeyConfiguration::Own) => {
            let configured = KeysError::Configured(id.clone());
            if access_keys.find(id).await?.is_none() {
                return Err(configured);
            }
            Some(configured.to_string())
        }
        Some(KeyConfiguration::OtherSite(url)) => Some(format!(
            "the access key {id} is in the configuration of {url}, so it still works there, and works here again when \
             that site is the primary: {REVOKE_CONFIGURED}"
        )),
    })
}

fn with_warning(keys: Vec<KeyInfo>, warning: Option<String>) -> Vec<KeyInfo> {
    keys.into_iter().map(|key| KeyInfo { warning: warning.clone(), ..key }).collect()
}

/// A list that holds only the key `id`.
async fn list_one(control: &Control, id: &AccessKeyId) -> Result<Vec<KeyInfo>, KeysError> {
    let key = control.keyring.access_keys.find(id).await?;
    Ok(describe(control, key.into_iter().collect()).await?)
}
