//! GetRecords.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_streams_GetRecords.html>

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tables::StreamError;
use tables::engine::{Change, ChangeKind, Position};
use tables::value::{Item, item_size};

use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::validation::Breaches;
use crate::wire::Shown;
use crate::wire::stream::{Iterator, no_stream, sequence, view_name};

/// Most changes of a page.
const PAGE_MAX: usize = 1000;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    shard_iterator: Option<String>,
    limit: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    records: Vec<Record<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_shard_iterator: Option<String>,
}

#[derive(Serialize)]
struct Record<'a> {
    #[serde(rename = "awsRegion")]
    region: &'a str,
    dynamodb: Told<'a>,
    #[serde(rename = "eventID")]
    id: String,
    #[serde(rename = "eventName")]
    name: &'static str,
    #[serde(rename = "eventSource")]
    source: &'static str,
    #[serde(rename = "eventVersion")]
    version: &'static str,
    #[serde(rename = "userIdentity", skip_serializing_if = "Option::is_none")]
    user_identity: Option<Json>,
}

/// What became of an item.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Told<'a> {
    approximate_creation_date_time: u64,
    keys: Shown<'a, Item>,
    #[serde(skip_serializing_if = "Option::is_none")]
    new_image: Option<Shown<'a, Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    old_image: Option<Shown<'a, Item>>,
    sequence_number: String,
    size_bytes: usize,
    stream_view_type: &'a str,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let max = breaches.limit(request.limit, PAGE_MAX);
    breaches.finish()?;
    let now = call.config.runtime.clock.now();
    let Iterator { table, stream, at } = Iterator::read(request.shard_iterator.as_deref(), now)?;
    let found = call.engine().read_stream(call.may(&table).await?, stream, at, max).await;
    let found = found.map_err(refused)?;
    let (view, region) = (view_name(found.view), call.config.region.as_str());
    let records = found.changes.iter().map(|(at, change)| record(*at, change, view, region));
    let next = found.next.map(|at| Iterator { table, stream, at }.to_text(now));
    write(&Reply { records: records.collect(), next_shard_iterator: next })
}

fn record<'a>(at: Position, change: &'a Change, view: &'a str, region: &'a str) -> Record<'a> {
    let images = [Some(&change.keys), change.new.as_ref(), change.old.as_ref()];
    let by_service = json!({ "PrincipalId": "dynamodb.amazonaws.com", "Type": "Service" });
    Record {
        region,
        dynamodb: Told {
            approximate_creation_date_time: change.at.seconds(),
            keys: Shown(&change.keys),
            new_image: change.new.as_ref().map(Shown),
            old_image: change.old.as_ref().map(Shown),
            sequence_number: sequence(at),
            size_bytes: images.into_iter().flatten().map(item_size).sum(),
            stream_view_type: view,
        },
        id: format!("{:016x}{:016x}", at.revision.0, at.number),
        name: match change.kind {
            ChangeKind::Insert => "INSERT",
            ChangeKind::Modify => "MODIFY",
            ChangeKind::Remove => "REMOVE",
        },
        source: "aws:dynamodb",
        version: "1.1",
        user_identity: change.by_service.then_some(by_service),
    }
}

/// Why no changes were read.
pub(super) fn refused(error: StreamError) -> ApiError {
    match error {
        StreamError::NoStream => no_stream(),
        StreamError::Trimmed => ApiError::new(Code::TrimmedData, error),
        StreamError::Failure(failure) => mapping::failure(failure),
    }
}
