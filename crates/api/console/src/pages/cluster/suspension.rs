//! Disables a tenant by a statement in the operator's limit on it, which the gate applies to every request.
//!
//! The other statements of a limit stay, so enabling the tenant brings back the limit that it had.

use serde_json::{Value, json};

use crate::problem::Problem;

const SID: &str = "TenantDisabled";

pub(super) fn is_disabled(limit: Option<&str>) -> bool {
    parse(limit).is_ok_and(|(_, statements)| statements.contains(&denial()))
}

/// The limit with or without the statement; `None` if no statement is left.
pub(super) fn switched(limit: Option<&str>, is_disabled: bool) -> Result<Option<String>, Problem> {
    let (mut policy, mut statements) = parse(limit)?;
    statements.retain(|statement| *statement != denial());
    statements.extend(is_disabled.then(denial));
    Ok((!statements.is_empty()).then(|| {
        policy.insert("Statement".to_owned(), statements.into());
        Value::from(policy).to_string()
    }))
}

fn denial() -> Value {
    json!({ "Sid": SID, "Effect": "Deny", "Action": "*", "Resource": "*" })
}

fn parse(limit: Option<&str>) -> Result<(serde_json::Map<String, Value>, Vec<Value>), Problem> {
    let text = limit.unwrap_or(r#"{"Version":"2012-10-17"}"#);
    let mut policy: serde_json::Map<_, _> =
        serde_json::from_str(text).map_err(Problem::internal)?;
    let statements = match policy.remove("Statement") {
        Some(Value::Array(statements)) => statements,
        single => Vec::from_iter(single),
    };
    Ok((policy, statements))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enabling_brings_back_the_earlier_limit() {
        let allow = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
        let single = json!({ "Statement": allow }).to_string();
        let listed = json!({ "Statement": [allow] }).to_string();
        for (before, after) in [(None, None), (Some(&*single), Some(&*listed))] {
            let disabled = switched(before, true).expect("a policy");
            assert!(!is_disabled(before) && is_disabled(disabled.as_deref()));
            assert_eq!(switched(disabled.as_deref(), true).expect("a policy"), disabled);
            assert_eq!(switched(disabled.as_deref(), false).expect("a policy").as_deref(), after);
        }
    }
}
