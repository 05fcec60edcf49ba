//! Finds the requests that give an existing table the settings of a file. It reads nothing.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use setup_file::{AwsDocument, TableSetup};

const RECOVERY_MAX_DAYS: u64 = 35;
const ATTRIBUTE_MAX_BYTES: usize = 255;
const NEVER: &str = "cannot change, because a file never deletes and creates again";

/// A request, without the name of its table.
#[derive(Debug, PartialEq)]
pub(super) struct TableUpdate {
    /// The member of the file that causes it.
    pub(super) field: &'static str,
    pub(super) operation: &'static str,
    pub(super) input: Value,
}

#[derive(Debug, Default)]
pub(super) struct TableUpdates {
    pub(super) updates: Vec<TableUpdate>,
    /// The inputs of UpdateTable that each add an index.
    pub(super) new_indexes: Vec<Value>,
    /// All tags, if they change.
    pub(super) tags: Option<BTreeMap<String, String>>,
    /// The names of the global indexes that the file lacks.
    pub(super) other_indexes: Vec<String>,
    /// Pairs of a member and a cause.
    pub(super) faults: Vec<(&'static str, String)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct ExpirySpecification {
    enabled: bool,
    attribute_name: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct RecoverySpecification {
    point_in_time_recovery_enabled: bool,
    recovery_period_in_days: Option<u64>,
}

fn member<'a>(document: &'a Option<AwsDocument>, name: &str) -> &'a Value {
    document.as_ref().and_then(|it| it.get(name)).unwrap_or(&Value::Null)
}

fn by_name<'a>(items: &'a [AwsDocument], name: &str) -> BTreeMap<&'a str, &'a AwsDocument> {
    items.iter().map(|it| (it.get(name).and_then(Value::as_str).unwrap_or_default(), it)).collect()
}

/// The key and the attributes of an index.
fn shape(index: &AwsDocument) -> Value {
    let projection = index.get("Projection").unwrap_or(&Value::Null);
    let mut names = Vec::from_iter(projection["NonKeyAttributes"].as_array().into_iter().flatten());
    names.sort_by_key(|name| name.as_str());
    json!([index.get("KeySchema"), projection["ProjectionType"], names])
}

/// Whether each limit of `wanted` holds already; -1 stands for none.
fn has_limits(stored: Option<&Value>, wanted: &AwsDocument) -> bool {
    wanted
        .iter()
        .all(|(name, limit)| stored.and_then(|it| it.get(name)).unwrap_or(&json!(-1)) == limit)
}

impl TableUpdates {
    fn add(&mut self, field: &'static str, operation: &'static str, input: Value) {
        self.updates.push(TableUpdate { field, operation, input });
    }

    fn set(&mut self, field: &'static str, value: Value) {
        self.add(field, "UpdateTable", json!({ field: value }));
    }

    /// Adds the changes to what CreateTable sets. `wanted` is valid, and has its billing mode.
    pub(super) fn compare_definition(&mut self, stored: &TableSetup, wanted: &TableSetup) {
        let kinds = by_name(&stored.attribute_definitions, "AttributeName");
        for (name, attribute) in by_name(&wanted.attribute_definitions, "AttributeName") {
            if kinds
                .get(name)
                .is_some_and(|it| it.get("AttributeType") != attribute.get("AttributeType"))
            {
                self.faults.push(("AttributeDefinitions", format!("the type of {name} {NEVER}")));
            }
        }
        if stored.key_schema != wanted.key_schema {
            self.faults.push(("KeySchema", format!("the key of a table {NEVER}")));
        }
        let local = |table: &TableSetup| -> BTreeMap<String, Value> {
            let indexes =
                by_name(table.local_secondary_indexes.as_deref().unwrap_or_default(), "IndexName");
            indexes.into_iter().map(|(name, index)| (name.to_owned(), shape(index))).collect()
        };
        if wanted.local_secondary_indexes.is_some() && local(stored) != local(wanted) {
            self.faults.push(("LocalSecondaryIndexes", format!("the local indexes {NEVER}")));
        }
        self.compare_capacity(stored, wanted);
        self.compare_settings(stored, wanted);
        self.compare_tags(stored, wanted);
    }

