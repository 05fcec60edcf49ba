//! The identities that may operate the cluster.

use control::identities::operators::{AddOperator, ListOperators, RemoveOperator};
use serde_json::json;

use super::paging::ListPage;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let operators = ListPage::asked(visit, visit.operate(ListOperators).await?.operators)?;
    let data = json!({ "operators": operators, "root_is_operator": visit.config.root_is_operator });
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
