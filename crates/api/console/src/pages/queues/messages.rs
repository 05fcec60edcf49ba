//! Sends a message, and shows the messages of a queue without receiving them.

use serde_json::{Value, json};

use super::client::{QueueClient, name_in};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const BODY_SHOWN_BYTES: usize = 16 << 10;
const ATTRIBUTE_SHOWN_BYTES: usize = 1 << 10;

pub(super) async fn send(visit: &Visit) -> Outcome {
    // A browser sends each line break of a text area as CRLF.
    let body = visit.form.text("body").replace("\r\n", "\n");
    if body.is_empty() {
        return Err(Problem::invalid("Fill in this field.").at("body"));
    }
    let input = json!({ "MessageBody": body, "DelaySeconds": visit.form.optional("delay") });
    QueueClient::of(visit)?.call("SendMessage", input).await.map_err(
        |problem| match &*problem.code {
            "InvalidParameterValueException" if problem.message.contains("DelaySeconds") => {
                Problem::invalid("Give a number from 0 to 900.").at("delay")
            }
            "InvalidParameterValueException" | "InvalidMessageContents" => problem.at("body"),
            _ => problem,
        },
    )?;
    Ok(Reply::Back)
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let queue = QueueClient::of(visit)?;
    let start = visit.query.optional("start");
    let input = json!({
        "NextToken": start,
        "MessageAttributeNames": ["All"],
        "MessageSystemAttributeNames": ["All"],
    });
    let reply = queue.call("PeekMessages", input).await?;
    let messages = reply["Messages"].as_array().into_iter().flatten().map(view);
    let data = json!({
        "queue": queue.name.as_str(),
        "messages": Vec::from_iter(messages),
        "unreadable": reply["UnreadableCount"],
        "is_first": start.is_none(),
        "next": reply["NextToken"],
    });
    Reply::page("queues/messages.html", data)
}

fn view(message: &Value) -> Value {
    let system = &message["Attributes"];
    let number = |name: &str| system[name].as_str()?.parse::<u64>().ok();
    let body = message["Body"].as_str().unwrap_or_default();
    let attributes = message["MessageAttributes"].as_object().into_iter().flatten();
    json!({
        "id": message["MessageId"],
        "sent_ms": number("SentTimestamp"),
        "receipts": number("ApproximateReceiveCount"),
        "state": message["State"],
        "available_ms": message["AvailableTimestamp"],
        "sender": system["SenderId"],
        "group": system["MessageGroupId"],
        "source": system["DeadLetterQueueSourceArn"].as_str().map(name_in),
        "body": beginning(body, BODY_SHOWN_BYTES),
        "bytes": body.len(),
        "is_cut": body.len() > BODY_SHOWN_BYTES,
        "attributes": Vec::from_iter(attributes.map(|(name, value)| attribute(name, value))),
    })
}

/// A binary value is shown in Base64, as the face sends it.
fn attribute(name: &str, value: &Value) -> Value {
    let text = value["StringValue"].as_str().or(value["BinaryValue"].as_str()).unwrap_or_default();
    json!({
        "name": name,
        "kind": value["DataType"],
        "text": beginning(text, ATTRIBUTE_SHOWN_BYTES),
        "is_cut": text.len() > ATTRIBUTE_SHOWN_BYTES,
    })
}

fn beginning(text: &str, max_bytes: usize) -> &str {
    text.get(..text.floor_char_boundary(max_bytes)).unwrap_or_default()
}
