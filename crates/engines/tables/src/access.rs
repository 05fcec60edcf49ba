//! DynamoDB's condition keys for one request on one table
//! (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/specifying-conditions.html>).

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tenancy::policy::{ConditionKey, ConditionKeys};

use crate::definition::Keys;
use crate::expression::{Condition, KeyConditions, Update};
use crate::partiql::Select;
use crate::partiql::plan::{branches, have_partitions};
use crate::schema::table::Table;
use crate::value::{Item, Value};

const RESOURCE_TAG: &str = "aws:resourcetag/";
const FULL_TABLE_SCAN: &str = "dynamodb:fulltablescan";

/// The way in which a request chooses its items.
#[derive(Clone, Copy, Debug, Default)]
pub enum ItemChoice<'a> {
    /// It names none: a scan, or an operation on the table itself.
    #[default]
    Nothing,
    /// By their keys, or by the whole items that it writes.
    Items(&'a [Item]),
    /// By the key conditions of a query.
    Query(&'a KeyConditions),
    /// By the `WHERE` clause of a statement, if it has one.
    Where(Option<&'a Condition>),
}

/// The parts of a request that policies can test.
#[derive(Clone, Debug, Default)]
pub struct TableAccess<'a> {
    /// The source of `dynamodb:LeadingKeys`.
    pub items: ItemChoice<'a>,
    /// The index that it reads.
    pub index: Option<&'a str>,
    /// Its condition or filter.
    pub condition: Option<&'a Condition>,
    /// Its update.
    pub update: Option<&'a Update>,
    /// The top-level attributes that it projects.
    pub columns: Vec<&'a str>,
    /// `dynamodb:Select`, also where the request implies it.
    pub select: Option<&'static str>,
    /// `dynamodb:ReturnValues`.
    pub return_values: Option<&'static str>,
    /// A failed condition returns the whole item, which adds `ALL_OLD` to `dynamodb:ReturnValues`.
    pub returns_old_on_failure: bool,
    /// `dynamodb:ReturnConsumedCapacity`.
    pub consumed_capacity: Option<&'static str>,
    /// `dynamodb:EnclosingOperation`.
    pub enclosing_operation: Option<&'static str>,
    /// The tags that it sets.
    pub tags: Option<&'a BTreeMap<String, String>>,
    /// The keys of the tags that it removes.
    pub removed_tags: &'a [String],
    /// It creates the table, so there is no record to read.
    pub is_creation: bool,
}

impl<'a> TableAccess<'a> {
    /// A request for one item, or for its key.
    pub fn of_item(item: &'a Item) -> Self {
        Self { items: ItemChoice::Items(std::slice::from_ref(item)), ..Self::default() }
    }

    /// A `SELECT` statement.
    pub fn of_select(select: &'a Select) -> Self {
        let (items, index) =
            (ItemChoice::Where(select.condition.as_ref()), select.index.as_deref());
        let columns = select.columns.as_ref().map(|paths| paths.iter().map(|it| &it.attribute));
        Self { items, index, ..Self::default() }.reading(columns)
    }

    /// The same request, which returns these attributes, or else all that its table or index has.
    #[must_use]
    pub fn reading(self, columns: Option<impl Iterator<Item = &'a String>>) -> Self {
        let select = match (&columns, self.index) {
            (Some(_), _) => "SPECIFIC_ATTRIBUTES",
            (None, Some(_)) => "ALL_PROJECTED_ATTRIBUTES",
            (None, None) => "ALL_ATTRIBUTES",
        };
        let columns = columns.into_iter().flatten().map(String::as_str).collect();
        Self { columns, select: Some(select), ..self }
    }

    /// Whether the value of `key` depends on the table's record.
    pub(crate) fn needs_table(&self, key: &ConditionKey) -> bool {
        let is_of_schema = partition_position(key).is_some() || key.lower() == FULL_TABLE_SCAN;
        let has_items = !matches!(self.items, ItemChoice::Nothing);
        (is_of_schema && has_items) || (key.lower().starts_with(RESOURCE_TAG) && !self.is_creation)
    }

    fn attributes(&self) -> BTreeSet<&'a str> {
        let mut names = BTreeSet::from_iter(self.columns.iter().copied());
        match self.items {
            ItemChoice::Nothing | ItemChoice::Where(None) => {}
            ItemChoice::Items(items) => {
                names.extend(items.iter().flat_map(Item::iter).map(|(name, _)| name.as_str()));
            }
            ItemChoice::Query(conditions) => names.extend(conditions.attributes()),
            ItemChoice::Where(Some(condition)) => names.extend(condition.attributes()),
        }
        names.extend(self.condition.into_iter().flat_map(Condition::attributes));
        names.extend(self.update.into_iter().flat_map(Update::attributes));
        names
    }

    /// The values of the partition key's attribute at `position`; `None` when the request does not fix them.
    fn partitions(&self, keys: &Keys, position: usize) -> Option<Vec<String>> {
        let name = &keys.partition.get(position)?.name;
        Some(match self.items {
            ItemChoice::Nothing | ItemChoice::Where(None) => return None,
            ItemChoice::Items(items) => items.iter().filter_map(|it| text(it.get(name)?)).collect(),
            ItemChoice::Query(conditions) => {
                vec![text(conditions.of(keys).ok()?.partition.get(position)?)?]
            }
            ItemChoice::Where(Some(condition)) => {
                let found = Some(branches(condition, keys)).filter(|it| have_partitions(it))?;
                found.iter().filter_map(|branch| text(branch.partition?)).collect()
            }
        })
    }
}

