//! The documents of settings, and their comparison across servers that spell them differently.

use bytes::Bytes;
use s3_client::Observed;
use serde_json::{Value, json};
use xml::Element;

/// The tag of a bucket that lists its pending settings. It is no part of the setting `tagging`.
pub(super) const PENDING_TAG: &str = "undercroft-mirror-pending";
const ALGORITHM: &str = "Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setting {
    Encryption,
    Tagging,
    PublicAccessBlock,
    Policy,
    Cors,
    Website,
    Logging,
    ObjectLock,
    Quota,
    Notification,
    Versioning,
    Lifecycle,
}

/// Two documents are equal if they mean the same.
#[derive(Clone, Debug)]
pub(super) enum SettingDocument {
    Xml(Element),
    Json(Value),
}

impl Setting {
    /// In the order of their copy.
    pub(super) const ALL: [Self; 12] = [
        Self::Encryption,
        Self::Tagging,
        Self::PublicAccessBlock,
        Self::Policy,
        Self::Cors,
        Self::Website,
        Self::Logging,
        Self::ObjectLock,
        Self::Quota,
        Self::Notification,
        Self::Versioning,
        Self::Lifecycle,
    ];

    /// Its parameter in requests.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Encryption => "encryption",
            Self::Tagging => "tagging",
            Self::PublicAccessBlock => "publicAccessBlock",
            Self::Policy => "policy",
            Self::Cors => "cors",
            Self::Website => "website",
            Self::Logging => "logging",
            Self::ObjectLock => "object-lock",
            Self::Quota => "quota",
            Self::Notification => "notification",
            Self::Versioning => "versioning",
            Self::Lifecycle => "lifecycle",
        }
    }

    /// The root element of its document; `None` for JSON.
    fn root(self) -> Option<&'static str> {
        Some(match self {
            Self::Policy | Self::Quota => return None,
            Self::Encryption => "ServerSideEncryptionConfiguration",
            Self::Tagging => "Tagging",
            Self::PublicAccessBlock => "PublicAccessBlockConfiguration",
            Self::Cors => "CORSConfiguration",
            Self::Website => "WebsiteConfiguration",
            Self::Logging => "BucketLoggingStatus",
            Self::ObjectLock => "ObjectLockConfiguration",
            Self::Notification => "NotificationConfiguration",
            Self::Versioning => "VersioningConfiguration",
            Self::Lifecycle => "LifecycleConfiguration",
        })
    }

    /// The others protect or watch the target's bucket, and some sources cannot have them.
    pub(super) fn is_removable(self) -> bool {
        matches!(self, Self::Tagging | Self::Policy | Self::Cors | Self::Website | Self::Lifecycle)
    }

    /// Reads a store's answer. An empty document is absent, and one of another kind is unknown.
    pub(super) fn parse(self, answer: Observed<Bytes>) -> Observed<SettingDocument> {
        let read = |bytes: Bytes| {
            self.document(&bytes).ok_or_else(|| "its document is malformed".to_owned())
        };
        let document = answer.known().and_then(|bytes| bytes.map(read).transpose());
        document.map(|found| found.filter(|it| !it.is_empty())).into()
    }

    fn document(self, bytes: &[u8]) -> Option<SettingDocument> {
        let Some(root) = self.root() else {
            let value = serde_json::from_slice::<Value>(bytes).ok().filter(Value::is_object)?;
            return Some(SettingDocument::Json(if self == Self::Quota {
                quota(&value)
            } else {
                value
            }));
        };
        let mut root = Element::parse(bytes, root).ok()?;
        if self == Self::Tagging {
            for set in &mut root.children {
                set.children.retain(|tag| tag.at("Key") != PENDING_TAG);
            }
        }
        Some(SettingDocument::Xml(root))
    }

    /// Whether a bucket may have this value without a choice of its owner: from its server, or from its preparation.
    pub(super) fn is_default(self, document: &SettingDocument) -> bool {
        let SettingDocument::Xml(root) = document else { return false };
        match self {
            Self::Encryption => {
                root.at(ALGORITHM) == "AES256"
                    && root.at("Rule/BlockedEncryptionTypes/EncryptionType") != "SSE-C"
            }
            Self::PublicAccessBlock => root.children.iter().all(|flag| flag.text == "true"),
            Self::ObjectLock => root.at("Rule/DefaultRetention/Mode").is_empty(),
            Self::Versioning => root.at("Status") == "Enabled",
            _ => false,
        }
    }
}

/// MinIO's releases name the limit differently.
fn quota(stored: &Value) -> Value {
    match stored["quota"].as_u64().max(stored["size"].as_u64()) {
        None | Some(0) => json!({}),
        Some(bytes) => json!({ "quota": bytes, "size": bytes, "quotatype": "hard" }),
    }
}

impl SettingDocument {
    pub(super) fn versioning(status: &str) -> Self {
        Self::Xml(Element::branch("VersioningConfiguration", [Element::leaf("Status", status)]))
    }

    /// The text at a path of elements; empty if there is none.
    pub(super) fn at(&self, path: &str) -> &str {
        match self {
            Self::Xml(root) => root.at(path),
            Self::Json(_) => "",
        }
    }

