//! Runs the operation of a call, whether the call came from the request checks, a form or a website.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::header;
use objects::{ChangeRequest, RequestOrigin, Shortage};
use tenancy::action::{ListBucket, ListBucketVersions};

use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::copy_source;
use crate::error::{ApiError, ApiResult, Code};
use crate::ops::Operation;
use crate::pages::is_listing;
use crate::reply::Reply;
use crate::veeam::VeeamDocument;

/// Runs the call's operation. The request must have passed admission.
pub(crate) fn perform(call: Call) -> BoxFuture<'static, ApiResult<Reply>> {
    Box::pin(async move {
        let (operation, witness) = (call.operation, call.without_body());
        let place = if is_listing(operation) { Some(witness.page_place().await?) } else { None };
        let answer = match VeeamDocument::read_by(operation, &call) {
            Some(document) => document.answer(operation, call).boxed(),
            None => operation.run(call),
        };
        let answer = objects::on_behalf_of(origin(&witness), answer);
        let mut reply = match objects::charged_to(witness.claimant(), answer).await {
            Ok(reply) => reply,
            Err(error) => return Err(final_error(&witness, error).boxed().await),
        };
        if let (Operation::GetObject, Some(key)) = (operation, witness.target.key()) {
            front::note_read(key);
        }
        if let Some(place) = place {
            place.attach(&mut reply);
        }
        Ok(reply)
    })
}

/// The facts that the events of the call's changes name. The most frequent calls change nothing.
fn origin(call: &Call) -> RequestOrigin {
    if matches!(call.operation, Operation::GetObject | Operation::HeadObject) {
        return RequestOrigin::default();
    }
    let access_key =
        call.principal.as_ref().map(|it| it.access_key.as_str().to_owned()).unwrap_or_default();
    let (id, client) = (call.context.request_id.unwrap_or_default(), call.context.source);
    let trace_header = front::trace_header(&call.headers).map(str::to_owned);
    RequestOrigin {
        request: ChangeRequest { id, access_key, client, trace_header },
        is_form: call.operation == Operation::PostObject,
    }
}

async fn final_error(call: &Call, error: ApiError) -> ApiError {
    match error.code() {
        Code::StorageFull => say_what_is_missing(call, error).await,
        // An operation on an object gives `MethodNotAllowed` for a delete marker.
        Code::NoSuchKey | Code::NoSuchVersion | Code::MethodNotAllowed => {
            match may_see_absence(call).await {
                Ok(true) => error,
                Ok(false) => Code::AccessDenied.into(),
                Err(failure) => failure,
            }
        }
        _ => error,
    }
}

/// Whether the caller may learn that the object is missing: as on AWS, only one who may list its key. Under a
/// policy from MinIO, reading it suffices.
async fn may_see_absence(call: &Call) -> ApiResult<bool> {
    let (bucket, key, is_named) = match (call.operation, call.target.key()) {
        // The conditions of these need `s3:GetObject`, and show by design whether the key exists.
        (
            Operation::PutObject | Operation::CompleteMultipartUpload | Operation::DeleteObject,
            _,
        )
        | (_, None) => return Ok(true),
        (Operation::CopyObject | Operation::UploadPartCopy, _) => {
            let ((bucket, key), version) = copy_source::read(&call.headers)?;
            (bucket, key, version.is_some())
        }
        (_, Some(key)) => (call.bucket()?.clone(), key.clone(), call.query.has("versionId")),
    };
    let scope = KeyScope::Listing(key.as_str());
    Ok(call.is_implied::<ListBucket>(bucket.clone(), scope).await?
        || (is_named && call.is_permitted::<ListBucketVersions>(bucket, scope).await?))
}

/// Says how much room a request would have needed, if that is the drives'. An anonymous caller learns nothing about them.
async fn say_what_is_missing(call: &Call, error: ApiError) -> ApiError {
    if call.principal.is_none() {
        return error;
    }
    let len = call.headers.get(header::CONTENT_LENGTH).and_then(|len| len.to_str().ok());
    let len = len.and_then(|len| len.parse().ok()).unwrap_or(0);
    let holds = call.engine().backup_holds().await.unwrap_or_default();
    let mut message = match holds.first() {
        // The hold's reason has a path of the operator's, which tenants must not see.
        Some((id, _)) => format!(
            "Storage backend has reached its minimum free drive threshold. Deleting objects frees no space on the \
             drives while hold {id:016x} keeps them for a backup: the operator can add drives, or end holds with \
             `undercroft meta holds`."
        ),
        None => error.message().to_string(),
    };
    if let Some(Shortage { drives, bytes }) = call.engine().shortage(len).await {
        message += &format!(
            " {drives} drives have too little room for it: {bytes} bytes are missing on the fullest."
        );
    }
    ApiError::with(Code::StorageFull, message)
}
