//! aws-chunked framing (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html>,
//! …/sigv4-streaming-trailers.html): a decoder that holds no more than one line, and verifies signatures as it goes.

use std::collections::VecDeque;

use aws_lc_rs::digest;
use bytes::{Buf, Bytes};
use crc_fast::{CrcAlgorithm, Digest as Crc};
use front::signature::ChunkSigner;
use objects::{ChecksumAlgorithm, ChecksumValue};
use types::hex;

use super::{Fault, TrailerSlot};
use crate::error::Code;
use crate::headers::checksum_header;
use crate::request_checks::Trailer;

/// Longest line that announces a chunk: 16 digits, the signature, and room for more.
pub(super) const LINE_MAX_BYTES: usize = 256;
/// All trailers together.
const TRAILERS_MAX_BYTES: usize = 4096;
/// A signed chunk that is not the last may not be smaller, as on AWS.
const SIGNED_CHUNK_MIN_BYTES: u64 = 8192;

const MISMATCH: Fault = Fault::Refused(Code::SignatureDoesNotMatch);

/// The framing's state.
pub(super) struct Chunked {
    step: Step,
    /// Decoded bytes still to come.
    left: u64,
    line: Vec<u8>,
    signer: Option<ChunkSigner>,
    trailer: Trailer,
    /// Of the data, for a trailer that is not announced.
    crc32: Option<Crc>,
    slot: TrailerSlot,
    last_size: Option<u64>,
}

enum Step {
    /// In the line that announces a chunk.
    Size,
    /// In a chunk's data.
    Data { left: u64, signed: Option<(digest::Context, [u8; 32])> },
    /// Behind a chunk's data: at the CR, or at the LF.
    DataEnd { at_lf: bool },
    /// Behind the chunk of size zero.
    Trailer,
}

impl Chunked {
    pub(super) fn new(
        len: u64,
        signer: Option<ChunkSigner>,
        trailer: Trailer,
        slot: TrailerSlot,
    ) -> Self {
        let (step, line, last_size) = (Step::Size, Vec::new(), None);
        let crc32 = (trailer == Trailer::Unannounced).then(|| Crc::new(CrcAlgorithm::Crc32IsoHdlc));
        Self { step, left: len, line, signer, trailer, crc32, slot, last_size }
    }

    /// Takes wire bytes in, gives body bytes out.
    pub(super) fn push(&mut self, mut data: Bytes, out: &mut VecDeque<Bytes>) -> Result<(), Fault> {
        while !data.is_empty() {
            match &mut self.step {
                Step::Size => self.take_line(&mut data)?,
                Step::Data { left, signed } => {
                    let take = usize::try_from(*left).unwrap_or(usize::MAX).min(data.len());
                    let piece = data.split_to(take);
                    if let Some((context, _)) = signed {
                        context.update(&piece);
                    }
                    if let Some(crc32) = &mut self.crc32 {
                        crc32.update(&piece);
                    }
                    *left -= take as u64;
                    let over = *left == 0;
                    out.push_back(piece);
                    if over {
                        self.end_chunk()?;
                    }
                }
                Step::DataEnd { at_lf } => {
                    let expected = if *at_lf { b'\n' } else { b'\r' };
                    if data.get_u8() != expected {
                        return Err(Fault::Refused(Code::InvalidRequest));
                    }
                    self.step = if *at_lf { Step::Size } else { Step::DataEnd { at_lf: true } };
                }
                Step::Trailer => {
                    if self.line.len() + data.len() > TRAILERS_MAX_BYTES {
                        return Err(Fault::Refused(Code::MalformedTrailer));
                    }
                    self.line.extend_from_slice(&data);
                    data.clear();
                }
            }
        }
        Ok(())
    }

    /// The wire has ended.
    pub(super) fn finish(&mut self) -> Result<(), Fault> {
        if !matches!(self.step, Step::Trailer) || self.left > 0 {
            return Err(Fault::Incomplete);
        }
        let malformed = Fault::Refused(Code::MalformedTrailer);
        let lines = std::mem::take(&mut self.line);
        let lines = std::str::from_utf8(&lines).map_err(|_| malformed)?;
        let (mut checksum, mut signature) = (None, None);
        let expected = match self.trailer {
            Trailer::None => None,
            Trailer::Checksum(algorithm) => Some(algorithm),
            Trailer::Unannounced => Some(ChecksumAlgorithm::Crc32),
        };
        for line in lines.split('\n').map(str::trim).filter(|l| !l.is_empty()) {
            let (name, value) = line.split_once(':').ok_or(malformed)?;
            let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
            let slot = match name.as_str() {
                "x-amz-trailer-signature" if self.signer.is_some() => &mut signature,
                name if expected.map(checksum_header) == Some(name) => &mut checksum,
                _ => return Err(malformed),
            };
            if slot.replace(value.to_owned()).is_some() {
                return Err(malformed);
            }
        }
        let Some(algorithm) = expected else {
            return if signature.is_none() { Ok(()) } else { Err(malformed) };
        };
        if let Some(crc32) = self.crc32.take() {
            let Some(value) = checksum else { return Ok(()) };
            let value = ChecksumValue::from_base64(algorithm, &value).ok_or(malformed)?;
            let is_same = *value.as_bytes() == crc32.finalize().to_be_bytes()[4..];
            return if is_same { Ok(()) } else { Err(Fault::Refused(Code::BadDigest)) };
        }
        let value = checksum.ok_or(malformed)?;
        if let Some(signer) = &self.signer {
            let signature = hex::decode_array(signature.ok_or(malformed)?).ok_or(MISMATCH)?;
            let name = checksum_header(algorithm);
            signer.verify_trailer(name, &value, &signature).map_err(|_| MISMATCH)?;
        }
        let value = ChecksumValue::from_base64(algorithm, &value);
        self.slot.set(value.ok_or(Fault::Refused(Code::InvalidRequest))?);
        Ok(())
    }

