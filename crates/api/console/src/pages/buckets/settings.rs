//! The page of a bucket's settings. A setting that the user may not read is `none` in the template.

use std::collections::BTreeMap;

use serde_json::json;
use usage::UsageReport;

use super::event_targets::TargetName;
use super::general::{self, OBJECT_LOCK, TAGGING, VERSIONING};
use super::listing::ListPage;
use super::stored::BucketStore;
use super::{access, access_log, cors, encryption, feeds, lifecycle, snapshots};
use crate::pages::tags;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// Each rule brings its dialogs, and a bucket may have 1,000.
const RULES_PER_PAGE: usize = 20;
/// The actions of the page's forms on the bucket.
const CHANGES: [&str; 11] = [
    "s3:PutBucketPolicy",
    "s3:PutBucketPublicAccessBlock",
    "s3:PutBucketCORS",
    "s3:PutEncryptionConfiguration",
    "s3:PutBucketLogging",
    "s3:PutBucketVersioning",
    "s3:PutBucketObjectLockConfiguration",
    "s3:PutLifecycleConfiguration",
    "s3:PutBucketNotification",
    "s3:PutBucketTagging",
    "s3:DeleteBucket",
];

pub(super) async fn show(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let versioning = store.read(VERSIONING).await.unless_denied()?;
    let lock = store.read(OBJECT_LOCK).await.unless_denied()?;
    let rules = store.read(lifecycle::LIFECYCLE).await.unless_denied()?.map(|root| {
        let rules = root.children.iter().map(lifecycle::view).collect();
        ListPage::of(rules, visit.query.text("page"), RULES_PER_PAGE)
    });
    let cors = store.read(cors::CORS).await.unless_denied()?;
    let tags = store.read(TAGGING).await.unless_denied()?;
    let encryption = store.read(encryption::ENCRYPTION).await.unless_denied()?;
    // Another tenant's bucket has no figures here.
    let figures = store.client.usage("/usage").query("bucket", store.bucket);
    let report = Box::pin(figures.query("period", "today").json::<UsageReport>()).await.ok();
    let usage = report.and_then(|report| report.rows.into_iter().find(|row| !row.is_deleted));
    let data = json!({
        "bucket": store.bucket,
        "endpoint": visit.endpoint_url(&visit.config.s3_endpoint),
        "access": Box::pin(access::view(visit, &store)).await?,
        "versioning": versioning.as_ref().map(|root| root.at("Status")),
        "lock": lock.as_ref().map(general::lock_view),
        "rules": rules,
        "classes": Box::pin(lifecycle::classes::choices(visit)).await?,
        "cors": cors.map(|root| root.children.iter().map(cors::view).collect::<Vec<_>>()),
        "datasets": Box::pin(snapshots::view(visit, &store)).await?,
        "feeds": Box::pin(feeds::view(visit, &store)).await?,
        "encryption": encryption.as_ref().map(encryption::view),
        "kms_keys": Box::pin(encryption::key_choices(visit, &store)).await,
        "access_log": Box::pin(access_log::view(visit, &store)).await?,
        "offers": Box::pin(offers(visit, store.bucket)).await?,
        "tags": tags.as_ref().map(tags::of),
        "quota_size": usage.as_ref().and_then(|row| row.quota_bytes).map(general::exact_size),
        "usage": usage,
    });
    Reply::page("buckets/settings.html", data)
}

/// Whether the page offers each change, by the name of its action.
async fn offers(visit: &Visit, bucket: &str) -> Result<BTreeMap<&'static str, bool>, Problem> {
    let mut offers = visit.may_each(&CHANGES, &format!("arn:aws:s3:::{bucket}")).await?;
    let any = |is_queue| TargetName { name: "*".to_owned(), is_queue }.arn(visit);
    offers.insert("CreateQueue", visit.may("sqs:CreateQueue", &any(true)?).await?);
    let topic = any(false)?;
    // The form first checks that the name is free.
    let may_check = visit.may_any(&["sns:ListTopics", "sns:GetTopicAttributes"], &topic).await?;
    offers.insert("CreateTopic", may_check && visit.may("sns:CreateTopic", &topic).await?);
    Ok(offers)
}
