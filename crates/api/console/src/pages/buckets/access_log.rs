//! The access log of a bucket, which the server writes into another bucket.

use http::Method;
use serde_json::{Value, json};
use xml::Element;

use super::access::{read_policy, write_policy};
use super::list::bucket_names;
use super::policy::{LogWrite, PolicyDraft};
use super::stored::{BucketStore, SettingKind};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const LOGGING: SettingKind = SettingKind("logging", "BucketLoggingStatus");
const ENABLED: &str = "LoggingEnabled";
const SAMPLE_FILE: &str = "2000-01-01-00-00-00-0123456789ABCDEF";

/// `None` if the visitor may not read the setting.
pub(super) async fn view(visit: &Visit, store: &BucketStore<'_>) -> Result<Option<Value>, Problem> {
    let Some(root) = store.read(LOGGING).await.unless_denied()? else { return Ok(None) };
    let target = root.at("LoggingEnabled/TargetBucket");
    let doubt = match root.find(ENABLED) {
        None => None,
        Some(enabled) => match Box::pin(is_admitted(visit, store, enabled)).await {
            Ok(true) => None,
            Ok(false) => Some("no_grant"),
            Err(problem) if problem.code == "NoSuchBucket" => Some("no_bucket"),
            Err(_) => Some("unknown"),
        },
    };
    Ok(Some(json!({
        "target": target,
        "prefix": root.at("LoggingEnabled/TargetPrefix"),
        "doubt": doubt,
        "choices": bucket_names(&store.client).await,
    })))
}

/// Whether the target's policy allows the files of this log.
async fn is_admitted(
    visit: &Visit,
    store: &BucketStore<'_>,
    enabled: &Element,
) -> Result<bool, Problem> {
    let target = BucketStore { client: store.client.clone(), bucket: enabled.at("TargetBucket") };
    let policy = PolicyDraft::parse(target.bucket, &read_policy(&target).await?)?;
    // Only the tenant that owns a bucket can read its policy.
    let owner = visit.login()?.key.account;
    let region = visit.config.control.gate.region();
    let source = store.bucket;
    let prefix = enabled.at("TargetPrefix");
    let format = enabled.find("TargetObjectKeyFormat");
    let key = match format.and_then(|format| format.find("PartitionedPrefix")) {
        Some(_) => format!("{prefix}{owner}/{region}/{source}/2000/01/01/{SAMPLE_FILE}"),
        None => format!("{prefix}{SAMPLE_FILE}"),
    };
    Ok(policy.allows_log(&LogWrite { source, key: &key, owner, region, time: visit.now() }))
}

/// Sets the log before the target's policy, because S3 then has checked that the target belongs to the same tenant.
pub(super) async fn enable(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let stored = store.read(LOGGING).await?;
    let target = visit.form.required("target")?;
    let prefix = visit.form.text("prefix");
    let grants = visit.form.is_checked("grant");
    if grants && prefix.contains(['*', '?', '$']) {
        return Err(Problem::invalid("Write a prefix without * ? or $.").at("prefix"));
    }
    let mut enabled = stored.find(ENABLED).cloned().unwrap_or_else(|| Element::leaf(ENABLED, ""));
    enabled.set("TargetBucket", [Element::leaf("TargetBucket", target)]);
    enabled.set("TargetPrefix", [Element::leaf("TargetPrefix", prefix)]);
    save(&store, Some(enabled)).await.map_err(|problem| {
        let is_prefix = problem.message.contains("TargetPrefix");
        problem.at(if is_prefix { "prefix" } else { "target" })
    })?;
    if grants {
        let target = BucketStore { client: store.client.clone(), bucket: target };
        admit_log_service(&target, store.bucket, prefix).await.map_err(|problem| {
            let message = format!(
                "Logging is on, but the policy of {} was not changed, so it may refuse the logs: {}",
                target.bucket, problem.message
            );
            Problem { message, ..problem }
        })?;
    }
    Ok(Reply::Back)
}

pub(super) async fn disable(visit: &Visit) -> Outcome {
    save(&BucketStore::of(visit)?, None).await?;
    Ok(Reply::Back)
}

async fn admit_log_service(
    target: &BucketStore<'_>,
    source: &str,
    prefix: &str,
) -> Result<(), Problem> {
    let mut policy = PolicyDraft::parse(target.bucket, &read_policy(target).await?)?;
    policy.admit_logs(source, prefix);
    write_policy(target, policy.text()).await
}

/// This setting has no DELETE: an empty document removes it.
async fn save(store: &BucketStore<'_>, enabled: Option<Element>) -> Result<(), Problem> {
    let document = Element::branch(LOGGING.1, enabled).to_string();
    Box::pin(store.call(Method::PUT, LOGGING.0).body(document).checksummed().send()).await.map(drop)
}
