//! Accounts, which are tenants: `/tenants/{account}`, JSON. One may have a name and an e-mail address: `/tenant-names/{name}` and
//! `/tenant-names/{address}` say whose they are.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use kv::control::{self, FORMAT_VERSION};
use kv::lease::BatchIds;
use kv::{Batch, Direction, Guard, Key, KeyRange, Kv, KvError, Outcome, Write, commit_known};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use types::{AccountId, BatchId, ErrorKind, Revision, TenantName, UnixMillis};

use crate::policy::acl::PublicAccessBlock;
use crate::policy::{Policy, PolicyError, PolicyKind};
use crate::site::changes::{admit_deletion, admit_settings};
use crate::site::{NotPrimary, RecordOwner, admit_change};
use crate::{EmailAddress, control, damaged, formats, holdings};

const ALL: &str = "/tenants/";
/// The gate reads a tenant's record with every request, so its limit stays short.
const LIMIT_MAX_BYTES: usize = 10_240;

/// An account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// Version of this record's format: 1.
    pub v: u32,
    /// Which.
    pub id: AccountId,
    /// When it was first seen.
    pub created_at_ms: UnixMillis,
    /// What people call it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<TenantName>,
    /// Its settings. Others than the default need format 2.
    #[serde(default, skip_serializing_if = "TenantSettings::is_default")]
    pub settings: TenantSettings,
    /// The number of identities by kind, where it is known. A program that does not keep these counts drops them, because
    /// each change to an identity rewrites this record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub identity_counts: BTreeMap<String, usize>,
    /// Format 4: the gate's answer to each write while this site is not the primary of its pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only: Option<NotPrimary>,
}

/// The settings of a tenant that the gate applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSettings {
    /// New buckets are `ObjectWriter` and have no public access block.
    pub uses_acls: bool,
    /// The text of the operator's policy that limits every caller of the tenant and every access to its resources.
    pub limit: Option<String>,
    /// The public access block over all of the tenant's buckets.
    pub public_access_block: Option<PublicAccessBlock>,
    /// The address by which ACLs may name the tenant. No other tenant has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub email: Option<EmailAddress>,
}

impl TenantSettings {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A tenant, as people call it: by the number of its account, or by its name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Tenant {
    /// `123456789012`; zeros in front may be left out.
    Number(AccountId),
    /// `acme`
    Name(TenantName),
}

/// Text that is no tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a tenant is called by the number of its account, or by a name of 1 to 63 small letters, digits and hyphens that begins with a letter"
)]
pub struct NoTenant;

/// Why something was not done to a tenant.
#[derive(Debug, thiserror::Error)]
pub enum TenantError {
    /// There is none.
    #[error("there is no tenant {0}")]
    Unknown(Tenant),
    /// There is one already.
    #[error("there is a tenant {0} already")]
    Exists(Tenant),
    /// Another tenant has the e-mail address.
    #[error("tenant {1} has the address {0}: choose another, or remove it there with --no-email")]
    EmailTaken(EmailAddress, AccountId),
    /// It has something.
    #[error("tenant {0} still has {1}: nothing was removed")]
    NotEmpty(Tenant, &'static str),
    /// A deleted tenant has left data under this number.
    #[error("a deleted tenant with the number {0} has left {1}: choose another number, or a name")]
    NumberInUse(AccountId, &'static str),
    /// The limit is not a valid identity policy.
    #[error("the limit is not a valid policy: {0}")]
    InvalidLimit(PolicyError),
    /// The cluster still uses format 1.
    #[error("settings of tenants need format 2: run `undercroft upgrade finalize` first")]
    NeedsFormat2,
    /// Others changed the same again and again.
    #[error("others change the same tenant again and again: try again")]
    Contended,
    /// The store did not do it.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl From<kv::Contended> for TenantError {
    fn from(_: kv::Contended) -> Self {
        Self::Contended
    }
}

impl TenantError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Unknown(_) => ErrorKind::NotFound,
            Self::Exists(_)
            | Self::EmailTaken(..)
            | Self::NotEmpty(..)
            | Self::NumberInUse(..)
            | Self::NeedsFormat2 => ErrorKind::Conflict,
            Self::InvalidLimit(_) => ErrorKind::Invalid,
            Self::Contended => ErrorKind::Unavailable,
            Self::Kv(error) => error.kind(),
        }
    }
}

