//! The policy of a form: the signer's limits on its fields, its file and its time.
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTConstructPolicy.html>

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use types::{UnixMillis, limits};

use super::reader::FormFields;
use crate::address::clip;
use crate::dates::parse_iso8601;
use crate::error::{ApiError, ApiResult, Code};

/// The fields that need no condition, with those that begin with `x-ignore-`.
const EXEMPT_FIELDS: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

/// The lengths of a file that no policy limits.
pub(super) const ANY_LENGTH: RangeInclusive<u64> = 0..=limits::PUT_MAX_BYTES;

/// A parsed policy.
#[derive(Debug)]
pub(super) struct FormPolicy {
    expiration: UnixMillis,
    conditions: Vec<FieldCondition>,
    /// The lengths that all conditions `content-length-range` allow.
    pub(super) lengths: RangeInclusive<u64>,
}

#[derive(Debug)]
struct FieldCondition {
    /// In lower case.
    field: String,
    value: String,
    is_prefix: bool,
}

impl FormPolicy {
    /// Reads the field `policy`.
    pub(super) fn parse(base64: &str) -> ApiResult<Self> {
        let compact: Vec<u8> = base64.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
        let text = STANDARD.decode(compact).map_err(|_| invalid("invalid Base64 encoding."))?;
        let document = serde_json::from_slice(&strict_json(&text));
        let Ok(Value::Object(document)) = document else { return Err(invalid("Invalid JSON.")) };
        if let Some(name) =
            document.keys().find(|name| !["expiration", "conditions"].contains(&name.as_str()))
        {
            return Err(invalid(&format!("Unexpected: '{}'", clip(name))));
        }
        let expiration = document.get("expiration").and_then(Value::as_str);
        let expiration = expiration.ok_or_else(|| invalid("Policy missing expiration."))?;
        let expiration = parse_iso8601(expiration).filter(|_| expiration.ends_with('Z'));
        let expiration =
            expiration.ok_or_else(|| invalid("'expiration' must be like 2030-01-31T12:00:00Z."))?;
        let conditions = document.get("conditions").and_then(Value::as_array);
        let mut policy = Self { expiration, conditions: Vec::new(), lengths: ANY_LENGTH };
        for condition in conditions.ok_or_else(|| invalid("Policy missing conditions."))? {
            let refusal =
                || invalid(&format!("Invalid Condition: {}", clip(&condition.to_string())));
            policy.add(condition).ok_or_else(refusal)?;
        }
        Ok(policy)
    }

    fn add(&mut self, condition: &Value) -> Option<()> {
        let (field, value, is_prefix) = match condition {
            Value::Object(pair) if pair.len() == 1 => {
                pair.iter().next().map(|(field, value)| (field.as_str(), value, false))?
            }
            Value::Array(list) => {
                let [operator, first, second] = &list[..] else { return None };
                let is_prefix = match operator.as_str()?.to_ascii_lowercase().as_str() {
                    "eq" => false,
                    "starts-with" => true,
                    "content-length-range" => {
                        let (min, max): (u64, u64) =
                            (text(first)?.parse().ok()?, text(second)?.parse().ok()?);
                        self.lengths =
                            min.max(*self.lengths.start())..=max.min(*self.lengths.end());
                        return Some(());
                    }
                    _ => return None,
                };
                (first.as_str()?.strip_prefix('$')?, second, is_prefix)
            }
            _ => return None,
        };
        self.conditions.push(FieldCondition {
            field: field.to_ascii_lowercase(),
            value: text(value)?,
            is_prefix,
        });
        Some(())
    }

    /// Requires that the policy has not expired, that every condition holds, and that every field has one. An absent field is empty.
    pub(super) fn check(&self, fields: &FormFields, now: UnixMillis) -> ApiResult<()> {
        if now >= self.expiration {
            return Err(denied("Policy expired."));
        }
        let holds =
            |it: &&FieldCondition| it.holds(fields.get(&it.field).map_or("", String::as_str));
        if let Some(FieldCondition { field, value, is_prefix }) =
            self.conditions.iter().find(|it| !holds(it))
        {
            let operator = if *is_prefix { "starts-with" } else { "eq" };
            let is_secret = field.ends_with("-customer-key") || field == "x-amz-security-token";
            let (field, value) =
                (clip(field), if is_secret { "…".to_owned() } else { clip(value) });
            return Err(denied(&format!(
                "Policy Condition failed: [\"{operator}\", \"${field}\", \"{value}\"]"
            )));
        }
        let is_covered = |name: &str| {
            EXEMPT_FIELDS.contains(&name)
                || name.starts_with("x-ignore-")
                || self.conditions.iter().any(|condition| condition.field == name)
        };
        match fields.keys().find(|name| !is_covered(name)) {
            Some(name) => Err(denied(&format!("Extra input fields: {}", clip(name)))),
            None => Ok(()),
        }
    }
}

