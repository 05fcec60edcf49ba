//! The forms of a bucket's events: its rules, and new targets for them.

use control::buckets::deliveries::WebhookTest;
use http::Method;
use serde_json::json;
use types::{ErrorKind, QueueName};
use xml::Element;

use super::event_targets::{TargetChoices, TargetName, TopicFacts};
use super::feeds::{self, NOTIFICATION};
use super::stored::{BucketStore, rule_position};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// S3 begins with this when it refuses the target of a rule.
const BAD_TARGET: &str = "Unable to validate the following destination configurations: ";

/// Creates no target. A webhook gets a test event, as a queue does from S3.
pub(super) async fn add(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let form = &visit.form;
    let mut root = store.read(NOTIFICATION).await?;
    let target = TargetName::chosen(form)?;
    let events = Vec::from_iter(form.all("events").map(|event| Element::leaf("Event", event)));
    if events.is_empty() {
        return Err(Problem::invalid("Choose at least one.").at("events"));
    }
    let element = if target.is_queue { "Queue" } else { "Topic" };
    let arn = Element::leaf(element, &target.arn(visit)?);
    let given = ["prefix", "suffix"].into_iter().filter(|field| !form.text(field).is_empty());
    let filters = given.filter_map(|field| {
        Element::filled("FilterRule", [("Name", field), ("Value", form.text(field))])
    });
    let filter = Element::branch("Filter", [Element::branch("S3Key", filters)]);
    let children = [arn, filter].into_iter().chain(events);
    root.children.push(Element::branch(&format!("{element}Configuration"), children));
    save(&store, &root).await.map_err(|problem| {
        match problem.message.strip_prefix(BAD_TARGET) {
            Some(cause) => Problem::invalid(cause).at("target"),
            None => problem,
        }
    })?;
    if target.is_queue {
        return Ok(Reply::Back);
    }
    let Some(cause) = failed_test(visit, &target, store.bucket).await? else {
        return Ok(Reply::Back);
    };
    let shows_causes = TopicFacts::read(visit, &target).await?.shows_causes;
    let data = json!({
        "bucket": store.bucket,
        "name": target.name,
        "is_new": false,
        "test_error": feeds::cause(&cause, shows_causes),
    });
    Reply::page("buckets/webhook.html", data)
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let mut root = store.read(NOTIFICATION).await?;
    root.children.remove(rule_position(&root, visit.form.text("seen"))?);
    save(&store, &root).await?;
    Ok(Reply::Back)
}

pub(super) async fn create_queue(visit: &Visit) -> Outcome {
    let store = bucket_with_events(visit).await?;
    let name = visit.form.required("name")?;
    let malformed = |_| Problem::invalid("Use 1 to 80 letters, digits, - and _.").at("name");
    QueueName::new(name).map_err(malformed)?;
    let input = json!({ "QueueName": name });
    Box::pin(store.client.sqs("CreateQueue", &input)).await.map_err(|it| it.at("name"))?;
    Ok(Reply::Back)
}

/// Answers with a page, because a redirect could not carry the secret. The webhook stays after a failed test: a receiver
/// that verifies signatures cannot pass before it has that secret.
pub(super) async fn create_webhook(visit: &Visit) -> Outcome {
    let store = bucket_with_events(visit).await?;
    let target = TargetName { name: visit.form.required("name")?.to_owned(), is_queue: false };
    let mut attributes = json!({ "push-endpoint": visit.form.required("url")? });
    if let Some(token) = visit.form.optional("token") {
        attributes["bearer-token"] = token.into();
    }
    // CreateTopic would give an existing webhook the new address.
    let listed = TargetChoices::list(&store.client).await.topics.unwrap_or_default();
    if listed.contains(&target.name) || TopicFacts::read(visit, &target).await?.kind.is_some() {
        let message = "A target of this name exists.";
        return Err(Problem::of_kind(ErrorKind::Conflict, message).at("name"));
    }
    let input = json!({ "Name": target.name, "Attributes": attributes });
    Box::pin(store.client.sns("CreateTopic", &input)).await.map_err(blame_webhook)?;
    let data = json!({
        "bucket": store.bucket,
        "name": target.name,
        "is_new": true,
        "signing_secret": TopicFacts::read(visit, &target).await?.signing_secret,
        "test_error": failed_test(visit, &target, store.bucket).await?,
    });
    Reply::page("buckets/webhook.html", data)
}

fn blame_webhook(problem: Problem) -> Problem {
    let message = problem.message.to_lowercase();
    let fields = [("a name has", "name"), ("the token", "token")];
    let field = fields.into_iter().find(|(words, _)| message.contains(words));
    problem.at(field.map_or("url", |(_, field)| field))
}

/// Refuses a visitor who could not add a rule afterwards, because that begins with this read.
async fn bucket_with_events(visit: &Visit) -> Result<BucketStore<'_>, Problem> {
    let store = BucketStore::of(visit)?;
    store.read(NOTIFICATION).await?;
    Ok(store)
}

/// The whole cause, if a webhook fails the test. Call it only after a face has let the visitor create the webhook, or
/// send the bucket's events to it.
async fn failed_test(
    visit: &Visit,
    target: &TargetName,
    bucket: &str,
) -> Result<Option<String>, Problem> {
    let tenant = visit.login()?.key.account;
    Ok(match Box::pin(visit.config.control.test_webhook(tenant, &target.name, bucket)).await {
        Ok(WebhookTest::Passed | WebhookTest::NoWebhook) => None,
        Ok(WebhookTest::Failed(cause)) => Some(cause),
        Err(_) => Some("the server could not read the webhook's settings".to_owned()),
    })
}

/// This setting has no DELETE: an empty document removes it.
async fn save(store: &BucketStore<'_>, root: &Element) -> Result<(), Problem> {
    let call = store.call(Method::PUT, NOTIFICATION.0).body(root.to_string()).checksummed();
    Box::pin(call.send()).await.map(drop)
}
