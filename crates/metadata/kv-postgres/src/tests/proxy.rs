//! Stands between the engine and the server and does harm on demand.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};

/// What is done to the connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Mode {
    /// Nothing.
    Pass,
    /// The next commit is done, and its connection ends before anybody hears of it.
    LoseReply,
    /// The next commit never reaches the server, and its connection ends.
    LoseRequest,
    /// Nothing gets through, and nothing ends.
    Silent,
}

#[derive(Default)]
struct State {
    mode: AtomicU8,
    /// Connections made so far, and how many of these nothing gets through.
    made: AtomicU64,
    frozen: AtomicU64,
    harmed: AtomicU64,
}

impl State {
    fn is(&self, mode: Mode) -> bool {
        self.mode.load(Ordering::SeqCst) == mode as u8
    }

    /// Ends a mode that harms one commit.
    fn harmed(&self) {
        self.mode.store(Mode::Pass as u8, Ordering::SeqCst);
        self.harmed.fetch_add(1, Ordering::SeqCst);
    }
}

/// A proxy on a free port of the loopback interface.
pub(super) struct Proxy {
    port: u16,
    state: Arc<State>,
    task: tokio::task::JoinHandle<()>,
}

impl Proxy {
    /// In front of the server with this socket.
    pub(super) async fn start(socket: PathBuf) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("is bound").port();
        let state = Arc::new(State::default());
        let task = tokio::spawn({
            let state = state.clone();
            async move {
                while let Ok((client, _)) = listener.accept().await {
                    let (socket, state) = (socket.clone(), state.clone());
                    let number = state.made.fetch_add(1, Ordering::SeqCst);
                    tokio::spawn(async move {
                        if let Ok(server) = UnixStream::connect(socket).await {
                            carry(client, server, &state, number).await;
                        }
                    });
                }
            }
        });
        Self { port, state, task }
    }

    pub(super) fn set(&self, mode: Mode) {
        self.state.mode.store(mode as u8, Ordering::SeqCst);
    }

    /// Nothing gets through the connections that there are, and none of them ends; new ones work.
    pub(super) fn freeze(&self) {
        self.state.frozen.store(self.state.made.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    /// How many commits were harmed.
    pub(super) fn harmed(&self) -> u64 {
        self.state.harmed.load(Ordering::SeqCst)
    }

    pub(super) fn url(&self, schema: &str) -> String {
        self.url_behind("", schema)
    }

    /// As [`Self::url`], with another host in front, which ends with a comma.
    pub(super) fn url_behind(&self, first: &str, schema: &str) -> String {
        format!("postgres://uc:sesame@{first}127.0.0.1:{}/postgres?schema={schema}", self.port)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn holds(bytes: &[u8], what: &[u8]) -> bool {
    bytes.windows(what.len()).any(|window| window == what)
}

/// Carries bytes both ways until one side ends or the connection is harmed.
async fn carry(mut client: TcpStream, mut server: UnixStream, state: &State, number: u64) {
    let (mut asked, mut answered) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    let mut losing = false;
    loop {
        while state.is(Mode::Silent) || number < state.frozen.load(Ordering::SeqCst) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        tokio::select! {
            read = client.read(&mut asked) => {
                let Some(bytes) = read.ok().filter(|len| *len > 0).map(|len| &asked[..len]) else { return };
                let commits = holds(bytes, b"COMMIT\0");
                if commits && state.is(Mode::LoseRequest) {
                    return state.harmed();
                }
                if commits && state.is(Mode::LoseReply) {
                    losing = true;
                }
                if server.write_all(bytes).await.is_err() {
                    return;
                }
            }
            read = server.read(&mut answered) => {
                let Some(bytes) = read.ok().filter(|len| *len > 0).map(|len| &answered[..len]) else { return };
                if losing {
                    if holds(bytes, b"COMMIT\0") {
                        return state.harmed();
                    }
                    continue;
                }
                if client.write_all(bytes).await.is_err() {
                    return;
                }
            }
        }
    }
}
