//! Gives the library the bytes of a Parquet file through a few windows, and refuses pages that would take too much memory.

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
const PIECE_MAX_BYTES: u64 = 32 << 20;
const FOOTER_TAIL_BYTES: u64 = 8;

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

fn too_large() -> ParquetError {
    ParquetError::General("a page or the footer has over 32 MiB".to_owned())
}

impl ParquetBytes {
    pub(super) fn new(source: Arc<dyn SelectSource>) -> Self {
        Self { source, state: Arc::default() }
    }

    pub(super) fn read_bytes(&self) -> u64 {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).read_bytes
    }

    /// At least `len` bytes from `start` on, or all up to the end of the file.
    fn window(&self, start: u64, len: u64) -> io::Result<Bytes> {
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

/// The size after decompression, from a page's header in Thrift's compact form: its second integer.
fn page_size(header: &[u8]) -> Option<u64> {
    let [0x15, _, 0x15, size @ ..] = header else { return None };
    let len = size.iter().take(5).position(|byte| byte & 0x80 == 0)? + 1;
    Some(size[..len].iter().rfold(0, |zigzag, byte| zigzag << 7 | u64::from(byte & 0x7f)) / 2)
}

impl Length for ParquetBytes {
    fn len(&self) -> u64 {
        self.source.size()
    }
}

impl ChunkReader for ParquetBytes {
    type T = ParquetCursor;

    /// The library reads the end of the file and the headers of pages this way.
    fn get_read(&self, start: u64) -> Result<ParquetCursor> {
        if start.saturating_add(FOOTER_TAIL_BYTES) != self.len() {
            let size = page_size(&self.window(start, 8)?);
            if size.ok_or_else(|| ParquetError::General("a page is damaged".to_owned()))?
                > PIECE_MAX_BYTES
            {
                return Err(too_large());
            }
        }
        Ok(ParquetCursor(self.clone(), start))
    }

    fn get_bytes(&self, start: u64, len: usize) -> Result<Bytes> {
        if len as u64 > PIECE_MAX_BYTES {
            return Err(too_large());
        }
        let mut bytes = self.window(start, len as u64)?;
        if bytes.len() < len {
            return Err(ParquetError::EOF("the file is cut off".to_owned()));
        }
        Ok(bytes.split_to(len))
    }
}

impl Read for ParquetCursor {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = (&self.0.window(self.1, 1)?[..]).read(out)?;
        self.1 += len as u64;
        Ok(len)
    }
}
