//! The address of the service to measure, and how to open a connection to it.
//!
//! Each worker owns one direct connection: a pool would vary their number, and a proxy would be measured too.

use std::str::FromStr;
use std::{fmt, io};

use hyper::client::conn::http1::SendRequest;
use outbound::TargetUrl;
use outbound::dial::connect_tcp;
use outbound::wire::{TlsClient, single_connection};
use runtime::Clock;
use serde::{Serialize, Serializer};
use tokio::io::BufReader;

use crate::discard::{DiscardSwitch, DiscardingStream};
use crate::payload::Payload;

/// rustls asks for 4 KiB at a time; this buffer saves the system calls.
const TLS_READ_BUFFER_BYTES: usize = 64 * 1024;

/// An `http://host[:port]` or `https://host[:port]` address. Buckets are addressed by path.
#[derive(Clone, Debug)]
pub struct Endpoint {
    server: outbound::Endpoint,
    tls: Option<TlsClient>,
}

/// Why an endpoint was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEndpoint {
    /// Not an address of a service.
    #[error("expected an endpoint such as http://127.0.0.1:9000, without path, query or user")]
    Malformed,
    /// An `https` endpoint has no root to verify it against.
    #[error("an https endpoint needs at least one PEM certificate to trust")]
    NoRoots,
}

impl Endpoint {
    /// Whether connections use TLS. Such an endpoint needs [`Self::trusting`].
    pub fn is_https(&self) -> bool {
        self.server.is_tls
    }

    /// Verifies the server with `tls`.
    pub fn trusting(self, tls: TlsClient) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// The host to connect to: a name, an IPv4 address or an IPv6 address without brackets.
    pub fn host(&self) -> &str {
        &self.server.host
    }

    /// The TCP port.
    pub fn port(&self) -> u16 {
        self.server.port
    }

    /// The value of the `Host` header: without the port when that is the scheme's default.
    pub fn authority(&self) -> String {
        let (whole, default) =
            (self.server.to_string(), if self.is_https() { ":443" } else { ":80" });
        whole.strip_suffix(default).unwrap_or(&whole).to_owned()
    }

    /// The address of connection `number`: this one and those of `more` take turns.
    pub(crate) fn in_turn<'a>(&'a self, more: &'a [Self], number: usize) -> &'a Self {
        (number % (more.len() + 1)).checked_sub(1).map_or(self, |index| &more[index])
    }

    /// Opens an HTTP/1.1 connection. `switch` has no effect under TLS, which must read every byte.
    pub(crate) async fn connect(
        &self,
        switch: DiscardSwitch,
        clock: &dyn Clock,
    ) -> io::Result<SendRequest<Payload>> {
        let stream = connect_tcp((self.host(), self.port()), clock).await?;
        if !self.is_https() {
            return single_connection(DiscardingStream::new(stream, switch)).await;
        }
        let tls = self.tls.as_ref().ok_or_else(|| io::Error::other(InvalidEndpoint::NoRoots))?;
        let stream = BufReader::with_capacity(TLS_READ_BUFFER_BYTES, stream);
        single_connection(tls.start(self.host(), stream).await?).await
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let url = text.parse::<TargetUrl>().ok().filter(|url| url.path() == "/");
        Ok(Self { server: url.ok_or(InvalidEndpoint::Malformed)?.endpoint().clone(), tls: None })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https() { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority())
    }
}

impl Serialize for Endpoint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints() {
        for (text, host, port, authority) in [
            ("http://127.0.0.1:9000", "127.0.0.1", 9000, "127.0.0.1:9000"),
            ("http://s3.example.org/", "s3.example.org", 80, "s3.example.org"),
            ("http://[::1]:9000", "::1", 9000, "[::1]:9000"),
            ("https://s3.example.org", "s3.example.org", 443, "s3.example.org"),
            ("https://s3.example.org:80", "s3.example.org", 80, "s3.example.org:80"),
        ] {
            let endpoint: Endpoint = text.parse().expect("an endpoint");
            assert_eq!((endpoint.host(), endpoint.port()), (host, port));
            assert_eq!(endpoint.authority(), authority);
            assert_eq!(endpoint.to_string(), text.trim_end_matches('/'));
        }
        for text in [
            "",
            "127.0.0.1:9000",
            "http://",
            "http://h/path",
            "http://h?q",
            "http://u:p@h:1",
            "http://h:99999",
            "ftp://h",
            "http://h:",
        ] {
            assert_eq!(text.parse::<Endpoint>().err(), Some(InvalidEndpoint::Malformed), "{text}");
        }
    }
}
