//! Authenticates requests for S3 with `front::signature`, and translates its errors into the codes and words of S3.

use front::signature::{
    Claim, Malformed, Means, SKEW_MAX_SECONDS, SignatureError, Verified, Verifier, bearer_token,
    expected_s3_request,
};
use front::{GuessPacer, RequestInfo};
use http::HeaderMap;
use http::request::Parts;
use tenancy::Secret;
use types::UnixMillis;

use super::{Admitted, Policy, bearer};
use crate::address::clip;
use crate::dates::{amz_date, iso8601};
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::{BUCKET_REGION, invalid_header};
use crate::query::Query;

/// What a request shows to prove its sender, before it is verified.
#[derive(Debug)]
pub(crate) enum Credential {
    Anonymous,
    Signature(Claim),
    Token(Secret),
}

impl Credential {
    /// A signature must cover the headers, and be valid at `now`.
    pub(super) fn read(
        headers: &HeaderMap,
        query: &Query,
        policy: &Policy,
        now: UnixMillis,
    ) -> ApiResult<Self> {
        // This also refuses a token together with a signature.
        let means = match Claim::locate(headers, query) {
            Err(SignatureError::Missing) => return Ok(Self::Anonymous),
            located => located.map_err(|error| refusal(error, Means::Header, now))?,
        };
        Ok(match bearer_token(headers) {
            Some(token) => Self::Token(Secret::new(token)),
            None => Self::Signature(read_claim(means, headers, query, policy, now)?),
        })
    }

    pub(crate) fn claim(&self) -> Option<&Claim> {
        match self {
            Self::Signature(claim) => Some(claim),
            Self::Anonymous | Self::Token(_) => None,
        }
    }
}

fn read_claim(
    means: Means,
    headers: &HeaderMap,
    query: &Query,
    policy: &Policy,
    now: UnixMillis,
) -> ApiResult<Claim> {
    let is_refused = match means {
        Means::QueryOfVersion2 => !policy.version_2,
        Means::HeaderOfVersion2 => !policy.version_2_headers,
        Means::Header | Means::Query => false,
    };
    if is_refused {
        return Err(version_2_refused());
    }
    let checked = Claim::for_s3(means, headers, query).and_then(|claim| {
        claim.check_coverage(headers)?;
        claim.check_time(now)?;
        Ok(claim)
    });
    checked.map_err(|error| refusal(error, means, now))
}

/// Verifies the signature or the token of a request that has passed the other checks; `None` for an anonymous one.
///
/// # Errors
/// `InvalidAccessKeyId` or `SignatureDoesNotMatch`.
pub(crate) async fn verify(
    verifier: &Verifier,
    head: &Parts,
    request: &Admitted,
    info: &RequestInfo,
    pacer: &GuessPacer,
) -> ApiResult<Option<Verified>> {
    let claim = match &request.credential {
        Credential::Anonymous => return Ok(None),
        Credential::Token(token) => {
            return bearer::verify(verifier.credentials(), token, info, pacer).await.map(Some);
        }
        Credential::Signature(claim) => claim,
    };
    let verified = match claim.means() {
        Means::Header | Means::Query => {
            verifier.verify_s3(claim, head, &request.query, &request.headers, request.context.time)
        }
        Means::QueryOfVersion2 | Means::HeaderOfVersion2 => verifier.verify_version_2(
            claim,
            &request.version_2_texts,
            &request.headers,
            request.context.time,
        ),
    };
    let verified =
        front::signature::paced(pacer, claim.access_key(), verified, |it| &it.principal).await;
    verified.map(Some).map_err(|error| {
        let is_mismatch =
            matches!(error, SignatureError::Mismatch | SignatureError::AbsentHeader(_));
        let error = refusal(error, claim.means(), request.context.time);
        let error = error.detail("AWSAccessKeyId", clip(claim.access_key()));
        if !is_mismatch {
            return error;
        }
        let error = error.detail("SignatureProvided", clip(claim.signature()));
        match expected_s3_request(claim, head, &request.query, &request.headers) {
            Some(text) => error.detail("CanonicalRequest", text),
            None => error,
        }
    })
}

