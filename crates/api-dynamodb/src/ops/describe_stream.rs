//! DescribeStream. A stream has one shard: its changes have one order.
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
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ShardFilter {
    r#type: Option<String>,
}

/// `ShardFilterType`
const FILTERS: Names<(), 1> = [("CHILD_SHARDS", ())];

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let filter = request.shard_filter.as_ref().and_then(|filter| filter.r#type.as_deref());
    let is_of_children = breaches.named("shardFilter.type", filter, &FILTERS).is_some();
    breaches.finish()?;
    let named = Named::read(call, request.stream_arn.as_deref())?;
    let table = call.engine().table_of_stream(named.may(call).await?).await;
    let table = table.map_err(mapping::failure)?;
    let stream = named.find(&table)?;
    let mut range = json!({ "StartingSequenceNumber": sequence(Position::default()) });
    if stream.ended_at_ms.is_some() {
        let stream = (table.id, stream.number);
        let last = call.engine().last_of_stream(named.may(call).await?, stream).await;
        // A shard without records ends where it begins.
        let last = last.map_err(mapping::failure)?.unwrap_or_default();
        range["EndingSequenceNumber"] = sequence(last).into();
    }
    let id = shard(stream);
    let is_behind = request.exclusive_start_shard_id.is_some_and(|start| start >= id);
    // The one shard has no children.
    let shards = match is_behind || is_of_children {
        true => json!([]),
        false => json!([{ "ShardId": id, "SequenceNumberRange": range }]),
    };
    write(&json!({ "StreamDescription": {
        "StreamArn": request.stream_arn,
        "StreamLabel": label(stream),
        "StreamStatus": if stream.ended_at_ms.is_some() { "DISABLED" } else { "ENABLED" },
        "StreamViewType": view_name(stream.view),
        "CreationRequestDateTime": stream.begun_at_ms.0 as f64 / 1000.0,
        "TableName": named.table.name.as_str(),
        "KeySchema": key_schema(&table.definition.keys),
        "Shards": shards,
    } }))
}
