//! `/functions/ACCOUNT/NAME`. It needs format 3.

use kv::control::{self, FORMAT_VERSION, FUNCTION};
use kv::{Batch, Key, KvError, Write, commit_known, transact};
use outbound::webhook::BearerToken;
use outbound::{OutboundError, TargetUrl};
use serde::{Deserialize, Serialize};
use tenancy::site::{RecordOwner, admit_change};
use types::{AccountId, Revision, hex};

use crate::{FunctionError, ObjectFunctions};

const NAME_MAX_BYTES: usize = 80;
const SECRETS_MAX_BYTES: usize = 8 << 10;

/// A stored function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectFunction {
    v: u32,
    /// The tenant on whose buckets it runs.
    pub tenant: AccountId,
    /// Its name within the tenant.
    pub name: String,
    /// Its URL without the path.
    pub address: String,
    /// The URL at which it reaches the S3 API. A client's `Host` must not decide that: the client would get the original.
    pub s3_url: String,
    /// A sealed [`FunctionSecrets`]. `host` reseals the field of this name in a rotation of the keyring.
    sealed_secret: String,
}

/// A request for a function. It has secrets, and so no `Debug` form.
pub struct NewFunction {
    /// See [`ObjectFunction::tenant`].
    pub tenant: AccountId,
    /// Its name.
    pub name: String,
    /// Its webhook.
    pub url: String,
    /// See [`ObjectFunction::s3_url`].
    pub s3_url: String,
    /// The webhook's bearer token.
    pub token: Option<String>,
    /// Whether it may replace a function of its name.
    pub replaces: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct FunctionSecrets {
    pub(crate) url: String,
    pub(crate) token: Option<String>,
    /// Signs the tickets. The function never gets it.
    pub(crate) ticket_key: String,
}

impl ObjectFunction {
    /// Its name in `?lambdaArn=`.
    pub fn arn(&self) -> String {
        format!("arn:minio:s3-object-lambda::{}:webhook", self.name)
    }

    /// The name in an ARN, which may have any region.
    pub fn name_in(arn: &str) -> Option<&str> {
        let rest = arn.strip_prefix("arn:minio:s3-object-lambda:")?.strip_suffix(":webhook")?;
        Some(rest.split_once(':')?.1)
    }
}

fn key(tenant: AccountId, name: &str) -> Result<Key, FunctionError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(1..=NAME_MAX_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(FunctionError::Invalid(
            "a function's name has 1 to 80 letters, digits, -, _ and .",
        ));
    }
    Ok(FUNCTION.key(&[&tenant, &name]).map_err(KvError::from)?)
}

impl ObjectFunctions {
    /// Stores a function. Its webhook may be down.
    ///
    /// # Errors
    /// [`FunctionError`].
    #[runtime::boxed]
    pub async fn add(&self, new: NewFunction) -> Result<ObjectFunction, FunctionError> {
        let (key, mut ticket_key) = (key(new.tenant, &new.name)?, [0; 32]);
        self.runtime.entropy.fill(&mut ticket_key);
        let secrets = FunctionSecrets {
            url: new.url.trim().to_owned(),
            token: new.token.map(|token| token.trim().to_owned()),
            ticket_key: hex::encode(&ticket_key),
        };
        let url: TargetUrl = secrets.url.parse().map_err(OutboundError::from)?;
        self.client.guard().check(url.endpoint())?;
        let s3_url = new.s3_url.trim().trim_end_matches('/');
        if s3_url.parse::<TargetUrl>().is_err()
            || s3_url.split('/').count() != 3
            || s3_url.contains('?')
        {
            return Err(FunctionError::Invalid(
                "--s3-url is http://HOST:PORT or https://HOST:PORT, without a path",
            ));
        }
        let encoded = control::encode(&secrets)?;
        if encoded.len() > SECRETS_MAX_BYTES
            || secrets.token.as_ref().is_some_and(|it| BearerToken::fixed(it).is_none())
        {
            return Err(FunctionError::Invalid(
                "the token is one line, and has at most 8 KiB with the URL",
            ));
        }
        if !tenancy::formats::is_format_3(&*self.kv).await? {
            return Err(FunctionError::NotFinalized);
        }
        transact(&self.runtime, || async {
            let read = self.kv.get(&key).await?.map(|found| found.revision);
            if read.is_some() && !new.replaces {
                return Err(FunctionError::Exists(new.name.clone()));
            }
            let sealer = self.keychain.sealer().await?.ok_or(FunctionError::NoKeyring)?;
            let function = ObjectFunction {
                v: FORMAT_VERSION,
                tenant: new.tenant,
                name: new.name.clone(),
                address: url.endpoint().origin(),
                s3_url: s3_url.to_owned(),
                sealed_secret: sealer.seal(&key, &encoded),
            };
            let mut batch = Batch::default();
            control::put(batch.guard(sealer.guard()), key.clone(), read, &function)?;
            admit_change(&*self.kv, &mut batch, RecordOwner::Tenant(new.tenant)).await?;
            self.failures.lock().remove(&(new.tenant, new.name.clone()));
            Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.map(|_| function))
        })
        .await
    }

    /// Removes a function. Its tickets end with it.
    ///
    /// # Errors
    /// [`FunctionError`].
    #[runtime::boxed]
    pub async fn remove(
        &self,
        tenant: AccountId,
        name: &str,
    ) -> Result<ObjectFunction, FunctionError> {
        transact(&self.runtime, || async {
            let ((function, read), key) = (self.read(tenant, name).await?, key(tenant, name)?);
            let mut batch = Batch::default();
            batch.unchanged(key.clone(), Some(read)).write(Write::Delete(key));
            admit_change(&*self.kv, &mut batch, RecordOwner::Tenant(tenant)).await?;
            Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.map(|_| function))
        })
        .await
    }

    /// The functions of all tenants.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list(&self) -> Result<Vec<ObjectFunction>, FunctionError> {
        Ok(control::read_all(&*self.kv, FUNCTION)
            .await?
            .into_iter()
            .map(|(function, _)| function)
            .collect())
    }

    async fn read(
        &self,
        tenant: AccountId,
        name: &str,
    ) -> Result<(ObjectFunction, Revision), FunctionError> {
        control::read(&*self.kv, &key(tenant, name)?)
            .await?
            .ok_or_else(|| FunctionError::NotFound(name.to_owned()))
    }

    pub(crate) async fn open(
        &self,
        tenant: AccountId,
        name: &str,
    ) -> Result<(ObjectFunction, FunctionSecrets), FunctionError> {
        let (function, _) = self.read(tenant, name).await?;
        let opened = self.keychain.open(&key(tenant, name)?, &function.sealed_secret);
        let secrets = opened.and_then(|json| serde_json::from_slice(&json).ok());
        Ok((function, secrets.ok_or(FunctionError::NoKeyring)?))
    }
}
