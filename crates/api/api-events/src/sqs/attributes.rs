//! The attributes of queues: their settings as texts, and their lengths.

use std::ops::RangeInclusive;

use bucket_rules::EventTarget;
use events::{
    BATCH_MAX_BYTES, DeadLetterSources, EventError, EventQueue, Events, QueueSettings,
    RedrivePolicy,
};
use serde_json::{Map, Value, json};
use tenancy::action::events as action;
use tenancy::identity::StoredPolicy;
use types::{AccountId, QueueName};

use super::{DELAY_MAX_S, VISIBILITY_MAX_S, WAIT_MAX_S};
use crate::call::{EventCall, entries, number, texts};
use crate::error::{ApiError, ApiResult, clip};

const RETENTION_MAX_S: u64 = 14 * 24 * 3600;
const RECEIPTS_DEFAULT: u64 = 10;
const SOURCE_QUEUES_MAX: usize = 10;
const REDRIVE_MAX_BYTES: usize = 4096;
/// The names of all attributes in SQS, including those that are not implemented.
const NAMES: &str = "All ApproximateNumberOfMessages ApproximateNumberOfMessagesDelayed \
    ApproximateNumberOfMessagesNotVisible ContentBasedDeduplication CreatedTimestamp DeduplicationScope DelaySeconds \
    FifoQueue FifoThroughputLimit KmsDataKeyReusePeriodSeconds KmsMasterKeyId LastModifiedTimestamp MaximumMessageSize \
    MessageRetentionPeriod Policy QueueArn ReceiveMessageWaitTimeSeconds RedriveAllowPolicy RedrivePolicy \
    SqsManagedSseEnabled VisibilityTimeout";

/// The changes that a request's `Attributes` ask for, each with the attribute's name.
pub(super) struct AttributeChanges(Vec<(String, AttributeChange)>);

enum AttributeChange {
    Visibility(u64),
    Retention(u64),
    Wait(u64),
    MessageMax(u64),
    Delay(u64),
    ManagedSse(bool),
    Policy(Option<StoredPolicy>),
    Redrive(Option<RedrivePolicy>),
    Sources(Option<DeadLetterSources>),
}

fn is_attribute(name: &str) -> bool {
    NAMES.split(' ').any(|known| known == name)
}

fn unknown_name(name: &str) -> ApiError {
    ApiError::new("InvalidAttributeName", format!("Unknown Attribute {}.", clip(name)))
}

fn invalid_value(message: impl Into<String>) -> ApiError {
    ApiError::new("InvalidAttributeValue", message)
}

fn bounded(input: &Value, name: &str, range: RangeInclusive<u64>) -> ApiResult<Option<u64>> {
    let message = format!("{name} must be a number from {} to {}.", range.start(), range.end());
    number(input, name, range).map_err(|_| invalid_value(message))
}

/// Refuses the attributes of a new queue if they ask for a FIFO queue.
pub(super) fn refuse_fifo(attributes: &Value) -> ApiResult<()> {
    match attributes["FifoQueue"].as_str() {
        Some(text) if text.eq_ignore_ascii_case("true") => Err(fifo_is_unbuilt()),
        _ => Ok(()),
    }
}

pub(super) fn fifo_is_unbuilt() -> ApiError {
    ApiError::not_implemented(
        "FIFO queues are not implemented. Remove FifoQueue and the ending .fifo.",
    )
}

impl AttributeChanges {
    pub(super) async fn parse(call: &EventCall<'_>) -> ApiResult<Self> {
        Self::of_tenant(call.events, call.principal.account, &call.input["Attributes"]).await
    }

    pub(super) async fn of_tenant(
        events: &Events,
        tenant: AccountId,
        attributes: &Value,
    ) -> ApiResult<Self> {
        let mut changes = Vec::new();
        for (name, value) in entries(attributes, "Attributes")? {
            let number = |range| bounded(attributes, name, range);
            let change = match (name.as_str(), value.as_str()) {
                ("VisibilityTimeout", _) => {
                    number(0..=VISIBILITY_MAX_S)?.map(AttributeChange::Visibility)
                }
                ("MessageRetentionPeriod", _) => {
                    number(60..=RETENTION_MAX_S)?.map(AttributeChange::Retention)
                }
                ("ReceiveMessageWaitTimeSeconds", _) => {
                    number(0..=WAIT_MAX_S)?.map(AttributeChange::Wait)
                }
                ("MaximumMessageSize", _) => {
                    number(1024..=BATCH_MAX_BYTES)?.map(AttributeChange::MessageMax)
                }
                ("Policy", Some("")) => Some(AttributeChange::Policy(None)),
                ("RedrivePolicy", Some("")) => Some(AttributeChange::Redrive(None)),
                ("RedriveAllowPolicy", Some("")) => Some(AttributeChange::Sources(None)),
                (name, _) if !is_attribute(name) => return Err(unknown_name(name)),
                (_, Some("")) | ("KmsDataKeyReusePeriodSeconds", Some("300")) => None,
                ("DelaySeconds", _) => number(0..=DELAY_MAX_S)?.map(AttributeChange::Delay),
                (_, None) => return Err(invalid_value(format!("{} must be a text.", clip(name)))),
                ("SqsManagedSseEnabled", Some(text)) => managed_sse(events, text).await?,
                ("Policy", Some(text)) => {
                    let policy = events.validate_queue_policy(text).await?;
                    Some(AttributeChange::Policy(Some(policy)))
                }
                ("RedrivePolicy", Some(text)) => {
                    // AWS has this code here, unlike for the other attributes.
                    let redrive =
                        parse_redrive(tenant, text).map_err(|it| ApiError::invalid(it.message))?;
                    Some(AttributeChange::Redrive(Some(redrive)))
                }
                ("RedriveAllowPolicy", Some(text)) => {
                    Some(AttributeChange::Sources(Some(parse_sources(tenant, text)?)))
                }
                ("KmsMasterKeyId" | "KmsDataKeyReusePeriodSeconds", _) => {
                    let message = format!("The attribute {name} is not implemented.");
                    return Err(ApiError::not_implemented(message));
                }
                ("DeduplicationScope" | "FifoThroughputLimit", _) => {
                    let message =
                        format!("You can specify the {name} only when FifoQueue is set to true.");
                    return Err(ApiError::new("InvalidAttributeName", message));
                }
                // The others belong to FIFO queues, or can only be read.
                _ => return Err(unknown_name(name)),
            };
            changes.extend(change.map(|change| (name.clone(), change)));
        }
        Ok(Self(changes))
    }

