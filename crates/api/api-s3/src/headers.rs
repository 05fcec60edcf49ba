//! Request headers into the engine's types: stored headers, user metadata, conditions, ranges, digests. What AWS
//! ignores is ignored here (a malformed `Range` or date), what it refuses is refused.

use base64::Engine as _;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use objects::{
    ChecksumAlgorithm, ChecksumKind, ChecksumValue, DeclaredChecksum, DeclaredDigests,
    DeclaredValue, EtagCondition, ObjectHeaders, ReadConditions, Selection, WriteConditions,
};
use types::{AccountId, StorageClass, limits};

use crate::address::clip;
use crate::body::RequestBody;
use crate::dates::parse_http_date;
use crate::error::{ApiError, ApiResult, Code};

/// The header from which clients learn the region of a bucket.
pub(crate) const BUCKET_REGION: HeaderName = HeaderName::from_static("x-amz-bucket-region");

/// An operation asks for dozens of headers that are nearly always absent. A request has few, so comparing their names is
/// cheaper than a lookup, which parses and hashes `name`.
pub(crate) fn key_named<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h HeaderName> {
    headers.keys().find(|key| key.as_str().eq_ignore_ascii_case(name))
}

/// The text of a header that may stand once.
pub(crate) fn only_header<'h>(headers: &'h HeaderMap, name: &str) -> ApiResult<Option<&'h str>> {
    let Some(key) = key_named(headers, name) else { return Ok(None) };
    let mut values = headers.get_all(key).iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(value), None) => match std::str::from_utf8(value.as_bytes()) {
            Ok(text) => Ok(Some(text.trim())),
            Err(_) => Err(invalid_header(name)),
        },
        (Some(_), Some(_)) => Err(invalid_header(name)),
    }
}

pub(crate) fn invalid_header(name: &str) -> ApiError {
    ApiError::with(Code::InvalidRequest, "A header is repeated or is not valid UTF-8")
        .detail("Header", name)
}

/// What a checksum algorithm is called.
struct ChecksumNames {
    /// In `x-amz-checksum-algorithm` and in listings.
    name: &'static str,
    /// The header that carries a value.
    header: &'static str,
    /// The element that carries one in XML documents.
    element: &'static str,
}

const fn names_of(algorithm: ChecksumAlgorithm) -> ChecksumNames {
    let (name, header, element) = match algorithm {
        ChecksumAlgorithm::Crc32 => ("CRC32", "x-amz-checksum-crc32", "ChecksumCRC32"),
        ChecksumAlgorithm::Crc32c => ("CRC32C", "x-amz-checksum-crc32c", "ChecksumCRC32C"),
        ChecksumAlgorithm::Crc64Nvme => {
            ("CRC64NVME", "x-amz-checksum-crc64nvme", "ChecksumCRC64NVME")
        }
        ChecksumAlgorithm::Sha1 => ("SHA1", "x-amz-checksum-sha1", "ChecksumSHA1"),
        ChecksumAlgorithm::Sha256 => ("SHA256", "x-amz-checksum-sha256", "ChecksumSHA256"),
        ChecksumAlgorithm::Sha512 => ("SHA512", "x-amz-checksum-sha512", "ChecksumSHA512"),
        ChecksumAlgorithm::Md5 => ("MD5", "x-amz-checksum-md5", "ChecksumMD5"),
        ChecksumAlgorithm::XxHash64 => ("XXHASH64", "x-amz-checksum-xxhash64", "ChecksumXXHASH64"),
        ChecksumAlgorithm::XxHash3 => ("XXHASH3", "x-amz-checksum-xxhash3", "ChecksumXXHASH3"),
        ChecksumAlgorithm::XxHash128 => {
            ("XXHASH128", "x-amz-checksum-xxhash128", "ChecksumXXHASH128")
        }
    };
    ChecksumNames { name, header, element }
}

