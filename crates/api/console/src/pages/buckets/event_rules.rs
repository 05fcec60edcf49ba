//! The forms of a bucket's events: its rules, and new targets for them.

use control::buckets::deliveries::WebhookTest;
use http::{Method, StatusCode};
use serde_json::json;
use types::{ErrorKind, QueueName};
use xml::Element;

use super::event_targets::{TargetName, TopicFacts};
use super::feeds::{self, NOTIFICATION};
use super::stored::{BucketStore, rule_position};
use crate::faces::FaceCall;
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
    Box::pin(saving(&store, &root).send()).await.map_err(|problem| {
        if let Some(other) = missing_target(&problem, &root).filter(|it| *it != target) {
            let missing = other.in_words();
            return Problem::invalid(format!(
                "An existing rule names {missing}, which does not exist. Delete that rule first."
            ));
        }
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

/// S3 refuses to save a rule whose target is gone, so two such rules can only be deleted together.
pub(super) async fn delete(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let mut root = store.read(NOTIFICATION).await?;
    root.children.remove(rule_position(&root, visit.form.text("seen"))?);
    loop {
        // The other rules stay as they are, so their queues need neither a test nor a policy that admits them.
        let call = saving(&store, &root).header("x-amz-skip-destination-validation", "true");
        let Err(problem) = Box::pin(call.send()).await else { return Ok(Reply::Back) };
        let Some(target) = missing_target(&problem, &root) else { return Err(problem) };
        if !visit.form.is_checked("with_missing") {
            let message = format!(
                "Nothing was deleted: another rule names {}, which does not exist. Such a rule cannot be saved again.",
                target.in_words()
            );
            return Err(Problem::new(StatusCode::CONFLICT, "MissingTarget", message));
        }
        root.children.retain(|rule| TargetName::of_rule(rule) != target);
    }
}

/// The target of one of the rules in `root`, if S3 has refused them because it does not exist.
fn missing_target(problem: &Problem, root: &Element) -> Option<TargetName> {
    let cause = problem.message.strip_prefix(BAD_TARGET)?;
    let missing = cause.strip_suffix(" does not exist.")?;
    root.children.iter().map(TargetName::of_rule).find(|target| target.in_words() == missing)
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

/// Answers with a page, because a redirect could not carry the secret. It sends no test event: the right to create a
/// webhook does not make the server post to it.
pub(super) async fn create_webhook(visit: &Visit) -> Outcome {
    let store = bucket_with_events(visit).await?;
    let target = TargetName { name: visit.form.required("name")?.to_owned(), is_queue: false };
    let mut attributes = json!({ "push-endpoint": visit.form.required("url")? });
    if let Some(token) = visit.form.optional("token") {
        attributes["bearer-token"] = token.into();
    }
    // CreateTopic would give an existing webhook the new address.
    if target.topic_exists(visit).await? {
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

/// The whole cause, if a webhook fails the test. Call it only after S3 has let the visitor send the bucket's events to it.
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
fn saving<'a>(store: &'a BucketStore<'_>, root: &Element) -> FaceCall<'a> {
    store.call(Method::PUT, NOTIFICATION.0).body(root.to_string()).checksummed()
}
