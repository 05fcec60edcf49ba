//! Server-side encryption in headers. No error repeats a customer key.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bucket_keys::{DEFAULT_KEY_ID, KeyName};
use objects::{
    ChecksumAlgorithm, ChecksumValue, CustomerKey, EncryptionInfo, EncryptionRequest, KmsOptions,
    SealError,
};
use tenancy::RequestContext;
use types::AccountId;

use crate::address::clip;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::headers::only_header;
use crate::reply::Reply;

const METHOD: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// The algorithm, the key and the key's MD5.
const CUSTOMER: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
const SOURCE: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];
/// The context stands in the object's record. This limit applies to its base64.
const CONTEXT_MAX_BYTES: usize = 2048;

/// The name of SSE-S3, and of the algorithm of SSE-C.
pub(crate) const AES256: &str = "AES256";
/// The name of SSE-KMS.
pub(crate) const AWS_KMS: &str = "aws:kms";
/// The name of DSSE-KMS.
pub(crate) const AWS_KMS_DSSE: &str = "aws:kms:dsse";

/// The refusal of DSSE-KMS.
pub(crate) fn no_dual_layer() -> ApiError {
    let message = "Dual-layer encryption (aws:kms:dsse) is not implemented. Use aws:kms, which encrypts once.";
    ApiError::with(Code::NotImplemented, message)
}

/// The encryption that a write asks for.
fn requested(call: &Call) -> ApiResult<EncryptionRequest> {
    let header = |name| only_header(&call.headers, name);
    let (method, key_id, context) = (header(METHOD)?, header(KEY_ID)?, header(CONTEXT)?);
    let has_bucket_key = match header(BUCKET_KEY)? {
        Some(text) if text.eq_ignore_ascii_case("true") => true,
        Some(text) if !text.eq_ignore_ascii_case("false") => {
            return Err(ApiError::argument(
                BUCKET_KEY,
                clip(text),
                "The value must be true or false.",
            ));
        }
        _ => false,
    };
    let refuse = |message: &'static str| {
        Err(ApiError::argument(METHOD, clip(method.unwrap_or_default()), message))
    };
    match (method, customer_key(call)?) {
        (Some(_), Some(_)) => refuse(
            "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
        ),
        (Some(AWS_KMS), None) if call.principal.is_none() => Err(unsigned_named_key()),
        (Some(AWS_KMS), None) => Ok(EncryptionRequest::Named(KmsOptions {
            key_id: key_id.filter(|id| !id.is_empty()).unwrap_or(DEFAULT_KEY_ID).to_owned(),
            context: context.map(checked_context).transpose()?.unwrap_or_default(),
            has_bucket_key,
        })),
        (Some(AWS_KMS_DSSE), None) => Err(no_dual_layer()),
        _ if key_id.is_some() || context.is_some() => refuse(
            "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms",
        ),
        (Some(AES256), None) => Ok(EncryptionRequest::Managed),
        (Some(_), None) => refuse("The encryption method specified is not supported"),
        (None, Some(key)) => Ok(EncryptionRequest::Customer(key)),
        (None, None) => Ok(EncryptionRequest::BucketDefault),
    }
}

/// [`requested`] for a write into a bucket of `owner`. Named keys are the owner's, so as on AWS another tenant must give the whole ARN.
pub(crate) fn of_write(call: &Call, owner: AccountId) -> ApiResult<EncryptionRequest> {
    let request = requested(call)?;
    let key_id = only_header(&call.headers, KEY_ID)?.filter(|id| !id.is_empty());
    match key_id {
        Some(id) if account_in(id).is_none() && call.account()? != owner => {
            let message = "The bucket belongs to another tenant. Name a key of that tenant by its ARN, arn:aws:kms:REGION:ACCOUNT:key/NAME.";
            Err(ApiError::with(Code::KmsNotFound, message))
        }
        _ => Ok(request),
    }
}

/// The account in a key id that is a whole ARN.
pub(crate) fn account_in(key_id: &str) -> Option<AccountId> {
    key_id.strip_prefix("arn:")?.split(':').nth(3)?.parse().ok()
}

/// The ARN of a key of `owner`, from any spelling of its id.
pub(crate) fn key_arn(region: &str, owner: AccountId, key_id: &str) -> Option<String> {
    Some(format!("arn:aws:kms:{region}:{owner}:key/{}", KeyName::resolve(owner, key_id).ok()?))
}

pub(crate) fn unsigned_named_key() -> ApiError {
    let message = "Requests specifying Server Side Encryption with AWS KMS managed keys require AWS Signature Version 4.";
    ApiError::argument("Authorization", "null", message)
}

fn checked_context(text: &str) -> ApiResult<String> {
    let is_map = |json: Vec<u8>| serde_json::from_slice::<BTreeMap<String, String>>(&json).is_ok();
    if text.len() <= CONTEXT_MAX_BYTES && STANDARD.decode(text).is_ok_and(is_map) {
        return Ok(text.to_owned());
    }
    let message = format!(
        "The encryption context must be a JSON object of strings, in at most {CONTEXT_MAX_BYTES} characters of base64."
    );
    Err(ApiError::argument(CONTEXT, clip(text), message))
}

/// The customer key of a read. A read cannot name another encryption.
pub(crate) fn reader_key(call: &Call) -> ApiResult<Option<CustomerKey>> {
    match [METHOD, KEY_ID, CONTEXT].into_iter().find(|name| call.headers.contains_key(*name)) {
        Some(name) => {
            Err(invalid(name, format!("{name} header is not supported for this operation.")))
        }
        None => customer_key(call),
    }
}

