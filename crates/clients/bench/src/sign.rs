//! Signs the few forms of request that a benchmark sends.
//!
//! The request signer of `aws-sigv4` derives its key for each call, and parses and sorts the request again. A load
//! generator would measure that work. Our requests are already canonical, so this uses the library's lower layer.

use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::digest::{SHA256, digest};
use aws_sigv4::sign::v4::{calculate_signature, generate_signing_key};
use s3_client::Credentials;
use s3_client::sign::hex;
use types::UnixMillis;

use crate::connection::Call;

pub(crate) const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";
pub(crate) const EMPTY_SHA256: &str =
    "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The parts of a signature that stay the same for a second.
#[derive(Default)]
pub(crate) struct SigningKey {
    pub(crate) second: Option<u64>,
    /// The value of `x-amz-date`.
    pub(crate) stamp: String,
    id: String,
    scope: String,
    key: Vec<u8>,
}

impl SigningKey {
    pub(crate) fn new(
        credentials: &Credentials,
        region: &str,
        service: &str,
        now: UnixMillis,
    ) -> Self {
        let stamp = now.to_iso8601_basic().unwrap_or_default();
        let time = UNIX_EPOCH + Duration::from_millis(now.0);
        let key = generate_signing_key(&credentials.secret_access_key, time, region, service);
        Self {
            second: Some(now.seconds()),
            id: credentials.access_key_id.clone(),
            scope: format!("{stamp:.8}/{region}/{service}/aws4_request"),
            key: key.as_ref().to_vec(),
            stamp,
        }
    }

    /// The value of `Authorization`. The headers are sorted, and their names are in lower case.
    pub(crate) fn authorization(
        &self,
        call: &Call,
        headers: &[(&str, &str)],
        hash: &str,
    ) -> String {
        let Self { stamp, id, scope, key, .. } = self;
        let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
        let mut request = format!("{}\n{}\n{}\n", call.method, call.path, call.query);
        request.extend(headers.iter().flat_map(|(name, value)| [*name, ":", *value, "\n"]));
        request.extend(["\n", names.as_str(), "\n", hash]);
        let request = hex(digest(&SHA256, request.as_bytes()));
        let text = format!("AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{request}");
        let signature = calculate_signature(key, text.as_bytes());
        format!(
            "AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}"
        )
    }
}
