//! Asks a server on this machine whether it is healthy, by HTTP or HTTPS.
//!
//! The probe accepts any certificate: it sends no secret, and certificates name the public host rather than loopback.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned};

/// The limit for connecting, and for each read and write. A server takes up to 5 s to judge its health.
const TIMEOUT: Duration = Duration::from_secs(10);
const REPLY_MAX_BYTES: u64 = 2048;

/// One `GET` of a health endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthProbe {
    /// The listener's address. "All interfaces" stands for loopback.
    pub address: SocketAddr,
    /// Whether the listener speaks TLS.
    pub is_tls: bool,
    /// The endpoint.
    pub path: &'static str,
}

/// The server is not healthy, or did not say so.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// The connection failed.
    #[error("no server listens on {0}: {1}")]
    Connect(SocketAddr, io::Error),
    /// The reply did not come in time.
    #[error("the server on {0} did not answer within {seconds} s", seconds = TIMEOUT.as_secs())]
    Timeout(SocketAddr),
    /// The listener speaks another protocol, such as TLS for HTTP.
    #[error("the server on {0} does not speak {1}")]
    Protocol(SocketAddr, &'static str),
    /// The status is not 200.
    #[error("the server on {0} is not ready: {1}")]
    NotReady(SocketAddr, String),
}

impl HealthProbe {
    /// Succeeds if the server answers 200.
    ///
    /// # Errors
    /// [`ProbeError`].
    pub fn run(self) -> Result<(), ProbeError> {
        let address = match self.address {
            SocketAddr::V4(all) if all.ip().is_unspecified() => {
                (Ipv4Addr::LOCALHOST, all.port()).into()
            }
            SocketAddr::V6(all) if all.ip().is_unspecified() => {
                (Ipv6Addr::LOCALHOST, all.port()).into()
            }
            address => address,
        };
        let stream = connect(address).map_err(|error| ProbeError::Connect(address, error))?;
        let request =
            format!("GET {} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n", self.path);
        let mut reply = Vec::new();
        let ended = match self.is_tls {
            true => with_tls(stream, address).and_then(|tls| exchange(tls, &request, &mut reply)),
            false => exchange(stream, &request, &mut reply),
        };
        let reply = String::from_utf8_lossy(&reply);
        match reply.lines().next().and_then(|line| line.strip_prefix("HTTP/1.1 ")) {
            Some(status) if status.starts_with("200") => Ok(()),
            // A TLS listener answers plain HTTP with this status.
            Some(status) if status.starts_with("400") && !self.is_tls => {
                Err(ProbeError::Protocol(address, "plain HTTP"))
            }
            Some(status) => {
                let body = reply.split_once("\r\n\r\n").map_or("", |(_, body)| body);
                let words = status.split(' ').chain(body.split_whitespace());
                let text = words.collect::<Vec<_>>().join(" ").replace(char::is_control, "");
                Err(ProbeError::NotReady(address, text))
            }
            None if ended.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) => {
                Err(ProbeError::Timeout(address))
            }
            None => {
                Err(ProbeError::Protocol(address, if self.is_tls { "HTTPS" } else { "plain HTTP" }))
            }
        }
    }

    /// As [`Self::run`], but tries the other protocol if the listener does not speak the expected one.
    ///
    /// # Errors
    /// [`ProbeError`].
    pub fn run_with_either_protocol(self) -> Result<(), ProbeError> {
        match self.run() {
            Err(ProbeError::Protocol(..)) => Self { is_tls: !self.is_tls, ..self }.run(),
            result => result,
        }
    }
}

fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn exchange(mut stream: impl Read + Write, request: &str, reply: &mut Vec<u8>) -> io::Result<()> {
    stream.write_all(request.as_bytes())?;
    stream.take(REPLY_MAX_BYTES).read_to_end(reply).map(drop)
}

fn with_tls(stream: TcpStream, address: SocketAddr) -> io::Result<impl Read + Write> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous();
    let config = builder.with_custom_certificate_verifier(verifier).with_no_client_auth();
    let connection = ClientConnection::new(Arc::new(config), address.ip().into());
    Ok(StreamOwned::new(connection.map_err(io::Error::other)?, stream))
}

#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_refusal_gives_its_reason() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let probe = HealthProbe {
            address: listener.local_addr().expect("bound"),
            is_tls: false,
            path: "/readyz",
        };
        let error = std::thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().expect("a client");
                assert!(stream.read(&mut [0; 512]).expect("a request") > 0);
                stream.write_all(b"HTTP/1.1 503 Busy\r\n\r\nstarting\n").expect("sent");
            });
            probe.run().expect_err("not ready").to_string()
        });
        assert!(error.ends_with("is not ready: 503 Busy starting"), "{error}");
    }
}
