//! Exports to and imports from the buckets of this cluster. The caller's permissions are checked at once, and again by
//! each step.

use serde::Deserialize;
use serde_json::{Value as Json, json};
use table_backups::{
    BackupError, BucketFolder, ExportEncryption, ExportOrder, ImportFormat, ImportOrder,
    RestoreTarget, Transfer, TransferKind, TransferStatus,
};
use tables::CreateError;
use tables::access::TableAccess;
use tables::definition::Definition;
use tenancy::action::{
    Action, DescribeExport, DescribeImport, GetObject, ListBucket, ListExports, ListImports,
    PutObject,
};
use tenancy::policy::KeyValues;
use tenancy::{Author, BucketRef, ObjectRef, Refusal, Requester};
use types::BucketName;

use super::{
    TransferFilter, arn, find, millis, own_table, page, refusal, required, seconds, service,
    table_arn, without_nulls,
};
use crate::call::{Call, read, write};
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::ops::{create_table, unbuilt};

const PREFIX_MAX_BYTES: usize = 900;
/// The request of an import is stored.
const IMPORT_MAX_BYTES: usize = 64 << 10;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(in crate::ops) struct Request {
    table_arn: Option<String>,
    client_token: Option<String>,
    export_arn: Option<String>,
    export_time: Option<f64>,
    export_format: Option<String>,
    export_type: Option<String>,
    s3_sse_algorithm: Option<String>,
    import_arn: Option<String>,
    input_format: Option<String>,
    input_format_options: Option<FormatOptions>,
    s3_bucket_source: Option<BucketSource>,
    table_creation_parameters: Option<create_table::Request>,
    s3_bucket: Option<String>,
    s3_bucket_owner: Option<String>,
    s3_prefix: String,
    #[serde(alias = "PageSize")]
    max_results: Option<i64>,
    next_token: Option<String>,
}

