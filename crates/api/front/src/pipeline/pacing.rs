//! Holds the bytes of a body back for its tenant's rate limit and fair share.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::incoming::Meter;
use super::shares::UNIT_BYTES;

/// The bytes of one frame on their way through. Without a limit and a neighbour they pass whole and at once.
#[derive(Default)]
pub(super) struct BodyPacer {
    held: Bytes,
    /// The length of the piece that is already counted.
    piece_len: usize,
    pause: Option<BoxFuture<'static, ()>>,
    /// Bytes that do not yet make a unit of the fair share.
    odd_bytes: usize,
}

impl BodyPacer {
    pub(super) fn held_bytes(&self) -> u64 {
        self.held.len() as u64
    }

    /// Takes the next frame, after the former one has passed.
    pub(super) fn hold(&mut self, frame: Bytes) {
        self.held = frame;
    }

    pub(super) fn poll_piece(&mut self, meter: &Meter, cx: &mut Context<'_>) -> Poll<Bytes> {
        if self.pause.is_none() {
            self.pause = self.count_piece(meter);
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            self.pause = None;
        }
        // An empty rest would keep the frame's buffer alive.
        Poll::Ready(match self.piece_len == self.held.len() {
            true => std::mem::take(&mut self.held),
            false => self.held.split_to(self.piece_len),
        })
    }

    fn count_piece(&mut self, meter: &Meter) -> Option<BoxFuture<'static, ()>> {
        let (len, pause) = match meter.allowance.get() {
            Some(allowance) => allowance.take_piece(self.held.len(), meter.clock.monotonic()),
            None => (self.held.len(), Duration::ZERO),
        };
        let bytes = self.odd_bytes + len;
        (self.piece_len, self.odd_bytes) = (len, bytes % UNIT_BYTES);
        let turn = meter.count_work((bytes / UNIT_BYTES) as u64);
        if !pause.is_zero() {
            let clock = meter.clock.clone();
            return Some(Box::pin(async move { clock.sleep(pause).await }));
        }
        // The turn gets its own task, because the reader of a body may stop polling it.
        turn.map(|turn| tokio::spawn(turn.wait()).map(drop).boxed())
    }
}
