//! Finds the signer of a form in its fields.

use front::GuessPacer;
use front::signature::{FormCredential, Means, SignedForm, Verifier};
use tenancy::Principal;
use types::UnixMillis;

use super::Policy;
use super::authentication::{refusal, version_2_refused};
use crate::address::clip;
use crate::call::CallHead;
use crate::condition_keys::{AuthScheme, SignatureFacts};
use crate::error::{ApiError, ApiResult, Code};
use crate::form::{FormFields, required};
use crate::headers::BUCKET_REGION;

const ALGORITHM: &str = "x-amz-algorithm";
const CREDENTIAL: &str = "x-amz-credential";
const DATE: &str = "x-amz-date";

/// The signer of a form: of its policy, or else of the request's `Authorization` header. `None` for an anonymous form.
pub(crate) async fn verify_form(
    request: &CallHead,
    fields: &FormFields,
    checks: (&Verifier, &Policy),
    pacer: &GuessPacer,
) -> ApiResult<Option<(Principal, SignatureFacts)>> {
    let of_request = request.principal.clone().zip(request.signature);
    match (verify_policy(fields, checks, request.context.time, pacer).await?, of_request) {
        (signer, None) => Ok(signer),
        // Not a presigned URL, whose holder could choose any key.
        (None, Some(signer)) if signer.1.auth_type == "REST-HEADER" => Ok(Some(signer)),
        _ => Err(ambiguous()),
    }
}

async fn verify_policy(
    fields: &FormFields,
    (verifier, settings): (&Verifier, &Policy),
    now: UnixMillis,
    pacer: &GuessPacer,
) -> ApiResult<Option<(Principal, SignatureFacts)>> {
    let has_any = |names: &[&str]| names.iter().any(|name| fields.contains_key(*name));
    let is_version_2 = has_any(&["awsaccesskeyid", "signature"]);
    let (credential, signature, signed_at) =
        match (has_any(&[ALGORITHM, CREDENTIAL, "x-amz-signature"]), is_version_2) {
            (false, false) => return Ok(None),
            (true, true) => return Err(ambiguous()),
            (false, true) if !settings.version_2 => return Err(version_2_refused()),
            (false, true) => {
                (FormCredential::Version2(required(fields, "AWSAccessKeyId")?), "Signature", None)
            }
            (true, false) => {
                let (credential, signed_at) = scope(fields, settings)?;
                (FormCredential::Version4(credential), "x-amz-signature", Some(signed_at))
            }
        };
    let form = SignedForm {
        credential,
        policy: required(fields, "policy")?,
        signature: required(fields, signature)?,
        token: fields.get("x-amz-security-token").map(String::as_str),
    };
    let verified = verifier.verify_form(&form, now, pacer).await;
    let principal = verified.map_err(|error| refusal(error, Means::Query, now))?;
    let scheme = if is_version_2 { AuthScheme::Version2 } else { AuthScheme::Version4 };
    Ok(Some((principal, SignatureFacts { auth_type: "POST", scheme, signed_at })))
}

/// The credential and the time of a form of Version 4, which must agree with each other and with this server.
/// The time may lie ahead: only the policy's expiration limits a form.
fn scope<'f>(fields: &'f FormFields, settings: &Policy) -> ApiResult<(&'f str, UnixMillis)> {
    let (algorithm, credential) = (required(fields, ALGORITHM)?, required(fields, CREDENTIAL)?);
    if algorithm != "AWS4-HMAC-SHA256" {
        return Err(ApiError::argument(
            ALGORITHM,
            clip(algorithm),
            "x-amz-algorithm only supports AWS4-HMAC-SHA256.",
        ));
    }
    let (date, mut elements) = (required(fields, DATE)?, credential.split('/').skip(1));
    let Some(signed_at) = parse_basic(date).filter(|_| elements.next() == date.get(..8)) else {
        let message =
            "x-amz-date must be like 20300131T120000Z, and of the day in x-amz-credential.";
        return Err(ApiError::argument(DATE, clip(date), message));
    };
    let (given, region) = (elements.next().unwrap_or_default(), &settings.region);
    if !settings.any_region && given != region {
        let message = format!("the region '{}' is wrong; expecting '{region}'", clip(given));
        let error = ApiError::argument(CREDENTIAL, clip(credential), message);
        return Err(error.header(BUCKET_REGION, region).detail("Region", region));
    }
    Ok((credential, signed_at))
}

/// `20300131T120000Z`, or `20300131T120000345Z` with the milliseconds that react-aws-s3 leaves in.
fn parse_basic(text: &str) -> Option<UnixMillis> {
    let (seconds, millis) = text.strip_suffix('Z')?.split_at_checked(15)?;
    if !matches!(millis.len(), 0 | 3) || !millis.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    UnixMillis::parse_iso8601_basic(&format!("{seconds}Z"))
}

fn ambiguous() -> ApiError {
    ApiError::with(
        Code::InvalidArgument,
        "Only one auth mechanism allowed; sign the form's policy once, and not the request.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_date_of_a_form_may_have_milliseconds() {
        for text in ["20130524T000001Z", "20130524T000001345Z"] {
            assert_eq!(parse_basic(text), Some(UnixMillis(1_369_353_601_000)), "{text}");
        }
        for text in ["", "20130524T000001", "20130524T00000134Z", "20130524T000001abcZ"] {
            assert_eq!(parse_basic(text), None, "{text}");
        }
    }
}
