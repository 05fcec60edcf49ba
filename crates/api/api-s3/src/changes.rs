//! The operations on a sub-resource of a bucket or an object that are no GET: their methods and parameters.

use http::Method;

use crate::address::Target;
use crate::ops::Operation;

/// The kind of target that a sub-resource belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TargetKind {
    Bucket,
    Object,
}

/// An operation, its method, its target and its parameters, of which the first selects it.
type ChangeRoute = (Operation, &'static str, TargetKind, &'static [&'static str]);

#[rustfmt::skip]
pub(crate) const CHANGES: &[ChangeRoute] = &[
    (Operation::PutBucketVersioning, "PUT", TargetKind::Bucket, &["versioning"]),
    (Operation::PutObjectLockConfiguration, "PUT", TargetKind::Bucket, &["object-lock"]),
    (Operation::PutObjectAcl, "PUT", TargetKind::Object, &["acl", "versionId"]),
    (Operation::PutObjectRetention, "PUT", TargetKind::Object, &["retention", "versionId"]),
    (Operation::PutObjectLegalHold, "PUT", TargetKind::Object, &["legal-hold", "versionId"]),
    (Operation::PutBucketPolicy, "PUT", TargetKind::Bucket, &["policy"]),
    (Operation::DeleteBucketPolicy, "DELETE", TargetKind::Bucket, &["policy"]),
    (Operation::PutBucketAcl, "PUT", TargetKind::Bucket, &["acl"]),
    (Operation::PutBucketOwnershipControls, "PUT", TargetKind::Bucket, &["ownershipControls"]),
    (Operation::DeleteBucketOwnershipControls, "DELETE", TargetKind::Bucket, &["ownershipControls"]),
    (Operation::PutPublicAccessBlock, "PUT", TargetKind::Bucket, &["publicAccessBlock"]),
    (Operation::DeletePublicAccessBlock, "DELETE", TargetKind::Bucket, &["publicAccessBlock"]),
    (Operation::PutBucketTagging, "PUT", TargetKind::Bucket, &["tagging"]),
    (Operation::DeleteBucketTagging, "DELETE", TargetKind::Bucket, &["tagging"]),
    (Operation::PutObjectTagging, "PUT", TargetKind::Object, &["tagging", "versionId"]),
    (Operation::DeleteObjectTagging, "DELETE", TargetKind::Object, &["tagging", "versionId"]),
    (Operation::PutBucketLifecycleConfiguration, "PUT", TargetKind::Bucket, &["lifecycle"]),
    (Operation::DeleteBucketLifecycle, "DELETE", TargetKind::Bucket, &["lifecycle"]),
    (Operation::PutBucketCors, "PUT", TargetKind::Bucket, &["cors"]),
    (Operation::DeleteBucketCors, "DELETE", TargetKind::Bucket, &["cors"]),
    (Operation::PutBucketWebsite, "PUT", TargetKind::Bucket, &["website"]),
    (Operation::DeleteBucketWebsite, "DELETE", TargetKind::Bucket, &["website"]),
    (Operation::RestoreObject, "POST", TargetKind::Object, &["restore", "versionId"]),
    (Operation::PutBucketEncryption, "PUT", TargetKind::Bucket, &["encryption"]),
    (Operation::DeleteBucketEncryption, "DELETE", TargetKind::Bucket, &["encryption"]),
    (Operation::PutBucketLogging, "PUT", TargetKind::Bucket, &["logging"]),
    (Operation::PutBucketNotificationConfiguration, "PUT", TargetKind::Bucket, &["notification"]),
    (Operation::PutBucketReplication, "PUT", TargetKind::Bucket, &["replication"]),
    (Operation::DeleteBucketReplication, "DELETE", TargetKind::Bucket, &["replication"]),
    (Operation::PutBucketRequestPayment, "PUT", TargetKind::Bucket, &["requestPayment"]),
    (Operation::PutBucketAccelerateConfiguration, "PUT", TargetKind::Bucket, &["accelerate"]),
    (Operation::PutBucketAnalyticsConfiguration, "PUT", TargetKind::Bucket, &["analytics", "id"]),
    (Operation::DeleteBucketAnalyticsConfiguration, "DELETE", TargetKind::Bucket, &["analytics", "id"]),
    (Operation::PutBucketMetricsConfiguration, "PUT", TargetKind::Bucket, &["metrics", "id"]),
    (Operation::DeleteBucketMetricsConfiguration, "DELETE", TargetKind::Bucket, &["metrics", "id"]),
    (Operation::PutBucketIntelligentTieringConfiguration, "PUT", TargetKind::Bucket, &["intelligent-tiering", "id"]),
    (Operation::DeleteBucketIntelligentTieringConfiguration, "DELETE", TargetKind::Bucket, &["intelligent-tiering", "id"]),
    (Operation::PutBucketInventoryConfiguration, "PUT", TargetKind::Bucket, &["inventory", "id"]),
    (Operation::DeleteBucketInventoryConfiguration, "DELETE", TargetKind::Bucket, &["inventory", "id"]),
    (Operation::SelectObjectContent, "POST", TargetKind::Object, &["select", "select-type", "versionId"]),
    (Operation::GetBundle, "POST", TargetKind::Bucket, &["bundle"]),
];

/// The operation that `method` on sub-resource `name` is.
pub(crate) fn change_of(method: &Method, target: &Target, name: &str) -> Option<Operation> {
    let kind = match target {
        Target::Service => return None,
        Target::Bucket(_) => TargetKind::Bucket,
        Target::Object(..) => TargetKind::Object,
    };
    let is_it = |route: &&ChangeRoute| {
        route.1 == method.as_str() && route.2 == kind && route.3.first() == Some(&name)
    };
    CHANGES.iter().find(is_it).map(|route| route.0)
}

/// The parameters of an operation of this table.
pub(crate) fn parameters_of(operation: Operation) -> Option<&'static [&'static str]> {
    CHANGES.iter().find(|route| route.0 == operation).map(|route| route.3)
}
