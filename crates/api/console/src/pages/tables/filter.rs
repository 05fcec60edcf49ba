//! The filter of the Items tab on any attribute: `attribute`, `has` and `value` in the URL.

use serde_json::{Value, json};

use crate::fields::Fields;
use crate::problem::Problem;

/// DynamoDB refuses numbers with more digits.
const NUMBER_MAX_CHARS: usize = 38;

/// Adds the filter to the `input` of a scan or a query. The user names no type, so the value matches each that it can spell.
pub(super) fn add(query: &Fields, input: &mut Value) -> Result<(), Problem> {
    let text = query.text("value");
    let attribute = query.text("attribute");
    if attribute.is_empty() {
        let unnamed = || Problem::invalid("Name the attribute to compare.").at("attribute");
        return if text.is_empty() { Ok(()) } else { Err(unnamed()) };
    }
    input["ExpressionAttributeNames"]["#f"] = attribute.into();
    let comparison = query.text("has");
    if let "exists" | "not_exists" = comparison {
        input["FilterExpression"] = format!("attribute_{comparison}(#f)").into();
        return Ok(());
    }
    let mut terms = Vec::new();
    for (name, value) in readings(text, comparison) {
        input["ExpressionAttributeValues"][name] = value;
        terms.push(match comparison {
            "contains" => format!("contains(#f, {name})"),
            "begins" => format!("begins_with(#f, {name})"),
            sign @ ("<" | ">") => format!("#f {sign} {name}"),
            _ => format!("#f = {name}"),
        });
    }
    let any = terms.join(" OR ");
    input["FilterExpression"] =
        if comparison == "<>" { format!("NOT ({any})") } else { any }.into();
    Ok(())
}

/// The values that `text` can stand for in this comparison, by their placeholders.
fn readings(text: &str, comparison: &str) -> Vec<(&'static str, Value)> {
    let mut values = vec![(":text", json!({ "S": text }))];
    if comparison != "begins" && is_number(text.trim()) {
        values.push((":number", json!({ "N": text.trim() })));
    }
    if let ("" | "<>", Ok(flag)) = (comparison, text.trim().parse::<bool>()) {
        values.push((":flag", json!({ "BOOL": flag })));
    }
    values
}

fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text).replacen('.', "", 1);
    (1..=NUMBER_MAX_CHARS).contains(&digits.len()) && digits.bytes().all(|it| it.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_matches_each_type_that_it_can_spell() {
        for (query, expected) in [
            ("has=contains", Value::Null),
            ("attribute=a&value=open", json!("#f = :text")),
            ("attribute=a&value=1e5", json!("#f = :text")),
            ("attribute=a&value=-1.5&has=>", json!("#f > :text OR #f > :number")),
            ("attribute=a&value=true&has=<>", json!("NOT (#f = :text OR #f = :flag)")),
            ("attribute=a&value=1&has=begins", json!("begins_with(#f, :text)")),
            ("attribute=a&has=not_exists", json!("attribute_not_exists(#f)")),
        ] {
            let mut input = Value::Null;
            add(&Fields::parse(query.as_bytes()).expect("fields"), &mut input).expect("valid");
            assert_eq!(input["FilterExpression"], expected, "{query}");
        }
    }
}
