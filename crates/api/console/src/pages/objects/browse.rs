//! The list of a bucket's folders and objects.

use http::Method;
use serde::Serialize;
use serde_json::json;

use super::listing::{self, KeyRange, ListPosition, ListedEntry};
use super::names;
use crate::faces::FaceClient;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const PAGE_KEYS: usize = 100;
/// Old versions count towards a page of S3, but make no rows.
const PAGE_VERSIONS: usize = 300;

#[derive(Serialize)]
struct ListRow {
    name: String,
    is_folder: bool,
    is_deleted: bool,
    #[serde(flatten)]
    entry: ListedEntry,
}

#[derive(Serialize)]
struct RowPage {
    rows: Vec<ListRow>,
    next: Option<String>,
}

pub(super) fn link(bucket: &str, prefix: &str) -> Link {
    Link::to(["buckets", bucket]).with("prefix", prefix)
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (bucket, query) = (visit.path.text("bucket"), &visit.query);
    // The search form sends the two halves of the prefix.
    if query.all("search").next().is_some() {
        let prefix = names::decoded(query.text("folder"))? + query.text("search");
        return Ok(Reply::Go(link(bucket, &prefix).with("deleted", query.text("deleted"))));
    }
    let (client, prefix) = (visit.client()?, query.text("prefix"));
    let (folder, search) = names::split(prefix);
    let after = ListPosition { key: query.text("after").to_owned(), ..ListPosition::default() };
    let range = KeyRange { bucket, prefix, delimiter: "/", after: &after, max_keys: PAGE_KEYS };
    let shows_deleted = query.is_checked("deleted");
    let page = rows(&client, range, shows_deleted).await.unless_denied()?;
    let versioning = listing::versioning(&client, bucket).await?;
    let data = json!({
        "bucket": bucket,
        "prefix": prefix,
        "name": names::shown(names::split_name(folder).1.trim_end_matches('/')),
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
        "command_target": names::shell_word(&format!("s3://{bucket}/{folder}")),
        "folder": folder,
        "search": search,
        "trail": names::trail(folder),
        "after": after.key,
        "deleted": if shows_deleted { "1" } else { "" },
        "versioning": versioning,
        "page": page,
    });
    Reply::page("objects/browse.html", data)
}

async fn rows(
    client: &FaceClient,
    range: KeyRange<'_>,
    shows_deleted: bool,
) -> Result<RowPage, Problem> {
    let range = if shows_deleted { KeyRange { max_keys: PAGE_VERSIONS, ..range } } else { range };
    let mut page = Box::pin(range.objects(client)).await?;
    // The current keys are a subset, so their page reaches at least as far as the page of versions.
    let current_folders = page.folders.clone();
    if shows_deleted {
        page = Box::pin(range.versions(client)).await?;
        page.entries.retain(|entry| entry.is_latest);
    }
    let folder = names::split(range.prefix).0;
    let row = |entry: ListedEntry, is_folder, is_deleted| {
        let name = names::shown(entry.key.strip_prefix(folder).unwrap_or(&entry.key));
        ListRow { name, is_folder, is_deleted, entry }
    };
    let mut rows = Vec::new();
    for key in page.folders {
        let is_deleted = current_folders.binary_search(&key).is_err();
        rows.push(row(ListedEntry { key, ..ListedEntry::default() }, true, is_deleted));
    }
    // The empty object that stands for this folder is no row of it.
    let is_row = |entry: &ListedEntry| entry.key != folder || entry.size.is_some_and(|n| n > 0);
    for entry in page.entries.into_iter().filter(is_row) {
        let is_deleted = entry.is_marker();
        rows.push(row(entry, false, is_deleted));
    }
    Ok(RowPage { rows, next: page.next.map(|next| next.key) })
}

pub(super) async fn create_folder(visit: &Visit) -> Outcome {
    let (bucket, name) =
        (visit.path.text("bucket"), visit.form.required("name")?.trim_matches('/'));
    if name.split('/').any(|segment| ["", ".", ".."].contains(&segment)) {
        let message = "Choose a name other than “/”, “.” or “..”: many tools cannot open these.";
        return Err(Problem::invalid(message).at("name"));
    }
    let key = format!("{}{name}/", names::split(visit.query.text("prefix")).0);
    let client = visit.client()?;
    let call = client.object(Method::PUT, bucket, &key)?.header("if-none-match", "*");
    call.checksummed().send().await.map_err(|problem| match &*problem.code {
        "PreconditionFailed" => Problem::invalid("This folder exists already.").at("name"),
        _ => problem.at("name"),
    })?;
    Ok(Reply::Go(link(bucket, &key)))
}
