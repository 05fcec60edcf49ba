//! The tasks that send dead letters back. They need AWS's permissions, and stay within one tenant.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use events::{EventError, EventQueue, MOVES_KEPT, MoveFailure, MoveState, MoveTask, NewMove};
use http::StatusCode;
use serde_json::{Value, json};
use tenancy::action::{Action, Unconditional, events as action};
use tenancy::{QueueAddress, QueueRef, Requester};

use super::attributes::own_queue_name;
use crate::call::{EventCall, number, text};
use crate::error::{ApiError, ApiResult, NO_QUEUE};

const PER_SECOND_MAX: u64 = 500;
const SOURCE: &str = "SourceArn";
const DESTINATION: &str = "DestinationArn";

fn not_found(message: impl Into<String>) -> ApiError {
    ApiError::new("ResourceNotFoundException", message).with_status(StatusCode::NOT_FOUND)
}

/// The caller's own queue of this ARN, if the caller may do `A` to it. `member` names the ARN in errors.
async fn open<A: Action<Resource = QueueRef, Depends = Unconditional>>(
    call: &EventCall<'_>,
    member: &str,
    arn: &str,
) -> ApiResult<EventQueue> {
    let missing = || {
        not_found(format!(
            "The resource that you specified for the {member} parameter doesn't exist."
        ))
    };
    if let Some((target, Some(account))) = bucket_rules::EventTarget::parse(arn)
        && let Ok(owner) = account.parse()
        && call.is_barred::<A>(owner, &target).await
    {
        return Err(missing());
    }
    let owner = call.principal.account;
    let name = own_queue_name(owner, arn).map_err(|_| missing())?;
    let found = call.may_queue::<A>(&QueueAddress { owner, name }, &Default::default()).await?;
    match EventQueue::authorized(&found) {
        Err(EventError::NoQueue(_)) => Err(missing()),
        queue => Ok(queue?),
    }
}

/// [`open`] for a caller who also has the rights of a reader that empties the queue by hand.
async fn open_source<A: Action<Resource = QueueRef, Depends = Unconditional>>(
    call: &EventCall<'_>,
    arn: &str,
) -> ApiResult<EventQueue> {
    open::<A>(call, SOURCE, arn).await?;
    open::<action::GetQueueAttributes>(call, SOURCE, arn).await?;
    open::<action::ReceiveMessage>(call, SOURCE, arn).await?;
    let queue = open::<action::DeleteMessage>(call, SOURCE, arn).await?;
    call.charge(&queue).await?;
    Ok(queue)
}

pub(super) async fn start(call: &EventCall<'_>) -> ApiResult<Value> {
    front::note_write();
    let input = &call.input;
    let source = open_source::<action::StartMessageMoveTask>(call, text(input, SOURCE)?).await?;
    let per_second = number(input, "MaxNumberOfMessagesPerSecond", 1..=PER_SECOND_MAX)?;
    let destination = match input[DESTINATION].as_str().filter(|arn| !arn.is_empty()) {
        Some(arn) => Some(open::<action::SendMessage>(call, DESTINATION, arn).await?.name),
        None => None,
    };
    let requester =
        Requester { keys: &call.keys, ..Requester::new(&call.principal, &call.context) };
    let author = call.gate.author(requester).await?;
    let new = NewMove { destination, per_second: per_second.map(|it| it as u32), author };
    let id = call.events.start_move(&source, new).await?;
    Ok(json!({ "TaskHandle": handle(call, &source, &id) }))
}

pub(super) async fn cancel(call: &EventCall<'_>) -> ApiResult<Value> {
    let decoded = BASE64.decode(text(&call.input, "TaskHandle")?).unwrap_or_default();
    let fields: Value = serde_json::from_slice(&decoded).unwrap_or_default();
    let (Some(id), Some(arn)) = (fields["taskId"].as_str(), fields["sourceArn"].as_str()) else {
        return Err(ApiError::invalid("Value for parameter TaskHandle is invalid."));
    };
    let source = open_source::<action::CancelMessageMoveTask>(call, arn).await?;
    let task = call.events.cancel_move(&source, id).await?;
    let task = task.ok_or_else(|| not_found("Task does not exist."))?;
    Ok(json!({ "ApproximateNumberOfMessagesMoved": task.moved }))
}

pub(super) async fn list(call: &EventCall<'_>) -> ApiResult<Value> {
    let arn = text(&call.input, SOURCE)?;
    open::<action::ListMessageMoveTasks>(call, SOURCE, arn).await?;
    let source = open::<action::GetQueueAttributes>(call, SOURCE, arn).await?;
    call.charge(&source).await?;
    let max = number(&call.input, "MaxResults", 1..=MOVES_KEPT as u64)?.unwrap_or(1);
    let tasks = call.events.moves(&source).await.map_err(EventError::from)?;
    let shown = tasks.iter().take(max as usize).map(|task| entry(call, &source, task));
    Ok(json!({ "Results": Vec::from_iter(shown) }))
}

/// AWS's handles have this form. A handle grants nothing.
fn handle(call: &EventCall<'_>, source: &EventQueue, id: &str) -> String {
    let arn = call.queue_arn(source.tenant, source.name.as_str());
    BASE64.encode(json!({ "taskId": id, "sourceArn": arn }).to_string())
}

fn entry(call: &EventCall<'_>, source: &EventQueue, task: &MoveTask) -> Value {
    let status = match task.state {
        MoveState::Running => "RUNNING",
        MoveState::Completed => "COMPLETED",
        MoveState::Cancelled => "CANCELLED",
        MoveState::Failed => "FAILED",
    };
    let mut entry = json!({
        "Status": status,
        "SourceArn": call.queue_arn(source.tenant, source.name.as_str()),
        "ApproximateNumberOfMessagesMoved": task.moved,
        "ApproximateNumberOfMessagesToMove": task.total,
        "StartedTimestamp": task.started_at_ms.0,
    });
    if task.state == MoveState::Running {
        entry["TaskHandle"] = handle(call, source, &task.id).into();
    }
    if let Some(name) = &task.destination {
        entry[DESTINATION] = call.queue_arn(source.tenant, name.as_str()).into();
    }
    if let Some(per_second) = task.per_second {
        entry["MaxNumberOfMessagesPerSecond"] = per_second.into();
    }
    if let Some(failure) = task.failure.filter(|_| task.state == MoveState::Failed) {
        entry["FailureReason"] = reason(failure).into();
    }
    entry
}

fn reason(failure: MoveFailure) -> &'static str {
    match failure {
        MoveFailure::Denied => "AccessDenied",
        MoveFailure::NoQueue => NO_QUEUE,
        MoveFailure::NoOrigin => "CouldNotDetermineMessageSource",
        MoveFailure::QueueFull => "OverLimit",
        MoveFailure::Unreadable => "MessageUnreadable",
    }
}
