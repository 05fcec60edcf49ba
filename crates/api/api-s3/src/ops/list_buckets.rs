//! ListBuckets: the caller's own buckets. `bucket-region` is understood: every bucket is in this region.

use tenancy::action::{GetBucketLocation, ListAllMyBuckets, ListBucket};
use types::BucketName;
use xml::Writer;

use super::listing::{Token, owner, parse_limit};
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::dates::iso8601;
use crate::error::ApiResult;
use crate::features::dialect;
use crate::mapping;
use crate::reply::Reply;

/// Most buckets in a page; also the page when the caller does not say.
const PAGE_MAX: usize = 10_000;
/// Most that the engine gives at once.
const ENGINE_PAGE_MAX: usize = 1000;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let account = call.account()?;
    let prefix = call.query.get("prefix").unwrap_or_default();
    let max = parse_limit(&call.query, "max-buckets", 1, PAGE_MAX, PAGE_MAX)?;
    let mut after = Token::read(&call.query)?;
    let region = call.shared.config.region.as_str();
    let elsewhere = call.query.nonempty("bucket-region").is_some_and(|asked| asked != region);
    let mut buckets = Vec::new();
    let mut more = false;
    // In MinIO's dialect, a caller without the permission sees the buckets that it may use.
    let is_filtered = dialect::is_on(&call)
        && !call.is_permitted::<ListAllMyBuckets>(account, KeyScope::Operation).await?;
    while !elsewhere && buckets.len() < max {
        let proof = match is_filtered {
            true => call.shared.config.gate.own_bucket_list(account),
            false => call.may::<ListAllMyBuckets>(account).await?,
        };
        let wanted = (max - buckets.len()).min(ENGINE_PAGE_MAX);
        let page = call.engine().list_buckets(proof, prefix, after.as_deref(), wanted).await;
        let (page, has_more) = page.map_err(mapping::failure)?;
        after = page.last().map(|b| b.name.as_str().to_owned());
        more = has_more && !page.is_empty();
        for bucket in page {
            if !is_filtered || may_use(&call, &bucket.name).await {
                buckets.push(bucket);
            }
        }
        if !more {
            break;
        }
    }
    if elsewhere || (is_filtered && buckets.is_empty()) {
        call.may::<ListAllMyBuckets>(account).await?;
    }
    let mut xml = Writer::new();
    xml.open_root("ListAllMyBucketsResult");
    owner(&mut xml, "Owner", account);
    xml.open("Buckets");
    for bucket in &buckets {
        xml.open("Bucket");
        xml.text("Name", bucket.name.as_str());
        xml.text("CreationDate", &iso8601(bucket.created_at));
        xml.text("BucketRegion", region);
        xml.close("Bucket");
    }
    xml.close("Buckets");
    if let (true, Some(last)) = (more, &after) {
        xml.text("ContinuationToken", &Token::write(last));
    }
    if !prefix.is_empty() {
        xml.text("Prefix", prefix);
    }
    xml.close("ListAllMyBucketsResult");
    Ok(Reply::xml(xml.finish()))
}

async fn may_use(call: &Call, bucket: &BucketName) -> bool {
    call.is_permitted::<ListBucket>(bucket.clone(), KeyScope::Listing("")).await.unwrap_or(false)
        || call
            .is_permitted::<GetBucketLocation>(bucket.clone(), KeyScope::Operation)
            .await
            .unwrap_or(false)
}
