//! Operations on tenants. [`Tenants`] needs only the records, so the documents API offers the same operations through it.

use std::sync::Arc;

use kv::lease::BatchIds;
use kv::{Kv, KvError};
use runtime::Runtime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::access_keys::AccessKeys;
use tenancy::account::{self, Account, NoTenant, Tenant, TenantError, TenantSettings};
use tenancy::{EmailAddress, InvalidEmail};
use types::{AccountId, ErrorKind, UnixMillis};

use crate::deleted_tenants::TenantSweeper;
use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Lists the tenants: accounts that own buckets and tables.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListTenants;

/// Shows one tenant.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShowTenant {
    /// The tenant's name or account number.
    pub tenant: String,
}

/// Creates a tenant.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CreateTenant {
    /// The tenant's name or account number.
    pub tenant: String,
    /// The e-mail address by which ACLs may name it. Case does not matter, and no other tenant may have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
}

/// Changes the settings of a tenant. Those that are not given stay as they are.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetTenant {
    /// The tenant's name or account number.
    pub tenant: String,
    /// Whether its new buckets take ACLs and have no public access block.
    pub uses_acls: Option<bool>,
    /// The text of a policy that limits every caller of the tenant, root included, and every access to its resources.
    pub limit: Option<String>,
    /// Removes the limit.
    #[serde(default)]
    pub no_limit: bool,
    /// The e-mail address by which ACLs may name it. Case does not matter, and no other tenant may have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// Removes the e-mail address. Existing grants stay, because they hold the account.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_email: bool,
}

/// Removes a tenant with its queues, event targets, functions and named keys. Refused while it has buckets, tables,
/// backups of tables, identities or access keys.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveTenant {
    /// The tenant's name or account number.
    pub tenant: String,
}

/// A tenant.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TenantInfo {
    /// The account number: 12 digits.
    #[schemars(with = "String")]
    pub tenant: AccountId,
    /// The name, if it has one.
    pub name: Option<String>,
    /// When it was created, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub created_at_ms: UnixMillis,
    /// Whether its new buckets take ACLs and have no public access block.
    #[serde(default)]
    pub uses_acls: bool,
    /// The text of the operator's limit on it.
    pub limit: Option<String>,
    /// The e-mail address by which ACLs may name it, in lower case.
    pub email: Option<String>,
}

/// An operation on tenants failed.
#[derive(Debug, thiserror::Error)]
pub enum TenantsError {
    /// The text is neither a name nor an account number.
    #[error(transparent)]
    Malformed(#[from] NoTenant),
    /// The text is not an e-mail address.
    #[error(transparent)]
    Email(#[from] InvalidEmail),
    /// The change names no setting, or contradicts itself.
    #[error(
        "say what to change: `uses_acls`, one of `limit` and `no_limit`, or one of `email` and `no_email`"
    )]
    NoChange,
    /// The tenant is unknown, exists already, or is not empty.
    #[error(transparent)]
    Tenant(#[from] TenantError),
    /// The tenant is gone, and the metadata store failed afterwards.
    #[error(
        "the tenant is deleted, but some of its records remain; the worker `deleted-tenants` removes them within an hour: {0}"
    )]
    Leftovers(KvError),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl OperationError for TenantsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Malformed(_) | Self::Email(_) | Self::NoChange => ErrorKind::Invalid,
            Self::Tenant(error) => error.kind(),
            Self::Leftovers(error) | Self::Store(error) => error.kind(),
        }
    }
}

/// The tenants in the cluster's records. Each method takes a tenant's name or account number.
#[derive(Clone)]
pub struct Tenants {
    /// The cluster's records.
    pub kv: Arc<dyn Kv>,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// Batch ids of this process.
    pub writer: BatchIds,
    /// A tenant with access keys cannot be removed.
    pub access_keys: AccessKeys,
}

impl Tenants {
    /// See [`ListTenants`].
    ///
    /// # Errors
    /// When the metadata store fails.
    pub async fn list(&self) -> Result<Vec<TenantInfo>, TenantsError> {
        Ok(account::list(&*self.kv).await?.into_iter().map(TenantInfo::from).collect())
    }

    /// See [`ShowTenant`].
    ///
    /// # Errors
    /// When the tenant does not exist.
    pub async fn show(&self, tenant: &str) -> Result<TenantInfo, TenantsError> {
        Ok(account::called(&*self.kv, &tenant.parse()?).await?.into())
    }

    /// See [`CreateTenant`].
    ///
    /// # Errors
    /// When the tenant exists.
    pub async fn create(&self, tenant: &str) -> Result<TenantInfo, TenantsError> {
        self.create_with(&tenant.parse()?, &TenantSettings::default()).await
    }

