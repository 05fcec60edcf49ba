//! What a new key can list, so that its page prints a first command that works.

use serde::Serialize;
use tenancy::policy::KeyValues;
use tenancy::{AccessKey, CredentialKind, Principal};
use types::BucketName;

use crate::visit::Visit;

/// Bounds the buckets that are tried.
const CANDIDATES_MAX: usize = 20;

/// The visitor sees the key's secret, so this reveals nothing that the key itself could not find out.
#[derive(Serialize)]
pub(super) struct KeyReach {
    may_list_buckets: bool,
    /// A bucket that its policies name, and whose objects it may list.
    bucket: Option<BucketName>,
}

impl KeyReach {
    /// `None` if the policies cannot be read. The page must still open, because only it shows the secret.
    pub(super) async fn of(visit: &Visit, key: &AccessKey) -> Option<Self> {
        let gate = &visit.config.control.gate;
        let principal = Principal { credential: CredentialKind::Recorded, ..key.principal() };
        let principal = &principal;
        let context = &visit.context();
        let may = |action: &'static str, arn: String| async move {
            let answers =
                gate.prospects(principal, context, KeyValues::new(), &[action], &arn).await;
            answers.ok().map(|answers| answers.contains(&true))
        };
        let may_list_buckets = may("s3:ListAllMyBuckets", "*".to_owned()).await?;
        let mut arns = gate.named_resources(principal, context).await.ok()?;
        // The key's own policy may be narrower than those of its owner.
        arns.splice(0..0, visit.form.optional("bucket").map(|name| format!("arn:aws:s3:::{name}")));
        let names = arns.iter().filter_map(|arn| arn.strip_prefix("arn:aws:s3:::"));
        let names = Vec::from_iter(names.filter_map(|name| BucketName::new(name).ok()));
        for bucket in names.into_iter().take(CANDIDATES_MAX) {
            if may("s3:ListBucket", format!("arn:aws:s3:::{bucket}")).await == Some(true) {
                return Some(Self { may_list_buckets, bucket: Some(bucket) });
            }
        }
        Some(Self { may_list_buckets, bucket: None })
    }
}
