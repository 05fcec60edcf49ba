//! Tenants with their usage, limits and keys.

use control::accounting::quotas::{LimitValue, ListQuotas, SetTenantQuota};
use control::accounting::usage::GetUsage;
use control::identities::keys::{CreateKey, ListKeys, RemoveKey};
use control::tenants::{
    CreateTenant, ListTenants, RemoveTenant, SetTenant, ShowTenant, TenantInfo,
};
use serde_json::{Value, json};
use usage::{GroupBy, UsageQuery, UsageReport};

use super::paging::ListPage;
use super::suspension;
use crate::pages::access::keys::reply_to_revocation;
use crate::problem::Problem;
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const LIMITS: [&str; 4] = ["size", "objects", "requests", "bandwidth"];

pub(super) async fn list(visit: &Visit) -> Outcome {
    let (mut tenants, used) = (visit.operate(ListTenants).await?, used(visit, None).await?);
    let search = visit.query.text("search").trim().to_lowercase();
    tenants.retain(|it| format!("{} {}", name(it).to_lowercase(), it.tenant).contains(&search));
    tenants.sort_by_cached_key(name);
    let quotas = visit.operate(ListQuotas { tenant: None, bucket: None }).await?;
    let page = ListPage::asked(visit, tenants)?.map(|tenant| {
        let quota = quotas.iter().find(|it| it.tenant == tenant.tenant && it.bucket.is_none());
        json!({ "tenant": view(visit, &tenant, &used), "quota": quota })
    });
    Reply::page(
        "cluster/tenants.html",
        json!({ "tenants": page, "search": search, "notes": used.notes }),
    )
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let tenant = asked(visit).await?;
    let only = || Some(tenant.tenant.to_string());
    let quotas = visit.operate(ListQuotas { tenant: only(), bucket: None }).await?;
    let quota = quotas.iter().find(|quota| quota.bucket.is_none());
    let limits = quota.map(|quota| {
        json!({
            "size": quota.size.limit.map(exact_size),
            "objects": quota.objects.limit,
            "requests": quota.requests,
            "bandwidth": quota.bandwidth.map(exact_size),
        })
    });
    let keys = ListPage::asked(visit, visit.operate(ListKeys { tenant: only() }).await?)?;
    let tenant = view(visit, &tenant, &used(visit, only()).await?);
    let data = json!({ "tenant": tenant, "quota": quota, "limits": limits, "keys": keys });
    Reply::page("cluster/tenant.html", data)
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let tenant = visit.form.required("name")?.to_owned();
    let created = visit.operate(CreateTenant { tenant, email: None }).await;
    let created = created.map_err(|problem| problem.at("name"))?;
    new_key(visit, &created).await.map_err(|problem| {
        let message = format!("The tenant was created, but its key was not: {}", problem.message);
        Problem { message, ..problem }
    })
}

pub(super) async fn create_key(visit: &Visit) -> Outcome {
    new_key(visit, &asked(visit).await?).await
}

pub(super) async fn delete_key(visit: &Visit) -> Outcome {
    let id = visit.form.required("id")?;
    let reply = reply_to_revocation(visit, id).await?;
    visit.operate(RemoveKey { id: id.to_owned() }).await?;
    Ok(reply)
}

pub(super) async fn set_quota(visit: &Visit) -> Outcome {
    let typed =
        |field| Some(LimitValue::Text(visit.form.optional(field).unwrap_or("none").to_owned()));
    let ([size, objects, requests, bandwidth], tenant) = (LIMITS.map(typed), account(visit));
    let saved = visit.operate(SetTenantQuota { tenant, size, objects, requests, bandwidth }).await;
    saved.map_err(|problem| {
        let is_named =
            |field: &&str| problem.message.starts_with(&format!("the limit on {field} "));
        match LIMITS.into_iter().find(is_named) {
            Some(field) => problem.at(field),
            None => problem,
        }
    })?;
    Ok(Reply::Back)
}

pub(super) async fn disable(visit: &Visit) -> Outcome {
    switch(visit, true).await
}

