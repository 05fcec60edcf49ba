//! The bounded queue in front of a destination, and the thread that writes it.
//!
//! Access lines wait for a batch to grow: a system call for each would cost a twentieth of a small request. Any other line wakes the thread
//! at once.

use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::{FileRotation, LogDestination};

/// The time for which the writer lets a batch of access lines grow.
const BATCH_WAIT: Duration = Duration::from_millis(100);
/// A queue of this size wakes the writer early.
const BATCH_BYTES: usize = 64 << 10;
/// Access lines beyond this size of the queue are dropped: about 20,000 fit.
const ACCESS_MAX_BYTES: usize = 4 << 20;
/// Messages have more room, so that access lines cannot displace an error.
const MESSAGES_MAX_BYTES: usize = 5 << 20;

/// Decides how long a line may wait, and which metric counts its loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineKind {
    Access,
    Message,
}

/// A handle of a queue.
#[derive(Clone)]
pub(crate) struct LineQueue(Arc<SharedQueue>);

#[derive(Default)]
struct SharedQueue {
    state: Mutex<QueueState>,
    queued: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct QueueState {
    batch: LineBatch,
    /// Whether the writer has taken up lines that it has not written yet.
    is_writing: bool,
    /// Lines lost since the last report.
    lost: u64,
}

#[derive(Default)]
struct LineBatch {
    bytes: Vec<u8>,
    /// The places in `bytes` that are no access lines.
    messages: Vec<Range<usize>>,
}

impl LineQueue {
    /// Starts the thread that writes to `out`. It calls `on_failure` for the first of a run of failed writes.
    pub(crate) fn start(
        out: Box<dyn Write + Send>,
        on_failure: fn(&io::Error),
    ) -> io::Result<Self> {
        let queue = Self(Arc::default());
        let (writer, out) = (queue.clone(), BatchWriter { out, is_mid_line: false });
        runtime::spawn_essential("log", move || writer.write_batches(out, on_failure))?.detach();
        Ok(queue)
    }

    /// Queues a line, or drops it when the queue is full. Never waits for the destination.
    pub(crate) fn push(&self, kind: LineKind, line: &[u8]) {
        let mut state = self.0.state.lock();
        let is_message = kind == LineKind::Message;
        let (start, end) = (state.batch.bytes.len(), state.batch.bytes.len() + line.len());
        if end > if is_message { MESSAGES_MAX_BYTES } else { ACCESS_MAX_BYTES } {
            return state.lose(kind, 1);
        }
        state.batch.bytes.extend_from_slice(line);
        if is_message {
            state.batch.messages.push(start..end);
        }
        if is_message || start == 0 || (start < BATCH_BYTES && end >= BATCH_BYTES) {
            self.0.queued.notify_one();
        }
    }

    /// Waits at most `limit` until the queued lines are written.
    pub(crate) fn drain(&self, limit: Duration) {
        let mut state = self.0.state.lock();
        self.0.queued.notify_one();
        let is_pending = |state: &mut QueueState| state.is_writing || !state.batch.bytes.is_empty();
        self.0.written.wait_while_for(&mut state, is_pending, limit);
    }

    fn write_batches(&self, mut out: BatchWriter, on_failure: fn(&io::Error)) {
        let mut is_failing = false;
        loop {
            let batch = self.await_batch();
            let mut rest = batch.bytes.as_slice();
            let written = out.write(&mut rest);
            match &written {
                Ok(()) => {
                    let lost = std::mem::take(&mut self.0.state.lock().lost);
                    if lost > 0 {
                        tracing::warn!(lost, "a log has lost lines: it was full or too slow");
                    }
                }
                Err(error) => {
                    self.0.state.lock().lose_from(&batch, batch.bytes.len() - rest.len());
                    if !is_failing {
                        on_failure(error);
                    }
                }
            }
            is_failing = written.is_err();
            self.0.state.lock().is_writing = false;
            self.0.written.notify_all();
        }
    }

    fn await_batch(&self) -> LineBatch {
        let mut state = self.0.state.lock();
        self.0.queued.wait_while(&mut state, |state| state.batch.bytes.is_empty());
        state.is_writing = true;
        if state.batch.messages.is_empty() && state.batch.bytes.len() < BATCH_BYTES {
            self.0.queued.wait_for(&mut state, BATCH_WAIT);
        }
        std::mem::take(&mut state.batch)
    }
}

impl QueueState {
    fn lose(&mut self, kind: LineKind, lines: usize) {
        self.lost += lines as u64;
        let counter = match kind {
            LineKind::Access => metrics::counter!("undercroft_access_log_lost_lines_total"),
            LineKind::Message => metrics::counter!("undercroft_log_lost_lines_total"),
        };
        counter.increment(lines as u64);
    }

