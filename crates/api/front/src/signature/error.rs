//! Why a signature is refused. `Display` gives the words of AWS's JSON services; S3 has other words, which its face adds.

use super::Service;

/// Why the server does not know who signed a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The request is not signed.
    #[error("Request is missing Authentication Token")]
    Missing,
    /// The request carries more than one signature.
    #[error("Only one authentication mechanism is allowed.")]
    Ambiguous,
    /// The scheme of the `Authorization` header is not `AWS4-HMAC-SHA256`.
    #[error("Unsupported AWS 'algorithm': '{0}'")]
    UnsupportedScheme(String),
    /// A header that must be unique is repeated or unreadable.
    #[error("The header '{0}' is repeated or is not valid UTF-8.")]
    InvalidHeader(&'static str),
    /// The claim cannot be parsed, or it is for another service.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// This cluster did not issue the session token for this access key.
    #[error("The security token included in the request is invalid.")]
    SessionToken,
    /// The session has ended.
    #[error("The security token included in the request is expired")]
    ExpiredToken,
    /// Too many attempts from the client's address have failed, so this one gets no verdict.
    #[error("Too many requests from your address failed to authenticate. Check the key, and wait.")]
    Throttled,
    /// The signature omits these headers: `x-amz-*` in alphabetical order, then `host`. Never empty.
    #[error("'{}' must be a 'SignedHeader' in the AWS Authorization.", .0.first().map_or("", String::as_str))]
    UnsignedHeaders(Vec<String>),
    /// The request was signed more than 15 minutes ago. Holds its timestamp.
    #[error("Signature expired: {0} is not within 15 minutes of the server's time")]
    Stale(String),
    /// The timestamp lies more than 15 minutes ahead. Holds the timestamp.
    #[error("Signature not yet current: {0} is not within 15 minutes of the server's time")]
    Premature(String),
    /// A presigned URL has expired.
    #[error("Request has expired")]
    Expired {
        /// The URL's last second, since 1970.
        end_seconds: u64,
        /// `X-Amz-Expires`; Version 2 has none.
        lifetime_seconds: Option<u64>,
    },
    /// No account has the access key.
    #[error("The security token included in the request is invalid.")]
    UnknownKey,
    /// The key may be valid, but this process cannot open its secret.
    #[error("The server lacks its keyring, so it cannot verify this key. Try again later.")]
    NoKeyring,
    /// Another secret signed the request, or the request has changed since.
    #[error(
        "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access Key and signing method. Consult the service documentation for details."
    )]
    Mismatch,
    /// The signature covers this header, which the request lacks.
    #[error(
        "The request signature we calculated does not match the signature you provided. The signed header '{0}' did not arrive; a proxy may have removed it."
    )]
    AbsentHeader(String),
}

/// The errors of authentication that AWS's JSON and query protocols tell apart. S3 has finer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureErrorClass {
    /// The request is not signed.
    Missing,
    /// The access key or the session token is unknown.
    UnknownClient,
    /// The session has ended.
    ExpiredToken,
    /// The client's address has failed too often.
    Throttled,
    /// The server cannot verify the key now.
    Unavailable,
    /// The signature is complete, but wrong or out of date.
    Invalid,
    /// The signature lacks a part or cannot be parsed.
    Incomplete,
}

impl SignatureError {
    /// The class under which DynamoDB, IAM and STS report it.
    pub fn class(&self) -> SignatureErrorClass {
        match self {
            Self::Missing => SignatureErrorClass::Missing,
            Self::SessionToken | Self::UnknownKey => SignatureErrorClass::UnknownClient,
            Self::ExpiredToken => SignatureErrorClass::ExpiredToken,
            Self::NoKeyring => SignatureErrorClass::Unavailable,
            Self::Throttled => SignatureErrorClass::Throttled,
            Self::Malformed(
                Malformed::Service(_) | Malformed::Terminator | Malformed::ScopeDate,
            )
            | Self::Stale(_)
            | Self::Premature(_)
            | Self::Expired { .. }
            | Self::AbsentHeader(_)
            | Self::Mismatch => SignatureErrorClass::Invalid,
            Self::Ambiguous
            | Self::UnsupportedScheme(_)
            | Self::InvalidHeader(_)
            | Self::Malformed(_)
            | Self::UnsignedHeaders(_) => SignatureErrorClass::Incomplete,
        }
    }
}

/// What is wrong with the text of a claim.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// A field of the `Authorization` header has no `=`.
    #[error("Authorization header has a field without a value.")]
    FieldWithoutValue,
    /// The `Authorization` header has an unknown field.
    #[error("Authorization header has an unknown field.")]
    UnknownField,
    /// The `Authorization` header repeats this field.
    #[error("Authorization header requires '{0}' parameter, once.")]
    RepeatedField(&'static str),
    /// The `Authorization` header lacks this field.
    #[error("Authorization header requires '{0}' parameter, once.")]
    MissingField(&'static str),
    /// A presigned URL lacks or repeats this parameter.
    #[error("The query requires the '{0}' parameter, once.")]
    Parameter(&'static str),
    /// `X-Amz-Algorithm` names another algorithm.
    #[error("X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\"")]
    Algorithm,
    /// `X-Amz-Expires` is not a number.
    #[error("X-Amz-Expires should be a number")]
    LifetimeNotNumber,
    /// `X-Amz-Expires` is negative.
    #[error("X-Amz-Expires must be non-negative")]
    LifetimeTooShort,
    /// `X-Amz-Expires` exceeds a week.
    #[error(
        "X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than 604800 seconds"
    )]
    LifetimeTooLong,
    /// The credential does not have five elements.
    #[error(
        "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term"
    )]
    Credential,
    /// The credential names another service than this one.
    #[error("Credential should be scoped to correct service: '{}'.", .0.name())]
    Service(Service),
    /// The credential does not end in `aws4_request`.
    #[error("Credential should be scoped with a valid terminator: 'aws4_request'.")]
    Terminator,
    /// The request has no `x-amz-date` header.
    #[error("Authorization header requires existence of a 'X-Amz-Date' header.")]
    MissingDate,
    /// The timestamp, or `Expires` of Version 2, cannot be parsed. Holds its text.
    #[error("Date must be in ISO-8601 'basic format'. Got '{0}'.")]
    Date(String),
    /// The credential names another day than the timestamp.
    #[error("Date in Credential scope does not match the date of the request.")]
    ScopeDate,
    /// The list of signed headers is not canonical.
    #[error("'SignedHeaders' must be in small letters and in their order, each once.")]
    SignedHeaders,
}
