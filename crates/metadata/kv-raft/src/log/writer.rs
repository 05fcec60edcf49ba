//! The one thread that writes a log: it takes everything that is queued, writes it at once, syncs once, and calls
//! everybody back.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use runtime::Entropy;
use runtime::disk::{Disk, File, Lock};
use tokio::sync::watch;

use super::error::{LogError, OpenError, is_full};
use super::format::{
    ALIGN_BYTES, EntryId, HEADER_BYTES, Header, Op, RECORD_BYTES, Record, Stamp, State, Tag,
    encode_header, encode_record, payload_sum,
};
use super::memory::{Entry, Place, Segment};
use super::recover::{Tail, segment_path};
use super::{LogOptions, Shared, Task, Work};

/// A group ends here even when more is queued.
const GROUP_BYTES: u64 = 8 << 20;

/// The log writes blank bytes twice. That pays only if at least this many groups fit into them.
const GROUPS_PER_BLANK_MIN: u64 = 8;

const LOCK_FILE: &str = "lock";

/// What failed, and how.
type Failure = (&'static str, io::Error);

/// The thread's own state.
pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) stamp: Stamp,
    pub(super) options: LogOptions,
    /// What was written adds up to this.
    pub(super) state: State,
    pub(super) tail: Tail,
    /// Let go before the end is told.
    pub(super) _lock: Box<dyn Lock>,
    pub(super) _end: watch::Sender<()>,
}

/// Also when the thread panics: nobody waits for an answer that will not come.
impl Drop for Writer {
    fn drop(&mut self) {
        self.fail(Vec::new(), LogError::Closed);
    }
}

/// Holds the log in `dir` against other processes.
pub(super) fn lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Lock>, OpenError> {
    let path = dir.join(LOCK_FILE);
    disk.lock(&path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => OpenError::InUse { dir: dir.to_owned() },
        _ => OpenError::io("lock", &path, &error),
    })
}

/// Makes the first segment of a new log, durably.
pub(super) fn create_first(
    disk: &dyn Disk,
    dir: &Path,
    stamp: Stamp,
    salt: u64,
) -> Result<(), OpenError> {
    let header = Header { stamp, number: 1, salt, state: State::default(), before: 0 };
    let made = create(disk, dir, &header);
    made.map(drop).map_err(|(call, error)| OpenError::io(call, &segment_path(dir, 1), &error))
}

/// Makes a segment's file, durably.
fn create(disk: &dyn Disk, dir: &Path, header: &Header) -> Result<(Segment, Tag), Failure> {
    let path = segment_path(dir, header.number);
    let file = disk.create(&path).map_err(|e| ("create", e))?;
    let (bytes, tag) = encode_header(header);
    file.write_at(&[IoSlice::new(&bytes)], 0).map_err(|e| ("write", e))?;
    file.sync().map_err(|e| ("sync", e))?;
    disk.sync_dir(dir).map_err(|e| ("sync the directory of", e))?;
    let after = header.state.last.map(|last| last.index);
    Ok((Segment { number: header.number, salt: header.salt, after, path, file }, tag))
}

/// The bytes of a group, apart from the payloads, and what they say.
struct Group<'a> {
    tail: Tail,
    begin: u64,
    heads: Vec<[u8; RECORD_BYTES]>,
    /// For each head.
    payloads: Vec<&'a [u8]>,
    ops: Vec<(Op, Place)>,
    /// Zeroes behind the last record.
    blank_bytes: usize,
}

impl<'a> Group<'a> {
    fn new(tail: &Tail) -> Self {
        Self {
            begin: tail.end,
            tail: tail.clone(),
            heads: Vec::new(),
            payloads: Vec::new(),
            ops: Vec::new(),
            blank_bytes: 0,
        }
    }

    fn add(&mut self, op: Op, payload: &'a [u8]) {
        let Tail { segment, end, tag, .. } = &mut self.tail;
        let record = Record {
            op,
            before: *tag,
            // The bounds of groups and of entries keep this far below the limit.
            group: u32::try_from(*end - self.begin).unwrap_or(u32::MAX),
            len: payload.len() as u32,
            payload_sum: payload_sum(payload),
        };
        let (head, next_tag) = encode_record(&record, segment.salt, *end);
        self.ops.push((op, Place { segment: segment.number, offset: *end }));
        self.heads.push(head);
        self.payloads.push(payload);
        *tag = next_tag;
        *end += record.disk_len();
    }

