//! SHA-1, SHA-256 and SHA-512 of a body.
//!
//! They run at about 1 GB/s, so a large body moves to tokio's blocking threads in batches. The state goes there with a batch and
//! comes back, so a slow client holds no thread. A bounded number of bytes waits for it.

use aws_lc_rs::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512};
use bytes::Bytes;
use tokio::task::JoinHandle;

use super::ChecksumAlgorithm;

/// The first bytes of every body are hashed in place: for a small one a hand-over costs more than it gains.
const INLINE_BYTES: usize = 256 * 1024;
/// The least that is worth a hand-over.
const BATCH_BYTES: usize = 256 * 1024;
/// Most bytes that wait for a thread; as many again may be with it.
const QUEUE_BYTES: usize = 1024 * 1024;

/// An empty state; SHA-256 for an algorithm that is no SHA.
pub(super) fn sha_of(algorithm: ChecksumAlgorithm) -> Context {
    match algorithm {
        ChecksumAlgorithm::Sha1 => Context::new(&SHA1_FOR_LEGACY_USE_ONLY),
        ChecksumAlgorithm::Sha512 => Context::new(&SHA512),
        _ => Context::new(&SHA256),
    }
}

/// A SHA state and the bytes on their way into it.
pub(super) struct ShaStream {
    /// Of all bytes before `away` and `queue`.
    state: Context,
    seen: usize,
    away: Option<ShaBatch>,
    queue: Vec<Bytes>,
    queued: usize,
}

/// Bytes being hashed elsewhere, on a copy of the state.
struct ShaBatch {
    bytes: Vec<Bytes>,
    task: JoinHandle<Context>,
}

impl ShaStream {
    pub(super) fn new(algorithm: ChecksumAlgorithm) -> Self {
        let state = sha_of(algorithm);
        Self { state, seen: 0, away: None, queue: Vec::new(), queued: 0 }
    }

    pub(super) async fn update(&mut self, bytes: Bytes) {
        self.seen = self.seen.saturating_add(bytes.len());
        if self.seen <= INLINE_BYTES {
            self.state.update(&bytes);
            return;
        }
        self.queued += bytes.len();
        self.queue.push(bytes);
        let done = self.away.as_ref().is_none_or(|batch| batch.task.is_finished());
        if self.queued >= QUEUE_BYTES || (self.queued >= BATCH_BYTES && done) {
            self.bring_back().await;
            self.send_away();
        }
    }

    async fn bring_back(&mut self) {
        let Some(ShaBatch { bytes, task }) = &mut self.away else { return };
        match task.await {
            Ok(state) => self.state = state,
            // The blocking threads are shutting down. Our copy of the state is as it was before.
            Err(_) => bytes.iter().for_each(|bytes| self.state.update(bytes)),
        }
        self.away = None;
    }

    fn send_away(&mut self) {
        let bytes = std::mem::take(&mut self.queue);
        self.queued = 0;
        let (mut state, batch) = (self.state.clone(), bytes.clone());
        let task = tokio::task::spawn_blocking(move || {
            batch.iter().for_each(|bytes| state.update(bytes));
            state
        });
        self.away = Some(ShaBatch { bytes, task });
    }

    pub(super) async fn settle(&mut self) {
        self.bring_back().await;
        if self.queued >= BATCH_BYTES {
            self.send_away();
            self.bring_back().await;
        }
        self.queue.drain(..).for_each(|bytes| self.state.update(&bytes));
        self.queued = 0;
    }

    pub(super) async fn finish(mut self) -> Digest {
        self.settle().await;
        self.state.finish()
    }
}
