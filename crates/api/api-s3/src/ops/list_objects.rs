//! ListObjects, the first version: `marker` and `NextMarker`.

use xml::Writer;

use super::listing::{Listing, parse_position};
use crate::call::Call;
use crate::error::ApiResult;
use crate::features::snapshot;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let listing = Listing::read(&call, "max-keys")?;
    let marker = parse_position(&call.query, "marker")?;
    let (bucket, page) =
        snapshot::list(&call, listing.has_room().then(|| listing.request(marker.clone()))).await?;
    let positions = |xml: &mut Writer| {
        listing.encoding.write(xml, "Marker", marker.as_deref().unwrap_or_default());
        // Without a delimiter the last key is the next marker, and AWS omits the element.
        if listing.delimiter.is_some() {
            listing.encoding.write_optional(xml, "NextMarker", page.next.as_deref());
        }
    };
    Ok(listing.reply("ListBucketResult", &bucket.name, &page, positions, |xml, object| {
        listing.contents(xml, object, Some(&bucket));
    }))
}
