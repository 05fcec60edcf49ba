//! A door in front of a member that loses the reply to a commit, or the commit itself, when it is told to.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// What a transaction that writes has in it and no other request has: the beginning of a state.
const MARK: &[u8] = b"{\"format\":1";

/// What is done to the next commit.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Harm {
    None = 0,
    /// It reaches the member and no answer comes back; the connection lasts until it is cut.
    DropReply = 1,
    /// It does not reach the member.
    DropRequest = 2,
}

/// The door.
pub(super) struct Proxy {
    pub(super) address: String,
    harm: Arc<AtomicU8>,
    cut: Arc<Notify>,
}

impl Proxy {
    pub(super) async fn start(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("is bound").to_string();
        let harm = Arc::new(AtomicU8::new(Harm::None as u8));
        let cut = Arc::new(Notify::new());
        let (target, shared) = (target.to_owned(), (harm.clone(), cut.clone()));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // Without a member behind it the client sees its connection close.
                if let Ok(server) = TcpStream::connect(&target).await {
                    tokio::spawn(carry(client, server, shared.0.clone(), shared.1.clone()));
                }
            }
        });
        Self { address, harm, cut }
    }

    /// Harms the next commit.
    pub(super) fn plan(&self, harm: Harm) {
        self.harm.store(harm as u8, Ordering::SeqCst);
    }

    /// Cuts the connection whose replies are dropped.
    pub(super) fn cut(&self) {
        self.cut.notify_one();
    }

    /// Whether what was planned was done.
    pub(super) fn is_done(&self) -> bool {
        self.harm.load(Ordering::SeqCst) == Harm::None as u8
    }
}

/// Carries bytes both ways until one side ends, or harm was done.
async fn carry(client: TcpStream, server: TcpStream, harm: Arc<AtomicU8>, cut: Arc<Notify>) {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let mut back = tokio::spawn(async move {
        let _ = tokio::io::copy(&mut from_server, &mut to_client).await;
    });
    let mut buffer = vec![0; 1 << 16];
    // The end of what went before, for the mark may come in two parts.
    let mut seen: Vec<u8> = Vec::new();
    while let Ok(count @ 1..) = from_client.read(&mut buffer).await {
        seen.extend_from_slice(&buffer[..count]);
        let is_commit = seen.windows(MARK.len()).any(|window| window == MARK);
        seen.drain(..seen.len().saturating_sub(MARK.len() - 1));
        let planned = if is_commit { harm.swap(Harm::None as u8, Ordering::SeqCst) } else { 0 };
        if planned == Harm::DropRequest as u8 {
            break;
        }
        if planned == Harm::DropReply as u8 {
            // Before the member can answer: the request is not whole yet.
            back.abort();
            let _ = (&mut back).await;
            let _ = to_server.write_all(&buffer[..count]).await;
            cut.notified().await;
            break;
        }
        if to_server.write_all(&buffer[..count]).await.is_err() {
            break;
        }
    }
    back.abort();
}
