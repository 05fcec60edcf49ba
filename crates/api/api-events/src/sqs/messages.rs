//! Sends, receives, shows and deletes messages.

use std::time::Duration;

use events::{
    BATCH_MAX_BYTES, BATCH_MAX_MESSAGES, EventError, EventQueue, MessageContent, MessageReceipt,
    MessageState, NewMessage, PeekedMessage, QueuedMessage, ReceiveOptions,
};
use front::Exchange;
use futures::future::join_all;
use http::StatusCode;
use serde_json::{Value, json};
use tenancy::action::events as action;
use types::UnixMillis;

use super::{DELAY_MAX_S, VISIBILITY_MAX_S, WAIT_MAX_S, attributes, batch, content};
use crate::call::{EventCall, OpenedQueue, number, refuse_unbuilt, text, texts};
use crate::error::{ApiError, ApiResult, clip};

/// A valid message of a request.
struct AcceptedMessage {
    message: NewMessage,
    /// The reply to its sender, which lacks only the id.
    output: Value,
}

/// The attributes that a reader asks for.
struct WantedAttributes<'a> {
    system_names: Vec<&'a str>,
    patterns: Vec<&'a str>,
}

/// What a receive and a look both report about a message.
struct MessageFacts {
    id: String,
    content: MessageContent,
    receipts: u32,
    sent_at: UnixMillis,
    first_received_at: Option<UnixMillis>,
    source_queue: Option<String>,
}

fn accept(call: &EventCall<'_>, found: &OpenedQueue, entry: &Value) -> ApiResult<AcceptedMessage> {
    refuse_unbuilt("MessageDeduplicationId", &entry["MessageDeduplicationId"])?;
    let mut content = content::parse(entry, &found.caller_id)?;
    let limit = found.queue.settings.message_limit_bytes();
    if content.size_bytes() > limit {
        return Err(ApiError::invalid(format!(
            "One or more parameters are invalid. Reason: Message must be shorter than {limit} bytes."
        )));
    }
    let delay_s = number(entry, "DelaySeconds", 0..=DELAY_MAX_S)?;
    // SDKs compare the digests with the attributes that they have sent, so the request's header is in none.
    let output = content::digests(&content);
    if content.trace_header.is_none() {
        content.trace_header = call.trace_header.map(str::to_owned);
    }
    Ok(AcceptedMessage { message: NewMessage { content, delay_s }, output })
}

pub(super) async fn send(call: &EventCall<'_>) -> ApiResult<Value> {
    front::note_write();
    let found = call.queue::<action::SendMessage>().await?;
    let AcceptedMessage { message, mut output } = accept(call, &found, &call.input)?;
    output["MessageId"] = call.events.send(&found.queue, &[message]).await?.concat().into();
    Ok(output)
}

/// An invalid entry fails alone. The others share one commit, whose error is that of the whole request.
pub(super) async fn send_batch(call: &EventCall<'_>) -> ApiResult<Value> {
    front::note_write();
    let found = call.queue::<action::SendMessage>().await?;
    let entries = batch::entries(&call.input)?;
    let mut messages = Vec::new();
    let mut results = Vec::new();
    for entry in entries {
        match accept(call, &found, entry) {
            Ok(AcceptedMessage { message, output }) => {
                messages.push(message);
                results.push(Ok(output));
            }
            Err(error) if error.status == StatusCode::NOT_IMPLEMENTED => return Err(error),
            Err(error) => results.push(Err(error)),
        }
    }
    let total_bytes: u64 = messages.iter().map(|it| it.content.size_bytes()).sum();
    if total_bytes > BATCH_MAX_BYTES {
        let message = format!(
            "Batch requests cannot be longer than {BATCH_MAX_BYTES} bytes. You have sent {total_bytes} bytes."
        );
        return Err(ApiError::new("AWS.SimpleQueueService.BatchRequestTooLong", message));
    }
    if !messages.is_empty() {
        let ids = call.events.send(&found.queue, &messages).await?;
        for (output, id) in results.iter_mut().flatten().zip(ids) {
            output["MessageId"] = id.into();
        }
    }
    let mut output = batch::reply(entries, results);
    // AWS leaves the empty list out of this reply.
    if messages.len() == entries.len()
        && let Some(members) = output.as_object_mut()
    {
        members.remove("Failed");
    }
    Ok(output)
}

