//! The parts of a call that have no guard: the handshake, a token's file, and one HTTP/1.1 exchange.

use std::io;
use std::path::Path;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use runtime::disk::Disk;
use runtime::off_the_runtime;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use crate::OutboundStream;
use crate::saved::plain_text;

const TOKEN_MAX_BYTES: u64 = 16 * 1024;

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

/// Starts TLS on connections.
#[derive(Clone)]
pub struct TlsClient(pub(crate) TlsConnector);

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
    let text = plain_text(&Zeroizing::new(read_file(disk, path, TOKEN_MAX_BYTES)?));
    let value = Zeroizing::new([prefix.as_bytes(), text.trim_ascii()].concat());
    let token = HeaderValue::from_bytes(&value).ok().filter(|token| token.len() > prefix.len());
    let mut token =
        token.ok_or_else(|| io::Error::other("it must hold one line with the token"))?;
    token.set_sensitive(true);
    Ok(token)
}

pub(crate) fn read_file(disk: &dyn Disk, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    off_the_runtime(|| {
        let file = disk.open(path, false)?;
        match file.len()? {
            len if len > max_bytes => Err(io::Error::other("it is too large")),
            len => file.read_vec(len as usize, 0, true),
        }
    })
}
