//! Says in words which objects a rule selects, and what it does to them.

use types::units::ByteSize;
use xml::Element;

use super::classes::ClassChoice;
use super::form::conditions;

/// The whole rule, and the effects of the classes that it names. It has no control characters, which a form would change.
pub(super) fn description(rule: &Element, classes: &[ClassChoice]) -> String {
    let moves = || rule.all("Transition").chain(rule.all("NoncurrentVersionTransition"));
    let named = classes.iter().filter(|it| moves().any(|step| step.at("StorageClass") == it.name));
    let effects = named.map(|class| format!("{}: {}", class.name, class.effect));
    let sentences = Vec::from_iter(actions(rule).into_iter().chain(effects));
    format!("{}: {}", scope(rule), sentences.join(" ")).replace(char::is_control, "\u{fffd}")
}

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
    let age = match age {
        Some(count) => format!(" {} after they were replaced or deleted", days(&count.text)),
        None => " of any age".to_owned(),
    };
    let kept = step.find("NewerNoncurrentVersions");
    let kept = kept.map(|count| format!(", but {spare} the newest {} of each key", count.text));
    age + &kept.unwrap_or_default()
}
