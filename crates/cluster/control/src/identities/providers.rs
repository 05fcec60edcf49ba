//! Operations on OIDC providers, whose tokens a role may trust.

use std::fmt;

use iam::{EntityKind, EntitySpec, Identity, IdentityRecord, NewEntity, PageRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::UnixMillis;

use super::{IdentityError, IdentityResult, RemovedIdentity, TenantScope};
use crate::trail::without_secret;

tenant_operations! {
    /// Lists a tenant's OIDC providers.
    ListProviders("providers") -> Vec<ProviderInfo> {}

    /// Registers an OIDC provider, and answers with a list that holds only it.
    CreateProvider("create_provider") -> Vec<ProviderInfo> {
        /// The issuer's URL, as in the claim `iss` of its tokens.
        url: IssuerUrl,
        /// The accepted values of the claim `aud`.
        client_ids: Vec<String>,
    }

    /// Removes an OIDC provider.
    RemoveProvider("remove_provider") -> RemovedIdentity {
        /// The issuer's URL, or the provider's ARN.
        name: IssuerUrl,
    }
}

/// The URL of an issuer.
#[derive(PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct IssuerUrl(pub String);

/// A URL with a password is refused, but the request is logged first.
impl fmt::Debug for IssuerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        without_secret(&self.0).fmt(f)
    }
}

/// An OIDC provider.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProviderInfo {
    /// The issuer's URL.
    pub url: String,
    /// Its ARN, by which trust policies name it.
    pub arn: String,
    /// The accepted values of the claim `aud`.
    pub client_ids: Vec<String>,
    /// The time of its registration, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub created_at_ms: UnixMillis,
}

impl ListProviders {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<Vec<ProviderInfo>> {
        let all = PageRequest::all();
        let page = scope.iam.list(&scope.actor, EntityKind::Provider, "/", &all).await?;
        Ok(page.items.into_iter().filter_map(describe).collect())
    }
}

impl CreateProvider {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<Vec<ProviderInfo>> {
        let spec = EntitySpec::Provider { client_ids: self.client_ids, thumbprints: Vec::new() };
        let created = scope.iam.create(&scope.actor, &NewEntity::new(&self.url.0, spec)).await?;
        Ok(describe(created).into_iter().collect())
    }
}

impl RemoveProvider {
    async fn perform(self, scope: TenantScope<'_>) -> IdentityResult<RemovedIdentity> {
        if without_secret(&self.name.0) != self.name.0 {
            // The error of a look-up would repeat the URL in the log.
            let message = "no provider's URL has a user or a query: `undercroft provider list` shows the URLs";
            return Err(IdentityError::Unknown(message.to_owned()));
        }
        let removed =
            scope.iam.get(&scope.actor, EntityKind::Provider.named(&self.name.0)).await?.arn;
        scope.iam.delete(&scope.actor, EntityKind::Provider.named(&removed)).await?;
        Ok(RemovedIdentity { removed })
    }
}

fn describe(identity: Identity) -> Option<ProviderInfo> {
    let IdentityRecord::Provider(it) = identity.record else { return None };
    let (arn, created_at_ms) = (identity.arn, it.head.created_at_ms);
    Some(ProviderInfo { url: it.url, arn, client_ids: it.client_ids, created_at_ms })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::identities::trust::TrustSpec;

    use super::*;

    #[test]
    fn a_logged_request_hides_the_password_in_an_issuer() {
        let url = "https://ann:hunter2@idp.example";
        let remove: RemoveProvider = serde_json::from_value(json!({ "name": url })).expect("valid");
        let trust: TrustSpec =
            serde_json::from_value(json!({ "trust_provider": url })).expect("valid");
        for logged in [format!("{remove:?}"), format!("{trust:?}")] {
            assert!(logged.contains("(hidden)") && !logged.contains("hunter2"), "{logged}");
        }
    }
}
