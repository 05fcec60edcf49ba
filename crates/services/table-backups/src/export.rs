//! Writes an export in AWS's layout: `PREFIX/AWSDynamoDB/ID/`, with `data/*.json.gz` and two manifests.

use std::io::Write as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use objects::{ChecksumAlgorithm, ChecksumValue, EncryptionRequest, PutRequest};
use serde_json::json;
use tables::Item;
use tenancy::Refusal;
use tenancy::action::PutObject;
use tenancy::policy::KeyValues;
use types::{AccountId, UnixMillis, hex};

use crate::TableBackups;
use crate::error::{BackupError, INCOMPLETE_EXPORT};
use crate::store::{QuotaRule, object_key};
use crate::transfer::{BucketFolder, ExportEncryption, Transfer, TransferKind, TransferStatus};

impl BucketFolder {
    /// The start of the keys of all exports to this folder.
    pub fn exports(prefix: &str) -> String {
        match prefix.trim_end_matches('/') {
            "" => "AWSDynamoDB/".to_owned(),
            folder => format!("{folder}/AWSDynamoDB/"),
        }
    }

    /// The key of one file of the export `id`.
    pub fn export_key(&self, id: &str, name: &str) -> String {
        format!("{}{id}/{name}", Self::exports(&self.prefix))
    }
}

impl ExportEncryption {
    /// The condition keys of a client's PUT with this encryption, which each file of the export has too.
    pub fn put_keys(self) -> KeyValues {
        let mut keys = KeyValues::new();
        keys.push("s3:ObjectCreationOperation", "true");
        if self == Self::Aes256 {
            keys.push("s3:x-amz-server-side-encryption", "AES256");
        }
        keys
    }
}

pub(crate) fn incomplete_export(id: &str) -> BackupError {
    let cause = format!("the prefix covers the export {id}, which is not complete");
    BackupError::Failed(INCOMPLETE_EXPORT, cause)
}

fn md5(bytes: &[u8]) -> Vec<u8> {
    ChecksumValue::of(ChecksumAlgorithm::Md5, bytes).as_bytes().to_vec()
}

/// The line of `manifest-files.json` waits among the transfer's own files.
fn line_name(transfer: &Transfer, number: u64) -> String {
    format!("{}/line-{number:010}", transfer.id)
}

impl TableBackups {
    /// The running and the failed exports of the tenant whose files would lie in `from`.
    pub(crate) async fn incomplete_exports_at(
        &self,
        owner: AccountId,
        from: &BucketFolder,
    ) -> Result<Vec<Transfer>, BackupError> {
        let is_it = |transfer: &Transfer| {
            let TransferKind::Export { to, .. } = &transfer.kind else { return false };
            let data = to.export_key(&transfer.id, "data/");
            let overlaps = data.starts_with(&from.prefix) || from.prefix.starts_with(&data);
            overlaps
                && to.bucket_id == from.bucket_id
                && transfer.status() != TransferStatus::Complete
        };
        Ok(self.list(Some(owner)).await?.into_iter().filter(is_it).collect())
    }

    /// Refuses to import a file of the tenant's running or failed export, which has only a part of its table.
    pub(crate) async fn refuse_partial_export(
        &self,
        owner: AccountId,
        from: &BucketFolder,
        key: &str,
    ) -> Result<(), BackupError> {
        let within = key.rsplit_once("AWSDynamoDB/").and_then(|(_, rest)| rest.split_once('/'));
        let Some((id, name)) = within else { return Ok(()) };
        let Some((export, _)) = self.read(owner, id).await? else { return Ok(()) };
        let TransferKind::Export { to, .. } = &export.kind else { return Ok(()) };
        let is_its_file = to.bucket_id == from.bucket_id && to.export_key(id, name) == key;
        if is_its_file && export.status() != TransferStatus::Complete {
            return Err(incomplete_export(id));
        }
        Ok(())
    }

