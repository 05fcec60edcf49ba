//! One HTTP/1.1 exchange on a new connection.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::VaultAddress;

/// Vault's replies have a few hundred bytes.
pub(crate) const REPLY_MAX_BYTES: usize = 64 * 1024;

/// Trusts the certificates in `pem` and no others.
pub(crate) fn tls_connector(pem: &[u8]) -> io::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).map_while(Result::ok));
    if roots.is_empty() {
        return Err(io::Error::other("it holds no PEM certificate"));
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    Ok(TlsConnector::from(Arc::new(builder.with_root_certificates(roots).with_no_client_auth())))
}

/// Sends `request` and reads the whole reply. Dropping the future closes the connection.
pub(crate) async fn exchange(
    address: &VaultAddress,
    tls: Option<&TlsConnector>,
    request: Request<Full<Bytes>>,
) -> io::Result<(StatusCode, Bytes)> {
    let stream = TcpStream::connect((address.host.as_str(), address.port)).await?;
    stream.set_nodelay(true)?;
    let Some(tls) = tls else { return exchange_on(stream, request).await };
    let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
    exchange_on(tls.connect(name, stream).await?, request).await
}

async fn exchange_on(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> io::Result<(StatusCode, Bytes)> {
    let (mut sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let drive = async {
        // The connection's errors show in the reply.
        let _ = connection.await;
        std::future::pending().await
    };
    let reply = async {
        let (head, body) =
            sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
        let body = Limited::new(body, REPLY_MAX_BYTES).collect().await.map_err(io::Error::other)?;
        Ok((head.status, body.to_bytes()))
    };
    tokio::select! {
        reply = reply => reply,
        never = drive => never,
    }
}
