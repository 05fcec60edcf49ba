//! The actions of S3 (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html>).

use types::AccountId;

use super::{Action as _, VersionedAction, actions};
use crate::{BucketRef, NewBucket, ObjectRef};

macro_rules! on_versions {
    ($($name:ident => $on_version:ident;)*) => {
        $(impl VersionedAction for $name {
            type OnVersion = $on_version;
        })*

        /// The name of each action on a current version, and of the same on a named one.
        pub(crate) const VERSION_ACTIONS: &[(&str, &str)] = &[$(($name::NAME, $on_version::NAME)),*];
    };
}

on_versions! {
    GetObject => GetObjectVersion;
    GetObjectAcl => GetObjectVersionAcl;
    GetObjectAttributes => GetObjectVersionAttributes;
    GetObjectTagging => GetObjectVersionTagging;
    PutObjectTagging => PutObjectVersionTagging;
    DeleteObjectTagging => DeleteObjectVersionTagging;
    PutObjectAcl => PutObjectVersionAcl;
    DeleteObject => DeleteObjectVersion;
    GetObjectRetention => GetObjectRetention;
    PutObjectRetention => PutObjectRetention;
    GetObjectLegalHold => GetObjectLegalHold;
    PutObjectLegalHold => PutObjectLegalHold;
    RestoreObject => RestoreObject;
}