impl FieldCondition {
    fn holds(&self, value: &str) -> bool {
        match (self.is_prefix, self.field.as_str()) {
            (false, _) => value == self.value,
            // A browser takes the last type of a list.
            (true, "content-type") => {
                value.split(',').all(|one| one.trim().starts_with(&self.value))
            }
            (true, _) => value.starts_with(&self.value),
        }
    }
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Rewrites AWS's additions to JSON: the escapes `\$` and `\v`, and a comma before a closing bracket.
fn strict_json(mut text: &[u8]) -> Vec<u8> {
    let (mut strict, mut is_in_string) = (Vec::with_capacity(text.len()), false);
    loop {
        let (same, rest): (&[u8], _) = match text {
            [] => return strict,
            [b'\\', b'$', rest @ ..] => (b"$", rest),
            [b'\\', b'v', rest @ ..] => (b"\\u000b", rest),
            [b'\\', _, ..] => text.split_at(2),
            [b',', rest @ ..]
                if !is_in_string && matches!(rest.trim_ascii_start(), [b']' | b'}', ..]) =>
            {
                (b"", rest)
            }
            _ => text.split_at(1),
        };
        is_in_string ^= same == b"\"";
        strict.extend_from_slice(same);
        text = rest;
    }
}

fn invalid(what: &str) -> ApiError {
    ApiError::with(Code::InvalidPolicyDocument, format!("Invalid Policy: {what}"))
}

fn denied(what: &str) -> ApiError {
    ApiError::with(Code::AccessDenied, format!("Invalid according to Policy: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(conditions: &str) -> ApiResult<FormPolicy> {
        let text = format!(
            r#"{{"expiration": "1970-01-01T00:00:01.000Z", "conditions": [{conditions}]}}"#
        );
        FormPolicy::parse(&STANDARD.encode(text))
    }

    #[test]
    fn every_condition_must_hold_and_every_field_needs_one() {
        let policy = parse(
            r#"{"Acl": "a\"\$,]"}, ["STARTS-with", "$key", "in/"], ["starts-with", "$Content-Type", "image/"],
               ["eq", "$x-amz-meta-a", ""], ["content-length-range", "2", 9], ["content-length-range", 1, 5],"#,
        );
        let policy = policy.expect("a policy");
        assert_eq!(policy.lengths, 2..=5);
        let allows = |name: &str, value: &str, now| {
            let fields =
                [("acl", "a\"$,]"), ("key", "in/k"), ("content-type", "image/png"), (name, value)];
            let fields = fields
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            policy.check(&fields, UnixMillis(now)).is_ok()
        };
        assert!(allows("x-ignore-a", "1", 999) && allows("content-type", "image/a, image/b", 0));
        assert!(!allows("policy", "", 1000));
        for (name, value) in [
            ("acl", "a"),
            ("key", "IN/k"),
            ("content-type", "image/png,text/html"),
            ("x-amz-meta-a", "1"),
            ("x-amz-meta-b", ""),
        ] {
            assert!(!allows(name, value, 0), "{name}");
        }
    }

    #[test]
    fn conditions_that_are_not_understood_are_refused() {
        for condition in [
            "{}",
            r#"{"a": "1", "b": "2"}"#,
            r#"{"a": ["1"]}"#,
            r#"["eq", "key", "k"]"#,
            r#"["in", "$key", "k"]"#,
            r#"["content-length-range", 0]"#,
            r#"["content-length-range", -1, 5]"#,
            r#"], "more": ["#,
        ] {
            let refusal = parse(condition).err().map(|error| error.code());
            assert_eq!(refusal, Some(Code::InvalidPolicyDocument), "{condition}");
        }
    }
}
