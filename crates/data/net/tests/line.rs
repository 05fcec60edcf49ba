//! A line between a caller and a listener, on loopback, that counts its connections and can be narrow or silent.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use runtime::{Clock as _, RealClock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

/// The bytes that pass at once. The line buffers only a few times as many, so that the backlog stays with the sender.
const STEP_BYTES: usize = 16 << 10;

pub(crate) struct Line {
    pub(crate) port: u16,
    state: Arc<LineState>,
    _accepting: JoinSet<()>,
}

struct LineState {
    bytes_per_second: Option<u32>,
    /// Held while a step passes, so that all connections share the rate.
    turn: Mutex<()>,
    connections: AtomicUsize,
    is_silent: AtomicBool,
}

impl Line {
    pub(crate) fn to(listener: SocketAddr, bytes_per_second: Option<u32>) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        if bytes_per_second.is_some() {
            socket.set_recv_buffer_size(2 * STEP_BYTES as u32).expect("set");
        }
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a port");
        let port = socket.local_addr().expect("an address").port();
        let state = Arc::new(LineState {
            bytes_per_second,
            turn: Mutex::new(()),
            connections: AtomicUsize::new(0),
            is_silent: AtomicBool::new(false),
        });
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(socket.listen(64).expect("listening"), listener, state.clone()));
        Self { port, state, _accepting: accepting }
    }

    pub(crate) fn connections(&self) -> usize {
        self.state.connections.load(Ordering::SeqCst)
    }

    /// From now on nothing passes, and no connection ends.
    pub(crate) fn fall_silent(&self) {
        self.state.is_silent.store(true, Ordering::SeqCst);
    }
}

async fn accept(near: TcpListener, far: SocketAddr, state: Arc<LineState>) {
    let mut pumps = JoinSet::new();
    while let Ok((caller, _)) = near.accept().await {
        state.connections.fetch_add(1, Ordering::SeqCst);
        let server = TcpStream::connect(far).await.expect("connected");
        for stream in [&caller, &server] {
            stream.set_nodelay(true).expect("set");
        }
        let (from_caller, to_caller) = caller.into_split();
        let (from_server, to_server) = server.into_split();
        pumps.spawn(pump(from_caller, to_server, state.clone()));
        pumps.spawn(pump(from_server, to_caller, state.clone()));
    }
}

async fn pump(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, state: Arc<LineState>) {
    let mut step = vec![0; STEP_BYTES];
    loop {
        let len = from.read(&mut step).await.unwrap_or(0);
        if state.is_silent.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        if let Some(rate) = state.bytes_per_second {
            let _turn = state.turn.lock().await;
            RealClock::new().sleep(Duration::from_secs(len as u64) / rate).await;
        }
        if len == 0 || to.write_all(&step[..len]).await.is_err() {
            return;
        }
    }
}
