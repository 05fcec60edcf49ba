//! GetBucketVersioning and PutBucketVersioning.

use objects::{Versioning, VersioningError};
use tenancy::action::{GetBucketVersioning, PutBucketVersioning};
use xml::{Element, Writer};

use super::strict_document::{self, fields, text};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::reply::Reply;

const ROOT: &str = "VersioningConfiguration";
const DOCUMENT_MAX_BYTES: usize = 4 << 10;

pub(super) async fn get_bucket_versioning(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<GetBucketVersioning>().await?;
    let id = proof.resource().id;
    let status = match call.engine().get_versioning(proof).await.map_err(mapping::failure)? {
        Versioning::Off => None,
        Versioning::Enabled => Some("Enabled"),
        Versioning::Suspended => Some("Suspended"),
    };
    let mut xml = Writer::new();
    xml.open_root(ROOT);
    xml.optional("Status", status);
    xml.close(ROOT);
    let mut reply = Reply::xml(xml.finish());
    // Shows another site that this server takes replicas, and whether the bucket is its own.
    reply.set_amz("x-undercroft-bucket-id", &id.to_string());
    Ok(reply)
}

pub(super) async fn put_bucket_versioning(mut call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<PutBucketVersioning>().await?;
    let document = strict_document::read(&mut call, ROOT, DOCUMENT_MAX_BYTES).await?;
    let is_enabled = is_enabled(&document)?;
    call.engine().put_versioning(proof, is_enabled).await.map_err(|error| match error {
        VersioningError::Locked => ApiError::with(
            Code::InvalidBucketState,
            "This bucket has object lock, so its versioning cannot be suspended.",
        ),
        VersioningError::Replicated => ApiError::with(
            Code::InvalidBucketState,
            "This bucket has replication rules, so its versioning cannot be suspended. Delete the rules first, or run `undercroft replicate remove BUCKET`.",
        ),
        VersioningError::Failure(failure) => mapping::failure(failure),
    })?;
    Ok(Reply::empty(http::StatusCode::OK))
}

pub(super) fn is_enabled(document: &Element) -> ApiResult<bool> {
    let excludes =
        |it: &&Element| ["ExcludedPrefixes", "ExcludeFolders"].contains(&it.name.as_str());
    if let Some(element) = document.children.iter().find(excludes) {
        return Err(ApiError::unbuilt(&format!("{ROOT}/{}", element.name)));
    }
    let [status, mfa_delete] =
        fields(document, ["Status", "MfaDelete"])?.map(|field| field.map(|_| text(field)));
    match (status.transpose()?, mfa_delete.transpose()?) {
        (_, Some("Enabled")) => Err(ApiError::with(
            Code::NotImplemented,
            "This server has no MFA devices, so it cannot enable MfaDelete. Object lock protects versions from deletion.",
        )),
        (Some("Enabled"), None | Some("Disabled")) => Ok(true),
        (Some("Suspended"), None | Some("Disabled")) => Ok(false),
        (None, _) => Err(ApiError::with(
            Code::IllegalVersioningConfiguration,
            "The configuration needs a Status: Enabled or Suspended.",
        )),
        _ => Err(Code::MalformedXml.into()),
    }
}
