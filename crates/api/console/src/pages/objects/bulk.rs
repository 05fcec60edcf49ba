//! Deletes and undeletes objects and folders in steps of bounded work.
//!
//! The form has the fields `object` and `folder`, each encoded and repeated. The reply tells the script how many of them are finished,
//! objects first, and where the next one continues. The server keeps no state between steps.

use std::fmt::Write as _;

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;
use types::limits::LIST_PAGE_MAX_KEYS;
use xml::EscapeStyle;

use super::listing::{FolderWalk, KeyRange, ListPosition, ListedEntry};
use super::{names, snapshots};
use crate::faces::FaceClient;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// The most listings in a step.
const STEP_LISTINGS: usize = 25;
/// No page has more rows.
const SELECTED_MAX: usize = LIST_PAGE_MAX_KEYS;
const UNDELETE_DENIED: &str = "undeleting needs s3:DeleteObjectVersion. Without it, open the object and restore its newest version.";

#[derive(Clone, Copy, PartialEq, Eq)]
enum BulkChange {
    Delete,
    DeleteVersions,
    Undelete,
}

/// A selected row.
pub(super) struct SelectedItem {
    pub(super) key: String,
    pub(super) is_folder: bool,
}

#[derive(Default, Serialize)]
struct StepReport {
    finished: usize,
    after: ListPosition,
    changed: usize,
    failed: usize,
    /// The first failure.
    failure: Option<String>,
}

