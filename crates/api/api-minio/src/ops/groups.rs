//! `mc admin group`.

use http::StatusCode;
use iam::EntityKind;
use minio_forms::identities;
use serde::Deserialize;
use serde_json::json;

use crate::call::{AdminCall, AdminReply, parse_json, time_text};
use crate::error::{AdminError, AdminResult};
use crate::identities::{is_enabled, status_word};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct MembersChange {
    group: String,
    members: Option<Vec<String>>,
    is_remove: bool,
}

/// A removal without members removes the group.
pub(super) async fn update(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let MembersChange { group: name, members, is_remove } = parse_json(&call.body)?;
    let (members, iam, actor) = (members.unwrap_or_default(), call.iam(), &call.actor);
    for member in &members {
        call.get(EntityKind::User, member).await?;
    }
    let group = if is_remove {
        call.get(EntityKind::Group, &name).await?
    } else {
        call.ensure(EntityKind::Group, &name).await?
    };
    for member in &members {
        match is_remove {
            true => iam.remove_member(actor, &name, member).await?,
            false => iam.add_member(actor, &name, member).await?,
        }
    }
    if is_remove && members.is_empty() {
        if !iam.members(actor, &name).await?.1.is_empty() {
            let message = "The group has members: remove them first";
            return Err(AdminError::new(
                StatusCode::BAD_REQUEST,
                "XMinioAdminGroupNotEmpty",
                message,
            ));
        }
        call.delete_holder(&group).await?;
    }
    Ok(AdminReply::DONE)
}

pub(super) async fn info(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let name = call.required("group")?;
    call.get(EntityKind::Group, name).await?;
    let (group, members) = call.iam().members(&call.actor, name).await?;
    Ok(AdminReply::json(&json!({
        "name": name,
        "status": status_word(is_enabled(&group)),
        "members": Vec::from_iter(members.iter().map(|it| &it.name)),
        "policy": call.attached_names(EntityKind::Group, name).await?.join(","),
        "updatedAt": time_text(group.head().created_at_ms),
    })))
}

pub(super) async fn list(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let all = call.all(EntityKind::Group).await?;
    Ok(AdminReply::json(&Vec::from_iter(all.iter().map(|it| &it.head().name))))
}

pub(super) async fn set_status(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let group = call.get(EntityKind::Group, call.required("group")?).await?;
    call.set_enabled(&group, identities::is_enabled(call.required("status")?)).await?;
    Ok(AdminReply::DONE)
}
