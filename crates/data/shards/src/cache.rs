//! Files kept open for reading, a bounded number of them.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use runtime::disk::{File, ReadPart};

use crate::history::ReadHistory;
use crate::{ReadSource, ShardHeader, ShardId};

/// Most frames that a read first looks for in the page cache, and that the caller's own thread copies from there: 2 MiB.
pub(crate) const CACHED_FRAMES_MAX: u64 = 32;

/// Most frames of a segment that are read without waiting.
const SEGMENT_INLINE_FRAMES: u64 = 4;

/// A full cache evicts this part of its files at once, so that it searches them rarely.
const EVICTED_PART: usize = 16;

/// A file that is open for reading.
pub(crate) struct OpenFile {
    pub(crate) file: Box<dyn File>,
    pub(crate) path: PathBuf,
    /// For a shard's own file, its length when it was opened.
    pub(crate) own_len: Option<u64>,
    /// The verified header of a shard's own file, once a reader has needed it.
    pub(crate) header: OnceLock<ShardHeader>,
    /// Only a shard's own file has one.
    history: Option<ReadHistory>,
}

impl OpenFile {
    pub(crate) fn of_segment(file: Box<dyn File>, path: PathBuf) -> Self {
        Self { file, path, own_len: None, header: OnceLock::new(), history: None }
    }

    pub(crate) fn of_shard(file: Box<dyn File>, path: PathBuf, len: u64) -> Self {
        let history = Some(ReadHistory::default());
        Self { own_len: Some(len), history, ..Self::of_segment(file, path) }
    }

    /// Reads `frames` of a shard, which begin at `offset`, into one part each. Without `wait` it tries only what is likely cached:
    /// a few frames of a segment, which was written through the page cache, or frames of a shard's own file that were read recently.
    pub(crate) fn read_frames(
        &self,
        frames: Range<u64>,
        parts: &mut [ReadPart],
        offset: u64,
        wait: bool,
        now: Duration,
    ) -> Result<ReadSource, ReadFailure> {
        let count = frames.end - frames.start;
        let is_likely_cached = || match &self.history {
            Some(history) => history.contains(frames.clone(), now),
            None => count <= SEGMENT_INLINE_FRAMES,
        };
        if !wait && !is_likely_cached() {
            return Err(ReadFailure::WouldBlock);
        }
        // A reader that asks for more has already met the device.
        let tries_cache = !wait || count <= CACHED_FRAMES_MAX;
        let read = match tries_cache.then(|| self.file.read_parts(parts, offset, false)) {
            Some(Ok(())) => Ok(ReadSource::PageCache),
            Some(Err(error)) if !wait => Err(error),
            _ => self.file.read_parts(parts, offset, true).map(|()| ReadSource::Device),
        };
        match (&self.history, &read) {
            (Some(history), Ok(_)) if wait => history.insert(frames, now),
            (Some(history), Err(_)) => history.clear(),
            _ => {}
        }
        Ok(read?)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    Segment(u64),
    Shard(ShardId),
}

pub(crate) struct OpenFiles {
    limit: usize,
    files: Mutex<Slots>,
    /// Counts removals: a file opened before one must not be kept after it.
    removals: AtomicU64,
}

#[derive(Default)]
struct Slots {
    slots: HashMap<Key, (Arc<OpenFile>, u64)>,
    tick: u64,
}

impl Slots {
    /// Takes out the least recently used file and the `more` that follow it. There must be that many.
    fn evict(&mut self, more: usize) -> Vec<Arc<OpenFile>> {
        let mut uses: Vec<_> = self.slots.iter().map(|(key, (_, used))| (*used, *key)).collect();
        uses.select_nth_unstable_by_key(more, |(used, _)| *used);
        let oldest = uses.iter().take(more + 1);
        oldest.filter_map(|(_, key)| self.slots.remove(key)).map(|(file, _)| file).collect()
    }
}

impl OpenFiles {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit: limit.max(1), files: Mutex::default(), removals: AtomicU64::new(0) }
    }

    /// The file, if it is open.
    pub(crate) fn get(&self, key: &Key) -> Option<Arc<OpenFile>> {
        let mut files = self.files.lock();
        files.tick += 1;
        let tick = files.tick;
        let (file, used) = files.slots.get_mut(key)?;
        *used = tick;
        Some(file.clone())
    }

    /// The file, opened by `open` if it is not open yet.
    pub(crate) fn get_or_open<E>(
        &self,
        key: Key,
        open: impl FnOnce() -> Result<OpenFile, E>,
    ) -> Result<Arc<OpenFile>, E> {
        if let Some(file) = self.get(&key) {
            return Ok(file);
        }
        let removals = self.removals.load(Ordering::SeqCst);
        let file = Arc::new(open()?);
        let mut files = self.files.lock();
        if self.removals.load(Ordering::SeqCst) == removals {
            files.tick += 1;
            let tick = files.tick;
            files.slots.insert(key, (file.clone(), tick));
            if files.slots.len() > self.limit {
                let evicted = files.evict(self.limit / EVICTED_PART);
                // Closing them must not hold up other readers.
                drop(files);
                drop(evicted);
            }
        }
        Ok(file)
    }

    /// Closes a file whose name is gone.
    pub(crate) fn remove(&self, key: &Key) {
        let mut files = self.files.lock();
        self.removals.fetch_add(1, Ordering::SeqCst);
        files.slots.remove(key);
    }
}

