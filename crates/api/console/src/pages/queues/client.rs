//! Calls SQS about the queues of the visitor's tenant.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use types::QueueName;

use crate::faces::FaceClient;
use crate::problem::Problem;
use crate::reply::Link;
use crate::visit::Visit;

/// One queue, which need not exist.
pub(super) struct QueueClient {
    pub(super) client: FaceClient,
    pub(super) name: QueueName,
    /// The path of its URL. The face ignores the host.
    pub(super) path: String,
}

/// The attributes of a queue, by their names in SQS.
#[derive(Serialize)]
pub(super) struct QueueAttributes(BTreeMap<String, String>);

/// The messages of a queue, by their state.
#[derive(Serialize)]
pub(super) struct MessageCounts {
    visible: u64,
    in_flight: u64,
    delayed: u64,
}

impl QueueClient {
    /// The queue that the page's address names.
    pub(super) fn of(visit: &Visit) -> Result<Self, Problem> {
        let name = QueueName::new(visit.query.text("name").trim());
        Self::new(visit, name.map_err(|_| Problem::not_found("No queue has this name."))?)
    }

    pub(super) fn new(visit: &Visit, name: QueueName) -> Result<Self, Problem> {
        let path = format!("/{}/{name}", visit.login()?.who.account);
        Ok(Self { client: visit.client()?, name, path })
    }

    pub(super) async fn call(&self, operation: &str, mut input: Value) -> Result<Value, Problem> {
        input["QueueUrl"] = self.path.as_str().into();
        Box::pin(self.client.sqs(operation, &input)).await
    }

    pub(super) async fn attributes(&self) -> Result<QueueAttributes, Problem> {
        let mut reply =
            self.call("GetQueueAttributes", json!({ "AttributeNames": ["All"] })).await?;
        let attributes = serde_json::from_value(reply["Attributes"].take());
        attributes.map(QueueAttributes).map_err(Problem::internal)
    }

    pub(super) async fn set(&self, attributes: Value) -> Result<(), Problem> {
        self.call("SetQueueAttributes", json!({ "Attributes": attributes })).await.map(drop)
    }
}

impl QueueAttributes {
    /// Empty if the queue lacks the attribute.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Result<u64, Problem> {
        self.text(name).parse().map_err(|_| Problem::internal(format!("SQS gave no {name}")))
    }

    pub(super) fn counts(&self) -> Result<MessageCounts, Problem> {
        Ok(MessageCounts {
            visible: self.number("ApproximateNumberOfMessages")?,
            in_flight: self.number("ApproximateNumberOfMessagesNotVisible")?,
            delayed: self.number("ApproximateNumberOfMessagesDelayed")?,
        })
    }

    /// `None` for a queue without a dead-letter queue.
    pub(super) fn redrive(&self) -> Option<Value> {
        let policy: Value = serde_json::from_str(self.text("RedrivePolicy")).ok()?;
        let target = name_in(policy["deadLetterTargetArn"].as_str()?);
        Some(json!({ "target": target, "receipts": policy["maxReceiveCount"] }))
    }
}

pub(super) fn link(name: &str) -> Link {
    Link::to(["queues", "queue"]).with("name", name)
}

/// The name at the end of a queue's URL or ARN.
pub(super) fn name_in(address: &str) -> &str {
    address.rsplit(['/', ':']).next().unwrap_or(address)
}

/// The names in a list of URLs, which may be absent.
pub(super) fn names_in(urls: &Value) -> Vec<String> {
    let urls = urls.as_array().into_iter().flatten().filter_map(Value::as_str);
    urls.map(|url| name_in(url).to_owned()).collect()
}

/// One reply has all queues that a tenant may have.
pub(super) async fn all_names(client: &FaceClient) -> Result<Vec<String>, Problem> {
    let reply = Box::pin(client.sqs("ListQueues", &json!({}))).await?;
    Ok(names_in(&reply["QueueUrls"]))
}

pub(super) fn arn(visit: &Visit, name: &str) -> Result<String, Problem> {
    let region = visit.config.control.gate.region();
    Ok(format!("arn:aws:sqs:{region}:{}:{name}", visit.login()?.who.account))
}

/// Whether a page offers `operation` on the queue `name`.
pub(super) async fn may(visit: &Visit, operation: &str, name: &str) -> Result<bool, Problem> {
    visit.may(&format!("sqs:{operation}"), &arn(visit, name)?).await
}
