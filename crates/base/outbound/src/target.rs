//! The names of targets: an endpoint, and a URL of HTTP.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use http::uri::Authority;
use http::{Method, Request, Uri};

/// The text is no target. The message quotes nothing, because a URL may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {0}")]
pub struct MalformedTarget(pub(crate) &'static str);

const EXPECTED_HOST: MalformedTarget =
    MalformedTarget("HOST or HOST:PORT, with an IPv6 address in brackets");
const EXPECTED_URL: MalformedTarget =
    MalformedTarget("a URL such as https://host.example/path, without user and password");

/// A TCP port of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// A name in lower case, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether the connection uses TLS, from its start or after an upgrade.
    pub is_tls: bool,
}

impl Endpoint {
    /// From `HOST[:PORT]`.
    ///
    /// # Errors
    /// [`MalformedTarget`].
    pub fn parse(text: &str, default_port: u16, is_tls: bool) -> Result<Self, MalformedTarget> {
        let (host, port) = host_and_port(text)?;
        Ok(Self { host, port: port.unwrap_or(default_port), is_tls })
    }

    pub(crate) fn of_uri(uri: &Uri) -> Result<Self, MalformedTarget> {
        let (is_tls, default_port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err(EXPECTED_URL),
        };
        let authority = uri.authority().ok_or(EXPECTED_URL)?;
        Self::parse(authority.as_str(), default_port, is_tls).map_err(|_| EXPECTED_URL)
    }

    /// `https://HOST:PORT`, or `http://`.
    pub fn origin(&self) -> String {
        format!("{}://{self}", if self.is_tls { "https" } else { "http" })
    }

    /// The address, if the host needs no resolver.
    pub(crate) fn literal_address(&self) -> Option<IpAddr> {
        let name = self.host.trim_end_matches('.');
        let is_local = name.rsplit('.').next() == Some("localhost");
        if is_local { Some(IpAddr::from([127, 0, 0, 1])) } else { name.parse().ok() }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') {
            write!(out, "[{host}]:{port}")
        } else {
            write!(out, "{host}:{port}")
        }
    }
}

/// Splits `HOST[:PORT]`, and gives the host its canonical spelling.
pub(crate) fn host_and_port(text: &str) -> Result<(String, Option<u16>), MalformedTarget> {
    let authority: Authority = text.parse().map_err(|_| EXPECTED_HOST)?;
    // A user makes the prefix differ, and a malformed port the rest.
    let port = match text.strip_prefix(authority.host()).ok_or(EXPECTED_HOST)? {
        "" => None,
        rest => Some(rest.strip_prefix(':').and_then(|it| it.parse().ok()).ok_or(EXPECTED_HOST)?),
    };
    let host = authority.host().trim_start_matches('[').trim_end_matches(']');
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    match host.parse::<IpAddr>() {
        Ok(address) => Ok((address.to_string(), port)),
        Err(_) if (1..=253).contains(&host.len()) && host.bytes().all(is_in_name) => {
            Ok((host.to_ascii_lowercase(), port))
        }
        Err(_) => Err(EXPECTED_HOST),
    }
}

/// `https://HOST[:PORT][/PATH][?QUERY]`, or `http://`. Its `Debug` form leaves out path and query.
#[derive(Clone, PartialEq, Eq)]
pub struct TargetUrl {
    endpoint: Endpoint,
    uri: Uri,
    path: String,
}

impl TargetUrl {
    /// The server.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// A request to this URL, without headers.
    pub fn request<B>(&self, method: Method, body: B) -> Request<B> {
        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = self.uri.clone();
        request
    }

    /// The path with the query; at least `/`.
    pub fn path(&self) -> &str {
        &self.path
    }
}

impl FromStr for TargetUrl {
    type Err = MalformedTarget;

    fn from_str(text: &str) -> Result<Self, MalformedTarget> {
        let uri: Uri = text.parse().map_err(|_| EXPECTED_URL)?;
        let endpoint = Endpoint::of_uri(&uri)?;
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let path = format!("{}{query}", uri.path());
        // A query without a path would make a malformed request line.
        let uri = http::uri::Builder::from(uri)
            .path_and_query(&path)
            .build()
            .map_err(|_| EXPECTED_URL)?;
        Ok(Self { endpoint, uri, path })
    }
}

impl fmt::Debug for TargetUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("TargetUrl").field(&self.endpoint).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_and_hosts_are_canonical() {
        for (text, endpoint, path) in [
            ("https://IdP.example", "idp.example:443", "/"),
            ("https://idp.example?a=b", "idp.example:443", "/?a=b"),
            ("http://[0:0::1]:81/a/b?c", "[::1]:81", "/a/b?c"),
        ] {
            let url: TargetUrl = text.parse().expect(text);
            assert_eq!((url.endpoint().to_string().as_str(), url.path()), (endpoint, path));
        }
        for text in
            ["", "a:1", "ftp://a", "https://u@a", "https://a@a", "https://a:99999", "https://a;b"]
        {
            assert_eq!(text.parse::<TargetUrl>(), Err(EXPECTED_URL), "{text}");
        }
    }
}
