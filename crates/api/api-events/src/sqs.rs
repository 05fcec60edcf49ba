//! The operations on queues (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/>).

use std::collections::BTreeSet;
use std::time::Duration;

use bucket_rules::EventTarget;
use events::{EventError, EventQueue, MessageReceipt, QueueSettings, QueuedMessage};
use front::Exchange;
use futures::future::join_all;
use md5_lanes::Md5State;
use serde_json::{Value, json};
use tenancy::IamResource;
use tenancy::action::Action;
use tenancy::action::events as action;

use crate::call::{EventCall, clip, number, refuse_unbuilt, text};
use crate::error::{ApiError, ApiResult};

pub(crate) const OPERATIONS: &[&str] = &[
    "CreateQueue",
    "DeleteQueue",
    "ListQueues",
    "GetQueueUrl",
    "GetQueueAttributes",
    "SetQueueAttributes",
    "ReceiveMessage",
    "DeleteMessage",
    "DeleteMessageBatch",
    "ChangeMessageVisibility",
    "ChangeMessageVisibilityBatch",
];
const VISIBILITY_MAX_S: u64 = 12 * 3600;
const WAIT_MAX_S: u64 = 20;
const BATCH_MAX: usize = 10;
const MESSAGE_MAX_BYTES: u64 = 1 << 20;
const MESSAGE_DEFAULT_BYTES: u64 = 256 << 10;
/// Only events enter a queue, and none is this long, so each `MaximumMessageSize` from here on holds.
const EVENT_MAX_BYTES: u64 = 16 << 10;

pub(crate) async fn run(
    call: &EventCall<'_>,
    operation: &str,
    exchange: &mut Exchange,
) -> ApiResult<Value> {
    let (events, input) = (call.events, &call.input);
    match operation {
        "CreateQueue" => {
            let (name, adjust) = (text(input, "QueueName")?, settings(input)?);
            let tenant = call.may::<action::CreateQueue>(EventTarget::Queue(clip(name))).await?;
            refuse_unbuilt("tags", &input["tags"])?;
            if name.ends_with(".fifo") {
                return Err(ApiError::not_implemented("FIFO queues are not implemented."));
            }
            Ok(json!({ "QueueUrl": url(call, &events.create_queue(tenant, name, adjust).await?) }))
        }
        "GetQueueUrl" => {
            let name = text(input, "QueueName")?;
            input["QueueOwnerAWSAccountId"].as_str().map(|it| call.require_own(it)).transpose()?;
            let tenant = call.may::<action::GetQueueUrl>(EventTarget::Queue(clip(name))).await?;
            Ok(json!({ "QueueUrl": url(call, &events.queue(tenant, name).await?) }))
        }
        "ListQueues" => list(call).await,
        "DeleteQueue" => {
            let queue = queue::<action::DeleteQueue>(call).await?;
            events.delete_queue(queue.tenant, &queue.name).await?;
            Ok(json!({}))
        }
        "GetQueueAttributes" => attributes(call).await,
        "SetQueueAttributes" => {
            let queue = queue::<action::SetQueueAttributes>(call).await?;
            events.change_queue(queue.tenant, &queue.name, settings(input)?).await?;
            Ok(json!({}))
        }
        "ReceiveMessage" => receive(call, exchange).await,
        "DeleteMessage" | "DeleteMessageBatch" => {
            let queue = &queue::<action::DeleteMessage>(call).await?;
            each_entry(call, operation, |entry| async move {
                Ok(events.delete_message(queue, receipt(queue, entry)?).await?)
            })
            .await
        }
        _ => {
            let queue = &queue::<action::ChangeMessageVisibility>(call).await?;
            each_entry(call, operation, |entry| async move {
                let seconds = number(entry, "VisibilityTimeout", 0..=VISIBILITY_MAX_S)?;
                let seconds =
                    seconds.ok_or_else(|| ApiError::invalid("VisibilityTimeout is missing."))?;
                Ok(events.change_visibility(queue, receipt(queue, entry)?, seconds).await?)
            })
            .await
        }
    }
}

fn url(call: &EventCall<'_>, queue: &EventQueue) -> String {
    format!("{}/{}/{}", call.origin, queue.tenant, queue.name)
}

/// The queue of `QueueUrl`, if the caller may do `A` to it. The URL's host does not matter.
async fn queue<A: Action<Resource = IamResource>>(call: &EventCall<'_>) -> ApiResult<EventQueue> {
    let mut parts = text(&call.input, "QueueUrl")?.trim_end_matches('/').rsplit('/');
    let name = parts.next().unwrap_or_default();
    parts.next().map(|account| call.require_own(account)).transpose()?;
    let tenant = call.may::<A>(EventTarget::Queue(clip(name))).await?;
    Ok(call.events.queue(tenant, name).await?)
}

