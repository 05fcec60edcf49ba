//! The page of one object or version, and links that share it.

use std::collections::BTreeMap;

use front::signature::{Scope, Service, presign};
use http::{HeaderMap, Method, Request, StatusCode, Uri, header};
use serde_json::{Value, json};
use types::percent;

use super::listing::{self, KeyRange, ListPosition, ListedPage};
use super::{NamedObject, content, header_text, modified_ms, names, offers, snapshots};
use crate::faces::s3_path;
use crate::pages::buckets::stored::{parse, unless_unset};
use crate::pages::tags;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const PAGE_VERSIONS: usize = 20;

/// The headers that the page shows if an object has them, with their labels.
const FACTS: [(&str, &str); 13] = [
    ("content-type", "Type"),
    ("content-encoding", "Encoding"),
    ("content-language", "Language"),
    ("content-disposition", "Disposition"),
    ("cache-control", "Cache control"),
    ("x-amz-storage-class", "Storage class"),
    ("x-amz-server-side-encryption", "Encryption"),
    ("x-amz-replication-status", "Replication"),
    ("x-amz-checksum-crc32", "CRC32"),
    ("x-amz-checksum-crc32c", "CRC32C"),
    ("x-amz-checksum-crc64nvme", "CRC64NVME"),
    ("x-amz-checksum-sha1", "SHA-1"),
    ("x-amz-checksum-sha256", "SHA-256"),
];

pub(super) async fn show(visit: &Visit) -> Outcome {
    Box::pin(page(visit, Value::Null)).await
}

/// The link is signed with the login's key, so it ends with the login at the latest, as in the console of AWS.
pub(super) async fn share(visit: &Visit) -> Outcome {
    snapshots::refuse(visit)?;
    let (object, login, now) = (NamedObject::of(visit)?, visit.login()?, visit.now());
    let asked = visit.form.parsed::<u32>("seconds")?.filter(|seconds| *seconds > 0);
    let asked = asked.ok_or_else(|| Problem::invalid("Choose a duration.").at("seconds"))?;
    let seconds = u32::try_from(login_seconds_left(visit)?).unwrap_or(u32::MAX).min(asked);
    if object.key.split('/').any(|segment| [".", ".."].contains(&segment)) {
        return Err(Problem::invalid("Browsers cannot open a key with “.” or “..” as a folder."));
    }
    object.call(Method::HEAD)?.send().await?;
    let base = visit.endpoint_url(&visit.config.s3_endpoint) + &s3_path(object.bucket, object.key);
    let query = match object.version {
        "" => String::new(),
        version => format!("?versionId={}", percent::encode(version, percent::COMPONENT)),
    };
    let uri: Uri = format!("{base}{query}").parse().map_err(Problem::invalid)?;
    let host = uri.authority().map(ToString::to_string).unwrap_or_default();
    let request = Request::get(uri).header(header::HOST, host).body(());
    let (head, ()) = request.map_err(Problem::internal)?.into_parts();
    let scope = Scope { region: visit.config.control.gate.region(), service: Service::S3.name() };
    let key = (login.key.id.as_str(), &login.key.secret);
    let signed = presign(&head, key, Some(&login.token), scope, now, seconds)
        .ok_or_else(|| Problem::internal("a link could not be signed"))?;
    let until = now.0 + u64::from(seconds) * 1000;
    Box::pin(page(visit, json!({ "url": format!("{base}?{signed}"), "until": until }))).await
}

fn login_seconds_left(visit: &Visit) -> Result<u64, Problem> {
    Ok(visit.login()?.who.expires_at.0.saturating_sub(visit.now().0) / 1000)
}

