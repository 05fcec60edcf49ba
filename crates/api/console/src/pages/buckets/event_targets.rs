//! The queues, webhooks and NATS subjects to which a bucket can send its events.

use serde::Serialize;
use serde_json::{Value, json};
use xml::Element;

use crate::faces::FaceClient;
use crate::fields::Fields;
use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

/// A queue and a webhook may have the same name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct TargetName {
    pub(super) name: String,
    pub(super) is_queue: bool,
}

/// The names of the tenant's targets. A list is `None` if it cannot be read, and the form then takes a typed name.
#[derive(Serialize)]
pub(super) struct TargetChoices {
    queues: Option<Vec<String>>,
    topics: Option<Vec<String>>,
}

/// The attributes that SNS gives the visitor. It keeps back the address and the secret of an operator's target.
#[derive(Default)]
pub(super) struct TopicFacts {
    /// `webhook` or `nats`; `None` for a queue, and if the topic cannot be read.
    pub(super) kind: Option<String>,
    pub(super) address: Option<String>,
    pub(super) signing_secret: Option<String>,
    /// Whether the visitor may see the whole cause of a failure, which names the address.
    pub(super) shows_causes: bool,
}

impl TargetName {
    /// Takes the ARN of a rule, in AWS's form or in MinIO's.
    pub(super) fn of_arn(arn: &str) -> Self {
        let (name, is_queue) = match Vec::from_iter(arn.split(':'))[..] {
            ["arn", "minio", _, _, name, _] => (name, false),
            ["arn", _, service, _, _, name] => (name, service == "sqs"),
            _ => (arn, false),
        };
        Self { name: name.to_owned(), is_queue }
    }

    pub(super) fn of_rule(rule: &Element) -> Self {
        Self::of_arn(&[rule.at("Queue"), rule.at("Topic")].concat())
    }

    /// As S3's refusals name it.
    pub(super) fn in_words(&self) -> String {
        format!("the {} {}", if self.is_queue { "queue" } else { "target" }, self.name)
    }

    /// The field `target` is `KIND:NAME` from a list, or a typed name with the field `kind`.
    pub(super) fn chosen(form: &Fields) -> Result<Self, Problem> {
        let missing = || Problem::invalid("Choose the target of the events.").at("target");
        let target = form.optional("target").ok_or_else(missing)?;
        let (kind, name) = target.split_once(':').unwrap_or((form.text("kind"), target));
        if !["queue", "topic"].contains(&kind) {
            return Err(Problem::invalid("Write only the target's name.").at("target"));
        }
        Ok(Self { name: name.to_owned(), is_queue: kind == "queue" })
    }

    pub(super) fn arn(&self, visit: &Visit) -> Result<String, Problem> {
        let service = if self.is_queue { "sqs" } else { "sns" };
        let region = visit.config.control.gate.region();
        Ok(format!("arn:aws:{service}:{region}:{}:{}", visit.login()?.who.account, self.name))
    }

    /// Whether the tenant has a webhook or NATS target of this name. Fails if the visitor cannot find that out.
    pub(super) async fn topic_exists(&self, visit: &Visit) -> Result<bool, Problem> {
        let client = visit.client()?;
        let listed = Box::pin(client.sns("ListTopics", &json!({}))).await;
        if let Some(reply) = listed.unless_denied()? {
            return Ok(topic_names(&reply).contains(&self.name));
        }
        let input = json!({ "TopicArn": self.arn(visit)? });
        match Box::pin(client.sns("GetTopicAttributes", &input)).await {
            Ok(_) => Ok(true),
            Err(problem) if problem.code == "NotFound" => Ok(false),
            Err(problem) if problem.is_denied() => Err(Problem::denied(
                "Nothing was created. To check that the name is free, you need sns:ListTopics or sns:GetTopicAttributes.",
            )),
            Err(problem) => Err(problem.at("name")),
        }
    }
}

impl TargetChoices {
    pub(super) async fn list(client: &FaceClient) -> Self {
        let queues = Box::pin(client.sqs("ListQueues", &json!({}))).await;
        let topics = Box::pin(client.sns("ListTopics", &json!({}))).await;
        Self {
            queues: queues.ok().map(|reply| names(&reply["QueueUrls"], |url| url)),
            topics: topics.ok().as_ref().map(topic_names),
        }
    }
}

fn topic_names(reply: &Value) -> Vec<String> {
    names(&reply["Topics"], |topic| &topic["TopicArn"])
}

/// The last parts of the URLs or ARNs in a list, which may be absent.
fn names(list: &Value, address: fn(&Value) -> &Value) -> Vec<String> {
    let addresses = list.as_array().into_iter().flatten().filter_map(|it| address(it).as_str());
    addresses.filter_map(|it| it.rsplit(['/', ':']).next()).map(str::to_owned).collect()
}

impl TopicFacts {
    pub(super) async fn read(visit: &Visit, target: &TargetName) -> Result<Self, Problem> {
        if target.is_queue {
            return Ok(Self { shows_causes: visit.is_operator(), ..Self::default() });
        }
        let input = json!({ "TopicArn": target.arn(visit)? });
        let reply = Box::pin(visit.client()?.sns("GetTopicAttributes", &input)).await;
        let reply = reply.unwrap_or_default();
        let text = |name: &str| reply["Attributes"][name].as_str().map(str::to_owned);
        Ok(Self {
            kind: text("Kind"),
            address: text("push-endpoint"),
            signing_secret: text("signing-secret"),
            shows_causes: visit.is_operator() || text("push-endpoint").is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_an_arn_names_its_target() {
        for (arn, is_queue) in [
            ("arn:aws:sqs:us-east-1:111122223333:jobs", true),
            ("arn:aws:sns:us-east-1:111122223333:jobs", false),
            ("arn:minio:sqs::jobs:webhook", false),
        ] {
            assert_eq!(TargetName::of_arn(arn), TargetName { name: "jobs".to_owned(), is_queue });
        }
    }
}
