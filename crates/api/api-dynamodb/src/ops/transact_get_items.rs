//! TransactGetItems.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_TransactGetItems.html>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tables::access::TableAccess;
use tables::capacity::Capacity;
use tables::throughput::Access;
use tables::value::Item;

use super::{check_transaction, get_item};
use crate::call::{Call, write};
use crate::error::ApiResult;
use crate::mapping;
use crate::validation::Breaches;
use crate::wire::{Consumed, Detail, Shown};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    transact_items: Vec<Part>,
    return_consumed_capacity: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Part {
    get: get_item::Request,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    responses: Vec<Response<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Response<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Shown<'a, Item>>,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    let count = request.transact_items.len();
    check_transaction(&mut breaches, "transactItems", count, "TransactGetItem");
    breaches.finish()?;
    let parts =
        request.transact_items.into_iter().map(|part| part.get.in_transaction().check(call));
    let mut parts = parts.collect::<ApiResult<Vec<_>>>()?;
    let mut gets = Vec::with_capacity(parts.len());
    for part in &mut parts {
        let (enclosing_operation, consumed_capacity) = (Some("TransactGetItems"), detail.name());
        let access = TableAccess { enclosing_operation, consumed_capacity, ..part.access() };
        let proof = call.may_access(&part.table, &access).await?;
        gets.push((proof, std::mem::take(&mut part.key)));
    }
    let found = call.engine().transact_get(gets).await;
    let found = found.map_err(|error| mapping::transact(error, &[]))?;
    let mut taken = BTreeMap::<_, Capacity>::new();
    for (part, item) in parts.iter().zip(&found) {
        let of_get = Capacity::of_get(item.as_ref());
        *taken.entry(&part.table).or_default() += of_get.in_transaction();
    }
    let consumed = taken
        .into_iter()
        .filter_map(|(table, taken)| Some(detail.tell(table.as_str(), || taken)?.by(Access::Read)));
    let consumed_capacity = consumed.collect();
    let told = parts.iter().zip(found).map(|(part, item)| item.map(|item| part.told(item)));
    // An item of which nothing is told is not told of here; GetItem has an empty one.
    let told = told.map(|item| item.filter(|item| !item.is_empty()));
    let told: Vec<Option<Item>> = told.collect();
    let responses = told.iter().map(|item| Response { item: item.as_ref().map(Shown) });
    write(&Reply { responses: responses.collect(), consumed_capacity })
}
