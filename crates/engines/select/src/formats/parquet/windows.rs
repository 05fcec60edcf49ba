//! Gives the library the bytes of a Parquet file through a few windows.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};

use crate::SelectSource;

/// A page's header and the small pages behind it take one read.
const WINDOW_BYTES: u64 = 64 << 10;
const WINDOWS_MAX: usize = 64;
/// Of the footer, and of a page before and after its decompression.
pub(super) const PIECE_MAX_BYTES: u64 = 32 << 20;

#[derive(Clone)]
pub(super) struct ParquetBytes {
    source: Arc<dyn SelectSource>,
    state: Arc<Mutex<Windows>>,
}

#[derive(Default)]
struct Windows {
    /// The offset and the bytes of each, the newest last.
    recent: VecDeque<(u64, Bytes)>,
    read_bytes: u64,
}

pub(super) struct ParquetCursor(ParquetBytes, u64);

pub(super) fn too_large() -> ParquetError {
    ParquetError::General("a page or the footer has over 32 MiB".to_owned())
}

impl ParquetBytes {
    pub(super) fn new(source: Arc<dyn SelectSource>) -> Self {
        Self { source, state: Arc::default() }
    }

    pub(super) fn read_bytes(&self) -> u64 {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).read_bytes
    }

    /// The most memory that the kept windows take.
    pub(super) fn kept_max_bytes(&self) -> u64 {
        self.source.size().min(WINDOW_BYTES) * WINDOWS_MAX as u64
    }

    /// At least `len` bytes from `start` on, or all up to the end of the file.
    pub(super) fn window(&self, start: u64, len: u64) -> io::Result<Bytes> {
        let (size, mut state) =
            (self.source.size(), self.state.lock().unwrap_or_else(PoisonError::into_inner));
        let (start, end) = (start.min(size), start.saturating_add(len).min(size));
        let holds = |(at, bytes): &&(u64, Bytes)| *at <= start && end <= at + bytes.len() as u64;
        if let Some((at, bytes)) = state.recent.iter().rfind(holds) {
            return Ok(bytes.slice((start - at) as usize..));
        }
        let end = end.max(start + WINDOW_BYTES).min(size);
        let mut bytes = vec![0; (end - start) as usize];
        self.source.open(start..end)?.read_exact(&mut bytes)?;
        let bytes = Bytes::from(bytes);
        state.read_bytes += end - start;
        if end - start <= WINDOW_BYTES {
            state.recent.push_back((start, bytes.clone()));
            if state.recent.len() > WINDOWS_MAX {
                state.recent.pop_front();
            }
        }
        Ok(bytes)
    }
}

impl Length for ParquetBytes {
    fn len(&self) -> u64 {
        self.source.size()
    }
}

impl ChunkReader for ParquetBytes {
    type T = ParquetCursor;

    fn get_read(&self, start: u64) -> Result<ParquetCursor> {
        Ok(ParquetCursor(self.clone(), start))
    }

    fn get_bytes(&self, start: u64, len: usize) -> Result<Bytes> {
        if len as u64 > PIECE_MAX_BYTES {
            return Err(too_large());
        }
        let bytes = self.window(start, len as u64)?;
        if bytes.len() < len {
            return Err(ParquetError::EOF("the file is cut off".to_owned()));
        }
        // A small page must not keep its whole window in memory.
        Ok(if (len as u64) < WINDOW_BYTES {
            Bytes::copy_from_slice(&bytes[..len])
        } else {
            bytes.slice(..len)
        })
    }
}

impl Read for ParquetCursor {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = (&self.0.window(self.1, 1)?[..]).read(out)?;
        self.1 += len as u64;
        Ok(len)
    }
}
