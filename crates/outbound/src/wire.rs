//! The parts of a call that have no guard: trusted certificates, a token's file, and one HTTP/1.1 exchange.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use runtime::disk::Disk;
use runtime::off_the_runtime;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use crate::OutboundStream;

const TOKEN_MAX_BYTES: u64 = 16 * 1024;
/// A system's bundle of roots has about 200 KiB.
const CA_FILE_MAX_BYTES: u64 = 16 << 20;

/// A whole reply of any status.
#[derive(Clone, Debug)]
pub struct HttpReply {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// The certificate authorities that a client trusts.
pub struct TrustedRoots(RootCertStore);

impl TrustedRoots {
    /// Trusts no authority.
    pub fn empty() -> Self {
        Self(RootCertStore::empty())
    }

    /// Adds the certificates of a PEM file.
    ///
    /// # Errors
    /// When the file cannot be read or holds no certificate.
    pub fn add_file(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let pem = read_file(disk, path, CA_FILE_MAX_BYTES)?;
        let certificates = CertificateDer::pem_slice_iter(&pem).map_while(Result::ok);
        match self.0.add_parsable_certificates(certificates) {
            (0, _) => Err(io::Error::other("it holds no PEM certificate")),
            _ => Ok(()),
        }
    }

    /// A client that verifies servers against these authorities.
    ///
    /// # Errors
    /// When the TLS library has no usable protocol version.
    pub fn into_client(self) -> io::Result<TlsClient> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
        let config = builder.with_root_certificates(self.0).with_no_client_auth();
        Ok(TlsClient(TlsConnector::from(Arc::new(config))))
    }
}

/// Starts TLS on connections.
#[derive(Clone)]
pub struct TlsClient(TlsConnector);

impl TlsClient {
    /// Makes the handshake, and verifies that the server is `host`.
    ///
    /// # Errors
    /// When the handshake fails.
    pub async fn start(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<Box<dyn OutboundStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(Box::pin(self.0.connect(name, stream)).await?))
    }
}

/// Sends `request` and reads the whole reply. Dropping the future closes the connection.
///
/// # Errors
/// When the connection breaks, or the reply is malformed or its body exceeds `reply_max_bytes`.
pub async fn exchange(
    stream: Box<dyn OutboundStream>,
    request: Request<Bytes>,
    reply_max_bytes: usize,
) -> io::Result<HttpReply> {
    let (mut sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let drive = async {
        // The connection's errors show in the reply.
        let _ = connection.await;
        std::future::pending().await
    };
    let reply = async {
        let sent = sender.send_request(request.map(Full::new));
        let (head, body) = sent.await.map_err(io::Error::other)?.into_parts();
        let body = Limited::new(body, reply_max_bytes).collect().await.map_err(io::Error::other)?;
        Ok(HttpReply { status: head.status, headers: head.headers, body: body.to_bytes() })
    };
    tokio::select! {
        reply = reply => reply,
        never = drive => never,
    }
}

/// The token in the file at `path` after `prefix`, as the value of a header.
///
/// # Errors
/// When the file cannot be read, or does not hold exactly one line.
pub fn read_token(disk: &dyn Disk, path: &Path, prefix: &str) -> io::Result<HeaderValue> {
    let text = Zeroizing::new(read_file(disk, path, TOKEN_MAX_BYTES)?);
    let value = Zeroizing::new([prefix.as_bytes(), text.trim_ascii()].concat());
    let token = HeaderValue::from_bytes(&value).ok().filter(|token| token.len() > prefix.len());
    let mut token =
        token.ok_or_else(|| io::Error::other("it must hold one line with the token"))?;
    token.set_sensitive(true);
    Ok(token)
}

fn read_file(disk: &dyn Disk, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    off_the_runtime(|| {
        let file = disk.open(path, false)?;
        match file.len()? {
            len if len > max_bytes => Err(io::Error::other("it is too large")),
            len => file.read_vec(len as usize, 0, true),
        }
    })
}