    fn add_entry(&mut self, entry: &'a Entry) {
        self.add(Op::Entry { id: entry.id, kind: entry.kind }, &entry.payload);
    }

    /// Ends the group with zeroes if it is small and extends the file. They stop where the segment is full, so that a seal
    /// ends its file.
    fn add_blank(&mut self, options: &LogOptions) {
        let Tail { end, blank_end, .. } = self.tail;
        if end > blank_end && self.len() <= options.blank_bytes / GROUPS_PER_BLANK_MIN {
            let len = options.blank_bytes.min(options.segment_bytes.saturating_sub(end));
            self.blank_bytes = len as usize;
            self.tail.blank_end = end + len;
        }
    }

    /// Writes it and syncs.
    fn write(&self) -> Result<(), Failure> {
        const ZEROES: [u8; ALIGN_BYTES] = [0; ALIGN_BYTES];
        let mut buffers = Vec::with_capacity(3 * self.heads.len());
        for (head, payload) in self.heads.iter().zip(&self.payloads) {
            buffers.push(IoSlice::new(head));
            if !payload.is_empty() {
                buffers.push(IoSlice::new(payload));
            }
            let padding = payload.len().next_multiple_of(ALIGN_BYTES) - payload.len();
            buffers.extend(ZEROES.get(..padding).filter(|z| !z.is_empty()).map(IoSlice::new));
        }
        let file: &dyn File = &*self.tail.segment.file;
        file.write_at(&buffers, self.begin).map_err(|e| ("write", e))?;
        self.write_blank(file).map_err(|e| ("write", e))?;
        file.sync().map_err(|e| ("sync", e))
    }

    /// Writes the zeroes, and ignores a full disk: the records do not need them, and a purge must still succeed.
    fn write_blank(&self, file: &dyn File) -> io::Result<()> {
        if self.blank_bytes == 0 {
            return Ok(());
        }
        match file.write_zeroes(self.tail.end, self.blank_bytes) {
            Err(error) if is_full(&error) => Ok(()),
            written => written,
        }
    }

    fn len(&self) -> u64 {
        self.tail.end - self.begin
    }
}

impl Writer {
    /// The thread's body.
    pub(super) fn run(mut self) {
        while let Some((tasks, committed)) = self.take() {
            if let Err(error) = self.write(&tasks, committed) {
                tracing::error!(%error, "the raft log has stopped");
                self.fail(tasks, error);
                return;
            }
            if let Some(last) = tasks.last() {
                self.shared.inner.lock().written_task = last.number;
            }
            for done in tasks.into_iter().filter_map(|task| task.done) {
                done(Ok(()));
            }
        }
        self.mark();
    }

    /// Waits for work, and takes as much as makes a group; `None` when the log is closed and nothing is left.
    fn take(&self) -> Option<(Vec<Task>, Option<EntryId>)> {
        let mut inner = self.shared.inner.lock();
        while inner.queue.is_empty() {
            if inner.closed {
                return None;
            }
            self.shared.work.wait(&mut inner);
        }
        let (mut tasks, mut bytes) = (Vec::new(), 0);
        while bytes < GROUP_BYTES {
            let Some(task) = inner.queue.pop_front() else { break };
            bytes += task.work.bytes();
            tasks.push(task);
        }
        // A hint never costs a sync of its own, and never stands before the entries that it is about.
        let adds =
            |task: &Task| matches!(&task.work, Work::Entries(entries) if !entries.is_empty());
        let takes_hint = inner.queue.is_empty() && tasks.iter().any(adds);
        let hint = if takes_hint { inner.committed.take() } else { None };
        Some((tasks, hint))
    }

    /// Makes the tasks durable.
    fn write(&mut self, tasks: &[Task], committed: Option<EntryId>) -> Result<(), LogError> {
        if self.tail.end >= self.options.segment_bytes {
            self.roll()?;
        }
        let mut group = Group::new(&self.tail);
        for task in tasks {
            match &task.work {
                Work::Entries(entries) => entries.iter().for_each(|entry| group.add_entry(entry)),
                Work::Op(op) => group.add(*op, &[]),
            }
        }
        if let Some(id) = committed {
            group.add(Op::Committed(id), &[]);
        }
        if group.heads.is_empty() {
            return Ok(());
        }
        group.add_blank(&self.options);
        self.put(&group)?;
        self.written(&group, tasks.last().map_or(0, |task| task.number));
        if group.ops.iter().any(|(op, _)| matches!(op, Op::Purge(_))) {
            self.drop_purged();
        }
        Ok(())
    }

