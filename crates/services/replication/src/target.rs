//! `/replication-targets/BUCKET_ID/NAME`: a bucket on another server, with a sealed key. It needs format 3.
//!
//! Only an operator makes one. It stays when a tenant removes the rules, so that the tenant can put them again.

use std::time::Duration;

use kv::control::{self, REPLICATION_TARGET};
use kv::{Batch, Key, KvError, Write};
use outbound::TargetUrl;
use runtime::{Progress, Worker};
use s3_client::{BucketClient, Credentials};
use serde::{Deserialize, Serialize};
use types::{BucketId, BucketName, Revision};

use crate::error::ReplicationError;
use crate::handle::Replication;
use crate::limits::TargetLimits;
use crate::recovery::LinkRecovery;

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// A stored target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationTarget {
    pub(crate) v: u32,
    /// The source's name.
    pub bucket: String,
    pub(crate) bucket_id: BucketId,
    /// Its name in the source's rules, behind `arn:aws:s3:::`.
    pub name: String,
    /// `https://HOST[:PORT]/BUCKET`.
    pub url: String,
    /// The region for which requests are signed.
    pub region: String,
    /// The kind of server.
    pub kind: TargetKind,
    /// Set if `replicate add` found that the target has no versioning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unversioned: bool,
    /// The most bytes a second.
    pub bandwidth: Option<u64>,
    /// The operator's limits on its rules.
    #[serde(default)]
    pub limits: TargetLimits,
    /// The key's id, a colon and its secret; for a temporary key also a line feed and its token.
    /// `host` reseals the field of this name in a rotation of the keyring.
    pub(crate) sealed_secret: String,
    /// The passes that fetch from the target.
    #[serde(default)]
    pub recovery: LinkRecovery,
}

/// The kinds of servers, by the way in which they take versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TargetKind {
    /// Keeps ids and dates, and remembers removed versions.
    Undercroft,
    /// Keeps ids, spelled as UUIDs, and orders versions by their dates.
    Minio,
    /// Any other: it makes its own ids and dates.
    S3,
}

impl TargetKind {
    /// Its name in lists and flags.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Undercroft => "undercroft",
            Self::Minio => "minio",
            Self::S3 => "s3",
        }
    }
}

impl ReplicationTarget {
    /// Whether the two differ in nothing but the progress of their passes.
    pub(crate) fn has_settings_of(&self, other: &Self) -> bool {
        *self == Self { recovery: self.recovery.clone(), ..other.clone() }
    }

    pub(crate) fn key(bucket: BucketId, name: &str) -> Result<Key, ReplicationError> {
        if !bucket_rules::is_target_name(name) {
            return Err(ReplicationError::invalid(
                "a target's name has 1 to 80 letters, digits, -, _ and .",
            ));
        }
        Ok(REPLICATION_TARGET.key(&[&bucket, &name]).map_err(KvError::from)?)
    }
}

/// The server and the bucket in a target's URL.
pub(crate) fn split_url(url: &str) -> Result<(outbound::Endpoint, String), ReplicationError> {
    let malformed = || {
        ReplicationError::invalid(
            "a target is https://HOST[:PORT]/BUCKET, without a key or a prefix",
        )
    };
    let url: TargetUrl = url.trim().parse().map_err(|_| malformed())?;
    let bucket = BucketName::new(url.path().trim_matches('/')).map_err(|_| malformed())?;
    Ok((url.endpoint().clone(), bucket.as_str().to_owned()))
}

impl Replication {
    pub(crate) async fn find_target(
        &self,
        bucket: BucketId,
        name: &str,
    ) -> Result<Option<(ReplicationTarget, Revision)>, ReplicationError> {
        Ok(control::read(&*self.feeds.kv, &ReplicationTarget::key(bucket, name)?).await?)
    }

    pub(crate) fn client(
        &self,
        url: &str,
        region: &str,
        key: Credentials,
    ) -> Result<BucketClient, ReplicationError> {
        let ((endpoint, bucket), clock) = (split_url(url)?, self.feeds.runtime.clock.clone());
        Ok(BucketClient::new(self.outbound.clone(), clock, (endpoint, &bucket), key, region))
    }

    pub(crate) fn key_of(
        &self,
        target: &ReplicationTarget,
    ) -> Result<Credentials, ReplicationError> {
        let opened = self
            .keychain
            .open(&ReplicationTarget::key(target.bucket_id, &target.name)?, &target.sealed_secret);
        let text = opened.as_ref().and_then(|bytes| std::str::from_utf8(bytes).ok());
        let (id, secret) =
            text.and_then(|it| it.split_once(':')).ok_or(ReplicationError::NoKeyring)?;
        let (secret, token) = secret.split_once('\n').unwrap_or((secret, ""));
        Ok(Credentials {
            access_key_id: id.to_owned(),
            secret_access_key: secret.to_owned(),
            session_token: (!token.is_empty()).then(|| token.to_owned()),
        })
    }
}

/// The worker `replication-targets`.
pub struct TargetSweeper(pub Replication);

impl TargetSweeper {
    async fn sweep(&self) -> Result<(), ReplicationError> {
        for link in self.0.links().await? {
            if link.is_orphan && link.progress.is_none() {
                let mut batch = Batch::default();
                batch.write(Write::Delete(ReplicationTarget::key(
                    link.target.bucket_id,
                    &link.target.name,
                )?));
                self.0.feeds.commit(batch).await?;
            }
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for TargetSweeper {
    fn name(&self) -> &'static str {
        "replication-targets"
    }

    fn about(&self) -> &'static str {
        "Removes the replication targets of deleted buckets, with their keys."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.sweep()
            .await
            .map(|()| Progress::Idle(SWEEP_INTERVAL))
            .map_err(|error| error.to_string())
    }
}
