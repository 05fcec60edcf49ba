//! The address of the service to measure, and how to open a connection to it.

use std::str::FromStr;
use std::sync::Arc;
use std::{fmt, io};

use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use outbound::TrustedRoots;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde::{Serialize, Serializer};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::discard::{DiscardSwitch, DiscardingStream};
use crate::payload::Payload;

/// rustls asks for 4 KiB at a time; this buffer saves the system calls.
const TLS_READ_BUFFER_BYTES: usize = 64 * 1024;

/// An `http://host[:port]` or `https://host[:port]` address. Buckets are addressed by path.
#[derive(Clone, Debug)]
pub struct Endpoint {
    host: String,
    port: u16,
    is_https: bool,
    tls: Option<Arc<ClientConfig>>,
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
        self.is_https
    }

    /// Verifies the server against the certificates in `pem`.
    ///
    /// # Errors
    /// [`InvalidEndpoint::NoRoots`].
    pub fn trusting(self, pem: &[u8]) -> Result<Self, InvalidEndpoint> {
        let mut roots = TrustedRoots::empty();
        let config = roots.add_pem(pem).and_then(|()| roots.into_config());
        let config = config.map_err(|_| InvalidEndpoint::NoRoots)?;
        Ok(Self { tls: Some(Arc::new(config)), ..self })
    }

    /// The host to connect to: a name, an IPv4 address or an IPv6 address without brackets.
    pub fn host(&self) -> &str {
        self.host.trim_start_matches('[').trim_end_matches(']')
    }

    /// The TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The value of the `Host` header: without the port when that is the scheme's default.
    pub fn authority(&self) -> String {
        match self.port == default_port(self.is_https) {
            true => self.host.clone(),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    /// Opens an HTTP/1.1 connection. `switch` has no effect under TLS, which must read every byte.
    pub(crate) async fn connect(&self, switch: DiscardSwitch) -> io::Result<SendRequest<Payload>> {
        let stream = TcpStream::connect((self.host(), self.port)).await?;
        stream.set_nodelay(true)?;
        if !self.is_https {
            return speak_http(DiscardingStream::new(stream, switch)).await;
        }
        let config = self.tls.clone().ok_or_else(|| io::Error::other(InvalidEndpoint::NoRoots))?;
        let name = ServerName::try_from(self.host().to_owned()).map_err(io::Error::other)?;
        let stream = BufReader::with_capacity(TLS_READ_BUFFER_BYTES, stream);
        // Boxed, so that the future of each request does not carry the size of a handshake.
        Box::pin(async {
            speak_http(TlsConnector::from(config).connect(name, stream).await?).await
        })
        .await
    }
}

async fn speak_http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> io::Result<SendRequest<Payload>> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The task ends with the connection; its errors show in the requests.
    tokio::spawn(connection);
    Ok(sender)
}

fn default_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let uri: http::Uri = text.parse().map_err(|_| InvalidEndpoint::Malformed)?;
        let is_https = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(InvalidEndpoint::Malformed),
        };
        let authority = uri.authority().ok_or(InvalidEndpoint::Malformed)?;
        let plain = uri.path() == "/" && uri.query().is_none() && !authority.as_str().contains('@');
        if !plain || authority.host().is_empty() {
            return Err(InvalidEndpoint::Malformed);
        }
        let port = match authority.port_u16() {
            Some(port) => port,
            None if authority.as_str() == authority.host() => default_port(is_https),
            None => return Err(InvalidEndpoint::Malformed),
        };
        Ok(Self { host: authority.host().to_owned(), port, is_https, tls: None })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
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
            assert_eq!(endpoint.trusting(b"no PEM").err(), Some(InvalidEndpoint::NoRoots));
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
