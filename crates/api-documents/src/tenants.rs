//! `/v1/tenant` and `/v1/tenant/{tenant}`. This is the only file that calls the operators' API.

use api_admin::Ask;
pub(crate) use api_admin::{Operator, code_of};
use http::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::caller::Caller;
use crate::problem::{Problem, wrong_method};
use crate::reply::{Response, reply_json};
use crate::service::Shared;

impl Shared {
    /// Whether `token` is the operators'.
    pub(crate) fn is_operator(&self, token: &str) -> bool {
        self.config.operator.admits(token)
    }

    /// Lists, shows, creates or removes tenants. A tenant sees only itself.
    pub(crate) async fn tenants(
        &self,
        caller: &Caller,
        method: &Method,
        tenant: Option<&str>,
    ) -> Result<Response, Problem> {
        let given = tenant.map(str::to_owned);
        let ask = match (caller, method, given) {
            (Caller::Operator, &Method::GET, None) => Ask::Tenants,
            (Caller::Operator, &Method::GET, Some(tenant)) => Ask::ShowTenant { tenant },
            (Caller::Operator, &Method::PUT, Some(tenant)) => Ask::CreateTenant { tenant },
            (Caller::Operator, &Method::DELETE, Some(tenant)) => Ask::RemoveTenant { tenant },
            (Caller::Tenant(principal), &Method::GET, tenant) => {
                let account = principal.account.to_string();
                if let Some(tenant) = &tenant {
                    self.principal(Caller::Tenant(principal.clone()), tenant).await?;
                }
                let own = self.carry_out(Ask::ShowTenant { tenant: account }).await?;
                let shown = if tenant.is_some() { own } else { json!([own]) };
                return Ok(reply_json(StatusCode::OK, &shown));
            }
            (Caller::Tenant(_), &Method::PUT | &Method::DELETE, Some(_)) => {
                return Err(Problem::denied("only operators make and remove tenants"));
            }
            _ => return Err(wrong_method(method)),
        };
        let is_new = matches!(ask, Ask::CreateTenant { .. });
        let done = self.carry_out(ask).await?;
        Ok(reply_json(if is_new { StatusCode::CREATED } else { StatusCode::OK }, &done))
    }

    async fn carry_out(&self, ask: Ask) -> Result<Json, Problem> {
        self.config.operator.carry_out(ask).await.map_err(|refused| {
            let (status, error) = code_of(refused.kind);
            Problem::new(status, error, refused.message)
        })
    }
}
