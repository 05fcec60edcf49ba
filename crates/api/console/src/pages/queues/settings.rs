//! The forms that change the attributes of a queue.

use std::collections::BTreeMap;

use http::StatusCode;
use serde_json::{Value, json};
use types::QueueName;

use super::client::{QueueAttributes, QueueClient, arn};
use crate::pages::access::documents::indented;
use crate::pages::buckets::stored::fingerprint;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// The attributes of the form of settings. Its fields have the same names.
const NUMBERS: [&str; 5] = [
    "VisibilityTimeout",
    "MessageRetentionPeriod",
    "DelaySeconds",
    "ReceiveMessageWaitTimeSeconds",
    "MaximumMessageSize",
];

pub(super) fn view(attributes: &QueueAttributes) -> Result<Value, Problem> {
    let mut numbers = BTreeMap::new();
    for name in NUMBERS {
        numbers.insert(name, attributes.number(name)?);
    }
    let policy = attributes.text("Policy");
    Ok(json!({
        "created_ms": attributes.number("CreatedTimestamp")?.saturating_mul(1000),
        "numbers": numbers,
        "numbers_seen": state_of(attributes, &NUMBERS),
        "redrive": attributes.redrive(),
        "policy": if policy.contains('\n') { policy.to_owned() } else { indented(policy) },
        "policy_seen": state_of(attributes, &["Policy"]),
    }))
}

fn state_of(attributes: &QueueAttributes, names: &[&str]) -> String {
    fingerprint(&Vec::from_iter(names.iter().map(|name| attributes.text(name))).join(" "))
}

/// The page's queue, unless the attributes `names` have changed since the form was made. An old form could otherwise
/// bring back a shorter retention or a wider policy.
async fn unchanged(visit: &Visit, names: &[&str]) -> Result<QueueClient, Problem> {
    let queue = QueueClient::of(visit)?;
    if state_of(&queue.attributes().await?, names) != visit.form.text("seen") {
        let message = "Another request has changed this since you opened the page. Save again to replace that change.";
        return Err(Problem::new(StatusCode::CONFLICT, "Changed", message));
    }
    Ok(queue)
}

pub(super) async fn save_numbers(visit: &Visit) -> Outcome {
    let queue = unchanged(visit, &NUMBERS).await?;
    let mut attributes = BTreeMap::new();
    for name in NUMBERS {
        attributes.insert(name, visit.form.required(name)?);
    }
    // The face begins its refusal with the name of the attribute.
    let blame = |problem: Problem| match NUMBERS.iter().find(|it| problem.message.starts_with(*it))
    {
        Some(name) => problem.at(name),
        None => problem,
    };
    queue.set(json!(attributes)).await.map_err(blame)?;
    Ok(Reply::Back)
}

pub(super) async fn save_policy(visit: &Visit) -> Outcome {
    let queue = unchanged(visit, &["Policy"]).await?;
    let text = visit.form.text("policy").trim().replace("\r\n", "\n");
    queue.set(json!({ "Policy": text })).await.map_err(|problem| problem.at("policy"))?;
    Ok(Reply::Back)
}

/// An empty name removes the redrive policy.
pub(super) async fn set_dead_letter_queue(visit: &Visit) -> Outcome {
    let mut policy = String::new();
    let queue = QueueClient::of(visit)?;
    if let Some(target) = visit.form.optional("target") {
        // SQS takes this, but no message would move.
        if target == queue.name.as_str() {
            return Err(Problem::invalid("Choose another queue than this one.").at("target"));
        }
        let malformed = |_| Problem::invalid("No queue has such a name.").at("target");
        let target = arn(visit, QueueName::new(target).map_err(malformed)?.as_str())?;
        let receipts = visit.form.required("receipts")?;
        policy = json!({ "deadLetterTargetArn": target, "maxReceiveCount": receipts }).to_string();
    }
    let blame = |problem: Problem| {
        let is_count = problem.message.starts_with("maxReceiveCount");
        problem.at(if is_count { "receipts" } else { "target" })
    };
    queue.set(json!({ "RedrivePolicy": policy })).await.map_err(blame)?;
    Ok(Reply::Back)
}