    fn compare_capacity(&mut self, stored: &TableSetup, wanted: &TableSetup) {
        const FIELD: &str = "GlobalSecondaryIndexes";
        let mut others =
            by_name(stored.global_secondary_indexes.as_deref().unwrap_or_default(), "IndexName");
        let mut index_updates = Vec::new();
        for (name, index) in
            by_name(wanted.global_secondary_indexes.as_deref().unwrap_or_default(), "IndexName")
        {
            let Some(old) = others.remove(name) else {
                let keys = index.get("KeySchema").and_then(Value::as_array).into_iter().flatten();
                let keys = Vec::from_iter(keys.filter_map(|key| key.get("AttributeName")));
                let is_key = |it: &&AwsDocument| {
                    it.get("AttributeName").is_some_and(|it| keys.contains(&it))
                };
                let attributes = Vec::from_iter(wanted.attribute_definitions.iter().filter(is_key));
                self.new_indexes.push(json!({
                    "AttributeDefinitions": attributes,
                    "GlobalSecondaryIndexUpdates": [{ "Create": index }],
                }));
                continue;
            };
            if shape(old) != shape(index) {
                self.faults
                    .push((FIELD, format!("the index {name} {NEVER}: add one with another name")));
            }
            for capacity in ["ProvisionedThroughput", "OnDemandThroughput"] {
                if let Some(Value::Object(limits)) = index.get(capacity)
                    && !has_limits(old.get(capacity), limits)
                {
                    index_updates
                        .push(json!({ "Update": { "IndexName": name, capacity: limits } }));
                }
            }
        }
        let mut input = Map::new();
        if stored.billing_mode != wanted.billing_mode
            || stored.provisioned_throughput != wanted.provisioned_throughput
        {
            input.insert("BillingMode".to_owned(), json!(wanted.billing_mode));
            input.extend(
                wanted
                    .provisioned_throughput
                    .clone()
                    .map(|it| ("ProvisionedThroughput".to_owned(), it.into())),
            );
        }
        if stored.billing_mode != wanted.billing_mode && wanted.provisioned_throughput.is_some() {
            let missing =
                |name| (FIELD, format!("the index {name} needs a ProvisionedThroughput too"));
            self.faults.extend(others.keys().map(missing));
        }
        let field = if input.is_empty() { FIELD } else { "BillingMode or ProvisionedThroughput" };
        // A change of the mode must come with the capacity of all indexes.
        if !index_updates.is_empty() {
            input.insert("GlobalSecondaryIndexUpdates".to_owned(), index_updates.into());
        }
        if !input.is_empty() {
            self.add(field, "UpdateTable", input.into());
        }
        self.other_indexes.extend(others.into_keys().map(str::to_owned));
    }

    fn compare_settings(&mut self, stored: &TableSetup, wanted: &TableSetup) {
        if let Some(limits) = &wanted.on_demand_throughput
            && !has_limits(Some(&json!(stored.on_demand_throughput)), limits)
        {
            self.set("OnDemandThroughput", json!(limits));
        }
        if let Some(class) = wanted.table_class.as_deref()
            && class != stored.table_class.as_deref().unwrap_or("STANDARD")
        {
            self.set("TableClass", class.into());
        }
        if let Some(is_on) = wanted.deletion_protection_enabled
            && is_on != stored.deletion_protection_enabled.unwrap_or_default()
        {
            self.set("DeletionProtectionEnabled", is_on.into());
        }
        if wanted.sse_specification.is_some()
            && (*member(&wanted.sse_specification, "Enabled") == true)
                != stored.sse_specification.is_some()
        {
            self.set("SSESpecification", json!(wanted.sse_specification));
        }
        let [old, new] =
            [stored, wanted].map(|it| member(&it.stream_specification, "StreamViewType"));
        match wanted.stream_specification.as_ref().filter(|_| old != new) {
            Some(stream) if old.is_null() || new.is_null() => {
                self.set("StreamSpecification", json!(stream))
            }
            Some(_) => self.faults.push((
                "StreamSpecification",
                format!("the view of a stream {NEVER}: disable it first"),
            )),
            None => {}
        }
    }

    fn compare_tags(&mut self, stored: &TableSetup, wanted: &TableSetup) {
        let Some(tags) = &wanted.tags else { return };
        let old = by_name(stored.tags.as_deref().unwrap_or_default(), "Key");
        let new = by_name(tags, "Key");
        if old != new {
            let value = |tag: &AwsDocument| tag.get("Value")?.as_str().map(str::to_owned);
            let tags =
                new.into_iter().map(|(key, tag)| (key.to_owned(), value(tag).unwrap_or_default()));
            self.tags = Some(tags.collect());
        }
    }

    /// Adds the changes to expiry and recovery, which CreateTable does not set.
    pub(super) fn compare_services(&mut self, stored: &TableSetup, wanted: &TableSetup) {
        if let Some(given) = &wanted.time_to_live_specification
            && let Err(cause) = self.compare_expiry(stored, given)
        {
            self.faults.push(("TimeToLiveSpecification", cause));
        }
        if let Some(given) = &wanted.point_in_time_recovery_specification
            && let Err(cause) = self.compare_recovery(stored, given)
        {
            self.faults.push(("PointInTimeRecoverySpecification", cause));
        }
    }

