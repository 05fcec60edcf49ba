//! The operations: one file each, registered in the one list below.

mod abort_multipart_upload;
mod complete_multipart_upload;
mod copy_object;
mod create_bucket;
mod create_multipart_upload;
mod delete_bucket;
mod delete_object;
mod delete_objects;
mod encryption;
mod get_bucket_location;
mod get_object;
mod get_object_attributes;
mod head_bucket;
mod head_object;
mod lifecycle;
mod list_buckets;
mod list_multipart_uploads;
mod list_object_versions;
mod list_objects;
mod list_objects_v2;
mod list_parts;
mod listing;
mod object_lock;
mod object_reply;
mod put_object;
mod resource_tags;
mod restore_object;
mod stored_settings;
mod strict_document;
mod tagging;
mod unset_settings;
mod upload_part;
mod upload_part_copy;
mod versioning;

use futures::future::BoxFuture;

use crate::call::Call;
use crate::error::ApiResult;
use crate::reply::Reply;

macro_rules! operations {
    (@run $module:ident) => { $module::run };
    (@run $module:ident $function:ident) => { $module::$function };
    ($($name:ident: $module:ident $(:: $function:ident)?;)*) => {
        /// An operation of S3 that is built.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Operation { $(#[doc = stringify!($name)] $name),* }

        impl Operation {
            /// All of them.
            pub(crate) const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Its name, as AWS has it.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name)),* }
            }

            /// Does it.
            pub(crate) fn run(self, call: Call) -> BoxFuture<'static, ApiResult<Reply>> {
                match self {
                    $(Self::$name => Box::pin(operations!(@run $module $($function)?)(call))),*
                }
            }
        }
    };
}

operations! {
    ListBuckets: list_buckets;
    CreateBucket: create_bucket;
    HeadBucket: head_bucket;
    GetBucketLocation: get_bucket_location;
    DeleteBucket: delete_bucket;
    ListObjects: list_objects;
    ListObjectsV2: list_objects_v2;
    ListObjectVersions: list_object_versions;
    PutObject: put_object;
    GetObject: get_object;
    HeadObject: head_object;
    GetObjectAttributes: get_object_attributes;
    CopyObject: copy_object;
    DeleteObject: delete_object;
    DeleteObjects: delete_objects;
    CreateMultipartUpload: create_multipart_upload;
    UploadPart: upload_part;
    UploadPartCopy: upload_part_copy;
    CompleteMultipartUpload: complete_multipart_upload;
    AbortMultipartUpload: abort_multipart_upload;
    ListParts: list_parts;
    ListMultipartUploads: list_multipart_uploads;
    GetBucketEncryption: encryption::get_bucket_encryption;
    PutBucketEncryption: encryption::put_bucket_encryption;
    DeleteBucketEncryption: encryption::delete_bucket_encryption;
    GetBucketLifecycleConfiguration: lifecycle::get_bucket_lifecycle_configuration;
    PutBucketLifecycleConfiguration: lifecycle::put_bucket_lifecycle_configuration;
    DeleteBucketLifecycle: lifecycle::delete_bucket_lifecycle;
    GetObjectLockConfiguration: object_lock::get_object_lock_configuration;
    GetObjectRetention: object_lock::get_object_retention;
    GetObjectLegalHold: object_lock::get_object_legal_hold;
    PutObjectLockConfiguration: object_lock::put_object_lock_configuration;
    PutObjectRetention: object_lock::put_object_retention;
    PutObjectLegalHold: object_lock::put_object_legal_hold;
    RestoreObject: restore_object::restore_object;
    GetBucketRequestPayment: stored_settings::get_bucket_request_payment;
    GetBucketAccelerateConfiguration: stored_settings::get_bucket_accelerate_configuration;
    GetBucketAnalyticsConfiguration: stored_settings::get_bucket_analytics_configuration;
    ListBucketAnalyticsConfigurations: stored_settings::list_bucket_analytics_configurations;
    GetBucketMetricsConfiguration: stored_settings::get_bucket_metrics_configuration;
    ListBucketMetricsConfigurations: stored_settings::list_bucket_metrics_configurations;
    GetBucketIntelligentTieringConfiguration: stored_settings::get_bucket_intelligent_tiering_configuration;
    ListBucketIntelligentTieringConfigurations: stored_settings::list_bucket_intelligent_tiering_configurations;
    PutBucketRequestPayment: stored_settings::put_bucket_request_payment;
    PutBucketAccelerateConfiguration: stored_settings::put_bucket_accelerate_configuration;
    PutBucketAnalyticsConfiguration: stored_settings::put_bucket_analytics_configuration;
    DeleteBucketAnalyticsConfiguration: stored_settings::delete_bucket_analytics_configuration;
    PutBucketMetricsConfiguration: stored_settings::put_bucket_metrics_configuration;
    DeleteBucketMetricsConfiguration: stored_settings::delete_bucket_metrics_configuration;
    PutBucketIntelligentTieringConfiguration: stored_settings::put_bucket_intelligent_tiering_configuration;
    DeleteBucketIntelligentTieringConfiguration: stored_settings::delete_bucket_intelligent_tiering_configuration;
    GetBucketTagging: tagging::get_bucket_tagging;
    GetObjectTagging: tagging::get_object_tagging;
    PutBucketTagging: tagging::put_bucket_tagging;
    DeleteBucketTagging: tagging::delete_bucket_tagging;
    PutObjectTagging: tagging::put_object_tagging;
    DeleteObjectTagging: tagging::delete_object_tagging;
    ListTagsForResource: resource_tags::list_tags_for_resource;
    TagResource: resource_tags::tag_resource;
    UntagResource: resource_tags::untag_resource;
    GetBucketVersioning: versioning::get_bucket_versioning;
    PutBucketVersioning: versioning::put_bucket_versioning;
    GetBucketAbac: unset_settings::get_bucket_abac;
    GetBucketAcl: unset_settings::get_bucket_acl;
    GetBucketCors: unset_settings::get_bucket_cors;
    GetBucketInventoryConfiguration: unset_settings::get_bucket_inventory_configuration;
    GetBucketLogging: unset_settings::get_bucket_logging;
    GetBucketNotificationConfiguration: unset_settings::get_bucket_notification_configuration;
    GetBucketOwnershipControls: unset_settings::get_bucket_ownership_controls;
    GetBucketPolicy: unset_settings::get_bucket_policy;
    GetBucketPolicyStatus: unset_settings::get_bucket_policy_status;
    GetBucketReplication: unset_settings::get_bucket_replication;
    GetBucketWebsite: unset_settings::get_bucket_website;
    GetObjectAcl: unset_settings::get_object_acl;
    GetPublicAccessBlock: unset_settings::get_public_access_block;
    ListBucketInventoryConfigurations: unset_settings::list_bucket_inventory_configurations;
}
