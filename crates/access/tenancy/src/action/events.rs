//! The actions of SQS, and those of SNS that webhooks need.

use super::actions;
use crate::{IamResource, QueueRef};

actions! {
    EVENT_ACTIONS;
    /// Create a queue.
    CreateQueue: QueueRef = "sqs:CreateQueue", Write;
    /// Delete a queue and its messages.
    DeleteQueue: QueueRef = "sqs:DeleteQueue", Write;
    /// List the tenant's queues.
    ListQueues: IamResource = "sqs:ListQueues", Read;
    /// Find a queue by its name.
    GetQueueUrl: QueueRef = "sqs:GetQueueUrl", Read;
    /// Read the settings and the length of a queue.
    GetQueueAttributes: QueueRef = "sqs:GetQueueAttributes", Read;
    /// Change the settings of a queue.
    SetQueueAttributes: QueueRef = "sqs:SetQueueAttributes", Write;
    /// Add a statement to the policy of a queue.
    AddPermission: QueueRef = "sqs:AddPermission", Write;
    /// Remove a statement from the policy of a queue.
    RemovePermission: QueueRef = "sqs:RemovePermission", Write;
    /// Add or change the tags of a queue.
    TagQueue: QueueRef = "sqs:TagQueue", Write;
    /// Remove tags from a queue.
    UntagQueue: QueueRef = "sqs:UntagQueue", Write;
    /// Read the tags of a queue.
    ListQueueTags: QueueRef = "sqs:ListQueueTags", Read;
    /// List the queues that move their dead letters to a queue.
    ListDeadLetterSourceQueues: QueueRef = "sqs:ListDeadLetterSourceQueues", Read;
    /// Delete all messages of a queue.
    PurgeQueue: QueueRef = "sqs:PurgeQueue", Write;
    /// Send messages.
    SendMessage: QueueRef = "sqs:SendMessage", Write;
    /// Receive messages.
    ReceiveMessage: QueueRef = "sqs:ReceiveMessage", Write;
    /// Delete received messages.
    DeleteMessage: QueueRef = "sqs:DeleteMessage", Write;
    /// Change the time at which received messages return.
    ChangeMessageVisibility: QueueRef = "sqs:ChangeMessageVisibility", Write;
    /// Start a task that sends the messages of a dead-letter queue back.
    StartMessageMoveTask: QueueRef = "sqs:StartMessageMoveTask", Write;
    /// Stop such a task.
    CancelMessageMoveTask: QueueRef = "sqs:CancelMessageMoveTask", Write;
    /// List such tasks.
    ListMessageMoveTasks: QueueRef = "sqs:ListMessageMoveTasks", Read;
    /// Create a webhook.
    CreateTopic: IamResource = "sns:CreateTopic", Write;
    /// Change a webhook, by a CreateTopic with its name.
    SetTopicAttributes: IamResource = "sns:SetTopicAttributes", Write;
    /// Delete a webhook.
    DeleteTopic: IamResource = "sns:DeleteTopic", Write;
    /// List the tenant's webhooks and NATS targets.
    ListTopics: IamResource = "sns:ListTopics", Read;
    /// Read the state of a target, and the signing secret of the tenant's own webhook.
    GetTopicAttributes: IamResource = "sns:GetTopicAttributes", Read;
}
