//! Rewrites an exported policy that another cluster would refuse. The result never allows more than the original.

use serde_json::{Value, json};
use tenancy::policy::{Policy, PolicyKind};

use crate::accounts::OWN;

/// The members of a principal that name tenants, users or roles.
const NAMING_MEMBERS: [&str; 2] = ["AWS", "CanonicalUser"];

pub(crate) fn items(value: &Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items.clone(),
        Value::Null => Vec::new(),
        one => vec![one.clone()],
    }
}

/// The account in a principal's name. That of a deleted user is only its id.
pub(crate) fn account_in(principal: &str) -> &str {
    principal.split(':').nth(4).unwrap_or(principal)
}

pub(crate) fn is_entity(principal: &str) -> bool {
    principal.contains(":user/") || principal.contains(":role/")
}

/// Takes the principals for which `is_gone` holds out of the policy, and returns them.
pub(crate) fn drop_principals(
    policy: &mut Value,
    is_gone: &mut dyn FnMut(&str) -> bool,
) -> Vec<String> {
    let mut dropped = Vec::new();
    let mut statements = Vec::new();
    for mut statement in items(&policy["Statement"]) {
        let is_negated = statement.get("NotPrincipal").is_some();
        let element = if is_negated { "NotPrincipal" } else { "Principal" };
        let Some(Value::Object(members)) = statement.get_mut(element) else {
            statements.push(statement);
            continue;
        };
        let mut gone = Vec::new();
        for member in NAMING_MEMBERS {
            let all = members.get(member).map(items).unwrap_or_default();
            let names = all.iter().filter_map(Value::as_str);
            let (lost, staying): (Vec<&str>, Vec<&str>) =
                names.partition(|it| *it != "*" && is_gone(it));
            if staying.is_empty() {
                members.remove(member);
            } else if !lost.is_empty() {
                members.insert(member.to_owned(), json!(staying));
            }
            gone.extend(lost.into_iter().map(str::to_owned));
        }
        let has_principal = !members.is_empty();
        // A deny also holds for a later user or tenant of the same name, and a condition may name what does not exist.
        if !is_negated && statement["Effect"] == "Deny" {
            let (arns, others): (Vec<&str>, Vec<&str>) =
                gone.iter().map(String::as_str).partition(|it| is_entity(it));
            let accounts = Vec::from_iter(others.into_iter().map(account_in));
            if !arns.is_empty() {
                statements.push(denial_if(&statement, "aws:PrincipalArn", json!(arns)));
            }
            if !accounts.is_empty() {
                statements.push(denial_if(&statement, "aws:PrincipalAccount", json!(accounts)));
            }
        }
        if has_principal {
            statements.push(statement);
        } else if is_negated {
            statements.push(denial(&statement));
        }
        dropped.append(&mut gone);
    }
    if !dropped.is_empty() {
        set_statements(policy, statements);
    }
    dropped
}

/// Takes the statements that make a bucket public out of its policy. Returns whether it had any.
pub(crate) fn drop_public(
    policy: &mut Value,
    kind: PolicyKind<'_>,
    fill: &dyn Fn(&str) -> String,
) -> bool {
    let is_public = |statement: &Value| {
        let mut alone = policy.clone();
        alone["Statement"] = statement.clone();
        Policy::parse(&fill(&alone.to_string()), kind).is_ok_and(|it| it.is_public())
    };
    let (public, private): (Vec<_>, Vec<_>) =
        items(&policy["Statement"]).into_iter().partition(is_public);
    if !public.is_empty() {
        set_statements(policy, private);
    }
    !public.is_empty()
}

/// Reduces the allows of a portable policy to services and the callers of its own tenant. Returns whether that changed it.
pub(crate) fn confine_to_owner(policy: &mut Value) -> bool {
    let before = items(&policy["Statement"]);
    let after = Vec::from_iter(before.iter().cloned().filter_map(confined));
    let has_changed = after != before;
    if has_changed {
        set_statements(policy, after);
    }
    has_changed
}

fn confined(mut statement: Value) -> Option<Value> {
    if statement["Effect"] == "Deny" {
        return Some(statement);
    }
    let principal = statement.get("Principal")?;
    if principal == "*" || items(&principal["AWS"]).contains(&json!("*")) {
        // A service has no account, and that of an unsigned request is `anonymous`.
        let tests = &mut statement["Condition"]["StringEqualsIfExists"];
        let mut keys = tests.as_object().into_iter().flat_map(|it| it.keys());
        // Replacing a former test of this key could allow more.
        if keys.any(|key| key.eq_ignore_ascii_case("aws:PrincipalAccount")) {
            return None;
        }
        tests["aws:PrincipalAccount"] = OWN.into();
        return Some(statement);
    }
    let members = statement.get_mut("Principal")?.as_object_mut()?;
    members.retain(|member, names| {
        let all = items(names);
        let is_own = |name: &&Value| name.as_str().is_some_and(|it| account_in(it) == OWN);
        let staying = Vec::from_iter(all.iter().filter(|it| member == "Service" || is_own(it)));
        if staying.len() < all.len() {
            *names = json!(staying);
        }
        !staying.is_empty()
    });
    (!members.is_empty()).then_some(statement)
}