/// The header that carries a checksum of that algorithm.
pub(crate) fn checksum_header(algorithm: ChecksumAlgorithm) -> &'static str {
    names_of(algorithm).header
}

/// Its name in `x-amz-checksum-algorithm` and in listings.
pub(crate) fn checksum_name(algorithm: ChecksumAlgorithm) -> &'static str {
    names_of(algorithm).name
}

/// Its element in XML documents.
pub(crate) fn checksum_element(algorithm: ChecksumAlgorithm) -> &'static str {
    names_of(algorithm).element
}

/// Its kind on the wire.
pub(crate) fn checksum_kind_name(kind: ChecksumKind) -> &'static str {
    match kind {
        ChecksumKind::FullObject => "FULL_OBJECT",
        ChecksumKind::Composite => "COMPOSITE",
    }
}

/// The algorithm whose values a header of that (lower-case) name carries.
pub(crate) fn checksum_algorithm_of(header: &str) -> Option<ChecksumAlgorithm> {
    ChecksumAlgorithm::ALL.into_iter().find(|algorithm| checksum_header(*algorithm) == header)
}

/// `x-amz-checksum-type`.
pub(crate) fn checksum_kind(headers: &HeaderMap) -> ApiResult<Option<ChecksumKind>> {
    match only_header(headers, "x-amz-checksum-type")? {
        None => Ok(None),
        Some("FULL_OBJECT") => Ok(Some(ChecksumKind::FullObject)),
        Some("COMPOSITE") => Ok(Some(ChecksumKind::Composite)),
        Some(_) => Err(ApiError::with(
            Code::InvalidRequest,
            "Value for x-amz-checksum-type header is invalid.",
        )),
    }
}

/// The algorithm that a header names, if it is there.
pub(crate) fn named_algorithm(
    headers: &HeaderMap,
    header: &'static str,
) -> ApiResult<Option<ChecksumAlgorithm>> {
    let Some(text) = only_header(headers, header)? else { return Ok(None) };
    let is_named = |algorithm: &_| checksum_name(*algorithm).eq_ignore_ascii_case(text);
    ChecksumAlgorithm::ALL.into_iter().find(is_named).map(Some).ok_or_else(|| {
        ApiError::with(
            Code::InvalidRequest,
            "Checksum algorithm provided is unsupported. Please try again with any of the valid types: \
             [CRC32, CRC32C, CRC64NVME, SHA1, SHA256, SHA512, MD5, XXHASH64, XXHASH3, XXHASH128]",
        )
        .detail("Header", header)
    })
}

/// The one checksum value among the headers, if there is one.
pub(crate) fn checksum_value(headers: &HeaderMap) -> ApiResult<Option<ChecksumValue>> {
    let mut found = None;
    for algorithm in ChecksumAlgorithm::ALL {
        let name = checksum_header(algorithm);
        let Some(text) = only_header(headers, name)? else { continue };
        let value = ChecksumValue::from_base64(algorithm, text).ok_or_else(|| {
            ApiError::with(Code::InvalidRequest, format!("Value for {name} header is invalid."))
        })?;
        if found.replace(value).is_some() {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
            ));
        }
    }
    Ok(found)
}

/// `Content-MD5`.
pub(crate) fn content_md5(headers: &HeaderMap) -> ApiResult<Option<[u8; 16]>> {
    let Some(text) = only_header(headers, "content-md5")? else { return Ok(None) };
    let decoded = base64::engine::general_purpose::STANDARD.decode(text).ok();
    let digest = decoded.and_then(|bytes| <[u8; 16]>::try_from(bytes).ok());
    digest.map(Some).ok_or_else(|| Code::InvalidDigest.into())
}