/// Why a look at the disk gave nothing: the shard's own error, or that the look would have had to wait.
#[derive(Debug)]
pub(crate) enum Trouble {
    /// Only when asked not to wait: ask again from a thread that may.
    WouldBlock,
    /// The segment was removed meanwhile, as nothing in it is live.
    Gone,
    /// The file of a segment with live shards was removed, or another stands in its place.
    Missing,
    /// The answer is this error.
    Shard(crate::ShardError),
}

impl Trouble {
    /// What to answer about shard `id` after a look that was allowed to wait.
    pub(crate) fn into_error(self, id: &crate::ShardId) -> crate::ShardError {
        match self {
            Self::Shard(error) => error,
            Self::Missing => crate::ShardError::Corrupt { id: *id, frame: None },
            Self::Gone | Self::WouldBlock => crate::ShardError::NotFound(*id),
        }
    }
}

impl From<crate::ShardError> for Trouble {
    fn from(error: crate::ShardError) -> Self {
        Self::Shard(error)
    }
}

/// Sorts what a read came to: `WouldBlock`, the end of the file, or a failure.
pub(crate) enum ReadFailure {
    WouldBlock,
    Short,
    Failed(io::Error),
}

impl From<io::Error> for ReadFailure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::WouldBlock => Self::WouldBlock,
            io::ErrorKind::UnexpectedEof => Self::Short,
            _ => Self::Failed(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::disk::{Disk as _, RealDisk};

    use super::*;

    #[test]
    fn a_full_cache_closes_the_files_that_were_used_longest_ago() {
        let disk = runtime::disk::SimDisk::new(0, 1);
        let cache = OpenFiles::new(32);
        for number in 0..33 {
            let path = PathBuf::from(format!("/{number}"));
            let open = || disk.create(&path).map(|file| OpenFile::of_segment(file, path.clone()));
            cache.get_or_open(Key::Segment(number), open).expect("opened");
            cache.get(&Key::Segment(0));
        }
        let closed = (0..33).filter(|number| cache.get(&Key::Segment(*number)).is_none());
        assert_eq!(closed.collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn a_shard_file_is_read_without_waiting_only_where_it_was_read_before() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("shard");
        let file = RealDisk.create(&path).expect("made");
        file.write_at(&[io::IoSlice::new(b"abcd")], 0).expect("written");
        // Some file systems refuse every read that must not wait.
        let cached = file.read_vec(2, 0, false).ok();
        let open = OpenFile::of_shard(file, path, 4);
        let read = |frame, wait| {
            let mut parts = [ReadPart { buffer: Vec::new(), len: 2 }];
            let read =
                open.read_frames(frame..frame + 1, &mut parts, 2 * frame, wait, Duration::ZERO);
            assert!(!matches!(read, Ok(ReadSource::Device)) || cached.is_none());
            read.ok().map(|_| parts[0].buffer.clone())
        };
        assert_eq!(read(0, false), None);
        assert_eq!(read(0, true), Some(b"ab".to_vec()));
        assert_eq!((read(1, false), read(0, false)), (None, cached.clone()));
        // One miss ends the attempts.
        assert_eq!(read(1, true), Some(b"cd".to_vec()));
        open.file.set_len(2).expect("cut");
        assert_eq!((read(1, false), read(0, false)), (None, None));
    }
}