    /// Writes a group and syncs; from then on the next one follows it.
    fn put(&mut self, group: &Group<'_>) -> Result<(), LogError> {
        let written = group.write();
        written.map_err(|(call, e)| LogError::write(call, &self.tail.segment.path, &e))?;
        self.tail = group.tail.clone();
        for (op, _) in &group.ops {
            // It was taken when it was asked for.
            let _ = self.state.step(op);
        }
        Ok(())
    }

    /// Shows what is durable to those who read.
    fn written(&self, group: &Group<'_>, task: u64) {
        let mut inner = self.shared.inner.lock();
        for (op, place) in &group.ops {
            match op {
                Op::Entry { id, .. } => {
                    inner.index.note(id.index, *place, self.options.sparse_bytes);
                }
                Op::Truncate { last } => {
                    inner.index.cut(last.map_or(0, |last| last.index.saturating_add(1)));
                }
                _ => {}
            }
        }
        inner.recent.shrink(task, self.shared.recent_bytes);
        inner.status.syncs += 1;
        inner.status.written_bytes += group.len();
        inner.status.payload_bytes += group.payloads.iter().map(|p| p.len() as u64).sum::<u64>();
    }

    /// Begins a new segment. Its file is durable before the old one is sealed, and the seal before anything is
    /// written to it: a seal without successor, and records without a seal before them, are damage.
    fn roll(&mut self) -> Result<(), LogError> {
        let number = self.tail.segment.number + 1;
        let header = Header {
            stamp: self.stamp,
            number,
            salt: self.entropy.nonzero_u64(),
            state: self.state,
            before: self.tail.tag,
        };
        let dir = &self.shared.dir;
        let (segment, tag) = create(&*self.disk, dir, &header)
            .map_err(|(call, e)| LogError::write(call, &segment_path(dir, number), &e))?;
        let segment = Arc::new(segment);
        let mut seal = Group::new(&self.tail);
        seal.add(Op::Seal { next: number }, &[]);
        self.put(&seal)?;
        self.tail = Tail { segment: segment.clone(), end: HEADER_BYTES as u64, tag, blank_end: 0 };
        let mut inner = self.shared.inner.lock();
        inner.segments.insert(number, segment);
        inner.status.segments = inner.segments.len();
        inner.status.syncs += 2;
        inner.status.written_bytes += HEADER_BYTES as u64 + seal.len();
        Ok(())
    }

    /// Removes the segments whose entries are all purged, durably. If a power cut brings some of them back, the next
    /// start removes them.
    fn drop_purged(&self) {
        let purged = self.state.purged.map(|id| id.index);
        let gone = {
            let mut inner = self.shared.inner.lock();
            // The newest one that everything purged stands before.
            let mut ascending = inner.segments.values().rev();
            let keep = ascending.find(|segment| segment.after <= purged);
            let Some(keep) = keep.map(|segment| segment.number) else { return };
            let kept = inner.segments.split_off(&keep);
            inner.index.drop_before(keep);
            inner.status.segments = kept.len();
            std::mem::replace(&mut inner.segments, kept)
        };
        for segment in gone.values() {
            if let Err(error) = self.disk.remove(&segment.path) {
                // Room is lost until the next start, and nothing else.
                tracing::warn!(path = %segment.path.display(), %error, "a purged segment stays");
            }
        }
    }

    /// Says at the end of an orderly life that all before is durable, so that the next one can tell damage in it
    /// from a torn end. Not needed: when it fails, the log is as after a power cut.
    fn mark(&mut self) {
        let committed = self.shared.inner.lock().committed.take();
        let mut group = Group::new(&self.tail);
        if let Some(id) = committed {
            group.add(Op::Committed(id), &[]);
        }
        group.add(Op::Mark, &[]);
        if let Err(error) = self.put(&group) {
            return tracing::warn!(%error, "the raft log was closed without a mark");
        }
        let Tail { segment, end, blank_end, .. } = &self.tail;
        if blank_end > end {
            // The next start cuts the zeroes if this fails or is lost.
            let _ = segment.file.set_len(*end);
        }
    }

    /// Nothing is written any more. Tells everybody who waits.
    fn fail(&self, tasks: Vec<Task>, error: LogError) {
        let rest = {
            let mut inner = self.shared.inner.lock();
            inner.failed.get_or_insert(error.clone());
            std::mem::take(&mut inner.queue)
        };
        for done in tasks.into_iter().chain(rest).filter_map(|task| task.done) {
            done(Err(error.clone()));
        }
    }
}
