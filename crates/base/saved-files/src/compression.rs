//! Recognises a compression by the first bytes of a file, and decodes the file's members one after another.

use std::io::{self, BufRead, Read};

/// The first bytes of a file that decide its compression.
pub const MAGIC_BYTES: u64 = 10;
/// 8 MiB is the window of zstd's level 19; only `--ultra` and `--long` exceed it.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;

/// A supported compression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// gzip.
    Gzip,
    /// bzip2.
    Bzip2,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// The compression of a file that begins with `head`; `None` for a plain file.
    ///
    /// # Errors
    /// When the file has a known compression that is not supported.
    pub fn detect(head: &[u8]) -> io::Result<Option<Self>> {
        let unsupported = |name| {
            let message = format!("the file is compressed with {name}; use gzip, bzip2 or zstd");
            Err(io::Error::new(io::ErrorKind::Unsupported, message))
        };
        match head {
            [0x1f, 0x8b, ..] => Ok(Some(Self::Gzip)),
            [b'B', b'Z', b'h', b'1'..=b'9', 0x31, 0x41, 0x59, 0x26, 0x53, 0x59, ..]
            | [b'B', b'Z', b'h', b'1'..=b'9', 0x17, 0x72, 0x45, 0x38, 0x50, 0x90, ..] => {
                Ok(Some(Self::Bzip2))
            }
            // The second is a skippable frame, which pzstd writes first.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                Ok(Some(Self::Zstd))
            }
            [b'P', b'K', 3, 4, ..] => unsupported("ZIP (if it is a workbook, save it as CSV)"),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => unsupported("xz"),
            [0x04, 0x22, 0x4d, 0x18, ..] => unsupported("LZ4"),
            [0xff, 6, 0, 0, ..] => unsupported("S2 or Snappy"),
            _ => Ok(None),
        }
    }
}

/// The content of all members. The libraries' own loops refuse the zeros with which bsdtar pads its output.
pub(crate) struct Members<R: BufRead> {
    compression: Compression,
    /// `None` after the last.
    current: Option<Member<R>>,
}

enum Member<R: BufRead> {
    Gzip(Box<flate2::bufread::GzDecoder<R>>),
    Bzip2(bzip2::bufread::BzDecoder<R>),
    Zstd(zstd::Decoder<'static, R>),
}

impl<R: BufRead> Members<R> {
    pub(crate) fn new(compression: Compression, file: R) -> io::Result<Self> {
        Ok(Self { compression, current: Some(Member::open(compression, file)?) })
    }
}

impl<R: BufRead> Read for Members<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let len = match &mut self.current {
                Some(Member::Gzip(decoder)) => decoder.read(out)?,
                Some(Member::Bzip2(decoder)) => decoder.read(out)?,
                Some(Member::Zstd(decoder)) => decoder.read(out)?,
                None => 0,
            };
            let Some(ended) = self.current.take_if(|_| len == 0 && !out.is_empty()) else {
                return Ok(len);
            };
            let mut file = ended.into_file();
            match file.fill_buf()?.first().copied() {
                None | Some(0) => skip_padding(file)?,
                Some(_) => self.current = Some(Member::open(self.compression, file)?),
            }
        }
    }
}

impl<R: BufRead> Member<R> {
    fn open(compression: Compression, file: R) -> io::Result<Self> {
        Ok(match compression {
            Compression::Gzip => Self::Gzip(Box::new(flate2::bufread::GzDecoder::new(file))),
            Compression::Bzip2 => Self::Bzip2(bzip2::bufread::BzDecoder::new(file)),
            Compression::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(file)?.single_frame();
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                Self::Zstd(decoder)
            }
        })
    }

    fn into_file(self) -> R {
        match self {
            Self::Gzip(decoder) => decoder.into_inner(),
            Self::Bzip2(decoder) => decoder.into_inner(),
            Self::Zstd(decoder) => decoder.into_inner(),
        }
    }
}

/// Zeros in the middle of a file may be a lost member, so padding must reach the end.
fn skip_padding(file: impl BufRead) -> io::Result<()> {
    for byte in file.bytes() {
        if byte? != 0 {
            return Err(io::Error::other(
                "it has data after the zeros that end its compressed part",
            ));
        }
    }
    Ok(())
}
