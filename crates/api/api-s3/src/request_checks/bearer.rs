//! Requests with `Authorization: Bearer TOKEN` instead of a signature.
//!
//! Unlike a signature, a token serves every later request of an eavesdropper, so S3 takes it only under TLS or on loopback.

use front::signature::{SignatureError, Verified, verify_token};
use front::{GuessPacer, RequestInfo};
use tenancy::{Credentials, Secret, TokenScope};

use crate::error::{ApiError, ApiResult, Code};

const EXPOSED: &str = "A bearer token needs HTTPS, or a direct connection from a loopback address that is not in \
    --trusted-proxy. A proxy that ends TLS must be in that setting. If this token has crossed a network without TLS, \
    replace its key.";
const UNKNOWN: &str = "This bearer token belongs to no enabled access key. `undercroft key create` and the console \
    show the token of a new key; a secret access key is no token.";
const FOR_DOCUMENTS: &str = "Undercroft 0.4 or earlier issued this bearer token for the documents API, and S3 does not \
    accept it. Create a new key, and use its token.";

/// Verifies the token of a request that has passed the other checks.
pub(super) async fn verify(
    credentials: &Credentials,
    token: &Secret,
    info: &RequestInfo,
    pacer: &GuessPacer,
) -> ApiResult<Verified> {
    // This comes first, so that an eavesdropper does not learn whether the token is valid.
    if !(info.is_secure || info.is_local) {
        return Err(ApiError::with(Code::AccessDenied, EXPOSED));
    }
    let found = verify_token(credentials, token.expose(), pacer).await.map_err(refusal)?;
    if found.scope == TokenScope::Documents {
        pacer.note_failure(Some(found.key.id.as_str()));
        return Err(ApiError::with(Code::AccessDenied, FOR_DOCUMENTS));
    }
    Ok(Verified::of_token(found))
}

fn refusal(error: SignatureError) -> ApiError {
    match error {
        SignatureError::NoKeyring => ApiError::with(Code::ServiceUnavailable, error.to_string()),
        SignatureError::Throttled => ApiError::with(Code::SlowDown, error.to_string()),
        _ => ApiError::with(Code::InvalidAccessKeyId, UNKNOWN),
    }
}
