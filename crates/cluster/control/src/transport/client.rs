//! Sends an operation to a running server through its control socket.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use kv::transfer::Sink;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::UCred;

use crate::operation::{Operation, Progress};
use crate::transport::backup_stream::{STREAM_BACKUP, StreamArguments};
use crate::transport::protocol::{Line, Receipt, SOCKET, encode, short_path};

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
    exchange(meta, O::NAME, request, None, progress).await
}

/// As [`call`], for a backup that the server streams into `sink`.
pub(crate) async fn stream_backup<R: DeserializeOwned>(
    meta: &Path,
    retain_s: u64,
    sink: &mut dyn Sink,
    progress: &Progress,
) -> Result<Option<R>, ClientError> {
    exchange(meta, STREAM_BACKUP, &StreamArguments { retain_s }, Some(sink), progress).await
}

async fn exchange<R: DeserializeOwned>(
    meta: &Path,
    name: &str,
    request: &impl Serialize,
    mut sink: Option<&mut dyn Sink>,
    progress: &Progress,
) -> Result<Option<R>, ClientError> {
    let stream = connect_if_running(meta).await;
    let stream = stream.map_err(|error| ClientError::Connect(meta.join(SOCKET), error))?;
    let Some(stream) = stream else { return Ok(None) };
    let (input, mut output) = stream.into_split();
    let arguments = serde_json::to_value(request).map_err(ClientError::Request)?;
    let message = format!("{}\n", encode(name, arguments));
    output.write_all(message.as_bytes()).await?;
    let mut input = BufReader::new(input);
    loop {
        let mut line = String::new();
        if input.read_line(&mut line).await? == 0 {
            return Err(ClientError::Ended);
        }
        let written = match (serde_json::from_str(&line).map_err(ClientError::Reply)?, &mut sink) {
            (Line::Progress(text), _) => {
                progress(&text);
                continue;
            }
            (Line::Done(reply), _) => {
                return serde_json::from_value(reply).map(Some).map_err(ClientError::Reply);
            }
            (Line::Error(message), _) => return Err(ClientError::Refused(message)),
            (Line::Piece(len_bytes), Some(sink)) => {
                let mut piece = Vec::new();
                if (&mut input).take(len_bytes as u64).read_to_end(&mut piece).await? < len_bytes {
                    return Err(ClientError::Ended);
                }
                sink.put(piece.into()).await
            }
            (Line::Flush, Some(sink)) => sink.flush().await,
            (Line::Piece(_) | Line::Flush, None) => {
                return Err(ClientError::Connection(ErrorKind::InvalidData.into()));
            }
        };
        // After a failure the server removes the backup's hold, and then answers with the error.
        let receipt =
            written.map_or_else(|error| Receipt::Failed(error.to_string()), |()| Receipt::Written);
        let receipt = serde_json::to_string(&receipt).map_err(ClientError::Request)? + "\n";
        // If the server has given up meanwhile, its last line says why.
        drop(output.write_all(receipt.as_bytes()).await);
    }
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
