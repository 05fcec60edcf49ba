//! The imports of files from a bucket into new tables.

use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::history::{History, ListShape, PAGE_ROWS};
use super::shape::{TableClient, TableShape, table_arn, text_of, typed_keys, typed_name};
use crate::pages::access::grants::{bucket_choices, posted_bucket};
use crate::pages::buckets::listing::ListPage;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const IMPORTS: ListShape = ListShape {
    operation: "ListImports",
    limit: "PageSize",
    start: "NextToken",
    entries: "ImportSummaryList",
    next: "NextToken",
};

pub(super) async fn show(visit: &Visit) -> Outcome {
    let client = visit.client()?;
    let history = IMPORTS.read(&client, json!({})).await?;
    let may_list = history.is_some();
    let History { entries, is_partial, .. } = history.unwrap_or_default();
    let mut page = ListPage::of(entries, visit.query.text("page"), PAGE_ROWS);
    for row in &mut page.rows {
        let input = json!({ "ImportArn": row["ImportArn"] });
        let described = Box::pin(client.dynamodb("DescribeImport", &input)).await;
        if let Some(mut reply) = described.unless_denied()? {
            *row = reply["ImportTableDescription"].take();
            row["fewer_items"] = fewer_items(visit, row).await?.into();
        }
    }
    let data = json!({
        "may_list": may_list,
        "may_import": visit.may("dynamodb:ImportTable", &table_arn(visit, "*")?).await?,
        "is_partial": is_partial,
        "page": page,
    });
    Reply::page("tables/imports.html", data)
}

/// The number of items that the table of a completed import has, if that is lower than the number of rows read.
async fn fewer_items(visit: &Visit, import: &Value) -> Result<Option<u64>, Problem> {
    if import["ImportStatus"] != "COMPLETED" {
        return Ok(None);
    }
    let name = text_of(&import["TableCreationParameters"]["TableName"]);
    let table = same_table(visit, name, text_of(&import["TableId"])).await?;
    let items = table.and_then(|table| table.facts["ItemCount"].as_u64());
    Ok(items.filter(|items| Some(*items) < import["ProcessedItemCount"].as_u64()))
}

/// `None` if the visitor may not describe the table, or if it was deleted: a later one may have its name.
async fn same_table(visit: &Visit, name: &str, id: &str) -> Result<Option<TableShape>, Problem> {
    match (TableClient { client: visit.client()?, name }).describe().await {
        Err(problem) if problem.code == "ResourceNotFoundException" => Ok(None),
        shape => Ok(shape.unless_denied()?.filter(|shape| shape.facts["TableId"] == id)),
    }
}

/// The link of an export fills in `bucket` and `prefix`. It names its table as `like` and `like_id`, and the form
/// suggests that table's keys.
pub(super) async fn show_form(visit: &Visit) -> Outcome {
    let like = visit.query.optional("like");
    let mut keys = None;
    if let Some(name) = like {
        keys = same_table(visit, name, visit.query.text("like_id")).await?.map(|table| table.keys);
    }
    let data = json!({
        "may_import": visit.may("dynamodb:ImportTable", &table_arn(visit, "*")?).await?,
        "buckets": bucket_choices(visit).await?,
        "bucket": visit.query.text("bucket"),
        "prefix": visit.query.text("prefix"),
        "like": like,
        "keys": keys,
    });
    Reply::page("tables/import.html", data)
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let form = &visit.form;
    let bucket = posted_bucket(visit).await?;
    let prefix = form.text("prefix").trim();
    let name = typed_name(form, "name")?;
    let mut definitions = Vec::new();
    let keys = typed_keys(form, "", &mut definitions)?;
    let mut input = format_of(form.text("format"))?;
    input["S3BucketSource"] = json!({ "S3Bucket": bucket.as_str(), "S3KeyPrefix": prefix });
    input["TableCreationParameters"] = json!({
        "TableName": name,
        "KeySchema": keys,
        "AttributeDefinitions": definitions,
        "BillingMode": "PAY_PER_REQUEST",
    });
    require_files(visit, bucket.as_str(), prefix).await?;
    let begun = Box::pin(visit.client()?.dynamodb("ImportTable", &input)).await;
    begun.map_err(|problem| match &*problem.code {
        "ResourceInUseException" => {
            let message = format!("The table {name} exists already. Choose another name.");
            Problem { message, ..problem }.at("name")
        }
        _ => problem,
    })?;
    Ok(Reply::Go(Link::to(["tables", "-", "imports"])))
}

/// The members of ImportTable that describe the files. The server recognises their compression by itself.
fn format_of(choice: &str) -> Result<Value, Problem> {
    let delimiter = match choice {
        "json" => return Ok(json!({ "InputFormat": "DYNAMODB_JSON" })),
        "commas" => ",",
        "semicolons" => ";",
        "tabs" => "\t",
        _ => return Err(Problem::invalid("Choose one of these.").at("format")),
    };
    Ok(json!({ "InputFormat": "CSV", "InputFormatOptions": { "Csv": { "Delimiter": delimiter } } }))
}

/// An import of a misspelt prefix would succeed, and give an empty table.
async fn require_files(visit: &Visit, bucket: &str, prefix: &str) -> Result<(), Problem> {
    #[derive(Deserialize)]
    struct CountedListing {
        #[serde(rename = "KeyCount")]
        count: u64,
    }
    let client = visit.client()?;
    let call = client.bucket(Method::GET, bucket).query("list-type", "2");
    let call = call.query("prefix", prefix);
    let listing = Box::pin(call.query("max-keys", "1").xml::<CountedListing>()).await;
    // The import decides a denial itself, and names the permission.
    match listing.unless_denied()? {
        Some(CountedListing { count: 0 }) if prefix.is_empty() => {
            Err(Problem::invalid(format!("The bucket {bucket} is empty.")).at("bucket"))
        }
        Some(CountedListing { count: 0 }) => {
            Err(Problem::invalid(format!("No file in {bucket} begins with this path."))
                .at("prefix"))
        }
        _ => Ok(()),
    }
}