/// The change that `Attributes` asks for.
fn settings(input: &Value) -> ApiResult<impl Fn(QueueSettings) -> QueueSettings + use<>> {
    let attributes = &input["Attributes"];
    for (name, value) in attributes.as_object().into_iter().flatten() {
        match (name.as_str(), value.as_str()) {
            (
                "VisibilityTimeout"
                | "MessageRetentionPeriod"
                | "ReceiveMessageWaitTimeSeconds"
                | "MaximumMessageSize",
                _,
            )
            | ("DelaySeconds", Some("0"))
            | ("KmsDataKeyReusePeriodSeconds", Some("300"))
            | ("ContentBasedDeduplication" | "FifoQueue" | "SqsManagedSseEnabled", Some("false"))
            | (_, Some("")) => {}
            ("Policy", _) => {
                let message =
                    "Queues have no Policy: your own buckets may send to them without one.";
                return Err(ApiError::not_implemented(message));
            }
            _ => {
                return Err(ApiError::not_implemented(format!(
                    "The attribute {} is not implemented.",
                    clip(name)
                )));
            }
        }
    }
    let read = |name, range| {
        number(attributes, name, range)
            .map_err(|it| ApiError::new("InvalidAttributeValue", it.message))
    };
    let visibility_s = read("VisibilityTimeout", 0..=VISIBILITY_MAX_S)?;
    let retention_s = read("MessageRetentionPeriod", 60..=14 * 24 * 3600)?;
    let wait_s = read("ReceiveMessageWaitTimeSeconds", 0..=WAIT_MAX_S)?;
    let message_max_bytes = read("MaximumMessageSize", 1024..=MESSAGE_MAX_BYTES)?;
    if message_max_bytes.is_some_and(|bytes| bytes < EVENT_MAX_BYTES) {
        return Err(ApiError::not_implemented(format!(
            "A MaximumMessageSize below {EVENT_MAX_BYTES} is not implemented: a queue never drops the event of a bucket."
        )));
    }
    Ok(move |old: QueueSettings| QueueSettings {
        visibility_s: visibility_s.unwrap_or(old.visibility_s),
        retention_s: retention_s.unwrap_or(old.retention_s),
        wait_s: wait_s.unwrap_or(old.wait_s),
        message_max_bytes: message_max_bytes.or(old.message_max_bytes),
    })
}

async fn list(call: &EventCall<'_>) -> ApiResult<Value> {
    let tenant = call.may::<action::ListQueues>(EventTarget::Queue("*".to_owned())).await?;
    let [prefix, after] =
        ["QueueNamePrefix", "NextToken"].map(|name| call.input[name].as_str().unwrap_or_default());
    let max = number(&call.input, "MaxResults", 1..=1000)?.unwrap_or(1000) as usize;
    let mut queues = call.events.queues(Some(tenant)).await.map_err(EventError::from)?;
    queues.retain(|queue| queue.name.starts_with(prefix) && queue.name.as_str() > after);
    let mut output = json!({});
    if queues.len() > max {
        output["NextToken"] = queues[max - 1].name.as_str().into();
    }
    if !queues.is_empty() {
        output["QueueUrls"] = queues.iter().take(max).map(|queue| url(call, queue)).collect();
    }
    Ok(output)
}

/// Adds to `output` those of `all` that the input names.
fn add_attributes(output: &mut Value, input: &Value, all: &[(&str, String)]) {
    let lists =
        ["AttributeNames", "MessageSystemAttributeNames"].map(|list| input[list].as_array());
    let is_named =
        |name: &str| lists.iter().flatten().copied().flatten().any(|it| it == name || it == "All");
    for (name, value) in all.iter().filter(|(name, _)| is_named(name)) {
        output["Attributes"][name] = value.as_str().into();
    }
}

async fn attributes(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = queue::<action::GetQueueAttributes>(call).await?;
    let ((visible, hidden), settings) = (call.events.queue_length(&queue).await?, queue.settings);
    let numbers = [
        ("ApproximateNumberOfMessages", visible),
        ("ApproximateNumberOfMessagesNotVisible", hidden),
        ("ApproximateNumberOfMessagesDelayed", 0),
        ("CreatedTimestamp", queue.created_at_ms.seconds()),
        ("LastModifiedTimestamp", queue.changed_at_ms.seconds()),
        ("VisibilityTimeout", settings.visibility_s),
        ("MessageRetentionPeriod", settings.retention_s),
        ("ReceiveMessageWaitTimeSeconds", settings.wait_s),
        ("MaximumMessageSize", settings.message_max_bytes.unwrap_or(MESSAGE_DEFAULT_BYTES)),
        ("DelaySeconds", 0),
    ];
    let mut all = Vec::from(numbers.map(|(name, number)| (name, number.to_string())));
    all.push(("QueueArn", call.arn(&EventTarget::Queue(queue.name))));
    let mut output = json!({});
    add_attributes(&mut output, &call.input, &all);
    Ok(output)
}

