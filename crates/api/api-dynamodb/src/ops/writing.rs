//! What PutItem, UpdateItem and DeleteItem have in common.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tables::access::TableAccess;
use tables::capacity::Capacity;
use tables::engine::Written;
use tables::expression::{Condition, ExpressionKind, Update};
use tables::value::Item;

use super::collection::{self, Metrics, metrics};
use super::update_item::{RawUpdate, actions, check_actions, expression};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::names::NamedTable;
use crate::parameters::{
    Conjunction, RawConditions, check_mix, check_operators, condition as parse, conditions,
    conjunction, placeholders,
};
use crate::validation::{Breaches, Names, name_of};
use crate::wire::{Consumed, Detail, RawItem, Shown, to_item};

/// What all three can be asked with.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    table_name: Option<String>,
    /// Once the request is checked, also the key of one.
    item: Option<RawItem>,
    key: Option<RawItem>,
    pub(super) update_expression: Option<String>,
    attribute_updates: Option<BTreeMap<String, RawUpdate>>,
    pub(super) condition_expression: Option<String>,
    expression_attribute_names: Option<BTreeMap<String, String>>,
    expression_attribute_values: Option<RawItem>,
    expected: Option<RawConditions>,
    conditional_operator: Option<String>,
    return_values: Option<String>,
    return_consumed_capacity: Option<String>,
    return_item_collection_metrics: Option<String>,
    return_values_on_condition_check_failure: Option<String>,
}

/// `ReturnValues`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Returned {
    #[default]
    Nothing,
    AllOld,
    AllNew,
    UpdatedOld,
    UpdatedNew,
}

const RETURNED: Names<Returned, 5> = [
    ("ALL_NEW", Returned::AllNew),
    ("UPDATED_OLD", Returned::UpdatedOld),
    ("ALL_OLD", Returned::AllOld),
    ("NONE", Returned::Nothing),
    ("UPDATED_NEW", Returned::UpdatedNew),
];

/// What is done to an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Put,
    Update,
    /// The mere check of a transaction is asked for like this, too.
    Delete,
}

/// A request whose parameters are known each.
pub(super) struct Checked {
    pub(super) table: NamedTable,
    pub(super) returned: Returned,
    pub(super) detail: Detail,
    /// Whether the item is told that was not as the condition says.
    pub(super) tells_item: bool,
    /// Whether it is told how large the items are together that share the partition key.
    tells_size: bool,
    kind: Kind,
    conjunction: Option<Conjunction>,
}

/// What the engine is asked for.
pub(super) struct Wanted {
    /// The item to put, or the key of the one that is changed.
    pub(super) item: Item,
    /// Nothing, when it is put or removed.
    pub(super) update: Update,
    pub(super) condition: Option<Condition>,
}

impl Request {
    /// In a transaction, names and values without any expression are no mistake, and nothing is returned.
    pub(super) fn in_transaction(&mut self) {
        self.return_values = None;
        if self.condition_expression.is_none() && self.update_expression.is_none() {
            self.expression_attribute_names = None;
            self.expression_attribute_values = None;
        }
    }

    /// Leaves what the operation has no parameter for. The key of an item is where the item would be.
    fn leave(&mut self, kind: Kind) {
        if kind != Kind::Put {
            self.item = self.key.take();
        }
        if kind != Kind::Update {
            (self.update_expression, self.attribute_updates) = (None, None);
        }
    }

