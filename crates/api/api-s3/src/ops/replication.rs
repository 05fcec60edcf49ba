//! PutBucketReplication, GetBucketReplication and DeleteBucketReplication. A destination `arn:aws:s3:::NAME` is the target
//! of that name which an operator has given the bucket.

use bucket_rules::{ReplicationRule, ReplicationRules};
use http::StatusCode;
use objects::Failure;
use replication::ReplicationError;
use tenancy::action::{GetReplicationConfiguration, PutReplicationConfiguration};
use xml::{Element, Writer};

use super::strict_document;
use crate::address::clip;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::reply::Reply;
use crate::xml_shape::ElementContent::{self, Either, Fields, Text, Word};
use crate::xml_shape::ElementShape;

const DOCUMENT_MAX_BYTES: usize = 64 << 10;
const ARN: &str = "arn:aws:s3:::";
const UNBUILT: [&str; 6] = [
    "Account",
    "AccessControlTranslation",
    "EncryptionConfiguration",
    "ReplicationTime",
    "EventThreshold",
    "Not",
];

const STATUS: ElementShape = ElementShape::required("Status", Word(&["Enabled", "Disabled"]));
const SWITCH: ElementContent = Fields(&[STATUS]);
const ENABLED: ElementContent = Fields(&[ElementShape::required("Status", Word(&["Enabled"]))]);
const PREFIX: ElementShape = ElementShape::optional("Prefix", Text(1024));
const TAG: ElementShape = ElementShape::optional(
    "Tag",
    Fields(&[ElementShape::required("Key", Text(128)), ElementShape::required("Value", Text(256))]),
);
const DESTINATION: ElementContent = Fields(&[
    ElementShape::required("Bucket", Text(255)),
    ElementShape::optional("StorageClass", Text(64)),
    ElementShape::optional("Metrics", SWITCH),
]);
const CRITERIA: ElementContent = Fields(&[
    ElementShape::optional("SseKmsEncryptedObjects", ENABLED),
    ElementShape::optional("ReplicaModifications", SWITCH),
]);
const RULE: ElementContent = Fields(&[
    ElementShape::optional("ID", Text(255)),
    ElementShape::optional("Priority", Text(11)),
    STATUS,
    PREFIX,
    ElementShape::optional(
        "Filter",
        Either(&[PREFIX, TAG, ElementShape::optional("And", Fields(&[PREFIX, TAG.up_to(10)]))]),
    ),
    ElementShape::required("Destination", DESTINATION),
    ElementShape::optional("DeleteMarkerReplication", SWITCH),
    ElementShape::optional("DeleteReplication", SWITCH),
    ElementShape::optional("ExistingObjectReplication", SWITCH),
    ElementShape::optional("SourceSelectionCriteria", CRITERIA),
]);
const SHAPE: ElementShape = ElementShape::required(
    "ReplicationConfiguration",
    Fields(&[
        ElementShape::optional("Role", Text(2048)),
        ElementShape::required("Rule", RULE).up_to(usize::MAX),
    ]),
);

pub(super) async fn get_rules(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<GetReplicationConfiguration>().await?;
    let Some(found) = call.engine().replication_rules(proof).await.map_err(mapping::failure)?
    else {
        return Err(ApiError::new(Code::ReplicationConfigurationNotFound)
            .detail("BucketName", call.bucket()?.as_str()));
    };
    let mut xml = Writer::new();
    xml.open_root(SHAPE.name);
    xml.text("Role", &found.role);
    found.rules.iter().for_each(|rule| write_rule(&mut xml, rule));
    xml.close(SHAPE.name);
    Ok(Reply::xml(xml.finish()))
}

pub(super) async fn put_rules(mut call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<PutReplicationConfiguration>().await?;
    let document = strict_document::read(&mut call, SHAPE.name, DOCUMENT_MAX_BYTES).await?;
    if let Some(element) = UNBUILT.iter().find(|name| descendant(&document, name).is_some()) {
        return Err(ApiError::unbuilt(element));
    }
    SHAPE.check(&document).map_err(|_| Code::MalformedXml)?;
    let rules =
        document.children.iter().filter(|it| it.name == "Rule").map(|rule| read_rule(&call, rule));
    let rules = ReplicationRules {
        role: text(&document, "Role").unwrap_or_default(),
        rules: rules.collect::<ApiResult<_>>()?,
    };
    rules.validate().map_err(mapping::rule_fault)?;
    call.feeds()?.replication.set_rules(&proof, &rules).await.map_err(refusal)?;
    Ok(Reply::empty(StatusCode::OK))
}