async fn receive(call: &EventCall<'_>, exchange: &mut Exchange) -> ApiResult<Value> {
    let (queue, input) = (queue::<action::ReceiveMessage>(call).await?, &call.input);
    let max = number(input, "MaxNumberOfMessages", 1..=BATCH_MAX as u64)?.unwrap_or(1) as usize;
    let visibility_s = number(input, "VisibilityTimeout", 0..=VISIBILITY_MAX_S)?
        .unwrap_or(queue.settings.visibility_s);
    let wait_s = number(input, "WaitTimeSeconds", 0..=WAIT_MAX_S)?.unwrap_or(queue.settings.wait_s);
    let (clock, mut stopped) = (&*call.events.feeds.runtime.clock, call.stopped.clone());
    if wait_s > 0 {
        exchange.begin_waiting();
    }
    let mut has_waited = false;
    let give_up = async {
        if wait_s > 0 {
            has_waited = true;
            let _ = runtime::timeout(
                clock,
                Duration::from_secs(wait_s),
                runtime::until(&mut stopped, |it| *it),
            )
            .await;
        }
    };
    let messages = call.events.receive(&queue, max, visibility_s, give_up).await?;
    // The caller may have lost its rights before these messages arrived.
    if has_waited
        && !messages.is_empty()
        && let Err(refusal) = self::queue::<action::ReceiveMessage>(call).await
    {
        for taken in &messages {
            // After an error, the message returns when its visibility timeout ends.
            let _ = call.events.change_visibility(&queue, taken.receipt, 0).await;
        }
        return Err(refusal);
    }
    let messages = Vec::from_iter(messages.iter().map(|it| message(it, input)));
    Ok(if messages.is_empty() { json!({}) } else { json!({ "Messages": messages }) })
}

fn message(message: &QueuedMessage, input: &Value) -> Value {
    let mut output = json!({
        "MessageId": message.id,
        "ReceiptHandle": message.receipt.to_string(),
        "MD5OfBody": types::hex::encode(&Md5State::digest(message.body.as_bytes())),
        "Body": message.body,
    });
    let attributes = [
        ("SenderId", "s3.amazonaws.com".to_owned()),
        ("SentTimestamp", message.sent_at.0.to_string()),
        ("ApproximateFirstReceiveTimestamp", message.first_received_at.0.to_string()),
        ("ApproximateReceiveCount", message.receipt.count.to_string()),
    ];
    add_attributes(&mut output, input, &attributes);
    output
}

fn receipt(queue: &EventQueue, entry: &Value) -> ApiResult<MessageReceipt> {
    let invalid =
        || ApiError::new("ReceiptHandleIsInvalid", "The receipt handle is not one of this queue.");
    queue.parse_receipt(text(entry, "ReceiptHandle")?).ok_or_else(invalid)
}

/// Applies `change` to the input, or to each entry of a batch.
async fn each_entry<'c, F: Future<Output = ApiResult<()>>>(
    call: &'c EventCall<'_>,
    operation: &str,
    change: impl Fn(&'c Value) -> F,
) -> ApiResult<Value> {
    if !operation.ends_with("Batch") {
        return change(&call.input).await.map(|()| json!({}));
    }
    let entries = call.input["Entries"].as_array().map_or(&[][..], Vec::as_slice);
    let ids = entries.iter().map(|entry| text(entry, "Id")).collect::<ApiResult<Vec<_>>>()?;
    let fault = match ids.len() {
        0 => Some("AWS.SimpleQueueService.EmptyBatchRequest"),
        len if len > BATCH_MAX => Some("AWS.SimpleQueueService.TooManyEntriesInBatchRequest"),
        len if BTreeSet::from_iter(&ids).len() < len => {
            Some("AWS.SimpleQueueService.BatchEntryIdsNotDistinct")
        }
        _ => None,
    };
    if let Some(code) = fault {
        return Err(ApiError::new(
            code,
            format!("A batch has 1 to {BATCH_MAX} entries with distinct ids."),
        ));
    }
    let (mut successful, mut failed) = (Vec::new(), Vec::new());
    for (id, result) in ids.iter().zip(join_all(entries.iter().map(change)).await) {
        match result {
            Ok(()) => successful.push(json!({ "Id": id })),
            Err(ApiError { status, code, message }) => {
                failed.push(json!({ "Id": id, "Code": code, "Message": message, "SenderFault": status.is_client_error() }));
            }
        }
    }
    Ok(json!({ "Successful": successful, "Failed": failed }))
}
