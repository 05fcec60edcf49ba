//! The list of tables, and the creation of one.

use std::collections::BTreeSet;

use serde_json::json;
use types::TableName;

use super::shape::{TableClient, list_of, table_arn, text_of, typed_index, typed_keys, typed_name};
use crate::faces::FaceClient;
use crate::pages::buckets::listing::{CANDIDATES_MAX, ListPage, named_resources};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const PAGE_ROWS: usize = 25;
/// The most tables that the page searches.
const TABLES_MAX: usize = 10_000;
const CHOICES_MAX: usize = 1000;

pub(super) async fn show(visit: &Visit) -> Outcome {
    if let Some(name) = visit.query.optional("open") {
        return Ok(Reply::Go(Link::to(["tables", name])));
    }
    let client = visit.client()?;
    let listed = all_tables(&client).await.unless_denied()?;
    let may_list = listed.is_some();
    let mut names = match listed {
        Some(names) => names,
        None => named_tables(visit).await?,
    };
    let (count, search) = (names.len(), visit.query.text("search").trim().to_lowercase());
    names.retain(|name| name.to_lowercase().contains(&search));
    let page = ListPage::of(names, visit.query.text("page"), PAGE_ROWS);
    let mut tables = Vec::new();
    for name in &page.rows {
        match (TableClient { client: client.clone(), name }).describe().await {
            Err(problem) if problem.code == "ResourceNotFoundException" => {}
            shape => tables.push(json!({ "name": name, "shape": shape.unless_denied()? })),
        }
    }
    let endpoint = visit.tables_url().await;
    let data = json!({
        "page": page,
        "tables": tables,
        "count": count,
        "search": search,
        "may_list": may_list,
        "may_create": visit.may("dynamodb:CreateTable", &table_arn(visit, "*")?).await?,
        "is_partial": count >= TABLES_MAX,
        "endpoint": endpoint,
    });
    Reply::page("tables/list.html", data)
}

/// The choices of a form; `None` if the visitor may not list the tables, or if they are too many for a list.
pub(super) async fn table_choices(visit: &Visit) -> Result<Option<Vec<String>>, Problem> {
    let names = all_tables(&visit.client()?).await.unless_denied()?;
    Ok(names.filter(|names| names.len() <= CHOICES_MAX))
}

async fn all_tables(client: &FaceClient) -> Result<Vec<String>, Problem> {
    let (mut names, mut input) = (Vec::new(), json!({}));
    while names.len() < TABLES_MAX {
        let reply = Box::pin(client.dynamodb("ListTables", &input)).await?;
        names.extend(list_of(&reply["TableNames"]).iter().map(|name| text_of(name).to_owned()));
        let Some(last) = reply["LastEvaluatedTableName"].as_str() else { break };
        input = json!({ "ExclusiveStartTableName": last });
    }
    Ok(names)
}

/// The tables that the user's policies name in full.
async fn named_tables(visit: &Visit) -> Result<Vec<String>, Problem> {
    let resources = named_resources(visit, "dynamodb").await?;
    let names = resources.iter().filter_map(|it| it.strip_prefix("table/")?.split('/').next());
    let names: BTreeSet<_> = names.filter(|name| TableName::new(name).is_ok()).collect();
    Ok(names.into_iter().take(CANDIDATES_MAX).map(str::to_owned).collect())
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let (form, mut definitions) = (&visit.form, Vec::new());
    let table = TableClient { client: visit.client()?, name: typed_name(form, "name")? };
    let keys = typed_keys(form, "", &mut definitions)?;
    let mut input = json!({ "KeySchema": keys, "BillingMode": "PAY_PER_REQUEST" });
    if ["index", "index_partition", "index_sort"].iter().any(|it| form.optional(it).is_some()) {
        input["GlobalSecondaryIndexes"] = json!([typed_index(form, &mut definitions)?]);
    }
    input["AttributeDefinitions"] = definitions.into();
    table.call("CreateTable", input).await.map_err(|problem| match &*problem.code {
        "ResourceInUseException" => problem.at("name"),
        _ => problem,
    })?;
    Ok(Reply::Go(Link::to(["tables", table.name])))
}
