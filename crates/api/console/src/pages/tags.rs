//! The tags of buckets and of objects, which have one document.

use std::collections::BTreeMap;

use xml::Element;

use crate::fields::Fields;
use crate::problem::Problem;

/// A key with its new value, or with none to remove it.
pub(super) type TagChange<'a> = (&'a str, Option<&'a str>);

pub(super) fn of(tagging: &Element) -> BTreeMap<&str, &str> {
    let tags = tagging.all("TagSet").flat_map(|set| &set.children);
    tags.map(|tag| (tag.at("Key"), tag.at("Value"))).collect()
}

pub(super) fn typed(form: &Fields) -> Result<TagChange<'_>, Problem> {
    Ok((form.required("key")?, Some(form.text("value").trim())))
}

/// The element `TagSet` after a change.
pub(super) fn changed(tagging: &Element, (key, value): TagChange<'_>) -> Element {
    let others = of(tagging).into_iter().filter(|(own, _)| *own != key);
    let tags = others.chain(value.map(|value| (key, value))).map(|(key, value)| {
        Element::branch("Tag", [Element::leaf("Key", key), Element::leaf("Value", value)])
    });
    Element::branch("TagSet", tags)
}

/// Names the field that S3's refusal speaks of.
pub(super) fn blame(problem: Problem) -> Problem {
    let is_value = problem.message.to_lowercase().contains("value");
    problem.at(if is_value { "value" } else { "key" })
}
