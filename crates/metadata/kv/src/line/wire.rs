//! A line in memory, for tests and simulation.

use bytes::Bytes;
use tokio::sync::mpsc;

use super::{Line, MESSAGE_MAX_BYTES};

/// One end of a line in memory.
pub struct Wire {
    outgoing: mpsc::Sender<Bytes>,
    incoming: mpsc::Receiver<Bytes>,
}

impl Wire {
    /// Both ends.
    pub fn pair() -> (Self, Self) {
        let ((there, from_here), (here, from_there)) = (mpsc::channel(1), mpsc::channel(1));
        let near = Self { outgoing: there, incoming: from_there };
        (near, Self { outgoing: here, incoming: from_here })
    }

    /// Waits until the other end is dropped.
    pub fn hung_up(&self) -> impl Future<Output = ()> + Send + use<> {
        let outgoing = self.outgoing.clone();
        async move { outgoing.closed().await }
    }
}

#[async_trait::async_trait]
impl Line for Wire {
    async fn send(&mut self, message: Bytes) -> Result<(), String> {
        assert!(message.len() <= MESSAGE_MAX_BYTES, "a message of {} bytes", message.len());
        self.outgoing.send(message).await.map_err(|_| "the other end is gone".to_owned())
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, String> {
        Ok(self.incoming.recv().await)
    }
}
