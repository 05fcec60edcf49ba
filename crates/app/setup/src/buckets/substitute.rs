//! The policy that a start sets in place of a public one, if an operator has blocked public policies since.
//!
//! The file's denials and its other private statements must not wait, because the file's identities rely on them.

use serde_json::Value;
use tenancy::identity::{StorePolicyError, StoredPolicy};
use tenancy::policy::{Policy, PolicyKind};
use types::BucketName;

use crate::failure::StepResult;
use crate::handles::SetupHandles;
use crate::principals::items;

/// The file's policy, in which nothing is public that is not public today. `None` if that changes nothing.
pub(super) async fn of_policy(
    control: &SetupHandles,
    bucket: &BucketName,
    wanted: &str,
    stored: Option<&str>,
) -> StepResult<Option<String>> {
    let kind = PolicyKind::Bucket(bucket);
    let tree: Value = serde_json::from_str(wanted).unwrap_or_default();
    let with = |statements: &[Value]| {
        let mut policy = tree.clone();
        policy["Statement"] = statements.into();
        policy.to_string()
    };
    let is_public = |statement: &Value| {
        Policy::parse(&with(std::slice::from_ref(statement)), kind).is_ok_and(|it| it.is_public())
    };
    let former: Value = serde_json::from_str(stored.unwrap_or_default()).unwrap_or_default();
    let former = items(&former["Statement"]);
    let mut statements = items(&tree["Statement"]);
    if statements.iter().all(|it| former.contains(it) || !is_public(it)) {
        return Ok(Some(wanted.to_owned()));
    }
    statements.retain(|it| !is_public(it));
    // What is public today stays so, together with the denials that confine it.
    if former.iter().any(is_public) {
        let staying = former.iter().filter(|it| it["Effect"] == "Deny" || is_public(it));
        let staying = Vec::from_iter(staying.filter(|it| !statements.contains(it)).cloned());
        let both = [statements.as_slice(), &staying].concat();
        let is_valid = match StoredPolicy::validate(&*control.kv, &with(&staying), kind).await {
            Err(StorePolicyError::Kv(error)) => return Err(error.into()),
            valid => valid.is_ok() && Policy::parse(&with(&both), kind).is_ok(),
        };
        if is_valid {
            statements = both;
        }
    }
    let is_same =
        statements.len() == former.len() && statements.iter().all(|it| former.contains(it));
    Ok((!is_same && !statements.is_empty()).then(|| with(&statements)))
}