    pub(super) fn apply(&self, settings: &mut QueueSettings) {
        self.0.iter().for_each(|(_, change)| change.apply(settings));
    }

    /// The name of the first attribute that has another value in `settings`.
    pub(super) fn first_difference(&self, settings: &QueueSettings) -> Option<&str> {
        let differs = |change: &AttributeChange| {
            let mut changed = settings.clone();
            change.apply(&mut changed);
            changed != *settings
        };
        self.0.iter().find(|(_, change)| differs(change)).map(|(name, _)| name.as_str())
    }
}

impl AttributeChange {
    fn apply(&self, settings: &mut QueueSettings) {
        match self {
            Self::Visibility(seconds) => settings.visibility_s = *seconds,
            Self::Retention(seconds) => settings.retention_s = *seconds,
            Self::Wait(seconds) => settings.wait_s = *seconds,
            Self::MessageMax(bytes) => settings.message_max_bytes = Some(*bytes),
            Self::Delay(seconds) => settings.delay_s = *seconds,
            Self::ManagedSse(is_on) => settings.managed_sse = Some(*is_on),
            Self::Policy(Some(new)) if has_policy(settings, new) => {}
            Self::Policy(policy) => settings.policy.clone_from(policy),
            Self::Redrive(redrive) => settings.redrive.clone_from(redrive),
            Self::Sources(sources) => settings.dead_letter_sources.clone_from(sources),
        }
    }
}

/// Whether the queue has this policy, perhaps with other white space.
fn has_policy(settings: &QueueSettings, new: &StoredPolicy) -> bool {
    let Some(old) = &settings.policy else { return false };
    let document = |policy: &StoredPolicy| serde_json::from_str::<Value>(&policy.text).ok();
    old.principal_ids == new.principal_ids
        && document(old).is_some_and(|old| Some(old) == document(new))
}

async fn managed_sse(events: &Events, text: &str) -> ApiResult<Option<AttributeChange>> {
    let is_on: bool = text
        .to_ascii_lowercase()
        .parse()
        .map_err(|_| invalid_value("SqsManagedSseEnabled must be true or false."))?;
    // Before format 4 nothing is encrypted, so turning it off asks for nothing.
    let is_change = is_on || events.is_format_4().await.map_err(EventError::from)?;
    Ok(is_change.then_some(AttributeChange::ManagedSse(is_on)))
}

/// Reads an attribute that is a JSON object of these `fields`.
fn document(attribute: &str, text: &str, fields: [&str; 2]) -> ApiResult<Value> {
    let short = Some(text).filter(|text| text.len() <= REDRIVE_MAX_BYTES);
    let parsed = short.and_then(|text| serde_json::from_str::<Map<String, Value>>(text).ok());
    let known = parsed.filter(|it| it.keys().all(|key| fields.contains(&key.as_str())));
    known.map(Value::Object).ok_or_else(|| {
        invalid_value(format!("{attribute} must be a JSON object of {}.", fields.join(" and ")))
    })
}

/// The name in the ARN of one of the caller's own queues.
pub(super) fn own_queue_name(tenant: AccountId, arn: &str) -> ApiResult<QueueName> {
    let account = tenant.to_string();
    let name = match EventTarget::parse(arn) {
        Some((EventTarget::Queue(name), Some(owner))) if owner == account => {
            QueueName::new(&name).ok()
        }
        _ => None,
    };
    name.ok_or_else(|| {
        invalid_value(format!(
            "A queue for dead letters, or their source, is arn:aws:sqs:REGION:{account}:NAME."
        ))
    })
}

