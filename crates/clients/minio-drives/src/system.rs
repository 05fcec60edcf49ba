//! The settings of buckets and the identities, which MinIO stores as objects of its own.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use minio_forms::identities::{ExportOrigin, ExportedKey, IdentityExport};
use serde_json::{Value, from_value};
use types::UnixMillis;

use crate::drives::{MinioDrives, SYSTEM_FOLDER};
use crate::meta::{bytes_of, entries, next};
use crate::quorum::FoundVersion;
use crate::walk::FoundEntry;

const IDENTITIES: &str = "config/iam/";
const OBJECT_MAX_BYTES: u64 = 16 << 20;
/// Each setting by its name in S3's requests, and its field in a bucket's record.
const SETTINGS: [(&str, &str); 9] = [
    ("policy", "PolicyConfigJSON"),
    ("notification", "NotificationConfigXML"),
    ("lifecycle", "LifecycleConfigXML"),
    ("object-lock", "ObjectLockConfigXML"),
    ("versioning", "VersioningConfigXML"),
    ("encryption", "EncryptionConfigXML"),
    ("tagging", "TaggingConfigXML"),
    ("quota", "QuotaConfigJSON"),
    ("replication", "ReplicationConfigXML"),
];

impl MinioDrives {
    pub(crate) fn read_current(
        &self,
        versions: Result<Vec<FoundVersion>, String>,
    ) -> io::Result<Vec<u8>> {
        let version = versions
            .map_err(io::Error::other)?
            .into_iter()
            .find(|it| it.facts.size <= OBJECT_MAX_BYTES);
        let version = version.ok_or_else(|| io::Error::other("it is too large"))?;
        let range = 0..version.facts.size;
        Ok(self.read(Arc::new(version), range).collect::<io::Result<Vec<_>>>()?.concat())
    }

    /// The documents of a bucket's settings, under names such as `lifecycle`.
    ///
    /// # Errors
    /// When the bucket's record is damaged, or may be on drives that are missing.
    pub fn settings(&self, bucket: &str) -> io::Result<BTreeMap<&'static str, Vec<u8>>> {
        let path = Path::new(SYSTEM_FOLDER).join("buckets").join(bucket).join(".metadata.bin");
        let Some(versions) = self.versions_at(&path, &self.all_drives()) else {
            self.require_complete()?;
            return Ok(BTreeMap::new());
        };
        let bytes = self.read_current(versions)?;
        let record = bytes
            .get(4..)
            .and_then(|mut rest| next(&mut rest))
            .ok_or_else(|| io::Error::other("it is damaged"))?;
        let setting = |(field, value)| {
            let (name, _) = SETTINGS.iter().find(|(_, it)| it.as_bytes() == field)?;
            Some((*name, bytes_of(value).filter(|it| !it.is_empty())?.to_vec()))
        };
        Ok(entries(&record).filter_map(setting).collect())
    }

    /// All identities.
    ///
    /// # Errors
    /// When one is unreadable or may be missing: it may hold a deny, so that the others would allow too much.
    pub fn identities(&self) -> io::Result<IdentityExport> {
        let (mut export, mut outcome) = (IdentityExport::default(), Ok(()));
        let mut latest = UnixMillis::default();
        self.walk(SYSTEM_FOLDER, IDENTITIES, &mut |entry| {
            let found = match entry {
                FoundEntry::Key(found) => found,
                FoundEntry::Unlisted { cause, .. } => {
                    outcome = Err(cause);
                    return ControlFlow::Break(());
                }
            };
            let path = found.key.strip_prefix(IDENTITIES).unwrap_or_default();
            if path.starts_with("sts/") || path == "format.json" {
                return ControlFlow::Continue(());
            }
            for version in found.versions.iter().flatten() {
                latest = latest.max(UnixMillis(version.facts.date_ns / 1_000_000));
            }
            let read = self.read_current(found.versions).and_then(|bytes| {
                let document = serde_json::from_slice(&bytes);
                let document = document.map_err(|_| {
                    io::Error::other("it is encrypted; a running MinIO can export it")
                })?;
                add(&mut export, path, document)
                    .ok_or_else(|| io::Error::other("it has an unknown form"))
            });
            outcome = read.map_err(|error| io::Error::other(format!("{path}: {error}")));
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        self.require_complete()?;
        export.origin = ExportOrigin { deployment: self.deployment.clone(), as_of: Some(latest) };
        outcome.map(|()| export)
    }
}

fn add(export: &mut IdentityExport, path: &str, mut document: Value) -> Option<()> {
    let (kind, rest) = path.split_once('/')?;
    let (first, last) = rest.split_once('/')?;
    let (name, mapped) = (first.to_owned(), last.trim_end_matches(".json").to_owned());
    match (kind, first) {
        ("users", _) => drop(
            export.users.insert(name, from_value(document.get_mut("credentials")?.take()).ok()?),
        ),
        ("groups", _) => drop(export.groups.insert(name, from_value(document).ok()?)),
        ("policies", _) => drop(
            export
                .policies
                .insert(name, document.get_mut("Policy").map(Value::take).unwrap_or(document)),
        ),
        ("policydb", "users") => {
            drop(export.user_mappings.insert(mapped, from_value(document).ok()?))
        }
        ("policydb", "groups") => {
            drop(export.group_mappings.insert(mapped, from_value(document).ok()?))
        }
        ("policydb", "sts-users") => {
            drop(export.stsuser_mappings.insert(mapped, from_value(document).ok()?))
        }
        ("service-accounts", _) => {
            let credentials = document.get_mut("credentials")?.take();
            let session_policy = own_policy(credentials["sessionToken"].as_str()?)?;
            export
                .svcaccts
                .insert(name, ExportedKey { session_policy, ..from_value(credentials).ok()? });
        }
        _ => {}
    }
    Some(())
}

/// A service account's policy stands only among the claims of its token.
fn own_policy(token: &str) -> Option<Value> {
    let claims: Value =
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?)
            .ok()?;
    match claims["sessionPolicy"].as_str() {
        Some(policy) => serde_json::from_slice(&BASE64_STANDARD.decode(policy).ok()?).ok(),
        None => (claims["sa-policy"] == "inherited-policy").then_some(Value::Null),
    }
}
