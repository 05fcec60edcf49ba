//! The default encryption of a bucket.

use control::encryption::kms::ListKmsKeys;
use http::Method;
use serde_json::{Value, json};
use xml::Element;

use super::stored::{BucketStore, SettingKind, unless_unset};
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) const ENCRYPTION: SettingKind =
    SettingKind("encryption", "ServerSideEncryptionConfiguration");
const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";

/// The algorithm is empty if the operator has turned encryption off, and the bucket has no default of its own.
pub(super) fn view(root: &Element) -> Value {
    json!({
        "algorithm": root.at(&format!("Rule/{DEFAULT}/SSEAlgorithm")),
        "key": root.at(&format!("Rule/{DEFAULT}/KMSMasterKeyID")),
        "blocks_customer_keys": root.at("Rule/BlockedEncryptionTypes/EncryptionType") == "SSE-C",
    })
}

/// Whether a write that names no encryption gets a KMS key.
pub(in crate::pages) async fn defaults_to_kms(
    visit: &Visit,
    bucket: &str,
) -> Result<bool, Problem> {
    let root = BucketStore { client: visit.client()?, bucket }.read(ENCRYPTION).await?;
    Ok(root.at(&format!("Rule/{DEFAULT}/SSEAlgorithm")).starts_with("aws:kms"))
}

/// The enabled keys of the bucket's tenant. `None` unless the visitor is an operator of that tenant: no face lists keys.
pub(super) async fn key_choices(visit: &Visit, store: &BucketStore<'_>) -> Option<Vec<String>> {
    let tenant = visit.require_operator().ok()?.key.account.to_string();
    let call = store.call(Method::GET, ENCRYPTION.0).header("x-amz-expected-bucket-owner", &tenant);
    unless_unset(Box::pin(call.send()).await.map(drop)).ok()?;
    let keys = visit.operate(ListKmsKeys { tenant: Some(tenant) }).await.ok()?;
    Some(keys.into_iter().filter(|key| key.is_enabled).map(|key| key.name).collect())
}

/// Keeps the parts of the rule that the form lacks.
pub(super) async fn save(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let stored = store.read(ENCRYPTION).await?;
    let algorithm = visit.form.required("algorithm")?;
    let key = if algorithm == "aws:kms" { visit.form.text("key").trim() } else { "" };
    let default = Element::filled(DEFAULT, [("SSEAlgorithm", algorithm), ("KMSMasterKeyID", key)]);
    let mut rule = stored.find("Rule").cloned().unwrap_or_else(|| Element::leaf("Rule", ""));
    rule.set(DEFAULT, default);
    let written = store.write(ENCRYPTION, &Element::branch(ENCRYPTION.1, [rule])).await;
    written.map_err(|problem| if key.is_empty() { problem } else { problem.at("key") })?;
    Ok(Reply::Back)
}
