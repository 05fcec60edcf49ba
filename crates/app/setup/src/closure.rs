//! The limit that *closes* a tenant: it refuses all requests of its callers and to its resources.
//!
//! It is an ordinary limit, which every release and a standby obey. Its `Id` has the tenant's own limit, so any later run
//! can open the tenant again.

use serde_json::{Value, json};

/// The audit log shows it as the cause of each refusal.
const SID: &str = "ClosedUntilTheSetupFileIsApplied";

pub(crate) fn is_closed(limit: Option<&str>) -> bool {
    limit.is_some_and(|text| saved_limit(text).is_some())
}

/// The limit that closes a tenant which has `limit`, and may be closed already.
pub(crate) fn closed(limit: Option<String>) -> String {
    let denial = json!({ "Sid": SID, "Effect": "Deny", "Action": "*", "Resource": "*" });
    let own = opened(limit).unwrap_or_default();
    json!({ "Version": "2012-10-17", "Id": own, "Statement": denial }).to_string()
}

/// The tenant's own limit.
pub(crate) fn opened(limit: Option<String>) -> Option<String> {
    let text = limit?;
    Some(saved_limit(&text).unwrap_or(text)).filter(|text| !text.is_empty())
}

/// The text that a closing limit has saved, which is empty for no limit.
fn saved_limit(text: &str) -> Option<String> {
    let tree: Value = serde_json::from_str(text).ok()?;
    tree["Id"].as_str().filter(|_| tree["Statement"]["Sid"] == SID).map(str::to_owned)
}