pub(super) async fn receive(call: &EventCall<'_>, exchange: &mut Exchange) -> ApiResult<Value> {
    let input = &call.input;
    let mut queue = call.queue::<action::ReceiveMessage>().await?.queue;
    let max = number(input, "MaxNumberOfMessages", 1..=BATCH_MAX_MESSAGES as u64)?.unwrap_or(1);
    let visibility_s = number(input, "VisibilityTimeout", 0..=VISIBILITY_MAX_S)?
        .unwrap_or(queue.settings.visibility_s);
    let options = ReceiveOptions { max: max as usize, visibility_s };
    let wait_s = number(input, "WaitTimeSeconds", 0..=WAIT_MAX_S)?.unwrap_or(queue.settings.wait_s);
    let wanted = WantedAttributes::of(input)?;

    let clock = &*call.events.feeds.runtime.clock;
    let give_up_at = clock.monotonic() + Duration::from_secs(wait_s);
    let mut stopped = call.stopped.clone();
    let mut messages = call.events.receive(&queue, options, None).await?;
    while messages.is_empty() && clock.monotonic() < give_up_at {
        exchange.begin_waiting();
        // Only the wait is abandoned. A receive that ended halfway would leave its messages hidden.
        let claim = tokio::select! {
            biased;
            _ = runtime::until(&mut stopped, |it| *it) => break,
            () = clock.sleep(give_up_at.saturating_sub(clock.monotonic())) => break,
            claim = call.events.wait_for_messages(&queue, options.max) => claim?,
        };
        // The caller may have lost its rights before these messages arrived.
        queue = call.queue::<action::ReceiveMessage>().await?.queue;
        messages = call.events.receive(&queue, options, claim).await?;
    }
    if messages.is_empty() {
        return Ok(json!({}));
    }
    let shown = |message| received(call, &queue, message, &wanted);
    let mut output = json!({});
    output["Messages"] = messages.into_iter().map(shown).collect();
    Ok(output)
}

/// An extension of SQS, which reads messages without receiving them. It hands out no receipt, so its caller cannot change
/// or delete them.
pub(super) async fn peek(call: &EventCall<'_>) -> ApiResult<Value> {
    let input = &call.input;
    let queue = call.queue::<action::ReceiveMessage>().await?.queue;
    let most = BATCH_MAX_MESSAGES as u64;
    let max = number(input, "MaxNumberOfMessages", 1..=most)?.unwrap_or(most);
    let wanted = WantedAttributes::of(input)?;
    let token = input["NextToken"].as_str().filter(|token| !token.is_empty());
    let page = call.events.peek(&queue, token, max as usize).await?;
    let shown = |message| peeked(call, &queue, message, &wanted);
    let mut output = json!({ "UnreadableCount": page.unreadable });
    output["Messages"] = page.messages.into_iter().map(shown).collect();
    if let Some(next) = page.next {
        output["NextToken"] = next.into();
    }
    Ok(output)
}

fn received(
    call: &EventCall<'_>,
    queue: &EventQueue,
    message: QueuedMessage,
    wanted: &WantedAttributes<'_>,
) -> Value {
    let QueuedMessage { id, content, receipt, sent_at, first_received_at, source_queue } = message;
    let first_received_at = Some(first_received_at);
    let facts = MessageFacts {
        id,
        content,
        receipts: receipt.count,
        sent_at,
        first_received_at,
        source_queue,
    };
    let mut output = wanted.show(call, queue, facts);
    output["ReceiptHandle"] = receipt.to_string().into();
    output
}

fn peeked(
    call: &EventCall<'_>,
    queue: &EventQueue,
    message: PeekedMessage,
    wanted: &WantedAttributes<'_>,
) -> Value {
    let PeekedMessage { id, content, state, receipts, sent_at, first_received_at, source_queue } =
        message;
    let facts = MessageFacts { id, content, receipts, sent_at, first_received_at, source_queue };
    let mut output = wanted.show(call, queue, facts);
    let (name, due) = match state {
        MessageState::Available => ("AVAILABLE", None),
        MessageState::InFlight(due) => ("IN_FLIGHT", Some(due)),
        MessageState::Delayed(due) => ("DELAYED", Some(due)),
    };
    output["State"] = name.into();
    if let Some(due) = due {
        output["AvailableTimestamp"] = due.0.into();
    }
    output
}

