//! The default encryption of a bucket.

use serde_json::{Value, json};
use xml::Element;

use super::stored::{BucketStore, SettingKind};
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
