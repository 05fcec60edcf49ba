//! The operations on a tenant's webhooks. As in Ceph, a topic has one endpoint, which is its attribute `push-endpoint`.

use bucket_rules::EventTarget;
use events::{EventError, NatsOptions, NewTarget};
use serde_json::{Value, json};
use tenancy::action::events as action;

use crate::call::{EventCall, refuse_unbuilt, text};
use crate::error::{ApiError, ApiResult, clip};

pub(crate) const OPERATIONS: &[&str] =
    &["CreateTopic", "DeleteTopic", "ListTopics", "GetTopicAttributes"];

pub(crate) async fn run(call: &EventCall<'_>, operation: &str) -> ApiResult<Value> {
    match operation {
        "CreateTopic" => create(call).await,
        "ListTopics" => {
            let tenant = call.may::<action::ListTopics>(EventTarget::Push("*".to_owned())).await?;
            let targets = call.events.targets(Some(tenant)).await.map_err(EventError::from)?;
            let topic = |name| json!({ "TopicArn": call.arn(&EventTarget::Push(name)) });
            Ok(json!({ "Topics": Vec::from_iter(targets.into_iter().map(|it| topic(it.name))) }))
        }
        "DeleteTopic" => {
            let topic = topic::<action::DeleteTopic>(call).await?;
            let tenant = call.may::<action::DeleteTopic>(topic.clone()).await?;
            match call.events.remove_target(tenant, topic.name(), false).await {
                Ok(_) | Err(EventError::NoTarget(_)) => Ok(json!({})),
                Err(error) => Err(error.into()),
            }
        }
        _ => attributes(call).await,
    }
}

async fn topic<A: tenancy::action::Action>(call: &EventCall<'_>) -> ApiResult<EventTarget> {
    match EventTarget::parse(text(&call.input, "TopicArn")?) {
        Some((topic @ EventTarget::Push(_), Some(account))) => match account.parse() {
            Ok(owner) if !call.is_barred::<A>(owner, &topic).await => Ok(topic),
            _ => Err(tenancy::Refusal::AccessDenied.into()),
        },
        _ => Err(ApiError::invalid("TopicArn must be arn:aws:sns:REGION:ACCOUNT:NAME.")),
    }
}

async fn create(call: &EventCall<'_>) -> ApiResult<Value> {
    let (name, attributes) = (text(&call.input, "Name")?, &call.input["Attributes"]);
    let tenant = call.may::<action::CreateTopic>(EventTarget::Push(clip(name))).await?;
    refuse_unbuilt("Tags", &call.input["Tags"])?;
    refuse_unbuilt("DataProtectionPolicy", &call.input["DataProtectionPolicy"])?;
    for (name, value) in attributes.as_object().into_iter().flatten() {
        let is_known = ["push-endpoint", "signing-secret", "bearer-token", "persistent"]
            .contains(&name.as_str());
        if !is_known && (name != "verify-ssl" || value != "true") {
            return Err(ApiError::not_implemented(format!(
                "The attribute {} is not implemented.",
                clip(name)
            )));
        }
    }
    let attribute = |name: &str| attributes[name].as_str().map(str::to_owned);
    let missing = || {
        ApiError::not_implemented(
            "Topics with subscriptions are not implemented. A topic here is one webhook: give its URL as the attribute \
             push-endpoint.",
        )
    };
    let new = NewTarget {
        tenant,
        name: name.to_owned(),
        url: attribute("push-endpoint").ok_or_else(missing)?,
        signing_secret: attribute("signing-secret"),
        token: attribute("bearer-token"),
        nats: NatsOptions::default(),
        is_operators: false,
        replaces: false,
    };
    let topic = EventTarget::Push(name.to_owned());
    match call.events.add_target(new.clone()).await {
        Ok(_) => {}
        Err(EventError::Exists(_)) => {
            // As on AWS, a repetition needs no further right. Other attributes would redirect the events of others.
            if !call.events.is_stored_as(&new).await? {
                call.may::<action::SetTopicAttributes>(topic.clone()).await?;
                call.events.add_target(NewTarget { replaces: true, ..new }).await?;
            }
        }
        Err(error) => return Err(error.into()),
    }
    Ok(json!({ "TopicArn": call.arn(&topic) }))
}

async fn attributes(call: &EventCall<'_>) -> ApiResult<Value> {
    let topic = topic::<action::GetTopicAttributes>(call).await?;
    let tenant = call.may::<action::GetTopicAttributes>(topic.clone()).await?;
    let target = call.events.target(tenant, topic.name()).await?;
    let mut routes = call.events.routes(Some(tenant)).await.map_err(EventError::from)?;
    routes.retain(|route| route.target == topic);
    let lost = routes.iter().filter_map(|route| route.status.state.gap).map(|gap| gap.entries);
    let mut attributes = json!({
        "TopicArn": call.arn(&topic),
        "Owner": tenant.to_string(),
        "Kind": target.kind.as_str(),
        "PendingChanges": routes.iter().map(|route| route.status.pending).sum::<u64>().to_string(),
        "LostChanges": lost.sum::<u64>().to_string(),
    });
    // The address and the errors of an operator's target describe the operator's network.
    if !target.is_operators {
        attributes["push-endpoint"] = target.address.as_str().into();
        attributes["signing-secret"] =
            call.events.signing_secret(&target)?.unwrap_or_default().into();
        if let Some(failure) = routes.iter().find_map(|route| route.status.failure()) {
            attributes["LastError"] = failure.cause.as_str().into();
        }
    }
    Ok(json!({ "Attributes": attributes }))
}
