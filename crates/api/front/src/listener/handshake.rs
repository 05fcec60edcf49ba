//! The server's side of a TLS handshake, within a deadline. A client that sends plain HTTP gets a 400.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use runtime::Clock;
use rustls::ServerConfig;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_rustls::TlsAcceptor;

use super::Limits;
use super::transport::{Socket, TlsSocket};

/// How long a handshake may take, unless [`Limits::header_timeout`] is shorter.
const DEADLINE: Duration = Duration::from_secs(10);

/// rustls asks for 4 KiB at a time; this buffer saves the system calls.
const READ_BUFFER_BYTES: usize = 64 * 1024;

/// How much of a plain request is read after the refusal.
const DISCARD_MAX_BYTES: u64 = 1 << 20;

/// S3 clients show the message of an XML error, and other clients show the whole body.
const NOT_TLS: &str = "<Error><Code>InvalidRequest</Code><Message>This port expects TLS, but the request used plain HTTP. \
                       Use https:// in the URL.</Message></Error>\n";

/// Completes the handshake that the client begins.
pub(super) async fn handshake(
    socket: Socket,
    config: Arc<ServerConfig>,
    clock: &dyn Clock,
    limits: &Limits,
) -> io::Result<Box<TlsSocket>> {
    let deadline = DEADLINE.min(limits.header_timeout);
    let late = || io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake took too long");
    runtime::timeout(clock, deadline, accept(socket, config)).await.ok_or_else(late)?
}

async fn accept(socket: Socket, config: Arc<ServerConfig>) -> io::Result<Box<TlsSocket>> {
    let mut socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
    // A method begins with a letter; no TLS record does.
    if socket.fill_buf().await?.first().is_some_and(u8::is_ascii_alphabetic) {
        refuse_plain_http(socket).await?;
        return Err(io::Error::other("the client sent plain HTTP to a TLS port"));
    }
    TlsAcceptor::from(config).accept(socket).await.map(Box::new)
}

async fn refuse_plain_http(mut socket: BufReader<Socket>) -> io::Result<()> {
    let reply = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: application/xml\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{NOT_TLS}",
        NOT_TLS.len()
    );
    socket.write_all(reply.as_bytes()).await?;
    socket.shutdown().await?;
    // Closing a socket with unread bytes resets the connection, and the client may lose the reply.
    tokio::io::copy_buf(&mut socket.take(DISCARD_MAX_BYTES), &mut tokio::io::sink()).await?;
    Ok(())
}
