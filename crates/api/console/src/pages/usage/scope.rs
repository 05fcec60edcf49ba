//! The source of the figures: the usage face for the visitor's own tenant, and operators' operations for any other scope.

use bytes::Bytes;
use control::accounting::access::{
    AccessFilter, AdviceReport, GetTierAdvice, IdleReport, ListIdlePrefixes,
};
use control::accounting::costs::{ExportCosts, GetCosts};
use control::accounting::usage::GetUsage;
use control::tenants::ListTenants;
use costs::{CostStatement, Grouping};
use serde::Serialize;
use serde_json::{Value, json};
use usage::{UsageQuery, UsageReport};

use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// The most idle prefixes, and the most buckets with advice. The usage face has the same limit.
const ADVICE_ROWS: usize = 100;
const TENANT_CHOICES_MAX: usize = 1000;

/// The query's `scope`: absent, `cluster`, or a tenant.
pub(super) struct FigureScope<'a> {
    visit: &'a Visit,
    name: &'a str,
}

impl<'a> FigureScope<'a> {
    pub(super) fn of(visit: &'a Visit) -> Result<Self, Problem> {
        let name = visit.query.text("scope").trim();
        if !name.is_empty() {
            visit.require_operator()?;
        }
        Ok(Self { visit, name })
    }

    fn is_own(&self) -> bool {
        self.name.is_empty()
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.name == "cluster"
    }

    fn tenant(&self) -> Option<String> {
        (!self.is_cluster()).then(|| self.name.to_owned())
    }

    /// The value `scope` of templates. Only operators get choices.
    pub(super) async fn describe(&self) -> Result<Value, Problem> {
        let mut tenants = Vec::new();
        if self.visit.is_operator() {
            for info in self.visit.operate(ListTenants).await? {
                let id = info.tenant.to_string();
                if tenants.len() < TENANT_CHOICES_MAX || id == self.name {
                    tenants.push([id.clone(), info.name.unwrap_or(id)]);
                }
            }
            tenants.sort_by(|[_, one], [_, other]| one.cmp(other));
        }
        Ok(json!({ "name": self.name, "is_cluster": self.is_cluster(), "tenants": tenants }))
    }

    /// The page for a visitor without `ce:GetCostAndUsage`. `tab` is the label of the page that was asked for.
    pub(super) async fn denied(&self, tab: &str) -> Outcome {
        Reply::page("usage/denied.html", json!({ "scope": self.describe().await?, "tab": tab }))
    }

    pub(super) async fn usage(&self, query: UsageQuery) -> Result<UsageReport, Problem> {
        if !self.is_own() {
            return self.visit.operate(GetUsage { tenant: self.tenant(), query }).await;
        }
        self.own("/usage", query).await
    }

    pub(super) async fn costs(
        &self,
        month: Option<&str>,
        by: Grouping,
    ) -> Result<CostStatement, Problem> {
        if !self.is_own() {
            let (month, tenant) = (month.map(str::to_owned), self.tenant());
            return self.visit.operate(GetCosts { month, tenant, by: Some(by) }).await;
        }
        self.own("/costs", json!({ "month": month, "by": by })).await
    }

    pub(super) async fn focus(&self, month: &str) -> Result<Bytes, Problem> {
        if !self.is_own() {
            let export = ExportCosts { month: Some(month.to_owned()), tenant: self.tenant() };
            return Ok(self.visit.operate(export).await?.csv.into());
        }
        let client = self.visit.client()?;
        client.usage("/costs").query("format", "focus").query("month", month).bytes().await
    }

    pub(super) async fn idle(&self, days: u16) -> Result<IdleReport, Problem> {
        if !self.is_own() {
            let (filter, days) = (self.filter(), Some(days));
            return self.visit.operate(ListIdlePrefixes { filter, days }).await;
        }
        self.own("/idle", json!({ "days": days })).await
    }

    pub(super) async fn advice(&self, days: u16) -> Result<AdviceReport, Problem> {
        if !self.is_own() {
            let (filter, days) = (self.filter(), Some(days));
            return self.visit.operate(GetTierAdvice { filter, days, class: None }).await;
        }
        self.own("/advice", json!({ "days": days })).await
    }

    fn filter(&self) -> AccessFilter {
        AccessFilter { tenant: self.tenant(), bucket: None, limit: Some(ADVICE_ROWS) }
    }

    /// Asks the usage face. The fields of `parameters` that are not null make the query.
    async fn own<T: serde::de::DeserializeOwned>(
        &self,
        path: &str,
        parameters: impl Serialize,
    ) -> Result<T, Problem> {
        let (client, parameters) = (self.visit.client()?, json!(parameters));
        let mut call = client.usage(path);
        for (name, value) in parameters.as_object().into_iter().flatten() {
            call = match value {
                Value::Null => call,
                Value::String(text) => call.query(name, text),
                number => call.query(name, &number.to_string()),
            };
        }
        call.json().await
    }
}
