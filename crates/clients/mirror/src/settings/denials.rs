//! With `--users`, keeps copied identities out of a bucket until each `Deny` of its policy holds in the target.
//!
//! The policy comes last: it may name the identities, and may forbid the copy of the objects. Until then a new bucket is
//! *closed* by a policy that admits only root. A bucket that the run may not change holds new keys and roles back.

use s3_client::Observed;
use serde_json::json;

use super::BucketSettings;
use super::accounts::AccountMove;
use super::document::{Setting, SettingDocument};
use super::target::TargetBucket;
use crate::fault::{MirrorResult, retry};
use crate::plan::Permit;
use crate::run::MirrorJob;

/// The policy of a closed bucket.
fn closing_policy(bucket: &str) -> SettingDocument {
    let statement = json!({
        "Sid": "ClosedUntilTheMirrorHasCopiedThePolicy",
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:*",
        "Resource": [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")],
        "Condition": { "StringNotEquals": { "aws:PrincipalType": "Account" } },
    });
    SettingDocument::Json(json!({ "Version": "2012-10-17", "Statement": [statement] }))
}

/// Goes by the statement's id too, because an owner may have written the same rule.
pub(super) fn is_closed(bucket: &str, policy: &Observed<SettingDocument>) -> bool {
    let closing = closing_policy(bucket);
    matches!(policy, Observed::Present(it) if it.statements() == closing.statements())
}

fn denials(policy: &SettingDocument) -> Vec<SettingDocument> {
    let denying = policy.statements().iter().filter(|it| it["Effect"] == "Deny");
    denying.cloned().map(SettingDocument::Json).collect()
}

/// Whether the target's bucket may allow a copied identity something that the source's policy denies.
async fn lacks_denial(job: &MirrorJob, bucket: &str) -> MirrorResult<bool> {
    let name = Setting::Policy.name();
    let source = retry(&*job.clock, || job.source.setting(bucket, name)).await?;
    let source = Setting::Policy.parse(source);
    match &source {
        Observed::Absent => return Ok(false),
        Observed::Present(policy) if denials(policy).is_empty() => return Ok(false),
        Observed::Present(_) | Observed::Unknown(_) => {}
    }
    let target = retry(&*job.clock, || job.target_store.setting(bucket, name)).await?;
    let target = Setting::Policy.parse(target);
    if is_closed(bucket, &target) {
        return Ok(false);
    }
    let (Observed::Present(source), Observed::Present(target)) = (source, target) else {
        return Ok(true);
    };
    let Some(accounts) = AccountMove::of(job).await? else { return Ok(true) };
    let wanted = accounts.apply(&source);
    let stored = denials(&target);
    Ok(accounts.names_source(&wanted) || denials(&wanted).iter().any(|it| !stored.contains(it)))
}

/// The buckets of both sides for which new keys and roles must wait.
pub(crate) async fn unprotected_buckets(job: &MirrorJob) -> MirrorResult<Vec<String>> {
    let mut copies = retry(&*job.clock, || job.target_store.buckets()).await?;
    copies.sort();
    let mut unprotected = Vec::new();
    for bucket in retry(&*job.clock, || job.source.buckets()).await? {
        if copies.binary_search(&bucket).is_ok() && Box::pin(lacks_denial(job, &bucket)).await? {
            unprotected.push(bucket);
        }
    }
    Ok(unprotected)
}

impl BucketSettings<'_> {
    /// Closes a bucket that awaits its first policy, before it gets objects.
    pub(super) async fn close_if_new(
        &self,
        bucket: TargetBucket<'_>,
        permit: &Permit,
    ) -> MirrorResult<()> {
        if self.job.moves_identities()
            && self.job.pending_settings.has(bucket.name, Setting::Policy)
            && bucket.require_known(Setting::Policy).await?.is_none()
        {
            self.close(bucket, permit).await?;
        }
        Ok(())
    }

    /// Closes the bucket if it lacks a `Deny`. The permit is that for replacing its policy.
    pub(super) async fn close(
        &self,
        bucket: TargetBucket<'_>,
        permit: &Permit,
    ) -> MirrorResult<()> {
        if self.job.moves_identities() && Box::pin(lacks_denial(self.job, bucket.name)).await? {
            bucket.put(Setting::Policy, &closing_policy(bucket.name), permit).await?;
        }
        Ok(())
    }
}