pub(super) fn refusal(error: SignatureError, means: Means, now: UnixMillis) -> ApiError {
    match error {
        SignatureError::Missing => Code::AccessDenied.into(),
        SignatureError::Ambiguous => ApiError::argument(
            "Authorization",
            "",
            "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query \
             string parameter or the Authorization header should be specified",
        ),
        SignatureError::UnsupportedScheme(scheme) => match scheme.as_str() {
            "AWS" => version_2_refused(),
            "AWS4-ECDSA-P256-SHA256" => ApiError::unbuilt(&scheme),
            _ => {
                ApiError::argument("Authorization", clip(&scheme), "Unsupported Authorization Type")
            }
        },
        SignatureError::InvalidHeader(name) => invalid_header(name),
        SignatureError::Malformed(fault) => malformed(&fault, means),
        SignatureError::SessionToken => Code::InvalidToken.into(),
        SignatureError::ExpiredToken => Code::ExpiredToken.into(),
        SignatureError::NoKeyring => ApiError::with(Code::ServiceUnavailable, error.to_string()),
        SignatureError::Throttled => ApiError::with(Code::SlowDown, error.to_string()),
        SignatureError::UnsignedHeaders(mut names) => {
            names.sort_unstable();
            let message = if means.is_version_2() {
                "Signature Version 2 cannot sign some headers of this request. Please use AWS4-HMAC-SHA256."
            } else {
                "There were headers present in the request which were not signed"
            };
            denied(message).detail("HeadersNotSigned", names.join(", "))
        }
        SignatureError::Premature(date) if means == Means::Query => {
            denied("Request is not valid yet")
                .detail("X-Amz-Date", date)
                .detail("ServerTime", amz_date(now))
        }
        SignatureError::Premature(date) | SignatureError::Stale(date) => {
            ApiError::new(Code::RequestTimeTooSkewed)
                .detail("RequestTime", date)
                .detail("ServerTime", iso8601(now))
                .detail("MaxAllowedSkewMilliseconds", (SKEW_MAX_SECONDS * 1000).to_string())
        }
        SignatureError::Expired { end_seconds, lifetime_seconds } => {
            let mut error = denied("Request has expired");
            if let Some(seconds) = lifetime_seconds {
                error = error.detail("X-Amz-Expires", seconds.to_string());
            }
            let end = UnixMillis(end_seconds.saturating_mul(1000));
            error.detail("Expires", iso8601(end)).detail("ServerTime", iso8601(now))
        }
        SignatureError::UnknownKey => Code::InvalidAccessKeyId.into(),
        SignatureError::AbsentHeader(_) => {
            ApiError::with(Code::SignatureDoesNotMatch, error.to_string())
        }
        SignatureError::Mismatch => Code::SignatureDoesNotMatch.into(),
    }
}

fn malformed(fault: &Malformed, means: Means) -> ApiError {
    let is_version_2 = means == Means::QueryOfVersion2;
    let what = match fault {
        Malformed::Parameter(_) if is_version_2 => {
            return denied(
                "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
            );
        }
        Malformed::Date(text) if is_version_2 => {
            return denied("Invalid date (should be seconds since epoch)")
                .detail("Expires", clip(text));
        }
        Malformed::Credential if means == Means::HeaderOfVersion2 => {
            let message = "AWS authorization header is invalid. Expected AwsAccessKeyId:signature";
            return ApiError::argument("Authorization", "", message);
        }
        Malformed::MissingDate | Malformed::Date(_) => {
            return denied("AWS authentication requires a valid Date or x-amz-date header");
        }
        Malformed::FieldWithoutValue => "a field has no value.",
        Malformed::UnknownField => "it has a field that is not known.",
        Malformed::RepeatedField(_) => "it has a field twice.",
        Malformed::MissingField(_) => {
            "the authorization header requires three components: Credential, SignedHeaders, and Signature."
        }
        Malformed::Parameter(_) => {
            "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, \
             X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters."
        }
        Malformed::Algorithm
        | Malformed::LifetimeNotNumber
        | Malformed::LifetimeTooShort
        | Malformed::LifetimeTooLong => &fault.to_string(),
        Malformed::Credential => {
            "the Credential is mal-formed; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\"."
        }
        Malformed::Service(_) => "incorrect service. This endpoint belongs to \"s3\".",
        Malformed::Terminator => "incorrect terminal. This endpoint uses \"aws4_request\".",
        Malformed::ScopeDate => "the Credential's date is not the same as X-Amz-Date.",
        Malformed::SignedHeaders => "the SignedHeaders are mal-formed.",
    };
    match means {
        Means::Header | Means::HeaderOfVersion2 => malformed_header(what),
        Means::Query | Means::QueryOfVersion2 => {
            ApiError::with(Code::AuthorizationQueryParametersError, what.to_owned())
        }
    }
}

/// The claim is for another region than `expected`.
pub(super) fn wrong_region(means: Means, given: &str, expected: &str) -> ApiError {
    let wrong = format!("the region '{}' is wrong; expecting '{expected}'", clip(given));
    let error = match means {
        Means::Header | Means::HeaderOfVersion2 => malformed_header(&wrong),
        Means::Query | Means::QueryOfVersion2 => ApiError::with(
            Code::AuthorizationQueryParametersError,
            format!("Error parsing the X-Amz-Credential parameter; {wrong}"),
        ),
    };
    // A refused HEAD has no document, so clients take the region from this header and sign again.
    error.header(BUCKET_REGION, expected).detail("Region", expected)
}

fn malformed_header(what: &str) -> ApiError {
    let message = format!("The authorization header is malformed; {what}");
    ApiError::with(Code::AuthorizationHeaderMalformed, message)
}

fn denied(message: &'static str) -> ApiError {
    ApiError::with(Code::AccessDenied, message)
}

pub(super) fn version_2_refused() -> ApiError {
    ApiError::with(
        Code::InvalidRequest,
        "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.",
    )
}
