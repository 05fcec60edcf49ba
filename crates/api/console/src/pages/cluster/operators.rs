//! The identities that may operate the cluster.

use control::identities::operators::{AddOperator, ListOperators, RemoveOperator};
use iam::EntityKind;
use serde_json::json;

use super::paging::ListPage;
use super::tenants;
use crate::pages::access::listing;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let operators = ListPage::asked(visit, visit.operate(ListOperators).await?.operators)?;
    // An operator's own key lists only its own tenant, so these are suggestions.
    let mut own_names = Vec::new();
    for kind in [EntityKind::User, EntityKind::Group, EntityKind::Role] {
        own_names.extend(listing::names(visit, kind).await?.unwrap_or_default());
    }
    let data = json!({
        "operators": operators,
        "root_is_operator": visit.config.root_is_operator,
        "tenants": tenants::choices(visit).await?,
        "own_names": own_names,
    });
    Reply::page("cluster/operators.html", data)
}

pub(super) async fn add(visit: &Visit) -> Outcome {
    let [tenant, kind, name] = identity(visit)?;
    visit.operate(AddOperator { tenant, kind, name }).await?;
    Ok(Reply::Back)
}

pub(super) async fn remove(visit: &Visit) -> Outcome {
    let [tenant, kind, name] = identity(visit)?;
    visit.operate(RemoveOperator { tenant, kind, name }).await?;
    Ok(Reply::Back)
}

/// Tenant, kind and name.
fn identity(visit: &Visit) -> Result<[String; 3], Problem> {
    let (tenant, kind) = (visit.form.required("tenant")?, visit.form.required("kind")?);
    let name = if kind == "root" { kind } else { visit.form.required("name")? };
    Ok([tenant, kind, name].map(str::to_owned))
}
