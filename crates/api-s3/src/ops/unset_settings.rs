//! Reads of settings that no bucket and no object has here. Each answers what AWS answers of a new bucket, after the
//! same authorisation as every other operation, so that a client learns the truth instead of a 501.
//!
//! `BucketOwnerEnforced` and the blocked public access are AWS's defaults, and true here: only the owner has access.

use tenancy::{Authorized, action};
use types::AccountId;

use super::listing::owner;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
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
    get_bucket_cors: GetBucketCors = Answer::Missing(Code::NoSuchCorsConfiguration);
    get_bucket_inventory_configuration: GetInventoryConfiguration = Answer::Missing(Code::NoSuchConfiguration);
    list_bucket_inventory_configurations: GetInventoryConfiguration =
        Answer::Found("ListInventoryConfigurationsResult", EMPTY_LIST);
    get_bucket_logging: GetBucketLogging = Answer::Found("BucketLoggingStatus", "");
    get_bucket_notification_configuration: GetBucketNotification = Answer::Found("NotificationConfiguration", "");
    get_bucket_ownership_controls: GetBucketOwnershipControls = Answer::Found(
        "OwnershipControls",
        "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>",
    );
    get_bucket_policy: GetBucketPolicy = Answer::Missing(Code::NoSuchBucketPolicy);
    get_bucket_policy_status: GetBucketPolicyStatus = Answer::Missing(Code::NoSuchBucketPolicy);
    get_bucket_replication: GetReplicationConfiguration = Answer::Missing(Code::ReplicationConfigurationNotFound);
    get_bucket_website: GetBucketWebsite = Answer::Missing(Code::NoSuchWebsiteConfiguration);
    get_public_access_block: GetBucketPublicAccessBlock = Answer::Found(
        "PublicAccessBlockConfiguration",
        "<BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls>\
         <BlockPublicPolicy>true</BlockPublicPolicy><RestrictPublicBuckets>true</RestrictPublicBuckets>",
    );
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

/// Only the bucket's owner has access.
pub(super) async fn get_bucket_acl(call: Call) -> ApiResult<Reply> {
    let proof: Authorized<action::GetBucketAcl> = call.may_bucket().await?;
    Ok(access_control_list(proof.resource().owner))
}

/// An object belongs to its bucket's owner.
pub(super) async fn get_object_acl(call: Call) -> ApiResult<Reply> {
    let proof = call.may_version::<action::GetObjectAcl>().await?;
    let owner =
        call.engine().object_owner(proof).await.map_err(|error| mapping::get(error, None))?;
    Ok(access_control_list(owner))
}

fn access_control_list(account: AccountId) -> Reply {
    let mut xml = Writer::new();
    xml.open_root("AccessControlPolicy");
    owner(&mut xml, "Owner", account);
    xml.open("AccessControlList");
    xml.open("Grant");
    xml.open_typed("Grantee", "CanonicalUser");
    let id = account.to_string();
    xml.text("ID", &id);
    xml.text("DisplayName", &id);
    xml.close("Grantee");
    xml.text("Permission", "FULL_CONTROL");
    xml.close("Grant");
    xml.close("AccessControlList");
    xml.close("AccessControlPolicy");
    Reply::xml(xml.finish())
}
