//! Tells virtual-host style from path style, for the faces that share the S3 listener.

use http::header;
use http::request::Parts;

/// Whether the host of a request names a bucket below one of `domains`.
pub fn is_bucket_host(head: &Parts, domains: &[String]) -> bool {
    let named = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = head.uri.host().or(named).unwrap_or_default();
    let host =
        host.split(':').next().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
    let domains = || domains.iter().map(|domain| domain.trim_matches('.').to_ascii_lowercase());
    !domains().any(|domain| host == domain)
        && domains().any(|domain| host.ends_with(&format!(".{domain}")))
}
