//! Decompression with a bound on its growth, and a buffer for text.

use std::cell::Cell;
use std::io::{self, Read};
use std::rc::Rc;

use crate::FileError;
use crate::compression::{Compression, MAGIC_BYTES, Members};

/// A compressed file may yield this many times its size, and [`GROWTH_FREE_BYTES`] more.
const GROWTH_MAX: u64 = 256;
const GROWTH_FREE_BYTES: u64 = 64 << 20;
const COMPRESSED_READ_BYTES: usize = 32 << 10;
const READ_BYTES: usize = 256 << 10;

/// The bytes that a reader may still give. Clones share the count, so its owner can renew it while a library reads.
#[derive(Clone, Default)]
pub struct Allowance(Rc<Cell<u64>>);

struct Bounded<R> {
    inner: R,
    left: Allowance,
    refusal: &'static str,
}

/// Adds to an allowance for each byte that it reads.
struct Earning<R>(R, Allowance);

impl Allowance {
    /// Allows `bytes` from now on.
    pub fn renew(&self, bytes: u64) {
        self.0.set(bytes);
    }

    /// A reader that fails with `refusal` once the allowance is used up.
    pub fn bound<R: Read>(&self, inner: R, refusal: &'static str) -> impl Read + use<R> {
        Bounded { inner, left: self.clone(), refusal }
    }
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = self.inner.read(out)?;
        let left = self.left.0.get().checked_sub(len as u64);
        self.left
            .renew(left.ok_or_else(|| io::Error::new(io::ErrorKind::FileTooLarge, self.refusal))?);
        Ok(len)
    }
}

impl<R: Read> Read for Earning<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = self.0.read(out)?;
        self.1.renew(self.1.0.get().saturating_add(len as u64 * GROWTH_MAX));
        Ok(len)
    }
}

/// The content of a file that is plain, or compressed with gzip, bzip2 or zstd. Its first bytes tell which.
///
/// # Errors
/// When the source fails, or the file has another known compression.
pub fn decompressed<'a>(mut file: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut head = Vec::new();
    file.by_ref().take(MAGIC_BYTES).read_to_end(&mut head)?;
    let compression = Compression::detect(&head)?;
    let whole = io::Cursor::new(head).chain(file);
    let Some(compression) = compression else { return Ok(Box::new(whole)) };
    let left = Allowance::default();
    left.renew(GROWTH_FREE_BYTES);
    let buffered =
        io::BufReader::with_capacity(COMPRESSED_READ_BYTES, Earning(whole, left.clone()));
    let decoder = Members::new(compression, buffered)?;
    Ok(Box::new(left.bound(decoder, "the file grows more than 256-fold when it is decompressed")))
}

/// Text without its byte order mark, in a buffer that grows to hold one row.
pub struct Input<R> {
    source: R,
    buffer: Vec<u8>,
    /// The unread part of `buffer`.
    start: usize,
    end: usize,
    consumed: u64,
    is_at_end: bool,
}

impl<R: Read> Input<R> {
    /// Reads the first bytes.
    ///
    /// # Errors
    /// When the source fails, or the text is UTF-16.
    pub fn new(source: R) -> Result<Self, FileError> {
        let mut input = Self::within(source);
        while input.unread().len() < 3 && !input.is_at_end {
            input.fill()?;
        }
        match input.unread() {
            [0xef, 0xbb, 0xbf, ..] => input.consume(3),
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
                return Err(FileError::Encoding("the file is UTF-16; save it as UTF-8".to_owned()));
            }
            _ => {}
        }
        Ok(input)
    }

    /// For a source that begins in the middle of a file.
    pub fn within(source: R) -> Self {
        Self { source, buffer: Vec::new(), start: 0, end: 0, consumed: 0, is_at_end: false }
    }

    /// The bytes of the source before the unread ones.
    pub fn consumed(&self) -> u64 {
        self.consumed
    }

    /// The next line without its `\n`; `None` at the end. `row` is its number for the error.
    ///
    /// # Errors
    /// When the source fails, or the line exceeds `max_bytes`.
    pub fn line(&mut self, row: u64, max_bytes: usize) -> Result<Option<&[u8]>, FileError> {
        let (len, next) = loop {
            let len = self.unread().len();
            match memchr::memchr(b'\n', self.unread()) {
                Some(at) => break (at, at + 1),
                None if self.is_at_end && len == 0 => return Ok(None),
                None if self.is_at_end || len > max_bytes => break (len, len),
                None => self.fill()?,
            }
        };
        if len > max_bytes {
            return Err(FileError::RowTooLong(row, max_bytes));
        }
        let start = self.start;
        self.consume(next);
        Ok(Some(&self.buffer[start..start + len]))
    }

    pub(crate) fn unread(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    pub(crate) fn consume(&mut self, len: usize) {
        self.start += len;
        self.consumed += len as u64;
    }

    /// Reads at least as much as is unread, so that a parser that starts over takes linear time.
    pub(crate) fn fill(&mut self) -> io::Result<()> {
        self.buffer.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        let least = 2 * self.end + 1;
        self.buffer.resize(self.buffer.len().max(least).max(READ_BYTES), 0);
        while self.end < least && !self.is_at_end {
            let len = self.source.read(&mut self.buffer[self.end..])?;
            (self.end, self.is_at_end) = (self.end + len, len == 0);
        }
        Ok(())
    }
}

impl<R: Read> Read for Input<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.unread().is_empty() && !self.is_at_end {
            self.fill()?;
        }
        let len = self.unread().read(out)?;
        self.consume(len);
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn read(file: &[u8]) -> io::Result<u64> {
        io::copy(&mut decompressed(file)?, &mut io::sink())
    }

    #[test]
    fn joined_and_padded_members_are_read_and_a_cut_one_is_an_error() {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(b"hello").unwrap();
        let mut bzip = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        bzip.write_all(b"hello").unwrap();
        let frame = zstd::encode_all(&b"hello"[..], 1).unwrap();
        let after_skippable = [vec![0x5e, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7], frame.clone()].concat();
        for member in [gzip.finish().unwrap(), bzip.finish().unwrap(), frame, after_skippable] {
            let joined = member.repeat(2);
            assert_eq!(read(&joined).unwrap(), 10);
            assert!(read(&member[..member.len() - 3]).is_err());
            assert!(read(&joined[..member.len() + 1]).is_err());
            let padded = [joined, vec![0; 40_000]].concat();
            assert_eq!(read(&padded).unwrap(), 10);
            assert!(read(&[padded, member].concat()).is_err());
        }
        assert_eq!(read(b"BZh9 is text").unwrap(), 12);
    }

    #[test]
    fn a_bomb_is_refused() {
        let bomb = zstd::encode_all(&vec![0; 1 << 20][..], 1).unwrap().repeat(200);
        assert!(read(&bomb).unwrap_err().to_string().contains("256-fold"));
    }
}
