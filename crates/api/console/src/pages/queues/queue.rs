//! The page of a queue, its purge and its deletion.

use serde_json::json;

use super::client::{QueueClient, all_names, arn, may, names_in};
use super::{dead_letters, settings};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

/// The actions that the page offers if the gate would allow them.
const ACTIONS: [&str; 11] = [
    "sqs:SendMessage",
    "sqs:ReceiveMessage",
    "sqs:DeleteMessage",
    "sqs:GetQueueAttributes",
    "sqs:SetQueueAttributes",
    "sqs:StartMessageMoveTask",
    "sqs:CancelMessageMoveTask",
    "sqs:ListMessageMoveTasks",
    "sqs:ListDeadLetterSourceQueues",
    "sqs:PurgeQueue",
    "sqs:DeleteQueue",
];

pub(super) async fn show(visit: &Visit) -> Outcome {
    let queue = QueueClient::of(visit)?;
    let name = queue.name.as_str();
    let attributes = queue.attributes().await.unless_denied()?;
    let allowed = visit.may_each(&ACTIONS, &arn(visit, name)?).await?;
    let is_allowed = |operation: &str| allowed.get(operation) == Some(&true);
    let mut sources = Vec::new();
    if is_allowed("ListDeadLetterSourceQueues") {
        let reply = queue.call("ListDeadLetterSourceQueues", json!({})).await.unless_denied()?;
        sources.extend(reply.iter().flat_map(|reply| names_in(&reply["queueUrls"])));
    }
    let mut task = None;
    if is_allowed("ListMessageMoveTasks") && attributes.is_some() {
        task = dead_letters::last_task(visit, &queue).await.unless_denied()?.flatten();
    }
    let may_empty =
        ["ReceiveMessage", "DeleteMessage", "GetQueueAttributes"].into_iter().all(is_allowed);
    // A visitor who may not list the sources can still have a dead-letter queue here.
    let may_be_target = !sources.is_empty() || !is_allowed("ListDeadLetterSourceQueues");
    let mut others = Vec::new();
    if is_allowed("SetQueueAttributes") && may(visit, "ListQueues", "*").await? {
        others = all_names(&queue.client).await.unless_denied()?.unwrap_or_default();
        others.retain(|other| other != name);
    }
    let data = json!({
        "queue": name,
        "arn": arn(visit, name)?,
        "address": visit.endpoint_url(&visit.config.s3_endpoint) + &queue.path,
        "may": allowed,
        "counts": attributes.as_ref().map(|it| it.counts()).transpose()?,
        "settings": attributes.as_ref().map(settings::view).transpose()?,
        "sources": sources,
        "others": others,
        "is_moving": task.as_ref().is_some_and(|task| task["status"] == "RUNNING"),
        "task": task,
        "may_move": may_empty && may_be_target && is_allowed("StartMessageMoveTask"),
        "may_stop": may_empty && is_allowed("CancelMessageMoveTask"),
    });
    Reply::page("queues/queue.html", data)
}

pub(super) async fn purge(visit: &Visit) -> Outcome {
    confirmed(visit)?.call("PurgeQueue", json!({})).await?;
    Ok(Reply::Back)
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    confirmed(visit)?.call("DeleteQueue", json!({})).await?;
    Ok(Reply::Go(Link::to(["queues"])))
}

/// The page's queue, if the visitor has typed its name.
fn confirmed(visit: &Visit) -> Result<QueueClient, Problem> {
    let queue = QueueClient::of(visit)?;
    if visit.form.optional("confirm") != Some(queue.name.as_str()) {
        return Err(Problem::invalid("This is not the queue's name.").at("confirm"));
    }
    Ok(queue)
}