impl<'a> WantedAttributes<'a> {
    fn of(input: &'a Value) -> ApiResult<Self> {
        let mut system_names = texts(input, "AttributeNames")?;
        system_names.extend(texts(input, "MessageSystemAttributeNames")?);
        Ok(Self { system_names, patterns: texts(input, "MessageAttributeNames")? })
    }

    fn show(&self, call: &EventCall<'_>, queue: &EventQueue, facts: MessageFacts) -> Value {
        let MessageFacts { id, content, receipts, sent_at, first_received_at, source_queue } =
            facts;
        let mut output =
            json!({ "MessageId": id, "MD5OfBody": content::digest(content.body.as_bytes()) });
        output["Body"] = content.body.into();
        content::add_selected(&mut output, &self.patterns, &content.attributes);
        let source_arn = source_queue.map(|name| call.queue_arn(queue.tenant, &name));
        let system = [
            ("SenderId", Some(content.sender_id)),
            ("SentTimestamp", Some(sent_at.0.to_string())),
            ("ApproximateFirstReceiveTimestamp", first_received_at.map(|at| at.0.to_string())),
            ("ApproximateReceiveCount", Some(receipts.to_string())),
            (content::TRACE_HEADER, content.trace_header),
            (content::GROUP_ID, content.group_id),
            ("DeadLetterQueueSourceArn", source_arn),
        ];
        let present = system.into_iter().filter_map(|(name, value)| Some((name, value?)));
        attributes::add_named(&mut output, &self.system_names, present.collect());
        output
    }
}

fn receipt(queue: &EventQueue, entry: &Value) -> ApiResult<MessageReceipt> {
    let handle = text(entry, "ReceiptHandle")?;
    queue.parse_receipt(handle).ok_or_else(|| {
        let message =
            format!("The input receipt handle \"{}\" is not a valid receipt handle.", clip(handle));
        ApiError::new("ReceiptHandleIsInvalid", message)
    })
}

async fn delete_one(call: &EventCall<'_>, queue: &EventQueue, entry: &Value) -> ApiResult<Value> {
    call.events.delete_message(queue, receipt(queue, entry)?).await?;
    Ok(json!({}))
}

pub(super) async fn delete(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.queue::<action::DeleteMessage>().await?.queue;
    delete_one(call, &queue, &call.input).await
}

pub(super) async fn delete_batch(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.queue::<action::DeleteMessage>().await?.queue;
    let entries = batch::entries(&call.input)?;
    let results = join_all(entries.iter().map(|entry| delete_one(call, &queue, entry))).await;
    Ok(batch::reply(entries, results))
}

async fn change_one(call: &EventCall<'_>, queue: &EventQueue, entry: &Value) -> ApiResult<Value> {
    let seconds = number(entry, "VisibilityTimeout", 0..=VISIBILITY_MAX_S)?;
    let seconds = seconds.ok_or_else(|| ApiError::missing("VisibilityTimeout"))?;
    let receipt = receipt(queue, entry)?;
    match call.events.change_visibility(queue, receipt, seconds).await {
        Ok(()) => Ok(json!({})),
        Err(EventError::StaleReceipt) => Err(ApiError::invalid_member(
            "ReceiptHandle",
            &receipt.to_string(),
            "Message does not exist or is not available for visibility timeout change",
        )),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn change_visibility(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.queue::<action::ChangeMessageVisibility>().await?.queue;
    change_one(call, &queue, &call.input).await
}

pub(super) async fn change_visibility_batch(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.queue::<action::ChangeMessageVisibility>().await?.queue;
    let entries = batch::entries(&call.input)?;
    let results = join_all(entries.iter().map(|entry| change_one(call, &queue, entry))).await;
    Ok(batch::reply(entries, results))
}
