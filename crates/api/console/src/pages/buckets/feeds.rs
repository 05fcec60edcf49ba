//! The rules that send a bucket's changes elsewhere: as events, and as replicas.

use http::Method;
use serde_json::{Value, json};
use xml::Element;

use super::stored::{BucketStore, SettingKind, fingerprint, rule_position};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const NOTIFICATION: SettingKind = SettingKind("notification", "NotificationConfiguration");
const REPLICATION: SettingKind = SettingKind("replication", "ReplicationConfiguration");

pub(super) async fn view(store: &BucketStore<'_>) -> Result<Value, Problem> {
    let events = store.read(NOTIFICATION).await.unless_denied()?;
    let replication = store.read(REPLICATION).await.unless_denied()?;
    Ok(json!({
        "events": events.map(|root| Vec::from_iter(root.children.iter().map(event_rule))),
        "replication": replication.map(|root| Vec::from_iter(root.all("Rule").map(replication_rule))),
    }))
}

fn event_rule(rule: &Element) -> Value {
    let filter = |name: &str| {
        let mut filters = rule.find("Filter/S3Key")?.children.iter();
        Some(filters.find(|it| it.at("Name").eq_ignore_ascii_case(name))?.at("Value"))
    };
    json!({
        "seen": fingerprint(rule),
        "arn": rule.find("Queue").or(rule.find("Topic")).map(|arn| &arn.text),
        "events": Vec::from_iter(rule.all("Event").map(|event| &event.text)),
        "prefix": filter("prefix"),
        "suffix": filter("suffix"),
    })
}

fn replication_rule(rule: &Element) -> Value {
    let is_on = |path: &str| rule.at(path) == "Enabled";
    let prefix = ["Prefix", "Filter/Prefix", "Filter/And/Prefix"].map(|path| rule.at(path));
    json!({
        "target": rule.at("Destination/Bucket").rsplit(':').next(),
        "is_enabled": is_on("Status"),
        "prefix": prefix.concat(),
        "has_tags": rule.find("Filter/Tag").or(rule.find("Filter/And/Tag")).is_some(),
        "deletes": is_on("DeleteReplication/Status"),
    })
}

/// A queue that does not exist is created.
pub(super) async fn add_event_rule(visit: &Visit) -> Outcome {
    let (store, form) = (BucketStore::of(visit)?, &visit.form);
    let (name, is_queue) = (form.required("name")?, form.text("kind") == "queue");
    let events = Vec::from_iter(form.all("events").map(|event| Element::leaf("Event", event)));
    if events.is_empty() {
        return Err(Problem::invalid("Choose at least one.").at("events"));
    }
    let mut root = store.read(NOTIFICATION).await?;
    let queue = json!({ "QueueName": name });
    if is_queue && Box::pin(store.client.sqs("GetQueueUrl", &queue)).await.is_err() {
        Box::pin(store.client.sqs("CreateQueue", &queue)).await.map_err(|it| it.at("name"))?;
    }
    let (element, service) = if is_queue { ("Queue", "sqs") } else { ("Topic", "sns") };
    let (region, account) = (visit.config.control.gate.region(), &visit.login()?.who.account);
    let arn = Element::leaf(element, &format!("arn:aws:{service}:{region}:{account}:{name}"));
    let given = ["prefix", "suffix"].into_iter().filter(|field| !form.text(field).is_empty());
    let filters = given.filter_map(|field| {
        Element::filled("FilterRule", [("Name", field), ("Value", form.text(field))])
    });
    let filter = Element::branch("Filter", [Element::branch("S3Key", filters)]);
    let children = [arn, filter].into_iter().chain(events);
    root.children.push(Element::branch(&format!("{element}Configuration"), children));
    save(&store, &root).await
}

pub(super) async fn delete_event_rule(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let mut root = store.read(NOTIFICATION).await?;
    root.children.remove(rule_position(&root, visit.form.text("seen"))?);
    save(&store, &root).await
}

/// This setting has no DELETE: an empty document removes it.
async fn save(store: &BucketStore<'_>, root: &Element) -> Outcome {
    let call = store.call(Method::PUT, NOTIFICATION.0).body(root.to_string()).checksummed();
    Box::pin(call.send()).await?;
    Ok(Reply::Back)
}
