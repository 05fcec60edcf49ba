//! A client of any S3 server, in path style, over the guarded [`outbound::OutboundClient`].
//!
//! Not here: retries, and the order of calls. The callers know which requests may be repeated.

pub mod pace;
mod request;
pub mod sign;
mod versions;

use std::sync::Arc;

use http::{Method, StatusCode};
use outbound::{Endpoint, OutboundClient, OutboundError};
use parking_lot::Mutex;
use runtime::Clock;

pub use request::{S3Request, parse_xml};
pub use sign::Credentials;
pub use versions::{RemotePage, RemoteVersion, VersionQuery};

/// One bucket on one server.
#[derive(Clone)]
pub struct BucketClient(Arc<ClientState>);

struct ClientState {
    outbound: OutboundClient,
    clock: Arc<dyn Clock>,
    endpoint: Endpoint,
    bucket: String,
    signer: Mutex<sign::Signer>,
}

/// A request has failed.
#[derive(Debug, thiserror::Error)]
pub enum S3Error {
    /// No answer has arrived.
    #[error(transparent)]
    Transport(#[from] OutboundError),
    /// The server has answered with an error.
    #[error("the target answered {} {code}: {message}", status.as_u16())]
    Refused {
        /// The reply's status.
        status: StatusCode,
        /// S3's code; empty for HEAD.
        code: String,
        /// The server's text, cut and without control characters.
        message: String,
        /// The region to sign for, if the server names one.
        region: Option<String>,
    },
    /// A key or a header has no form in HTTP.
    #[error("a header cannot be sent")]
    Unsendable,
    /// The reply is not that of S3.
    #[error("the target's answer is not that of an S3 server")]
    Malformed,
}

/// Whether MinIO takes this header of user metadata as an order to unpack the body. A copy must leave it out, or the
/// writer of one object could write any key of the target with the copier's rights.
pub fn is_unpack_order(name: &str, value: &[u8]) -> bool {
    name.eq_ignore_ascii_case("x-amz-meta-snowball-auto-extract")
        && !value.is_empty()
        && !value.eq_ignore_ascii_case(b"false")
}

impl S3Error {
    /// The status of a refusal.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. } => Some(status.as_u16()),
            _ => None,
        }
    }

    /// The code of a refusal, or else nothing.
    pub fn code(&self) -> &str {
        match self {
            Self::Refused { code, .. } => code,
            _ => "",
        }
    }
}

impl BucketClient {
    /// Contacts no server.
    pub fn new(
        outbound: OutboundClient,
        clock: Arc<dyn Clock>,
        (endpoint, bucket): (Endpoint, &str),
        credentials: Credentials,
        region: &str,
    ) -> Self {
        let signer = Mutex::new(sign::Signer::new(credentials, region.to_owned(), "s3"));
        Self(Arc::new(ClientState { outbound, clock, endpoint, bucket: bucket.to_owned(), signer }))
    }

    /// The same server and key for another bucket, and perhaps another region.
    #[must_use]
    pub fn sibling(&self, bucket: &str, region: Option<&str>) -> Self {
        let (state, signer) = (&self.0, self.0.signer.lock());
        let place = (state.endpoint.clone(), bucket);
        Self::new(
            state.outbound.clone(),
            state.clock.clone(),
            place,
            signer.credentials().clone(),
            region.unwrap_or(signer.region()),
        )
    }

    /// A request to an encoded path of the server, such as `/`.
    pub fn server(&self, method: Method, path: &str) -> S3Request {
        S3Request::new(self.clone(), method, path.to_owned())
    }

    /// A request to the bucket.
    pub fn bucket(&self, method: Method) -> S3Request {
        S3Request::new(self.clone(), method, format!("/{}", sign::encode(&self.0.bucket, false)))
    }

    /// A request to an object.
    pub fn object(&self, method: Method, key: &str) -> S3Request {
        S3Request::new(self.clone(), method, self.path_of(key))
    }

    /// The encoded path of an object, as `x-amz-copy-source` takes it.
    pub fn path_of(&self, key: &str) -> String {
        format!("/{}/{}", sign::encode(&self.0.bucket, false), sign::encode(key, true))
    }
}