impl Request {
    /// The place that an export writes to.
    fn target(&self) -> BucketSource {
        BucketSource {
            s3_bucket: self.s3_bucket.clone(),
            s3_bucket_owner: self.s3_bucket_owner.clone(),
            s3_prefix: self.s3_prefix.clone(),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct BucketSource {
    s3_bucket: Option<String>,
    s3_bucket_owner: Option<String>,
    #[serde(alias = "S3KeyPrefix")]
    s3_prefix: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct FormatOptions {
    csv: CsvOptions,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CsvOptions {
    delimiter: Option<char>,
    header_list: Option<Vec<String>>,
}

fn denied(refusal: Refusal, action: &str, given: &BucketSource) -> ApiError {
    let bucket = given.s3_bucket.as_deref().unwrap_or_default();
    match refusal {
        Refusal::Kv(error) => mapping::failure(error.into()),
        Refusal::NotPrimary(refusal) => mapping::not_primary(&refusal),
        Refusal::NoSuchBucket => {
            ApiError::invalid(format!("This cluster has no bucket {bucket} of that owner."))
        }
        Refusal::AccessDenied => ApiError::new(
            Code::AccessDenied,
            format!("The caller needs {action} for every key under this prefix of {bucket}."),
        ),
    }
}

/// The condition keys that describe the caller to a bucket.
fn s3_keys(call: &Call) -> KeyValues {
    let mut keys = call.client.clone();
    keys.push("s3:signatureversion", "AWS4-HMAC-SHA256");
    keys.push("s3:authType", "REST-HEADER");
    keys
}

/// The bucket, if the caller may do `A` to every key that begins with `prefix`.
async fn allowed_bucket<A: Action<Resource = ObjectRef>>(
    call: &Call,
    given: &BucketSource,
    prefix: &str,
    keys: &KeyValues,
) -> ApiResult<BucketRef> {
    let name = BucketName::new(required("s3Bucket", given.s3_bucket.as_deref())?)
        .ok()
        .filter(|_| prefix.len() <= PREFIX_MAX_BYTES);
    let name = name.ok_or_else(|| {
        ApiError::invalid("The bucket's name is not valid, or the prefix is too long.")
    })?;
    let requester = Requester { keys, ..Requester::new(&call.principal, &call.context) };
    let found = Box::pin(call.config.gate.require_all::<A>(requester, name, prefix)).await;
    // Without an owner in the request, a mistyped name must not reach another tenant's bucket.
    let owner = given.s3_bucket_owner.clone().unwrap_or_else(|| call.principal.account.to_string());
    let found = found.and_then(|it| {
        if it.owner.to_string() == owner { Ok(it) } else { Err(Refusal::NoSuchBucket) }
    });
    found.map_err(|refusal| denied(refusal, A::NAME, given))
}

async fn author(call: &Call) -> ApiResult<Author> {
    let keys = s3_keys(call);
    let requester = Requester { keys: &keys, ..Requester::new(&call.principal, &call.context) };
    call.config.gate.author(requester).await.map_err(|refusal| match refusal {
        Refusal::Kv(error) => mapping::failure(error.into()),
        _ => ApiError::new(Code::AccessDenied, "The caller's key, user or role was revoked."),
    })
}

fn token(request: &Request) -> ApiResult<Option<String>> {
    match &request.client_token {
        Some(token) if token.len() > 256 => {
            Err(ApiError::invalid("ClientToken has up to 256 bytes."))
        }
        token => Ok(token.clone()),
    }
}

pub(in crate::ops) async fn export(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let table = own_table(call, Some(required("tableArn", request.table_arn.as_deref())?))?;
    let choices = [
        (&request.export_format, "DYNAMODB_JSON"),
        (&request.export_type, "FULL_EXPORT"),
        (&request.s3_sse_algorithm, "AES256"),
    ];
    if let Some((Some(other), _)) =
        choices.iter().find(|(given, built)| given.as_deref().is_some_and(|it| it != *built))
    {
        return Err(unbuilt(&format!("An export with {other:.32}")));
    }
    let proof = call.may(&table).await?;
    let exports = BucketFolder::exports(&request.s3_prefix);
    let encryption = match request.s3_sse_algorithm {
        Some(_) => ExportEncryption::Aes256,
        None => ExportEncryption::BucketDefault,
    };
    let keys = s3_keys(call).with(&encryption.put_keys());
    let bucket = allowed_bucket::<PutObject>(call, &request.target(), &exports, &keys).await?;
    let order = ExportOrder {
        time: request.export_time.map(millis),
        bucket,
        prefix: request.s3_prefix.clone(),
        encryption,
        token: token(&request)?,
        author: author(call).await?,
    };
    let begun = service(call)?.export(proof, order).await;
    let export = begun.map_err(|error| match error {
        BackupError::TokenReused => ApiError::new(Code::ExportConflict, error),
        BackupError::OutsideWindow(_) => ApiError::new(Code::ExportTime, error),
        BackupError::LostSpan { from, until } => {
            ApiError::new(Code::ExportTime, super::lost_span(&error, from, until))
        }
        other => refusal(other, &table),
    })?;
    write(&json!({ "ExportDescription": describe(call, &export) }))
}

pub(in crate::ops) async fn import(call: &Call, mut request: Request) -> ApiResult<Vec<u8>> {
    if call.body.len() > IMPORT_MAX_BYTES {
        return Err(ApiError::invalid("The request of an import has up to 64 KiB."));
    }
    let CsvOptions { delimiter, header_list } =
        request.input_format_options.take().unwrap_or_default().csv;
    let format = match required("inputFormat", request.input_format.as_deref())? {
        "DYNAMODB_JSON" => ImportFormat::Json,
        "CSV" => ImportFormat::Csv(delimiter.unwrap_or(','), header_list),
        other => return Err(unbuilt(&format!("An import of {other:.32}"))),
    };
    let (table, spec, settings, _) = create_table::read(
        call,
        &mut request.table_creation_parameters.take().unwrap_or_default(),
    )?;
    if !settings.tags.is_empty() {
        return Err(ApiError::invalid("An import takes no tags."));
    }
    let definition = Definition::new(&spec).map_err(ApiError::invalid)?;
    let access = TableAccess { is_creation: true, ..TableAccess::default() };
    let target = RestoreTarget {
        proof: call.decide(&call.case(&table, None).await?, &access).await?,
        definition,
        settings,
    };
    let source = request.s3_bucket_source.take().unwrap_or_default();
    let prefix = source.s3_prefix.clone();
    let mut keys = s3_keys(call);
    let bucket = allowed_bucket::<GetObject>(call, &source, &prefix, &keys).await?;
    keys.push("s3:prefix", prefix.clone());
    let requester = Requester { keys: &keys, ..Requester::new(&call.principal, &call.context) };
    let listing = call.config.gate.authorize_request::<ListBucket>(requester, bucket.name.clone());
    drop(listing.await.map_err(|refusal| denied(refusal, ListBucket::NAME, &source))?);
    let author = author(call).await?;
    let order = ImportOrder {
        bucket,
        prefix,
        format,
        request: read(&call.body)?,
        token: token(&request)?,
        author,
    };
    let begun = service(call)?.import(target, order).await;
    let import = begun.map_err(|error| match error {
        BackupError::TokenReused => ApiError::new(Code::ImportConflict, error),
        BackupError::Create(error @ CreateError::Exists(_)) => mapping::create(error),
        other => refusal(other, &table),
    })?;
    write(&json!({ "ImportTableDescription": describe(call, &import) }))
}

pub(in crate::ops) async fn describe_export(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let (_, export) = find::<DescribeExport>(call, "export", request.export_arn.as_deref()).await?;
    write(&json!({ "ExportDescription": describe(call, &export) }))
}

pub(in crate::ops) async fn describe_import(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    let (_, import) = find::<DescribeImport>(call, "import", request.import_arn.as_deref()).await?;
    write(&json!({ "ImportTableDescription": describe(call, &import) }))
}

pub(in crate::ops) async fn list_exports(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    call.may_account::<ListExports>().await?;
    summaries(
        call,
        &request,
        ["export", "ExportSummaries"],
        &["ExportArn", "ExportStatus", "ExportType"],
    )
    .await
}

pub(in crate::ops) async fn list_imports(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    call.may_account::<ListImports>().await?;
    let members = [
        "ImportArn",
        "ImportStatus",
        "TableArn",
        "S3BucketSource",
        "InputFormat",
        "StartTime",
        "EndTime",
    ];
    summaries(call, &request, ["import", "ImportSummaryList"], &members).await
}

async fn summaries(
    call: &Call,
    request: &Request,
    [noun, name]: [&str; 2],
    members: &[&str],
) -> ApiResult<Vec<u8>> {
    let filter = TransferFilter { noun, table: request.table_arn.as_deref(), is_wanted: &|_| true };
    let reply = page(
        call,
        &filter,
        (request.next_token.as_deref(), request.max_results),
        [name, "NextToken"],
        |transfer| {
            let mut whole = describe(call, transfer);
            members.iter().map(|member| (*member, whole[member].take())).collect()
        },
    )
    .await?;
    write(&reply)
}

fn describe(call: &Call, transfer: &Transfer) -> Json {
    let (status, failure) = match transfer.status() {
        TransferStatus::Running => ("IN_PROGRESS", None),
        TransferStatus::Complete => ("COMPLETED", None),
        TransferStatus::Failed => ("FAILED", transfer.failure.as_ref()),
    };
    let mut json = match &transfer.kind {
        TransferKind::Export { at_ms, to } => json!({
            "ExportArn": arn(call, transfer),
            "ExportStatus": status,
            "ExportManifest": (status == "COMPLETED").then(|| to.export_key(&transfer.id, "manifest-summary.json")),
            "ExportTime": seconds(*at_ms),
            "ExportFormat": "DYNAMODB_JSON",
            "ExportType": "FULL_EXPORT",
            "S3Bucket": to.bucket,
            "S3Prefix": Some(&to.prefix).filter(|prefix| !prefix.is_empty()),
            "S3SseAlgorithm": "AES256",
            "BilledSizeBytes": transfer.bytes,
            "ItemCount": transfer.items,
        }),
        TransferKind::Import { request, .. } => {
            let mut json = json!({
                "ImportArn": arn(call, transfer),
                "ImportStatus": status,
                "ErrorCount": u8::from(failure.is_some()),
                "ProcessedSizeBytes": transfer.bytes,
                "ProcessedItemCount": transfer.items,
                "ImportedItemCount": if failure.is_some() { 0 } else { transfer.items },
            });
            for name in [
                "S3BucketSource",
                "InputFormat",
                "InputFormatOptions",
                "InputCompressionType",
                "TableCreationParameters",
            ] {
                json[name] = request[name].clone();
            }
            json
        }
        TransferKind::Backup { .. } | TransferKind::Restore { .. } => json!({}),
    };
    json["TableArn"] = table_arn(call, transfer).into();
    json["TableId"] = transfer.table_uuid.clone().into();
    json["ClientToken"] = transfer.token.clone().into();
    json["StartTime"] = seconds(transfer.began_at_ms).into();
    json["EndTime"] = transfer.ended_at_ms.map(seconds).into();
    json["FailureCode"] = failure.map(|it| it.code.clone()).into();
    json["FailureMessage"] = failure.map(|it| it.message.clone()).into();
    without_nulls(json)
}
