//! The exports of tables to buckets.

use serde_json::json;

use super::history::{History, ListShape, PAGE_ROWS};
use super::list::table_choices;
use super::shape::{table_arn, typed_name};
use crate::pages::access::grants::{bucket_choices, posted_bucket};
use crate::pages::buckets::listing::ListPage;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const EXPORTS: ListShape = ListShape {
    operation: "ListExports",
    limit: "MaxResults",
    start: "NextToken",
    entries: "ExportSummaries",
    next: "NextToken",
};

pub(super) async fn show(visit: &Visit) -> Outcome {
    let client = visit.client()?;
    let table = visit.query.optional("table");
    let arn = table.map(|name| table_arn(visit, name)).transpose()?;
    let history = EXPORTS.read(&client, json!({ "TableArn": arn })).await?;
    let may_list = history.is_some();
    let History { entries, is_partial, .. } = history.unwrap_or_default();
    let mut page = ListPage::of(entries, visit.query.text("page"), PAGE_ROWS);
    for row in &mut page.rows {
        let input = json!({ "ExportArn": row["ExportArn"] });
        let described = Box::pin(client.dynamodb("DescribeExport", &input)).await;
        if let Some(mut reply) = described.unless_denied()? {
            *row = reply["ExportDescription"].take();
        }
    }
    let may_export =
        visit.may("dynamodb:ExportTableToPointInTime", &table_arn(visit, "*")?).await?;
    let data = json!({
        "table": table,
        "may_list": may_list,
        "may_export": may_export,
        "may_import": visit.may("dynamodb:ImportTable", &table_arn(visit, "*")?).await?,
        "is_partial": is_partial,
        "page": page,
        "tables": if may_export { table_choices(visit).await? } else { None },
        "buckets": if may_export { bucket_choices(visit).await? } else { None },
    });
    Reply::page("tables/exports.html", data)
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let table = typed_name(&visit.form, "table")?;
    let input = json!({
        "TableArn": table_arn(visit, table)?,
        "S3Bucket": posted_bucket(visit).await?.as_str(),
        "S3Prefix": visit.form.text("prefix").trim(),
    });
    let begun = Box::pin(visit.client()?.dynamodb("ExportTableToPointInTime", &input)).await;
    begun.map_err(|problem| match &*problem.code {
        "PointInTimeRecoveryUnavailableException" => {
            let message = format!(
                "Point-in-time recovery is off for {table}. Turn it on in the table's settings, then export."
            );
            Problem { message, ..problem }.at("table")
        }
        "TableNotFoundException" => problem.at("table"),
        _ => problem,
    })?;
    Ok(Reply::Go(Link::to(["tables", "-", "exports"])))
}
