//! Reads a file from front to back in large steps, through the page cache.

use std::io;

use bytes::Bytes;
use runtime::disk::File;

/// Reads in steps of this many bytes.
const WINDOW_BYTES: u64 = 4 << 20;

/// A part of the file in memory.
pub(crate) struct Window<'a> {
    file: &'a dyn File,
    pub(crate) file_len: u64,
    start: u64,
    bytes: Bytes,
}

impl<'a> Window<'a> {
    pub(crate) fn new(file: &'a dyn File) -> io::Result<Self> {
        Ok(Self { file, file_len: file.len()?, start: 0, bytes: Bytes::new() })
    }

    /// `len` bytes at `at`, which are inside the file.
    pub(crate) fn get(&mut self, at: u64, len: usize) -> io::Result<Bytes> {
        let inside = at >= self.start
            && at.saturating_add(len as u64) <= self.start.saturating_add(self.bytes.len() as u64);
        if !inside {
            let rest = self.file_len.saturating_sub(at);
            let wanted = WINDOW_BYTES.max(len as u64).min(rest);
            self.bytes = Bytes::from(self.file.read_vec(wanted as usize, at, true)?);
            self.start = at;
        }
        let from = (at - self.start) as usize;
        match self.bytes.len().checked_sub(from) {
            Some(have) if have >= len => Ok(self.bytes.slice(from..from + len)),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// What is in memory from `at` on, where the last [`Window::get`] began.
    pub(crate) fn rest(&self, at: u64) -> &[u8] {
        self.bytes.get((at - self.start) as usize..).unwrap_or_default()
    }
}
