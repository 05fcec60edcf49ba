//! The buckets that a start makes.

use std::str::FromStr;

use anyhow::Context as _;
use container::MinioSettings;
use objects::{BucketSetup, CreateBucketError, Engine};
use tenancy::action::CreateBucket;
use tenancy::identity::StoredPolicy;
use tenancy::sharing::BucketAccess;
use tenancy::{AccessKey, Gate, Refusal, RequestContext};
use types::{BucketName, UnixMillis};

/// Names separated by commas, semicolons or white space; possibly none.
#[derive(Clone, Debug)]
pub(crate) struct BucketList(pub(crate) Vec<BucketName>);

impl FromStr for BucketList {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = text.split([',', ';']).flat_map(str::split_whitespace).map(|name| {
            BucketName::new(name).map_err(|_| {
                format!("{name:?} is no bucket name: give 3 to 63 small letters, digits, dots and hyphens")
            })
        });
        names.collect::<Result<_, _>>().map(Self)
    }
}

/// Makes each missing bucket as a request signed with `key` would.
///
/// # Errors
/// When the gate refuses, or the metadata store fails.
pub(crate) async fn make(
    names: &[BucketName],
    key: &AccessKey,
    (gate, engine): (Gate, &Engine),
    minio: Option<&MinioSettings>,
    now: UnixMillis,
) -> anyhow::Result<()> {
    let caller = key.principal();
    for bucket in names {
        let failed = || {
            format!("cannot make the bucket {bucket} of the setting `buckets`; nothing was started")
        };
        let proof =
            gate.authorize::<CreateBucket>(&caller, bucket.clone(), &RequestContext::at(now)).await;
        // A primary that was killed during a change of its role must start to complete that change.
        if let Err(Refusal::NotPrimary(refusal)) = &proof {
            tracing::warn!(%bucket, "the bucket is not made at this start: {refusal}");
            continue;
        }
        let proof = proof.with_context(failed)?;
        let access = minio.map(|minio| {
            let public = minio.public_buckets.iter().find(|(name, _)| name == bucket.as_str());
            let text = public.and_then(|(name, access)| access.apply(None, name, ""));
            let policy = text.map(|text| StoredPolicy { text, principal_ids: Default::default() });
            BucketAccess { policy, ..BucketAccess::unblocked(&proof.resource().tenant) }
        });
        match engine
            .create_bucket_with(proof, BucketSetup { access, ..BucketSetup::default() })
            .await
        {
            Ok(_) => tracing::info!(%bucket, "made a bucket"),
            Err(CreateBucketError::OwnedByYou) => {}
            Err(CreateBucketError::Taken) => {
                tracing::warn!(%bucket, "the bucket belongs to another tenant")
            }
            Err(CreateBucketError::Failure(error)) => return Err(error).with_context(failed),
        }
    }
    Ok(())
}
