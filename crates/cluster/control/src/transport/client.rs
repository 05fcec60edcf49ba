//! Sends an operation to a running server through its control socket.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::UCred;

use crate::operation::{Operation, Progress};
use crate::transport::protocol::{Line, SOCKET, encode, short_path};

/// A request through the control socket failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The socket exists and refuses this process.
    #[error("the server at {} cannot be asked", .0.display())]
    Connect(PathBuf, #[source] io::Error),
    /// The connection broke.
    #[error("the server does not answer")]
    Connection(#[from] io::Error),
    /// The request has no JSON form, for example because a path is not UTF-8.
    #[error("the request cannot be sent")]
    Request(#[source] serde_json::Error),
    /// The answer has an unexpected form.
    #[error("the server is of another version")]
    Reply(#[source] serde_json::Error),
    /// The server closed the connection without a result.
    #[error("the server ended before it was done; look at its log, and ask again")]
    Ended,
    /// The operation failed with this message.
    #[error("{0}")]
    Refused(String),
}

/// Runs `request` on the server whose metadata directory is `meta`. Returns `None` if no server runs there.
///
/// # Errors
/// [`ClientError`].
pub async fn call<O: Operation>(
    meta: &Path,
    request: &O,
    progress: &Progress,
) -> Result<Option<O::Reply>, ClientError> {
    let stream = connect_if_running(meta).await;
    let stream = stream.map_err(|error| ClientError::Connect(meta.join(SOCKET), error))?;
    let Some(stream) = stream else { return Ok(None) };
    let (input, mut output) = stream.into_split();
    let arguments = serde_json::to_value(request).map_err(ClientError::Request)?;
    let message = format!("{}\n", encode(O::NAME, arguments));
    output.write_all(message.as_bytes()).await?;
    let mut lines = BufReader::new(input).lines();
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line).map_err(ClientError::Reply)? {
            Line::Progress(text) => progress(&text),
            Line::Done(reply) => {
                return serde_json::from_value(reply).map(Some).map_err(ClientError::Reply);
            }
            Line::Error(message) => return Err(ClientError::Refused(message)),
        }
    }
    Err(ClientError::Ended)
}

/// Whether a server runs on the metadata directory `meta`. A socket that this user may not open counts as one.
pub fn is_listening(meta: &Path) -> bool {
    use std::os::unix::net::UnixStream;
    let connected = UnixStream::connect(meta.join(SOCKET)).or_else(|error| match error.kind() {
        ErrorKind::InvalidInput => {
            short_path(meta).and_then(|(_open, path)| UnixStream::connect(path))
        }
        _ => Err(error),
    });
    connected.map_or_else(|error| error.kind() == ErrorKind::PermissionDenied, |_| true)
}

/// The process and the user of the server whose metadata directory is `meta`, even of a frozen one. Returns `None` if no server runs there.
///
/// # Errors
/// When the socket refuses this process.
pub async fn server_credentials(meta: &Path) -> io::Result<Option<UCred>> {
    connect_if_running(meta).await?.map(|stream| stream.peer_cred()).transpose()
}

async fn connect_if_running(meta: &Path) -> io::Result<Option<UnixStream>> {
    connect(meta).await.map(Some).or_else(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => Ok(None),
        _ => Err(error),
    })
}

pub(crate) async fn connect(meta: &Path) -> io::Result<UnixStream> {
    match UnixStream::connect(meta.join(SOCKET)).await {
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            let (_open, path) = short_path(meta)?;
            UnixStream::connect(path).await
        }
        connected => connected,
    }
}
