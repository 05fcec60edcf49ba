//! HeadObject: what GetObject says, without the body.

use front::{ExactRequest, StoredFacts};
use http::HeaderName;
use objects::GetError;

use super::get_object::{Wanted, range_text};
use super::object_reply::{Overrides, described};
use crate::call::Call;
use crate::error::ApiResult;
use crate::features::{replica, snapshot};
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let (wanted, overrides) = (Wanted::read(&call)?, Overrides::read(&call.query)?);
    let proof = snapshot::may_read(&call).await?;
    let owner = proof.bucket().owner;
    let mut result = call.engine().head_object(proof, wanted.request.clone()).await;
    if let (Err(GetError::PreconditionFailed), Some(whole)) = (&result, &wanted.otherwise) {
        let proof = snapshot::may_read(&call).await?;
        result = call.engine().head_object(proof, whole.clone()).await;
    }
    if let Err(GetError::NoSuchVersion(name)) = result {
        return Err(Box::pin(replica::explain_absence(&call, name)).await?);
    }
    let name = match &result {
        Ok(info) => info.version,
        Err(GetError::DeleteMarker { version, .. }) => Some(*version),
        Err(_) => None,
    };
    let report = Box::pin(replica::report(&call, name)).await?;
    let mut info = match result {
        Ok(info) => info,
        Err(error) => {
            let mut error = mapping::get(error, range_text(&call.headers));
            for (name, value) in report {
                error = error.header(HeaderName::from_static(name), value);
            }
            return Err(error);
        }
    };
    crate::features::hide_forbidden(&call, &mut info).await?;
    let mut reply = described(&call, owner, &info, overrides);
    for (name, value) in report {
        reply.set_amz(name, &value);
    }
    if call.exact == Some(ExactRequest::Describe) {
        reply
            .extensions
            .insert(StoredFacts { revision: info.revision, metadata: info.headers.user });
    }
    Ok(reply)
}
