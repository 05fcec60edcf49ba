//! Digests of the settings that a file declares for tenants, buckets, tables and queues. From them a start knows which
//! settings the file has changed, and leaves the others as operators have set them since.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use control::setup::{SetupAction, SetupChange};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use setup_file::{SetupFile, TenantSetup};

use crate::access::AccessSetting;
use crate::execute::ChangeList;
use crate::plan::{PlannedStep, SettingName, SetupPlan, StepAction};
use crate::tenants::{limits_of, quota_of};

/// With this, the history stays within the size of a value.
const APPLIED_MAX_BYTES: usize = 220_000;
/// The most digests of one subject. Each `apply` may add some.
const DIGESTS_MAX: usize = 64;

/// The digests of each setting by its name, under the id of its tenant, bucket, table or queue. No secret goes into them.
pub(crate) struct Declarations(BTreeMap<String, BTreeMap<String, SettingDigests>>);

/// Several spellings of a value have one meaning, and a file that only respells a setting has not changed it.
struct SettingDigests {
    /// Of the value as it is written. Release 0.4 knows only this one.
    spelled: String,
    /// Of the spelling that all others have in common.
    plain: String,
    /// Of the spelling with bare numbers and booleans, in which release 0.4 may have applied it.
    bare: String,
}

/// The declarations that were applied whole.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AppliedSettings {
    /// The digests of each subject with spaces between them, the latest first.
    applied: BTreeMap<String, String>,
    /// Set once a subject has found no room. A start then changes none that the record lacks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_full: bool,
}

fn short_digest(value: &Value, digits: usize) -> String {
    let hash = digest(&SHA256, value.to_string().as_bytes());
    types::hex::encode(hash.as_ref()).chars().take(digits).collect()
}

fn subject_id(tenant: Option<&str>, kind: &str, name: &str) -> String {
    short_digest(&json!([tenant, kind, name]), 16)
}

fn subject_of(change: &SetupChange) -> String {
    subject_id(change.tenant.as_deref(), &change.kind, &change.name)
}

/// The words of a change's fields. They name its settings before any remark in brackets.
fn words_of(change: &SetupChange) -> impl Iterator<Item = &str> {
    let names = change.fields.iter().filter_map(|field| field.split(" (").next());
    names.flat_map(str::split_whitespace)
}

fn sets(step: &PlannedStep, setting: &SettingName) -> bool {
    step.account == setting.account
        && step.change.kind == setting.kind
        && step.change.name == setting.name
        && words_of(&step.change).any(|word| word == setting.field)
}

fn title_of(change: &SetupChange) -> String {
    let SetupChange { tenant, kind, name, .. } = change;
    let of_tenant =
        tenant.as_ref().filter(|_| kind != "tenant").map(|it| format!(" of tenant {it}"));
    format!("{kind} {name}{}", of_tenant.unwrap_or_default())
}

/// The bytes of a member of a JSON object.
fn entry_len(subject: &str, digests: &str) -> usize {
    subject.len() + digests.len() + r#""":"","#.len()
}

/// Texts for all numbers and booleans, an object for JSON in a text, and an item for a list of one.
fn plain(value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        Value::Bool(_) | Value::Number(_) => value.to_string().into(),
        Value::String(text) if text.is_empty() => json!({}),
        Value::String(text) => match serde_json::from_str(text) {
            Ok(object @ Value::Object(_)) => plain(&object),
            _ => value.clone(),
        },
        Value::Array(items) => match items.as_slice() {
            [only] => plain(only),
            _ => items.iter().map(plain).collect(),
        },
        Value::Object(members) => {
            let sorted = BTreeMap::from_iter(members);
            sorted.into_iter().map(|(name, member)| (name.clone(), plain(member))).collect()
        }
    }
}

fn bare(value: &Value) -> Value {
    match value {
        Value::String(text) => match serde_json::from_str(text) {
            Ok(scalar @ (Value::Bool(_) | Value::Number(_))) => scalar,
            _ => value.clone(),
        },
        Value::Array(items) => items.iter().map(bare).collect(),
        Value::Object(members) => members.iter().map(|it| (it.0.clone(), bare(it.1))).collect(),
        _ => value.clone(),
    }
}

/// A quota in the units that an export gives it.
fn exact_quota(value: &Value) -> Option<Value> {
    let limits = limits_of(&serde_json::from_value(value.clone()).ok()?).ok()?;
    Some(json!(quota_of(limits).unwrap_or_default()))
}

impl SettingDigests {
    fn of(name: &str, value: &Value) -> Self {
        let digest = |value: &Value| short_digest(&json!([name, value]), 8);
        let quota = (name == "quota").then(|| exact_quota(value)).flatten();
        let plain = plain(quota.as_ref().unwrap_or(value));
        Self { spelled: digest(value), plain: digest(&plain), bare: digest(&bare(value)) }
    }

