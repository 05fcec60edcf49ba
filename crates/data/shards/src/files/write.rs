//! Writing a large shard: a queue that is bounded in frames, emptied by the write threads.
//!
//! Writes go past the page cache: copying into it costs more processor time than all the rest of a write, it
//! pushes out what is being read, and the sync at the end would find everything still to do. In return, the first read after a
//! write comes from the disk.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use runtime::disk::File;
use tokio::sync::{Semaphore, oneshot};

use super::gather::WRITE_FRAMES;
use super::{Files, encode_header, file_bytes};
use crate::drive::Reservation;
use crate::{Frame, ShardError, ShardHeader};

/// Frames that may wait for one shard: 4 MiB.
pub(crate) const QUEUE_FRAMES: usize = 64;

/// A file is preallocated by as much as it has written, within these bounds. So an upload that announces much and sends
/// little holds little room.
const EXTENT_MIN_BYTES: u64 = 8 << 20;
const EXTENT_MAX_BYTES: u64 = 64 << 20;
/// One preallocation takes at most this part of the room that the shard leaves, so that it never gets a write refused.
const EXTENT_ROOM_PART: u64 = 16;

/// A large shard on its way to the disk.
pub(crate) struct LargeFile {
    files: Arc<Files>,
    header: ShardHeader,
    queue: Mutex<Queue>,
    /// Room in the queue, in frames.
    pub(crate) room: Semaphore,
    /// Used by the one thread that serves this file at a time.
    output: Mutex<Option<Output>>,
    reservation: Reservation,
}

#[derive(Default)]
struct Queue {
    frames: VecDeque<Frame>,
    ending: Option<Ending>,
    /// Somebody serves this file, or will.
    is_scheduled: bool,
    failure: Option<ShardError>,
}

enum Ending {
    Commit(oneshot::Sender<Result<(), ShardError>>),
    Abandon,
}

struct Output {
    path: PathBuf,
    file: Box<dyn File>,
    /// Bytes in the file: whole blocks.
    written: u64,
    /// The end of what is preallocated.
    allocated: u64,
    /// The bytes that follow `written`: less than a block.
    rest: Vec<u8>,
}

/// What [`LargeFile::serve`] has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// There is more: call again.
    More,
    /// Nothing to do now; whoever queues next schedules it.
    Idle,
}

impl LargeFile {
    pub(crate) fn new(files: Arc<Files>, header: ShardHeader, reservation: Reservation) -> Self {
        files.writers.fetch_add(1, Ordering::Relaxed);
        Self {
            files,
            header,
            queue: Mutex::default(),
            room: Semaphore::new(QUEUE_FRAMES),
            output: Mutex::default(),
            reservation,
        }
    }

    /// Fails if the write of an earlier frame has failed.
    pub(crate) fn check(&self) -> Result<(), ShardError> {
        self.queue.lock().failure.clone().map_or(Ok(()), Err)
    }

    /// Queues frames, for which the caller has taken room. Whether to schedule the file.
    pub(crate) fn push(&self, frames: impl IntoIterator<Item = Frame>) -> Result<bool, ShardError> {
        let mut queue = self.queue.lock();
        if let Some(failure) = &queue.failure {
            return Err(failure.clone());
        }
        queue.frames.extend(frames);
        Ok(!std::mem::replace(&mut queue.is_scheduled, true))
    }

    /// Queues the commit. Whether to schedule the file.
    pub(crate) fn commit(&self, reply: oneshot::Sender<Result<(), ShardError>>) -> bool {
        self.files.commits.begin(self.header.id);
        self.end(Ending::Commit(reply))
    }

    /// Drops what is queued, and the file. Whether to schedule it.
    pub(crate) fn abandon(&self) -> bool {
        self.queue.lock().frames.clear();
        self.end(Ending::Abandon)
    }

    fn end(&self, ending: Ending) -> bool {
        let mut queue = self.queue.lock();
        queue.ending = Some(ending);
        !std::mem::replace(&mut queue.is_scheduled, true)
    }

    /// Makes one write of the oldest queued frames, or ends the file. May wait.
    pub(crate) fn serve(&self) -> Step {
        let watched = self.files.drive.watch_write();
        let mut queue = self.queue.lock();
        let count = queue.frames.len().min(WRITE_FRAMES);
        let frames: Vec<Frame> = queue.frames.drain(..count).collect();
        let ending = if frames.is_empty() { queue.ending.take() } else { None };
        let failure = queue.failure.clone();
        drop(queue);
        let (step, mut output) = (self.files.early_sync.begin_step(), self.output.lock());
        match ending {
            None if frames.is_empty() => {}
            None => {
                if let Err(error) = self.write(&mut output, &frames) {
                    self.fail(error);
                }
            }
            Some(Ending::Abandon) => self.discard(&mut output),
            Some(Ending::Commit(reply)) => {
                let outcome = match failure {
                    None => self.finish(&mut output).inspect(|()| watched.note_progress()),
                    Some(failure) => Err(failure),
                };
                self.discard(&mut output);
                self.files.commits.end(&self.header.id);
                let _ = reply.send(outcome);
            }
        }
        drop(frames);
        self.room.add_permits(count);
        if let Some(open) = output.as_ref()
            && step.is_sync_due()
            && self.awaits_frames(open)
            && let Err(error) = self.sync(open)
        {
            self.fail(error);
        }
        drop(output);
        let mut queue = self.queue.lock();
        queue.is_scheduled = !queue.frames.is_empty() || queue.ending.is_some();
        if queue.is_scheduled { Step::More } else { Step::Idle }
    }

