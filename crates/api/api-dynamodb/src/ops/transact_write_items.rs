//! TransactWriteItems.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_TransactWriteItems.html>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tables::access::TableAccess;
use tables::capacity::Capacity;
use tables::engine::{Repeatable, TransactWrite, TransactionResult, Written};
use tables::expression::Condition;
use tables::throughput::Access;

use super::check_transaction;
use super::collection::{self, Metrics, all_metrics};
use super::writing::{Kind, Request as Write};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::identity::identity;
use crate::mapping;
use crate::names::NamedTable;
use crate::validation::{Breaches, quoted};
use crate::wire::{Consumed, Detail};

/// Longest token of a client.
const TOKEN_MAX_BYTES: usize = 36;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    transact_items: Vec<Part>,
    client_request_token: Option<String>,
    return_consumed_capacity: Option<String>,
    return_item_collection_metrics: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
// Boxed: there may be very many parts before they are counted.
struct Part {
    condition_check: Option<Box<Write>>,
    put: Option<Box<Write>>,
    delete: Option<Box<Write>>,
    update: Option<Box<Write>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    item_collection_metrics: BTreeMap<String, Vec<Metrics>>,
}

/// Checks how long a client's token is.
pub(super) fn check_token(breaches: &mut Breaches, token: Option<&str>) {
    if let Some(token) = token.filter(|token| !(1..=TOKEN_MAX_BYTES).contains(&token.len())) {
        let constraint = match token.is_empty() {
            true => "Member must have length greater than or equal to 1".to_owned(),
            false => format!("Member must have length less than or equal to {TOKEN_MAX_BYTES}"),
        };
        breaches.add(&quoted(token), "clientRequestToken", constraint);
    }
}

/// The token under which the engine records a transaction, in the account of its first table. A caller of another account gets one that is
/// longer than any client's, so accounts cannot meet each other's tokens.
pub(super) fn scoped_token(call: &Call, tables: &[NamedTable], token: &str) -> String {
    match tables.first().is_some_and(NamedTable::is_foreign) {
        true => format!("{:>TOKEN_MAX_BYTES$}:{token}", call.principal.account.to_string()),
        false => token.to_owned(),
    }
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let mut breaches = Breaches::default();
    let token = request.client_request_token.as_deref();
    check_token(&mut breaches, token);
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    let given = request.return_item_collection_metrics.as_deref();
    let tells_size = collection::is_wanted(&mut breaches, given);
    let count = request.transact_items.len();
    check_transaction(&mut breaches, "transactItems", count, "TransactWriteItem");
    breaches.finish()?;
    let (mut tables, mut writes, mut tells_item) = (Vec::new(), Vec::new(), Vec::new());
    for (number, part) in request.transact_items.into_iter().enumerate() {
        let ready = part.read(call, number + 1, detail).await?;
        tables.push(ready.table);
        writes.push((ready.write, ready.condition));
        tells_item.push(ready.tells_item);
    }
    let identity = token.map(|_| identity(&call.body, "TransactItems")).transpose()?;
    let identity = identity.unwrap_or_default();
    let token = token.map(|token| scoped_token(call, &tables, token));
    let repeatable = token.as_deref().map(|token| Repeatable { token, request: &identity });
    let done = call.engine().transact_write(writes, repeatable).await;
    let done = done.map_err(|error| mapping::transact(error, &tells_item))?;
    let (access, all) = taken(&done);
    let mut sums = BTreeMap::<_, Capacity>::new();
    for (table, taken) in tables.iter().zip(all) {
        *sums.entry(table).or_default() += taken.in_transaction();
    }
    let consumed = sums
        .into_iter()
        .filter_map(|(table, taken)| Some(detail.tell(table.as_str(), || taken)?.by(access)));
    let consumed_capacity = consumed.collect();
    let item_collection_metrics = match &done {
        TransactionResult::Committed(done) if tells_size => {
            all_metrics(call, &tables.iter().zip(done).collect::<Vec<_>>()).await
        }
        _ => BTreeMap::new(),
    };
    write(&Reply { consumed_capacity, item_collection_metrics })
}

/// Capacity that each part consumed. A repeated transaction only reads.
fn taken(done: &TransactionResult) -> (Access, Vec<Capacity>) {
    match done {
        TransactionResult::Committed(done) => {
            let of_write = |written: &Written| {
                let (old, new) = (written.old.as_deref(), written.new.as_deref());
                Capacity::of_write(&written.table.definition, old, new)
            };
            (Access::Write, done.iter().map(of_write).collect())
        }
        TransactionResult::Repeated(items) => {
            (Access::Read, items.iter().map(|item| Capacity::of_get(item.as_ref())).collect())
        }
    }
}

/// A part whose parameters are known and go together.
struct Ready {
    table: NamedTable,
    write: TransactWrite,
    condition: Option<Condition>,
    /// Whether the item is told that was not as the condition says.
    tells_item: bool,
}

impl Part {
    async fn read(self, call: &Call, number: usize, detail: Detail) -> ApiResult<Ready> {
        let all = [self.condition_check, self.put, self.delete, self.update];
        let mut given = all.into_iter().enumerate().filter_map(|(kind, one)| Some((kind, one?)));
        let (Some((kind, mut request)), None) = (given.next(), given.next()) else {
            return Err(ApiError::invalid(
                "TransactItems can only contain one of Check, Put, Update or Delete",
            ));
        };
        request.in_transaction();
        let of_kind = match kind {
            1 => Kind::Put,
            3 => Kind::Update,
            _ => Kind::Delete,
        };
        let checked = request.check(call, of_kind)?;
        if kind == 0 && request.condition_expression.is_none() {
            return Err(missing(number, "conditionCheck.conditionExpression"));
        }
        if kind == 3 && request.update_expression.is_none() {
            return Err(missing(number, "update.updateExpression"));
        }
        let (wanted, table) = (request.read(&checked)?, &checked.table);
        let (enclosing_operation, consumed_capacity) = (Some("TransactWriteItems"), detail.name());
        let access =
            TableAccess { enclosing_operation, consumed_capacity, ..checked.access(&wanted) };
        let write = match kind {
            0 => TransactWrite::Check(call.may_access(table, &access).await?, wanted.item),
            1 => TransactWrite::Put(call.may_access(table, &access).await?, wanted.item),
            2 => TransactWrite::Delete(call.may_access(table, &access).await?, wanted.item),
            _ => {
                let proof = call.may_access(table, &access).await?;
                TransactWrite::Update(proof, wanted.item, wanted.update)
            }
        };
        let (condition, tells_item) = (wanted.condition, checked.tells_item);
        Ok(Ready { table: checked.table, write, condition, tells_item })
    }
}

fn missing(number: usize, parameter: &str) -> ApiError {
    let at = format!("transactItems.{number}.member.{parameter}");
    Breaches::one("null", at, "Member must not be null")
}
