//! Turns a setting of the source into the document that the target should have.

use minio_forms::policy::{PolicyPlace, translate, without_anonymous_tests};
use serde_json::Value;
use xml::Element;

use super::document::{Setting, SettingDocument};
use crate::stores::StoreKind;

pub(super) struct SettingTranslation {
    pub(super) source: StoreKind,
    pub(super) target: StoreKind,
    /// A sentence for each part that the target cannot have.
    pub(super) left_out: Vec<String>,
}

impl SettingTranslation {
    /// MinIO answers these with a default of its own, or cannot store them.
    pub(super) fn skips(&self, setting: Setting) -> bool {
        matches!(setting, Setting::Logging | Setting::PublicAccessBlock)
            && (self.source.is_minios() || self.target == StoreKind::Minio)
    }

    /// `None` if nothing remains to copy. The source does have the setting, so the target's own must then stay.
    pub(super) fn apply(
        &mut self,
        setting: Setting,
        document: SettingDocument,
    ) -> Option<SettingDocument> {
        let translated = match (setting, document) {
            (Setting::Encryption, document) => self.encryption(document)?,
            (Setting::Versioning, document) => self.versioning(&document),
            (Setting::Policy, SettingDocument::Json(policy)) => {
                SettingDocument::Json(self.policy(policy)?)
            }
            (Setting::Lifecycle, SettingDocument::Xml(root)) if self.leaves_minio() => {
                SettingDocument::Xml(with_filters(root))
            }
            (Setting::Notification, SettingDocument::Xml(root)) if self.leaves_minio() => {
                SettingDocument::Xml(self.without_reads(root))
            }
            (_, document) => document,
        };
        Some(translated).filter(|it| !it.is_empty())
    }

    fn leaves_minio(&self) -> bool {
        self.source.is_minios() && self.target != StoreKind::Minio
    }

    /// AWS and Undercroft report AES256 for a bucket whose owner chose nothing, and other servers may lack it.
    fn encryption(&mut self, document: SettingDocument) -> Option<SettingDocument> {
        let is_chosen = self.source.is_minios() || !Setting::Encryption.is_default(&document);
        match self.target {
            StoreKind::Undercroft => Some(document),
            _ if !is_chosen => None,
            StoreKind::Minio => {
                self.left_out
                    .push("its default encryption stays behind: see `mc encrypt set`".to_owned());
                None
            }
            _ => Some(document),
        }
    }

    fn versioning(&mut self, document: &SettingDocument) -> SettingDocument {
        if !document.at("ExcludedPrefixes/Prefix").is_empty()
            || document.at("ExcludeFolders") == "true"
        {
            let cause = "its versioning excludes prefixes or folders; the target versions all keys";
            self.left_out.push(cause.to_owned());
        }
        SettingDocument::versioning(document.at("Status"))
    }

    fn policy(&mut self, policy: Value) -> Option<Value> {
        if self.target == StoreKind::Minio {
            return Some(without_anonymous_tests(policy));
        }
        if !self.leaves_minio() {
            return Some(policy);
        }
        let Ok(translated) = translate(&policy, PolicyPlace::Bucket) else {
            self.left_out.push("its policy cannot be translated".to_owned());
            return None;
        };
        self.left_out.extend(translated.narrowings.iter().map(|it| format!("in its policy, {it}")));
        serde_json::from_str(&translated.text?).ok()
    }

    /// By default `mc event add` asks for events of reads, which only MinIO has.
    fn without_reads(&mut self, mut root: Element) -> Element {
        let is_read =
            |it: &Element| it.name == "Event" && it.text.starts_with("s3:ObjectAccessed:");
        if root.children.iter().flat_map(|rule| &rule.children).any(is_read) {
            self.left_out
                .push("its notifications of reads stay behind: reads cause no events".to_owned());
        }
        for rule in &mut root.children {
            rule.children.retain(|it| !is_read(it));
        }
        root.children.retain(|rule| rule.find("Event").is_some());
        root
    }
}

/// MinIO's lifecycle rules as AWS would have them: each has a filter.
fn with_filters(mut root: Element) -> Element {
    root.children.retain(|child| child.name != "ExpiryUpdatedAt");
    for rule in &mut root.children {
        if rule.find("Filter").is_none() && rule.find("Prefix").is_none() {
            rule.children.push(Element::leaf("Filter", ""));
        }
    }
    root
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(text: &str) -> SettingDocument {
        SettingDocument::Xml(Element::parse_trusted(text.as_bytes()).unwrap())
    }

    fn between(source: StoreKind, target: StoreKind) -> SettingTranslation {
        SettingTranslation { source, target, left_out: Vec::new() }
    }

    #[test]
    fn events_of_reads_are_dropped_and_named() {
        let read = "<Event>s3:ObjectAccessed:*</Event>";
        let write = "<Event>s3:ObjectCreated:*</Event>";
        let rules = document(&format!("<N><Q>{read}{write}</Q><Q><Queue>a</Queue>{read}</Q></N>"));
        let mut translation = between(StoreKind::Minio, StoreKind::Undercroft);
        let expected = document(&format!("<N><Q>{write}</Q></N>"));
        assert_eq!(translation.apply(Setting::Notification, rules), Some(expected));
        assert_eq!(translation.left_out.len(), 1);
    }

    #[test]
    fn only_a_chosen_encryption_goes_to_another_server() {
        let is_copied = |source, algorithm: &str| {
            let name = "ApplyServerSideEncryptionByDefault";
            let text = format!(
                "<E><Rule><{name}><SSEAlgorithm>{algorithm}</SSEAlgorithm></{name}></Rule></E>"
            );
            between(source, StoreKind::S3).apply(Setting::Encryption, document(&text)).is_some()
        };
        assert!(!is_copied(StoreKind::Undercroft, "AES256"));
        assert!(is_copied(StoreKind::Undercroft, "aws:kms"));
        assert!(is_copied(StoreKind::Minio, "AES256"));
    }
}