/// The position in the partition key that a condition key asks for. Only a global index has more than one.
fn partition_position(key: &ConditionKey) -> Option<usize> {
    match key.lower().strip_prefix("dynamodb:")? {
        "leadingkeys" | "firstpartitionkeyvalues" => Some(0),
        "secondpartitionkeyvalues" => Some(1),
        "thirdpartitionkeyvalues" => Some(2),
        "fourthpartitionkeyvalues" => Some(3),
        _ => None,
    }
}

/// `None` for a value that no key can have.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Binary(bytes) => Some(STANDARD.encode(bytes)),
        _ => None,
    }
}

/// The condition keys of an access, over the table's record if a policy needs it.
pub(crate) struct RequestKeys<'a> {
    pub(crate) access: &'a TableAccess<'a>,
    pub(crate) table: Option<&'a Table>,
    /// The keys that describe the client.
    pub(crate) others: &'a dyn ConditionKeys,
}

impl RequestKeys<'_> {
    fn partitions(&self, position: usize) -> Option<Vec<String>> {
        let definition = &self.table?.definition;
        let keys = match self.access.index {
            Some(name) => &definition.indexes().find(|index| index.name == name)?.keys,
            None => &definition.keys,
        };
        self.access.partitions(keys, position)
    }
}

impl ConditionKeys for RequestKeys<'_> {
    fn values(&self, key: &ConditionKey) -> Vec<Cow<'_, str>> {
        let access = self.access;
        if let Some(position) = partition_position(key) {
            return self.partitions(position).into_iter().flatten().map(Cow::Owned).collect();
        }
        let texts: Vec<&str> = match key.lower() {
            "dynamodb:attributes" => access.attributes().into_iter().collect(),
            "dynamodb:select" => access.select.into_iter().collect(),
            "dynamodb:returnvalues" => {
                match (access.return_values, access.returns_old_on_failure) {
                    (None | Some("NONE" | "ALL_OLD"), true) => vec!["ALL_OLD"],
                    (Some(returned), true) => vec![returned, "ALL_OLD"],
                    (returned, false) => returned.into_iter().collect(),
                }
            }
            "dynamodb:returnconsumedcapacity" => access.consumed_capacity.into_iter().collect(),
            "dynamodb:enclosingoperation" => access.enclosing_operation.into_iter().collect(),
            FULL_TABLE_SCAN if matches!(access.items, ItemChoice::Where(_)) => {
                vec![if self.partitions(0).is_none() { "true" } else { "false" }]
            }
            "aws:tagkeys" => {
                let set = access.tags.into_iter().flat_map(BTreeMap::keys);
                set.chain(access.removed_tags).map(String::as_str).collect()
            }
            _ => match (key.after("aws:requesttag/"), key.after(RESOURCE_TAG)) {
                (Some(name), _) => tag_values(access.tags, name),
                (_, Some(name)) => tag_values(self.table.map(|it| &it.settings.tags), name),
                (None, None) => return self.others.values(key),
            },
        };
        texts.into_iter().map(Cow::Borrowed).collect()
    }
}

/// Policies ignore the case of a tag's key, so several tags can match.
fn tag_values<'a>(tags: Option<&'a BTreeMap<String, String>>, name: &str) -> Vec<&'a str> {
    let name = name.to_lowercase();
    let found = tags.into_iter().flatten().filter(|(key, _)| key.to_lowercase() == name);
    found.map(|(_, value)| value.as_str()).collect()
}