pub(super) async fn enable(visit: &Visit) -> Outcome {
    switch(visit, false).await
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    visit.operate(RemoveTenant { tenant: account(visit) }).await?;
    Ok(Reply::Go(Link::to(["cluster", "tenants"])))
}

async fn switch(visit: &Visit, is_disabled: bool) -> Outcome {
    let found = asked(visit).await?;
    if is_disabled && is_own(visit, &found) {
        return Err(Problem::invalid("You cannot disable your own tenant."));
    }
    let (tenant, limit) =
        (account(visit), suspension::switched(found.limit.as_deref(), is_disabled)?);
    let no_limit = limit.is_none();
    let change =
        SetTenant { tenant, limit, no_limit, uses_acls: None, email: None, no_email: false };
    visit.operate(change).await?;
    Ok(Reply::Back)
}

async fn new_key(visit: &Visit, tenant: &TenantInfo) -> Outcome {
    let request =
        CreateKey { tenant: Some(tenant.tenant.to_string()), label: "console".to_owned() };
    Reply::page(
        "cluster/new_key.html",
        json!({
            "key": visit.operate(request).await?,
            "name": name(tenant),
            "account": tenant.tenant,
            "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
        }),
    )
}

fn account(visit: &Visit) -> String {
    visit.path.text("tenant").to_owned()
}

async fn asked(visit: &Visit) -> Result<TenantInfo, Problem> {
    visit.operate(ShowTenant { tenant: account(visit) }).await
}

/// One row for each tenant, with the requests of this month.
async fn used(visit: &Visit, tenant: Option<String>) -> Result<UsageReport, Problem> {
    let query =
        UsageQuery { by: Some(GroupBy::Tenant), limit: Some(usize::MAX), ..UsageQuery::default() };
    visit.operate(GetUsage { tenant, query }).await
}

fn view(visit: &Visit, tenant: &TenantInfo, used: &UsageReport) -> Value {
    let row = used.rows.iter().find(|row| row.tenant == Some(tenant.tenant));
    let figures = row.map(|row| row.figures).unwrap_or_default();
    json!({
        "account": tenant.tenant,
        "name": name(tenant),
        "info": tenant,
        "is_own": is_own(visit, tenant),
        "is_disabled": suspension::is_disabled(tenant.limit.as_deref()),
        "used": figures,
        "requests": figures.traffic.requests(),
    })
}

/// The names of all tenants, for a form.
pub(super) async fn choices(visit: &Visit) -> Result<Vec<String>, Problem> {
    let mut names = Vec::from_iter(visit.operate(ListTenants).await?.iter().map(name));
    names.sort_unstable();
    Ok(names)
}

fn name(tenant: &TenantInfo) -> String {
    tenant.name.clone().unwrap_or_else(|| tenant.tenant.to_string())
}

fn is_own(visit: &Visit, tenant: &TenantInfo) -> bool {
    visit.login.as_ref().is_some_and(|login| login.key.account == tenant.tenant)
}

/// A rounded size in a form would change the limit whenever the form is saved.
fn exact_size(bytes: u64) -> String {
    let units = ["k", "M", "G", "T", "P"].into_iter().zip(1..).flat_map(|(prefix, power)| {
        let binary = format!("{}iB", prefix.to_uppercase());
        [(1000_u64.pow(power), format!("{prefix}B")), (1024_u64.pow(power), binary)]
    });
    let whole = units.filter(|(unit, _)| bytes > 0 && bytes.is_multiple_of(*unit)).max();
    whole.map_or_else(|| format!("{bytes}B"), |(unit, name)| format!("{}{name}", bytes / unit))
}

#[cfg(test)]
mod tests {
    use types::units::ByteSize;

    use super::*;

    #[test]
    fn a_size_in_a_form_is_short_and_reads_back_unchanged() {
        for (bytes, text) in
            [(0, "0B"), (1025, "1025B"), (3 << 29, "1536MiB"), (5_000_000_000_000, "5TB")]
        {
            assert_eq!(exact_size(bytes), text);
            assert_eq!(text.parse::<ByteSize>().expect("a size").0, bytes);
        }
    }
}
