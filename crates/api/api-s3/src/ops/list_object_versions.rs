//! ListObjectVersions. In a bucket without versioning each object is listed once, as its own latest version `null`.

use objects::{ListedVersion, VersionEntry, VersionName, VersionsRequest};
use tenancy::BucketRef;
use tenancy::action::ListBucketVersions;
use xml::Writer;

use super::listed_metadata::hide_forbidden;
use super::listing::{Listing, owner, parse_position};
use crate::address::clip;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::features::version;
use crate::query::Query;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let listing = Listing::read(&call, "max-keys")?.with_metadata(&call.query);
    let key_marker = parse_position(&call.query, "key-marker")?;
    let after_version = version_marker(&call.query, key_marker.is_some())?;
    let proof = call.may_bucket::<ListBucketVersions>().await?;
    let bucket = proof.resource().clone();
    let request = VersionsRequest { list: listing.request(key_marker.clone()), after_version };
    let mut page = listing.fetch(call.engine().list_versions(proof, request)).await?;
    let objects = Vec::from_iter(page.versions.iter_mut().filter_map(|it| match &mut it.entry {
        VersionEntry::Object(object) => Some((object, Some(it.name))),
        VersionEntry::Marker { .. } => None,
    }));
    Box::pin(hide_forbidden(&call, objects)).await?;
    let positions = |xml: &mut Writer| {
        listing.encoding.write(xml, "KeyMarker", key_marker.as_deref().unwrap_or_default());
        xml.text("VersionIdMarker", &after_version.map(version::text).unwrap_or_default());
        if let Some((key, name)) = &page.next {
            listing.encoding.write(xml, "NextKeyMarker", key);
            xml.optional("NextVersionIdMarker", name.map(version::text).as_deref());
        }
    };
    let entry =
        |xml: &mut Writer, listed: &ListedVersion| write_version(xml, &listing, listed, &bucket);
    Ok(listing.reply("ListVersionsResult", &bucket.name, &page, positions, entry))
}

fn write_version(xml: &mut Writer, listing: &Listing, listed: &ListedVersion, bucket: &BucketRef) {
    let element = match listed.entry {
        VersionEntry::Object(_) => "Version",
        VersionEntry::Marker { .. } => "DeleteMarker",
    };
    xml.open(element);
    listing.encoding.write(xml, "Key", listed.key());
    xml.text("VersionId", &version::text(listed.name));
    xml.flag("IsLatest", listed.is_latest);
    match &listed.entry {
        VersionEntry::Object(object) => listing.attributes(xml, object, Some(bucket)),
        VersionEntry::Marker { last_modified, .. } => {
            xml.text("LastModified", &listing.date(*last_modified));
            owner(xml, "Owner", bucket.owner);
        }
    }
    xml.close(element);
}

/// `version-id-marker`, which needs a key marker.
fn version_marker(query: &Query, has_key_marker: bool) -> ApiResult<Option<VersionName>> {
    const NAME: &str = "version-id-marker";
    let Some(text) = query.get(NAME) else { return Ok(None) };
    let wrong = |message| Err(ApiError::argument(NAME, clip(text), message));
    match text {
        "" => wrong("A version-id marker cannot be empty."),
        _ if !has_key_marker => {
            wrong("A version-id marker cannot be specified without a key marker.")
        }
        _ => {
            version::parse(NAME, text).map(Some).or_else(|_| wrong("Invalid version id specified"))
        }
    }
}
