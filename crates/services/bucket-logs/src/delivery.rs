//! Writes one batch as an object. The gate decides on it as on any PutObject, for the service principal of log delivery.

use bytes::Bytes;
use objects::{PutError, PutRequest};
use tenancy::action::PutObject;
use tenancy::policy::acl::{Acl, Grant, Grantee, ObjectOwnership, Permission};
use tenancy::policy::{KeyValues, Subject, SubjectKind};
use tenancy::{BucketRef, Caller, Refusal, RequestContext, Requester};
use types::ObjectKey;

use crate::BucketLogsConfig;
use crate::batches::LogBatch;
use crate::names::log_key;

const SERVICE_PRINCIPAL: &str = "logging.s3.amazonaws.com";

#[derive(Debug, thiserror::Error)]
pub(crate) enum DeliveryError {
    #[error(
        "the target does not exist or has another owner; create it, or name another with PutBucketLogging"
    )]
    NoTarget,
    #[error(
        "the target denies it; allow s3:PutObject for the service {SERVICE_PRINCIPAL} in the target's bucket policy"
    )]
    Denied,
    #[error("its key is too long; shorten the TargetPrefix")]
    KeyTooLong,
    #[error("the target cannot be looked up: {0}")]
    Gate(Refusal),
    #[error("it cannot be stored: {0}")]
    Put(#[from] PutError),
}

impl DeliveryError {
    /// Whether a retry may succeed. A tenant's own mistake gets none, so that its records take no room from other tenants.
    pub(crate) fn is_passing(&self) -> bool {
        match self {
            Self::Gate(refusal) => refusal.kind().is_retryable(),
            Self::Put(PutError::Failure(failure)) => failure.kind().is_retryable(),
            Self::NoTarget | Self::Denied | Self::KeyTooLong | Self::Put(_) => false,
        }
    }
}

impl From<Refusal> for DeliveryError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NoSuchBucket => Self::NoTarget,
            Refusal::AccessDenied => Self::Denied,
            other => Self::Gate(other),
        }
    }
}

pub(crate) async fn deliver(
    config: &BucketLogsConfig,
    batch: &LogBatch,
) -> Result<(), DeliveryError> {
    let (bucket, logging) = (&batch.source.bucket, &batch.source.logging);
    let (now, unique) = (config.runtime.clock.now(), config.runtime.entropy.nonzero_u64());
    let key = log_key(&batch.source, &config.region, (batch.day, now), unique);
    let key = ObjectKey::new(key).map_err(|_| DeliveryError::KeyTooLong)?;

    let mut keys = KeyValues::new();
    keys.push("aws:SourceArn", format!("arn:aws:s3:::{}", bucket.name));
    keys.push("aws:SourceAccount", bucket.owner.to_string());
    // Older policies for log delivery require this header, which AWS sends.
    keys.push("s3:x-amz-acl", "bucket-owner-full-control");
    // The bytes cross no client's connection, so a policy that requires TLS admits them.
    let context = RequestContext { is_secure: true, ..RequestContext::at(now) };
    let subject = Subject::new(None, SubjectKind::Service(SERVICE_PRINCIPAL));
    let requester = Requester {
        caller: Caller::Unsigned(Some(&subject)),
        context: &context,
        keys: &keys,
        acl_use: None,
    };
    let proof = config
        .gate
        .authorize_request::<PutObject>(requester, (logging.target.clone(), key))
        .await?;
    let target = &proof.resource().bucket;
    // The target may have been deleted, and its name taken by another tenant.
    if target.owner != bucket.owner {
        return Err(DeliveryError::NoTarget);
    }

    let mut request = PutRequest::of_bytes(Bytes::from(batch.text.clone()), "text/plain");
    request.options.acl = log_acl(target, &logging.grants);
    Box::pin(config.engine.put_object(proof, request)).await?;
    Ok(())
}

/// The target's owner owns the log. The grants apply as far as the target takes them today.
fn log_acl(target: &BucketRef, grants: &[Grant]) -> Option<Acl> {
    let sharing = target.sharing;
    if grants.is_empty() || sharing.ownership == ObjectOwnership::BucketOwnerEnforced {
        return None;
    }
    let own =
        Grant { grantee: Grantee::Account(target.owner), permission: Permission::FullControl };
    let taken =
        grants.iter().filter(|grant| !(sharing.block.blocks_acls && grant.grantee.is_public()));
    Some(Acl { owner: Some(target.owner), grants: taken.copied().chain([own]).collect() })
}
