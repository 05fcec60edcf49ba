//! The defences against other sites.
//!
//! Cookies ignore ports, so a page that a tenant stores on the S3 port is "same-site" and its requests carry the login. Only the
//! origin tells them apart.

use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, header};

use crate::config::PublicUrl;
use crate::problem::Problem;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; media-src 'self'; connect-src 'self'; frame-src 'self'; form-action 'self'; \
    base-uri 'none'; frame-ancestors 'none'";

/// The host and port that the browser asked for.
pub(crate) fn host(head: &Parts) -> Option<&str> {
    let named = head.uri.authority().map(http::uri::Authority::as_str);
    named.or_else(|| head.headers.get(header::HOST)?.to_str().ok())
}

/// Refuses a request that can change something, unless the browser confirms that a page of the console sent it.
pub(crate) fn check_origin(head: &Parts, public_url: Option<&PublicUrl>) -> Result<(), Problem> {
    let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    // Browsers send `Sec-Fetch-Site` only over HTTPS and to loopback.
    let is_own = match (text("sec-fetch-site"), text("origin")) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => match public_url {
            Some(url) if url.origin() == origin => true,
            _ => origin.split_once("://").is_some_and(|(_, from)| Some(from) == host(head)),
        },
        (None, None) => false,
    };
    if is_own || [Method::GET, Method::HEAD].contains(&head.method) {
        return Ok(());
    }
    Err(Problem::denied(
        "This request did not come from a page of the console, so nothing was changed. \
         Behind a proxy, pass the Host header on, or set --console-url.",
    ))
}

/// Adds the headers that a handler has not set itself.
pub(crate) fn harden(request: &Parts, headers: &mut HeaderMap) {
    // A browser that sends no `Sec-Fetch-Site` would ignore this header, and log an error.
    if request.headers.contains_key("sec-fetch-site") {
        headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
    }
    for (name, value) in [
        ("content-security-policy", CONTENT_SECURITY_POLICY),
        ("cross-origin-resource-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_consoles_own_origin_may_post() {
        let url = "https://proxy.example/ui".parse().expect("valid");
        for (headers, is_allowed) in [
            (&[("sec-fetch-site", "same-origin")][..], true),
            (&[("origin", "http://store:9002")], true),
            (&[("origin", "https://proxy.example")], true),
            (&[("sec-fetch-site", "same-site"), ("origin", "http://store:9002")], false),
            (&[("origin", "http://store:9000")], false),
            (&[("origin", "null")], false),
            (&[], false),
        ] {
            let request = http::Request::post("/").header("host", "store:9002");
            let request = headers.iter().fold(request, |request, (k, v)| request.header(*k, *v));
            let (head, ()) = request.body(()).expect("valid").into_parts();
            assert_eq!(check_origin(&head, Some(&url)).is_ok(), is_allowed, "{headers:?}");
        }
    }
}
