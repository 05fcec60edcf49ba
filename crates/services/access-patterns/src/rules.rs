//! Writes lifecycle rules as the AWS CLI takes them.

use std::fmt::Write as _;

use lifecycle::{
    CurrentExpiration, FilterForm, LifecycleRule, LifecycleRules, NoncurrentTiming, RuleFilter,
    RuleTiming, TransitionMinimum,
};
use serde_json::{Value, json};
use types::StorageClass;
use usage::model::Hour;

/// Whether a prefix survives the client's XML. A changed prefix would select other objects.
pub(crate) fn fits_xml(prefix: &str) -> bool {
    !prefix
        .contains(|it: char| it.is_control() || matches!(it, '\u{2028}' | '\u{fffe}' | '\u{ffff}'))
}

/// Rewrites the notations that S3 refuses next to a new rule. Each rule selects the same objects afterwards.
pub(crate) fn use_filters(rules: &mut LifecycleRules) {
    for LifecycleRule { filter, .. } in &mut rules.rules {
        let sizes = filter.larger_than.iter().chain(&filter.smaller_than).count();
        let conditions = usize::from(filter.prefix.is_some()) + filter.tags.len() + sizes;
        filter.form = if conditions > 1 { FilterForm::Conjunction } else { FilterForm::Single };
    }
}

/// The text is printable ASCII without apostrophes, so it is safe in a terminal and within a shell's single quotes.
pub(crate) fn to_json(rules: &LifecycleRules) -> String {
    let document = json!({ "Rules": Value::from_iter(rules.rules.iter().map(rule)) });
    let mut text = String::new();
    for unit in document.to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') if byte != b'\'' => text.push(byte.into()),
            _ => _ = write!(text, "\\u{unit:04x}"),
        }
    }
    text
}

pub(crate) fn command(bucket: &str, json: &str, minimum: TransitionMinimum) -> String {
    let minimum = match minimum {
        TransitionMinimum::AllClasses => "",
        TransitionMinimum::ExceptArchives => {
            " --transition-default-minimum-object-size varies_by_storage_class"
        }
    };
    format!(
        "aws s3api put-bucket-lifecycle-configuration --bucket {bucket}{minimum} --lifecycle-configuration '{json}'"
    )
}

fn rule(rule: &LifecycleRule) -> Value {
    // No `..`: a new field must not vanish from the owner's rules.
    let LifecycleRule {
        id,
        is_enabled,
        filter,
        expiration,
        transitions,
        noncurrent_expiration,
        noncurrent_transitions,
        abort_after_days,
    } = rule;
    let expiration = expiration.map(|expiration| match expiration {
        CurrentExpiration::At(timing) => current(timing, None),
        CurrentExpiration::SoleMarkers(expires) => json!({ "ExpiredObjectDeleteMarker": expires }),
    });
    let steps = transitions.iter().map(|it| current(it.timing, Some(&it.class)));
    let old_steps = noncurrent_transitions.iter().map(|it| noncurrent(it.timing, Some(&it.class)));
    without_unset(json!({
        "ID": id,
        "Status": if *is_enabled { "Enabled" } else { "Disabled" },
        "Filter": conditions(filter),
        "Expiration": expiration,
        "Transitions": Value::from_iter(steps),
        "NoncurrentVersionExpiration": noncurrent_expiration.map(|it| noncurrent(it, None)),
        "NoncurrentVersionTransitions": Value::from_iter(old_steps),
        "AbortIncompleteMultipartUpload": abort_after_days.map(|it| json!({ "DaysAfterInitiation": it })),
    }))
}

fn conditions(RuleFilter { form, prefix, tags, larger_than, smaller_than }: &RuleFilter) -> Value {
    let is_and = *form == FilterForm::Conjunction;
    let tags =
        Vec::from_iter(tags.iter().map(|(key, value)| json!({ "Key": key, "Value": value })));
    let conditions = without_unset(json!({
        "Prefix": prefix,
        "Tag": tags.first().filter(|_| !is_and),
        "Tags": is_and.then_some(&tags),
        "ObjectSizeGreaterThan": larger_than,
        "ObjectSizeLessThan": smaller_than,
    }));
    if is_and { json!({ "And": conditions }) } else { conditions }
}

fn current(timing: RuleTiming, class: Option<&StorageClass>) -> Value {
    let class = class.map(StorageClass::as_str);
    without_unset(match timing {
        RuleTiming::Days(days) => json!({ "Days": days, "StorageClass": class }),
        RuleTiming::Date(date) => {
            json!({ "Date": Hour::of(date).to_string(), "StorageClass": class })
        }
    })
}

fn noncurrent(timing: NoncurrentTiming, class: Option<&StorageClass>) -> Value {
    without_unset(json!({
        "NoncurrentDays": timing.days,
        "NewerNoncurrentVersions": timing.newer_versions,
        "StorageClass": class.map(StorageClass::as_str),
    }))
}

fn without_unset(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !value.is_null() && !value.as_array().is_some_and(Vec::is_empty));
    }
    object
}