actions! {
    S3_ACTIONS;
    /// List the caller's own buckets.
    ListAllMyBuckets: AccountId = "s3:ListAllMyBuckets", Read;
    /// Make a bucket.
    CreateBucket: NewBucket = "s3:CreateBucket", Write;
    /// Remove an empty bucket.
    DeleteBucket: BucketRef = "s3:DeleteBucket", Write;
    /// List objects; also HeadBucket.
    ListBucket: BucketRef = "s3:ListBucket", Read;
    /// Read the bucket's region.
    GetBucketLocation: BucketRef = "s3:GetBucketLocation", Read;
    /// Read whether the bucket keeps versions.
    GetBucketVersioning: BucketRef = "s3:GetBucketVersioning", Read;
    /// List the versions of objects.
    ListBucketVersions: BucketRef = "s3:ListBucketVersions", Read;
    /// Read whether tags decide about access to the bucket.
    GetBucketAbac: BucketRef = "s3:GetBucketAbac", Read;
    /// Read the bucket's transfer acceleration.
    GetAccelerateConfiguration: BucketRef = "s3:GetAccelerateConfiguration", Read;
    /// Read who may do what by the bucket's access control list.
    GetBucketAcl: BucketRef = "s3:GetBucketAcl", Read;
    /// Read the bucket's analytics configurations.
    GetAnalyticsConfiguration: BucketRef = "s3:GetAnalyticsConfiguration", Read;
    /// Read which websites may use the bucket.
    GetBucketCors: BucketRef = "s3:GetBucketCORS", Read;
    /// Read how new objects are encrypted.
    GetEncryptionConfiguration: BucketRef = "s3:GetEncryptionConfiguration", Read;
    /// Read the bucket's configurations of tiering.
    GetIntelligentTieringConfiguration: BucketRef = "s3:GetIntelligentTieringConfiguration", Read;
    /// Read the bucket's inventory configurations.
    GetInventoryConfiguration: BucketRef = "s3:GetInventoryConfiguration", Read;
    /// Read when objects expire or change their class.
    GetLifecycleConfiguration: BucketRef = "s3:GetLifecycleConfiguration", Read;
    /// Read where requests are logged.
    GetBucketLogging: BucketRef = "s3:GetBucketLogging", Read;
    /// Read the bucket's metrics configurations.
    GetMetricsConfiguration: BucketRef = "s3:GetMetricsConfiguration", Read;
    /// Read which events are sent where.
    GetBucketNotification: BucketRef = "s3:GetBucketNotification", Read;
    /// Read whether objects can be locked.
    GetBucketObjectLockConfiguration: BucketRef = "s3:GetBucketObjectLockConfiguration", Read;
    /// Read who owns new objects.
    GetBucketOwnershipControls: BucketRef = "s3:GetBucketOwnershipControls", Read;
    /// Read the bucket's policy.
    GetBucketPolicy: BucketRef = "s3:GetBucketPolicy", Read;
    /// Read whether the bucket's policy makes it public.
    GetBucketPolicyStatus: BucketRef = "s3:GetBucketPolicyStatus", Read;
    /// Read which ways to make the bucket public are blocked.
    GetBucketPublicAccessBlock: BucketRef = "s3:GetBucketPublicAccessBlock", Read;
    /// Read where objects are replicated to.
    GetReplicationConfiguration: BucketRef = "s3:GetReplicationConfiguration", Read;
    /// Read who pays for requests.
    GetBucketRequestPayment: BucketRef = "s3:GetBucketRequestPayment", Read;
    /// Read the bucket's tags.
    GetBucketTagging: BucketRef = "s3:GetBucketTagging", Read;
    /// Read the bucket's website.
    GetBucketWebsite: BucketRef = "s3:GetBucketWebsite", Read;
    /// List uploads in progress.
    ListBucketMultipartUploads: BucketRef = "s3:ListBucketMultipartUploads", Read;
    /// Read an object or its metadata; the source of a copy.
    GetObject: ObjectRef = "s3:GetObject", Read on OnRevision;
    /// Read who may do what by the object's access control list.
    GetObjectAcl: ObjectRef = "s3:GetObjectAcl", Read on OnRevision;
    /// Read an object's parts and checksum without the object.
    GetObjectAttributes: ObjectRef = "s3:GetObjectAttributes", Read on OnRevision;
    /// Read whether a legal hold keeps the object.
    GetObjectLegalHold: ObjectRef = "s3:GetObjectLegalHold", Read on OnRevision;
    /// Read until when the object is kept.
    GetObjectRetention: ObjectRef = "s3:GetObjectRetention", Read on OnRevision;
    /// Read the object's tags.
    GetObjectTagging: ObjectRef = "s3:GetObjectTagging", Read on OnRevision;
    /// Write an object: put, the target of a copy, and every step of a multipart upload but abort.
    PutObject: ObjectRef = "s3:PutObject", Write;
    /// Delete an object.
    DeleteObject: ObjectRef = "s3:DeleteObject", Write;
    /// Abort an upload.
    AbortMultipartUpload: ObjectRef = "s3:AbortMultipartUpload", Write;
    /// List an upload's parts.
    ListMultipartUploadParts: ObjectRef = "s3:ListMultipartUploadParts", Read;
    /// Enable or suspend versioning.
    PutBucketVersioning: BucketRef = "s3:PutBucketVersioning", Write;
    /// Enable object lock, or change the default retention.
    PutBucketObjectLockConfiguration: BucketRef = "s3:PutBucketObjectLockConfiguration", Write;
    /// Replace or remove the bucket's tags.
    PutBucketTagging: BucketRef = "s3:PutBucketTagging", Write;
    /// Replace or remove the lifecycle rules.
    PutLifecycleConfiguration: BucketRef = "s3:PutLifecycleConfiguration", Write;
    /// Replace or remove the default encryption.
    PutEncryptionConfiguration: BucketRef = "s3:PutEncryptionConfiguration", Write;
    /// Set the payer of requests.
    PutBucketRequestPayment: BucketRef = "s3:PutBucketRequestPayment", Write;
    /// Set transfer acceleration.
    PutAccelerateConfiguration: BucketRef = "s3:PutAccelerateConfiguration", Write;
    /// Replace or remove an analytics configuration.
    PutAnalyticsConfiguration: BucketRef = "s3:PutAnalyticsConfiguration", Write;
    /// Replace or remove a metrics configuration.
    PutMetricsConfiguration: BucketRef = "s3:PutMetricsConfiguration", Write;
    /// Replace or remove a configuration of tiering.
    PutIntelligentTieringConfiguration: BucketRef = "s3:PutIntelligentTieringConfiguration", Write;
    /// Read the bucket's tags through S3 Control.
    S3ListTagsForResource: BucketRef = "s3:ListTagsForResource", Read;
    /// Add tags to the bucket through S3 Control.
    S3TagResource: BucketRef = "s3:TagResource", Write;
    /// Remove tags from the bucket through S3 Control.
    S3UntagResource: BucketRef = "s3:UntagResource", Write;
    /// Read a named version.
    GetObjectVersion: ObjectRef = "s3:GetObjectVersion", Read on OnRevision;
    /// Read the access control list of a named version.
    GetObjectVersionAcl: ObjectRef = "s3:GetObjectVersionAcl", Read on OnRevision;
    /// Read the parts and checksum of a named version.
    GetObjectVersionAttributes: ObjectRef = "s3:GetObjectVersionAttributes", Read on OnRevision;
    /// Read the tags of a named version.
    GetObjectVersionTagging: ObjectRef = "s3:GetObjectVersionTagging", Read on OnRevision;
    /// Replace the object's tags.
    PutObjectTagging: ObjectRef = "s3:PutObjectTagging", Write on OnRevision;
    /// Replace the tags of a named version.
    PutObjectVersionTagging: ObjectRef = "s3:PutObjectVersionTagging", Write on OnRevision;
    /// Remove the object's tags.
    DeleteObjectTagging: ObjectRef = "s3:DeleteObjectTagging", Write on OnRevision;
    /// Remove the tags of a named version.
    DeleteObjectVersionTagging: ObjectRef = "s3:DeleteObjectVersionTagging", Write on OnRevision;
    /// Remove a named version for good.
    DeleteObjectVersion: ObjectRef = "s3:DeleteObjectVersion", Write;
    /// Set the retention of a version.
    PutObjectRetention: ObjectRef = "s3:PutObjectRetention", Write on OnRevision;
    /// Set or lift the legal hold of a version.
    PutObjectLegalHold: ObjectRef = "s3:PutObjectLegalHold", Write on OnRevision;
    /// Shorten or ignore a retention in governance mode.
    BypassGovernanceRetention: ObjectRef = "s3:BypassGovernanceRetention", Write;
    /// Make an archived version readable.
    RestoreObject: ObjectRef = "s3:RestoreObject", Write on OnRevision;
    /// Replace the bucket's policy.
    PutBucketPolicy: BucketRef = "s3:PutBucketPolicy", Write;
    /// Remove the bucket's policy.
    DeleteBucketPolicy: BucketRef = "s3:DeleteBucketPolicy", Write;
    /// Replace the bucket's access control list.
    PutBucketAcl: BucketRef = "s3:PutBucketAcl", Write;
    /// Replace or remove the ownership controls.
    PutBucketOwnershipControls: BucketRef = "s3:PutBucketOwnershipControls", Write;
    /// Replace or remove the bucket's public access block.
    PutBucketPublicAccessBlock: BucketRef = "s3:PutBucketPublicAccessBlock", Write;
    /// Read the tenant's public access block.
    GetAccountPublicAccessBlock: AccountId = "s3:GetAccountPublicAccessBlock", Read;
    /// Replace or remove the tenant's public access block.
    PutAccountPublicAccessBlock: AccountId = "s3:PutAccountPublicAccessBlock", Write;
    /// Replace or remove the CORS rules.
    PutBucketCors: BucketRef = "s3:PutBucketCORS", Write;
    /// Replace the bucket's website.
    PutBucketWebsite: BucketRef = "s3:PutBucketWebsite", Write;
    /// Remove the bucket's website.
    DeleteBucketWebsite: BucketRef = "s3:DeleteBucketWebsite", Write;
    /// Set the target of the bucket's access logs.
    PutBucketLogging: BucketRef = "s3:PutBucketLogging", Write;
    /// Replace the rules for the bucket's events.
    PutBucketNotification: BucketRef = "s3:PutBucketNotification", Write;
    /// Follow the bucket's events, under MinIO's name.
    ListenBucketNotification: BucketRef = "s3:ListenBucketNotification", Write;
    /// Replace or remove an inventory configuration.
    PutInventoryConfiguration: BucketRef = "s3:PutInventoryConfiguration", Write;
    /// Take a snapshot. AWS has neither this action nor the next three.
    CreateBucketSnapshot: BucketRef = "s3:CreateBucketSnapshot", Write;
    /// List the bucket's snapshots.
    ListBucketSnapshots: BucketRef = "s3:ListBucketSnapshots", Read;
    /// Delete a snapshot.
    DeleteBucketSnapshot: BucketRef = "s3:DeleteBucketSnapshot", Write;
    /// Read the result of a function on the object.
    GetObjectThroughFunction: ObjectRef = "s3:GetObjectThroughFunction", Read on OnRevision;
    /// Replace or remove the replication rules.
    PutReplicationConfiguration: BucketRef = "s3:PutReplicationConfiguration", Write;
    /// Store a version with the id, date and lock that it has on another site.
    ReplicateObject: ObjectRef = "s3:ReplicateObject", Write;
    /// Give a replica tags.
    ReplicateTags: ObjectRef = "s3:ReplicateTags", Write;
    /// Store another site's delete marker, or remove a version that it has removed.
    ReplicateDelete: ObjectRef = "s3:ReplicateDelete", Write;
    /// Replace the object's access control list.
    PutObjectAcl: ObjectRef = "s3:PutObjectAcl", Write on OnRevision;
    /// Replace the access control list of a named version.
    PutObjectVersionAcl: ObjectRef = "s3:PutObjectVersionAcl", Write on OnRevision;
}
