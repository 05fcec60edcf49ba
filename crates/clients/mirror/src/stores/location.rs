//! Gives both sides canonical names, so that two spellings of one place show as an overlap.

#![allow(clippy::disallowed_methods, reason = "an operator's files, with their links")]

use std::path::{Component, Path, PathBuf};

use http::Method;
use runtime::off_the_runtime;
use s3_client::parse_document;
use serde::Deserialize;

use super::folder::FolderId;
use super::server::ServerStore;
use super::{KeyAddress, ObjectStore};
use crate::fault::{FaultKind, MirrorFault, MirrorResult};

/// The key of an upload that gets no bytes, and is aborted at once.
const PROBE_KEY: &str = ".undercroft-probe";

/// Names that end in a slash. One place lies in another if its name begins with the other's.
#[derive(Debug)]
pub(crate) struct Locations {
    /// One for each drive.
    pub(crate) sources: Vec<String>,
    pub(crate) target: String,
}

pub(crate) async fn locate(
    source: &dyn ObjectStore,
    from: &KeyAddress,
    target: &dyn ObjectStore,
    to: &KeyAddress,
    is_dry: bool,
) -> MirrorResult<Locations> {
    if let (Some(source), Some(target)) = (source.as_server(), target.as_server())
        && Box::pin(is_one_bucket(source, from, target, to, is_dry)).await?
    {
        let name = |at: &KeyAddress| format!("{}/{}/{}", source.origin, from.bucket, at.key);
        return Ok(Locations { sources: vec![name(from)], target: name(to) });
    }
    let ([_, ..], [root]) = (source.roots(), target.roots()) else {
        return Ok(Locations { sources: vec!["source/".to_owned()], target: "target/".to_owned() });
    };
    off_the_runtime(|| {
        let name = |path: &Path| format!("{}/", path.to_string_lossy().trim_end_matches('/'));
        let target = resolved(&root.join(&*to.bucket))?;
        let mut sources = Vec::new();
        for root in source.roots() {
            sources.push(name(&spelled_like(resolved(&root.join(&*from.bucket))?, &target)));
        }
        Ok(Locations { sources, target: name(&target) })
    })
}

/// The absolute path without links and `..`. Its end need not exist yet.
pub(super) fn resolved(path: &Path) -> MirrorResult<PathBuf> {
    let absolute = std::path::absolute(path).map_err(|error| {
        MirrorFault::new(FaultKind::Refused, format!("{}: {error}", path.display()))
    })?;
    let mut whole = PathBuf::new();
    for component in absolute.components() {
        if component == Component::ParentDir {
            whole.pop();
        } else {
            whole.push(component);
            whole = whole.canonicalize().unwrap_or(whole);
        }
    }
    Ok(whole)
}

/// A bind mount gives a folder a second path. Spells `path` from the deepest folder that it shares with `other`.
fn spelled_like(path: PathBuf, other: &Path) -> PathBuf {
    let shared = path.ancestors().find_map(|ours| {
        let id = FolderId::of(ours).ok()?;
        let theirs = other.ancestors().find(|it| FolderId::of(it).is_ok_and(|it| it == id))?;
        Some(theirs.join(path.strip_prefix(ours).ok()?))
    });
    shared.unwrap_or(path)
}

/// Addresses prove little: a cluster has many, tenants may share one, and Garage gives a bucket several names.
async fn is_one_bucket(
    source: &ServerStore,
    from: &KeyAddress,
    target: &ServerStore,
    to: &KeyAddress,
    is_dry: bool,
) -> MirrorResult<bool> {
    let has_one_name = from.bucket == to.bucket;
    let is_one_process = source.process_id.is_some() && source.process_id == target.process_id;
    let has_one_address = has_one_name && (is_one_process || source.origin == target.origin);
    if has_one_address && source.credentials.access_key_id == target.credentials.access_key_id {
        return Ok(true);
    }
    let dates = creation_date(source, from).await?.zip(creation_date(target, to).await?);
    if !dates.as_ref().map_or(has_one_name, |(ours, theirs)| ours == theirs) {
        return Ok(false);
    }
    if !is_dry && let Some(is_shared) = shares_uploads(source, from, target, to).await? {
        return Ok(is_shared);
    }
    // A script may well create two buckets in one second, but hardly in one millisecond.
    let has_one_birth =
        dates.is_some_and(|(date, _)| date.contains('.') && !date.ends_with(".000Z"));
    Ok(has_one_address || (has_one_name && has_one_birth))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BucketsDocument {
    buckets: BucketElements,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BucketElements {
    bucket: Vec<BucketElement>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BucketElement {
    name: String,
    creation_date: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UploadDocument {
    upload_id: String,
}

/// `None` after a refusal.
fn answered<T>(outcome: MirrorResult<T>) -> MirrorResult<Option<T>> {
    match outcome {
        Err(fault) if fault.kind == FaultKind::Passing => Err(fault),
        other => Ok(other.ok()),
    }
}

async fn creation_date(server: &ServerStore, at: &KeyAddress) -> MirrorResult<Option<String>> {
    let request = || server.client("").server(Method::GET, "/").query("prefix", &at.bucket);
    let Some(reply) = answered(server.send(request).await)? else { return Ok(None) };
    let document: BucketsDocument =
        parse_document(&reply.body, "ListAllMyBucketsResult").unwrap_or_default();
    let bucket = document.buckets.bucket.into_iter().find(|it| it.name == *at.bucket);
    Ok(bucket.map(|it| it.creation_date))
}

/// Whether the source knows an upload that was begun in the target; `None` if a side refuses.
async fn shares_uploads(
    source: &ServerStore,
    from: &KeyAddress,
    target: &ServerStore,
    to: &KeyAddress,
) -> MirrorResult<Option<bool>> {
    // SeaweedFS would create a missing bucket for the upload.
    if answered(target.require(to).await)?.is_none() {
        return Ok(None);
    }
    let key = format!("{}{PROBE_KEY}", to.key);
    let request = |method| target.client(&to.bucket).object(method, &key);
    let begun = answered(target.send(|| request(Method::POST).query("uploads", "")).await)?;
    let begun = begun.and_then(|it| parse_document(&it.body, "InitiateMultipartUploadResult").ok());
    let Some(UploadDocument { upload_id }) = begun else { return Ok(None) };
    let uploads = || source.client(&from.bucket).bucket(Method::GET).query("uploads", "");
    let seen = source.send(|| uploads().query("prefix", &key)).await;
    answered(target.send(|| request(Method::DELETE).query("uploadId", &upload_id)).await)?;
    Ok(answered(seen)?.map(|it| String::from_utf8_lossy(&it.body).contains(&upload_id)))
}
