//! OpenID Connect providers, whose tokens a role's trust policy may accept. They are stored like the other entities.

use kv::{Kv, KvError};
use serde::{Deserialize, Serialize};
use types::AccountId;

use super::{Entity, EntityHead, find_named};

/// An issuer of web identity tokens that a tenant has registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcProvider {
    /// Version of this record's format: 1.
    pub v: u32,
    /// Id and tags. The name is the URL without its scheme, and the path is `/`.
    pub head: EntityHead,
    /// The issuer's URL as it was sent.
    pub url: String,
    /// The audiences that a token may name.
    pub client_ids: Vec<String>,
    /// SHA-1 fingerprints of certificates, kept for the clients that read them back.
    pub thumbprints: Vec<String>,
}

impl Entity for OidcProvider {
    const KIND: &'static str = "oidc-provider";
    const ID_PREFIX: &'static str = "AOPA";

    fn head(&self) -> &EntityHead {
        &self.head
    }

    fn head_mut(&mut self) -> &mut EntityHead {
        &mut self.head
    }
}

impl OidcProvider {
    /// The name of the provider at `url`; `None` unless the scheme is `https` or `http`.
    pub fn name_of(url: &str) -> Option<&str> {
        url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))
    }

    /// The provider of `account` whose URL is `issuer`, with or without a final `/`.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn find(
        kv: &dyn Kv,
        account: AccountId,
        issuer: &str,
    ) -> Result<Option<Self>, KvError> {
        let Some(name) = Self::name_of(issuer) else { return Ok(None) };
        let found = find_named::<Self>(kv, account, name).await?;
        Ok(found.filter(|found| found.url.trim_end_matches('/') == issuer.trim_end_matches('/')))
    }
}
