//! Estimates the progress of a bulk call that shares its connection, which neither gRPC nor QUIC reports.
//!
//! Both serve their calls in turns, so each call gets an equal part of the connection's bytes. The estimate never runs more than
//! a message ahead of the call's own bytes. A call that hangs therefore stops showing progress, however busy the others are.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf as _, Bytes};
use parking_lot::Mutex;
use types::limits::FRAME_BYTES;

use crate::limits::MESSAGE_FRAMES;
use crate::link::{Call, DeliveryMeter, LinkError, Message};
use crate::pieces::Pieces;
use crate::silence::BACKLOG_MIN_BYTES;
use crate::socket::Traffic;

/// An answer that is still arriving has up to this many bytes.
const ARRIVING_MAX_BYTES: u64 = (MESSAGE_FRAMES * FRAME_BYTES) as u64;

/// The traffic of one connection, and the number of its bulk calls.
pub(crate) struct ConnectionLoad {
    traffic: Box<dyn Fn() -> Traffic + Send + Sync>,
    calls: AtomicU64,
}

impl ConnectionLoad {
    pub(crate) fn new(traffic: impl Fn() -> Traffic + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { traffic: Box::new(traffic), calls: AtomicU64::new(0) })
    }

    /// Gives a call on this connection its [`Call::delivery`].
    pub(crate) fn meter(self: &Arc<Self>, call: Box<dyn Call>) -> Box<dyn Call> {
        Box::new(SharedCall { call, share: CallShare::begin(self.clone()) })
    }
}

/// One call's part of a [`ConnectionLoad`].
struct CallShare {
    load: Arc<ConnectionLoad>,
    /// The bytes of the messages that it has begun to send, or has received.
    own_bytes: AtomicU64,
    estimate: Mutex<ShareEstimate>,
}

struct ShareEstimate {
    bytes: u64,
    /// The connection's count at the last look.
    seen_bytes: u64,
}

impl CallShare {
    fn begin(load: Arc<ConnectionLoad>) -> Arc<Self> {
        load.calls.fetch_add(1, Ordering::Relaxed);
        let seen_bytes = (load.traffic)().moved_bytes();
        let estimate = Mutex::new(ShareEstimate { bytes: 0, seen_bytes });
        Arc::new(Self { load, own_bytes: AtomicU64::new(0), estimate })
    }

    fn add(&self, bytes: usize) {
        self.own_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn moved_bytes(&self) -> u64 {
        let mut estimate = self.estimate.lock();
        let now = (self.load.traffic)().moved_bytes();
        let moved = now.saturating_sub(std::mem::replace(&mut estimate.seen_bytes, now));
        let part = moved / self.load.calls.load(Ordering::Relaxed);
        let most = self.own_bytes.load(Ordering::Relaxed) + ARRIVING_MAX_BYTES;
        estimate.bytes = most.min(estimate.bytes + part);
        estimate.bytes
    }
}

impl Drop for CallShare {
    fn drop(&mut self) {
        self.load.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

struct SharedCall {
    call: Box<dyn Call>,
    share: Arc<CallShare>,
}

#[async_trait::async_trait]
impl Call for SharedCall {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        self.share.add(message.len_bytes());
        self.call.send(message).await
    }

    fn finish(&mut self) {
        self.call.finish();
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        Ok(self.receive_pieces().await?.map(Pieces::into_bytes))
    }

    async fn receive_pieces(&mut self) -> Result<Option<Pieces>, LinkError> {
        let message = self.call.receive_pieces().await?;
        self.share.add(message.as_ref().map_or(0, Pieces::remaining));
        Ok(message)
    }

    fn is_queued(&self) -> bool {
        (self.share.load.traffic)().backlog > BACKLOG_MIN_BYTES
    }

    fn delivery(&self) -> Option<DeliveryMeter> {
        let share = self.share.clone();
        Some(DeliveryMeter::new(move || share.moved_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_gets_its_part_of_the_traffic_until_its_own_bytes_must_have_passed() {
        let moved = Arc::new(AtomicU64::new(7000));
        let counted = moved.clone();
        let load = ConnectionLoad::new(move || Traffic {
            received: counted.load(Ordering::Relaxed),
            ..Traffic::default()
        });
        let call = CallShare::begin(load.clone());
        let other = CallShare::begin(load);
        call.add(5000);
        let after = |bytes| {
            moved.fetch_add(bytes, Ordering::Relaxed);
            call.moved_bytes()
        };
        assert_eq!(after(1000), 500);
        drop(other);
        assert_eq!(after(1000), 1500);
        assert_eq!(after(1 << 30), 5000 + ARRIVING_MAX_BYTES);
        assert_eq!(after(1 << 30), 5000 + ARRIVING_MAX_BYTES);
    }
}
