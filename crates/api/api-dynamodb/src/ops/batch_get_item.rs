//! BatchGetItem.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_BatchGetItem.html>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tables::access::{ItemChoice, TableAccess};
use tables::capacity::{Capacity, read as taken_by_read};
use tables::expression::Projection;
use tables::value::{Item, item_size};
use tables::{Failure, ReadError};
use tenancy::action::BatchGetItem;

use super::REPLY_MAX_BYTES;
use crate::call::{Call, read, write, written};
use crate::error::{ApiError, ApiResult};
use crate::mapping;
use crate::names::NamedTable;
use crate::parameters::{check_mix, placeholders, projection};
use crate::validation::{Breaches, quoted};
use crate::wire::{Consumed, Detail, RawItem, Shown, Text, text, to_item};

/// What is told of names that no table can have.
const TABLE_NAMES: &str = "Map keys must satisfy constraint: [Member must have length less than or equal to 255, \
     Member must have length greater than or equal to 3, Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+]";
/// What is read at once, in bytes as items count: they are written before there are more.
const AT_ONCE_BYTES: usize = 1 << 20;
/// Most keys of a request.
const KEYS_MAX: usize = 100;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    request_items: Option<BTreeMap<String, OfTable>>,
    return_consumed_capacity: Option<String>,
}

/// A request as it was sent.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Sent {
    request_items: Box<RawValue>,
}

/// What is read of one table.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct OfTable {
    keys: Vec<RawItem>,
    attributes_to_get: Option<Vec<String>>,
    projection_expression: Option<String>,
    expression_attribute_names: Option<BTreeMap<String, String>>,
    consistent_read: Option<bool>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    responses: BTreeMap<String, Vec<Box<RawValue>>>,
    unprocessed_keys: BTreeMap<&'a str, Unread<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed>,
}

/// What is to be asked for again, as it was asked for.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Unread<'a> {
    keys: Vec<Shown<'a, Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes_to_get: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    projection_expression: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expression_attribute_names: Option<&'a BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consistent_read: Option<bool>,
}

/// One table's share, on its way.
struct Part {
    /// As the request names it.
    given: String,
    asked: OfTable,
    table: NamedTable,
    keys: Vec<Item>,
    projection: Option<Projection>,
    found: Vec<Text>,
    /// Keys that were looked up.
    read: usize,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let asked = request.request_items.unwrap_or_default();
    let mut breaches = Breaches::default();
    check_tables(&mut breaches, call, &asked)?;
    let detail = Detail::read(&mut breaches, request.return_consumed_capacity.as_deref());
    for (table, asked) in &asked {
        let at = format!("RequestItems.{table}.member.Keys");
        if asked.keys.is_empty() {
            breaches.add("", &at, "Member must have length greater than or equal to 1");
        }
        breaches.at_most(at, asked.keys.len(), KEYS_MAX);
    }
    breaches.finish()?;
    if asked.values().map(|asked| asked.keys.len()).sum::<usize>() > KEYS_MAX {
        return Err(ApiError::invalid("Too many items requested for the BatchGetItem call"));
    }
    let any = |is_given: fn(&OfTable) -> bool| asked.values().any(is_given);
    let expression = any(|asked| asked.projection_expression.is_some());
    let attributes = any(|asked| asked.attributes_to_get.is_some());
    check_mix(
        &[("ProjectionExpression", expression)],
        &[("AttributesToGet", attributes)],
        None,
        None,
    )?;
    let parts = asked.into_iter().map(|(given, asked)| Part::new(call, given, asked));
    let mut parts = parts.collect::<ApiResult<Vec<_>>>()?;
    // One refused table fails the request, also if the reply would be full before its turn.
    for part in &parts {
        call.may_access::<BatchGetItem>(&part.table, &part.access(detail)).await?;
    }
    let (mut bytes, mut consumed_capacity) = (0, Vec::new());
    let mut throttled = None;
    for part in &mut parts {
        let (taken, ended) = part.read(call, detail, &mut bytes).await?;
        match ended {
            Ok(()) => {}
            Err(ReadError::Failure(error @ Failure::Throttled(_))) => throttled = Some(error),
            Err(error) => return Err(mapping::read(error)),
        }
        if part.read > 0 || throttled.is_none() {
            let taken = || Capacity { table: taken, ..Capacity::default() };
            consumed_capacity.extend(detail.tell(part.table.as_str(), taken));
        }
    }
    if let Some(error) = throttled.filter(|_| parts.iter().all(|part| part.read == 0)) {
        return Err(mapping::failure(error));
    }
    let mut responses = BTreeMap::new();
    for part in &mut parts {
        let found = written(std::mem::take(&mut part.found))?;
        responses.insert(part.given.clone(), found);
    }
    let unread = parts.iter().filter_map(|part| Some((part.given.as_str(), part.unread()?)));
    write(&Reply { responses, unprocessed_keys: unread.collect(), consumed_capacity })
}