/// A policy needs a statement, and a queue without a policy would admit more. So one that matches no caller remains.
fn set_statements(policy: &mut Value, mut statements: Vec<Value>) {
    if statements.is_empty() {
        let first = items(&policy["Statement"]).into_iter().next();
        statements.extend(first.map(|it| denial_if(&it, "aws:userid", json!("none"))));
    }
    policy["Statement"] = statements.into();
}

/// The statement as a deny for all callers. It has no id, which must be unique.
fn denial(statement: &Value) -> Value {
    let mut members = statement.as_object().cloned().unwrap_or_default();
    members.remove("Sid");
    members.remove("NotPrincipal");
    members.insert("Effect".to_owned(), "Deny".into());
    members.insert("Principal".to_owned(), json!({ "AWS": "*" }));
    members.into()
}

/// The same for the callers whose `key` has one of `values`. A former test of that key goes, which denies no less.
fn denial_if(statement: &Value, key: &str, values: Value) -> Value {
    let mut statement = denial(statement);
    let tests = &mut statement["Condition"]["StringEquals"];
    if let Value::Object(tests) = tests {
        tests.retain(|name, _| !name.eq_ignore_ascii_case(key));
    }
    tests[key] = values;
    statement
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAYS: &str = "arn:aws:iam::111111111111:user/stays";
    const GONE: &str = "arn:aws:iam::111111111111:user/gone";

    fn statement(effect: &str, element: &str, names: &[&str]) -> Value {
        json!({ "Effect": effect, element: { "AWS": names }, "Action": "sqs:*", "Resource": "*" })
    }

    fn denial_of(condition: Option<Value>) -> Value {
        let mut denial = json!({ "Effect": "Deny", "Principal": { "AWS": "*" }, "Action": "sqs:*", "Resource": "*" });
        if let Some(condition) = condition {
            denial["Condition"] = json!({ "StringEquals": condition });
        }
        denial
    }

    #[test]
    fn a_confined_policy_allows_only_services_and_its_own_tenant() {
        let own = "arn:aws:iam::${account}:user/own";
        let denial = statement("Deny", "Principal", &[GONE]);
        let service = json!({ "Effect": "Allow", "Principal": { "Service": "s3.amazonaws.com" } });
        let mut everyone = statement("Allow", "Principal", &["*"]);
        let mixed = statement("Allow", "Principal", &[own, GONE]);
        let foreign = statement("Allow", "Principal", &["${root_account}"]);
        let mut policy = json!({ "Statement": [denial, service, everyone, mixed, foreign] });
        assert!(confine_to_owner(&mut policy));
        everyone["Condition"] = json!({ "StringEqualsIfExists": { "aws:PrincipalAccount": OWN } });
        let left = statement("Allow", "Principal", &[own]);
        assert_eq!(policy, json!({ "Statement": [denial, service, everyone, left] }));
    }

    #[test]
    fn a_policy_without_its_deleted_principals_allows_no_more() {
        for (before, after) in [
            (
                statement("Allow", "Principal", &[STAYS, "AIDAGONE"]),
                vec![statement("Allow", "Principal", &[STAYS])],
            ),
            (
                statement("Allow", "Principal", &["AIDAGONE"]),
                vec![denial_of(Some(json!({ "aws:userid": "none" })))],
            ),
            (
                statement("Deny", "Principal", &[GONE, STAYS, "arn:aws:iam::222222222222:root"]),
                vec![
                    denial_of(Some(json!({ "aws:PrincipalArn": [GONE] }))),
                    denial_of(Some(json!({ "aws:PrincipalAccount": ["222222222222"] }))),
                    statement("Deny", "Principal", &[STAYS]),
                ],
            ),
            (statement("Deny", "NotPrincipal", &["AIDAGONE"]), vec![denial_of(None)]),
        ] {
            let mut policy = json!({ "Statement": before });
            assert!(!drop_principals(&mut policy, &mut |name| name != STAYS).is_empty());
            assert_eq!(policy, json!({ "Statement": after }));
            Policy::parse(&policy.to_string(), PolicyKind::Queue).unwrap();
        }
    }
}
