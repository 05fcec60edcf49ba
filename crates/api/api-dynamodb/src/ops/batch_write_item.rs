//! BatchWriteItem. What could not be written for the moment is told, and is to be asked for again; when that is all of it, the request fails.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_BatchWriteItem.html>

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tables::access::TableAccess;
use tables::capacity::Capacity;
use tables::definition::KeyError;
use tables::engine::{BatchWrite, Written};
use tables::value::Item;
use tables::{Failure, WriteError};

use super::collection::{self, Metrics, all_metrics};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::mapping;
use crate::validation::{Breaches, quoted};
use crate::wire::{Consumed, Detail, RawItem, Shown, to_batch_item};

/// Most writes of a request.
const WRITES_MAX: usize = 25;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    request_items: Option<BTreeMap<String, Vec<RawWrite>>>,
    return_consumed_capacity: Option<String>,
    return_item_collection_metrics: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RawWrite {
    put_request: Option<RawPut>,
    delete_request: Option<RawDelete>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RawPut {
    item: RawItem,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RawDelete {
    key: RawItem,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    unprocessed_items: BTreeMap<String, Vec<Again<'a>>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    item_collection_metrics: BTreeMap<String, Vec<Metrics>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed>,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let asked = request.request_items.unwrap_or_default();
    let mut breaches = Breaches::default();
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    let given = request.return_item_collection_metrics.as_deref();
    let tells_size = collection::is_wanted(&mut breaches, given);
    check_counts(&mut breaches, &asked);
    breaches.finish()?;
    if asked.values().map(Vec::len).sum::<usize>() > WRITES_MAX {
        return Err(ApiError::invalid("Too many items requested for the BatchWriteItem call"));
    }
    let (mut tables, mut writes) = (Vec::new(), Vec::new());
    for (given, asked) in asked {
        let table = call.table(Some(&given))?;
        for write in asked {
            tables.push((given.clone(), table.clone()));
            writes.push(write.read()?);
        }
    }
    let mut ready = Vec::with_capacity(writes.len());
    for ((_, table), write) in tables.iter().zip(&writes) {
        ready.push((call.may_access(table, &access(write, detail)).await?, write.clone()));
    }
    let done = call.engine().write_items(ready).await.map_err(refused)?;
    let (mut written, mut unwritten) = (BTreeMap::<_, Vec<Written>>::new(), BTreeMap::new());
    let mut failure = None;
    for (((given, table), write), done) in tables.iter().zip(&writes).zip(done) {
        match done {
            Ok(done) => written.entry(table).or_default().push(done),
            // An error would hide which writes fitted into the quota. The retry of the others gets it.
            Err(WriteError::Failure(error))
                if error.is_passing() || matches!(error, Failure::Quota(_)) =>
            {
                unwritten.entry(given.clone()).or_insert_with(Vec::new).push(Again::from(write));
                failure = Some(WriteError::Failure(error));
            }
            Err(error) => return Err(refused(error)),
        }
    }
    if let Some(failure) = failure.filter(|_| written.is_empty()) {
        return Err(refused(failure));
    }
    let item_collection_metrics = match tells_size {
        true => {
            let mut all = Vec::new();
            for (table, of_table) in &written {
                all.extend(of_table.iter().map(|one| (*table, one)));
            }
            all_metrics(call, &all).await
        }
        false => BTreeMap::new(),
    };
    let consumed = written
        .into_iter()
        .filter_map(|(table, written)| detail.tell(table.as_str(), || taken(written)));
    write(&Reply {
        unprocessed_items: unwritten,
        item_collection_metrics,
        consumed_capacity: consumed.collect(),
    })
}

/// One write as policies see it.
fn access(write: &BatchWrite, detail: Detail) -> TableAccess<'_> {
    let access = match write {
        BatchWrite::Put(item) => TableAccess::of_item(item),
        BatchWrite::Delete(key) => TableAccess::of_item(key),
    };
    TableAccess { consumed_capacity: detail.name(), ..access }
}

/// Checks that there are tables, and that each gets some writes, and none too many.
fn check_counts(breaches: &mut Breaches, asked: &BTreeMap<String, Vec<RawWrite>>) {
    if asked.is_empty() {
        breaches.add("", "RequestItems", "Member must have length greater than or equal to 1");
    }
    let is_wrong = |writes: &Vec<RawWrite>| !(1..=WRITES_MAX).contains(&writes.len());
    if let Some((table, writes)) = asked.iter().find(|(_, writes)| is_wrong(writes)) {
        let constraint = format!(
            "Map value must satisfy constraint: [Member must have length less than or equal to {WRITES_MAX}, \
             Member must have length greater than or equal to 1]"
        );
        let shown = if writes.is_empty() { "" } else { "WriteRequest" };
        breaches.add(&quoted(format!("{{{table}=[{shown}]}}")), "requestItems", constraint);
    }
}

/// Why nothing was written. An item that has another key than the table is told as a key is.
fn refused(error: WriteError) -> ApiError {
    let error = match error {
        WriteError::Key(KeyError::Missing(_) | KeyError::Mismatch { .. }) => {
            KeyError::OtherSchema.into()
        }
        other => other,
    };
    mapping::write(error, false)
}

/// What all writes of a table took.
fn taken(written: Vec<Written>) -> Capacity {
    let mut sum = Capacity::default();
    for Written { table, old, new } in written {
        sum += Capacity::of_write(&table.definition, old.as_deref(), new.as_deref());
    }
    sum
}

/// A write as it is to be asked for again.
#[derive(Serialize)]
enum Again<'a> {
    PutRequest {
        #[serde(rename = "Item")]
        item: Shown<'a, Item>,
    },
    DeleteRequest {
        #[serde(rename = "Key")]
        key: Shown<'a, Item>,
    },
}

impl<'a> From<&'a BatchWrite> for Again<'a> {
    fn from(write: &'a BatchWrite) -> Self {
        match write {
            BatchWrite::Put(item) => Self::PutRequest { item: Shown(item) },
            BatchWrite::Delete(key) => Self::DeleteRequest { key: Shown(key) },
        }
    }
}

impl RawWrite {
    fn read(self) -> ApiResult<BatchWrite> {
        match (self.put_request, self.delete_request) {
            (Some(put), None) => {
                let item = to_batch_item(put.item).map_err(ApiError::invalid)?;
                Ok(BatchWrite::Put(Arc::new(item)))
            }
            (None, Some(delete)) => {
                to_batch_item(delete.key).map(BatchWrite::Delete).map_err(ApiError::invalid)
            }
            (Some(_), Some(_)) => Err(ApiError::invalid(
                "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes",
            )),
            (None, None) => Err(ApiError::invalid(
                "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes",
            )),
        }
    }
}
