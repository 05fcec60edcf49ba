//! `/v1/tenant` and `/v1/tenant/{tenant}`: the tenant operations of `control` in this API's form.

use control::tenants::{TenantInfo, TenantsError};
use control::{OperationError as _, Refusal};
use http::{Method, StatusCode};
use serde_json::json;
use tenancy::action::iam::IamAction;
use tenancy::audit::ChangeEvent;
use tenancy::{IamResource, Requester};

use crate::caller::Caller;
use crate::problem::{Problem, wrong_method};
use crate::reply::{Response, reply_json};
use crate::request::Given;
use crate::service::Shared;

impl Shared {
    /// Whether `token` is the operators'.
    pub(crate) fn is_operator(&self, token: &str) -> bool {
        self.config.operator_token.is(token)
    }

    /// Lists, shows, creates or removes tenants. A tenant's callers see only its number and name, not the operator's settings.
    pub(crate) async fn tenants(
        &self,
        caller: &Caller,
        method: &Method,
        tenant: Option<&str>,
        given: &Given<'_>,
    ) -> Result<Response, Problem> {
        let tenants = &self.config.tenants;
        if matches!(caller, Caller::Operator) {
            tracing::info!(%method, ?tenant, "operator request");
        }
        if matches!(caller, Caller::Operator) && matches!(*method, Method::PUT | Method::DELETE) {
            let refusal = self.config.gate.site_refusal().await.map_err(tenancy::Refusal::Kv)?;
            refusal.map_or(Ok(()), |refusal| Err(tenancy::Refusal::NotPrimary(refusal)))?;
        }
        let audited = |operation, tenant: &str, result: Result<TenantInfo, TenantsError>| {
            let target = &format!("tenant={}", json!(format!("{tenant:.64}")));
            let error = result.as_ref().err().map(|error| format!("{:?}", error.kind()));
            let (operator, context, error) = ("admin-token", &given.context, error.as_deref());
            self.config.gate.report_change(&ChangeEvent {
                operator,
                operation,
                target,
                context,
                error,
            });
            result
        };
        let reply = match (caller, method, tenant) {
            (Caller::Operator, &Method::GET, None) => json!(tenants.list().await?),
            (Caller::Operator, &Method::GET, Some(tenant)) => json!(tenants.show(tenant).await?),
            (Caller::Operator, &Method::PUT, Some(tenant)) => {
                json!(audited("create_tenant", tenant, tenants.create(tenant).await)?)
            }
            (Caller::Operator, &Method::DELETE, Some(tenant)) => {
                json!(audited("remove_tenant", tenant, tenants.remove(tenant).await)?)
            }
            (Caller::Tenant(principal), &Method::GET, tenant) => {
                if let Some(tenant) = tenant {
                    self.principal(Caller::Tenant(principal.clone()), tenant).await?;
                }
                let all =
                    IamResource { owner: principal.account, arn: "*".to_owned(), trust: None };
                let keys = &front::client_keys(given.headers);
                let requester = Requester { keys, ..Requester::new(principal, &given.context) };
                self.config
                    .gate
                    .authorize_iam(requester, IamAction::GetAccountSummary, all)
                    .await?;
                let TenantInfo { tenant: number, name, created_at_ms, .. } =
                    tenants.show(&principal.account.to_string()).await?;
                let own = json!({ "tenant": number, "name": name, "created_at_ms": created_at_ms });
                if tenant.is_some() { own } else { json!([own]) }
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
