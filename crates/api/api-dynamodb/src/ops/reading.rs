//! What Query and Scan have in common.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tables::access::{ItemChoice, TableAccess};
use tables::engine::{Attributes, Found, Selection};
use tables::expression::{ExpressionKind, Placeholders, Projection};
use tables::value::Item;

use crate::call::{Call, write_with_items, written};
use crate::error::{ApiError, ApiResult};
use crate::names::NamedTable;
use crate::parameters::{
    Given, RawConditions, check_mix, check_operators, condition, conditions, conjunction,
    placeholders, projection,
};
use crate::validation::{Breaches, Names, name_of};
use crate::wire::{Consumed, Detail, RawItem, Shown, Text, text, to_item};

/// What both can be asked with.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    table_name: Option<String>,
    index_name: Option<String>,
    select: Option<String>,
    attributes_to_get: Option<Vec<String>>,
    projection_expression: Option<String>,
    pub(super) filter_expression: Option<String>,
    pub(super) key_condition_expression: Option<String>,
    pub(super) key_conditions: Option<RawConditions>,
    query_filter: Option<RawConditions>,
    scan_filter: Option<RawConditions>,
    conditional_operator: Option<String>,
    expression_attribute_names: Option<BTreeMap<String, String>>,
    expression_attribute_values: Option<RawItem>,
    pub(super) scan_index_forward: Option<bool>,
    exclusive_start_key: Option<RawItem>,
    #[serde(deserialize_with = "crate::wire::whole")]
    limit: Option<i64>,
    consistent_read: Option<bool>,
    return_consumed_capacity: Option<String>,
    pub(super) segment: Option<i64>,
    pub(super) total_segments: Option<i64>,
}

/// Which of the two it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Query,
    Scan,
}

/// What is told of the items that are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Select {
    All,
    Projected,
    Specific,
    Count,
}

const SELECTS: Names<Select, 4> = [
    ("SPECIFIC_ATTRIBUTES", Select::Specific),
    ("COUNT", Select::Count),
    ("ALL_ATTRIBUTES", Select::All),
    ("ALL_PROJECTED_ATTRIBUTES", Select::Projected),
];

/// A request whose parameters are known and go together.
pub(super) struct Checked {
    pub(super) table: NamedTable,
    pub(super) selection: Selection,
    pub(super) placeholders: Placeholders,
    detail: Detail,
    select: Option<Select>,
    projection: Option<Projection>,
}

impl Request {
    pub(super) fn check(&mut self, call: &Call, kind: Kind) -> ApiResult<Checked> {
        let table = call.table(self.table_name.as_deref())?;
        let mut breaches = Breaches::default();
        let detail = Detail::read(&mut breaches, self.return_consumed_capacity.as_deref());
        let select = breaches.named("select", self.select.as_deref(), &SELECTS);
        let conjunction = conjunction(&mut breaches, self.conditional_operator.as_deref());
        check_operators(&mut breaches, "keyConditions", self.key_conditions.as_ref());
        check_operators(&mut breaches, "queryFilter", self.query_filter.as_ref());
        check_operators(&mut breaches, "scanFilter", self.scan_filter.as_ref());
        match kind {
            // So says AWS.
            Kind::Query if self.limit.is_some_and(|limit| limit < 1) => {
                breaches.add("", "Limit", "Member must have value greater than or equal to 1");
            }
            Kind::Query => {}
            Kind::Scan => breaches.positive("limit", self.limit),
        }
        breaches.finish()?;

        let filters = match kind {
            Kind::Query => self.query_filter.take(),
            Kind::Scan => self.scan_filter.take(),
        };
        let names = self.expression_attribute_names.take();
        let values = self.expression_attribute_values.take();
        let (expressions, others) = self.given(kind, filters.is_some());
        check_mix(&expressions, &others, names.as_ref(), values.as_ref())?;
        self.check_select(select)?;

        let after = self.exclusive_start_key.take().map(to_item).transpose()?;
        let mut placeholders = placeholders(names, values)?;
        let source = self.filter_expression.as_deref();
        let filter = match condition(ExpressionKind::Filter, source, &mut placeholders)? {
            Some(filter) => Some(filter),
            None => conditions(filters, conjunction, false)?,
        };
        let (source, attributes) = (&self.projection_expression, &self.attributes_to_get);
        let projection = projection(source.as_deref(), attributes.as_deref(), &mut placeholders)?;
        let attributes = match (&projection, select) {
            (Some(projection), _) => Attributes::Named(projection.attributes().cloned().collect()),
            (None, Some(Select::All)) => Attributes::All,
            (None, _) => Attributes::Projected,
        };
        let selection = Selection {
            index: self.index_name.take(),
            filter,
            limit: self.limit.and_then(|limit| usize::try_from(limit).ok()),
            after,
            is_consistent: self.consistent_read.unwrap_or_default(),
            attributes,
        };
        Ok(Checked { table, selection, placeholders, detail, select, projection })
    }

