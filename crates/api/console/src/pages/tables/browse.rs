//! The items of a table or an index: a scan, or a query once the partition key is given.
//!
//! The URL has the partition key in `p0` to `p3` and the sort key in `s0` to `s3`. `is` compares the last given part of the sort key.

use serde_json::{Value, json};

use super::shape::{KeySchema, TableClient, list_of, table_arn};
use super::{filter, grid};
use crate::fields::Fields;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const PAGE_ITEMS: usize = 50;
/// `Limit` counts the items that a request examines, so a page with a filter takes up to this many requests.
const STEPS_MAX: usize = 100;
const PAGE_BYTES: usize = 1 << 20;
const PARAMETERS: [&str; 15] = [
    "index",
    "p0",
    "p1",
    "p2",
    "p3",
    "s0",
    "s1",
    "s2",
    "s3",
    "is",
    "and",
    "descending",
    "attribute",
    "has",
    "value",
];

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (table, query) = (TableClient::of(visit)?, &visit.query);
    let shape = table.describe().await.unless_denied()?;
    let mut indexes = shape.iter().flat_map(|shape| &shape.indexes);
    let index = indexes.find(|index| index.name == query.text("index")).map(|index| &index.keys);
    let own_keys = shape.as_ref().map(|shape| &shape.keys);
    let keys = index.or(own_keys);
    let (reply, refusal) = match read(&table, query, keys).await {
        Ok(reply) => (reply, None),
        Err(problem) if matches!(problem.status.as_u16(), 400 | 403) => {
            (Value::Null, Some(problem))
        }
        Err(problem) => return Err(problem),
    };
    let start = Link::to(["tables", table.name]);
    let first = PARAMETERS.iter().fold(start, |link, name| link.with(name, query.text(name)));
    let last_key = reply.get("LastEvaluatedKey").filter(|key| !key.is_null());
    let next = last_key.map(|key| first.clone().with("after", &key.to_string()));
    let data = json!({
        "table": table.name,
        "shape": shape,
        "keys": keys,
        "may_put": visit.may("dynamodb:PutItem", &table_arn(visit, table.name)?).await?,
        "asked": Value::from_iter(PARAMETERS.map(|name| (name, query.text(name)))),
        "grid": grid::of(list_of(&reply["Items"]), own_keys, index),
        "is_denied": refusal.as_ref().is_some_and(Problem::is_denied),
        "refusal": refusal,
        "first": query.optional("after").map(|_| first.as_str()),
        "next": next.as_ref().map(Link::as_str),
    });
    Reply::page("tables/browse.html", data)
}

async fn read(
    table: &TableClient<'_>,
    query: &Fields,
    keys: Option<&KeySchema>,
) -> Result<Value, Problem> {
    let condition = key_condition(query, keys.unwrap_or(&KeySchema::default()))?;
    let operation = if condition.is_some() { "Query" } else { "Scan" };
    let mut input = condition.unwrap_or_default();
    input["Limit"] = PAGE_ITEMS.into();
    filter::add(query, &mut input)?;
    if let Some(index) = query.optional("index") {
        input["IndexName"] = index.into();
    }
    if let Some(after) = query.optional("after") {
        let malformed = |_| Problem::invalid("The link to this page is incomplete.");
        input["ExclusiveStartKey"] = serde_json::from_str(after).map_err(malformed)?;
    }
    let steps = if input.get("FilterExpression").is_some() { STEPS_MAX } else { 1 };
    let mut items = Vec::new();
    let mut bytes = 0;
    for _ in 0..steps {
        let mut reply = table.call(operation, input.clone()).await?;
        bytes += reply["Items"].to_string().len();
        items.extend_from_slice(list_of(&reply["Items"]));
        input["ExclusiveStartKey"] = reply["LastEvaluatedKey"].take();
        if input["ExclusiveStartKey"].is_null() || items.len() >= PAGE_ITEMS || bytes >= PAGE_BYTES
        {
            break;
        }
    }
    Ok(json!({ "Items": items, "LastEvaluatedKey": input["ExclusiveStartKey"] }))
}

/// The input of Query; `None` if no field of a key is filled.
fn key_condition(query: &Fields, keys: &KeySchema) -> Result<Option<Value>, Problem> {
    let partition = keys.partition.iter().zip(&PARAMETERS[1..]);
    let parts: Vec<_> = partition.chain(keys.sort.iter().zip(&PARAMETERS[5..])).collect();
    let Some(last) = parts.iter().rposition(|(_, field)| !query.text(field).is_empty()) else {
        return Ok(None);
    };
    let (mut names, mut values, mut terms) = (json!({}), json!({}), Vec::new());
    for (at, (key, field)) in parts.iter().enumerate().take(keys.partition.len().max(last + 1)) {
        let mut bind = |field: &str| {
            let text = if key.kind == "S" { query.text(field) } else { query.text(field).trim() };
            if text.is_empty() {
                let message = format!("This query needs a value for {}.", key.name);
                return Err(Problem::invalid(message).at(field));
            }
            values[format!(":{field}")] = json!({ &key.kind: text });
            Ok(())
        };
        bind(field)?;
        names[format!("#{field}")] = key.name.as_str().into();
        let is_compared = at == last && at >= keys.partition.len();
        terms.push(match if is_compared { query.text("is") } else { "" } {
            "begins" => format!("begins_with(#{field}, :{field})"),
            "between" => bind("and").map(|()| format!("#{field} BETWEEN :{field} AND :and"))?,
            sign @ ("<" | "<=" | ">" | ">=") => format!("#{field} {sign} :{field}"),
            _ => format!("#{field} = :{field}"),
        });
    }
    Ok(Some(json!({
        "KeyConditionExpression": terms.join(" AND "),
        "ExpressionAttributeNames": names,
        "ExpressionAttributeValues": values,
        "ScanIndexForward": !query.is_checked("descending"),
    })))
}

#[cfg(test)]
mod tests {
    use super::super::shape::KeyAttribute;
    use super::*;

    #[test]
    fn the_comparison_applies_to_the_last_given_sort_key() {
        let key = |name: &str| KeyAttribute { name: name.into(), kind: "S".into() };
        let keys = KeySchema { partition: vec![key("a")], sort: vec![key("b"), key("c")] };
        for (query, expected) in [
            ("is=between", Ok(Value::Null)),
            ("p0=x&is=begins", Ok(json!("#p0 = :p0"))),
            ("p0=x&s0=y&is=begins", Ok(json!("#p0 = :p0 AND begins_with(#s0, :s0)"))),
            ("p0=x&s0=y&s1=z&is=<", Ok(json!("#p0 = :p0 AND #s0 = :s0 AND #s1 < :s1"))),
            ("p0=x&s0=y&is=between", Err("and".to_owned())),
            ("s0=y", Err("p0".to_owned())),
        ] {
            let input = key_condition(&Fields::parse(query.as_bytes()).expect("fields"), &keys);
            let found =
                input.map(|input| input.unwrap_or_default()["KeyConditionExpression"].take());
            assert_eq!(
                found.map_err(|problem| problem.field.expect("a field")),
                expected,
                "{query}"
            );
        }
    }
}