async fn page(visit: &Visit, shared: Value) -> Outcome {
    let object = NamedObject::of(visit)?;
    let NamedObject { client, bucket, key, version, snapshot } = &object;
    let head = object.call(Method::HEAD)?.header("x-amz-checksum-mode", "ENABLED").send().await;
    let head = head.map(|reply| reply.into_parts().0.headers);
    let older = visit.query.text("older");
    let versions = match *snapshot {
        "" => Box::pin(versions(&object, older)).await.unless_denied()?,
        _ => None,
    };
    let is_listed = versions.as_ref().is_some_and(|page| !page.entries.is_empty());
    let state = match &head {
        Ok(_) => "Readable",
        Err(problem) => match problem.status {
            StatusCode::NOT_FOUND if is_listed && version.is_empty() => "Deleted",
            StatusCode::METHOD_NOT_ALLOWED => "Marker",
            StatusCode::FORBIDDEN if is_listed => "Denied",
            StatusCode::BAD_REQUEST if is_listed && version.is_empty() => "Sealed",
            StatusCode::NOT_FOUND => return Err(Problem::not_found("There is no such object.")),
            StatusCode::FORBIDDEN => return Err(Problem::denied("You may not read this object.")),
            _ => return Err(Problem::new(problem.status, "Refused", problem.message.clone())),
        },
    };
    let found = match &head {
        Ok(headers) => Box::pin(describe(&object, headers)).await?,
        Err(_) => Value::Null,
    };
    let lock = client.bucket(Method::GET, bucket).flag("object-lock").bytes();
    let has_lock = unless_unset(Box::pin(lock).await).unless_denied()?.flatten().is_some();
    let (folder, name) = names::split_name(key);
    let versioning = Box::pin(listing::versioning(client, bucket)).await?;
    let data = json!({
        "bucket": bucket,
        "key": key,
        "name": names::shown(name),
        "folder": folder,
        "icon": names::icon(name),
        "trail": names::trail(folder),
        "command_target": names::shell_word(&format!("s3://{bucket}/{key}")),
        "command_key": names::shell_word(&format!("--key={key}")),
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
        "chosen": version,
        "state": state,
        "object": found,
        "snapshot": snapshot,
        "snapshots": Box::pin(snapshots::summary(visit, &versioning)).await?,
        "versioning": versioning,
        "may": Box::pin(offers::on(visit, bucket, key)).await?,
        "login_seconds": login_seconds_left(visit)?,
        "has_lock": has_lock,
        "older": older,
        "versions": versions.as_ref().map(|page| &page.entries),
        "next": versions.as_ref().and_then(|page| Some(&page.next.as_ref()?.version)),
        "shared": shared,
    });
    Reply::page("objects/details.html", data)
}

/// The versions of the key that are older than the version `after`, or its newest ones.
pub(super) async fn versions(object: &NamedObject<'_>, after: &str) -> Result<ListedPage, Problem> {
    let key = if after.is_empty() { "" } else { object.key };
    let after = &ListPosition { key: key.to_owned(), version: after.to_owned() };
    let (bucket, prefix) = (object.bucket, object.key);
    let range =
        KeyRange { bucket, snapshot: "", prefix, delimiter: "", after, max_keys: PAGE_VERSIONS };
    Ok(range.versions(&object.client).await?.only(object.key))
}

/// Null if the visitor may not read them.
async fn read_tags(object: &NamedObject<'_>) -> Result<Value, Problem> {
    let tagging = object.call(Method::GET)?.flag("tagging").bytes().await;
    let tagging = tagging.unless_denied()?.as_deref().map(parse).transpose()?;
    Ok(json!(tagging.as_ref().map(tags::of)))
}

/// Only a read can tell: an operator's class may have the name of an archive, and a restore makes an archive readable.
async fn is_archived(object: &NamedObject<'_>, headers: &HeaderMap) -> Result<bool, Problem> {
    if !matches!(header_text(headers, "x-amz-storage-class"), Some("GLACIER" | "DEEP_ARCHIVE")) {
        return Ok(false);
    }
    let read = object.call(Method::GET)?.header("range", "bytes=0-0").send().await;
    Ok(read.is_err_and(|problem| problem.code == "InvalidObjectState"))
}

async fn describe(object: &NamedObject<'_>, headers: &HeaderMap) -> Result<Value, Problem> {
    let text = |name: &str| header_text(headers, name);
    let lossy = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let size = text("content-length").and_then(|length| length.parse().ok()).unwrap_or(0_u64);
    let media_type = content::media_type(object.key, headers);
    let is_archived = Box::pin(is_archived(object, headers)).await?;
    let preview = match media_type {
        None if size > 0 && !is_archived => Box::pin(content::text(object, size)).await?,
        _ => None,
    };
    let facts = FACTS.iter().filter_map(|(name, label)| Some((label, lossy(headers.get(*name)?))));
    let metadata = headers.iter().filter_map(|(name, value)| {
        Some((name.as_str().strip_prefix("x-amz-meta-")?, lossy(value)))
    });
    Ok(json!({
        "size": size,
        "modified": modified_ms(headers),
        "etag": text("etag").map(|etag| etag.trim_matches('"')),
        "version": text("x-amz-version-id"),
        "expiry": text("x-amz-expiration").and_then(|rule| rule.split('"').nth(1)),
        "facts": facts.collect::<Vec<_>>(),
        "metadata": metadata.collect::<BTreeMap<_, _>>(),
        "tags": Box::pin(read_tags(object)).await?,
        "lock_mode": text("x-amz-object-lock-mode"),
        "lock_until": text("x-amz-object-lock-retain-until-date"),
        "has_hold": text("x-amz-object-lock-legal-hold") == Some("ON"),
        "media": media_type.and_then(|name| name.split('/').next()),
        "preview": preview,
        "is_archived": is_archived,
        "is_restoring": text("x-amz-restore") == Some(r#"ongoing-request="true""#),
    }))
}