    /// The expressions of the request, and the legacy parameters that exclude them. `KeyConditions` exclude only `KeyConditionExpression`: Vault
    /// and `DynamoDBMapper` send them together with a filter or a projection.
    fn given(&self, kind: Kind, has_filters: bool) -> (Vec<Given>, Vec<Given>) {
        let filter = ("FilterExpression", self.filter_expression.is_some());
        let projection = ("ProjectionExpression", self.projection_expression.is_some());
        let attributes = ("AttributesToGet", self.attributes_to_get.is_some());
        let operator = ("ConditionalOperator", self.conditional_operator.is_some());
        match kind {
            Kind::Query => {
                let has_keys = self.key_condition_expression.is_some();
                let old_keys = ("KeyConditions", has_keys && self.key_conditions.is_some());
                let others = vec![attributes, ("QueryFilter", has_filters), operator, old_keys];
                (vec![projection, filter, ("KeyConditionExpression", has_keys)], others)
            }
            Kind::Scan => {
                let others = vec![attributes, ("ScanFilter", has_filters), operator];
                (vec![projection, filter], others)
            }
        }
    }

    /// Checks that `Select` and what names attributes go together.
    fn check_select(&self, select: Option<Select>) -> ApiResult<()> {
        let named = match (&self.projection_expression, &self.attributes_to_get) {
            (Some(_), _) => Some("ProjectionExpression"),
            (None, Some(_)) => Some("AttributesToGet"),
            (None, None) => None,
        };
        let given = self.select.as_deref().unwrap_or_default();
        match (select, named) {
            (Some(Select::Specific), None) => Err(ApiError::invalid(
                "Must specify the AttributesToGet or ProjectionExpression when choosing to get SPECIFIC_ATTRIBUTES",
            )),
            (Some(Select::All | Select::Projected | Select::Count), Some(named)) => {
                Err(ApiError::invalid(format!(
                    "Cannot specify the {named} when choosing to get {given}"
                )))
            }
            (Some(Select::Projected), None) if self.index_name.is_none() => Err(ApiError::invalid(
                "ALL_PROJECTED_ATTRIBUTES can be used only when Querying using an IndexName",
            )),
            _ => Ok(()),
        }
    }
}

/// An item as JSON; nothing, when items are only counted.
pub(super) type Told = Option<Text>;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    items: Option<Vec<Box<RawValue>>>,
    count: usize,
    scanned_count: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_evaluated_key: Option<Shown<'a, Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed>,
}

impl Checked {
    /// The request as policies see it.
    pub(super) fn access<'a>(&'a self, items: ItemChoice<'a>) -> TableAccess<'a> {
        let access = TableAccess {
            items,
            index: self.selection.index.as_deref(),
            condition: self.selection.filter.as_ref(),
            consumed_capacity: self.detail.name(),
            ..TableAccess::default()
        };
        let access = access.reading(self.projection.as_ref().map(Projection::attributes));
        let given = self.select.and_then(|select| name_of(&SELECTS, select));
        TableAccess { select: given.or(access.select), ..access }
    }

    fn is_count(&self) -> bool {
        self.select == Some(Select::Count)
    }

    /// That all placeholders were used.
    pub(super) fn finish(&mut self) -> ApiResult<()> {
        std::mem::take(&mut self.placeholders).finish().map_err(ApiError::invalid)
    }

    /// What is told of an item.
    pub(super) fn told(&self, item: Item) -> Told {
        let item = match &self.projection {
            _ if self.is_count() => return None,
            Some(projection) => projection.apply(&item),
            None => item,
        };
        Some(text(&item))
    }

    /// The reply.
    pub(super) fn reply(&self, found: Found<Told>) -> ApiResult<Vec<u8>> {
        let count = found.items.len();
        let items = written(found.items.into_iter().flatten())?;
        let item_bytes = items.iter().map(|item| item.get().len() + ",".len()).sum();
        let reply = Reply {
            items: (!self.is_count()).then_some(items),
            count,
            scanned_count: found.looked_at,
            last_evaluated_key: found.last.as_ref().map(Shown),
            consumed_capacity: self.detail.tell(self.table.as_str(), || found.taken.clone()),
        };
        write_with_items(&reply, item_bytes)
    }
}