    fn matches(&self, digest: &str) -> bool {
        [&self.spelled, &self.plain, &self.bare].into_iter().any(|it| it == digest)
    }
}

impl Declarations {
    pub(crate) fn of(file: &SetupFile) -> Self {
        let mut all = BTreeMap::new();
        let others = file.tenants.iter().map(|(label, tenant)| (Some(label.as_str()), tenant));
        for (label, tenant) in others.chain([(None, &file.root)]) {
            let mut add = |kind: &str, name: &str, settings: Value| {
                let given = settings.as_object().into_iter().flatten().filter(|it| !it.1.is_null());
                let digests = given.map(|it| (it.0.clone(), SettingDigests::of(it.0, it.1)));
                all.insert(subject_id(label, kind, name), digests.collect());
            };
            let TenantSetup { email, uses_acls, limit, public_access_block, quota, .. } = tenant;
            let own = json!({
                "email": email,
                "uses_acls": uses_acls,
                "limit": limit,
                "public_access_block": public_access_block,
                "quota": quota,
            });
            add("tenant", label.unwrap_or("root"), own);
            tenant.buckets.iter().for_each(|(name, it)| add("bucket", name, json!(it)));
            tenant.tables.iter().for_each(|(name, it)| add("table", name, json!(it)));
            for (name, queue) in &tenant.queues {
                let mut settings = queue.attributes.clone();
                settings.insert("Tags".to_owned(), json!(queue.tags));
                add("queue", name, json!(settings));
            }
        }
        Self(all)
    }

    /// The digests of the declared settings that a change concerns.
    fn digests_of(&self, change: &SetupChange) -> Vec<&SettingDigests> {
        let Some(settings) = self.0.get(&subject_of(change)) else { return Vec::new() };
        words_of(change).filter_map(|word| settings.get(word)).collect()
    }
}

impl AppliedSettings {
    /// Whether the settings of a change were applied as they are declared now, so that an operator has made the difference.
    fn is_by_hand(&self, change: &SetupChange, declared: &Declarations) -> bool {
        if change.action != SetupAction::Change {
            return false;
        }
        let Some(known) = self.applied.get(&subject_of(change)) else { return self.is_full };
        let digests = declared.digests_of(change);
        !digests.is_empty()
            && digests.iter().all(|digest| known.split(' ').any(|it| digest.matches(it)))
    }

    /// Drops the steps that would undo an operator's change, and those that need a dropped one. The latter
    /// also leave `declared`, so that a later start does not take them for applied.
    pub(crate) fn keep_changes_by_hand(&self, plan: &mut SetupPlan, declared: &mut Declarations) {
        let by_hand = plan.steps.extract_if(.., |step| self.is_by_hand(&step.change, declared));
        let by_hand = Vec::from_iter(by_hand);
        let mut substituted = Vec::new();
        for need in &plan.needs {
            let Some(cause) = by_hand.iter().find(|it| sets(it, &need.needed)) else { continue };
            let dropped = Vec::from_iter(plan.steps.extract_if(.., |it| sets(it, &need.dependent)));
            let Some(mut step) = dropped.into_iter().next() else { continue };
            if let Some(settings) = declared.0.get_mut(&subject_of(&step.change)) {
                settings.remove(need.dependent.field);
            }
            let substitute = plan.substitutes.iter().find(|it| it.0 == need.dependent);
            let effect =
                if substitute.is_some() { "; all but its new public statements apply" } else { "" };
            plan.kept.push(format!(
                "{}: the file's {} is not set, because it needs the file's {} of {}{effect}",
                title_of(&step.change),
                need.dependent.field,
                need.needed.field,
                title_of(&cause.change)
            ));
            if let (Some((_, text)), StepAction::SetAccess(_, setting)) =
                (substitute, &mut step.action)
            {
                *setting = AccessSetting::Policy(Some(text.clone()));
                substituted.push(step);
            }
        }
        plan.steps.append(&mut substituted);
        let mut kept = ChangeList::default();
        by_hand.iter().for_each(|step| kept.add(&step.change));
        for change in &kept.changes {
            plan.kept.push(format!(
                "{}: it was changed in the cluster (it differs in: {})",
                title_of(change),
                change.fields.join(", ")
            ));
        }
    }

    /// Precedes the creation of a subject. After a kill, its missing settings must not pass for an operator's change.
    pub(crate) fn forget_subject(&mut self, creation: &SetupChange) {
        self.applied.remove(&subject_of(creation));
    }

