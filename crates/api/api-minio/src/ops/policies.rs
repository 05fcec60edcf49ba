//! `mc admin policy`.

use std::collections::BTreeMap;

use http::StatusCode;
use iam::{EntityKind, UsageKind};
use minio_forms::identities::policy_names;
use minio_forms::policy::{BUILT_IN, built_in};
use serde::Deserialize;
use serde_json::{Value, json};
use tenancy::action::iam::IamAction;

use crate::call::{AdminCall, AdminReply, parse_json, time_text};
use crate::error::{AdminError, AdminResult};
use crate::identities::{missing, shown_name, text_of, translate};

#[derive(Default, Deserialize)]
#[serde(default)]
struct AttachmentChange {
    policies: Vec<String>,
    user: String,
    group: String,
}

pub(super) async fn add(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let (name, translated) = (call.required("name")?, translate(&parse_json(&call.body)?)?);
    let narrowings = translated.narrowings.clone();
    call.put_policy(name, translated.into_identity_text()).await?;
    for narrowing in narrowings {
        tracing::warn!(policy = name, narrowing, "a policy allows less than it would in MinIO");
    }
    Ok(AdminReply::DONE)
}

/// The translation of one of MinIO's own policies, which need not be stored yet.
fn built_in_document(name: &str) -> Option<Value> {
    serde_json::from_str(&translate(&built_in(name)?).ok()?.into_identity_text()).ok()
}

pub(super) async fn info(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let name = call.required("name")?;
    let stored = call.find(EntityKind::Policy, name).await?;
    let document = stored.as_ref().and_then(|it| serde_json::from_str(text_of(it)?).ok());
    let document = document
        .or_else(|| built_in_document(name))
        .ok_or_else(|| missing(EntityKind::Policy, name))?;
    let date = stored.map(|it| time_text(it.head().created_at_ms));
    Ok(AdminReply::json(&match call.query.has("v") {
        true => {
            json!({ "PolicyName": name, "Policy": document, "CreateDate": date, "UpdateDate": date })
        }
        false => document,
    }))
}

pub(super) async fn list(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let stored = call.all(EntityKind::Policy).await?;
    let mut all = BTreeMap::from(BUILT_IN.map(|name| (name, built_in_document(name))));
    all.extend(stored.iter().map(|it| {
        (shown_name(&it.head().name), text_of(it).and_then(|it| serde_json::from_str(it).ok()))
    }));
    Ok(AdminReply::json(&all))
}

pub(super) async fn remove(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let Some(stored) = call.find(EntityKind::Policy, call.required("name")?).await? else {
        return Ok(AdminReply::DONE);
    };
    if !call.iam().policy_holders(&call.actor, &stored.arn, None).await?.is_empty() {
        return Err(AdminError::new(
            StatusCode::BAD_REQUEST,
            "XMinioIAMPolicyInUse",
            "The policy is in use: detach it first",
        ));
    }
    call.drop_old_versions(&stored).await?;
    call.iam().delete(&call.actor, EntityKind::Policy.named(&stored.arn)).await?;
    Ok(AdminReply::DONE)
}

pub(super) async fn attach(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    change(call, IamAction::AttachUserPolicy, "policiesAttached").await
}

pub(super) async fn detach(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    change(call, IamAction::DetachUserPolicy, "policiesDetached").await
}

async fn change(call: &AdminCall<'_>, action: IamAction, field: &str) -> AdminResult<AdminReply> {
    let AttachmentChange { mut policies, user, group } = call.open_json(action).await?;
    let (kind, name) =
        if user.is_empty() { (EntityKind::Group, group) } else { (EntityKind::User, user) };
    call.get(kind, &name).await?;
    let (old, attaches) =
        (call.attached(kind, &name).await?, action == IamAction::AttachUserPolicy);
    let (mut arns, holder) = (Vec::new(), kind.named(&name));
    policies.retain(|policy| old.iter().any(|(it, _)| it == policy) != attaches);
    for policy in &policies {
        arns.push(match old.iter().find(|(it, _)| it == policy) {
            Some((_, arn)) => arn.clone(),
            None => call.attachable(policy).await?,
        });
    }
    if arns.is_empty() {
        let message = "The specified policy change is already in effect";
        return Err(AdminError::new(
            StatusCode::BAD_REQUEST,
            "XMinioAdminPolicyChangeAlreadyApplied",
            message,
        ));
    }
    for arn in &arns {
        match attaches {
            true => call.iam().attach(&call.actor, holder, arn).await?,
            false => call.iam().detach(&call.actor, holder, arn).await?,
        }
    }
    call.seal(AdminReply::json(
        &json!({ field: policies, "updatedAt": time_text(call.context.time) }),
    ))
    .await
}

/// The older form, which replaces the list.
pub(super) async fn set(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let kind = if call.query.get("isGroup") == Some("true") {
        EntityKind::Group
    } else {
        EntityKind::User
    };
    let name = call.required("userOrGroup")?;
    call.get(kind, name).await?;
    call.set_policies(kind, name, &policy_names(call.query.get("policyName").unwrap_or_default()))
        .await?;
    Ok(AdminReply::DONE)
}

pub(super) async fn entities(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let named = |field| {
        Vec::from_iter(call.query.iter().filter(|(it, _)| *it == field).map(|(_, name)| name))
    };
    let (mut reply, mut policies) =
        (json!({ "timestamp": time_text(call.context.time) }), Vec::new());
    for (kind, field) in [(EntityKind::User, "userMappings"), (EntityKind::Group, "groupMappings")]
    {
        let mut mappings = Vec::new();
        for name in named(kind.word()) {
            call.get(kind, name).await?;
            mappings.push(
                json!({ kind.word(): name, "policies": call.attached_names(kind, name).await? }),
            );
        }
        reply[field] = mappings.into();
    }
    let is_all = ["user", "group", "policy"].into_iter().all(|field| named(field).is_empty());
    for policy in call.all(EntityKind::Policy).await? {
        let name = shown_name(&policy.head().name);
        if is_all || named("policy").contains(&name) {
            let holders = call
                .iam()
                .policy_holders(&call.actor, &policy.arn, Some(UsageKind::Attachment))
                .await?;
            let of = |kind| {
                Vec::from_iter(holders.iter().filter(|it| it.kind == kind).map(|it| &it.head.name))
            };
            let mapping = json!({ "policy": name, "users": of(EntityKind::User), "groups": of(EntityKind::Group) });
            policies.extend((!holders.is_empty()).then_some(mapping));
        }
    }
    reply["policyMappings"] = policies.into();
    call.seal(AdminReply::json(&reply)).await
}
