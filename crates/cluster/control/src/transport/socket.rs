//! The server's end of the control socket. Only the owner of the metadata directory can connect, so requests carry no token.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use runtime::disk::Disk;
use rustix::fs::Mode;
use serde_json::Value;
use tenancy::RequestContext;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, watch};

use crate::catalog::{OPERATIONS, streamed_backup};
use crate::handles::Control;
use crate::operation::{Progress, Request};
use crate::transport::backup_stream::{ClientLink, Outgoing, STREAM_BACKUP};
use crate::transport::protocol::{Line, SOCKET, decode, short_path};

const REQUEST_MAX_BYTES: u64 = 16 << 20;
/// Connections at once; the server closes further ones. A command makes two: it probes the socket first.
const REQUESTS_MAX: usize = 16;
/// The pause after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// The listening socket. Dropping it removes its file.
pub(crate) struct ControlSocket {
    listener: UnixListener,
    file: SocketFile,
    disk: Arc<dyn Disk>,
}

#[derive(Clone)]
pub(crate) struct SocketFile {
    path: PathBuf,
    inode: (u64, u64),
}

impl ControlSocket {
    /// Listens in `dir`. The caller holds the store's locks, so an existing socket file is stale and is replaced. Blocks.
    pub(crate) fn open(dir: &Path, disk: Arc<dyn Disk>) -> io::Result<Self> {
        let path = dir.join(SOCKET);
        match disk.remove(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = bind(dir)?;
        rustix::fs::chmod(&path, Mode::RUSR | Mode::WUSR)?;
        Ok(Self { listener, file: SocketFile { inode: inode(&path)?, path }, disk })
    }

    pub(crate) async fn accept(&self) -> io::Result<UnixStream> {
        Ok(self.listener.accept().await?.0)
    }

    pub(crate) fn file(&self) -> SocketFile {
        self.file.clone()
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // On failure the next start removes the file.
        runtime::off_the_runtime(|| {
            self.file.is_in_place().then(|| self.disk.remove(&self.file.path))
        });
    }
}

impl SocketFile {
    /// Whether the path still leads to the socket. Blocks.
    pub(crate) fn is_in_place(&self) -> bool {
        inode(&self.path).is_ok_and(|found| found == self.inode)
    }
}

fn inode(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|file| (file.dev(), file.ino()))
}

/// Answers the connections of all sockets. A request outlives its socket, whose drive it may remove.
#[derive(Clone)]
pub(crate) struct SocketServer {
    pub(crate) control: Arc<Control>,
    turns: Arc<Semaphore>,
    stopped: watch::Receiver<bool>,
}

impl SocketServer {
    pub(crate) fn new(control: Arc<Control>, stopped: watch::Receiver<bool>) -> Self {
        Self { control, turns: Arc::new(Semaphore::new(REQUESTS_MAX)), stopped }
    }

    /// Never returns.
    pub(crate) async fn accept(&self, socket: &ControlSocket) {
        loop {
            match socket.accept().await {
                Ok(stream) => self.start_answer(stream),
                Err(error) => {
                    tracing::warn!(%error, "the control socket cannot accept a connection");
                    self.control.runtime.clock.sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn start_answer(&self, stream: UnixStream) {
        let Ok(turn) = self.turns.clone().try_acquire_owned() else { return };
        let control = self.control.clone();
        spawn_until(self.stopped.clone(), async move {
            if let Err(error) = answer(stream, &control).await {
                tracing::debug!(%error, "a client of the control socket disconnected");
            }
            drop(turn);
        });
    }
}

/// Runs `task` until it ends or `stopped` turns true.
pub(crate) fn spawn_until(
    mut stopped: watch::Receiver<bool>,
    task: impl Future<Output = ()> + Send + 'static,
) {
    tokio::spawn(async move {
        tokio::select! {
            () = task => {}
            _ = runtime::until(&mut stopped, |stop| *stop) => {}
        }
    });
}

fn bind(meta: &Path) -> io::Result<UnixListener> {
    match UnixListener::bind(meta.join(SOCKET)) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            let (_open, path) = short_path(meta)?;
            UnixListener::bind(path)
        }
        bound => bound,
    }
}

/// Answers one connection. The operation runs to its end even if the client disconnects.
async fn answer(stream: UnixStream, control: &Control) -> io::Result<()> {
    let (input, mut output) = stream.into_split();
    let mut message = String::new();
    let mut input = BufReader::new(input);
    (&mut input).take(REQUEST_MAX_BYTES).read_line(&mut message).await?;
    let (sender, mut lines) = mpsc::unbounded_channel::<Outgoing>();
    let work = async move {
        // `lines` outlives this future, so sending cannot fail.
        let reporter = sender.clone();
        let progress =
            move |text: &str| drop(reporter.send(Line::Progress(text.to_owned()).into()));
        let client = ClientLink { output: sender.clone(), input };
        let result = run(&message, client, control, &progress).await;
        drop(sender.send(result.map_or_else(Line::Error, Line::Done).into()));
    };
    let write = async {
        while let Some(Outgoing { line, bytes }) = lines.recv().await {
            let text = serde_json::to_string(&line)? + "\n";
            output.write_all(text.as_bytes()).await?;
            output.write_all(&bytes).await?;
        }
        io::Result::Ok(())
    };
    tokio::join!(work, write).1
}

async fn run(
    message: &str,
    client: ClientLink,
    control: &Control,
    progress: &Progress,
) -> Result<Value, String> {
    let request = parse(message, client)
        .map_err(|why| format!("this server does not understand that: {why}"))?;
    let is_polled = request.is_polled();
    if !is_polled {
        tracing::info!(?request, "request on the control socket");
    }
    let context = RequestContext::at(control.runtime.clock.now());
    let result = control.run_audited(request, "control-socket", context, progress).await;
    match &result {
        Ok(_) if is_polled => {}
        Ok(_) => tracing::info!("the request on the control socket succeeded"),
        Err(refusal) => tracing::warn!("the request on the control socket failed: {refusal}"),
    }
    result.map_err(|refusal| refusal.message)
}

fn parse(message: &str, client: ClientLink) -> Result<Box<dyn Request>, String> {
    let message = serde_json::from_str(message).map_err(|error| error.to_string())?;
    let (name, arguments) = decode(message).ok_or("the message names no operation")?;
    if name == STREAM_BACKUP {
        let arguments = serde_json::from_value(arguments).map_err(|error| error.to_string())?;
        return Ok(streamed_backup(arguments, client));
    }
    let entry = OPERATIONS.iter().find(|entry| entry.name == name);
    let entry = entry.ok_or_else(|| format!("there is no operation {name:?}"))?;
    entry.parse(&arguments).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use runtime::disk::RealDisk;

    use super::*;
    use crate::transport::client::connect;

    #[tokio::test]
    async fn the_socket_works_however_long_its_path_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        for meta in [dir.path().join("meta"), dir.path().join("long/".repeat(60)).join("meta")] {
            let absent = connect(&meta).await.expect_err("no listener").kind();
            assert_eq!(absent, ErrorKind::NotFound);
            disk.create_dir_all(&meta).expect("made");
            let socket = ControlSocket::open(&meta, disk.clone()).expect("listens");
            let (connected, accepted) = tokio::join!(connect(&meta), socket.listener.accept());
            connected.expect("connects");
            accepted.expect("accepts");
            drop(socket);
            assert_eq!(connect(&meta).await.expect_err("removed").kind(), ErrorKind::NotFound);
        }
    }
}
