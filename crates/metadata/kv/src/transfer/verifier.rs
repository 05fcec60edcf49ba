//! Verifies a backup that passes by in pieces, and cannot be read a second time.

use bytes::BytesMut;

use super::format::{Decoder, FRAME_HEAD_LEN, MAGIC, Part};
use super::{Damage, Summary};

/// Checks all that [`verify_file`](super::verify_file) checks. It keeps one piece and one frame in memory.
#[derive(Default)]
pub struct StreamVerifier {
    /// The bytes after the last whole frame.
    pending: BytesMut,
    /// `None` until the magic bytes have arrived.
    decoder: Option<Decoder>,
    end: Option<Summary>,
}

impl StreamVerifier {
    /// Checks the next bytes.
    ///
    /// # Errors
    /// With the first damage, as soon as the frame that has it is whole.
    pub fn feed(&mut self, piece: &[u8]) -> Result<(), Damage> {
        self.pending.extend_from_slice(piece);
        let decoder = match &mut self.decoder {
            Some(decoder) => decoder,
            None if self.pending.len() < MAGIC.len() => return Ok(()),
            None => self.decoder.insert(Decoder::begin(&self.pending.split_to(MAGIC.len()))?),
        };
        while self.end.is_none()
            && let Some(head) = self.pending.first_chunk()
        {
            let head = decoder.head(head)?;
            if self.pending.len() < FRAME_HEAD_LEN + head.len {
                break;
            }
            let frame = self.pending.split_to(FRAME_HEAD_LEN + head.len).freeze();
            if let Part::End(summary) = decoder.part(head, frame.slice(FRAME_HEAD_LEN..))? {
                self.end = Some(summary);
            }
        }
        match &self.end {
            Some(end) if !self.pending.is_empty() => Err(Damage::Longer { at: end.len_bytes }),
            _ => Ok(()),
        }
    }

    /// Ends the stream.
    ///
    /// # Errors
    /// When the backup is not whole.
    pub fn finish(self) -> Result<Summary, Damage> {
        let decoder = self.decoder.ok_or(Damage::EndsEarly { at: 0 })?;
        self.end.ok_or_else(|| decoder.ends_early())
    }
}
