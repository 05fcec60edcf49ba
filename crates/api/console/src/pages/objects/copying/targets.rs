//! The buckets and folders from which the dialog lets the user choose a destination.

use http::Method;
use serde_json::json;
use types::limits::LIST_PAGE_MAX_KEYS;

use crate::faces::FaceClient;
use crate::pages::buckets::stored::parse;
use crate::pages::objects::listing::{KeyRange, ListPosition};
use crate::pages::objects::names;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// The names of the visitor's buckets, or null if they cannot all be listed.
pub(in crate::pages::objects) async fn buckets(visit: &Visit) -> Outcome {
    Reply::json(&json!({ "buckets": bucket_names(&visit.client()?).await? }))
}

async fn bucket_names(client: &FaceClient) -> Result<Option<Vec<String>>, Problem> {
    let call = client.bucket(Method::GET, "").query("max-buckets", "10000");
    let Some(reply) = Box::pin(call.bytes()).await.unless_denied()? else { return Ok(None) };
    let root = parse(&reply)?;
    let listed = root.all("Buckets").flat_map(|all| &all.children);
    let names = listed.map(|bucket| bucket.at("Name").to_owned()).collect();
    Ok(root.find("ContinuationToken").is_none().then_some(names))
}

/// The folders in one listing of `folder`, from `after` on.
pub(in crate::pages::objects) async fn folders(visit: &Visit) -> Outcome {
    let bucket = visit.path.text("bucket");
    let folder = names::decoded(visit.form.text("folder"))?;
    let key = names::decoded(visit.form.text("after"))?;
    let range = KeyRange {
        bucket,
        snapshot: "",
        prefix: &folder,
        delimiter: "/",
        after: &ListPosition { key, ..ListPosition::default() },
        max_keys: LIST_PAGE_MAX_KEYS,
    };
    let page = Box::pin(range.objects(&visit.client()?)).await?;
    let named =
        |key: &String| json!({ "key": key, "name": names::shown(names::split_name(key).1) });
    Reply::json(&json!({
        "folders": page.folders.iter().map(named).collect::<Vec<_>>(),
        "next": page.next.map(|next| next.key),
        "may_put": visit.may("s3:PutObject", &format!("arn:aws:s3:::{bucket}/{folder}*")).await?,
    }))
}
