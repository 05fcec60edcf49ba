//! Writes zeroes ahead of small batches in the library's journal.
//!
//! A new journal is one hole, so a sync that reaches a further page must also store that page's place in the file system.
//! The library does not tell where it writes, so this overwrites only pages that it has just read as zeroes. That changes no
//! byte, provided that no batch is written meanwhile.
//!
//! The journal that a start finds has no hole, because the library cuts it off and appends. It gains nothing here.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use runtime::disk::Disk;

use super::journal::{is_blank, journals};

const STEP_BYTES: usize = 256 << 10;
const PAGE_BYTES: usize = 4096;
/// Larger batches prepare nothing: too few of them would share a step.
const SMALL_BATCH_BYTES: usize = 32 << 10;

/// The zeroes in the newest journal of one library.
pub(super) struct JournalZeroes {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The number of the journal that `end` belongs to.
    journal: u64,
    /// No step before this offset needs zeroes.
    end: u64,
    /// Batches of this many bytes can pass before the next step is due.
    unused_bytes: usize,
}

impl JournalZeroes {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> Self {
        Self { disk, dir, journal: 0, end: 0, unused_bytes: 0 }
    }

    /// Comes before each batch of `len` bytes, whose sync then covers the zeroes too.
    pub(super) fn before_batch(&mut self, len: usize) {
        if len > self.unused_bytes && len <= SMALL_BATCH_BYTES {
            // A failure costs only speed. If the disk is full or broken, the batch will find that out.
            let zeroed = self.step().inspect_err(|error| {
                tracing::debug!(%error, "no zeroes were written ahead in the journal");
            });
            self.unused_bytes = zeroed.ok().flatten().unwrap_or(STEP_BYTES);
        }
        self.unused_bytes = self.unused_bytes.saturating_sub(len);
    }

    /// Overwrites the blank pages that end the next step. Returns their bytes, or `None` if the journal has no hole left.
    fn step(&mut self) -> io::Result<Option<usize>> {
        let Some((journal, path)) = journals(&*self.disk, &self.dir)?.pop() else {
            return Ok(None);
        };
        if journal != self.journal {
            self.journal = journal;
            self.end = 0;
        }
        let file = self.disk.open(&path, true)?;
        let file_len = file.len()?;
        while self.end + STEP_BYTES as u64 <= file_len {
            let step = file.read_vec(STEP_BYTES, self.end, true)?;
            self.end += STEP_BYTES as u64;
            let blank_pages = step.rchunks(PAGE_BYTES).take_while(|page| is_blank(page)).count();
            let blank_bytes = blank_pages * PAGE_BYTES;
            if blank_bytes > 0 {
                file.write_zeroes(self.end - blank_bytes as u64, blank_bytes)?;
                return Ok(Some(blank_bytes));
            }
        }
        Ok(None)
    }
}

#[cfg(all(test, unix))]
#[allow(clippy::disallowed_methods, reason = "the tests play the library")]
mod tests {
    use std::os::unix::fs::{FileExt as _, MetadataExt as _};
    use std::path::Path;

    use runtime::disk::RealDisk;

    use super::*;

    const JOURNAL_BYTES: u64 = 16 * STEP_BYTES as u64;

    fn new_journal(path: &Path) -> std::fs::File {
        let file = std::fs::File::create_new(path).expect("a file");
        file.set_len(JOURNAL_BYTES).expect("a hole");
        file
    }

    #[test]
    fn zeroes_change_no_byte_even_if_batches_have_zeroes_or_other_lengths() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("0.jnl");
        let file = new_journal(&path);
        let mut zeroes = JournalZeroes::new(Arc::new(RealDisk), dir.path().to_owned());
        let mut expected = Vec::new();
        for number in 0..200_usize {
            let len = [500, 9000, 70_000, 1][number % 4];
            let batch = vec![(number % 3) as u8; len];
            zeroes.before_batch(if number % 5 == 0 { len / 2 } else { len + 3000 });
            file.write_all_at(&batch, expected.len() as u64).expect("writes");
            expected.extend(batch);
        }
        expected.resize(JOURNAL_BYTES as usize, 0);
        assert!(std::fs::read(&path).expect("reads") == expected);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn only_small_batches_get_zeroes_and_only_in_the_newest_journal() {
        let dir = tempfile::tempdir().expect("a directory");
        let steps = |file: &std::fs::File| {
            file.metadata().expect("its size").blocks() * 512 / STEP_BYTES as u64
        };
        let first = new_journal(&dir.path().join("0.jnl"));
        let mut zeroes = JournalZeroes::new(Arc::new(RealDisk), dir.path().to_owned());
        zeroes.before_batch(SMALL_BATCH_BYTES + 1);
        assert_eq!(steps(&first), 0);
        (0..256).for_each(|_| zeroes.before_batch(1024));
        assert_eq!(steps(&first), 1);
        zeroes.before_batch(1024);
        assert_eq!(steps(&first), 2);

        let second = new_journal(&dir.path().join("1.jnl"));
        (0..256).for_each(|_| zeroes.before_batch(1024));
        assert_eq!([steps(&first), steps(&second)], [2, 1]);
    }
}
