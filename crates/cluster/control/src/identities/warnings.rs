//! Finds the parts of a valid policy that do less here than they say.

use std::collections::BTreeSet;

use serde_json::Value;
use tenancy::policy::{Policy, PolicyKind, matches_ignoring_case};

use super::actions::{self, items};

/// The warnings about an identity policy on a server in `region`.
pub fn of_policy(text: &str, region: &str) -> Vec<String> {
    let mut warnings = actions::warnings(text);
    if let Ok(policy) = Policy::parse(text, PolicyKind::Identity) {
        warnings.extend(policy.unsupplied_keys().into_iter().map(of_key));
    }
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let allows = items(&document["Statement"]).iter().filter(|it| it["Effect"] == "Allow");
    let arns = allows.flat_map(|it| items(&it["Resource"])).filter_map(Value::as_str);
    let regions = arns.filter_map(|arn| arn.strip_prefix("arn:aws:dynamodb:")?.split(':').next());
    let others = regions.filter(|it| !it.contains('$') && !matches_ignoring_case(it, region));
    warnings.extend(others.collect::<BTreeSet<_>>().into_iter().map(|other| {
        format!("an allow on tables in the region {other:?} grants nothing: name {region} or *")
    }));
    warnings
}

/// The warning about a condition key that no request has.
pub(super) fn of_key(key: &str) -> String {
    let key = key.escape_debug();
    format!(
        "this server never supplies the condition key {key}, so a statement that needs its value never applies"
    )
}
