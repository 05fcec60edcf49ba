//! Reads the buckets of a tenant, and exports them.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::try_join_all;
use http::{Method, Response};
use quotas::TenantLimits;
use serde_json::{Map, Value};
use setup_file::{AwsDocument, BucketSetup};
use tenancy::directory;
use tenancy::metering::Quota;
use types::{AccountId, BucketName};
use xml::Element;

use super::documents::{self, MINIMUM_HEADER, MINIMUM_MEMBER, NOTIFICATION, SettingRemoval};
use crate::accounts::AccountNumbers;
use crate::faces::{FaceRequest, OperatorFaces};
use crate::failure::{StepFailure, StepResult, unless_code};
use crate::handles::SetupHandles;
use crate::tenants::quota_of;

const PAGE_BUCKETS: usize = 1000;
const OTHER_PARAMETERS: [&str; 3] = ["policy", "replication", "acl"];
const NO_BUCKET: &str = "NoSuchBucket";
const DEFAULT_MINIMUM: &str = "all_storage_classes_128K";
/// The codes with which S3 says that a bucket lacks a setting. Any other failure leaves the setting unknown.
const ABSENT: [&str; 10] = [
    "NoSuchBucketPolicy",
    "NoSuchCORSConfiguration",
    "NoSuchLifecycleConfiguration",
    "NoSuchPublicAccessBlockConfiguration",
    "NoSuchTagSet",
    "NoSuchWebsiteConfiguration",
    "ObjectLockConfigurationNotFoundError",
    "OwnershipControlsNotFoundError",
    "ReplicationConfigurationNotFoundError",
    "ServerSideEncryptionConfigurationNotFoundError",
];

/// The settings of a bucket.
#[derive(Default)]
pub(super) struct StoredBucket {
    /// By the name of their field; none is empty.
    pub(super) documents: BTreeMap<&'static str, AwsDocument>,
    pub(super) policy: Option<String>,
    pub(super) quota: Quota,
    /// Set if its ACL grants something to others than its owner.
    pub(super) has_grants: bool,
    pub(super) has_log_grants: bool,
    pub(super) is_replicated: bool,
}

/// The buckets that the tenant's clients see.
pub(super) async fn names(
    control: &SetupHandles,
    account: AccountId,
) -> StepResult<Vec<BucketName>> {
    let mut names = Vec::new();
    let mut after = None;
    loop {
        let last = after.as_ref().map(BucketName::as_str);
        let (page, has_more) =
            directory::list(&*control.kv, account, "", last, PAGE_BUCKETS).await?;
        after = page.last().map(|(name, _)| name.clone());
        names
            .extend(page.into_iter().filter(|(_, entry)| !entry.is_internal).map(|(name, _)| name));
        if !has_more || after.is_none() {
            return Ok(names);
        }
    }
}

/// `None` if the bucket lacks the setting.
async fn get(
    faces: &OperatorFaces,
    account: AccountId,
    name: &BucketName,
    parameter: &str,
) -> StepResult<Option<Response<Bytes>>> {
    let request = FaceRequest::bucket(Method::GET, name, Some(parameter));
    unless_code(faces.send(account, &request).await, &ABSENT)
}

fn tree(reply: &Response<Bytes>) -> StepResult<Element> {
    Element::parse_trusted(reply.body()).map_err(|_| StepFailure::internal("S3's answer is no XML"))
}

/// The notification of a bucket alone; `None` also if the bucket was deleted meanwhile.
pub(super) async fn notification(
    faces: &OperatorFaces,
    account: AccountId,
    name: &BucketName,
) -> StepResult<Option<AwsDocument>> {
    let reply = unless_code(get(faces, account, name, NOTIFICATION.parameter).await, &[NO_BUCKET])?;
    reply.flatten().map(|reply| Ok(NOTIFICATION.to_json(&tree(&reply)?))).transpose()
}

