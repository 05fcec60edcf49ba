//! The list of the folders and objects in a bucket, or in one of its snapshots.

use http::Method;
use serde_json::{Value, json};

use super::scan::{ListQuery, PAGE_ROWS, ScanProgress, ScanStep};
use super::{listing, names, offers, snapshots};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

/// The most listings before the page appears.
const FIRST_LISTINGS: usize = 2;
/// The most listings in each further step.
const STEP_LISTINGS: usize = 5;
/// The parameters that a search keeps.
const VIEW: [&str; 4] = ["snapshot", "deleted", "sort", "order"];

pub(super) fn link(bucket: &str, prefix: &str) -> Link {
    Link::to(["buckets", bucket]).with("prefix", prefix)
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let bucket = visit.path.text("bucket");
    let query = &visit.query;
    let in_view = |link| VIEW.iter().fold(link, |link: Link, it| link.with(it, query.text(it)));
    // A form would change the line breaks in a prefix, so the search form sends its folder encoded.
    if query.all("search").next().is_some() {
        let folder = names::decoded(query.text("folder"))?;
        return Ok(Reply::Go(
            in_view(link(bucket, &folder)).with("find", query.text("search").trim()),
        ));
    }
    let client = visit.client()?;
    let list = ListQuery::new(bucket, query);
    let step = Box::pin(list.step(&client, ScanProgress::default(), FIRST_LISTINGS)).await;
    let step = step.unless_denied()?;
    let folder = names::split(query.text("prefix")).0;
    // A user who may list only an inner folder reaches it by its name.
    if step.is_none() && query.text("find").ends_with('/') {
        return Ok(Reply::Go(in_view(link(bucket, &format!("{folder}{}", query.text("find"))))));
    }
    let versioning = listing::versioning(&client, bucket).await?;
    let mut data = Box::pin(listing_data(visit, &list, step.as_ref())).await?;
    data["snapshots"] = Box::pin(snapshots::summary(visit, &versioning)).await?;
    data["versioning"] = versioning.into();
    data["trail"] = names::trail(folder).into();
    Reply::page("objects/browse.html", data)
}

/// The next step of a search or a sort, as the part of the page that the script merges.
pub(super) async fn scan(visit: &Visit) -> Outcome {
    let progress = ScanProgress {
        after: names::decoded(visit.form.text("after"))?,
        keys: visit.form.parsed("keys")?.unwrap_or(0),
        matches: visit.form.parsed("matches")?.unwrap_or(0),
    };
    let list = ListQuery::new(visit.path.text("bucket"), &visit.query);
    let step = Box::pin(list.step(&visit.client()?, progress, STEP_LISTINGS)).await?;
    Reply::page("objects/listing.html", Box::pin(listing_data(visit, &list, Some(&step))).await?)
}

async fn listing_data(
    visit: &Visit,
    list: &ListQuery<'_>,
    step: Option<&ScanStep>,
) -> Result<Value, Problem> {
    let bucket = visit.path.text("bucket");
    let (folder, beginning) = names::split(visit.query.text("prefix"));
    Ok(json!({
        "bucket": bucket,
        "folder": folder,
        "beginning": beginning,
        "name": names::shown(names::split_name(folder).1.trim_end_matches('/')),
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
        "command_target": names::shell_word(&format!("s3://{bucket}/{folder}")),
        "query": list,
        "page": step,
        "page_rows": PAGE_ROWS,
        "may": offers::on(visit, bucket, &format!("{folder}*")).await?,
    }))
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
