//! Bodies whose length is only estimated, as that of the file in a form.
//!
//! A blob's length is fixed before its first byte is written. So the body is cut or padded to the estimate, and stored. Nearly every estimate is
//! exact. Otherwise the true bytes are read back from that blob, which no record ever names, and stored a second time.

use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use object_records::BlobLocation;
use parking_lot::Mutex;
use types::limits;

use crate::bodies::intake::{BodyTarget, Taken, verify};
use crate::bodies::parts::{one, slice};
use crate::engine::Engine;
use crate::error::{BodyError, Failure, PutError};
use crate::metadata::pending::TakenBytes;
use crate::model::{BodyStream, DeclaredDigests, OutputStream};
use crate::ops::multipart::as_body;
use crate::sealing::{BodyKey, open_inline};

/// The most bytes by which a body may differ from its estimated length.
pub const ESTIMATE_ERROR_MAX_BYTES: u64 = 64 * 1024;

/// The difference between a body and its estimate.
#[derive(Default)]
struct EstimateError {
    padding_bytes: u64,
    surplus: BytesMut,
}

/// `body` with exactly `len` bytes. `error` is complete when the stream has ended.
fn fitted(body: BodyStream, len: u64, error: Arc<Mutex<EstimateError>>) -> BodyStream {
    let (mut body, mut left) = (body.fuse(), len);
    Box::pin(stream::poll_fn(move |cx| {
        while let Some(piece) = ready!(body.poll_next_unpin(cx)) {
            let mut piece = piece?;
            let fitting = piece.split_to(left.min(piece.len() as u64) as usize);
            left -= fitting.len() as u64;
            let surplus = &mut error.lock().surplus;
            if (surplus.len() + piece.len()) as u64 > ESTIMATE_ERROR_MAX_BYTES {
                return Poll::Ready(Some(Err(BodyError::TooLong)));
            }
            surplus.extend_from_slice(&piece);
            if !fitting.is_empty() {
                return Poll::Ready(Some(Ok(fitting)));
            }
        }
        Poll::Ready(match std::mem::take(&mut left) {
            0 => None,
            missing if missing > ESTIMATE_ERROR_MAX_BYTES => Some(Err(BodyError::Incomplete)),
            missing => {
                error.lock().padding_bytes = missing;
                Some(Ok(Bytes::from(vec![0; missing as usize])))
            }
        })
    }))
}

impl Engine {
    /// As [`Self::take_body`] for a body of about `estimate` bytes. Also gives the key that replaces the target's, if the body was stored twice.
    pub(crate) async fn take_estimated(
        &self,
        to: BodyTarget<'_>,
        estimate: u64,
        body: BodyStream,
        declared: DeclaredDigests,
    ) -> Result<(Taken, Option<BodyKey>), PutError> {
        let error = Arc::<Mutex<EstimateError>>::default();
        let algorithm = declared.checksum.as_ref().map(|checksum| checksum.algorithm);
        let body = fitted(body, estimate, error.clone());
        let first =
            self.take_body(to, estimate, body, DeclaredDigests::default(), algorithm).await?;
        let EstimateError { padding_bytes, surplus } = std::mem::take(&mut *error.lock());
        if padding_bytes == 0 && surplus.is_empty() {
            let digests =
                blobs::digest::Digests { md5: first.md5, checksum: first.checksum.clone() };
            verify(declared, digests)?;
            return Ok((first, None));
        }
        let kept = estimate - padding_bytes;
        let len = kept + surplus.len() as u64;
        if len > limits::PUT_MAX_BYTES {
            return Err(PutError::TooLarge);
        }
        let bytes = self.read_back(to, &first, kept).await?.chain(one(surplus.freeze()));
        // An inline body must release its memory budget before the second one waits for some.
        let _blob = (!matches!(first.bytes, TakenBytes::Inline { .. })).then_some(first);
        // A seal id seals one body.
        let key = to.key.map(|_| BodyKey::random(self.inner.runtime.entropy.as_ref()));
        let failed = Arc::new(Mutex::new(None));
        let (body, to) =
            (as_body(Box::pin(bytes), failed.clone()), BodyTarget { key: key.as_ref(), ..to });
        let second = self.take_body(to, len, body, declared, None).await;
        let failed = failed.lock().take();
        match failed {
            Some(error) => Err(Failure::Read(error).into()),
            None => Ok((second?, key)),
        }
    }

    /// The first `len` bytes of the plaintext of a body that is not committed.
    async fn read_back(
        &self,
        at: BodyTarget<'_>,
        taken: &Taken,
        len: u64,
    ) -> Result<OutputStream, Failure> {
        match &taken.bytes {
            _ if len == 0 => Ok(one(Bytes::new())),
            TakenBytes::Inline { bytes, .. } => {
                Ok(one(slice(&open_inline(at.key, bytes.clone())?, &(0..len))))
            }
            TakenBytes::Blob(pending) => {
                let (blob, cipher) =
                    (BlobLocation::of(pending.blob()), at.key.map(|key| key.cipher(taken.len)));
                self.open_plaintext((at.home, &blob), cipher, 0..len, None).await
            }
        }
    }
}