fn parse_redrive(tenant: AccountId, text: &str) -> ApiResult<RedrivePolicy> {
    let policy = document("RedrivePolicy", text, ["deadLetterTargetArn", "maxReceiveCount"])?;
    let target =
        own_queue_name(tenant, policy["deadLetterTargetArn"].as_str().unwrap_or_default())?;
    let receipts_max = bounded(&policy, "maxReceiveCount", 1..=1000)?.unwrap_or(RECEIPTS_DEFAULT);
    Ok(RedrivePolicy { target, receipts_max: receipts_max as u32 })
}

fn parse_sources(tenant: AccountId, text: &str) -> ApiResult<DeadLetterSources> {
    let policy = document("RedriveAllowPolicy", text, ["redrivePermission", "sourceQueueArns"])?;
    let arns = texts(&policy, "sourceQueueArns").map_err(|error| invalid_value(error.message))?;
    match (policy["redrivePermission"].as_str(), arns.len()) {
        (Some("allowAll"), 0) => Ok(DeadLetterSources::All),
        (Some("denyAll"), 0) => Ok(DeadLetterSources::None),
        (Some("byQueue"), 1..=SOURCE_QUEUES_MAX) => {
            let names = arns.into_iter().map(|arn| own_queue_name(tenant, arn));
            names.collect::<ApiResult<_>>().map(DeadLetterSources::Only)
        }
        _ => Err(invalid_value(format!(
            "redrivePermission is allowAll, denyAll, or byQueue with 1 to {SOURCE_QUEUES_MAX} sourceQueueArns."
        ))),
    }
}

pub(super) async fn set(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.own_queue::<action::SetQueueAttributes>(&Default::default()).await?;
    let changes = AttributeChanges::parse(call).await?;
    let edit = |settings: &mut QueueSettings| {
        changes.apply(settings);
        Ok(())
    };
    call.events.change_queue(&queue, &edit).await?;
    Ok(json!({}))
}

pub(super) async fn get(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.queue::<action::GetQueueAttributes>().await?.queue;
    let names = texts(&call.input, "AttributeNames")?;
    if let Some(name) = names.iter().find(|name| !is_attribute(name)) {
        return Err(unknown_name(name));
    }
    let mut all = settings_of(call, &queue).await?;
    if names.iter().any(|name| *name == "All" || name.starts_with("Approximate")) {
        let length = call.events.queue_length(&queue).await.map_err(EventError::from)?;
        all.push(("ApproximateNumberOfMessages", length.visible.to_string()));
        all.push(("ApproximateNumberOfMessagesNotVisible", length.in_flight.to_string()));
        all.push(("ApproximateNumberOfMessagesDelayed", length.delayed.to_string()));
    }
    let mut output = json!({});
    add_named(&mut output, &names, all);
    Ok(output)
}

/// Adds those of `all` that have one of the `names` to the `Attributes` of `output`.
pub(super) fn add_named(output: &mut Value, names: &[&str], all: Vec<(&str, String)>) {
    for (name, value) in all {
        if names.contains(&name) || names.contains(&"All") {
            output["Attributes"][name] = value.into();
        }
    }
}

async fn settings_of(
    call: &EventCall<'_>,
    queue: &EventQueue,
) -> ApiResult<Vec<(&'static str, String)>> {
    let settings = &queue.settings;
    let arn = |name: &QueueName| call.queue_arn(queue.tenant, name.as_str());
    let is_encrypted = settings.managed_sse.unwrap_or(call.is_format_4().await?);
    let mut all = vec![
        ("QueueArn", arn(&queue.name)),
        ("CreatedTimestamp", queue.created_at_ms.seconds().to_string()),
        ("LastModifiedTimestamp", queue.changed_at_ms.seconds().to_string()),
        ("VisibilityTimeout", settings.visibility_s.to_string()),
        ("MessageRetentionPeriod", settings.retention_s.to_string()),
        ("ReceiveMessageWaitTimeSeconds", settings.wait_s.to_string()),
        ("MaximumMessageSize", settings.message_limit_bytes().to_string()),
        ("DelaySeconds", settings.delay_s.to_string()),
        ("SqsManagedSseEnabled", is_encrypted.to_string()),
    ];
    if let Some(policy) = &settings.policy {
        let text = call.events.shown_queue_policy(policy).await.map_err(EventError::from)?;
        all.push(("Policy", text));
    }
    if let Some(RedrivePolicy { target, receipts_max }) = &settings.redrive {
        let policy = json!({ "deadLetterTargetArn": arn(target), "maxReceiveCount": receipts_max });
        all.push(("RedrivePolicy", policy.to_string()));
    }
    if let Some(sources) = &settings.dead_letter_sources {
        let policy = match sources {
            DeadLetterSources::All => json!({ "redrivePermission": "allowAll" }),
            DeadLetterSources::None => json!({ "redrivePermission": "denyAll" }),
            DeadLetterSources::Only(names) => {
                let arns = Vec::from_iter(names.iter().map(arn));
                json!({ "redrivePermission": "byQueue", "sourceQueueArns": arns })
            }
        };
        all.push(("RedriveAllowPolicy", policy.to_string()));
    }
    Ok(all)
}