/// What the client declared of an object's or a part's body.
pub(crate) fn declared_digests(
    headers: &HeaderMap,
    body: &RequestBody,
) -> ApiResult<DeclaredDigests> {
    let md5 = content_md5(headers)?;
    let asked = named_algorithm(headers, "x-amz-sdk-checksum-algorithm")?;
    let given = checksum_value(headers)?;
    let checksum = match (given, body.trailer()) {
        (Some(_), Some(_)) => {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.",
            ));
        }
        (Some(value), None) => Some(DeclaredChecksum {
            algorithm: value.algorithm(),
            value: DeclaredValue::Given(value),
        }),
        (None, Some((algorithm, slot))) => Some(DeclaredChecksum {
            algorithm,
            value: DeclaredValue::Trailer(Box::new(move || slot.take())),
        }),
        (None, None) => None,
    };
    match (asked, &checksum) {
        (Some(_), None) => Err(ApiError::with(
            Code::InvalidRequest,
            "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer \
             headers were found.",
        )),
        (Some(asked), Some(declared)) if asked != declared.algorithm => Err(ApiError::with(
            Code::InvalidRequest,
            "Value for x-amz-sdk-checksum-algorithm header is invalid.",
        )),
        _ => Ok(DeclaredDigests { md5, checksum }),
    }
}

/// The headers that are stored with an object.
pub(crate) fn object_headers(headers: &HeaderMap) -> ApiResult<ObjectHeaders> {
    let text = |name| -> ApiResult<Option<String>> {
        Ok(latin1_header(headers, name)?.filter(|t| !t.is_empty()))
    };
    let stored = ObjectHeaders {
        content_type: text("content-type")?,
        content_encoding: text("content-encoding")?.and_then(|t| without_chunked(&t)),
        content_disposition: text("content-disposition")?,
        content_language: text("content-language")?,
        cache_control: text("cache-control")?,
        expires: text("expires")?,
        website_redirect: website_redirect(headers)?,
        user: user_metadata(headers)?,
    };
    let system = [
        &stored.content_type,
        &stored.content_encoding,
        &stored.content_disposition,
        &stored.content_language,
        &stored.cache_control,
        &stored.expires,
        &stored.website_redirect,
    ];
    let system: usize = system.into_iter().flatten().map(|text| text.chars().count()).sum();
    if system > limits::SYSTEM_METADATA_MAX_BYTES {
        return Err(too_large(system, limits::SYSTEM_METADATA_MAX_BYTES));
    }
    Ok(stored)
}

/// `x-amz-website-redirect-location`.
pub(crate) fn website_redirect(headers: &HeaderMap) -> ApiResult<Option<String>> {
    let location = latin1_header(headers, "x-amz-website-redirect-location")?;
    let location = location.filter(|text| !text.is_empty());
    let size = location.as_ref().map_or(0, |text| text.chars().count());
    if size > limits::SYSTEM_METADATA_MAX_BYTES {
        return Err(too_large(size, limits::SYSTEM_METADATA_MAX_BYTES));
    }
    let is_location =
        |text: &String| ["/", "http://", "https://"].iter().any(|prefix| text.starts_with(prefix));
    if !location.as_ref().is_none_or(is_location) {
        return Err(ApiError::with(
            Code::InvalidArgument,
            "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.",
        ));
    }
    Ok(location)
}

fn user_metadata(headers: &HeaderMap) -> ApiResult<std::collections::BTreeMap<String, String>> {
    let mut user = std::collections::BTreeMap::<String, String>::new();
    for (name, value) in headers {
        let Some(name) = name.as_str().strip_prefix("x-amz-meta-") else { continue };
        let value = std::str::from_utf8(value.as_bytes())
            .map_err(|_| ApiError::with(Code::InvalidArgument, "User metadata must be UTF-8"))?;
        let value = value.trim();
        match user.get_mut(name) {
            Some(earlier) => {
                earlier.push(',');
                earlier.push_str(value);
            }
            None => {
                user.insert(name.to_owned(), value.to_owned());
            }
        }
    }
    let size: usize = user.iter().map(|(name, value)| name.len() + value.len()).sum();
    if size > limits::USER_METADATA_MAX_BYTES {
        return Err(too_large(size, limits::USER_METADATA_MAX_BYTES));
    }
    Ok(user)
}

