//! Prepares a target's bucket, and tests the key without storing an object.

use http::Method;
use outbound::HttpReply;
use s3_client::{BucketClient, S3Error, S3Request};
use types::BucketId;

use crate::error::ReplicationError;
use crate::target::TargetKind;
use crate::wire::as_replica;

/// Undercroft answers GetBucketVersioning with the bucket's id in this header. Proxies replace `Server`.
const BUCKET_ID: &str = "x-undercroft-bucket-id";
const NAMESPACE: &str = r#"xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;

pub(crate) struct TargetSetup<'a> {
    pub(crate) client: &'a BucketClient,
    pub(crate) source: BucketId,
    pub(crate) has_lock: bool,
    pub(crate) region: &'a str,
    pub(crate) prefix: &'a str,
}

fn failed(step: &'static str) -> impl Fn(S3Error) -> ReplicationError {
    move |error| ReplicationError::Target(step, error)
}

impl TargetSetup<'_> {
    /// Returns the kind of the target, and whether its bucket is new.
    pub(crate) async fn run(
        &self,
        asked: Option<TargetKind>,
    ) -> Result<(TargetKind, bool), ReplicationError> {
        let mut is_created = false;
        let versioning = |method| self.client.bucket(method).query("versioning", "");
        let reply = match versioning(Method::GET).send().await {
            Err(error) if error.code() == "NoSuchBucket" => {
                self.create()
                    .send()
                    .await
                    .map_err(failed("create the target's bucket (you may create it yourself)"))?;
                is_created = true;
                versioning(Method::GET).send().await
            }
            reply => reply,
        };
        let reply = match reply {
            Err(error) if error.status() == Some(501) && !self.has_lock => {
                return Ok((TargetKind::S3, is_created));
            }
            reply => reply.map_err(failed("read the target's versioning"))?,
        };
        let kind = self.kind_of(&reply, asked)?;
        if !String::from_utf8_lossy(&reply.body).contains("<Status>Enabled<") {
            let document = format!(
                "<VersioningConfiguration {NAMESPACE}><Status>Enabled</Status></VersioningConfiguration>"
            );
            match versioning(Method::PUT).checked_document(document).send().await {
                Err(error) if error.status() == Some(501) && kind == TargetKind::S3 => {}
                reply => drop(reply.map_err(failed("enable the target's versioning"))?),
            }
        }
        if self.has_lock {
            let reply = self.client.bucket(Method::GET).query("object-lock", "").send().await;
            reply.map_err(failed("find object lock on the target, which the source has"))?;
        }
        if kind != TargetKind::S3 {
            self.test_key().await?;
        }
        Ok((kind, is_created))
    }

    fn create(&self) -> S3Request {
        let mut request = self.client.bucket(Method::PUT);
        if self.has_lock {
            request = request.header("x-amz-bucket-object-lock-enabled", "true");
        }
        if self.region == "us-east-1" {
            return request;
        }
        let region = format!("<LocationConstraint>{}</LocationConstraint>", self.region);
        request.document(format!(
            "<CreateBucketConfiguration {NAMESPACE}>{region}</CreateBucketConfiguration>"
        ))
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

    /// MinIO's check: the target decides on the permission, and refuses the write with a code of its own.
    async fn test_key(&self) -> Result<(), ReplicationError> {
        let request = self.client.object(Method::PUT, &format!("{}undercroft-check", self.prefix));
        let request = as_replica(request, "00000000-0000-4000-8000-000000000001");
        match request.header("x-minio-source-replication-check", "true").send().await {
            Err(error) if error.code() != "ReplicationPermissionCheck" => {
                Err(ReplicationError::Target("write a replica (s3:ReplicateObject)", error))
            }
            _ => Ok(()),
        }
    }
}
