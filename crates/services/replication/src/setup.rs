//! Prepares a target's bucket, and tests the key without storing an object.

use http::Method;
use outbound::HttpReply;
use s3_client::{BucketClient, S3Error, S3Request, parse_document};
use serde::Deserialize;
use types::BucketId;

use crate::error::ReplicationError;
use crate::store::wire::as_replica;
use crate::store::{TargetVersioning, read_versioning};
use crate::target::TargetKind;

/// Undercroft answers GetBucketVersioning with the bucket's id in this header. Proxies replace `Server`.
const BUCKET_ID: &str = "x-undercroft-bucket-id";
const NAMESPACE: &str = r#"xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;

pub(crate) struct TargetSetup<'a> {
    pub(crate) client: &'a BucketClient,
    pub(crate) source: BucketId,
    pub(crate) has_lock: bool,
    pub(crate) keeps_deleted: bool,
    pub(crate) prefix: &'a str,
}

/// The facts that the setup has learned.
pub(crate) struct PreparedTarget {
    pub(crate) kind: TargetKind,
    pub(crate) is_created: bool,
    pub(crate) is_versioned: bool,
}

/// The switch in the configuration of versioning or of object lock.
#[derive(Deserialize)]
struct BucketSwitch {
    #[serde(default, rename = "Status", alias = "ObjectLockEnabled")]
    status: String,
}

fn is_enabled(reply: &HttpReply, root: &str) -> Result<bool, S3Error> {
    Ok(parse_document::<BucketSwitch>(&reply.body, root)?.status == "Enabled")
}

fn failed(step: &'static str) -> impl Fn(S3Error) -> ReplicationError {
    move |error| ReplicationError::Target(step, error)
}

impl TargetSetup<'_> {
    pub(crate) async fn run(
        &self,
        asked: Option<TargetKind>,
    ) -> Result<PreparedTarget, ReplicationError> {
        let mut reply = self.versioning(Method::GET).send().await;
        let is_created = reply.as_ref().is_err_and(|error| error.code() == "NoSuchBucket");
        if is_created {
            let created = self.client.create_bucket(|request| self.with_lock(request)).await;
            created.map_err(failed("create the target's bucket (you may create it yourself)"))?;
            reply = self.versioning(Method::GET).send().await;
        }
        let mut target = PreparedTarget { kind: TargetKind::S3, is_created, is_versioned: false };
        if !reply.as_ref().is_err_and(S3Error::is_unsupported) {
            let reply = reply.map_err(failed("read the target's versioning"))?;
            target.kind = self.kind_of(&reply, asked)?;
            let enabled = self.enable_versioning(&reply).await;
            target.is_versioned = enabled.map_err(failed("enable the target's versioning"))?;
        }
        if !target.is_versioned && self.keeps_deleted {
            return Err(ReplicationError::invalid(
                "the target has no versioning, so each delete or overwrite would erase its copy: \
                 --keep-deleted needs another target",
            ));
        }
        if self.has_lock {
            self.require_lock().await?;
        }
        match target.kind {
            TargetKind::S3 => self.test_write().await?,
            _ if target.is_versioned => self.test_replica().await?,
            _ => {
                return Err(ReplicationError::invalid(
                    "the target has no versioning, so it needs --kind s3",
                ));
            }
        }
        Ok(target)
    }

    fn versioning(&self, method: Method) -> S3Request {
        self.client.bucket(method).query("versioning", "")
    }

    fn with_lock(&self, request: S3Request) -> S3Request {
        if self.has_lock {
            request.header("x-amz-bucket-object-lock-enabled", "true")
        } else {
            request
        }
    }

    /// Returns whether the target reports versioning afterwards. A server may accept the setting and ignore it.
    async fn enable_versioning(&self, current: &HttpReply) -> Result<bool, S3Error> {
        if is_enabled(current, "VersioningConfiguration")? {
            return Ok(true);
        }
        let document = format!(
            "<VersioningConfiguration {NAMESPACE}><Status>Enabled</Status></VersioningConfiguration>"
        );
        match self.versioning(Method::PUT).checked_document(document).send().await {
            Ok(_) => Ok(read_versioning(self.client).await? != TargetVersioning::Off),
            Err(error) if error.is_unsupported() => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn require_lock(&self) -> Result<(), ReplicationError> {
        let reply = self.client.bucket(Method::GET).query("object-lock", "").send().await;
        let found = reply.and_then(|reply| is_enabled(&reply, "ObjectLockConfiguration"));
        if found.map_err(failed("find object lock on the target, which the source has"))? {
            return Ok(());
        }
        Err(ReplicationError::invalid("the source has object lock: enable it on the target too"))
    }

    fn kind_of(
        &self,
        reply: &HttpReply,
        asked: Option<TargetKind>,
    ) -> Result<TargetKind, ReplicationError> {
        let text = |name| reply.headers.get(name).and_then(|value| value.to_str().ok());
        match (asked, text(BUCKET_ID), text("server").unwrap_or_default()) {
            (_, Some(id), _) if id == self.source.to_string() => {
                Err(ReplicationError::invalid("the target is the source itself"))
            }
            (Some(kind), ..) => Ok(kind),
            (None, Some(_), _) => Ok(TargetKind::Undercroft),
            (None, None, "Undercroft") => Err(ReplicationError::invalid(
                "the target runs a release that takes no replicas: upgrade it, or use --kind s3, which keeps no ids or dates",
            )),
            (None, None, server) if server.starts_with("MinIO") => Ok(TargetKind::Minio),
            (None, None, _) => Ok(TargetKind::S3),
        }
    }

    fn test_request(&self, method: Method) -> S3Request {
        self.client.object(method, &format!("{}undercroft-check", self.prefix))
    }

    /// Beginning an upload needs the right to write, and stores no object.
    async fn test_write(&self) -> Result<(), ReplicationError> {
        let begun = self.test_request(Method::POST).begin_upload().await;
        let id = begun.map_err(failed("write to the target (s3:PutObject)"))?;
        // Replication works without the right to abort, and this upload holds no bytes.
        drop(self.test_request(Method::DELETE).query("uploadId", &id).send().await);
        Ok(())
    }

    /// MinIO's check: the target decides on the permission, and refuses the write with a code of its own.
    async fn test_replica(&self) -> Result<(), ReplicationError> {
        let request = self.test_request(Method::PUT);
        let request = as_replica(request, "00000000-0000-4000-8000-000000000001");
        match request.header("x-minio-source-replication-check", "true").send().await {
            Err(error) if error.code() != "ReplicationPermissionCheck" => {
                Err(ReplicationError::Target("write a replica (s3:ReplicateObject)", error))
            }
            _ => Ok(()),
        }
    }
}