    /// Whether the file has written all that it got, and expects more.
    fn awaits_frames(&self, output: &Output) -> bool {
        let queue = self.queue.lock();
        let is_idle = queue.frames.is_empty() && queue.ending.is_none() && queue.failure.is_none();
        is_idle && !self.is_complete(output)
    }

    fn is_complete(&self, output: &Output) -> bool {
        output.written + output.rest.len() as u64 == file_bytes(self.header.stored_len())
    }

    fn sync(&self, output: &Output) -> Result<(), ShardError> {
        self.files.early_sync.begin_sync();
        let synced = output.file.sync();
        synced.map_err(|error| self.files.drive.write_failed("sync", &output.path, &error))
    }

    /// Drops the queued frames; [`Self::push`] refuses all later ones.
    fn fail(&self, error: ShardError) {
        let mut queue = self.queue.lock();
        self.room.add_permits(queue.frames.len());
        queue.frames.clear();
        queue.failure = Some(error);
    }

    fn write(&self, output: &mut Option<Output>, frames: &[Frame]) -> Result<(), ShardError> {
        let output = match output {
            Some(output) => output,
            None => output.insert(self.create()?),
        };
        let mut gather = self.files.stagings.gather();
        gather.copy(&output.rest);
        for frame in frames {
            gather.push(&frame.payload);
            gather.copy(&frame.checksum.to_le_bytes());
        }
        let (blocks, rest) = gather.blocks_and_rest();
        let bytes = blocks.iter().map(|slice| slice.len() as u64).sum();
        self.reservation.advance(bytes)?;
        if output.written + bytes > output.allocated {
            self.preallocate(output);
        }
        write_direct(output.file.as_ref(), &blocks, output.written)
            .map_err(|error| self.files.drive.write_failed("write", &output.path, &error))?;
        output.written += bytes;
        self.files.early_sync.wrote(bytes);
        rest.clone_into(&mut output.rest);
        Ok(())
    }

    /// Allocates the file's next extent ahead of its writes: files that grow at the same time would otherwise interleave
    /// their blocks, which costs a spinning disk a seek for each piece. It never reaches beyond the shard's end, so nothing is
    /// left to give back.
    fn preallocate(&self, output: &mut Output) {
        let drive = &self.files.drive;
        let writers = self.files.writers.load(Ordering::Relaxed) as u64;
        if writers == 1 || drive.rotates == Some(false) {
            return;
        }
        let rest = file_bytes(self.header.stored_len()) - output.written;
        let len = output.written.clamp(EXTENT_MIN_BYTES, EXTENT_MAX_BYTES).min(rest);
        // The room counts reserved and preallocated bytes both, so all writers together leave most of it.
        let part = EXTENT_ROOM_PART.max(4 * writers);
        if len > drive.room_bytes().saturating_sub(rest) / part {
            return;
        }
        // A failure costs only speed. If the disk is full or broken, the write reports it.
        let _ = output.file.preallocate(output.written, len);
        output.allocated = output.written + len;
    }

    fn create(&self) -> Result<Output, ShardError> {
        let (drive, path) = (&self.files.drive, self.files.temp_path());
        match drive.disk.create(&path) {
            Ok(file) => {
                // Where it cannot be done the same writes go through the page cache.
                file.set_direct(true)
                    .map_err(|error| drive.write_failed("set up", &path, &error))?;
                let rest = encode_header(&self.header).to_vec();
                Ok(Output { path, file, written: 0, allocated: 0, rest })
            }
            Err(error) => Err(drive.write_failed("create", &path, &error)),
        }
    }

    /// Makes the shard durable under its name.
    fn finish(&self, output: &mut Option<Output>) -> Result<(), ShardError> {
        let drive = &self.files.drive;
        let Some(open) = output.as_ref() else { return Err(ShardError::Misuse(self.header.id)) };
        debug_assert!(self.is_complete(open));
        write_end(open).map_err(|error| drive.write_failed("write", &open.path, &error))?;
        self.sync(open)?;
        self.reservation.spent();
        self.files.publish(&open.path, &self.header)?;
        // The name is not in `temp/` any more.
        *output = None;
        Ok(())
    }

    /// Removes the temporary file, if there is one. A name that stays is removed when the store opens.
    fn discard(&self, output: &mut Option<Output>) {
        if let Some(output) = output.take() {
            drop(output.file);
            let _ = self.files.drive.disk.remove(&output.path);
        }
    }
}

impl Drop for LargeFile {
    fn drop(&mut self) {
        self.files.writers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Writes whole blocks past the page cache, or through it where the file system wants another alignment.
fn write_direct(file: &dyn File, blocks: &[IoSlice<'_>], at: u64) -> io::Result<()> {
    if blocks.is_empty() {
        return Ok(());
    }
    match file.write_at(blocks, at) {
        // Refused before anything was written: this is no failure of the disk.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            file.set_direct(false)?;
            file.write_at(blocks, at)
        }
        outcome => outcome,
    }
}

/// Writes what did not fill a block; only a write through the page cache can end within one.
fn write_end(output: &Output) -> io::Result<()> {
    if output.rest.is_empty() {
        return Ok(());
    }
    output.file.set_direct(false)?;
    output.file.write_at(&[IoSlice::new(&output.rest)], output.written)
}