    fn take_line(&mut self, data: &mut Bytes) -> Result<(), Fault> {
        let framing = Fault::Refused(Code::InvalidRequest);
        let end = data.iter().position(|b| *b == b'\n');
        let part = data.split_to(end.map_or(data.len(), |at| at + 1));
        if self.line.len() + part.len() > LINE_MAX_BYTES {
            return Err(framing);
        }
        self.line.extend_from_slice(&part);
        if end.is_none() {
            return Ok(());
        }
        let line = std::mem::take(&mut self.line);
        let line = line.strip_suffix(b"\r\n").ok_or(framing)?;
        let line = std::str::from_utf8(line).map_err(|_| framing)?;
        let (size, signature) = match line.split_once(';') {
            Some((size, extension)) => (size, Some(extension)),
            None => (line, None),
        };
        let is_hex = (1..=16).contains(&size.len()) && size.bytes().all(|b| b.is_ascii_hexdigit());
        let size = u64::from_str_radix(size, 16).ok().filter(|_| is_hex).ok_or(framing)?;
        let signature = match (&self.signer, signature) {
            (None, None) => None,
            (Some(_), Some(extension)) => {
                let text = extension.strip_prefix("chunk-signature=").and_then(hex::decode_array);
                Some(text.ok_or(MISMATCH)?)
            }
            (Some(_), None) => return Err(MISMATCH),
            (None, Some(_)) => return Err(framing),
        };
        self.begin_chunk(size, signature)
    }

    fn begin_chunk(&mut self, size: u64, signature: Option<[u8; 32]>) -> Result<(), Fault> {
        self.left = self.left.checked_sub(size).ok_or(Fault::TooLong)?;
        if size == 0 {
            if let (Some(signer), Some(signature)) = (&mut self.signer, signature) {
                let empty = digest::digest(&digest::SHA256, b"");
                signer.verify_chunk(&empty, &signature).map_err(|_| MISMATCH)?;
            }
            self.step = Step::Trailer;
            return Ok(());
        }
        if self.signer.is_some() && self.last_size.is_some_and(|s| s < SIGNED_CHUNK_MIN_BYTES) {
            return Err(Fault::Refused(Code::InvalidChunkSize));
        }
        self.last_size = Some(size);
        let context = |signature| (digest::Context::new(&digest::SHA256), signature);
        self.step = Step::Data { left: size, signed: signature.map(context) };
        Ok(())
    }

    fn end_chunk(&mut self) -> Result<(), Fault> {
        let step = std::mem::replace(&mut self.step, Step::DataEnd { at_lf: false });
        if let (Step::Data { signed: Some((context, signature)), .. }, Some(signer)) =
            (step, &mut self.signer)
        {
            signer.verify_chunk(&context.finish(), &signature).map_err(|_| MISMATCH)?;
        }
        Ok(())
    }
}

/// Whether a body of `whole` bytes that begins like this is in aws-chunked framing; `None` while `first` is too short to say.
pub(super) fn is_framed(first: &[u8], whole: u64) -> Option<bool> {
    let Some(end) = first.iter().position(|byte| *byte == b'\n') else {
        let size = first.iter().take(17).take_while(|byte| byte.is_ascii_hexdigit()).count();
        let may_go_on = size == first.len() || matches!(first.get(size), Some(b';' | b'\r'));
        return (!may_go_on || first.len() >= LINE_MAX_BYTES).then_some(false);
    };
    let line = first.get(..end).and_then(|line| line.strip_suffix(b"\r")).unwrap_or_default();
    let size = line.split(|byte| *byte == b';').next().unwrap_or_default();
    let size = std::str::from_utf8(size).ok().and_then(|size| u64::from_str_radix(size, 16).ok());
    // The line and the chunk with their ends, and an empty chunk when this one is none.
    let least = |size: u64| size.saturating_add(end as u64 + if size == 0 { 3 } else { 6 });
    Some(size.is_some_and(|size| least(size) <= whole))
}
