//! The bounded queue between requests and the writer.

use metrics::Counter;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A queue of this size is worth a write of its own.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// The size of the queue up to which it takes a line. Reads and denials cannot displace a change, and tenants cannot displace an operator.
#[derive(Clone, Copy)]
pub(crate) enum LinePriority {
    /// About 20,000 lines.
    Usual = 8 << 20,
    Change = 9 << 20,
    Operator = 10 << 20,
}

pub(crate) struct LineQueue {
    state: Mutex<QueueState>,
    changed: Notify,
    lost_total: Counter,
}

#[derive(Default)]
struct QueueState {
    batch: LineBatch,
    /// Lines that the queue has taken and the writer has not finished with.
    undelivered: u64,
    is_closed: bool,
}

#[derive(Default)]
pub(crate) struct LineBatch {
    pub(crate) bytes: Vec<u8>,
    /// Lines that did not fit.
    pub(crate) lost: u64,
}

impl LineQueue {
    pub(crate) fn new() -> Self {
        let lost_total = metrics::counter!("undercroft_audit_lost_lines_total");
        Self { state: Mutex::default(), changed: Notify::new(), lost_total }
    }

    /// Queues a line, or drops it when the queue is full.
    pub(crate) fn push(&self, priority: LinePriority, line: &[u8]) {
        let mut state = self.state.lock();
        let (start, end) = (state.batch.bytes.len(), state.batch.bytes.len() + line.len());
        if end > priority as usize || state.is_closed {
            state.batch.lost += 1;
            return self.count_lost(1);
        }
        state.batch.bytes.extend_from_slice(line);
        state.undelivered += 1;
        if start == 0 || (start < BATCH_BYTES && end >= BATCH_BYTES) {
            self.changed.notify_one();
        }
    }

    /// Waits until the queue holds `bytes` or is closed. Only the writer calls it.
    pub(crate) async fn wait_for(&self, bytes: usize) {
        let is_ready = || {
            let state = self.state.lock();
            state.is_closed || state.batch.bytes.len() >= bytes
        };
        while !is_ready() {
            self.changed.notified().await;
        }
    }

    /// Empties the queue, and tells whether this batch is the last.
    pub(crate) fn take(&self) -> (LineBatch, bool) {
        let mut state = self.state.lock();
        (std::mem::take(&mut state.batch), state.is_closed)
    }

    /// Records that the writer has finished with `lines` lines.
    pub(crate) fn settle(&self, lines: u64) {
        self.state.lock().undelivered -= lines;
    }

    pub(crate) fn count_lost(&self, lines: u64) {
        self.lost_total.increment(lines);
    }

    pub(crate) fn undelivered(&self) -> u64 {
        self.state.lock().undelivered
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }
}
