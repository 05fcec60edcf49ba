//! Picks the fields that may take access away out of a file that the reader refuses. A faulty field is left out alone.

use serde::Deserialize as _;
use serde_json::Value;

use crate::faults::FieldPath;
use crate::model::{GroupSetup, KeySetup, SetupFile, TenantSetup, UserSetup};
use crate::reader::SecretSources;
use crate::values::{PolicyDocument, SecretValue};

pub(crate) fn of_file(tree: &Value, sources: &SecretSources<'_>) -> SetupFile {
    let mut file = SetupFile { root: of_tenant(tree, sources), ..SetupFile::default() };
    for (label, tenant) in members(&tree["tenants"]) {
        file.tenants.insert(label.clone(), of_tenant(tenant, sources));
    }
    file
}

/// Whether [`of_file`] reads this field, or one within it.
pub(crate) fn may_lie_in(path: &FieldPath) -> bool {
    let names = path.names();
    let in_tenant = match &names[..] {
        ["tenants"] => &[],
        ["tenants", _, rest @ ..] => rest,
        all => all,
    };
    matches!(
        in_tenant,
        [] | ["keys", ..]
            | ["users" | "groups"]
            | ["users" | "groups", _]
            | ["users" | "groups", _, "keys" | "disabled", ..]
    )
}

/// Joins the two values of a member that JSON gives twice. A revocation in either counts, and a contradiction says nothing.
pub(crate) fn merge(first: &mut Value, second: Value) {
    match (first, second) {
        (Value::Object(first), Value::Object(second)) => {
            for (name, value) in second {
                match first.get_mut(&name) {
                    Some(present) => merge(present, value),
                    None => drop(first.insert(name, value)),
                }
            }
        }
        (Value::Array(first), Value::Array(second)) => first.extend(second),
        (Value::Bool(first), Value::Bool(second)) => *first |= second,
        (first, second) if *first != second => *first = Value::Null,
        _ => {}
    }
}

fn members(table: &Value) -> impl Iterator<Item = (&String, &Value)> {
    table.as_object().into_iter().flatten()
}

fn of_tenant(tree: &Value, sources: &SecretSources<'_>) -> TenantSetup {
    let mut tenant = TenantSetup { keys: keys_of(tree, sources), ..TenantSetup::default() };
    for (name, user) in members(&tree["users"]) {
        let keys = keys_of(user, sources);
        let disabled = user["disabled"] == true;
        tenant.users.insert(name.clone(), UserSetup { keys, disabled, ..UserSetup::default() });
    }
    for (name, group) in members(&tree["groups"]) {
        let disabled = group["disabled"] == true;
        tenant.groups.insert(name.clone(), GroupSetup { disabled, ..GroupSetup::default() });
    }
    tenant
}

fn keys_of(holder: &Value, sources: &SecretSources<'_>) -> Vec<KeySetup> {
    let resolved = |value: &Value| {
        let value = SecretValue::deserialize(value).ok()?;
        sources.resolve(&value).ok().map(SecretValue::Text)
    };
    let key_of = |key: &Value| {
        Some(KeySetup {
            id: resolved(&key["id"])?,
            secret: resolved(&key["secret"]),
            label: None,
            disabled: key["disabled"] == true,
            policy: PolicyDocument::deserialize(&key["policy"]).ok(),
            expires: key["expires"].as_str().map(str::to_owned),
        })
    };
    holder["keys"].as_array().into_iter().flatten().filter_map(key_of).collect()
}
