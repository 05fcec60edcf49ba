//! Asks a server whether it is healthy, by HTTP or HTTPS.
//!
//! The probe accepts any certificate: it sends no secret, and certificates name the public host rather than loopback.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use outbound::{OutboundClient, OutboundError, ProxyRules, RequestBody};
use runtime::RealClock;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};

/// The limit for connecting, and for each read and write. A server takes up to 5 s to judge its health.
const TIMEOUT: Duration = Duration::from_secs(10);
const REPLY_MAX_BYTES: usize = 2048;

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
        let unable = |error| ProbeError::Connect(address, error);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map_err(unable)?.block_on(self.ask(&client().map_err(unable)?, address))
    }

    async fn ask(self, client: &OutboundClient, address: SocketAddr) -> Result<(), ProbeError> {
        let (scheme, protocol) =
            if self.is_tls { ("https", "HTTPS") } else { ("http", "plain HTTP") };
        let request = Request::get(format!("{scheme}://{address}{}", self.path))
            .body(RequestBody::Repeatable(Bytes::new()))
            .map_err(|error| ProbeError::Connect(address, io::Error::other(error)))?;
        let mut reply = client.send(request, TIMEOUT).await.map_err(|error| match error {
            OutboundError::Unreachable(_, error) => ProbeError::Connect(address, error),
            OutboundError::TimedOut(_) => ProbeError::Timeout(address),
            _ => ProbeError::Protocol(address, protocol),
        })?;
        match reply.status() {
            StatusCode::OK => Ok(()),
            // A TLS listener answers plain HTTP with this status.
            StatusCode::BAD_REQUEST if !self.is_tls => Err(ProbeError::Protocol(address, protocol)),
            status => {
                let mut text = format!("{status} ").into_bytes();
                while text.len() < REPLY_MAX_BYTES
                    && let Ok(Some(chunk)) = reply.body_mut().next_chunk().await
                {
                    text.extend_from_slice(&chunk);
                }
                text.truncate(REPLY_MAX_BYTES);
                let line =
                    String::from_utf8_lossy(&text).split_whitespace().collect::<Vec<_>>().join(" ");
                Err(ProbeError::NotReady(address, line.replace(char::is_control, "")))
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

fn client() -> io::Result<OutboundClient> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous();
    let config = builder.with_custom_certificate_verifier(verifier).with_no_client_auth();
    Ok(OutboundClient::unguarded(config.into(), ProxyRules::default(), Arc::new(RealClock::new())))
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
    use std::io::{Read as _, Write as _};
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
        assert!(error.ends_with("is not ready: 503 Service Unavailable starting"), "{error}");
    }
}