/// The customer key of the object or upload.
pub(crate) fn customer_key(call: &Call) -> ApiResult<Option<CustomerKey>> {
    read_key(call, CUSTOMER)
}

/// The customer key of a copy's source.
pub(crate) fn source_key(call: &Call) -> ApiResult<Option<CustomerKey>> {
    read_key(call, SOURCE)
}

fn read_key(call: &Call, names: [&'static str; 3]) -> ApiResult<Option<CustomerKey>> {
    let [algorithm, key, md5] = names.map(|name| only_header(&call.headers, name));
    let (algorithm, key, md5) = (algorithm?, key?, md5?);
    if algorithm.or(key).or(md5).is_none() {
        return Ok(None);
    }
    let must = |name, what| {
        let start = "Requests specifying Server Side Encryption with Customer provided keys must";
        invalid(name, format!("{start} {what}."))
    };
    if !is_private(&call.context) {
        return Err(must(METHOD, "be made over a secure connection"));
    }
    let algorithm =
        algorithm.ok_or_else(|| must(names[0], "provide a valid encryption algorithm"))?;
    let key = key.ok_or_else(|| must(names[1], "provide an appropriate secret key"))?;
    let md5 =
        md5.ok_or_else(|| must(names[2], "provide the client calculated MD5 of the secret key"))?;
    if algorithm != AES256 {
        return Err(
            ApiError::new(Code::InvalidEncryptionAlgorithm).detail("ArgumentName", names[0])
        );
    }
    let bytes = STANDARD.decode(key).unwrap_or_default();
    let message = "The secret key was invalid for the specified algorithm.";
    let key = CustomerKey::new(&bytes).ok_or_else(|| invalid(names[1], message.to_owned()))?;
    if ChecksumValue::of(ChecksumAlgorithm::Md5, &bytes).to_base64() != md5 {
        let message =
            "The calculated MD5 hash of the key did not match the hash that was provided.";
        return Err(invalid(names[2], message.to_owned()));
    }
    Ok(Some(key))
}

/// Whether the request crossed no network in the clear.
fn is_private(context: &RequestContext) -> bool {
    context.is_secure || context.source.is_some_and(|source| source.to_canonical().is_loopback())
}

/// `InvalidArgument` without the header's value.
fn invalid(name: &'static str, message: String) -> ApiError {
    ApiError::with(Code::InvalidArgument, message).detail("ArgumentName", name)
}

/// Sets the headers that describe the encryption of an object, an upload or a part in a bucket of `owner`.
pub(crate) fn describe(
    call: &Call,
    owner: AccountId,
    reply: &mut Reply,
    encryption: Option<&EncryptionInfo>,
) {
    match encryption {
        None => {}
        Some(EncryptionInfo::Managed) => reply.set_amz(METHOD, AES256),
        Some(EncryptionInfo::Customer) => {
            let [algorithm, _, md5] = CUSTOMER;
            reply.set_amz(algorithm, AES256);
            if let Some(value) = call.headers.get(md5) {
                reply.headers.insert(md5, value.clone());
            }
        }
        Some(EncryptionInfo::Named(options)) => {
            reply.set_amz(METHOD, AWS_KMS);
            // Clients of Ceph and MinIO expect their bare name back.
            let id = &options.key_id;
            let is_alias = id.starts_with("alias/") || id.contains(":alias/");
            let arn = key_arn(&call.shared.config.region, owner, id).filter(|_| is_alias);
            reply.set_amz(KEY_ID, arn.as_ref().unwrap_or(id));
            if options.has_bucket_key {
                reply.set_amz(BUCKET_KEY, "true");
            }
            // As on AWS, only the write that sets a context gets it back.
            if call.headers.contains_key(CONTEXT) {
                reply.set_amz(CONTEXT, &options.context);
            }
        }
    }
}

pub(crate) fn error(error: SealError) -> ApiError {
    let invalid_request = |message: &'static str| ApiError::with(Code::InvalidRequest, message);
    match error {
        SealError::KeyRequired => invalid_request(
            "The object or upload was stored using a customer provided key. The request must provide the same key.",
        ),
        SealError::KeyNotApplicable => {
            invalid_request("The encryption parameters are not applicable to this object.")
        }
        SealError::WrongKey => invalid_request(
            "The provided encryption parameters did not match the ones used originally.",
        ),
        SealError::CustomerKeysBlocked => ApiError::with(
            Code::AccessDenied,
            "This bucket blocks uploads with customer provided keys (SSE-C). Use another encryption, or change the bucket's BlockedEncryptionTypes.",
        ),
        SealError::NoSuchKey(reason) => ApiError::with(Code::KmsNotFound, reason),
        SealError::KeyDisabled(reason) => ApiError::with(Code::KmsDisabled, reason),
        SealError::TooManyKeys(reason) => ApiError::with(Code::InvalidRequest, reason),
        SealError::KeyUnavailable(reason) => {
            tracing::warn!(%reason, "the key of a request is not available");
            ApiError::with(Code::ServiceUnavailable, reason)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_keys_need_tls_or_loopback() {
        for (source, is_secure, expected) in [
            ("192.0.2.1", true, true),
            ("192.0.2.1", false, false),
            ("127.0.0.1", false, true),
            ("::ffff:127.0.0.1", false, true),
            ("::1", false, true),
            ("unknown", false, false),
        ] {
            let context =
                RequestContext { source: source.parse().ok(), is_secure, ..Default::default() };
            assert_eq!(is_private(&context), expected, "{source}");
        }
    }
}
