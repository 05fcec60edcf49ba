//! The facts, indexes and time to live of a table, and its deletion.

use serde_json::json;

use super::recovery;
use super::shape::{TableClient, list_of, table_arn, typed_index};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const OFFERS: &[&str] = &[
    "dynamodb:UpdateTable",
    "dynamodb:UpdateTimeToLive",
    "dynamodb:UpdateContinuousBackups",
    "dynamodb:RestoreTableToPointInTime",
    "dynamodb:CreateBackup",
    "dynamodb:DeleteTable",
];

pub(super) async fn show(visit: &Visit) -> Outcome {
    let table = TableClient::of(visit)?;
    let shape = table.describe().await.unless_denied()?;
    let expiry = table.call("DescribeTimeToLive", json!({})).await.unless_denied()?;
    let endpoint = visit.tables_url().await;
    let data = json!({
        "table": table.name,
        "shape": shape,
        "expiry": expiry.as_ref().map(|reply| &reply["TimeToLiveDescription"]),
        "recovery": Box::pin(recovery::view(visit, &table)).await?,
        "may": visit.may_each(OFFERS, &table_arn(visit, table.name)?).await?,
        "endpoint": endpoint,
    });
    Reply::page("tables/settings.html", data)
}

pub(super) async fn create_index(visit: &Visit) -> Outcome {
    let table = TableClient::of(visit)?;
    let facts = table.describe().await?.facts;
    let mut definitions = list_of(&facts["AttributeDefinitions"]).to_vec();
    let mut index = typed_index(&visit.form, &mut definitions)?;
    if facts["BillingModeSummary"]["BillingMode"] != "PAY_PER_REQUEST" {
        for units in ["ReadCapacityUnits", "WriteCapacityUnits"] {
            index["ProvisionedThroughput"][units] = facts["ProvisionedThroughput"][units].clone();
        }
    }
    let updates = json!([{ "Create": index }]);
    let input =
        json!({ "AttributeDefinitions": definitions, "GlobalSecondaryIndexUpdates": updates });
    table.call("UpdateTable", input).await.map_err(|problem| problem.at("index"))?;
    Ok(Reply::Back)
}

pub(super) async fn delete_index(visit: &Visit) -> Outcome {
    let updates = json!([{ "Delete": { "IndexName": visit.form.required("index")? } }]);
    let input = json!({ "GlobalSecondaryIndexUpdates": updates });
    TableClient::of(visit)?.call("UpdateTable", input).await?;
    Ok(Reply::Back)
}

pub(super) async fn set_time_to_live(visit: &Visit) -> Outcome {
    let (name, is_on) = (visit.form.required("attribute")?, visit.form.is_checked("enabled"));
    let input = json!({ "TimeToLiveSpecification": { "AttributeName": name, "Enabled": is_on } });
    let table = TableClient::of(visit)?;
    table.call("UpdateTimeToLive", input).await.map_err(|problem| problem.at("attribute"))?;
    Ok(Reply::Back)
}

pub(super) async fn set_protection(visit: &Visit) -> Outcome {
    let input = json!({ "DeletionProtectionEnabled": visit.form.is_checked("enabled") });
    TableClient::of(visit)?.call("UpdateTable", input).await?;
    Ok(Reply::Back)
}

pub(super) async fn delete_table(visit: &Visit) -> Outcome {
    let table = TableClient::of(visit)?;
    if visit.form.optional("confirm") != Some(table.name) {
        return Err(Problem::invalid("This is not the table's name.").at("confirm"));
    }
    table.call("DeleteTable", json!({})).await?;
    Ok(Reply::Go(Link::to(["tables"])))
}