/// Checks that tables are named, and with names that tables can have; else the request is repeated to the client.
fn check_tables(
    breaches: &mut Breaches,
    call: &Call,
    asked: &BTreeMap<String, OfTable>,
) -> ApiResult<()> {
    if asked.is_empty() {
        breaches.add("", "RequestItems", "Member must have length greater than or equal to 1");
    }
    if asked.keys().any(|table| call.table(Some(table)).is_err()) {
        let sent: Sent = read(&call.body)?;
        breaches.add(&quoted(sent.request_items), "requestItems", TABLE_NAMES);
    }
    Ok(())
}

impl Part {
    fn new(call: &Call, given: String, mut asked: OfTable) -> ApiResult<Self> {
        let table = call.table(Some(&given))?;
        let (expression, attributes) = (&asked.projection_expression, &asked.attributes_to_get);
        let names = &asked.expression_attribute_names;
        check_mix(
            &[("ProjectionExpression", expression.is_some())],
            &[("AttributesToGet", attributes.is_some())],
            names.as_ref(),
            None,
        )?;
        let mut placeholders = placeholders(names.clone(), None)?;
        let projection =
            projection(expression.as_deref(), attributes.as_deref(), &mut placeholders)?;
        placeholders.finish().map_err(ApiError::invalid)?;
        let keys = std::mem::take(&mut asked.keys).into_iter().map(to_item);
        let keys = keys.collect::<Result<_, _>>()?;
        Ok(Self { given, asked, table, keys, projection, found: Vec::new(), read: 0 })
    }

    /// This share as policies see it.
    fn access(&self, detail: Detail) -> TableAccess<'_> {
        let (items, consumed_capacity) = (ItemChoice::Items(&self.keys), detail.name());
        let access = TableAccess { items, consumed_capacity, ..TableAccess::default() };
        access.reading(self.projection.as_ref().map(Projection::attributes))
    }

    /// Reads until the reply has `bytes` enough. Gives what that took, also when it ended early.
    async fn read(
        &mut self,
        call: &Call,
        detail: Detail,
        bytes: &mut usize,
    ) -> ApiResult<(u64, Result<(), ReadError>)> {
        let (mut taken, is_consistent) = (0, self.asked.consistent_read.unwrap_or_default());
        while self.read < self.keys.len() && *bytes < REPLY_MAX_BYTES {
            let rest = self.keys.get(self.read..).unwrap_or_default();
            let enough = AT_ONCE_BYTES.min(REPLY_MAX_BYTES - *bytes);
            let proof = call.may_access(&self.table, &self.access(detail)).await?;
            let found = call.engine().get_items(proof, rest, enough, is_consistent);
            let found = match found.await {
                Ok(found) => found,
                Err(error) => return Ok((taken, Err(error))),
            };
            for item in found {
                if *bytes >= REPLY_MAX_BYTES {
                    break;
                }
                self.read += 1;
                let size = item.as_ref().map_or(0, item_size);
                taken += taken_by_read(size, is_consistent);
                let told = item.map(|item| match &self.projection {
                    Some(projection) => text(&projection.apply(&item)),
                    None => text(&item),
                });
                // Many short values are much longer as JSON than they count.
                let len = told.as_ref().and_then(|told| told.as_ref().ok());
                *bytes += size.max(len.map_or(0, |told| told.get().len()) / 2);
                self.found.extend(told);
            }
        }
        Ok((taken, Ok(())))
    }

    /// What was not read, because the reply is long enough, or the table has no throughput left; `None` when all was.
    fn unread(&self) -> Option<Unread<'_>> {
        let rest = self.keys.get(self.read..).filter(|rest| !rest.is_empty())?;
        Some(Unread {
            keys: rest.iter().map(Shown).collect(),
            attributes_to_get: self.asked.attributes_to_get.as_deref(),
            projection_expression: self.asked.projection_expression.as_deref(),
            expression_attribute_names: self.asked.expression_attribute_names.as_ref(),
            consistent_read: self.asked.consistent_read,
        })
    }
}
