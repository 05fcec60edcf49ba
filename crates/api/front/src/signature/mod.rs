//! Verifies who signed a request, for every face: Signature Version 4 in the `Authorization` header, in the query and in chunks, and
//! Version 2 in the header and in the query.
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>
//!
//! A [`Claim`] is what a request says about its signature. The [`Verifier`] looks up the claim's access key, builds the canonical request
//! by the rules of the [`Service`], compares signatures in constant time and returns the `Principal`. A [`ChunkSigner`] continues a verified
//! signature through a streamed body. Each face maps [`SignatureError`] to its own wire form.
//!
//! Not here: which regions a face accepts, the framing of chunks, Version 4A.

mod bearer;
mod canonical;
mod chunks;
mod claim;
mod client;
mod error;
mod form;
mod hex;
mod query;
mod signing_keys;
mod timestamp;
mod vendor_headers;
mod verifier;
pub mod version_2;

pub use bearer::{bearer_token, verify_token};
pub use chunks::ChunkSigner;
pub use claim::{Claim, Means, SKEW_MAX_SECONDS};
pub use client::{Scope, presign, sign_payload, sign_request};
pub use error::{Malformed, SignatureError, SignatureErrorClass};
pub use form::{FormCredential, SignedForm};
pub use query::{InvalidQuery, Query};
pub use vendor_headers::VendorHeader;
pub use verifier::{Verified, Verifier, expected_s3_request, paced};

use crate::signing_name::{ALGORITHM, TERMINATOR};

/// The service that a request is signed for. S3 has its own rules for paths and whitespace; all other services share theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service(&'static str);

impl Service {
    /// Objects.
    pub const S3: Self = Self("s3");
    /// Tables, their streams, and documents.
    pub const DYNAMODB: Self = Self("dynamodb");
    /// Users, groups, roles and policies.
    pub const IAM: Self = Self("iam");
    /// Temporary keys.
    pub const STS: Self = Self("sts");
    /// Usage and costs, under the name of Cost Explorer.
    pub const CE: Self = Self("ce");
    /// Queues of bucket events.
    pub const SQS: Self = Self("sqs");
    /// Webhooks for bucket events.
    pub const SNS: Self = Self("sns");

    /// Whether the `Authorization` header has a signature of Version 4 for this service. Verifies nothing.
    pub fn is_named_by(self, headers: &http::HeaderMap) -> bool {
        // The only slashes of the header are those of `KEY/DATE/REGION/SERVICE/aws4_request`.
        headers.get(http::header::AUTHORIZATION).is_some_and(|value| {
            let mut parts = value.as_bytes().split(|byte| *byte == b'/');
            value.as_bytes().starts_with(b"AWS4-") && parts.nth(3) == Some(self.0.as_bytes())
        })
    }

    /// Whether the request is a presigned URL for this service, and [`Verifier::authenticate`] takes such URLs. Verifies
    /// nothing.
    pub fn is_presigned_by(self, head: &http::request::Parts) -> bool {
        matches!(self, Self::SQS | Self::SNS)
            && !head.headers.contains_key(http::header::AUTHORIZATION)
            && crate::signing_name(head) == Some(self.0)
    }

    /// Whether a signature must cover the header of this lower-case name, if a request has it.
    pub fn requires_signed(self, name: &str) -> bool {
        name.starts_with("x-amz-") || (self == Self::S3 && VendorHeader::find(name).is_some())
    }

    /// The name in a credential scope.
    pub const fn name(self) -> &'static str {
        self.0
    }
}

#[cfg(test)]
mod tests;