fn too_large(size: usize, limit: usize) -> ApiError {
    ApiError::new(Code::MetadataTooLarge)
        .detail("Size", size.to_string())
        .detail("MaxSizeAllowed", limit.to_string())
}

/// Whether the body is said to be in aws-chunked framing.
pub(crate) fn is_chunked(headers: &HeaderMap) -> bool {
    let mut encodings = headers.get_all(header::CONTENT_ENCODING).iter();
    encodings
        .any(|value| value.as_bytes().to_ascii_lowercase().windows(11).any(|w| w == b"aws-chunked"))
}

/// `aws-chunked` is framing, not an encoding of the object.
fn without_chunked(text: &str) -> Option<String> {
    let rest: Vec<&str> = text
        .split(',')
        .map(str::trim)
        .filter(|t| !t.is_empty() && !t.eq_ignore_ascii_case("aws-chunked"))
        .collect();
    (!rest.is_empty()).then(|| rest.join(", "))
}

/// The text of a header that may stand once, each byte a character of ISO-8859-1. So [`latin1_value`] gives back the
/// bytes that came, whatever the client meant by them.
fn latin1_header(headers: &HeaderMap, name: &str) -> ApiResult<Option<String>> {
    let Some(key) = key_named(headers, name) else { return Ok(None) };
    let mut values = headers.get_all(key).iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(value), None) => Ok(Some(latin1_text(value.as_bytes().trim_ascii()))),
        (Some(_), Some(_)) => {
            Err(ApiError::with(Code::InvalidRequest, "A header is repeated").detail("Header", name))
        }
    }
}

/// Bytes as text in ISO-8859-1.
pub(crate) fn latin1_text(bytes: &[u8]) -> String {
    bytes.iter().map(|&byte| char::from(byte)).collect()
}

/// A header's value in ISO-8859-1; `None` when that has not all of these characters, or a header may not hold them.
pub(crate) fn latin1_value(text: &str) -> Option<HeaderValue> {
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    HeaderValue::from_bytes(&bytes?).ok()
}

/// A value of user metadata for a reply: ASCII as it is, anything else in encoded words (RFC 2047), as AWS does.
pub(crate) fn metadata_value(text: &str) -> HeaderValue {
    let plain = text.bytes().all(|b| (b' '..=b'~').contains(&b) || b == b'\t');
    let encoded = if plain { None } else { Some(encoded_words(text)) };
    HeaderValue::from_str(encoded.as_deref().unwrap_or(text))
        .unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// Encoded words of at most 75 characters, never splitting a character.
fn encoded_words(text: &str) -> String {
    const BYTES_PER_WORD: usize = 45;
    let mut words = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let mut end = rest.len().min(BYTES_PER_WORD);
        while !rest.is_char_boundary(end) {
            end -= 1;
        }
        let (word, tail) = rest.split_at(end);
        let word = base64::engine::general_purpose::STANDARD.encode(word);
        words.push(format!("=?UTF-8?B?{word}?="));
        rest = tail;
    }
    words.join(" ")
}

/// ETags of a condition header; `None` when the header is not there.
fn etag_condition(headers: &HeaderMap, name: &str) -> ApiResult<Option<EtagCondition>> {
    let mut etags = Vec::new();
    for value in headers.get_all(name) {
        let text = std::str::from_utf8(value.as_bytes())
            .map_err(|_| ApiError::with(Code::InvalidArgument, "A condition is not valid UTF-8"))?;
        if text.trim() == "*" {
            return Ok(Some(EtagCondition::Any));
        }
        for etag in text.split(',').map(str::trim).filter(|e| !e.is_empty()) {
            let etag = etag.strip_prefix("W/").unwrap_or(etag);
            etags.push(etag.trim_matches('"').to_owned());
        }
    }
    Ok((!etags.is_empty()).then_some(EtagCondition::OneOf(etags)))
}