impl FromStr for Tenant {
    type Err = NoTenant;

    fn from_str(text: &str) -> Result<Self, NoTenant> {
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        match is_number {
            true => {
                let number = text.parse().ok().and_then(AccountId::new);
                number.map(Self::Number).ok_or(NoTenant)
            }
            false => TenantName::new(text).map(Self::Name).map_err(|_| NoTenant),
        }
    }
}

impl fmt::Display for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

/// Whether any account was ever recorded: somebody may have keys then.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn any(kv: &dyn Kv) -> Result<bool, KvError> {
    let page = kv.scan(&KeyRange::prefix(&control(ALL)?), 1, Direction::Forward).await?;
    Ok(!page.entries.is_empty())
}

/// Makes the account's record if there is none; whether it was made now.
#[runtime::boxed]
pub async fn ensure(
    kv: &dyn Kv,
    batch_id: BatchId,
    id: AccountId,
    now: UnixMillis,
) -> Result<bool, KvError> {
    let key = record_key(id)?;
    if kv.get(&key).await?.is_some() {
        return Ok(false);
    }
    let record = Account {
        identity_counts: BTreeMap::new(),
        read_only: None,
        v: FORMAT_VERSION,
        id,
        created_at_ms: now,
        name: None,
        settings: TenantSettings::default(),
    };
    let mut batch = Batch::default();
    control::put(&mut batch, key, None, &record)?;
    admit_change(kv, &mut batch, RecordOwner::Tenant(id)).await?;
    match kv.commit(batch_id, batch).await? {
        Outcome::Committed(_) => Ok(true),
        Outcome::Conflict(_) => Ok(false),
        Outcome::Fenced | Outcome::Unknown => {
            Err(KvError::Unavailable("the account could not be recorded".to_owned()))
        }
    }
}

/// An account, with the revision of its record.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn find(kv: &dyn Kv, id: AccountId) -> Result<Option<(Account, Revision)>, KvError> {
    control::read(kv, &record_key(id)?).await
}

/// The account that has this name.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn named(kv: &dyn Kv, name: &TenantName) -> Result<Option<AccountId>, KvError> {
    let found = kv.get(&name_key(name)?).await?;
    Ok(found.and_then(|found| owner_of_name(&found.value)))
}

/// The account that has this e-mail address.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn with_email(kv: &dyn Kv, email: &EmailAddress) -> Result<Option<AccountId>, KvError> {
    Ok(email_entry(kv, email).await?.0)
}

/// The holder of an address, and the revision of its entry. An older program drops the address from a record that it rewrites and leaves
/// the entry, so an entry counts only if the tenant's record agrees.
async fn email_entry(
    kv: &dyn Kv,
    email: &EmailAddress,
) -> Result<(Option<AccountId>, Option<Revision>), KvError> {
    let Some(entry) = kv.get(&name_key(email)?).await? else { return Ok((None, None)) };
    let id = owner_of_name(&entry.value).ok_or_else(|| damaged("a tenant's address"))?;
    let found = find(kv, id).await?;
    let agrees = found.is_some_and(|(account, _)| account.settings.email.as_ref() == Some(email));
    Ok((agrees.then_some(id), Some(entry.revision)))
}

/// Validates the settings that differ from `before`, and adds the entries of a changed address to `batch`.
async fn plan_settings(
    kv: &dyn Kv,
    batch: &mut Batch,
    before: &TenantSettings,
    Account { id, settings, .. }: &Account,
) -> Result<(), TenantError> {
    if let Some(text) = settings.limit.as_ref().filter(|_| settings.limit != before.limit) {
        validate_limit(text).map_err(TenantError::InvalidLimit)?;
    }
    if settings != before && !formats::is_format_2(kv).await? {
        return Err(TenantError::NeedsFormat2);
    }
    if settings.email == before.email {
        return Ok(());
    }
    if let Some(email) = &before.email {
        batch.write(Write::Delete(name_key(email)?));
    }
    if let Some(email) = &settings.email {
        let (holder, revision) = email_entry(kv, email).await?;
        if let Some(holder) = holder.filter(|holder| holder != id) {
            return Err(TenantError::EmailTaken(email.clone(), holder));
        }
        let key = name_key(email)?;
        batch.unchanged(key.clone(), revision).put(key, id.to_string().into_bytes());
    }
    Ok(())
}

