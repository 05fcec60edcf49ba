//! The list of buckets, and the creation of one.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use control::accounting::quotas::{LimitValue, SetBucketQuota};
use control::buckets::deliveries::DeliveryKind;
use http::Method;
use serde::Serialize;
use serde_json::json;
use types::units::ByteSize;
use types::{BucketName, ErrorKind};
use usage::{UsageGroup, UsageReport};

use super::feeds;
use super::general::{VERSIONING, versioning};
use super::listing::{CANDIDATES_MAX, ListPage, named_resources};
use super::stored::{BucketStore, parse};
use crate::faces::FaceClient;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

const PAGE_ROWS: usize = 50;
/// The most buckets that the page searches and sorts: one reply of ListBuckets.
const BUCKETS_MAX: &str = "10000";
/// With more buckets than this, a form has a text field instead of a list.
const CHOICES_MAX: &str = "1000";
const NAME_RULE: &str = "Use 3 to 63 lowercase letters, digits, dots and hyphens, with a letter or digit at each end. \
    IP addresses and names that S3 reserves are not allowed.";

#[derive(Default, Serialize)]
struct BucketRow {
    name: String,
    /// The folder at which a user who may not list the whole bucket begins.
    prefix: String,
    created: String,
    usage: Option<UsageGroup>,
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    if let Some(name) = visit.query.optional("open") {
        let path = name.trim_start_matches("s3://");
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        return Ok(Reply::Go(Link::to(["buckets", bucket]).with("prefix", prefix)));
    }
    let client = visit.client()?;
    let search = visit.query.text("search").trim().to_lowercase();
    let listed = all_buckets(&client, &search).await.unless_denied()?;
    let may_list = listed.is_some();
    let (mut rows, is_partial) = match listed {
        Some(listed) => listed,
        None => (named_buckets(visit, &client).await?, false),
    };
    // The list must also open when the figures are denied or late.
    let figures = client.usage("/usage").query("by", "bucket").query("period", "today");
    let report = Box::pin(figures.query("limit", BUCKETS_MAX).json::<UsageReport>()).await.ok();
    let total = report.as_ref().map(|report| report.total).filter(|_| may_list);
    let groups = report.into_iter().flat_map(|report| report.rows).filter(|row| !row.is_deleted);
    let mut groups: HashMap<_, _> = groups.map(|row| (row.bucket.clone(), row)).collect();
    let count = rows.len();
    rows.retain(|row| row.name.contains(&search));
    rows.iter_mut().for_each(|row| row.usage = groups.remove(&Some(row.name.clone())));
    let has_usage = rows.iter().any(|row| row.usage.is_some());
    let figures = |row: &BucketRow| row.usage.as_ref().map(|it| it.figures).unwrap_or_default();
    let sort = visit.query.text("sort");
    match sort {
        "size" => rows.sort_by_key(|row| Reverse(figures(row).bytes)),
        "objects" => rows.sort_by_key(|row| Reverse(figures(row).current.count)),
        "created" => rows.sort_by(|one, other| other.created.cmp(&one.created)),
        _ => {}
    }
    let page = ListPage::of(rows, visit.query.text("page"), PAGE_ROWS);
    let shown = Vec::from_iter(page.rows.iter().map(|row| row.name.as_str()));
    let data = json!({
        "failing_events": feeds::failing(visit, &shown, DeliveryKind::Events).await?,
        "failing_replication": feeds::failing(visit, &shown, DeliveryKind::Replication).await?,
        "may_create": visit.may("s3:CreateBucket", "arn:aws:s3:::*").await?,
        "page": page,
        "count": count,
        "total": total,
        "search": search,
        "sort": sort,
        "may_list": may_list,
        "is_partial": is_partial,
        "has_usage": has_usage,
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
    });
    Reply::page("buckets/list.html", data)
}

/// The choices of a form; `None` if they are too many or cannot be listed.
pub(super) async fn bucket_names(client: &FaceClient) -> Option<Vec<String>> {
    let call = client.bucket(Method::GET, "").query("max-buckets", CHOICES_MAX);
    let reply = parse(&Box::pin(call.bytes()).await.ok()?).ok()?;
    let buckets = reply.all("Buckets").flat_map(|all| &all.children);
    let names = buckets.map(|bucket| bucket.at("Name").to_owned());
    reply.find("ContinuationToken").is_none().then(|| names.collect())
}

/// Also says whether the tenant has too many buckets. A search then finds only the beginnings of names.
async fn all_buckets(client: &FaceClient, search: &str) -> Result<(Vec<BucketRow>, bool), Problem> {
    let list = |prefix| {
        let call = client.bucket(Method::GET, "").query("max-buckets", BUCKETS_MAX);
        Box::pin(call.query("prefix", prefix).bytes())
    };
    let mut reply = parse(&list("").await?)?;
    let is_partial = reply.find("ContinuationToken").is_some();
    if is_partial && !search.is_empty() {
        reply = parse(&list(search).await?)?;
    }
    let rows = reply.all("Buckets").flat_map(|all| &all.children).map(|bucket| BucketRow {
        name: bucket.at("Name").to_owned(),
        created: bucket.at("CreationDate").to_owned(),
        ..BucketRow::default()
    });
    Ok((rows.collect(), is_partial))
}

