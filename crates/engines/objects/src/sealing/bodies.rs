//! Applies the key of a body to its bytes, inline or in a blob.

use std::ops::Range;
use std::sync::Arc;

use blobs::ReadBase;
use bytes::Bytes;
use keys::frames::{FrameCipher, PLAIN_FRAME_BYTES, TAG_BYTES};
use object_records::{BlobLocation, Home};
use types::limits::WHOLE_COPY_MAX_BYTES;

use super::BodyKey;
use crate::engine::Engine;
use crate::error::Failure;
use crate::model::OutputStream;

const _: () = assert!(WHOLE_COPY_MAX_BYTES <= PLAIN_FRAME_BYTES, "an inline body is one frame");

impl BodyKey {
    /// The cipher for a body of `len` plaintext bytes.
    pub(crate) fn cipher(&self, len: u64) -> FrameCipher {
        FrameCipher::new(&self.data_key, self.seal_id.to_be_bytes(), len)
    }
}

/// The stored form of an inline body.
pub(crate) fn seal_inline(key: Option<&BodyKey>, plain: Bytes) -> Bytes {
    let Some(key) = key.filter(|_| !plain.is_empty()) else { return plain };
    let mut sealed = vec![0; plain.len() + TAG_BYTES];
    key.cipher(plain.len() as u64).seal(0, &plain, &mut sealed);
    sealed.into()
}

/// The plaintext of an inline body.
pub(crate) fn open_inline(key: Option<&BodyKey>, stored: Bytes) -> Result<Bytes, Failure> {
    let Some(key) = key.filter(|_| !stored.is_empty()) else { return Ok(stored) };
    let mut plain = vec![0; stored.len().saturating_sub(TAG_BYTES)];
    let opened = key.cipher(plain.len() as u64).open(0, &stored, &mut plain);
    opened.map(|()| plain.into()).map_err(|_| Failure::Damaged("sealed body"))
}

impl Engine {
    /// Reads `range`, which is not empty, of the plaintext in a blob. The first bytes are verified when this returns, unless `base`
    /// pays for a read that begins with the first poll.
    pub(crate) async fn open_plaintext(
        &self,
        (home, blob): (Home, &BlobLocation),
        cipher: Option<FrameCipher>,
        range: Range<u64>,
        base: Option<Arc<ReadBase>>,
    ) -> Result<OutputStream, Failure> {
        match base {
            Some(base) => Ok(self.read_blob(home, blob, cipher, range, base)),
            None => self.open_blob(home, blob, cipher, range).await,
        }
    }
}