    async fn create_with(
        &self,
        tenant: &Tenant,
        settings: &TenantSettings,
    ) -> Result<TenantInfo, TenantsError> {
        // A tenant with a name gets a random number.
        if let Tenant::Number(number) = tenant {
            self.sweeper().clear(*number).await?;
        }
        Ok(account::create_with(&*self.kv, &self.runtime, &self.writer, tenant, settings)
            .await?
            .into())
    }

    /// See [`RemoveTenant`].
    ///
    /// # Errors
    /// When the tenant does not exist or is not empty.
    pub async fn remove(&self, tenant: &str) -> Result<TenantInfo, TenantsError> {
        let tenant: Tenant = tenant.parse()?;
        let removed = account::called(&*self.kv, &tenant).await?;
        if events::has_queues_of_clients(&*self.kv, removed.id).await? {
            return Err(TenantError::NotEmpty(tenant, "queues that clients have sent to").into());
        }
        account::delete(&*self.kv, &self.runtime, &self.writer, &tenant, |id| {
            self.access_keys.has_any(id)
        })
        .await?;
        self.sweeper().clear(removed.id).await.map_err(TenantsError::Leftovers)?;
        Ok(removed.into())
    }

    /// Removes the leftovers of deleted tenants.
    pub fn sweeper(&self) -> TenantSweeper {
        TenantSweeper {
            kv: self.kv.clone(),
            runtime: self.runtime.clone(),
            writer: self.writer.clone(),
        }
    }
}

impl Control {
    /// The account of `tenant`; the root account without one.
    pub(crate) async fn account_of(&self, tenant: Option<&str>) -> Result<AccountId, TenantsError> {
        match tenant {
            Some(tenant) => Ok(self.tenants().show(tenant).await?.tenant),
            None => Ok(self.root_account()),
        }
    }

    /// The tenants of this server.
    pub fn tenants(&self) -> Tenants {
        Tenants {
            kv: self.kv.clone(),
            runtime: self.runtime.clone(),
            writer: self.writer.clone(),
            access_keys: self.keyring.access_keys.clone(),
        }
    }
}

impl Operation for ListTenants {
    const NAME: &'static str = "tenants";
    type Reply = Vec<TenantInfo>;
    type Error = TenantsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.tenants().list().await
    }
}

impl Operation for ShowTenant {
    const NAME: &'static str = "show_tenant";
    const PATH_FIELD: &'static str = "tenant";
    type Reply = TenantInfo;
    type Error = TenantsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.tenants().show(&self.tenant).await
    }
}

impl Operation for CreateTenant {
    const NAME: &'static str = "create_tenant";
    const PATH_FIELD: &'static str = "tenant";
    type Reply = TenantInfo;
    type Error = TenantsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let tenant: Tenant = self.tenant.parse()?;
        let settings =
            TenantSettings { email: parse_email(self.email.as_deref())?, ..Default::default() };
        control.tenants().create_with(&tenant, &settings).await
    }
}

impl Operation for SetTenant {
    const NAME: &'static str = "set_tenant";
    const PATH_FIELD: &'static str = "tenant";
    type Reply = TenantInfo;
    type Error = TenantsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let Self { tenant, uses_acls, limit, no_limit, email, no_email } = self;
        let email = parse_email(email.as_deref())?;
        let (sets_limit, sets_email) = (no_limit || limit.is_some(), no_email || email.is_some());
        let contradicts = (no_limit && limit.is_some()) || (no_email && email.is_some());
        if contradicts || !(uses_acls.is_some() || sets_limit || sets_email) {
            return Err(TenantsError::NoChange);
        }
        let change = |settings: &mut TenantSettings| {
            settings.uses_acls = uses_acls.unwrap_or(settings.uses_acls);
            if sets_limit {
                settings.limit.clone_from(&limit);
            }
            if sets_email {
                settings.email.clone_from(&email);
            }
        };
        let (id, Control { kv, runtime, writer, .. }) =
            (control.account_of(Some(&tenant)).await?, control);
        Ok(account::change_settings(&**kv, runtime, writer, id, &change).await?.into())
    }
}

impl Operation for RemoveTenant {
    const NAME: &'static str = "remove_tenant";
    const PATH_FIELD: &'static str = "tenant";
    type Reply = TenantInfo;
    type Error = TenantsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.tenants().remove(&self.tenant).await
    }
}

fn parse_email(text: Option<&str>) -> Result<Option<EmailAddress>, InvalidEmail> {
    text.map(str::parse).transpose()
}

impl From<Account> for TenantInfo {
    fn from(account: Account) -> Self {
        let name = account.name.map(|name| name.to_string());
        let TenantSettings { uses_acls, limit, email, .. } = account.settings;
        let email = email.map(|email| email.to_string());
        Self {
            tenant: account.id,
            name,
            created_at_ms: account.created_at_ms,
            uses_acls,
            limit,
            email,
        }
    }
}