    /// Counts the lines of `batch` that end after the first `written` bytes.
    fn lose_from(&mut self, batch: &LineBatch, written: usize) {
        let lines = |place: &Range<usize>| {
            let unwritten = batch.bytes.get(place.start.max(written)..place.end);
            unwritten.unwrap_or_default().iter().filter(|byte| **byte == b'\n').count()
        };
        let messages = batch.messages.iter().map(lines).sum();
        self.lose(LineKind::Message, messages);
        self.lose(LineKind::Access, lines(&(0..batch.bytes.len())) - messages);
    }
}

/// Writes lines to a destination, and may wait for it.
pub struct BatchWriter {
    out: Box<dyn Write + Send>,
    /// Set when a full disk has cut a line; the next batch then begins on a new one.
    is_mid_line: bool,
}

impl BatchWriter {
    /// Opens `destination`; `rotation` applies to a file.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn open(destination: &LogDestination, rotation: Option<FileRotation>) -> io::Result<Self> {
        Ok(Self { out: destination.open(rotation)?, is_mid_line: false })
    }

    /// Advances `rest` by the bytes that the destination takes.
    ///
    /// # Errors
    /// Those of the destination.
    pub fn write(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        if self.is_mid_line {
            self.out.write_all(b"\n")?;
            self.is_mid_line = false;
        }
        while !rest.is_empty() {
            match self.out.write(rest) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(len) => {
                    let (written, left) = rest.split_at(len);
                    (self.is_mid_line, *rest) = (!written.ends_with(b"\n"), left);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::LineKind::{Access, Message};
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// Bytes and a capacity. Writes hang while a test holds the lock.
    #[derive(Clone)]
    struct TestDisk(Arc<Mutex<(Vec<u8>, usize)>>);

    impl Write for TestDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let (stored, capacity) = &mut *self.0.lock();
            match bytes.len().min(*capacity - stored.len()) {
                0 => Err(ErrorKind::StorageFull.into()),
                len => stored.write(&bytes[..len]),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn destination(capacity: usize) -> (TestDisk, LineQueue) {
        let disk = TestDisk(Arc::new(Mutex::new((Vec::new(), capacity))));
        (disk.clone(), LineQueue::start(Box::new(disk), |_| {}).expect("a thread"))
    }

    #[test]
    fn lines_keep_their_order_and_none_is_left() {
        let (disk, queue) = destination(usize::MAX);
        for (kind, line) in [(Access, b"a\n"), (Message, b"b\n"), (Access, b"c\n")] {
            queue.push(kind, line);
        }
        queue.drain(LONG);
        assert_eq!(disk.0.lock().0, b"a\nb\nc\n");
    }

    #[test]
    fn a_hanging_destination_costs_access_lines_and_keeps_messages() {
        let (disk, queue) = destination(usize::MAX);
        let hanging = disk.0.lock();
        let line = [[b'x'; 1023].as_slice(), b"\n"].concat();
        (0..3 * ACCESS_MAX_BYTES / 1024).for_each(|_| queue.push(Access, &line));
        queue.push(Message, b"error\n");
        queue.drain(Duration::from_millis(1));
        assert!(queue.0.state.lock().lost >= (ACCESS_MAX_BYTES / 1024) as u64);
        drop(hanging);
        queue.drain(LONG);
        let written = &disk.0.lock().0;
        assert!((ACCESS_MAX_BYTES..=2 * MESSAGES_MAX_BYTES).contains(&written.len()));
        assert!(written.ends_with(b"error\n"));
    }

    #[test]
    fn a_full_destination_is_used_again_when_it_has_room() {
        let (disk, queue) = destination(3);
        for (kind, line) in [(Access, b"a\n"), (Message, b"b\n"), (Access, b"c\n")] {
            queue.push(kind, line);
        }
        queue.drain(LONG);
        assert_eq!(queue.0.state.lock().lost, 2);
        disk.0.lock().1 = usize::MAX;
        queue.push(Access, b"d\n");
        queue.drain(LONG);
        assert_eq!(disk.0.lock().0, b"a\nb\nd\n");
        assert_eq!(queue.0.state.lock().lost, 0, "the loss is reported once");
    }
}