/// The buckets that the user's policies name, and that a listing as that user confirms.
async fn named_buckets(visit: &Visit, client: &FaceClient) -> Result<Vec<BucketRow>, Problem> {
    let resources = named_resources(visit, "s3").await?;
    let mut rows: Vec<BucketRow> = Vec::new();
    for (bucket, prefix) in candidates(&resources).into_iter().take(CANDIDATES_MAX) {
        if rows.iter().any(|row| row.name == bucket && prefix.starts_with(&row.prefix)) {
            continue;
        }
        let call = client.bucket(Method::GET, bucket).query("list-type", "2");
        let call = call.query("prefix", prefix).query("delimiter", "/").query("max-keys", "1");
        match Box::pin(call.send()).await {
            Ok(_) => {
                let (name, prefix) = (bucket.to_owned(), prefix.to_owned());
                rows.push(BucketRow { name, prefix, ..BucketRow::default() });
            }
            Err(problem) if problem.status.is_client_error() => {}
            Err(problem) => return Err(problem),
        }
    }
    Ok(rows)
}

/// Buckets and folders, the shorter first. A name with a wildcard gives none: to expand it would be to list the buckets.
fn candidates(resources: &[String]) -> BTreeSet<(&str, &str)> {
    let mut found = BTreeSet::new();
    for resource in resources {
        let (bucket, keys) = resource.split_once('/').unwrap_or((resource, ""));
        let bucket = bucket.trim_end_matches('*');
        let fixed = keys.split('*').next().unwrap_or_default();
        if BucketName::new(bucket).is_ok() {
            found.insert((bucket, ""));
            found.insert((bucket, fixed.rfind('/').map_or("", |slash| &fixed[..=slash])));
        }
    }
    found
}

pub(super) async fn create(visit: &Visit) -> Outcome {
    let bucket = visit.form.required("name")?;
    BucketName::new(bucket).map_err(|_| Problem::invalid(NAME_RULE).at("name"))?;
    let quota = typed_quota(visit)?;
    let store = BucketStore { client: visit.client()?, bucket };
    let has_lock = visit.form.is_checked("lock");
    let mut call = store.client.bucket(Method::PUT, bucket);
    if has_lock {
        call = call.header("x-amz-bucket-object-lock-enabled", "true");
    }
    Box::pin(call.send()).await.map_err(|mut problem| {
        match &*problem.code {
            "BucketAlreadyOwnedByYou" => problem.message = "You have this bucket already.".into(),
            "BucketAlreadyExists" => problem.message = "Another tenant has this name.".into(),
            _ => {}
        }
        problem.at("name")
    })?;
    let mut unset = Vec::new();
    if visit.form.is_checked("versioning") && !has_lock {
        let written = store.write(VERSIONING, &versioning("Enabled")).await;
        unset.extend(written.err().map(|problem| ("versioning is off", problem)));
    }
    if let Some(size) = quota {
        let size = Some(LimitValue::Text(size.to_owned()));
        let change = SetBucketQuota { bucket: bucket.to_owned(), size, objects: None };
        let written = Box::pin(visit.operate(change)).await;
        unset.extend(written.err().map(|problem| ("it has no quota", problem)));
    }
    let Some((_, first)) = unset.first() else {
        return Ok(Reply::Go(Link::to(["buckets", bucket])));
    };
    let kind = if first.is_denied() { ErrorKind::Denied } else { ErrorKind::Unavailable };
    let lacks = Vec::from_iter(unset.iter().map(|(words, _)| *words)).join(" and ");
    Err(Problem::of_kind(kind, format!("The bucket was created, but {lacks}: {}", first.message)))
}

/// Refuses a quota that could not be set, before the bucket exists.
fn typed_quota(visit: &Visit) -> Result<Option<&str>, Problem> {
    let Some(size) = visit.form.optional("quota") else { return Ok(None) };
    visit.require_operator()?;
    let has_unit = size.ends_with(|last: char| last.is_ascii_alphabetic());
    if !has_unit || size.parse::<ByteSize>().is_err() {
        return Err(Problem::invalid("Write a size with a unit, such as 500 GB.").at("quota"));
    }
    Ok(Some(size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_suggests_its_buckets_and_folders() {
        let resources = ["*", "team-*", "logs*", "home/ann/2*/x", "home/readme"].map(String::from);
        let expected = [("home", ""), ("home", "ann/"), ("logs", "")];
        assert_eq!(candidates(&resources), BTreeSet::from(expected));
    }
}
