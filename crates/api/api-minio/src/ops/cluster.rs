//! `mc admin info`, `mc admin service restart` and `mc quota`.

use control::accounting::quotas::{LimitValue, ListQuotas, SetBucketQuota};
use control::health::DriveCondition;
use control::status::{ClusterStatus, GetStatus};
use serde::Deserialize;
use serde_json::{Value, json};
use tenancy::metering::Resource;

use crate::call::{AdminCall, AdminReply, parse_json};
use crate::error::{AdminError, AdminResult};

/// mc sends either field.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BucketQuota {
    quota: u64,
    size: u64,
    rate: u64,
    requests: u64,
}

fn host<'a>(call: &'a AdminCall<'_>) -> &'a str {
    let named = call.head.headers.get("host").and_then(|host| host.to_str().ok());
    named.or(call.head.uri.host()).unwrap_or_default()
}

pub(super) async fn info(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    call.require_operator().await?;
    let status = call.operate(GetStatus).await?;
    let mut buckets = call
        .control()
        .usage
        .holdings(None)
        .await
        .map_err(|error| AdminError::of_kind(error.kind(), &error))?;
    buckets.retain(|it| matches!(it.payer.resource, Resource::Bucket(_)));
    let bytes: u64 = buckets.iter().map(|it| it.total().bytes).sum();
    let objects: u64 = buckets.iter().flat_map(|it| &it.classes).map(|it| it.current.count).sum();
    let drives = status.drives.len();
    let offline = status.drives.iter().filter(|it| it.state == DriveCondition::Away).count();
    let parity = status
        .health
        .geometry
        .split_once('+')
        .and_then(|(_, it)| it.parse::<u8>().ok())
        .unwrap_or(0);
    Ok(AdminReply::json(&json!({
        "mode": "online",
        "deploymentID": call.control().store.cluster,
        "buckets": { "count": buckets.len() },
        "objects": { "count": objects },
        "usage": { "size": bytes },
        "backend": {
            "backendType": "Erasure",
            "onlineDisks": drives - offline,
            "offlineDisks": offline,
            "standardSCParity": parity,
            "totalSets": [1],
            "totalDrivesPerSet": [drives],
        },
        "servers": servers(call, &status),
    })))
}

/// The uptime and the version are those of the machine that answers.
fn servers(call: &AdminCall<'_>, status: &ClusterStatus) -> Vec<Value> {
    let mut nodes = Vec::from_iter(
        status.nodes.iter().map(|it| (Some(it.node.id), it.node.name.as_str(), it.is_up)),
    );
    if nodes.is_empty() {
        nodes.push((None, host(call), true));
    }
    let word = |is_up| if is_up { "online" } else { "offline" };
    let network = Value::from_iter(
        nodes.iter().map(|(id, name, is_up)| (format!("{name} {id:?}"), word(*is_up))),
    );
    let uptime =
        call.control().runtime.clock.monotonic().saturating_sub(call.face.started).as_secs();
    let server = |&(id, name, is_up): &(Option<types::NodeId>, &str, bool)| {
        let drives =
            status.drives.iter().enumerate().filter(|(_, it)| id.is_none_or(|id| id == it.node));
        let drives = drives.map(|(index, it)| {
            json!({
                "endpoint": it.path,
                "path": it.path,
                "state": if it.state == DriveCondition::Away { "offline" } else { "ok" },
                "totalspace": it.capacity_bytes,
                "usedspace": it.free_bytes.map_or(it.used_bytes, |free| it.capacity_bytes.saturating_sub(free)),
                "availspace": it.free_bytes.unwrap_or(0),
                "disk_index": index,
            })
        });
        json!({
            "state": word(is_up),
            "endpoint": name,
            "uptime": uptime,
            "version": format!("Undercroft {}", status.health.version),
            "network": network,
            "drives": Vec::from_iter(drives),
            "poolNumber": 1,
            "poolNumbers": [1],
        })
    };
    nodes.iter().map(server).collect()
}

/// Scripts restart MinIO to apply settings. Here every change is in force already, so nothing restarts.
pub(super) async fn restart(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    call.require_operator().await?;
    if call.required("action")? != "restart" {
        return Err(AdminError::unbuilt(
            "Stop the server through its service manager, after `undercroft node ok-to-stop`",
        ));
    }
    Ok(AdminReply::json(
        &json!({ "action": "restart", "dryRun": false, "results": [{ "host": host(call) }] }),
    ))
}

pub(super) async fn quota(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    call.require_operator().await?;
    let found = call
        .operate(ListQuotas { tenant: None, bucket: Some(call.required("bucket")?.to_owned()) })
        .await?;
    let limit = found.first().and_then(|it| it.size.limit);
    let bytes = limit.unwrap_or(0);
    Ok(AdminReply::json(
        &json!({ "quota": bytes, "size": bytes, "quotatype": limit.map_or("", |_| "hard") }),
    ))
}

pub(super) async fn set_quota(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    call.require_operator().await?;
    let BucketQuota { quota, size, rate, requests } = parse_json(&call.body)?;
    if rate > 0 || requests > 0 {
        return Err(AdminError::unbuilt(
            "Rate limits belong to tenants: see `undercroft quota set`",
        ));
    }
    let size = match quota.max(size) {
        0 => LimitValue::Text("none".to_owned()),
        bytes => LimitValue::Number(bytes),
    };
    call.operate(SetBucketQuota {
        bucket: call.required("bucket")?.to_owned(),
        size: Some(size),
        objects: None,
    })
    .await?;
    Ok(AdminReply::DONE)
}