    fn compare_expiry(&mut self, stored: &TableSetup, given: &AwsDocument) -> Result<(), String> {
        const FIELD: &str = "TimeToLiveSpecification";
        let wanted = ExpirySpecification::deserialize(given).map_err(|error| error.to_string())?;
        let new = wanted.attribute_name.as_deref().filter(|_| wanted.enabled);
        if wanted.enabled
            && !new.is_some_and(|name| (1..=ATTRIBUTE_MAX_BYTES).contains(&name.len()))
        {
            return Err(format!("it needs an AttributeName of 1 to {ATTRIBUTE_MAX_BYTES} bytes"));
        }
        let old = member(&stored.time_to_live_specification, "AttributeName").as_str();
        for (attribute, is_on) in [(old, false), (new, true)] {
            if old != new && attribute.is_some() {
                let input = json!({ FIELD: { "Enabled": is_on, "AttributeName": attribute } });
                let deleting = "TimeToLiveSpecification (deletes expired items)";
                self.add(if is_on { deleting } else { FIELD }, "UpdateTimeToLive", input);
            }
        }
        Ok(())
    }

    fn compare_recovery(&mut self, stored: &TableSetup, given: &AwsDocument) -> Result<(), String> {
        const FIELD: &str = "PointInTimeRecoverySpecification";
        let wanted =
            RecoverySpecification::deserialize(given).map_err(|error| error.to_string())?;
        let old =
            member(&stored.point_in_time_recovery_specification, "RecoveryPeriodInDays").as_u64();
        let days = wanted.recovery_period_in_days.or(old).unwrap_or(RECOVERY_MAX_DAYS);
        if !(1..=RECOVERY_MAX_DAYS).contains(&days) {
            return Err(format!("RecoveryPeriodInDays must be between 1 and {RECOVERY_MAX_DAYS}"));
        }
        let new = wanted.point_in_time_recovery_enabled.then_some(days);
        if old != new {
            let shortening = "PointInTimeRecoverySpecification (discards older recovery points)";
            self.add(
                if new < old { shortening } else { FIELD },
                "UpdateContinuousBackups",
                json!({ FIELD: given }),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(more: Value) -> TableSetup {
        let mut all = json!({
            "KeySchema": [{ "AttributeName": "id", "KeyType": "HASH" }],
            "AttributeDefinitions": [{ "AttributeName": "id", "AttributeType": "S" }],
        });
        all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(all).unwrap()
    }

    fn compare(stored: Value, wanted: Value) -> TableUpdates {
        let mut updates = TableUpdates::default();
        updates.compare_definition(&table(stored.clone()), &table(wanted.clone()));
        updates.compare_services(&table(stored), &table(wanted));
        updates
    }

    #[test]
    fn a_change_that_needs_a_deletion_is_refused() {
        let index =
            |kind: &str| json!([{ "IndexName": "i", "Projection": { "ProjectionType": kind } }]);
        let stream = |view: &str| json!({ "StreamEnabled": true, "StreamViewType": view });
        for (field, old, new) in [
            ("KeySchema", json!([{ "AttributeName": "a" }]), json!([{ "AttributeName": "b" }])),
            (
                "AttributeDefinitions",
                json!([{ "AttributeType": "S" }]),
                json!([{ "AttributeType": "N" }]),
            ),
            ("LocalSecondaryIndexes", index("ALL"), json!([])),
            ("GlobalSecondaryIndexes", index("ALL"), index("KEYS_ONLY")),
            ("StreamSpecification", stream("KEYS_ONLY"), stream("NEW_IMAGE")),
        ] {
            let found = compare(json!({ field: old }), json!({ field: new }));
            assert_eq!(Vec::from_iter(found.faults.iter().map(|it| it.0)), [field]);
        }
        let found = compare(
            json!({ "GlobalSecondaryIndexes": index("ALL") }),
            json!({ "GlobalSecondaryIndexes": [] }),
        );
        assert_eq!((found.other_indexes, found.updates), (vec!["i".to_owned()], vec![]));
    }

    #[test]
    fn a_default_that_is_spelled_out_is_no_difference() {
        let defaults = json!({
            "TableClass": "STANDARD",
            "DeletionProtectionEnabled": false,
            "SSESpecification": { "Enabled": false },
            "StreamSpecification": { "StreamEnabled": false },
            "OnDemandThroughput": { "MaxReadRequestUnits": -1 },
            "TimeToLiveSpecification": { "Enabled": false },
            "PointInTimeRecoverySpecification": { "PointInTimeRecoveryEnabled": false },
            "Tags": [],
        });
        let found = compare(json!({}), defaults);
        assert!(
            found.updates.is_empty() && found.tags.is_none() && found.faults.is_empty(),
            "{found:?}"
        );
    }
}