#[derive(Deserialize)]
struct DeleteResult {
    #[serde(default, rename = "Error")]
    errors: Vec<DeleteError>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DeleteError {
    key: String,
    code: String,
    message: String,
}

pub(super) fn selection(visit: &Visit) -> Result<Vec<SelectedItem>, Problem> {
    let mut items = Vec::new();
    for (field, is_folder) in [("object", false), ("folder", true)] {
        for value in visit.form.all(field) {
            let key = names::decoded(value)?;
            // As a prefix, such a value would match more than the user has seen.
            if key.is_empty() || (is_folder && !key.ends_with('/')) {
                return Err(Problem::invalid("A key is empty, or a folder lacks its final slash."));
            }
            items.push(SelectedItem { key, is_folder });
        }
    }
    if !(1..=SELECTED_MAX).contains(&items.len()) {
        return Err(Problem::invalid(format!("Select 1 to {SELECTED_MAX} objects or folders.")));
    }
    Ok(items)
}

pub(super) async fn delete(visit: &Visit) -> Outcome {
    let is_final = visit.form.is_checked("versions");
    run(visit, if is_final { BulkChange::DeleteVersions } else { BulkChange::Delete }).await
}

pub(super) async fn undelete(visit: &Visit) -> Outcome {
    run(visit, BulkChange::Undelete).await
}

/// Counts the current objects in the selected folders, as far as one step gets.
pub(super) async fn measure(visit: &Visit) -> Outcome {
    let client = visit.client()?;
    let (mut objects, mut bytes, mut is_partial) = (0, 0_u64, false);
    for folder in selection(visit)?.iter().filter(|item| item.is_folder) {
        let mut walk = FolderWalk::new(visit, &folder.key);
        while !is_partial && let Some(entries) = walk.next(&client).await? {
            objects += entries.len();
            bytes += entries.iter().filter_map(|entry| entry.size).sum::<u64>();
            is_partial = objects > STEP_LISTINGS * LIST_PAGE_MAX_KEYS;
        }
    }
    Reply::json(&json!({ "objects": objects, "bytes": bytes, "is_partial": is_partial }))
}

async fn run(visit: &Visit, change: BulkChange) -> Outcome {
    snapshots::refuse(visit)?;
    let items = selection(visit)?;
    let report = Box::pin(step(visit, &items, change)).await?;
    if visit.wants_json() {
        return Reply::json(&report);
    }
    match report.failure {
        Some(failure) => Err(Problem::denied(failure)),
        None if report.finished < items.len() => {
            Err(Problem::invalid("Only a part is done. Send the form again."))
        }
        None => Ok(Reply::Back),
    }
}

async fn step(
    visit: &Visit,
    items: &[SelectedItem],
    change: BulkChange,
) -> Result<StepReport, Problem> {
    let (client, bucket) = (visit.client()?, visit.path.text("bucket"));
    let mut report = StepReport::default();
    report.after.key = names::decoded(visit.form.text("after"))?;
    report.after.version = visit.form.text("after_version").to_owned();
    let (mut targets, mut listings) = (Vec::new(), 0);
    while let Some(SelectedItem { key, is_folder }) = items.get(report.finished)
        && targets.len() < LIST_PAGE_MAX_KEYS
        && listings < STEP_LISTINGS
    {
        if change == BulkChange::Delete && !is_folder {
            targets.push(ListedEntry { key: key.clone(), ..ListedEntry::default() });
            report.finished += 1;
            continue;
        }
        let (after, max_keys) = (&report.after, LIST_PAGE_MAX_KEYS - targets.len());
        let range = KeyRange { bucket, snapshot: "", prefix: key, delimiter: "", after, max_keys };
        let page = match change {
            BulkChange::Delete => range.objects(&client).await?,
            _ if *is_folder => range.versions(&client).await?,
            _ => range.versions(&client).await?.only(key),
        };
        listings += 1;
        targets.extend(match change {
            BulkChange::Undelete => hiding_markers(page.entries),
            _ => page.entries,
        });
        report.finished += usize::from(page.next.is_none());
        report.after = page.next.unwrap_or_default();
        // The next page must see the effect of this one: see `hiding_markers`.
        if !report.after.key.is_empty() {
            break;
        }
    }
    let errors = remove(&client, bucket, &targets).await?;
    let is_counted = |entry: &&ListedEntry| change != BulkChange::Undelete || entry.is_latest;
    report.changed = targets.iter().filter(is_counted).count().saturating_sub(errors.len());
    report.failed = errors.len();
    report.failure = errors.first().map(|DeleteError { key, code, message }| {
        let is_barred = change == BulkChange::Undelete && code == "AccessDenied";
        format!("{}: {}", names::shown(key), if is_barred { UNDELETE_DENIED } else { message })
    });
    Ok(report)
}

/// The delete markers above each key's newest version. If a page ends among them, their removal makes the next one the latest.
fn hiding_markers(mut entries: Vec<ListedEntry>) -> Vec<ListedEntry> {
    let mut is_hiding = false;
    entries.retain(|entry| {
        is_hiding = entry.is_marker() && (entry.is_latest || is_hiding);
        is_hiding
    });
    entries
}

async fn remove(
    client: &FaceClient,
    bucket: &str,
    targets: &[ListedEntry],
) -> Result<Vec<DeleteError>, Problem> {
    if targets.is_empty() {
        return Ok(Vec::new());
    }
    let call = client.bucket(Method::POST, bucket).flag("delete").body(delete_document(targets));
    let reply = call.checksummed().bytes().await?;
    // The XML library refuses a reference to NUL, which a key may have.
    let reply = String::from_utf8_lossy(&reply).replace("&#x0;", "␀");
    Ok(quick_xml::de::from_str::<DeleteResult>(&reply).map_err(Problem::internal)?.errors)
}

/// A serialiser would leave line breaks as they are, and XML parsers may rewrite those.
fn delete_document(targets: &[ListedEntry]) -> String {
    let mut xml = "<Delete><Quiet>true</Quiet>".to_owned();
    for ListedEntry { key, version_id, .. } in targets {
        xml += "<Object><Key>";
        EscapeStyle::Decimal.append(&mut xml, key);
        xml += "</Key>";
        if !version_id.is_empty() {
            _ = write!(xml, "<VersionId>{version_id}</VersionId>");
        }
        xml += "</Object>";
    }
    xml + "</Delete>"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undelete_removes_only_the_markers_on_top() {
        // A capital is a key's latest entry; `m` is a marker and `v` a version.
        let entry = |(index, kind): (usize, char)| ListedEntry {
            version_id: index.to_string(),
            is_latest: kind.is_uppercase(),
            size: kind.eq_ignore_ascii_case(&'v').then_some(0),
            ..ListedEntry::default()
        };
        let markers = hiding_markers("mMmvmVmM".char_indices().map(entry).collect());
        assert_eq!(markers.iter().map(|entry| &*entry.version_id).collect::<String>(), "127");
    }

    #[test]
    fn keys_are_escaped() {
        let entry = ListedEntry { key: "<\r&".to_owned(), ..ListedEntry::default() };
        assert!(delete_document(&[entry]).contains("<Object><Key>&#60;&#13;&#38;</Key></Object>"));
    }
}
