//! `/v1/tenant` and `/v1/tenant/{tenant}`: the tenant operations of `control` in this API's form.

use control::Refusal;
use control::tenants::TenantsError;
use http::{Method, StatusCode};
use serde_json::json;

use crate::caller::Caller;
use crate::problem::{Problem, wrong_method};
use crate::reply::{Response, reply_json};
use crate::service::Shared;

impl Shared {
    /// Whether `token` is the operators'.
    pub(crate) fn is_operator(&self, token: &str) -> bool {
        self.config.operator_token.is(token)
    }

    /// Lists, shows, creates or removes tenants. A tenant sees only itself.
    pub(crate) async fn tenants(
        &self,
        caller: &Caller,
        method: &Method,
        tenant: Option<&str>,
    ) -> Result<Response, Problem> {
        let tenants = &self.config.tenants;
        if matches!(caller, Caller::Operator) {
            tracing::info!(%method, ?tenant, "operator request");
        }
        let reply = match (caller, method, tenant) {
            (Caller::Operator, &Method::GET, None) => json!(tenants.list().await?),
            (Caller::Operator, &Method::GET, Some(tenant)) => json!(tenants.show(tenant).await?),
            (Caller::Operator, &Method::PUT, Some(tenant)) => json!(tenants.create(tenant).await?),
            (Caller::Operator, &Method::DELETE, Some(tenant)) => {
                json!(tenants.remove(tenant).await?)
            }
            (Caller::Tenant(principal), &Method::GET, tenant) => {
                if let Some(tenant) = tenant {
                    self.principal(Caller::Tenant(principal.clone()), tenant).await?;
                }
                let own = tenants.show(&principal.account.to_string()).await?;
                if tenant.is_some() { json!(own) } else { json!([own]) }
            }
            (Caller::Tenant(_), &Method::PUT | &Method::DELETE, Some(_)) => {
                return Err(Problem::denied("only operators make and remove tenants"));
            }
            _ => return Err(wrong_method(method)),
        };
        Ok(reply_json(
            if method == Method::PUT { StatusCode::CREATED } else { StatusCode::OK },
            &reply,
        ))
    }
}

impl From<TenantsError> for Problem {
    fn from(error: TenantsError) -> Self {
        let Refusal { kind, message } = error.into();
        let (status, word) = front::code_of(kind);
        Self::new(status, word, message)
    }
}
