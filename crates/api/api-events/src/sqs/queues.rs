//! Creates, finds, lists, shares, purges and deletes queues.

use bucket_rules::EventTarget;
use events::{EventError, EventQueue, QueuePermission, QueueSettings};
use serde_json::{Value, json};
use tenancy::QueueAddress;
use tenancy::action::events as action;
use types::QueueName;

use super::attributes::{AttributeChanges, fifo_is_unbuilt, refuse_fifo};
use super::tags;
use crate::call::{EventCall, is_label, number, text, texts};
use crate::error::{ApiError, ApiResult, clip};

const PAGE_MAX: u64 = 1000;
const SHARED_ACTIONS: [&str; 8] = [
    "*",
    "SendMessage",
    "ReceiveMessage",
    "DeleteMessage",
    "ChangeMessageVisibility",
    "GetQueueAttributes",
    "GetQueueUrl",
    "PurgeQueue",
];
const PERMISSION_ACTIONS_MAX: usize = 7;
const PERMISSION_ACCOUNTS_MAX: usize = 50;

fn url(call: &EventCall<'_>, queue: &EventQueue) -> String {
    format!("{}/{}/{}", call.origin, queue.tenant, queue.name)
}

pub(super) async fn create(call: &EventCall<'_>) -> ApiResult<Value> {
    let name = QueueName::new(text(&call.input, "QueueName")?)
        .map_err(|_| ApiError::invalid("A name has 1 to 80 letters, digits, -, _ and ."))?;
    let address = QueueAddress { owner: call.principal.account, name };
    // The JSON protocol spells this member in lower case, unlike that of TagQueue.
    let tags = tags::parse(call.input.get("tags").unwrap_or(&call.input["Tags"]))?;
    let keys = tags::request_keys(&tags);
    call.may_queue::<action::CreateQueue>(&address, &keys).await?;
    if !tags.is_empty() {
        call.may_queue::<action::TagQueue>(&address, &keys).await?;
    }
    if address.name.as_str().ends_with(".fifo") {
        return Err(fifo_is_unbuilt());
    }
    refuse_fifo(&call.input["Attributes"])?;
    let changes = AttributeChanges::parse(call).await?;
    let edit = |settings: &mut QueueSettings| {
        changes.apply(settings);
        if !tags.is_empty() {
            settings.tags.clone_from(&tags);
        }
        Ok(())
    };
    match call.events.create_queue(&address, &edit).await {
        Ok(queue) => Ok(json!({ "QueueUrl": url(call, &queue) })),
        Err(EventError::Exists(name)) => {
            let existing = call.events.queue(address.owner, &name).await.ok();
            let attribute = existing.and_then(|it| changes.first_difference(&it.settings));
            let difference = match attribute {
                Some(name) => format!("a different value for attribute {name}"),
                None => "different tags or settings".to_owned(),
            };
            let message = format!("A queue already exists with the same name and {difference}");
            Err(ApiError::new("QueueAlreadyExists", message))
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn get_url(call: &EventCall<'_>) -> ApiResult<Value> {
    let owner = call.input["QueueOwnerAWSAccountId"].as_str().filter(|owner| !owner.is_empty());
    let address = call.address(owner, text(&call.input, "QueueName")?)?;
    let found = call.open::<action::GetQueueUrl>(&address, &Default::default()).await?;
    Ok(json!({ "QueueUrl": url(call, &found.queue) }))
}

pub(super) async fn delete(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.own_queue::<action::DeleteQueue>(&Default::default()).await?;
    call.events.delete_queue(&queue).await?;
    Ok(json!({}))
}

pub(super) async fn purge(call: &EventCall<'_>) -> ApiResult<Value> {
    front::note_write();
    let queue = call.queue::<action::PurgeQueue>().await?.queue;
    call.events.purge_queue(&queue).await?;
    Ok(json!({}))
}

pub(super) async fn list(call: &EventCall<'_>) -> ApiResult<Value> {
    call.may::<action::ListQueues>(EventTarget::Queue("*".to_owned())).await?;
    let prefix = call.input["QueueNamePrefix"].as_str().unwrap_or_default();
    let page = page_of(call, |queue| queue.name.as_str().starts_with(prefix)).await?;
    let mut output = page.output;
    if !page.urls.is_empty() {
        output["QueueUrls"] = page.urls.into();
    }
    Ok(output)
}

pub(super) async fn list_sources(call: &EventCall<'_>) -> ApiResult<Value> {
    let target = call.own_queue::<action::ListDeadLetterSourceQueues>(&Default::default()).await?;
    let page = page_of(call, |queue| queue.sends_dead_letters_to(&target.name)).await?;
    let mut output = page.output;
    output["queueUrls"] = page.urls.into();
    Ok(output)
}

struct QueuePage {
    urls: Vec<String>,
    /// It has the token of the next page.
    output: Value,
}

/// The page of the caller's queues that the input asks for.
async fn page_of(
    call: &EventCall<'_>,
    is_wanted: impl Fn(&EventQueue) -> bool,
) -> ApiResult<QueuePage> {
    let after = call.input["NextToken"].as_str().unwrap_or_default();
    let max = number(&call.input, "MaxResults", 1..=PAGE_MAX)?.unwrap_or(PAGE_MAX) as usize;
    let tenant = call.principal.account;
    let mut queues = call.events.queues(Some(tenant)).await.map_err(EventError::from)?;
    queues.retain(|queue| is_wanted(queue) && queue.name.as_str() > after);
    let mut output = json!({});
    if queues.len() > max {
        output["NextToken"] = queues[max - 1].name.as_str().into();
    }
    let urls = queues.iter().take(max).map(|queue| url(call, queue)).collect();
    Ok(QueuePage { urls, output })
}

pub(super) async fn add_permission(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.own_queue::<action::AddPermission>(&Default::default()).await?;
    let label = text(&call.input, "Label")?;
    if !is_label(label) {
        return Err(ApiError::invalid("A Label has 1 to 80 letters, digits, - and _."));
    }
    let accounts = texts(&call.input, "AWSAccountIds")?;
    let actions = texts(&call.input, "Actions")?;
    if accounts.is_empty() || actions.is_empty() {
        let message = "The request must contain the parameters AWSAccountIds and Actions.";
        return Err(ApiError::new("MissingParameter", message));
    }
    if accounts.len() > PERMISSION_ACCOUNTS_MAX || actions.len() > PERMISSION_ACTIONS_MAX {
        let message = format!(
            "A permission has at most {PERMISSION_ACCOUNTS_MAX} accounts and {PERMISSION_ACTIONS_MAX} actions."
        );
        return Err(ApiError::new("OverLimit", message));
    }
    if let Some(action) = actions.iter().find(|action| !SHARED_ACTIONS.contains(action)) {
        let shared = SHARED_ACTIONS.join(", ");
        return Err(ApiError::invalid(format!("{} is none of {shared}.", clip(action))));
    }
    let account = |text: &&str| {
        text.parse().map_err(|_| ApiError::invalid(format!("{} is no account id.", clip(text))))
    };
    let permission = QueuePermission {
        label: label.to_owned(),
        accounts: accounts.iter().map(account).collect::<ApiResult<_>>()?,
        actions: actions.into_iter().map(str::to_owned).collect(),
    };
    call.events.add_permission(&queue, &permission).await?;
    Ok(json!({}))
}

pub(super) async fn remove_permission(call: &EventCall<'_>) -> ApiResult<Value> {
    let queue = call.own_queue::<action::RemovePermission>(&Default::default()).await?;
    call.events.remove_permission(&queue, text(&call.input, "Label")?).await?;
    Ok(json!({}))
}
