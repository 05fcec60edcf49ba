//! Creates, edits and deletes one item. No form replaces a change that its user has not seen.

use http::StatusCode;
use serde_json::{Value, json};

use super::item_text::{self, summary, write_plain, write_typed};
use super::shape::{TableClient, TypedItem, table_arn};
use crate::pages::buckets::stored::fingerprint;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const CONDITION_FAILED: &str = "ConditionalCheckFailedException";
const OFFERS: &[&str] = &["dynamodb:PutItem", "dynamodb:UpdateItem", "dynamodb:DeleteItem"];

/// The key in the URL, as typed JSON.
fn asked_key(visit: &Visit) -> Result<TypedItem, Problem> {
    let key = item_text::read(visit.query.text("key"), true);
    key.map_err(|_| Problem::invalid("The link names no item."))
}

async fn fetch(table: &TableClient<'_>, key: &TypedItem) -> Result<Option<TypedItem>, Problem> {
    let mut reply = table.call("GetItem", json!({ "Key": key, "ConsistentRead": true })).await?;
    serde_json::from_value(reply["Item"].take()).map_err(Problem::internal)
}

/// The editor's data. `first` are the names of the key.
fn editor(visit: &Visit, item: &TypedItem, first: &[&str]) -> Value {
    let plain = write_plain(item, first);
    let has_plain = plain.is_some();
    let plain = plain.filter(|_| visit.query.text("format") != "typed");
    json!({
        "table": visit.path.text("table"),
        "key": visit.query.text("key"),
        "key_names": first,
        "has_plain": has_plain,
        "format": if plain.is_some() { "plain" } else { "typed" },
        "text": plain.unwrap_or_else(|| write_typed(item, first)),
    })
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (table, key) = (TableClient::of(visit)?, asked_key(visit)?);
    let stored = fetch(&table, &key).await?;
    // A refused form keeps its text even if the item is gone.
    if stored.is_none() && visit.form.optional("item").is_none() {
        return Err(Problem::not_found("The table has no item with this key."));
    }
    let shape = table.describe().await.unless_denied()?;
    let names: Vec<_> = match &shape {
        Some(shape) => shape.keys.all().map(|part| part.name.as_str()).collect(),
        None => key.keys().map(String::as_str).collect(),
    };
    let mut data = editor(visit, stored.as_ref().unwrap_or(&key), &names);
    data["label"] = names.iter().filter_map(|name| key.get(*name)).map(summary).collect();
    data["seen"] = stored.map(|item| fingerprint(&json!(item))).into();
    data["may"] = json!(visit.may_each(OFFERS, &table_arn(visit, table.name)?).await?);
    Reply::page("tables/item.html", data)
}

/// With a `key`, the editor begins with a copy of that item.
pub(super) async fn show_new(visit: &Visit) -> Outcome {
    let table = TableClient::of(visit)?;
    let keys = table.describe().await?.keys;
    let original = match visit.query.optional("key") {
        Some(_) => fetch(&table, &asked_key(visit)?).await?,
        None => None,
    };
    let blank = keys.all().map(|part| {
        (part.name.clone(), json!({ &part.kind: if part.kind == "N" { "0" } else { "" } }))
    });
    let item = original.unwrap_or_else(|| blank.collect());
    let names: Vec<_> = keys.all().map(|part| part.name.as_str()).collect();
    let mut data = editor(visit, &item, &names);
    data["label"] = Value::Null;
    data["may"] = json!(visit.may_each(OFFERS, &table_arn(visit, table.name)?).await?);
    Reply::page("tables/item.html", data)
}

fn typed_item(visit: &Visit) -> Result<TypedItem, Problem> {
    let item = item_text::read(visit.form.required("item")?, visit.form.text("format") == "typed");
    item.map_err(|message| Problem::invalid(message).at("item"))
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let (table, item) = (TableClient::of(visit)?, typed_item(visit)?);
    let keys = table.describe().await?.keys;
    let key = keys.key_of(&item).ok_or_else(|| {
        let names: Vec<_> = keys.all().map(|part| part.name.as_str()).collect();
        Problem::invalid(format!("The item needs its key: {}.", names.join(" and "))).at("item")
    })?;
    let absent = Value::from_iter(key.keys().map(|name| (name, json!({ "Exists": false }))));
    let written = table.call("PutItem", json!({ "Item": item, "Expected": absent })).await;
    written.map_err(|problem| match &*problem.code {
        CONDITION_FAILED => {
            let message = "An item with this key exists. Change the key, or edit that item.";
            Problem::new(StatusCode::CONFLICT, "ItemExists", message).at("item")
        }
        _ => problem.at("item"),
    })?;
    Ok(Reply::Go(Link::to(["tables", table.name, "item"]).with("key", &json!(key).to_string())))
}

fn changed() -> Problem {
    let message = "Nothing was changed: another request has changed or deleted this item since you opened it.";
    Problem::new(StatusCode::CONFLICT, "Changed", message)
}

/// The item, if it is still the one that the form was made from.
async fn unchanged(visit: &Visit, table: &TableClient<'_>) -> Result<TypedItem, Problem> {
    let stored = fetch(table, &asked_key(visit)?).await?;
    stored.filter(|item| fingerprint(&json!(item)) == visit.form.text("seen")).ok_or_else(changed)
}

/// The condition that an item has these values. Unlike an expression, this form has no limit on the number of attributes.
fn expecting(item: &TypedItem) -> Value {
    item.iter().map(|(name, value)| (name, json!({ "Value": value }))).collect()
}

pub(super) async fn save(visit: &Visit) -> Outcome {
    let (table, key, item) = (TableClient::of(visit)?, asked_key(visit)?, typed_item(visit)?);
    if let Some((name, _)) = key.iter().find(|(name, value)| item.get(*name) != Some(value)) {
        let message = format!(
            "The key of an item cannot change: restore {name}. Duplicate makes an item with another key."
        );
        return Err(Problem::invalid(message).at("item"));
    }
    let stored = unchanged(visit, &table).await?;
    if stored == item {
        return Ok(Reply::Back);
    }
    let (mut expected, mut updates) = (expecting(&stored), json!({}));
    for name in stored.keys().filter(|name| !item.contains_key(*name)) {
        updates[name] = json!({ "Action": "DELETE" });
    }
    for (name, value) in item.iter().filter(|(name, value)| stored.get(*name) != Some(value)) {
        updates[name] = json!({ "Action": "PUT", "Value": value });
        if !stored.contains_key(name) {
            expected[name] = json!({ "Exists": false });
        }
    }
    // An update also keeps an attribute that another request adds at this moment. Some users may only put.
    let update = json!({ "Key": key, "AttributeUpdates": updates, "Expected": expected });
    let mut written = table.call("UpdateItem", update).await;
    if written.as_ref().is_err_and(Problem::is_denied) {
        written = table.call("PutItem", json!({ "Item": item, "Expected": expected })).await;
    }
    match written {
        Ok(_) => Ok(Reply::Back),
        Err(problem) if problem.code == CONDITION_FAILED => Err(changed()),
        Err(problem) => Err(problem.at("item")),
    }
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let table = TableClient::of(visit)?;
    let expected = expecting(&unchanged(visit, &table).await?);
    match table.call("DeleteItem", json!({ "Key": asked_key(visit)?, "Expected": expected })).await
    {
        Ok(_) => Ok(Reply::Go(Link::to(["tables", table.name]))),
        Err(problem) if problem.code == CONDITION_FAILED => Err(changed()),
        Err(problem) => Err(problem),
    }
}
