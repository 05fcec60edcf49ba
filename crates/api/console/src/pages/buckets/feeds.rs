//! The rules that send a bucket's changes elsewhere, as events and as replicas, and the state of their deliveries.
//!
//! The state goes only to a visitor of the bucket's own tenant whom S3 has given the rules. The addresses of the
//! operator's targets, and the whole causes of their failures, go only to operators.

use std::collections::{BTreeMap, BTreeSet};

use control::buckets::deliveries::{DeliveryKind, EventDelivery, cause_for_tenant};
use control::buckets::event_targets::FeedBacklog;
use control::buckets::links::LinkInfo;
use serde_json::{Value, json};
use xml::Element;

use super::event_targets::{TargetChoices, TargetName, TopicFacts};
use super::stored::{BucketStore, SettingKind, fingerprint};
use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

pub(super) const NOTIFICATION: SettingKind =
    SettingKind("notification", "NotificationConfiguration");
const REPLICATION: SettingKind = SettingKind("replication", "ReplicationConfiguration");

pub(super) async fn view(visit: &Visit, store: &BucketStore<'_>) -> Result<Value, Problem> {
    let mut view = json!({ "events": null, "targets": null, "replication": null });
    if let Some(root) = store.read(NOTIFICATION).await.unless_denied()? {
        view["events"] = event_rules(visit, store, &root).await?.into();
        view["targets"] = json!(TargetChoices::list(&store.client).await);
    }
    if let Some(root) = store.read(REPLICATION).await.unless_denied()? {
        view["replication"] = replication_rules(visit, store.bucket, &root).await?.into();
    }
    Ok(view)
}

/// Those of `buckets` whose deliveries of this kind fail, if the visitor may read their rules.
pub(super) async fn failing(
    visit: &Visit,
    buckets: &[&str],
    kind: DeliveryKind,
) -> Result<BTreeSet<String>, Problem> {
    let setting = match kind {
        DeliveryKind::Events => NOTIFICATION,
        DeliveryKind::Replication => REPLICATION,
    };
    let tenant = visit.login()?.key.account;
    // The list of buckets must open without this.
    let failing = Box::pin(visit.config.control.failing_buckets(tenant, buckets, kind)).await;
    let mut shown = BTreeSet::new();
    for bucket in failing.unwrap_or_default() {
        let store = BucketStore { client: visit.client()?, bucket: &bucket };
        if store.read(setting).await.is_ok() {
            shown.insert(bucket);
        }
    }
    Ok(shown)
}

async fn event_rules(
    visit: &Visit,
    store: &BucketStore<'_>,
    root: &Element,
) -> Result<Vec<Value>, Problem> {
    if root.children.is_empty() {
        return Ok(Vec::new());
    }
    let tenant = visit.login()?.key.account;
    // A rule without a delivery shows its state as unknown.
    let deliveries = Box::pin(visit.config.control.event_deliveries(tenant, store.bucket)).await;
    let mut states = BTreeMap::new();
    for EventDelivery { target, backlog } in deliveries.unwrap_or_default() {
        let arn = target.arn(visit.config.control.gate.region(), tenant);
        let target = TargetName::of_arn(&arn);
        let topic = TopicFacts::read(visit, &target).await?;
        let mut state = backlog_view(&backlog, topic.shows_causes);
        state["kind"] = topic.kind.into();
        state["address"] = topic.address.into();
        states.insert(target, state);
    }
    Ok(root.children.iter().map(|rule| event_rule(rule, &states)).collect())
}

fn event_rule(rule: &Element, states: &BTreeMap<TargetName, Value>) -> Value {
    let filter = |name: &str| {
        let mut filters = rule.find("Filter/S3Key")?.children.iter();
        Some(filters.find(|it| it.at("Name").eq_ignore_ascii_case(name))?.at("Value"))
    };
    let target = TargetName::of_rule(rule);
    json!({
        "seen": fingerprint(rule),
        "delivery": states.get(&target),
        "target": target,
        "events": Vec::from_iter(rule.all("Event").map(|event| &event.text)),
        "prefix": filter("prefix"),
        "suffix": filter("suffix"),
    })
}

async fn replication_rules(
    visit: &Visit,
    bucket: &str,
    root: &Element,
) -> Result<Vec<Value>, Problem> {
    if root.find("Rule").is_none() {
        return Ok(Vec::new());
    }
    let tenant = visit.login()?.key.account;
    let links = Box::pin(visit.config.control.bucket_links(tenant, bucket)).await;
    let links = links.unwrap_or_default();
    let view = |rule: &Element| {
        let target = rule.at("Destination/Bucket").rsplit(':').next().unwrap_or_default();
        let link = links.iter().find(|link| link.name == target);
        let is_on = |path: &str| rule.at(path) == "Enabled";
        let is_backup = link.is_some_and(|it| it.limits.keeps_deleted == Some(true));
        let prefix = ["Prefix", "Filter/Prefix", "Filter/And/Prefix"].map(|path| rule.at(path));
        json!({
            "target": target,
            "is_enabled": is_on("Status"),
            "prefix": prefix.concat(),
            "has_tags": rule.find("Filter/Tag").or(rule.find("Filter/And/Tag")).is_some(),
            "deletes": is_on("DeleteReplication/Status") && !is_backup,
            "delivery": link.filter(|_| is_on("Status")).map(|link| link_view(visit, link)),
        })
    };
    Ok(root.all("Rule").map(view).collect())
}

fn link_view(visit: &Visit, link: &LinkInfo) -> Value {
    let mut view = backlog_view(&link.backlog, visit.is_operator());
    view["state"] = link.state.as_str().into();
    view["kind"] = link.kind.as_str().into();
    view["refused"] = link.failed.into();
    view["address"] = visit.is_operator().then_some(link.url.as_str()).into();
    let refusal = link.parked_changes.iter().find(|change| change.is_refused);
    view["refusal"] = refusal.map(|change| cause(&change.cause, visit.is_operator())).into();
    view
}

fn backlog_view(backlog: &FeedBacklog, shows_causes: bool) -> Value {
    json!({
        "pending": backlog.pending,
        "lag_s": backlog.lag_s,
        "dropped": backlog.dropped,
        "dropped_at_ms": backlog.dropped_at_ms,
        "failing_since_ms": backlog.failing_since_ms,
        "error": backlog.error.as_deref().map(|error| cause(error, shows_causes)),
    })
}

pub(super) fn cause(whole: &str, is_shown: bool) -> String {
    if is_shown { whole.to_owned() } else { cause_for_tenant(whole) }
}
