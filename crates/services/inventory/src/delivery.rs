//! Writes the files of an inventory. As on AWS, the target's policy must allow that for the service `s3.amazonaws.com`.

use bytes::Bytes;
use kv::KvError;
use objects::{
    ChecksumAlgorithm, ChecksumValue, EncryptionRequest, Failure, KmsOptions, PutError, PutRequest,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tenancy::action::PutObject;
use tenancy::policy::{KeyValues, Subject, SubjectKind};
use tenancy::{Authorized, Caller, Refusal, RequestContext, Requester};
use types::{BucketName, ObjectKey, hex};

use crate::config::InventoryFormat;
use crate::files::{iso, schema};
use crate::run::InventoryRun;
use crate::store::{Inventories, InventoryRecord};

const SERVICE_PRINCIPAL: &str = "s3.amazonaws.com";

#[derive(Debug, thiserror::Error)]
pub(crate) enum DeliveryError {
    #[error("the target bucket does not exist")]
    NoTarget,
    #[error(
        "the target bucket's policy must allow s3:PutObject for the service {SERVICE_PRINCIPAL}, and AccountId must name its owner if that is another tenant"
    )]
    Denied,
    #[error("the target's prefix is too long")]
    KeyTooLong,
    #[error("a file cannot be stored: {0}")]
    Put(#[from] PutError),
    #[error("a file cannot be encoded: {0}")]
    Encoding(#[from] parquet::errors::ParquetError),
    #[error("the bucket cannot be listed: {0}")]
    Engine(#[from] Failure),
    #[error(transparent)]
    Store(#[from] KvError),
}

/// A data file, as the manifest names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ManifestFile {
    key: String,
    size: u64,
    #[serde(rename = "MD5checksum")]
    md5: String,
}

fn md5(bytes: &[u8]) -> String {
    hex::encode(ChecksumValue::of(ChecksumAlgorithm::Md5, bytes).as_bytes())
}

impl InventoryRecord {
    /// The prefix of all its files.
    pub(crate) fn folder(&self) -> String {
        match self.config.target_prefix.as_deref().unwrap_or_default().trim_end_matches('/') {
            "" => format!("{}/{}/", self.bucket, self.config.id),
            prefix => format!("{prefix}/{}/{}/", self.bucket, self.config.id),
        }
    }
}

impl Inventories {
    pub(crate) async fn authorize(
        &self,
        record: &InventoryRecord,
        key: &str,
    ) -> Result<Authorized<PutObject>, DeliveryError> {
        let bucket = BucketName::new(&record.config.target).map_err(|_| DeliveryError::NoTarget)?;
        let key = ObjectKey::new(key).map_err(|_| DeliveryError::KeyTooLong)?;
        let mut keys = KeyValues::new();
        keys.push("aws:SourceArn", format!("arn:aws:s3:::{}", record.bucket));
        keys.push("aws:SourceAccount", record.owner.to_string());
        keys.push("s3:x-amz-acl", "bucket-owner-full-control");
        // The bytes cross no client's connection, so a policy that requires TLS admits them.
        let context =
            RequestContext { is_secure: true, ..RequestContext::at(self.runtime.clock.now()) };
        let subject = Subject::new(None, SubjectKind::Service(SERVICE_PRINCIPAL));
        let requester =
            Requester { keys: &keys, ..Requester::new(Caller::Unsigned(Some(&subject)), &context) };
        // The target may have been deleted, and its name taken by another tenant.
        let owner =
            record.config.target_account.clone().unwrap_or_else(|| record.owner.to_string());
        match self.gate.authorize_request::<PutObject>(requester, (bucket, key)).await {
            Ok(proof) if proof.resource().bucket.owner.to_string() == owner => Ok(proof),
            Ok(_) | Err(Refusal::AccessDenied) => Err(DeliveryError::Denied),
            Err(Refusal::NoSuchBucket) => Err(DeliveryError::NoTarget),
            Err(Refusal::NotPrimary(refusal)) => {
                Err(KvError::Unavailable(refusal.to_string()).into())
            }
            Err(Refusal::Kv(error)) => Err(error.into()),
        }
    }

    pub(crate) async fn put_data(
        &self,
        record: &InventoryRecord,
        bytes: Vec<u8>,
    ) -> Result<ManifestFile, DeliveryError> {
        let (extension, media_type) = match record.config.format {
            InventoryFormat::Csv => ("csv.gz", "application/gzip"),
            InventoryFormat::Parquet => ("parquet", "application/vnd.apache.parquet"),
        };
        let name = format!("data/{:032x}.{extension}", self.runtime.entropy.u128());
        let file = ManifestFile {
            key: record.folder() + &name,
            size: bytes.len() as u64,
            md5: md5(&bytes),
        };
        self.put_file(record, &name, media_type, bytes).await.map(|()| file)
    }

    /// A reader may wait for `manifest.checksum`, so that comes last.
    pub(crate) async fn put_manifest(
        &self,
        record: &InventoryRecord,
        run: &InventoryRun,
    ) -> Result<(), DeliveryError> {
        let (target, minute) =
            (&record.config.target, format!("{:.16}", iso(run.began_at_ms)).replace(':', "-"));
        let links: String =
            run.files.iter().map(|file| format!("s3://{target}/{}\n", file.key)).collect();
        let manifest = json!({
            "sourceBucket": record.bucket,
            "destinationBucket": format!("arn:aws:s3:::{target}"),
            "version": "2016-11-30",
            "creationTimestamp": run.began_at_ms.0.to_string(),
            "fileFormat": record.config.format.as_str(),
            "fileSchema": schema(record),
            "files": run.files,
        });
        let manifest = format!("{manifest:#}");
        let checksum = md5(manifest.as_bytes()) + "\n";
        for (name, media_type, text) in [
            (format!("hive/dt={}/symlink.txt", minute.replace('T', "-")), "text/plain", links),
            (format!("{minute}Z/manifest.json"), "application/json", manifest),
            (format!("{minute}Z/manifest.checksum"), "text/plain", checksum),
        ] {
            self.put_file(record, &name, media_type, text.into_bytes()).await?;
        }
        Ok(())
    }

    async fn put_file(
        &self,
        record: &InventoryRecord,
        name: &str,
        media_type: &str,
        bytes: Vec<u8>,
    ) -> Result<(), DeliveryError> {
        let proof = self.authorize(record, &(record.folder() + name)).await?;
        let mut request = PutRequest::of_bytes(Bytes::from(bytes), media_type);
        request.options.encryption = match record.config.kms_key.clone() {
            Some(key_id) => EncryptionRequest::Named(KmsOptions {
                key_id,
                context: String::new(),
                has_bucket_key: false,
            }),
            None if record.config.is_encrypted => EncryptionRequest::Managed,
            None => EncryptionRequest::BucketDefault,
        };
        Box::pin(self.engine.put_object(proof, request)).await?;
        Ok(())
    }
}
