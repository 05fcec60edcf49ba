//! The actions of SQS and SNS that bucket events need.

use super::actions;
use crate::IamResource;

actions! {
    EVENT_ACTIONS;
    /// Create a queue.
    CreateQueue: IamResource = "sqs:CreateQueue";
    /// Delete a queue and its messages.
    DeleteQueue: IamResource = "sqs:DeleteQueue";
    /// List the tenant's queues.
    ListQueues: IamResource = "sqs:ListQueues";
    /// Find a queue by its name.
    GetQueueUrl: IamResource = "sqs:GetQueueUrl";
    /// Read the settings and the length of a queue.
    GetQueueAttributes: IamResource = "sqs:GetQueueAttributes";
    /// Change the settings of a queue.
    SetQueueAttributes: IamResource = "sqs:SetQueueAttributes";
    /// Receive messages.
    ReceiveMessage: IamResource = "sqs:ReceiveMessage";
    /// Delete received messages.
    DeleteMessage: IamResource = "sqs:DeleteMessage";
    /// Change the time at which received messages return.
    ChangeMessageVisibility: IamResource = "sqs:ChangeMessageVisibility";
    /// Create a webhook.
    CreateTopic: IamResource = "sns:CreateTopic";
    /// Change a webhook, by a CreateTopic with its name.
    SetTopicAttributes: IamResource = "sns:SetTopicAttributes";
    /// Delete a webhook.
    DeleteTopic: IamResource = "sns:DeleteTopic";
    /// List the tenant's webhooks and NATS targets.
    ListTopics: IamResource = "sns:ListTopics";
    /// Read the state of a target, and the signing secret of the tenant's own webhook.
    GetTopicAttributes: IamResource = "sns:GetTopicAttributes";
}
