//! ListObjectsV2: opaque continuation tokens.

use xml::Writer;

use super::listed_metadata::hide_forbidden;
use super::listing::{Listing, Token, parse_position};
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::features::snapshot;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    if call.query.get("metadata") == Some("true") && snapshot::named(&call)?.is_some() {
        return Err(ApiError::unbuilt("metadata in the listing of a snapshot"));
    }
    let listing = Listing::read(&call, "max-keys")?.with_metadata(&call.query);
    let start_after = parse_position(&call.query, "start-after")?;
    let after = Token::read(&call.query)?.or_else(|| start_after.clone());
    let fetch_owner = call.query.get("fetch-owner") == Some("true");
    let (bucket, mut page) =
        snapshot::list(&call, listing.has_room().then(|| listing.request(after))).await?;
    Box::pin(hide_forbidden(&call, page.objects.iter_mut().map(|it| (it, None)).collect())).await?;
    let positions = |xml: &mut Writer| {
        xml.optional("ContinuationToken", call.query.get("continuation-token"));
        xml.optional("NextContinuationToken", page.next.as_deref().map(Token::write).as_deref());
        listing.encoding.write_optional(xml, "StartAfter", start_after.as_deref());
        xml.number("KeyCount", (page.objects.len() + page.prefixes.len()) as u64);
    };
    Ok(listing.reply("ListBucketResult", &bucket.name, &page, positions, |xml, object| {
        listing.contents(xml, object, fetch_owner.then_some(&bucket));
    }))
}
