//! ListObjectVersions. No bucket keeps versions, so each object is listed once, as its own latest version `null`.
//! Clients that empty a bucket begin here.

use tenancy::action::ListBucketVersions;

use super::listing::{Listing, attributes, parse_position};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::features::version;
use crate::query::Query;
use crate::reply::Reply;
use crate::xml::Writer;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let listing = Listing::read(&call.query, "max-keys")?;
    let key_marker = parse_position(&call.query, "key-marker")?;
    let version_marker = version_marker(&call.query, key_marker.is_some())?;
    let proof = call.may_bucket::<ListBucketVersions>().await?;
    let bucket = proof.resource().clone();
    // The next key follows a key's only version, with and without a version marker.
    let page = call.engine().list_versions(proof, listing.request(key_marker.clone()));
    let page = listing.fetch(page).await?;
    let positions = |xml: &mut Writer| {
        listing.encoding.write(xml, "KeyMarker", key_marker.as_deref().unwrap_or_default());
        xml.text("VersionIdMarker", version_marker.unwrap_or_default());
        if let Some(next) = &page.next {
            listing.encoding.write(xml, "NextKeyMarker", next);
            // A page may also end with a common prefix, which is no version.
            if page.objects.last().is_some_and(|last| last.key == *next) {
                xml.text("NextVersionIdMarker", version::NULL);
            }
        }
    };
    Ok(listing.reply("ListVersionsResult", &bucket.name, &page, positions, |xml, object| {
        xml.open("Version");
        listing.encoding.write(xml, "Key", &object.key);
        xml.text("VersionId", version::NULL);
        xml.flag("IsLatest", true);
        attributes(xml, object, Some(bucket.owner));
        xml.close("Version");
    }))
}

/// `version-id-marker`, which means something behind a key marker alone.
fn version_marker(query: &Query, has_key_marker: bool) -> ApiResult<Option<&str>> {
    const NAME: &str = "version-id-marker";
    let Some(text) = query.get(NAME) else { return Ok(None) };
    let wrong = |message| Err(ApiError::argument(NAME, crate::address::clip(text), message));
    match text {
        "" => wrong("A version-id marker cannot be empty."),
        _ if !has_key_marker => {
            wrong("A version-id marker cannot be specified without a key marker.")
        }
        version::NULL => Ok(Some(text)),
        _ => wrong("Invalid version id specified"),
    }
}
