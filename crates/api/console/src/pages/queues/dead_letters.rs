//! Sends the messages of a dead-letter queue back, through the move tasks of SQS.

use serde_json::{Value, json};
use types::QueueName;

use super::client::{QueueClient, arn, name_in};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// The queue's last task; `None` if it never had one.
pub(super) async fn last_task(
    visit: &Visit,
    queue: &QueueClient,
) -> Result<Option<Value>, Problem> {
    let input = json!({ "SourceArn": arn(visit, queue.name.as_str())? });
    let reply = Box::pin(queue.client.sqs("ListMessageMoveTasks", &input)).await?;
    Ok(reply["Results"].get(0).map(|task| {
        json!({
            "status": task["Status"],
            "handle": task["TaskHandle"],
            "started_ms": task["StartedTimestamp"],
            "moved": task["ApproximateNumberOfMessagesMoved"],
            "total": task["ApproximateNumberOfMessagesToMove"],
            "destination": task["DestinationArn"].as_str().map(name_in),
            "failure": task["FailureReason"].as_str().map(explanation),
        })
    }))
}

fn explanation(reason: &str) -> &str {
    match reason {
        "AccessDenied" => {
            "The user who started it may not send to a destination, or has lost a right on this queue."
        }
        "AWS.SimpleQueueService.NonExistentQueue" => {
            "A destination does not exist. Create it again, with this queue as its dead-letter queue, and start again."
        }
        "CouldNotDetermineMessageSource" => {
            "Some messages were sent straight to this queue, so they have no source. Start again, and name a destination."
        }
        "OverLimit" => "A destination is full. Start again when its consumers have made room.",
        "MessageUnreadable" => "Some messages are damaged. Ask an operator to check the store.",
        other => other,
    }
}

pub(super) async fn start(visit: &Visit) -> Outcome {
    let queue = QueueClient::of(visit)?;
    let mut input = json!({
        "SourceArn": arn(visit, queue.name.as_str())?,
        "MaxNumberOfMessagesPerSecond": visit.form.optional("rate"),
    });
    if let Some(name) = visit.form.optional("destination") {
        let malformed = |_| Problem::invalid("No queue has such a name.").at("destination");
        let name = QueueName::new(name).map_err(malformed)?;
        input["DestinationArn"] = arn(visit, name.as_str())?.into();
    }
    let blame = |problem: Problem| match &problem.message {
        text if text.contains("PerSecond") => {
            Problem::invalid("Give a number from 1 to 500.").at("rate")
        }
        text if text.contains("DestinationArn") => {
            Problem::invalid("No queue has this name.").at("destination")
        }
        text if text.contains("destination") => problem.at("destination"),
        _ => problem,
    };
    Box::pin(queue.client.sqs("StartMessageMoveTask", &input)).await.map_err(blame)?;
    Ok(Reply::Back)
}

/// The form has the handle, so an old page stops no later task.
pub(super) async fn cancel(visit: &Visit) -> Outcome {
    let input = json!({ "TaskHandle": visit.form.required("handle")? });
    Box::pin(visit.client()?.sqs("CancelMessageMoveTask", &input)).await?;
    Ok(Reply::Back)
}
