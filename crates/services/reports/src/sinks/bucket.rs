//! Writes one file for each dataset and hour, as the bucket's owner. A repetition keeps the first file.

use bytes::Bytes;
use kv::Kv;
use objects::{EtagCondition, PutError, PutRequest};
use runtime::off_the_runtime;
use tenancy::action::PutObject;
use tenancy::{Principal, Refusal, RequestContext, Requester, directory};
use types::{AccessKeyId, AccountId, BucketName, ObjectKey};
use usage::model::Hour;

use crate::dataset::{Dataset, Row};
use crate::encode;
use crate::error::SinkError;
use crate::handle::Reports;
use crate::record::{BucketTarget, FileFormat};
use crate::rows::DATASETS;

/// Stands in the audit log in place of an access key.
const WRITER: &str = "undercroft-reports";
const PREFIX_MAX_BYTES: usize = 512;
const MALFORMED: &str =
    "write a bucket of this cluster as s3://BUCKET/PREFIX, with a prefix of at most 512 bytes";

pub(super) struct BucketSink<'a> {
    pub(super) reports: &'a Reports,
    pub(super) target: &'a BucketTarget,
}

/// Resolves `BUCKET/PREFIX` to the bucket that has this name today.
pub(super) async fn find(
    kv: &dyn Kv,
    path: &str,
    format: FileFormat,
    owner: AccountId,
) -> Result<BucketTarget, SinkError> {
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    let is_usable = prefix.len() <= PREFIX_MAX_BYTES && !prefix.contains(char::is_control);
    let name = BucketName::new(bucket).ok().filter(|_| is_usable);
    let name = name.ok_or(SinkError::Unusable(MALFORMED))?;
    let Some((entry, _)) = directory::find(kv, &name).await? else {
        return Err(SinkError::NoBucket(name));
    };
    if entry.owner != owner {
        return Err(SinkError::OtherOwner(name, entry.owner));
    }
    let prefix = match prefix.trim_matches('/') {
        "" => String::new(),
        folder => format!("{folder}/"),
    };
    Ok(BucketTarget { bucket: bucket.to_owned(), id: entry.id, owner, prefix, format })
}

impl BucketSink<'_> {
    /// Query engines skip names that begin with `_`.
    pub(super) async fn put_schema(&self) -> Result<(), SinkError> {
        let text = DATASETS.map(Dataset::create_table).concat();
        self.put("_schema.sql", "text/plain", text.into_bytes(), None).await
    }

    pub(super) async fn put_hour(
        &self,
        dataset: &Dataset,
        hour: Hour,
        rows: &[Row],
    ) -> Result<(), SinkError> {
        let (time, format) = (hour.to_string(), self.target.format);
        let (folder, cluster) = (dataset.name, &self.reports.cluster);
        let name = format!("{folder}/date={time:.10}/{time:.13}-{cluster}.{}", format.as_str());
        let (media_type, body) = off_the_runtime(|| match format {
            FileFormat::Csv => ("text/csv", Ok(encode::csv(dataset, rows))),
            FileFormat::Parquet => {
                ("application/vnd.apache.parquet", encode::parquet(dataset, rows))
            }
        });
        let body = body?;
        match self.put(&name, media_type, body, Some(EtagCondition::Any)).await {
            Err(SinkError::Put(PutError::PreconditionFailed)) => Ok(()),
            outcome => outcome,
        }
    }

    async fn put(
        &self,
        name: &str,
        media_type: &str,
        body: Vec<u8>,
        if_none_match: Option<EtagCondition>,
    ) -> Result<(), SinkError> {
        let Self { reports, target } = *self;
        let malformed = |_| SinkError::Unusable(MALFORMED);
        let bucket = BucketName::new(&target.bucket).map_err(malformed)?;
        let key = ObjectKey::new(format!("{}{name}", target.prefix)).map_err(malformed)?;
        let owner = Principal::root(target.owner, AccessKeyId::new(WRITER).map_err(malformed)?);
        // The bytes cross no client's connection, so a policy that requires TLS admits them.
        let context =
            RequestContext { is_secure: true, ..RequestContext::at(reports.runtime.clock.now()) };
        let (requester, place) = (Requester::new(&owner, &context), (bucket.clone(), key));
        let proof = match reports.gate.authorize_request::<PutObject>(requester, place).await {
            Ok(proof) if proof.resource().bucket.id == target.id => proof,
            Ok(_) => return Err(SinkError::BucketDeleted(bucket)),
            Err(Refusal::Kv(error)) => return Err(error.into()),
            Err(refusal) => {
                return Err(match directory::find(&*reports.kv, &bucket).await? {
                    Some((entry, _)) if entry.id == target.id => SinkError::Gate(refusal),
                    _ => SinkError::BucketDeleted(bucket),
                });
            }
        };
        let mut request = PutRequest::of_bytes(Bytes::from(body), media_type);
        request.conditions.if_none_match = if_none_match;
        Box::pin(reports.engine.put_object(proof, request)).await?;
        Ok(())
    }
}