/// Whose a name is, by the value of its record: the digits of the account, and nothing else.
pub fn owner_of_name(stored: &[u8]) -> Option<AccountId> {
    std::str::from_utf8(stored).ok()?.parse().ok()
}

/// The account that people call so.
///
/// # Errors
/// [`TenantError::Unknown`], and those of the store.
#[runtime::boxed]
pub async fn called(kv: &dyn Kv, tenant: &Tenant) -> Result<Account, TenantError> {
    let id = match tenant {
        Tenant::Number(number) => Some(*number),
        Tenant::Name(name) => named(kv, name).await?,
    };
    let found = match id {
        Some(id) => find(kv, id).await?,
        None => None,
    };
    found.map(|(account, _)| account).ok_or_else(|| TenantError::Unknown(tenant.clone()))
}

/// Makes a tenant. One with a name gets a number of its own.
///
/// # Errors
/// [`TenantError`].
#[runtime::boxed]
pub async fn create(
    kv: &dyn Kv,
    runtime: &Runtime,
    writer: &BatchIds,
    tenant: &Tenant,
) -> Result<Account, TenantError> {
    create_with(kv, runtime, writer, tenant, &TenantSettings::default()).await
}

/// [`create`] with settings.
///
/// # Errors
/// [`TenantError`].
#[runtime::boxed]
pub async fn create_with(
    kv: &dyn Kv,
    runtime: &Runtime,
    writer: &BatchIds,
    tenant: &Tenant,
    settings: &TenantSettings,
) -> Result<Account, TenantError> {
    kv::transact(runtime, || async {
        let (id, name) = match tenant {
            Tenant::Number(number) => (*number, None),
            Tenant::Name(name) => (random_number(runtime), Some(name.clone())),
        };
        if let Some(account) = try_create(kv, runtime, writer, id, name, settings).await? {
            return Ok(Some(account));
        }
        match called(kv, tenant).await {
            Ok(_) => Err(TenantError::Exists(tenant.clone())),
            // The random number was taken: draw another.
            Err(TenantError::Unknown(_)) => Ok(None),
            Err(error) => Err(error),
        }
    })
    .await
}

/// A number for a new tenant. It may be taken.
pub fn random_number(runtime: &Runtime) -> AccountId {
    const NUMBERS: u64 = 1_000_000_000_000;
    loop {
        if let Some(id) = AccountId::new(runtime.entropy.nonzero_u64() % NUMBERS) {
            return id;
        }
    }
}

/// Makes a tenant with this number and name; `None` after a conflict, as when one of them is taken.
///
/// # Errors
/// [`TenantError`].
#[runtime::boxed]
pub async fn try_create(
    kv: &dyn Kv,
    runtime: &Runtime,
    writer: &BatchIds,
    id: AccountId,
    name: Option<TenantName>,
    settings: &TenantSettings,
) -> Result<Option<Account>, TenantError> {
    if let Some(blocker) = holdings::blocker(kv, id).await?
        && find(kv, id).await?.is_none()
    {
        return Err(TenantError::NumberInUse(id, blocker));
    }
    let account = Account {
        identity_counts: BTreeMap::new(),
        read_only: None,
        v: FORMAT_VERSION,
        id,
        created_at_ms: runtime.clock.now(),
        name,
        settings: settings.clone(),
    };
    let mut batch = Batch::default();
    plan_settings(kv, &mut batch, &TenantSettings::default(), &account).await?;
    control::put(&mut batch, record_key(id)?, None, &account)?;
    if let Some(name) = &account.name {
        let key = name_key(name)?;
        batch.unchanged(key.clone(), None).put(key, id.to_string().into_bytes());
    }
    admit_change(kv, &mut batch, RecordOwner::Tenant(id)).await?;
    Ok(commit_known(kv, writer(), batch).await?.map(|_| account))
}

/// Changes a tenant's settings, which raises its identity revision. The caller has authorised the change.
///
/// # Errors
/// [`TenantError`].
#[runtime::boxed]
pub async fn change_settings(
    kv: &dyn Kv,
    runtime: &Runtime,
    writer: &BatchIds,
    id: AccountId,
    change: &(dyn Fn(&mut TenantSettings) + Sync),
) -> Result<Account, TenantError> {
    kv::transact(runtime, || async {
        let found = find(kv, id).await?;
        let (mut account, revision) = found.ok_or(TenantError::Unknown(Tenant::Number(id)))?;
        let before = account.settings.clone();
        change(&mut account.settings);
        if account.settings == before {
            return Ok(Some(account));
        }
        let mut batch = Batch::default();
        plan_settings(kv, &mut batch, &before, &account).await?;
        control::put(&mut batch, record_key(id)?, Some(revision), &account)?;
        admit_settings(kv, &mut batch, &before, &account).await?;
        Ok(commit_known(kv, writer(), batch).await?.map(|_| account))
    })
    .await
}

