//! The snapshots of a bucket, as the pages on objects name and read them.

use http::Method;
use serde::Serialize;
use serde_json::{Value, json};
use xml::Element;

use crate::faces::{FaceCall, FaceClient};
use crate::pages::buckets::stored::parse;
use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

/// The most snapshots in the dialog that opens one. The bucket's settings have all.
const OFFERED_MAX: usize = 10;

#[derive(Serialize)]
pub(in crate::pages) struct ListedSnapshot {
    id: String,
    /// Empty if it has none.
    name: String,
    created: String,
}

impl From<&Element> for ListedSnapshot {
    fn from(listed: &Element) -> Self {
        let text = listed.at("Name");
        let (id, name) = text.split_once("; name=").unwrap_or((text, ""));
        let created = listed.at("CreationDate").to_owned();
        Self { id: id.to_owned(), name: name.to_owned(), created }
    }
}

/// The newest first. `None` if the visitor may not list them.
pub(in crate::pages) async fn list(
    client: &FaceClient,
    bucket: &str,
) -> Result<Option<Vec<ListedSnapshot>>, Problem> {
    let call = client.bucket(Method::GET, "").header("x-tigris-snapshot", bucket);
    let Some(reply) = Box::pin(call.bytes()).await.unless_denied()? else { return Ok(None) };
    let root = parse(&reply)?;
    Ok(Some(
        root.all("Buckets").flat_map(|all| all.children.iter().rev()).map(Into::into).collect(),
    ))
}

/// The snapshot that the URL names, the newest ones, and their number, which is null if it is unknown.
pub(super) async fn summary(visit: &Visit, versioning: &str) -> Result<Value, Problem> {
    let bucket = visit.path.text("bucket");
    let listed = match versioning {
        "Never" | "Suspended" => Some(Vec::new()),
        _ if visit.may("s3:ListBucketSnapshots", &format!("arn:aws:s3:::{bucket}")).await? => {
            list(&visit.client()?, bucket).await?
        }
        _ => None,
    };
    let all = listed.as_deref().unwrap_or_default();
    let asked = visit.query.text("snapshot");
    Ok(json!({
        "open": all.iter().find(|it| !asked.is_empty() && [&*it.id, &*it.name].contains(&asked)),
        "newest": all.iter().take(OFFERED_MAX).collect::<Vec<_>>(),
        "count": listed.as_ref().map(Vec::len),
    }))
}

/// Directs a read to a snapshot, unless `snapshot` is empty. S3 refuses a write that names one.
pub(super) fn reading<'a>(call: FaceCall<'a>, snapshot: &str) -> FaceCall<'a> {
    if snapshot.is_empty() { call } else { call.header("x-tigris-snapshot-version", snapshot) }
}

/// For an action that would otherwise meet the current objects, although its page shows a snapshot.
pub(super) fn refuse(visit: &Visit) -> Result<(), Problem> {
    match visit.query.text("snapshot") {
        "" => Ok(()),
        _ => Err(Problem::invalid("This is not possible in a snapshot. Nothing was changed.")),
    }
}
