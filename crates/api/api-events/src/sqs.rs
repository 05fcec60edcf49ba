//! The operations on queues (<https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/>).

mod attributes;
mod batch;
mod content;
mod messages;
mod moves;
pub(crate) mod preview;
mod queues;
mod tags;

use front::Exchange;
use serde_json::Value;

use crate::call::EventCall;
use crate::error::{ApiError, ApiResult};

pub(crate) const OPERATIONS: &[&str] = &[
    "CreateQueue",
    "DeleteQueue",
    "PurgeQueue",
    "ListQueues",
    "ListDeadLetterSourceQueues",
    "GetQueueUrl",
    "GetQueueAttributes",
    "SetQueueAttributes",
    "AddPermission",
    "RemovePermission",
    "TagQueue",
    "UntagQueue",
    "ListQueueTags",
    "SendMessage",
    "SendMessageBatch",
    "ReceiveMessage",
    "DeleteMessage",
    "DeleteMessageBatch",
    "ChangeMessageVisibility",
    "ChangeMessageVisibilityBatch",
    "StartMessageMoveTask",
    "CancelMessageMoveTask",
    "ListMessageMoveTasks",
    "PeekMessages",
];
const VISIBILITY_MAX_S: u64 = 12 * 3600;
const WAIT_MAX_S: u64 = 20;
const DELAY_MAX_S: u64 = 900;

pub(crate) async fn run(
    call: &EventCall<'_>,
    operation: &str,
    exchange: &mut Exchange,
) -> ApiResult<Value> {
    match operation {
        "CreateQueue" => queues::create(call).await,
        "DeleteQueue" => queues::delete(call).await,
        "PurgeQueue" => queues::purge(call).await,
        "ListQueues" => queues::list(call).await,
        "ListDeadLetterSourceQueues" => queues::list_sources(call).await,
        "GetQueueUrl" => queues::get_url(call).await,
        "GetQueueAttributes" => attributes::get(call).await,
        "SetQueueAttributes" => attributes::set(call).await,
        "AddPermission" => queues::add_permission(call).await,
        "RemovePermission" => queues::remove_permission(call).await,
        "TagQueue" => tags::add(call).await,
        "UntagQueue" => tags::remove(call).await,
        "ListQueueTags" => tags::list(call).await,
        "SendMessage" => messages::send(call).await,
        "SendMessageBatch" => messages::send_batch(call).await,
        "ReceiveMessage" => messages::receive(call, exchange).await,
        "DeleteMessage" => messages::delete(call).await,
        "DeleteMessageBatch" => messages::delete_batch(call).await,
        "ChangeMessageVisibility" => messages::change_visibility(call).await,
        "ChangeMessageVisibilityBatch" => messages::change_visibility_batch(call).await,
        "StartMessageMoveTask" => moves::start(call).await,
        "CancelMessageMoveTask" => moves::cancel(call).await,
        "ListMessageMoveTasks" => moves::list(call).await,
        "PeekMessages" => messages::peek(call).await,
        _ => Err(ApiError::invalid_action(operation)),
    }
}
