//! The spans of a request's trace that concern memory and drives. Without a collector each costs one comparison.

use std::time::Duration;

use runtime::{Clock, SPANS};
use tracing::field::Empty;
use tracing::{Span, info_span};
use types::DriveId;

/// Memory for a body is waited for.
pub(crate) fn memory() -> Span {
    info_span!(target: SPANS, "memory.acquire")
}

/// Drives are chosen for a blob, and probed if that was long ago.
pub(crate) fn placement() -> Span {
    info_span!(target: SPANS, "shards.place")
}

/// The span of one read of stripes from a drive.
pub(crate) fn shard_read(drive: DriveId, index: u8, stripes: usize) -> Span {
    info_span!(target: SPANS, "shard.read", %drive, shard = index, stripes, hedged = Empty, error = Empty)
}

/// A shard on its way to its drive: a span from its beginning until it is durable or lost. A drive waits for the client in
/// between; so the span also says how long the drive itself was busy.
pub(crate) struct ShardWrite {
    span: Span,
    busy: Duration,
    /// Since when the drive has been asked for something.
    asked: Option<Duration>,
}

impl ShardWrite {
    /// It begins now.
    pub(crate) fn begin(drive: DriveId, index: u8) -> Self {
        let span = info_span!(target: SPANS, "shard.write", %drive, shard = index, busy_ms = Empty, error = Empty);
        Self { span, busy: Duration::ZERO, asked: None }
    }

    /// Starts timing a call to the drive.
    pub(crate) fn asks(&mut self, clock: &dyn Clock) {
        if !self.span.is_disabled() {
            self.asked = Some(clock.monotonic());
        }
    }

    /// Stops timing the call.
    pub(crate) fn done(&mut self, clock: &dyn Clock) {
        if let Some(asked) = self.asked.take() {
            self.busy += clock.monotonic().saturating_sub(asked);
        }
    }
}

impl Drop for ShardWrite {
    fn drop(&mut self) {
        if self.span.is_disabled() {
            return;
        }
        self.span.record("busy_ms", self.busy.as_secs_f64() * 1000.0);
        if self.asked.is_some() {
            self.span.record("error", "the drive failed, or was not waited for");
        }
    }
}
