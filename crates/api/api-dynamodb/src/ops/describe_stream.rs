//! DescribeStream. A stream has one shard, or one for each slice. Shards never split.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_streams_DescribeStream.html>

use serde::Deserialize;
use serde_json::json;
use tables::engine::Position;

use crate::call::{Call, write};
use crate::error::ApiResult;
use crate::mapping;
use crate::validation::{Breaches, Names};
use crate::wire::key_schema;
use crate::wire::stream::{Named, label, sequence, shard, view_name};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    stream_arn: Option<String>,
    exclusive_start_shard_id: Option<String>,
    shard_filter: Option<ShardFilter>,
    limit: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ShardFilter {
    r#type: Option<String>,
}

const PAGE_MAX: usize = 100;
/// `ShardFilterType`
const FILTERS: Names<(), 1> = [("CHILD_SHARDS", ())];

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let filter = request.shard_filter.as_ref().and_then(|filter| filter.r#type.as_deref());
    let is_of_children = breaches.named("shardFilter.type", filter, &FILTERS).is_some();
    let max = breaches.limit(request.limit.map(|limit| limit.clamp(1, PAGE_MAX as i64)), PAGE_MAX);
    breaches.finish()?;
    let named = Named::read(call, request.stream_arn.as_deref())?;
    let table = call.engine().table_of_stream(named.may(call).await?).await;
    let table = table.map_err(mapping::failure)?;
    let stream = named.find(&table)?;
    let start = request.exclusive_start_shard_id.unwrap_or_default();
    let mut numbers =
        stream.shards().filter(|number| !is_of_children && shard(stream, *number) > start);
    let mut shards = Vec::new();
    for number in numbers.by_ref().take(max) {
        let mut range = json!({ "StartingSequenceNumber": sequence(Position::default()) });
        if stream.ended_at_ms.is_some() {
            let last =
                call.engine().last_of_stream(named.may(call).await?, (table.id, number)).await;
            // A shard without records ends where it begins.
            let last = last.map_err(mapping::failure)?.unwrap_or_default();
            range["EndingSequenceNumber"] = sequence(last).into();
        }
        shards.push(json!({ "ShardId": shard(stream, number), "SequenceNumberRange": range }));
    }
    let mut description = json!({
        "StreamArn": request.stream_arn,
        "StreamLabel": label(stream),
        "StreamStatus": if stream.ended_at_ms.is_some() { "DISABLED" } else { "ENABLED" },
        "StreamViewType": view_name(stream.view),
        "CreationRequestDateTime": stream.begun_at_ms.0 as f64 / 1000.0,
        "TableName": named.table.name.as_str(),
        "KeySchema": key_schema(&table.definition.keys),
        "Shards": shards,
    });
    if let Some(last) = numbers.next().and(shards.last()) {
        description["LastEvaluatedShardId"] = last["ShardId"].clone();
    }
    write(&json!({ "StreamDescription": description }))
}