    /// Checks each parameter by itself. What is wrong is told in the order of AWS.
    pub(super) fn check(&mut self, call: &Call, kind: Kind) -> ApiResult<Checked> {
        self.leave(kind);
        let table = call.table(self.table_name.as_deref())?;
        let mut breaches = Breaches::default();
        let given = self.return_consumed_capacity.as_deref();
        let detail = (kind == Kind::Update).then(|| Detail::read(&mut breaches, given));
        let returned = breaches.named("returnValues", self.return_values.as_deref(), &RETURNED);
        let conjunction = conjunction(&mut breaches, self.conditional_operator.as_deref());
        if kind == Kind::Put {
            breaches.need("item", self.item.as_ref());
        }
        let on_failure = self.return_values_on_condition_check_failure.as_deref();
        let at = "returnValuesOnConditionCheckFailure";
        let tells_item = breaches.named(at, on_failure, &[("ALL_OLD", true), ("NONE", false)]);
        let detail = detail.unwrap_or_else(|| Detail::read(&mut breaches, given));
        let given = self.return_item_collection_metrics.as_deref();
        let tells_size = collection::is_wanted(&mut breaches, given);
        if kind != Kind::Put {
            breaches.need("key", self.item.as_ref());
        }
        check_operators(&mut breaches, "expected", self.expected.as_ref());
        check_actions(&mut breaches, self.attribute_updates.as_ref());
        breaches.finish()?;
        Ok(Checked {
            table,
            returned: returned.unwrap_or_default(),
            detail,
            tells_item: tells_item.unwrap_or_default(),
            tells_size,
            kind,
            conjunction,
        })
    }

    /// Reads the request as a whole: what does not go together, then expressions, and the item at last.
    pub(super) fn read(self, checked: &Checked) -> ApiResult<Wanted> {
        let is_old = matches!(checked.returned, Returned::Nothing | Returned::AllOld);
        if checked.kind != Kind::Update && !is_old {
            return Err(ApiError::invalid("ReturnValues can only be ALL_OLD or NONE"));
        }
        let (update, condition) = (self.update_expression, self.condition_expression);
        let expressions =
            [("UpdateExpression", update.is_some()), ("ConditionExpression", condition.is_some())];
        let others = [
            ("AttributeUpdates", self.attribute_updates.is_some()),
            ("Expected", self.expected.is_some()),
            ("ConditionalOperator", self.conditional_operator.is_some()),
        ];
        let names = self.expression_attribute_names;
        let values = self.expression_attribute_values;
        check_mix(&expressions, &others, names.as_ref(), values.as_ref())?;
        let mut placeholders = placeholders(names, values)?;
        let update = match self.attribute_updates {
            Some(updates) => Update { actions: actions(updates)? },
            None => expression(update.as_deref(), &mut placeholders)?,
        };
        let condition = parse(ExpressionKind::Condition, condition.as_deref(), &mut placeholders)?;
        let condition = match condition {
            Some(condition) => Some(condition),
            None => conditions(self.expected, checked.conjunction, true)?,
        };
        placeholders.finish().map_err(ApiError::invalid)?;
        Ok(Wanted { item: to_item(self.item.unwrap_or_default())?, update, condition })
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reply<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<Shown<'a, Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item_collection_metrics: Option<Metrics>,
}

impl Checked {
    /// The request as policies see it.
    pub(super) fn access<'a>(&self, wanted: &'a Wanted) -> TableAccess<'a> {
        TableAccess {
            condition: wanted.condition.as_ref(),
            update: Some(&wanted.update),
            return_values: name_of(&RETURNED, self.returned),
            returns_old_on_failure: self.tells_item,
            consumed_capacity: self.detail.name(),
            ..TableAccess::of_item(&wanted.item)
        }
    }

    /// The reply, with these attributes.
    pub(super) async fn reply(
        &self,
        call: &Call,
        written: &Written,
        attributes: Option<&Item>,
    ) -> ApiResult<Vec<u8>> {
        let taken = || {
            let (old, new) = (written.old.as_deref(), written.new.as_deref());
            Capacity::of_write(&written.table.definition, old, new)
        };
        write(&Reply {
            attributes: attributes.map(Shown),
            consumed_capacity: self.detail.tell(self.table.as_str(), taken),
            item_collection_metrics: match self.tells_size {
                true => metrics(call, &self.table, written).await,
                false => None,
            },
        })
    }
}