/// Checks the text of [`TenantSettings::limit`].
///
/// # Errors
/// It is too long, or no identity policy.
pub fn validate_limit(text: &str) -> Result<(), PolicyError> {
    if text.len() > LIMIT_MAX_BYTES {
        let message = format!("The policy is longer than {LIMIT_MAX_BYTES} bytes");
        return Err(PolicyError { message, place: "its end".to_owned() });
    }
    Policy::parse(text, PolicyKind::Identity).map(drop)
}

/// All tenants, by their numbers.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn list(kv: &dyn Kv) -> Result<Vec<Account>, KvError> {
    let mut accounts = Vec::new();
    let mut rest = Some(KeyRange::prefix(&control(ALL)?));
    while let Some(range) = rest {
        let page = kv.scan(&range, 1, Direction::Forward).await?;
        let Some(entry) = page.entries.first() else { break };
        let id = owner_of(entry.key.as_bytes())?;
        // What lies under an account may be left of one that is gone.
        accounts.extend(find(kv, id).await?.map(|(account, _)| account));
        rest = range.starting_at(behind(id)?);
    }
    Ok(accounts)
}

/// Removes the record of a tenant without a [`holdings::blocker`] and without access keys, of which `has_keys` knows. The
/// caller then removes the leftovers.
///
/// # Errors
/// [`TenantError`].
pub async fn delete<F>(
    kv: &dyn Kv,
    runtime: &Runtime,
    writer: &BatchIds,
    tenant: &Tenant,
    has_keys: impl Fn(AccountId) -> F + Send + Sync,
) -> Result<(), TenantError>
where
    F: Future<Output = Result<bool, KvError>> + Send,
{
    kv::transact(runtime, || async {
        let id = called(kv, tenant).await?.id;
        let found = find(kv, id).await?;
        let (account, revision) = found.ok_or_else(|| TenantError::Unknown(tenant.clone()))?;
        // Behind the account was read: a key that is made from now on changes it.
        if has_keys(id).await? {
            return Err(TenantError::NotEmpty(tenant.clone(), "access keys"));
        }
        let mut batch = Batch::default();
        batch.guard(Guard::Revision(record_key(id)?, revision));
        batch.write(Write::Delete(record_key(id)?));
        batch.write(Write::Delete(control::QUOTA.key(&[&id]).map_err(KvError::from)?));
        batch.write(Write::Delete(crate::identity::operator_key(id, None)?));
        if let Some(blocker) = holdings::blocker(kv, id).await? {
            return Err(TenantError::NotEmpty(tenant.clone(), blocker));
        }
        holdings::guard_no_blocker(&mut batch, id)?;
        if let Some(name) = &account.name {
            batch.write(Write::Delete(name_key(name)?));
        }
        if let Some(email) = &account.settings.email {
            batch.write(Write::Delete(name_key(email)?));
        }
        admit_deletion(kv, &mut batch, id).await?;
        Ok(commit_known(kv, writer(), batch).await?.map(drop))
    })
    .await
}

/// The account that a key below `/tenants/` belongs to.
pub(crate) fn owner_of(key: &[u8]) -> Result<AccountId, KvError> {
    let digits = key.get(ALL.len()..).and_then(|rest| rest.get(..12));
    let id = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
    id.ok_or_else(|| damaged("a tenant"))
}

/// The first key behind an account, and all that lies under it.
pub(crate) fn behind(id: AccountId) -> Result<Key, KvError> {
    control(&format!("{ALL}{id}0"))
}

/// The key of an account's record.
pub(crate) fn record_key(id: AccountId) -> Result<Key, KvError> {
    Ok(kv::control::TENANT.key(&[&id])?)
}

/// The key of a name or an e-mail address.
fn name_key(name: &impl fmt::Display) -> Result<Key, KvError> {
    Ok(kv::control::TENANT_NAME.key(&[name])?)
}
