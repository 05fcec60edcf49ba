//! Says in words which objects a rule selects, and what it does to them.

use types::units::ByteSize;
use xml::Element;

use super::form::conditions;

pub(super) fn scope(rule: &Element) -> String {
    let phrase = |condition: &Element| {
        let size = ByteSize(condition.text.parse().unwrap_or_default());
        match condition.name.as_str() {
            "Prefix" if condition.text.is_empty() => None,
            "Prefix" => Some(format!("whose keys begin with “{}”", condition.text)),
            "Tag" => Some(format!("tagged {}={}", condition.at("Key"), condition.at("Value"))),
            "ObjectSizeGreaterThan" => Some(format!("larger than {size}")),
            "ObjectSizeLessThan" => Some(format!("smaller than {size}")),
            other => Some(format!("selected by {other}")),
        }
    };
    match conditions(rule).filter_map(phrase).collect::<Vec<_>>().join(", ") {
        phrases if phrases.is_empty() => "All objects".to_owned(),
        phrases => format!("Objects {phrases}"),
    }
}

/// In the order of an object's life.
pub(super) fn actions(rule: &Element) -> Vec<String> {
    let moves = rule.all("Transition");
    let moves = moves.map(|step| format!("Move to {}{}.", step.at("StorageClass"), when(step)));
    let expiry = rule.all("Expiration").map(|step| match step.at("ExpiredObjectDeleteMarker") {
        "true" => "Remove delete markers that hide no version.".to_owned(),
        "false" => "Keep delete markers.".to_owned(),
        _ => format!("Delete{}.", when(step)),
    });
    let old_moves = rule.all("NoncurrentVersionTransition").map(|step| {
        format!("Move old versions to {}{}.", step.at("StorageClass"), when_old(step, "leave"))
    });
    let old_expiry = rule.all("NoncurrentVersionExpiration");
    let old_expiry =
        old_expiry.map(|step| format!("Delete old versions{}.", when_old(step, "keep")));
    let uploads = rule.all("AbortIncompleteMultipartUpload").map(|step| {
        format!("Abort unfinished uploads after {}.", days(step.at("DaysAfterInitiation")))
    });
    moves.chain(expiry).chain(old_moves).chain(old_expiry).chain(uploads).collect()
}

fn days(count: &str) -> String {
    if count == "1" { "1 day".to_owned() } else { format!("{count} days") }
}

fn when(step: &Element) -> String {
    match step.at("Date").get(..10) {
        Some(date) => format!(" from {date}"),
        None => format!(" {} after the upload", days(step.at("Days"))),
    }
}

fn when_old(step: &Element, spare: &str) -> String {
    let age = step.find("NoncurrentDays");
    let age =
        age.map(|count| format!(" {} after they were replaced or deleted", days(&count.text)));
    let kept = step.find("NewerNoncurrentVersions");
    let kept = kept.map(|count| format!(", but {spare} the newest {}", count.text));
    age.into_iter().chain(kept).collect()
}
