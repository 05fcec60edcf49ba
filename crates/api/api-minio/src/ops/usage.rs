//! The figures that `mc stat BUCKET` shows.

use serde_json::{Map, json};
use tenancy::action::ListBucketVersions;
use tenancy::metering::Resource;
use tenancy::{Refusal, Requester};

use crate::call::{AdminCall, AdminReply, time_text};
use crate::error::{AdminError, AdminResult};

/// Reports the buckets of the caller's tenant whose versions it may list, because it could count those itself.
pub(super) async fn of_buckets(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let gate = &call.control().gate;
    let refused = |refusal: Refusal| AdminError::of_kind(refusal.kind(), &refusal);
    gate.subject(&call.principal, call.context.time).await.map_err(refused)?;
    let holdings = call.control().usage.holdings(Some(call.principal.account)).await;
    let holdings = holdings.map_err(|error| AdminError::of_kind(error.kind(), &error))?;
    let mut keys = front::client_keys(&call.head.headers);
    keys.push("s3:prefix", "");
    let requester = Requester { keys: &keys, ..Requester::new(&call.principal, &call.context) };
    let mut buckets = Map::new();
    for holding in holdings {
        let Resource::Bucket(name) = &holding.payer.resource else { continue };
        match gate.permits::<ListBucketVersions>(requester, name.clone()).await {
            Ok(true) => {}
            Ok(false) | Err(Refusal::NoSuchBucket) => continue,
            Err(refusal) => return Err(refused(refusal)),
        }
        let classes = holding.classes.iter();
        let usage = json!({
            "size": classes.clone().map(|it| it.current.bytes + it.noncurrent.bytes).sum::<u64>(),
            "objectsCount": classes.map(|it| it.current.count).sum::<u64>(),
            "versionsCount": holding.total().count + holding.markers,
            "deleteMarkersCount": holding.markers,
        });
        buckets.insert(name.as_str().to_owned(), usage);
    }
    let sum = |field: &str| buckets.values().filter_map(|it| it[field].as_u64()).sum::<u64>();
    Ok(AdminReply::json(&json!({
        "lastUpdate": time_text(call.context.time),
        "objectsTotalSize": sum("size"),
        "objectsCount": sum("objectsCount"),
        "versionsCount": sum("versionsCount"),
        "deleteMarkersCount": sum("deleteMarkersCount"),
        "bucketsCount": buckets.len(),
        "bucketsUsageInfo": buckets,
    })))
}