pub(super) async fn delete_rules(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<PutReplicationConfiguration>().await?;
    let clear = |rules: &mut ReplicationRules| {
        *rules = ReplicationRules::default();
        Ok::<_, Failure>(())
    };
    Box::pin(call.engine().change_replication_rules(&proof, clear))
        .await
        .map_err(mapping::failure)?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

fn refusal(error: ReplicationError) -> ApiError {
    match error {
        ReplicationError::NoTarget(_, name) => {
            let message = format!(
                "The bucket has no target {}. An operator adds one, with its address and key: `undercroft replicate add`.",
                clip(&name)
            );
            ApiError::with(Code::InvalidRequest, message)
        }
        ReplicationError::OverLimit { .. } => {
            let message = format!(
                "The rules are unchanged: {error}. Only an operator can lift it, with `undercroft replicate add --replace`."
            );
            ApiError::with(Code::AccessDenied, message)
        }
        ReplicationError::Engine(failure) => mapping::failure(failure),
        other => mapping::of_kind(other.kind()),
    }
}

/// The first element of this name, at any depth.
fn descendant<'e>(parent: &'e Element, name: &str) -> Option<&'e Element> {
    let own = parent.children.iter().find(|child| child.name == name);
    own.or_else(|| parent.children.iter().find_map(|child| descendant(child, name)))
}

fn text(parent: &Element, name: &str) -> Option<String> {
    descendant(parent, name).map(|element| element.text.clone())
}

fn read_rule(call: &Call, element: &Element) -> ApiResult<ReplicationRule> {
    let is_on = |switch: &Element| text(switch, "Status").is_some_and(|status| status == "Enabled");
    let switch = |name| descendant(element, name).map(is_on);
    let filter = descendant(element, "Filter");
    let tags = filter.map(|filter| descendant(filter, "And").unwrap_or(filter));
    let tags = tags
        .iter()
        .flat_map(|it| &it.children)
        .filter_map(|tag| text(tag, "Key").zip(text(tag, "Value")));
    if filter.is_some() && element.children.iter().any(|child| child.name == "Prefix") {
        return Err(Code::MalformedXml.into());
    }
    let arn = text(element, "Bucket").unwrap_or_default();
    let malformed =
        || ApiError::argument("Bucket", clip(&arn), "The destination must be arn:aws:s3:::NAME.");
    let random = || format!("{:016x}", call.shared.config.runtime.entropy.nonzero_u64());
    Ok(ReplicationRule {
        id: text(element, "ID").filter(|id| !id.is_empty()).unwrap_or_else(random),
        is_enabled: is_on(element),
        priority: text(element, "Priority")
            .map(|it| it.trim().parse())
            .transpose()
            .map_err(|_| Code::MalformedXml)?,
        is_legacy: filter.is_none() && switch("DeleteMarkerReplication").is_none(),
        prefix: text(element, "Prefix").unwrap_or_default(),
        tags: tags.collect(),
        destination: arn.trim().strip_prefix(ARN).ok_or_else(malformed)?.to_owned(),
        storage_class: text(element, "StorageClass").filter(|class| !class.is_empty()),
        markers: switch("DeleteMarkerReplication"),
        deletes: switch("DeleteReplication"),
        existing: switch("ExistingObjectReplication"),
        replica_changes: switch("ReplicaModifications"),
        metrics: switch("Metrics"),
        named_keys: switch("SseKmsEncryptedObjects"),
        ..ReplicationRule::default()
    })
}

fn status_text(is_on: bool) -> &'static str {
    if is_on { "Enabled" } else { "Disabled" }
}

fn write_switch(xml: &mut Writer, name: &str, switch: Option<bool>) {
    if let Some(is_on) = switch {
        xml.open(name);
        xml.text("Status", status_text(is_on));
        xml.close(name);
    }
}

fn write_rule(xml: &mut Writer, rule: &ReplicationRule) {
    xml.open("Rule");
    xml.text("ID", &rule.id);
    xml.optional("Priority", rule.priority.map(|priority| priority.to_string()).as_deref());
    xml.text("Status", status_text(rule.is_enabled));
    let has_prefix = !rule.prefix.is_empty() || rule.tags.is_empty();
    let depth = if rule.is_legacy { 0 } else { (usize::from(has_prefix) + rule.tags.len()).min(2) };
    let around = &["Filter", "And"][..depth];
    around.iter().for_each(|name| xml.open(name));
    xml.optional("Prefix", has_prefix.then_some(&rule.prefix).map(String::as_str));
    for (key, value) in &rule.tags {
        xml.open("Tag");
        xml.text("Key", key);
        xml.text("Value", value);
        xml.close("Tag");
    }
    around.iter().rev().for_each(|name| xml.close(name));
    xml.open("Destination");
    xml.text("Bucket", &format!("{ARN}{}", rule.destination));
    xml.optional("StorageClass", rule.storage_class.as_deref());
    write_switch(xml, "Metrics", rule.metrics);
    xml.close("Destination");
    write_switch(xml, "DeleteMarkerReplication", rule.markers);
    write_switch(xml, "DeleteReplication", rule.deletes);
    write_switch(xml, "ExistingObjectReplication", rule.existing);
    if rule.named_keys.or(rule.replica_changes).is_some() {
        xml.open("SourceSelectionCriteria");
        write_switch(xml, "SseKmsEncryptedObjects", rule.named_keys);
        write_switch(xml, "ReplicaModifications", rule.replica_changes);
        xml.close("SourceSelectionCriteria");
    }
    xml.close("Rule");
}
