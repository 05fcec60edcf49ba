//! GetItem.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_GetItem.html>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tables::access::TableAccess;
use tables::capacity::{Capacity, read as taken_by_read};
use tables::expression::Projection;
use tables::value::{Item, item_size};

use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::mapping;
use crate::names::NamedTable;
use crate::parameters::{check_mix, placeholders, projection};
use crate::validation::Breaches;
use crate::wire::{Consumed, Detail, RawItem, Shown, to_item};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    table_name: Option<String>,
    key: Option<RawItem>,
    attributes_to_get: Option<Vec<String>>,
    projection_expression: Option<String>,
    expression_attribute_names: Option<BTreeMap<String, String>>,
    consistent_read: Option<bool>,
    return_consumed_capacity: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Shown<'a, Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed>,
}

/// A request whose parameters are known and go together.
pub(super) struct Checked {
    pub(super) table: NamedTable,
    pub(super) key: Item,
    projection: Option<Projection>,
    detail: Detail,
    is_consistent: bool,
}

pub(super) async fn run(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let checked = request.check(call)?;
    let proof = call.may_access(&checked.table, &checked.access()).await?;
    let found = call.engine().get_item(proof, &checked.key, checked.is_consistent).await;
    let found = found.map_err(mapping::read)?;
    let taken = || {
        let bytes = found.as_ref().map_or(0, item_size);
        Capacity { table: taken_by_read(bytes, checked.is_consistent), ..Capacity::default() }
    };
    let consumed_capacity = checked.detail.tell(checked.table.as_str(), taken);
    let told = found.map(|item| checked.told(item));
    write(&Reply { item: told.as_ref().map(Shown), consumed_capacity })
}

impl Request {
    /// In a transaction, names without any expression are no mistake.
    pub(super) fn in_transaction(mut self) -> Self {
        self.expression_attribute_names.take_if(|_| self.projection_expression.is_none());
        self
    }

    pub(super) fn check(self, call: &Call) -> ApiResult<Checked> {
        let table = call.table(self.table_name.as_deref())?;
        let mut breaches = Breaches::default();
        breaches.need("key", self.key.as_ref());
        let detail = Detail::read(&mut breaches, self.return_consumed_capacity.as_deref());
        breaches.finish()?;
        let (expression, attributes) = (self.projection_expression, self.attributes_to_get);
        let names = self.expression_attribute_names;
        check_mix(
            &[("ProjectionExpression", expression.is_some())],
            &[("AttributesToGet", attributes.is_some())],
            names.as_ref(),
            None,
        )?;
        let mut placeholders = placeholders(names, None)?;
        let projection =
            projection(expression.as_deref(), attributes.as_deref(), &mut placeholders)?;
        placeholders.finish().map_err(ApiError::invalid)?;
        let key = to_item(self.key.unwrap_or_default())?;
        let is_consistent = self.consistent_read.unwrap_or_default();
        Ok(Checked { table, key, projection, detail, is_consistent })
    }
}

impl Checked {
    /// The request as policies see it.
    pub(super) fn access(&self) -> TableAccess<'_> {
        let access = TableAccess::of_item(&self.key);
        let access = TableAccess { consumed_capacity: self.detail.name(), ..access };
        access.reading(self.projection.as_ref().map(Projection::attributes))
    }

    /// What is told of the item.
    pub(super) fn told(&self, item: Item) -> Item {
        match &self.projection {
            Some(projection) => projection.apply(&item),
            None => item,
        }
    }
}