    /// Precedes the changes of a start, even of one that finds its file applied, so that a later file can return to a former value.
    pub(crate) fn forget_replaced(&mut self, declared: &Declarations) {
        for (subject, settings) in &declared.0 {
            let Some(known) = self.applied.get_mut(subject) else { continue };
            let staying =
                known.split(' ').filter(|digest| settings.values().any(|it| it.matches(digest)));
            *known = Vec::from_iter(staying).join(" ");
        }
    }

    /// Former digests stay, because an operator's `apply` is a change by hand for the file of the next start.
    pub(crate) fn add(&mut self, declared: &Declarations) {
        let mut len: usize = self.applied.iter().map(|it| entry_len(it.0, it.1)).sum();
        for (subject, settings) in declared.0.iter().filter(|(_, it)| !it.is_empty()) {
            let known = self.applied.remove(subject);
            len -= known.as_ref().map_or(0, |it| entry_len(subject, it));
            let present = settings.values().flat_map(|it| [it.spelled.as_str(), it.plain.as_str()]);
            let former = known.iter().flat_map(|it| it.split_whitespace());
            let mut digests = Vec::new();
            for digest in present.chain(former) {
                if !digests.contains(&digest) {
                    digests.push(digest);
                }
            }
            digests.truncate(DIGESTS_MAX);
            let text = digests.join(" ");
            if len + entry_len(subject, &text) <= APPLIED_MAX_BYTES {
                len += entry_len(subject, &text);
                self.applied.insert(subject.clone(), text);
            } else {
                self.is_full = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(buckets: Value) -> Declarations {
        Declarations::of(&serde_json::from_value(json!({ "buckets": buckets })).unwrap())
    }

    fn change(bucket: &str, field: &str) -> SetupChange {
        SetupChange {
            action: SetupAction::Change,
            tenant: None,
            kind: "bucket".to_owned(),
            name: bucket.to_owned(),
            fields: vec![field.to_owned()],
        }
    }

    #[test]
    fn only_a_setting_that_the_file_has_changed_is_set_again() {
        let file = |tag: &str| declared(json!({ "b": { "tags": { "a": tag }, "policy": {} } }));
        let mut applied = AppliedSettings::default();
        applied.add(&file("first"));
        // This start is killed before it is complete.
        applied.forget_replaced(&file("second"));
        for tag in ["first", "second"] {
            assert!(applied.is_by_hand(&change("b", "no policy"), &file(tag)));
            assert!(!applied.is_by_hand(&change("b", "tags (not its policy)"), &file(tag)));
        }
        applied.add(&file("second"));
        applied.add(&file("of an operator"));
        assert!(applied.is_by_hand(&change("b", "tags"), &file("second")));
    }

    #[test]
    fn a_respelled_setting_is_not_set_again() {
        let policy = json!({ "Statement": [{ "Action": ["s3:*"] }] });
        for (field, first, same, other) in [
            ("cors", json!({ "Age": "60" }), json!({ "Age": 60 }), json!({ "Age": 61 })),
            ("cors", json!({ "Age": 60 }), json!({ "Age": "60" }), json!({})),
            ("policy", policy, json!(r#"{ "Statement": { "Action": "s3:*" } }"#), json!({})),
            (
                "quota",
                json!({ "size": "1GiB" }),
                json!({ "size": "1024MiB" }),
                json!({ "size": "1GB" }),
            ),
        ] {
            let file = |value: &Value| declared(json!({ "b": { field: value } }));
            let mut applied = AppliedSettings::default();
            applied.add(&file(&first));
            assert!(!applied.is_by_hand(&change("b", field), &file(&other)), "{other}");
            applied.forget_replaced(&file(&same));
            assert!(applied.is_by_hand(&change("b", field), &file(&same)), "{same}");
        }
    }

    #[test]
    fn a_digest_of_release_0_4_still_counts() {
        let digest = short_digest(&json!(("cors", json!({ "Age": 60 }))), 8);
        let applied = BTreeMap::from([(subject_id(None, "bucket", "b"), digest)]);
        let applied = AppliedSettings { applied, is_full: false };
        for age in [json!(60), json!("60")] {
            let file = declared(json!({ "b": { "cors": { "Age": age } } }));
            assert!(applied.is_by_hand(&change("b", "cors"), &file), "{age}");
        }
    }

    #[test]
    fn a_full_record_lets_a_start_undo_nothing() {
        let names = Vec::from_iter((0..8000).map(|number| format!("b{number}")));
        let file =
            declared(names.iter().map(|name| (name.clone(), json!({ "cors": {} }))).collect());
        let mut applied = AppliedSettings::default();
        applied.add(&file);
        assert!(json!(applied).to_string().len() < APPLIED_MAX_BYTES + 100);
        assert!(names.iter().all(|name| applied.is_by_hand(&change(name, "no cors"), &file)));
    }
}
