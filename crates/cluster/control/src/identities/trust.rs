//! Writes a role's trust policy for an operator who names the trusted callers and gives no JSON.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tenancy::identity::{Entity as _, OidcProvider, User};

use super::providers::IssuerUrl;
use super::{IdentityError, IdentityResult, TenantScope};

/// The callers that may assume a role: a trust policy, or the names from which the server writes one.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrustSpec {
    /// The text of the trust policy.
    pub trust: Option<String>,
    /// Users of the role's tenant by name, or users and roles of any tenant by ARN.
    pub trust_users: Vec<String>,
    /// Tenants whose users and roles may assume the role if their own policies allow it.
    pub trust_tenants: Vec<String>,
    /// The URL of an OIDC provider of the role's tenant.
    pub trust_provider: Option<IssuerUrl>,
    /// Patterns for the claim `sub` of that provider's tokens.
    pub trust_subjects: Vec<String>,
}

impl TrustSpec {
    /// The text of the policy; `None` when no caller is named.
    pub(super) async fn document(self, scope: &TenantScope<'_>) -> IdentityResult<Option<String>> {
        let (mut principals, mut statements) = (Vec::new(), Vec::new());
        for name in &self.trust_users {
            principals.push(match name.starts_with("arn:") {
                true => name.clone(),
                false => scope.find::<User>(name).await?.arn(scope.account),
            });
        }
        for tenant in &self.trust_tenants {
            let account = scope.control.tenants().show(tenant).await?.tenant;
            principals.push(format!("arn:aws:iam::{account}:root"));
        }
        if !principals.is_empty() {
            let principal = json!({ "AWS": principals });
            statements.push(
                json!({ "Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole" }),
            );
        }
        statements.extend(self.web_statement(scope).await?);
        if statements.is_empty() {
            return Ok(self.trust);
        }
        if self.trust.is_some() {
            let message = "give either a trust policy or the trusted callers, not both";
            return Err(IdentityError::Invalid(message.to_owned()));
        }
        Ok(Some(json!({ "Version": "2012-10-17", "Statement": statements }).to_string()))
    }

    async fn web_statement(&self, scope: &TenantScope<'_>) -> IdentityResult<Option<Value>> {
        let url = match (&self.trust_provider, self.trust_subjects.is_empty()) {
            (None, true) => return Ok(None),
            (Some(url), false) => url,
            _ => {
                let message = "give a trusted provider together with the trusted subjects: a provider alone would admit all of its users";
                return Err(IdentityError::Invalid(message.to_owned()));
            }
        };
        let found = OidcProvider::find(&*scope.control.kv, scope.account, &url.0).await?;
        let provider = found.ok_or_else(|| {
            IdentityError::Unknown(format!(
                "tenant {} has no OIDC provider {url:?}: register it with `undercroft provider create`",
                scope.account
            ))
        })?;
        Ok(Some(json!({
            "Effect": "Allow",
            "Principal": { "Federated": provider.arn(scope.account) },
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": { "StringLike": { format!("{}:sub", provider.head.name): self.trust_subjects } },
        })))
    }
}