/// As [`etag_condition`], where a header that names no ETag is refused: whoever sends it means to hold something
/// back, and it must not be let through for that.
fn strict_condition(headers: &HeaderMap, name: &str) -> ApiResult<Option<EtagCondition>> {
    match etag_condition(headers, name)? {
        None if headers.contains_key(name) => {
            Err(ApiError::with(Code::InvalidArgument, "A condition needs an ETag, or *")
                .detail("ArgumentName", name))
        }
        condition => Ok(condition),
    }
}

/// Conditions of a read. `prefix` is empty, or `x-amz-copy-source-`.
pub(crate) fn read_conditions(headers: &HeaderMap, prefix: &str) -> ApiResult<ReadConditions> {
    let name = |name: &str| format!("{prefix}{name}");
    // A GET with an empty header only gets what it may read anyway; a copy writes.
    let etag_condition = if prefix.is_empty() { etag_condition } else { strict_condition };
    let date = |name: String| -> ApiResult<_> {
        Ok(only_header(headers, &name)?.and_then(parse_http_date))
    };
    Ok(ReadConditions {
        if_match: etag_condition(headers, &name("if-match"))?,
        if_none_match: etag_condition(headers, &name("if-none-match"))?,
        if_modified_since: date(name("if-modified-since"))?,
        if_unmodified_since: date(name("if-unmodified-since"))?,
    })
}

/// Conditions of a write.
pub(crate) fn write_conditions(headers: &HeaderMap) -> ApiResult<WriteConditions> {
    for name in [header::IF_MODIFIED_SINCE, header::IF_UNMODIFIED_SINCE] {
        if headers.contains_key(&name) {
            return Err(ApiError::unbuilt(name.as_str()).detail("Header", name.as_str()));
        }
    }
    Ok(WriteConditions {
        if_match: strict_condition(headers, "if-match")?,
        if_none_match: strict_condition(headers, "if-none-match")?,
    })
}

/// A `Range` header. Anything but one range of bytes is ignored, as on AWS.
pub(crate) fn parse_range(text: &str) -> Option<Selection> {
    let (unit, range) = text.trim().split_once('=')?;
    let (first, last) = range.trim().split_once('-')?;
    let (first, last) = (first.trim(), last.trim());
    if !unit.trim().eq_ignore_ascii_case("bytes") {
        return None;
    }
    match (saturating(first), saturating(last)) {
        (Some(first), Some(last)) if first <= last => Some(Selection::FirstLast(first, last)),
        (Some(first), None) if last.is_empty() => Some(Selection::From(first)),
        (None, Some(length)) if first.is_empty() => Some(Selection::Suffix(length)),
        _ => None,
    }
}

/// A decimal number, at most `u64::MAX - 1`: one more than a position must still be a number.
fn saturating(text: &str) -> Option<u64> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some(text.parse().unwrap_or(u64::MAX).min(u64::MAX - 1))
}

/// `x-amz-storage-class`. Whether there is such a class is the engine's business.
pub(crate) fn storage_class(headers: &HeaderMap) -> ApiResult<Option<StorageClass>> {
    let Some(text) = only_header(headers, "x-amz-storage-class")? else { return Ok(None) };
    StorageClass::new(text).map(Some).map_err(|_| no_such_class(text))
}

/// No object can have this storage class.
pub(crate) fn no_such_class(name: &str) -> ApiError {
    ApiError::new(Code::InvalidStorageClass).detail("StorageClassRequested", clip(name))
}

/// A header with an account id that the caller expects.
pub(crate) fn expected_owner(headers: &HeaderMap, name: &str) -> ApiResult<Option<AccountId>> {
    let Some(text) = only_header(headers, name)? else { return Ok(None) };
    text.parse()
        .map(Some)
        .map_err(|_| ApiError::new(Code::InvalidBucketOwner).detail("ArgumentValue", clip(text)))
}

#[cfg(test)]
mod tests;
