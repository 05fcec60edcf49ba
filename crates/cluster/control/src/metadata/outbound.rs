//! The outside addresses to which a cluster sends data. A restore revives those that were removed after the backup, so the
//! operator must see them first.

use std::path::Path;

use kv::control::{self, ControlKind};
use kv::transfer::read_records;
use kv::{Cursor, Entry, KeyRange, Kv, KvError};
use runtime::disk::Disk;
use serde::Deserialize;
use serde_json::Value;
use types::AccountId;

use super::error::MetadataError;

/// The kinds of records that name an outside address, each with what goes there.
const KINDS: [(ControlKind, &str); 4] = [
    (control::REPLICATION_TARGET, "replication"),
    (control::EVENT_TARGET, "events"),
    (control::FUNCTION, "function"),
    (control::REPORT, "report"),
];

/// The fields that all these records have. None of them holds a secret.
#[derive(Deserialize)]
struct Target {
    name: String,
    #[serde(alias = "url")]
    address: String,
    bucket: Option<String>,
    tenant: Option<AccountId>,
}

/// One line for each target in the verified backup `file`.
pub(super) fn in_backup(disk: &dyn Disk, file: &Path) -> Result<Vec<String>, MetadataError> {
    let mut lines = Vec::new();
    for (kind, purpose) in KINDS {
        let entries = read_records(disk, file, &range(kind)?)?;
        lines.extend(entries.iter().map(|entry| describe(purpose, entry)));
    }
    Ok(lines)
}

/// One line for each target in the store.
pub(super) async fn in_store(kv: &dyn Kv) -> Result<Vec<String>, KvError> {
    matching(kv, |_| true).await
}

/// One line for each target in the store whose record may hold a secret.
pub(crate) async fn with_secrets(kv: &dyn Kv) -> Result<Vec<String>, KvError> {
    let lacks_secret = |record: Value| record["sealed_secret"].is_null();
    matching(kv, |entry| !serde_json::from_slice(&entry.value).is_ok_and(lacks_secret)).await
}

async fn matching(kv: &dyn Kv, is_wanted: impl Fn(&Entry) -> bool) -> Result<Vec<String>, KvError> {
    let mut lines = Vec::new();
    for (kind, purpose) in KINDS {
        let mut entries = Cursor::live(kv, range(kind)?);
        while let Some(entry) = entries.next().await? {
            lines.extend(is_wanted(&entry).then(|| describe(purpose, &entry)));
        }
    }
    Ok(lines)
}

/// The warning about the targets in the backup `file`, if it has any.
pub(super) fn warning(disk: &dyn Disk, file: &Path) -> Result<Option<String>, MetadataError> {
    let targets = in_backup(disk, file)?;
    Ok((!targets.is_empty()).then(|| {
        format!(
            "From its first start, the cluster sends data to these targets of the backup, even if you have removed them \
             since:\n  {}\nIf one must get nothing, block its address until you have removed it again.",
            targets.join("\n  ")
        )
    }))
}

fn range(kind: ControlKind) -> Result<KeyRange, KvError> {
    Ok(KeyRange::prefix(&kind.prefix(&[])?))
}

/// Tenants choose names and addresses, so control characters are escaped.
fn describe(purpose: &str, entry: &Entry) -> String {
    let Ok(target) = serde_json::from_slice::<Target>(&entry.value) else {
        return format!("{purpose}: the unreadable record {}", entry.key.as_bytes().escape_ascii());
    };
    let owner = match (target.bucket, target.tenant) {
        (Some(bucket), _) => format!(" of bucket {bucket}"),
        (None, Some(tenant)) => format!(" of tenant {tenant}"),
        (None, None) => String::new(),
    };
    format!("{purpose} {:?}{owner}: {}", target.name, target.address.escape_debug())
}

#[cfg(test)]
mod tests {
    use types::Revision;

    use super::*;

    fn line(purpose: &str, value: &'static str) -> String {
        let key = control::REPORT.key(&[&"x"]).expect("a key");
        describe(purpose, &Entry { key, value: value.into(), revision: Revision(1) })
    }

    #[test]
    fn a_target_is_one_line_without_secrets_or_control_characters() {
        let link =
            r#"{"v":1,"bucket":"docs","name":"b","url":"https://b/docs","sealed_secret":"ab"}"#;
        assert_eq!(line("replication", link), r#"replication "b" of bucket docs: https://b/docs"#);
        let hook = r#"{"tenant":"123456789012","name":"a\nb","address":"https://h/\u001b[2J"}"#;
        assert_eq!(
            line("events", hook),
            r#"events "a\nb" of tenant 123456789012: https://h/\u{1b}[2J"#
        );
        assert_eq!(line("report", "{"), "report: the unreadable record /reports/x");
    }
}
