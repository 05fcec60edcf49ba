//! Reads of settings that no bucket and no object has here. Each answers what AWS answers of a new bucket, after the
//! same authorisation as every other operation, so that a client learns the truth instead of a 501.

use tenancy::action;

use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::reply::Reply;
use crate::xml::Writer;

/// What AWS answers about a setting that was never made.
enum Answer {
    /// 200 with this root element, and in it this markup.
    Found(&'static str, &'static str),
    /// 404 with this code.
    Missing(Code),
}

macro_rules! settings_of_buckets {
    ($($function:ident: $action:ident = $answer:expr;)*) => {$(
        pub(super) async fn $function(call: Call) -> ApiResult<Reply> {
            call.may_bucket::<action::$action>().await?;
            answer(&call, $answer)
        }
    )*};
}

const EMPTY_LIST: &str = "<IsTruncated>false</IsTruncated>";

settings_of_buckets! {
    get_bucket_abac: GetBucketAbac = Answer::Found("AbacStatus", "<Status>Disabled</Status>");
    get_bucket_inventory_configuration: GetInventoryConfiguration = Answer::Missing(Code::NoSuchConfiguration);
    list_bucket_inventory_configurations: GetInventoryConfiguration =
        Answer::Found("ListInventoryConfigurationsResult", EMPTY_LIST);
}

fn answer(call: &Call, answer: Answer) -> ApiResult<Reply> {
    match answer {
        Answer::Found(root, markup) => {
            let mut xml = Writer::new();
            xml.open_root(root);
            xml.markup(markup);
            xml.close(root);
            Ok(Reply::xml(xml.finish()))
        }
        Answer::Missing(code) => {
            Err(ApiError::new(code).detail("BucketName", call.bucket()?.as_str()))
        }
    }
}
