//! The list of queues, and the creation of one.

use std::collections::BTreeSet;

use http::StatusCode;
use serde_json::{Value, json};
use types::QueueName;

use super::client::{QueueClient, all_names, link, may};
use crate::pages::buckets::listing::{CANDIDATES_MAX, ListPage, named_resources};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const PAGE_ROWS: usize = 25;

pub(super) async fn show(visit: &Visit) -> Outcome {
    if let Some(name) = visit.query.optional("open") {
        return Ok(Reply::Go(link(name)));
    }
    let listed = all_names(&visit.client()?).await.unless_denied()?;
    let may_list = listed.is_some();
    let named = BTreeSet::from_iter(named_resources(visit, "sqs").await?);
    let mut names = listed.unwrap_or_else(|| {
        let whole = named.iter().filter(|name| QueueName::new(name).is_ok());
        whole.take(CANDIDATES_MAX).cloned().collect()
    });
    let count = names.len();
    let search = visit.query.text("search").trim().to_lowercase();
    names.retain(|name| name.to_lowercase().contains(&search));
    let page = ListPage::of(names, visit.query.text("page"), PAGE_ROWS);
    let mut queues = Vec::new();
    for name in &page.rows {
        queues.extend(row(visit, name).await?);
    }
    let data = json!({
        "page": page,
        "queues": queues,
        "count": count,
        "search": search,
        "may_list": may_list,
        "may_create": may(visit, "CreateQueue", "*").await?,
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
    });
    Reply::page("queues/list.html", data)
}

/// `None` if the queue does not exist.
async fn row(visit: &Visit, name: &str) -> Result<Option<Value>, Problem> {
    let queue = QueueClient::new(visit, QueueName::new(name).map_err(Problem::internal)?)?;
    let attributes = match queue.attributes().await {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => return Ok(None),
        found => found.unless_denied()?,
    };
    let counts = attributes.as_ref().map(|it| it.counts()).transpose()?;
    let redrive = attributes.and_then(|it| it.redrive());
    Ok(Some(json!({ "name": name, "counts": counts, "redrive": redrive })))
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let malformed = |_| Problem::invalid("Use 1 to 80 letters, digits, - and _.").at("name");
    let name = QueueName::new(visit.form.required("name")?).map_err(malformed)?;
    let name = name.as_str();
    let client = visit.client()?;
    let input = json!({ "QueueName": name });
    // CreateQueue also succeeds for a queue that exists, and the next page would call that one new.
    if may(visit, "GetQueueUrl", name).await?
        && Box::pin(client.sqs("GetQueueUrl", &input)).await.is_ok()
    {
        let message = "A queue with this name already exists.";
        return Err(Problem::new(StatusCode::CONFLICT, "QueueNameExists", message).at("name"));
    }
    Box::pin(client.sqs("CreateQueue", &input)).await.map_err(|problem| problem.at("name"))?;
    Ok(Reply::Go(link(name)))
}
