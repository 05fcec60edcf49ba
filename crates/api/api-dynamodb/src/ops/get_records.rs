//! GetRecords.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_streams_GetRecords.html>

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tables::access::TableAccess;
use tables::engine::{Change, ChangeKind, Position};
use tables::schema::table::Table;
use tables::value::{Item, item_size};
use tables::{Failure, StreamError};
use tenancy::Authorized;
use tenancy::action::GetRecords;
use types::TableId;

use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::Breaches;
use crate::wire::Shown;
use crate::wire::stream::{Iterator, label, no_stream, sequence, view_name};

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
    let named = call.table(Some(&table)).map_err(|_| ApiError::invalid("Invalid ShardIterator"))?;
    let proof = authorize(call, &named, stream).await?;
    let found = call.engine().read_stream(proof, stream, at, max).await;
    let found = found.map_err(refused)?;
    let (view, region) = (view_name(found.view), call.config.region.as_str());
    let records = found.changes.iter().map(|(at, change)| record(*at, change, view, region));
    let next = found.next.map(|at| Iterator { table, stream, at }.to_text(now));
    write(&Reply { records: records.collect(), next_shard_iterator: next })
}

/// A client can forge an iterator, so the label in the stream's ARN comes from the table's record.
async fn authorize(
    call: &Call,
    table: &NamedTable,
    (id, number): (TableId, u16),
) -> ApiResult<Authorized<GetRecords>> {
    let label_in = |table: Arc<Table>| {
        let stream = table.settings.streams.iter().find(|stream| stream.shards().contains(&number));
        stream.filter(|_| table.id == id).map(label)
    };
    let mut case = call.case(table, None).await?;
    let found = match call.engine().known_table(case.own_schema()).await.map(label_in) {
        Ok(None) => call.engine().current_table(case.own_schema()).await.map(label_in),
        found => found,
    };
    let known = found.as_ref().ok().and_then(Option::as_deref);
    case.narrow_to(&format!("stream/{}", known.unwrap_or("*")));
    let proof = call.decide(&case, &TableAccess::default()).await?;
    match found {
        Ok(Some(_)) => Ok(proof),
        Ok(None) | Err(Failure::NoTable) => Err(no_stream()),
        Err(failure) => Err(mapping::failure(failure)),
    }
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
