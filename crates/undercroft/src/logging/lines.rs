//! A destination of log lines.
//!
//! Access lines go through a bounded queue to a thread that writes them in batches: a system call for each would cost a twentieth of a small
//! request, and a destination that hangs must not stall requests. All other lines are written at once, behind the queued ones.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// How long the writer lets a batch grow.
const BATCH_WAIT: Duration = Duration::from_millis(100);
/// A queue of this size wakes the writer early.
const BATCH_BYTES: usize = 64 << 10;
/// Lines beyond this size of the queue are dropped: about 20,000 fit.
const QUEUE_MAX_BYTES: usize = 4 << 20;
const LOST: &str = "undercroft_access_log_lost_lines_total";

/// A destination. A clone is another handle of the same.
#[derive(Clone)]
pub(super) struct Lines(Arc<Shared>);

struct Shared {
    /// Held during writes, and locked before `queue`.
    out: Mutex<Box<dyn Write + Send>>,
    queue: Mutex<Queue>,
    queued: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    /// Whether the writer thread has taken up lines that it has not written yet.
    is_writing: bool,
    /// Lines lost since the last report.
    lost: u64,
}

impl Lines {
    /// Starts the thread that writes queued lines to `out`.
    pub(super) fn new(out: impl Write + Send + 'static) -> io::Result<Self> {
        let lines = Self(Arc::new(Shared {
            out: Mutex::new(Box::new(out)),
            queue: Mutex::default(),
            queued: Condvar::new(),
            written: Condvar::new(),
        }));
        let writer = lines.clone();
        runtime::spawn_thread("log", move || writer.write_batches())?.detach();
        Ok(lines)
    }

    /// Queues a line, or drops it when the queue is full. Never waits for the destination.
    pub(super) fn queue(&self, line: &[u8]) {
        let mut queue = self.0.queue.lock();
        let before = queue.bytes.len();
        if before + line.len() > QUEUE_MAX_BYTES {
            return queue.lose(1);
        }
        queue.bytes.extend_from_slice(line);
        if before == 0 || (before < BATCH_BYTES && queue.bytes.len() >= BATCH_BYTES) {
            self.0.queued.notify_one();
        }
    }

    /// Writes the queued lines and then `line`.
    pub(super) fn write_now(&self, line: &[u8]) -> io::Result<()> {
        let mut out = self.0.out.lock();
        let mut batch = std::mem::take(&mut self.0.queue.lock().bytes);
        let queued = batch.len();
        batch.extend_from_slice(line);
        if batch.is_empty() {
            return Ok(());
        }
        out.write_all(&batch).and_then(|()| out.flush()).inspect_err(|_| {
            let lines = batch[..queued].iter().filter(|byte| **byte == b'\n').count();
            self.0.queue.lock().lose(lines as u64);
        })
    }

    /// Waits at most `limit` until the queued lines are written.
    pub(super) fn drain(&self, limit: Duration) {
        let mut queue = self.0.queue.lock();
        self.0.queued.notify_one();
        let is_pending = |queue: &mut Queue| queue.is_writing || !queue.bytes.is_empty();
        self.0.written.wait_while_for(&mut queue, is_pending, limit);
    }

    fn write_batches(&self) {
        let mut is_failing = false;
        loop {
            self.await_batch();
            let written = self.write_now(&[]);
            let mut queue = self.0.queue.lock();
            queue.is_writing = false;
            let lost = if written.is_ok() { std::mem::take(&mut queue.lost) } else { 0 };
            drop(queue);
            self.0.written.notify_all();
            match &written {
                Err(error) if !is_failing => {
                    tracing::warn!(%error, "the access log cannot be written: requests go on, and their lines are lost");
                }
                Ok(()) if lost > 0 => tracing::warn!(lost, "the access log has lost lines"),
                _ => {}
            }
            is_failing = written.is_err();
        }
    }

    fn await_batch(&self) {
        let mut queue = self.0.queue.lock();
        while queue.bytes.is_empty() {
            // Another thread may have written the queue.
            self.0.written.notify_all();
            self.0.queued.wait(&mut queue);
        }
        queue.is_writing = true;
        if queue.bytes.len() < BATCH_BYTES {
            self.0.queued.wait_for(&mut queue, BATCH_WAIT);
        }
    }
}

impl Queue {
    fn lose(&mut self, lines: u64) {
        self.lost += lines;
        metrics::counter!(LOST).increment(lines);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// Hangs while a test holds its lock, and is full while it has no buffer.
    #[derive(Clone)]
    struct Out(Arc<Mutex<Option<Vec<u8>>>>);

    impl Write for Out {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().as_mut().ok_or(io::ErrorKind::StorageFull)?.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn destination(buffer: Option<Vec<u8>>) -> (Out, Lines) {
        let out = Out(Arc::new(Mutex::new(buffer)));
        (out.clone(), Lines::new(out).expect("a thread"))
    }

    #[test]
    fn lines_keep_their_order_and_none_is_left() {
        let (out, lines) = destination(Some(Vec::new()));
        lines.queue(b"a\n");
        lines.queue(b"b\n");
        lines.write_now(b"c\n").expect("it is written");
        assert_eq!(*out.0.lock(), Some(b"a\nb\nc\n".to_vec()));
        lines.queue(b"d\n");
        lines.drain(LONG);
        assert_eq!(*out.0.lock(), Some(b"a\nb\nc\nd\n".to_vec()));
    }

    #[test]
    fn a_hanging_destination_costs_lines_and_no_time() {
        let (out, lines) = destination(Some(Vec::new()));
        let hanging = out.0.lock();
        (0..3 * QUEUE_MAX_BYTES / 1024).for_each(|_| lines.queue(&[b'x'; 1024]));
        lines.drain(Duration::from_millis(1));
        drop(hanging);
        lines.drain(LONG);
        let written = out.0.lock().as_ref().map_or(0, Vec::len);
        assert!((QUEUE_MAX_BYTES..=2 * QUEUE_MAX_BYTES).contains(&written), "{written}");
    }

    #[test]
    fn a_full_destination_is_used_again_when_it_has_room() {
        let (out, lines) = destination(None);
        lines.queue(b"a\nb\n");
        lines.drain(LONG);
        assert_eq!(lines.0.queue.lock().lost, 2);
        *out.0.lock() = Some(Vec::new());
        lines.queue(b"c\n");
        lines.drain(LONG);
        assert_eq!(*out.0.lock(), Some(b"c\n".to_vec()));
    }
}
