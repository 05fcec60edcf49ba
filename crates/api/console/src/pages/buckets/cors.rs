//! The CORS rules of a bucket.

use serde_json::{Value, json};
use xml::Element;

use super::general::{NUMBER_MAX, whole_number};
use super::stored::{BucketStore, SettingKind, fingerprint, rule_position};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) const CORS: SettingKind = SettingKind("cors", "CORSConfiguration");

/// The fields that are lists, and their elements.
const LISTS: [(&str, &str); 4] = [
    ("origins", "AllowedOrigin"),
    ("methods", "AllowedMethod"),
    ("headers", "AllowedHeader"),
    ("exposed", "ExposeHeader"),
];

pub(super) fn view(rule: &Element) -> Value {
    let mut view = json!({ "seen": fingerprint(rule), "max_age": rule.at("MaxAgeSeconds") });
    for (field, element) in LISTS {
        view[field] = rule.all(element).map(|node| node.text.as_str()).collect();
    }
    view
}

pub(super) async fn save(visit: &Visit) -> Outcome {
    let (store, form) = (BucketStore::of(visit)?, &visit.form);
    let mut root = store.read(CORS).await?;
    let position = match form.optional("seen") {
        Some(seen) => rule_position(&root, seen)?,
        None => {
            root.children.push(Element::leaf("CORSRule", ""));
            root.children.len() - 1
        }
    };
    let rule = &mut root.children[position];
    for (field, element) in LISTS {
        let words = form.all(field).flat_map(|text| text.split([',', ' ', '\t', '\r', '\n']));
        // A browser's origin has no final slash, but an address that was copied from it has.
        let words = words.map(|word| word.trim_end_matches('/')).filter(|word| !word.is_empty());
        rule.set(element, words.map(|word| Element::leaf(element, word)));
    }
    for (field, element) in &LISTS[..2] {
        rule.find(element).ok_or_else(|| Problem::invalid("Name at least one.").at(field))?;
    }
    let max_age = whole_number(form, "max_age", 0..=NUMBER_MAX)?;
    rule.set(
        "MaxAgeSeconds",
        (!max_age.is_empty()).then(|| Element::leaf("MaxAgeSeconds", &max_age)),
    );
    store.write(CORS, &root).await.map_err(|problem| {
        match LISTS.iter().find(|(_, element)| problem.message.starts_with(element)) {
            Some((field, _)) => problem.at(field),
            None => problem,
        }
    })?;
    Ok(Reply::Back)
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let mut root = store.read(CORS).await?;
    root.children.remove(rule_position(&root, visit.form.text("seen"))?);
    store.write(CORS, &root).await?;
    Ok(Reply::Back)
}