    /// The statements of a policy.
    pub(super) fn statements(&self) -> &[Value] {
        let Self::Json(policy) = self else { return &[] };
        let all = &policy["Statement"];
        all.as_array().map_or(std::slice::from_ref(all), Vec::as_slice)
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        const NAMESPACE: &str = r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#;
        match self {
            Self::Xml(root) => root.to_string().replacen('>', NAMESPACE, 1).into(),
            Self::Json(value) => value.to_string().into(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.meaning().is_empty()
    }

    fn meaning(&self) -> String {
        match self {
            Self::Xml(root) => xml_terms(root).join(","),
            Self::Json(value) => json_meaning(value),
        }
    }
}

impl PartialEq for SettingDocument {
    fn eq(&self, other: &Self) -> bool {
        self.meaning() == other.meaning()
    }
}

/// One term for each child that has an effect.
fn xml_terms(parent: &Element) -> Vec<String> {
    let mut terms = Vec::new();
    for child in &parent.children {
        let name = child.name.as_str();
        let text = child.text.as_str();
        match name {
            // Servers make these up.
            "Id" | "ID" | "ExpiryUpdatedAt" => {}
            // A rule's prefix may stand in these, or without them.
            "Filter" | "And" => terms.extend(xml_terms(child)),
            "EventBridgeConfiguration" => terms.push(name.to_owned()),
            _ if !child.children.is_empty() => {
                let inner = xml_terms(child);
                if !inner.is_empty() {
                    terms.push(format!("{name}({})", inner.join(",")));
                }
            }
            "Key" | "Value" | "Prefix" if !text.is_empty() => {
                terms.push(format!("{name}={text:?}"))
            }
            _ if ["", "false"].contains(&text.trim()) => {}
            "MfaDelete" if text == "Disabled" => {}
            "Name" => terms.push(format!("{name}={:?}", text.to_lowercase())),
            "Date" => terms.push(format!("{name}={:?}", text.replace(".000Z", "Z"))),
            _ => terms.push(format!("{name}={text:?}")),
        }
    }
    // Among these rules the first match wins.
    if !["CORSConfiguration", "RoutingRules"].contains(&parent.name.as_str()) {
        terms.sort();
    }
    terms
}

/// In a policy, lists are sets, and a single value is a list of one.
fn json_meaning(value: &Value) -> String {
    let mut terms: Vec<String> = match value {
        Value::Object(fields) => fields
            .iter()
            .filter(|(name, _)| !["Id", "ID", "Sid"].contains(&name.as_str()))
            .map(|(name, inner)| {
                let is_everyone = ["Principal", "NotPrincipal"].contains(&name.as_str())
                    && is_bare_wildcard(inner);
                let meaning = if is_everyone {
                    json_meaning(&json!({ "AWS": "*" }))
                } else {
                    json_meaning(inner)
                };
                format!("{name:?}:{meaning}")
            })
            .collect(),
        Value::Array(items) => items.iter().map(json_meaning).collect(),
        Value::String(text) => return format!("{text:?}"),
        other => return format!("\"{other}\""),
    };
    terms.sort();
    terms.dedup();
    if terms.len() > 1 { format!("({})", terms.join(",")) } else { terms.concat() }
}

/// A server may keep any of these spellings, or store `"*"` for the others.
fn is_bare_wildcard(principal: &Value) -> bool {
    [json!("*"), json!({ "*": "*" }), json!({ "*": ["*"] })].contains(principal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(setting: Setting, text: &str) -> Observed<SettingDocument> {
        setting.parse(Observed::Present(text.to_owned().into()))
    }

    #[test]
    fn rules_are_compared_whole() {
        let rule = |filter: &str, days: u32| {
            format!("<Rule>{filter}<Expiration><Days>{days}</Days></Expiration></Rule>")
        };
        let rules = |all: [String; 2]| {
            parsed(
                Setting::Lifecycle,
                &format!("<LifecycleConfiguration>{}</LifecycleConfiguration>", all.concat()),
            )
        };
        let original = rules([rule("<Prefix>tmp/</Prefix>", 1), rule("", 3650)]);
        let respelled = rules([
            rule("<ID>x</ID><Filter/>", 3650),
            rule("<Filter><Prefix>tmp/</Prefix></Filter>", 1),
        ]);
        assert_eq!(original, respelled);
        assert_ne!(original, rules([rule("<Prefix>tmp/</Prefix>", 3650), rule("", 1)]));
    }

    #[test]
    fn policies_differ_by_their_conditions_and_not_by_their_spelling() {
        let policy = |statement: Value| {
            parsed(Setting::Policy, &json!({ "Statement": [statement] }).to_string())
        };
        let plain = policy(json!({ "Principal": "*", "Action": ["a", "b"] }));
        assert_eq!(
            plain,
            policy(json!({ "Sid": "", "Principal": { "AWS": ["*"] }, "Action": ["b", "a"] }))
        );
        assert_eq!(plain, policy(json!({ "Principal": { "*": ["*"] }, "Action": ["a", "b"] })));
        let condition = json!({ "Bool": { "aws:SecureTransport": "false" } });
        assert_ne!(
            plain,
            policy(json!({ "Principal": "*", "Action": ["a", "b"], "Condition": condition }))
        );
    }

    #[test]
    fn a_cut_or_foreign_document_is_unknown() {
        for setting in Setting::ALL {
            for text in ["<html></html>", "<LifecycleConfiguration><Rule>", "{\"Statement\":["] {
                assert!(parsed(setting, text).is_unknown(), "{setting:?} {text}");
            }
        }
        assert_eq!(parsed(Setting::Versioning, "<VersioningConfiguration/>"), Observed::Absent);
    }
}
