//! The small settings of a bucket: versioning, object lock, tags and quota; and its deletion.

use std::ops::RangeInclusive;

use control::accounting::quotas::{LimitValue, SetBucketQuota};
use http::Method;
use serde_json::{Value, json};
use xml::Element;

use super::stored::{BucketStore, SettingKind};
use crate::fields::Fields;
use crate::pages::tags::{self, TagChange};
use crate::problem::Problem;
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

pub(super) const VERSIONING: SettingKind = SettingKind("versioning", "VersioningConfiguration");
pub(super) const OBJECT_LOCK: SettingKind = SettingKind("object-lock", "ObjectLockConfiguration");
pub(super) const TAGGING: SettingKind = SettingKind("tagging", "Tagging");

/// The largest number that S3's documents take.
pub(super) const NUMBER_MAX: u32 = i32::MAX.unsigned_abs();

/// The digits in a field; empty if the field is.
pub(super) fn whole_number(
    form: &Fields,
    name: &str,
    range: RangeInclusive<u32>,
) -> Result<String, Problem> {
    let Some(text) = form.optional(name) else { return Ok(String::new()) };
    let number = text.parse::<u32>().ok().filter(|number| range.contains(number));
    number.map(|number| number.to_string()).ok_or_else(|| {
        let message = match range.into_inner() {
            (least, NUMBER_MAX) => format!("Write a whole number, at least {least}."),
            (least, most) => format!("Write a whole number from {least} to {most}."),
        };
        Problem::invalid(message).at(name)
    })
}

pub(super) fn versioning(status: &str) -> Element {
    Element::branch(VERSIONING.1, [Element::leaf("Status", status)])
}

pub(super) async fn enable_versioning(visit: &Visit) -> Outcome {
    BucketStore::of(visit)?.write(VERSIONING, &versioning("Enabled")).await?;
    Ok(Reply::Back)
}

pub(super) async fn suspend_versioning(visit: &Visit) -> Outcome {
    BucketStore::of(visit)?.write(VERSIONING, &versioning("Suspended")).await?;
    Ok(Reply::Back)
}

pub(super) fn lock_view(root: &Element) -> Value {
    let default = |name: &str| root.at(&format!("Rule/DefaultRetention/{name}"));
    let unit = if default("Years").is_empty() { "Days" } else { "Years" };
    json!({
        "is_on": root.at("ObjectLockEnabled") == "Enabled",
        "mode": default("Mode"),
        "period": default(unit).parse::<u32>().ok(),
        "unit": unit,
    })
}

pub(super) async fn set_lock(visit: &Visit) -> Outcome {
    let mut root = Element::branch(OBJECT_LOCK.1, [Element::leaf("ObjectLockEnabled", "Enabled")]);
    if let Some(mode) = visit.form.optional("mode").filter(|mode| *mode != "none") {
        let is_years = visit.form.text("unit") == "Years";
        let (unit, most) = if is_years { ("Years", 100) } else { ("Days", 36_500) };
        visit.form.required("period")?;
        let period = whole_number(&visit.form, "period", 1..=most)?;
        let default = Element::filled("DefaultRetention", [("Mode", mode), (unit, &period)]);
        root.children.push(Element::branch("Rule", default));
    }
    BucketStore::of(visit)?.write(OBJECT_LOCK, &root).await?;
    Ok(Reply::Back)
}

pub(super) async fn set_tag(visit: &Visit) -> Outcome {
    change_tag(visit, tags::typed(&visit.form)?).await.map_err(tags::blame)
}

pub(super) async fn delete_tag(visit: &Visit) -> Outcome {
    change_tag(visit, (visit.form.text("key"), None)).await
}

async fn change_tag(visit: &Visit, change: TagChange<'_>) -> Outcome {
    let store = BucketStore::of(visit)?;
    let set = tags::changed(&store.read(TAGGING).await?, change);
    let set = Some(set).filter(|set| !set.children.is_empty());
    store.write(TAGGING, &Element::branch(TAGGING.1, set)).await?;
    Ok(Reply::Back)
}

/// A size without rounding, so that saving a form leaves an untouched limit as it is.
pub(super) fn exact_size(bytes: u64) -> String {
    let prefixes = ["K", "M", "G", "T", "P"].into_iter().zip(1..);
    let units = prefixes.flat_map(|(prefix, power)| {
        [(1000_u64.pow(power), prefix, "B"), (1024_u64.pow(power), prefix, "iB")]
    });
    let fitting = units.filter(|(unit, ..)| bytes > 0 && bytes.is_multiple_of(*unit)).max();
    let (unit, prefix, suffix) = fitting.unwrap_or((1, "", "B"));
    format!("{} {prefix}{suffix}", bytes / unit)
}

pub(super) async fn set_quota(visit: &Visit) -> Outcome {
    let limit = |name| Some(LimitValue::Text(visit.form.optional(name).unwrap_or("none").into()));
    let bucket = visit.path.text("bucket").to_owned();
    let change = SetBucketQuota { bucket, size: limit("size"), objects: limit("objects") };
    Box::pin(visit.operate(change)).await.map_err(|problem| {
        let is_objects = problem.message.contains("limit on objects");
        problem.at(if is_objects { "objects" } else { "size" })
    })?;
    Ok(Reply::Back)
}

pub(super) async fn delete_bucket(visit: &Visit) -> Outcome {
    let BucketStore { client, bucket } = BucketStore::of(visit)?;
    Box::pin(client.bucket(Method::DELETE, bucket).send()).await.map_err(|mut problem| {
        if problem.code == "BucketNotEmpty" {
            let advice = "The bucket is not empty. Delete its objects, old versions and delete markers first.";
            problem.message = advice.to_owned();
        }
        problem
    })?;
    Ok(Reply::Go(Link::to(["buckets"])))
}

#[cfg(test)]
mod tests {
    use types::units::ByteSize;

    use super::*;

    #[test]
    fn an_exact_size_reads_back() {
        for (bytes, text) in
            [(0, "0 B"), (1025, "1025 B"), (10 << 30, "10 GiB"), (2_000_000_000_000, "2 TB")]
        {
            assert_eq!(exact_size(bytes), text);
            assert_eq!(text.parse::<ByteSize>().expect("a size").0, bytes);
        }
    }
}
