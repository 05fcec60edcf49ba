//! ListStreams.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_streams_ListStreams.html>

use serde::Deserialize;
use serde_json::{Value as Json, json};
use tables::settings::Stream;
use types::TableName;

use crate::call::{Call, write};
use crate::error::ApiResult;
use crate::mapping;
use crate::validation::Breaches;
use crate::wire::stream::{Named, label};

/// Most streams of a page.
const PAGE_MAX: usize = 100;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    table_name: Option<String>,
    exclusive_start_stream_arn: Option<String>,
    limit: Option<i64>,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let max = breaches.limit(request.limit, PAGE_MAX);
    breaches.finish()?;
    let arn = |(table, stream): &(TableName, Stream)| {
        format!("{}/stream/{}", call.arn(call.principal.account, table.as_str()), label(stream))
    };
    let start = request.exclusive_start_stream_arn.as_deref();
    let after = start.map(|start| Named::read(call, Some(start))).transpose()?;
    let proof = call.may_account().await?;
    let (tables, has_more) = match &request.table_name {
        Some(given) => {
            let named = call.table(Some(given))?;
            let table = call.own_table(&named).await?;
            let mut streams = table.settings.streams.clone();
            // A label is a date, so labels sort as the streams do.
            let last_label = start.and_then(|arn| arn.rsplit('/').next());
            streams.retain(|stream| Some(label(stream).as_str()) > last_label);
            let has_more = streams.len() > max;
            streams.truncate(max);
            (vec![(named.name, streams)], has_more)
        }
        None => {
            // A table has few streams, and they are told together: so a page ends with one of its tables.
            let after = after.as_ref().map(|after| &after.table.name);
            let listed = call.engine().list_streams(proof, after, max).await;
            listed.map_err(mapping::failure)?
        }
    };
    let streams: Vec<(TableName, Stream)> = tables
        .into_iter()
        .flat_map(|(table, streams)| streams.into_iter().map(move |stream| (table.clone(), stream)))
        .collect();
    let shown = |stream: &(TableName, Stream)| {
        json!({
            "StreamArn": arn(stream),
            "StreamLabel": label(&stream.1),
            "TableName": stream.0.as_str(),
        })
    };
    let mut reply = json!({ "Streams": streams.iter().map(shown).collect::<Vec<Json>>() });
    if let Some(last) = streams.last().filter(|_| has_more) {
        reply["LastEvaluatedStreamArn"] = arn(last).into();
    }
    write(&reply)
}