impl StoredBucket {
    pub(super) async fn read(
        control: &SetupHandles,
        faces: &OperatorFaces,
        account: AccountId,
        name: &BucketName,
    ) -> StepResult<Self> {
        // All at once: each takes round trips to the metadata, and a file may have thousands of buckets.
        let mut reads = Vec::new();
        for parameter in documents::ALL.iter().map(|kind| kind.parameter).chain(OTHER_PARAMETERS) {
            reads.push(Box::pin(async move {
                StepResult::Ok((parameter, get(faces, account, name, parameter).await?))
            }));
        }
        let mut replies = BTreeMap::from_iter(try_join_all(reads).await?);
        let mut reply_to = |parameter: &str| replies.remove(parameter).flatten();
        let mut bucket = Self::default();
        for kind in documents::ALL {
            let Some(reply) = reply_to(kind.parameter) else { continue };
            let mut root = tree(&reply)?;
            for enabled in root.children.iter_mut().filter(|it| it.find("TargetGrants").is_some()) {
                enabled.set("TargetGrants", []);
                bucket.has_log_grants = true;
            }
            let mut document = kind.to_json(&root);
            let minimum = reply.headers().get(MINIMUM_HEADER).and_then(|it| it.to_str().ok());
            if let Some(minimum) = minimum.filter(|it| *it != DEFAULT_MINIMUM) {
                document.insert(MINIMUM_MEMBER.to_owned(), minimum.into());
            }
            if !document.is_empty() {
                bucket.documents.insert(kind.field, document);
            }
        }
        bucket.policy =
            reply_to("policy").map(|it| String::from_utf8_lossy(it.body()).into_owned());
        bucket.is_replicated = reply_to("replication").is_some();
        if let Some(reply) = reply_to("acl") {
            let acl = tree(&reply)?;
            let mut grants = acl.all("AccessControlList").flat_map(|list| &list.children);
            bucket.has_grants = grants.any(|grant| grant.at("Grantee/ID") != account.to_string());
        }
        bucket.quota = control.engine.bucket_usage_of(name).await?.quota;
        Ok(bucket)
    }

    fn into_setup(mut self, numbers: AccountNumbers) -> StepResult<BucketSetup> {
        let mut fields = Map::new();
        for kind in documents::ALL {
            // The default of these depends on the tenant, so a file names even their absence.
            let absent = (kind.removal == SettingRemoval::Explicit).then(Map::new);
            let Some(document) = self.documents.remove(kind.field).or(absent) else { continue };
            let mut document = Value::from(document);
            if super::names_accounts(kind) {
                numbers.make_portable(&mut document);
            }
            fields.insert(kind.field.to_owned(), document);
        }
        Ok(BucketSetup {
            policy: self.policy.map(|text| numbers.portable_policy(&text)),
            quota: quota_of(TenantLimits { quota: self.quota, ..TenantLimits::default() }),
            ..serde_json::from_value(fields.into()).map_err(StepFailure::internal)?
        })
    }
}

pub(crate) async fn export(
    control: &SetupHandles,
    faces: &OperatorFaces,
    numbers: AccountNumbers,
    notes: &mut Vec<String>,
) -> StepResult<BTreeMap<String, BucketSetup>> {
    let mut buckets = BTreeMap::new();
    for name in names(control, numbers.own).await? {
        let read = Box::pin(StoredBucket::read(control, faces, numbers.own, &name)).await;
        let Some(bucket) = unless_code(read, &[NO_BUCKET])? else { continue };
        let inventories =
            unless_code(get(faces, numbers.own, &name, "inventory").await, &[NO_BUCKET])?;
        let inventories = inventories.flatten().as_ref().map(tree).transpose()?.unwrap_or_default();
        for (is_there, what) in [
            (bucket.has_grants, "its ACL"),
            (bucket.has_log_grants, "the grants of its access log"),
            (bucket.is_replicated, "its replication"),
            (inventories.find("InventoryConfiguration").is_some(), "its inventories"),
        ] {
            notes.extend(is_there.then(|| format!("bucket {name}: {what}")));
        }
        buckets.insert(name.to_string(), bucket.into_setup(numbers)?);
    }
    Ok(buckets)
}
