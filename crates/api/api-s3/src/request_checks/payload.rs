//! How a request's body is protected, from `x-amz-content-sha256` and its companions.

use front::signature::Means;
use http::request::Parts;
use http::{HeaderMap, Method, Version, header};
use objects::ChecksumAlgorithm;
use types::hex;

use crate::error::{ApiError, ApiResult, Code};
use crate::headers::checksum_algorithm_of;
use crate::headers::only_header;

/// How a body is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Payload {
    /// By nothing.
    Unsigned,
    /// By its SHA-256.
    Hash([u8; 32]),
    /// In aws-chunked framing.
    Chunked {
        /// Whether each chunk (and the trailer) carries a signature.
        signed: bool,
        /// What follows the last chunk.
        trailer: Trailer,
    },
}

/// What follows the last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trailer {
    /// Nothing.
    None,
    /// A checksum that `x-amz-trailer` has announced.
    Checksum(ChecksumAlgorithm),
    /// Perhaps a CRC-32 that no header has announced.
    Unannounced,
}

/// Length of a framed body without its framing.
const DECODED_LENGTH: &str = "x-amz-decoded-content-length";

/// A body in aws-chunked framing that no rule of S3 lets us take apart. Stored as it is, the object would hold the framing.
pub(crate) fn framed_otherwise() -> ApiError {
    ApiError::argument(
        "Content-Encoding",
        "aws-chunked",
        "A body in aws-chunked needs x-amz-decoded-content-length, and x-amz-content-sha256 must be UNSIGNED-PAYLOAD or \
         begin with STREAMING-.",
    )
}

impl Payload {
    /// Reads the declaration. `headers` includes those that a presigned URL carries. An anonymous request has no `means`.
    pub(super) fn read(
        parts: &Parts,
        headers: &HeaderMap,
        means: Option<Means>,
    ) -> ApiResult<Self> {
        let trailer = read_trailer(headers)?;
        let declared = only_header(headers, "x-amz-content-sha256")?;
        let payload = match (declared, means) {
            (None, Some(Means::Header)) => {
                return Err(ApiError::with(
                    Code::InvalidRequest,
                    "Missing required header for this request: x-amz-content-sha256",
                ));
            }
            (None, _) => Self::Unsigned,
            (Some(text), means) => Self::parse(text, means, trailer)?,
        };
        let payload = payload.or_framed(parts, headers, trailer)?;
        let takes_trailer = matches!(payload, Self::Chunked { trailer: Trailer::Checksum(_), .. });
        if trailer != Trailer::None && !takes_trailer {
            return Err(ApiError::with(
                Code::InvalidRequest,
                "x-amz-trailer needs a value of x-amz-content-sha256 that ends in -TRAILER",
            ));
        }
        Ok(payload)
    }

    /// Corrects the declaration of a body that is in aws-chunked framing although it is not declared as such: some
    /// frameworks exchange the signer of AWS's SDK for Java, and send `UNSIGNED-PAYLOAD` with a framed body. Framing
    /// always makes a body longer, so the two lengths differ.
    fn or_framed(self, parts: &Parts, headers: &HeaderMap, trailer: Trailer) -> ApiResult<Self> {
        let length = only_header(headers, header::CONTENT_LENGTH.as_str())?;
        let decoded = only_header(headers, DECODED_LENGTH)?;
        // In HTTP/2 no header has to announce a body.
        let may_be_unannounced =
            parts.version >= Version::HTTP_2 && [Method::PUT, Method::POST].contains(&parts.method);
        let has_body = length.is_some()
            || headers.contains_key(header::TRANSFER_ENCODING)
            || may_be_unannounced;
        if matches!(self, Self::Chunked { .. })
            || !has_body
            || decoded.is_none_or(|decoded| Some(decoded) == length)
        {
            return Ok(self);
        }
        match (self, trailer) {
            (Self::Unsigned, Trailer::None) => {
                Ok(Self::Chunked { signed: false, trailer: Trailer::Unannounced })
            }
            (Self::Unsigned, trailer) => Ok(Self::Chunked { signed: false, trailer }),
            _ => Err(framed_otherwise()),
        }
    }

    fn parse(text: &str, means: Option<Means>, trailer: Trailer) -> ApiResult<Self> {
        let payload = match text {
            "UNSIGNED-PAYLOAD" => Self::Unsigned,
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => {
                Self::Chunked { signed: true, trailer: Trailer::None }
            }
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => Self::Chunked { signed: true, trailer },
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => Self::Chunked { signed: false, trailer },
            "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD"
            | "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER" => {
                return Err(ApiError::unbuilt(text));
            }
            _ => Self::Hash(parse_hash(text).ok_or_else(|| {
                ApiError::argument(
                    "x-amz-content-sha256",
                    crate::address::clip(text),
                    "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, \
                     STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER or a \
                     valid sha256 value.",
                )
            })?),
        };
        match payload {
            Self::Chunked { .. }
                if matches!(means, Some(Means::Query | Means::QueryOfVersion2)) =>
            {
                Err(ApiError::unbuilt("a streaming payload of a presigned URL"))
            }
            Self::Chunked { trailer: Trailer::None, .. } if text.ends_with("-TRAILER") => {
                Err(ApiError::with(
                    Code::InvalidRequest,
                    "Missing required header for this request: x-amz-trailer",
                ))
            }
            payload => Ok(payload),
        }
    }

    /// Length of the body without framing.
    pub(super) fn body_len(self, headers: &HeaderMap) -> ApiResult<Option<u64>> {
        let name = match self {
            Self::Chunked { .. } => DECODED_LENGTH,
            Self::Unsigned | Self::Hash(_) => header::CONTENT_LENGTH.as_str(),
        };
        let Some(text) = only_header(headers, name)? else {
            return match self {
                Self::Chunked { .. } => Err(Code::MissingContentLength.into()),
                Self::Unsigned | Self::Hash(_) => Ok(None),
            };
        };
        let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        match text.parse::<u64>() {
            Ok(len) if digits => Ok(Some(len)),
            _ => {
                Err(ApiError::with(Code::InvalidArgument, "The length of the body is not a number")
                    .detail("ArgumentName", name))
            }
        }
    }
}

fn read_trailer(headers: &HeaderMap) -> ApiResult<Trailer> {
    let Some(text) = only_header(headers, "x-amz-trailer")? else { return Ok(Trailer::None) };
    let algorithm = checksum_algorithm_of(&text.to_ascii_lowercase());
    algorithm.map(Trailer::Checksum).ok_or_else(|| {
        ApiError::with(
            Code::InvalidRequest,
            "The value specified in the x-amz-trailer header is not supported",
        )
        .detail("Header", "x-amz-trailer")
    })
}

fn parse_hash(text: &str) -> Option<[u8; 32]> {
    hex::decode_array(text).filter(|_| !text.bytes().any(|byte| byte.is_ascii_uppercase()))
}
