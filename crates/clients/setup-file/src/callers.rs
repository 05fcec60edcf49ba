//! Finds the conditions that name callers in a way that holds in one cluster only. A copied user or role has another id.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

const ID_KEY: &str = "aws:userid";
const ARN_KEY: &str = "aws:PrincipalArn";
const USER_PREFIX: &str = "AIDA";
const ROLE_PREFIX: &str = "AROA";
/// The others treat a caller without an ARN differently, or ignore case.
const EXACT_OPERATORS: [&str; 4] =
    ["StringEquals", "StringNotEquals", "StringLike", "StringNotLike"];

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// The keys and values of all conditions.
fn tests(policy: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let operators = items(&policy["Statement"]).iter().filter_map(|it| it["Condition"].as_object());
    operators.flat_map(Map::values).filter_map(Value::as_object).flatten()
}

fn is_id_test(key: &str, values: &Value) -> bool {
    let values = values.to_string().to_uppercase();
    key.eq_ignore_ascii_case(ID_KEY)
        && [USER_PREFIX, ROLE_PREFIX].iter().any(|prefix| values.contains(prefix))
}

/// Whether a condition of the policy names a user or a role by its id.
pub fn tests_caller_id(policy: &Value) -> bool {
    tests(policy).any(|(key, values)| is_id_test(key, values))
}

/// Whether a condition on the caller holds this account number, as one may after [`crate::replace_account`].
pub fn tests_account(policy: &Value, number: &str) -> bool {
    tests(policy).any(|(key, values)| {
        key.to_lowercase().starts_with("aws:") && values.to_string().contains(number)
    })
}

/// Turns each test of ids into one of ARNs, if that matches the same callers. `arns` has the ARN of each known id.
pub fn replace_caller_ids(policy: &mut Value, arns: &BTreeMap<String, String>) {
    let statements = match policy.get_mut("Statement") {
        Some(Value::Array(all)) => all.as_mut_slice(),
        Some(one) => std::slice::from_mut(one),
        None => return,
    };
    let conditions = statements.iter_mut().filter_map(|it| it.get_mut("Condition"));
    for (operator, tests) in conditions.filter_map(Value::as_object_mut).flatten() {
        let Some(tests) = tests.as_object_mut() else { continue };
        if !EXACT_OPERATORS.contains(&operator.as_str())
            || tests.keys().any(|key| key.eq_ignore_ascii_case(ARN_KEY))
        {
            continue;
        }
        let Some((key, values)) = tests.iter().find(|it| is_id_test(it.0, it.1)) else { continue };
        let key = key.clone();
        let named = items(values).iter().map(|it| arn_of(operator, it.as_str()?, arns));
        if let Some(named) = named.collect::<Option<Vec<_>>>() {
            tests.remove(&key);
            tests.insert(ARN_KEY.to_owned(), named.into());
        }
    }
}

/// The ARN of exactly the callers whose `aws:userid` matches `value`.
fn arn_of(operator: &str, value: &str, arns: &BTreeMap<String, String>) -> Option<String> {
    let is_number = value.len() == 12 && value.bytes().all(|it| it.is_ascii_digit());
    if is_number || ["${account}", "${root_account}"].contains(&value) {
        return Some(format!("arn:aws:iam::{value}:root"));
    }
    // The id of a role's session ends with the session's name, which its ARN lacks.
    let id = match value.starts_with(ROLE_PREFIX) {
        true => value.strip_suffix(":*").filter(|_| operator.ends_with("Like"))?,
        false => value,
    };
    // A path may hold what a condition takes for a wildcard or a variable.
    arns.get(id).filter(|arn| !arn.contains(['*', '?', '$'])).cloned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_id_becomes_an_arn_only_where_that_is_exact() {
        let known = [("AIDAU", "user/u"), ("AROAR", "role/r"), ("AIDAW", "user/*/w")];
        let arns = BTreeMap::from(known.map(|(id, arn)| (id.to_owned(), arn.to_owned())));
        let policy = |operator: &str, tests: Value| json!({ "Statement": { "Condition": { operator: tests } } });
        let ids = json!({ "aws:UserId": ["AIDAU", "AROAR:*", "${account}"] });
        let mut exact = policy("StringNotLike", ids);
        replace_caller_ids(&mut exact, &arns);
        let named = json!({ ARN_KEY: ["user/u", "role/r", "arn:aws:iam::${account}:root"] });
        assert_eq!(exact, policy("StringNotLike", named));
        assert!(!tests_caller_id(&exact));
        for (operator, tests) in [
            ("StringEquals", json!({ ID_KEY: ["AIDAU", "AIDAGONE"] })),
            ("StringEquals", json!({ ID_KEY: "AROAR:*" })),
            ("StringLike", json!({ ID_KEY: "AROAR:night" })),
            ("StringLike", json!({ ID_KEY: "AIDAW" })),
            ("StringEqualsIfExists", json!({ ID_KEY: "AIDAU" })),
            ("StringEqualsIgnoreCase", json!({ ID_KEY: "aidau" })),
            ("StringEquals", json!({ ID_KEY: "AIDAU", "aws:principalarn": "other" })),
        ] {
            let before = policy(operator, tests);
            let mut after = before.clone();
            replace_caller_ids(&mut after, &arns);
            assert_eq!(after, before);
            assert!(tests_caller_id(&after), "{after}");
        }
    }
}
