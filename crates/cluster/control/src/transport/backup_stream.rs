//! Carries a backup through the control socket, so that it needs no room on the server's disks.
//!
//! The server sends a [`Line::Piece`] and its bytes, and waits for the client's [`Receipt`]. So one piece is in memory,
//! and the server records the backup only after the client has written all of it.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use kv::transfer::Sink;
use runtime::Clock;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::mpsc::UnboundedSender;

use super::protocol::{Line, Receipt};

/// The name on the socket. A server that cannot stream refuses it, where `backup` would create a file.
pub(super) const STREAM_BACKUP: &str = "stream_backup";

/// A slower reader ends the backup, whose snapshot keeps the metadata store from freeing space.
const PIECE_LIMIT: Duration = Duration::from_secs(600);
const RECEIPT_MAX_BYTES: u64 = 4096;

/// The arguments of [`STREAM_BACKUP`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StreamArguments {
    /// Seconds for which the backup's hold lasts; 0 for no hold.
    pub(crate) retain_s: u64,
}

/// A line for the client, and the bytes that follow it.
pub(super) struct Outgoing {
    pub(super) line: Line,
    pub(super) bytes: Bytes,
}

/// The server's end of a connection whose request has been read.
pub(crate) struct ClientLink {
    pub(super) output: UnboundedSender<Outgoing>,
    pub(super) input: BufReader<OwnedReadHalf>,
}

/// Sends the bytes of a backup to the client.
pub(crate) struct ClientSink<'a> {
    pub(crate) client: ClientLink,
    pub(crate) clock: &'a dyn Clock,
}

impl From<Line> for Outgoing {
    fn from(line: Line) -> Self {
        Self { line, bytes: Bytes::new() }
    }
}

impl ClientSink<'_> {
    async fn exchange(&mut self, outgoing: Outgoing) -> io::Result<()> {
        let disconnected = || io::Error::other("the command has ended");
        self.client.output.send(outgoing).map_err(|_| disconnected())?;
        let mut line = String::new();
        let mut input = (&mut self.client.input).take(RECEIPT_MAX_BYTES);
        let read = runtime::timeout(self.clock, PIECE_LIMIT, input.read_line(&mut line)).await;
        let stalled = || format!("its reader has stalled for {} s", PIECE_LIMIT.as_secs());
        if read.ok_or_else(|| io::Error::other(stalled()))?? == 0 {
            return Err(disconnected());
        }
        match serde_json::from_str(&line)? {
            Receipt::Written => Ok(()),
            Receipt::Failed(why) => Err(io::Error::other(why)),
        }
    }
}

#[async_trait::async_trait]
impl Sink for ClientSink<'_> {
    async fn put(&mut self, bytes: Bytes) -> io::Result<()> {
        self.exchange(Outgoing { line: Line::Piece(bytes.len()), bytes }).await
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.exchange(Line::Flush.into()).await
    }
}
