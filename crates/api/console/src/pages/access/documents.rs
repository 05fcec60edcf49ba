//! The texts of policies: reading them as the visitor, and laying them out for people.

use iam::{EntityKind, Identity, IdentityRecord};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

/// A policy for a page.
#[derive(Serialize)]
pub(super) struct ShownDocument {
    text: String,
    /// The parts that do less than they say, such as a misspelt action.
    warnings: Vec<String>,
}

impl ShownDocument {
    pub(super) fn new(visit: &Visit, text: &str) -> Self {
        let region = visit.config.control.gate.region();
        let warnings = control::identities::warnings::of_policy(text, region);
        Self { text: indented(text), warnings }
    }
}

/// The number of the version in force.
pub(super) fn version_in_force(policy: &Identity) -> u32 {
    if let IdentityRecord::Policy(policy) = &policy.record { policy.default_version } else { 0 }
}

/// The text in force of a managed policy; `None` if the visitor may not read it.
pub(in crate::pages) async fn managed_text(
    visit: &Visit,
    arn: &str,
) -> Result<Option<String>, Problem> {
    let (iam, actor) = visit.iam()?;
    let Some(policy) = iam.get(&actor, EntityKind::Policy.named(arn)).await.unless_denied()? else {
        return Ok(None);
    };
    let version = iam.get_version(&actor, arn, version_in_force(&policy)).await.unless_denied()?;
    Ok(version.map(|(version, _)| version.text))
}

/// The field `document` of a form, with the line breaks that were typed.
pub(super) fn posted(visit: &Visit) -> Result<String, Problem> {
    Ok(visit.form.required("document")?.replace("\r\n", "\n"))
}

/// The statement at `index`, from 0.
pub(super) fn statement(policy: &str, index: usize) -> Option<String> {
    #[derive(Deserialize)]
    struct PolicyOutline<'a> {
        #[serde(borrow, rename = "Statement")]
        statements: &'a RawValue,
    }
    let PolicyOutline { statements } = serde_json::from_str(policy).ok()?;
    let list: Vec<&RawValue> =
        serde_json::from_str(statements.get()).unwrap_or_else(|_| vec![statements]);
    Some(indented(list.get(index)?.get()))
}

/// Lays out valid JSON. Unlike a round trip through a map, it keeps the order of keys and the spelling of numbers.
pub(in crate::pages) fn indented(json: &str) -> String {
    let (mut text, mut depth) = (String::new(), 0_usize);
    let (mut is_quoted, mut is_escaped) = (false, false);
    let line_break = |depth: usize| format!("\n{}", "  ".repeat(depth));
    for character in json.chars() {
        match character {
            _ if is_quoted => {
                is_quoted = is_escaped || character != '"';
                is_escaped = !is_escaped && character == '\\';
                text.push(character);
            }
            '{' | '[' => {
                depth += 1;
                text.extend([character.to_string(), line_break(depth)]);
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                text.truncate(text.trim_end().len());
                if !text.ends_with(['{', '[']) {
                    text += &line_break(depth);
                }
                text.push(character);
            }
            ',' => text.extend([",", &line_break(depth)]),
            ':' => text += ": ",
            _ if character.is_whitespace() => {}
            _ => {
                is_quoted = character == '"';
                text.push(character);
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_keeps_order_numbers_and_strings() {
        let text = indented(r#"{"z":[1.50, "a\"{ ,\\"],"a":{ }}"#);
        assert_eq!(text, "{\n  \"z\": [\n    1.50,\n    \"a\\\"{ ,\\\\\"\n  ],\n  \"a\": {}\n}");
        assert_eq!(indented(&text), text);
    }

    #[test]
    fn a_statement_is_found_in_a_list_or_alone() {
        let second = Some("{\n  \"Sid\": \"b\"\n}".to_owned());
        assert_eq!(statement(r#"{"Statement":[{"Sid":"a"},{"Sid":"b"}]}"#, 1), second);
        assert_eq!(statement(r#"{"Statement":{"Sid":"b"}}"#, 0), second);
        assert_eq!(statement(r#"{"Statement":{"Sid":"b"}}"#, 1), None);
    }
}