    /// A repetition writes the same bytes.
    pub(crate) async fn export_file(
        &self,
        transfer: &Transfer,
        to: &BucketFolder,
        number: u64,
        items: &[Item],
    ) -> Result<(), BackupError> {
        let file = runtime::off_the_runtime(|| {
            let mut file = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            items
                .iter()
                .try_for_each(|item| file.write_all(((self.write_item)(item) + "\n").as_bytes()))
                .and_then(|()| file.finish())
        });
        let (file, name) =
            (file.expect("a vector takes any bytes"), format!("data/{number:010}.json.gz"));
        let digest = md5(&file);
        let line = json!({
            "itemCount": items.len(),
            "md5Checksum": BASE64_STANDARD.encode(&digest),
            "etag": hex::encode(&digest),
            "dataFileS3Key": to.export_key(&transfer.id, &name),
        });
        self.put_exported(transfer, to, &name, file).await?;
        self.store(transfer.table.owner)
            .await?
            .create(&line_name(transfer, number), format!("{line}\n").into(), QuotaRule::Enforced)
            .await
            .map(drop)
    }

    /// The summary comes last, so a reader who finds it finds everything.
    pub(crate) async fn write_manifests(
        &self,
        transfer: &Transfer,
        to: &BucketFolder,
        at: UnixMillis,
    ) -> Result<(), BackupError> {
        let (Transfer { id, table, .. }, mut lines) = (transfer, Vec::new());
        let store = self.store(table.owner).await?;
        for number in 0..transfer.files {
            lines.extend_from_slice(&store.read(&line_name(transfer, number)).await?);
        }
        let arn = format!("arn:aws:dynamodb:{}:{}:table/{}", self.region, table.owner, table.name);
        let summary = json!({
            "version": "2020-06-30",
            "exportArn": format!("{arn}/export/{id}"),
            "startTime": transfer.began_at_ms.to_rfc3339(),
            "endTime": self.runtime.clock.now().to_rfc3339(),
            "tableArn": arn,
            "tableId": transfer.table_uuid,
            "exportTime": at.to_rfc3339(),
            "s3Bucket": to.bucket,
            "s3Prefix": Some(&to.prefix).filter(|prefix| !prefix.is_empty()),
            "s3SseAlgorithm": "AES256",
            "s3SseKmsKeyId": null,
            "manifestFilesS3Key": to.export_key(id, "manifest-files.json"),
            "billedSizeBytes": transfer.bytes,
            "itemCount": transfer.items,
            "outputFormat": "DYNAMODB_JSON",
        });
        for (name, bytes) in
            [("manifest-files", lines), ("manifest-summary", summary.to_string().into_bytes())]
        {
            self.put_exported(
                transfer,
                to,
                &format!("{name}.md5"),
                hex::encode(&md5(&bytes)).into(),
            )
            .await?;
            self.put_exported(transfer, to, &format!("{name}.json"), bytes).await?;
        }
        Ok(())
    }

    async fn put_exported(
        &self,
        transfer: &Transfer,
        to: &BucketFolder,
        name: &str,
        bytes: Vec<u8>,
    ) -> Result<(), BackupError> {
        let place = (to.bucket.clone(), object_key(&to.export_key(&transfer.id, name))?);
        let keys = transfer.encryption.put_keys();
        let proof = self.authorize_s3::<PutObject>(transfer, place, &keys).await?;
        if proof.resource().bucket.id != to.bucket_id {
            return Err(Refusal::NoSuchBucket.into());
        }
        let media_type =
            if name.ends_with(".gz") { "application/gzip" } else { "application/json" };
        let mut request = PutRequest::of_bytes(bytes.into(), media_type);
        if transfer.encryption == ExportEncryption::Aes256 {
            request.options.encryption = EncryptionRequest::Managed;
        }
        Box::pin(self.objects.put_object(proof, request)).await?;
        Ok(())
    }
}
