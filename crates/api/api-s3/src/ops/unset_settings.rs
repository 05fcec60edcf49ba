//! The read of a setting that no bucket has here. It answers as AWS does for a new bucket, so that a client learns the truth
//! instead of a 501.

use tenancy::action::GetBucketAbac;
use xml::Writer;

use crate::call::Call;
use crate::error::ApiResult;
use crate::reply::Reply;

pub(super) async fn get_bucket_abac(call: Call) -> ApiResult<Reply> {
    call.may_bucket::<GetBucketAbac>().await?;
    let mut xml = Writer::new();
    xml.open_root("AbacStatus");
    xml.text("Status", "Disabled");
    xml.close("AbacStatus");
    Ok(Reply::xml(xml.finish()))
}
