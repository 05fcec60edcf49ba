//! A client of any S3 server, over the guarded [`outbound::OutboundClient`].
//!
//! Servers differ, so a client learns from refusals: its bucket's region, the need for a virtual-hosted address, the
//! form of signatures, and the features that the [`Uploader`] must drop. It validates the root of each document, so that
//! a wrong reply never reads as an empty one.
//!
//! Not here: retries after an outage. The callers know which requests may be repeated.

mod buckets;
mod error;
mod folding;
mod listing;
mod metadata;
mod observed;
pub mod pace;
mod reply;
mod request;
mod route;
pub mod sign;
#[cfg(test)]
mod tests;
mod upload;
mod versions;

use std::sync::Arc;

use aws_smithy_runtime_api::client::identity::Identity;
use http::Method;
use outbound::{Endpoint, OutboundClient};
use parking_lot::Mutex;
use runtime::Clock;

use crate::route::{BucketRoute, RequestPath};
use crate::sign::SpaceFolding;
use crate::upload::ConcessionMemory;

pub use buckets::DEFAULT_REGION;
pub use error::S3Error;
pub use folding::{folds_keys, is_foldable};
pub use listing::{KeyListing, RemoteKey, RepeatedPage};
pub use metadata::metadata_text;
pub use observed::Observed;
pub use reply::{EtagDigest, etag_is_digest, parse_document, parse_etag, parse_xml, root_element};
pub use request::S3Request;
pub use sign::{ClientKey, Credentials, KeyRenewal};
pub use upload::{
    BUFFERED_MAX_BYTES, SourceBytes, UploadChecksum, UploadDescription, UploadError, UploadFeature,
    UploadLayout, UploadPart, UploadReceipt, UploadSource, UploadStep, Uploader, even_parts,
};
pub use versions::{RemotePage, RemoteVersion, VersionQuery};

/// One bucket on one server. Clones share what it has learned.
#[derive(Clone)]
pub struct BucketClient(Arc<ClientState>);

struct ClientState {
    outbound: OutboundClient,
    clock: Arc<dyn Clock>,
    bucket: String,
    identity: Option<Identity>,
    renewal: Option<Arc<dyn KeyRenewal>>,
    route: Mutex<Arc<BucketRoute>>,
    concessions: ConcessionMemory,
}

/// Whether MinIO takes this header of user metadata as an order to unpack the body. A copy must leave it out, or the
/// writer of one object could write any key of the target with the copier's rights.
pub fn is_unpack_order(name: &str, value: &[u8]) -> bool {
    name.eq_ignore_ascii_case("x-amz-meta-snowball-auto-extract")
        && !value.is_empty()
        && !value.eq_ignore_ascii_case(b"false")
}

impl BucketClient {
    /// Contacts no server. `region` is a first guess.
    pub fn new(
        outbound: OutboundClient,
        clock: Arc<dyn Clock>,
        (endpoint, bucket): (Endpoint, &str),
        key: impl Into<ClientKey>,
        region: &str,
    ) -> Self {
        let ClientKey { credentials, renewal } = key.into();
        let route = BucketRoute {
            endpoint,
            region: region.to_owned(),
            folding: SpaceFolding::Unicode,
            is_virtual_hosted: false,
        };
        Self(Arc::new(ClientState {
            outbound,
            clock,
            bucket: bucket.to_owned(),
            identity: credentials.into_identity(),
            renewal,
            route: Mutex::new(Arc::new(route)),
            concessions: ConcessionMemory::default(),
        }))
    }

    /// The same server and key for another bucket, and perhaps another region.
    #[must_use]
    pub fn sibling(&self, bucket: &str, region: Option<&str>) -> Self {
        let mut route = self.route();
        if let Some(region) = region {
            Arc::make_mut(&mut route).move_to(region);
        }
        Self(Arc::new(ClientState {
            outbound: self.0.outbound.clone(),
            clock: self.0.clock.clone(),
            bucket: bucket.to_owned(),
            identity: self.0.identity.clone(),
            renewal: self.0.renewal.clone(),
            route: Mutex::new(route),
            concessions: ConcessionMemory::default(),
        }))
    }

    /// The region for which it signs now.
    pub fn region(&self) -> String {
        self.route().region.clone()
    }

    fn route(&self) -> Arc<BucketRoute> {
        self.0.route.lock().clone()
    }

    /// A request to an encoded path of the server, such as `/`.
    pub fn server(&self, method: Method, path: &str) -> S3Request {
        S3Request::new(self.clone(), method, RequestPath::OfServer(path.to_owned()))
    }

    /// A request to the bucket.
    pub fn bucket(&self, method: Method) -> S3Request {
        S3Request::new(self.clone(), method, RequestPath::InBucket(String::new()))
    }

    /// A request to an object.
    pub fn object(&self, method: Method, key: &str) -> S3Request {
        let path = format!("/{}", sign::encode(key, true));
        S3Request::new(self.clone(), method, RequestPath::InBucket(path))
    }

    /// The encoded path of an object, as `x-amz-copy-source` takes it.
    pub fn path_of(&self, key: &str) -> String {
        format!("/{}/{}", sign::encode(&self.0.bucket, false), sign::encode(key, true))
    }
}
