//! The task that moves lines from the queue to the destination, and retries with back-off.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use runtime::{Backoff, Clock, timeout};

use crate::destination::{OpenDestination, WriteFailure};
use crate::line::AuditLine;
use crate::queue::{BATCH_BYTES, LineQueue};

/// The time for which a batch may grow.
const BATCH_WAIT: Duration = Duration::from_millis(100);
/// The largest write, and so the largest body for a webhook. Proxies often refuse more than 1 MiB.
const WRITE_MAX_BYTES: usize = 512 << 10;
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Runs until the queue is closed and written.
pub(crate) async fn run(
    queue: Arc<LineQueue>,
    destination: OpenDestination,
    clock: Arc<dyn Clock>,
) {
    let mut writer = QueueWriter { queue, destination, clock, is_failing: false };
    let mut unannounced = 0;
    loop {
        writer.queue.wait_for(1).await;
        timeout(&*writer.clock, BATCH_WAIT, writer.queue.wait_for(BATCH_BYTES)).await;
        let (batch, is_last) = writer.queue.take();
        unannounced += batch.lost;
        let mut rest = Bytes::from(batch.bytes);
        while !rest.is_empty() {
            let piece = rest.split_to(piece_len(&rest, WRITE_MAX_BYTES));
            let lines = piece.iter().filter(|byte| **byte == b'\n').count() as u64;
            if !writer.write(piece).await {
                writer.queue.count_lost(lines);
                unannounced += lines;
            }
            writer.queue.settle(lines);
        }
        if unannounced > 0 {
            let line = AuditLine::loss(unannounced, writer.clock.now()).to_json();
            if writer.write(line.into()).await {
                tracing::warn!(lost = unannounced, "the audit log has lost lines");
                unannounced = 0;
            }
        }
        if is_last {
            return;
        }
    }
}

/// The length of the whole lines within `max_bytes`, or of the first line if that is longer.
fn piece_len(lines: &[u8], max_bytes: usize) -> usize {
    let is_end = |byte: &u8| *byte == b'\n';
    let head = lines.get(..max_bytes).unwrap_or(lines);
    let end = head.iter().rposition(is_end).or_else(|| lines.iter().position(is_end));
    end.map_or(lines.len(), |end| end + 1)
}

struct QueueWriter {
    queue: Arc<LineQueue>,
    destination: OpenDestination,
    clock: Arc<dyn Clock>,
    /// Set during a run of failures, of which only the first is logged.
    is_failing: bool,
}

impl QueueWriter {
    /// Retries until the destination takes the lines. Returns `false` if it rejects them.
    async fn write(&mut self, mut lines: Bytes) -> bool {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let Err(failure) = self.destination.write(&mut lines).await else {
                if std::mem::take(&mut self.is_failing) {
                    tracing::info!("the audit log is written again");
                }
                return true;
            };
            metrics::counter!("undercroft_audit_failed_writes_total").increment(1);
            if !std::mem::replace(&mut self.is_failing, true) {
                tracing::error!(error = %failure, "the audit log cannot be written: check its destination");
            }
            if matches!(failure, WriteFailure::Rejected(_)) {
                return false;
            }
            if self.queue.is_closed() {
                self.clock.sleep(PAUSE_MIN).await;
            } else {
                // A shutdown ends the pause.
                timeout(&*self.clock, backoff.next_pause(), self.queue.wait_for(usize::MAX)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_whole_lines() {
        assert_eq!([1, 3, 5, 6, 99].map(|max| piece_len(b"ab\ncd\n", max)), [3, 3, 3, 6, 6]);
    }
}
