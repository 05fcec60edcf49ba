//! Seals a body into the data frames of its stripes.
//!
//! The digests read the plaintext on other threads, so it cannot be sealed in place. Each byte is therefore copied once into a
//! pooled plaintext buffer, and the cipher writes from there into the stripe.

use std::sync::Arc;

use bytes::Bytes;
use erasure::BlobShape;
use keys::frames::{FrameCipher, TAG_BYTES};
use tokio::sync::Semaphore;
use types::limits::FRAME_BYTES;

use super::Inner;
use super::budget::Held;
use super::buffers::Credit;
use super::cutter::BodyInput;
use crate::error::BodyError;

/// Plaintext buffers that a write may hold in any case: one being filled, one at the digests.
const BASE_BUFFERS: u64 = 2;

/// The cipher of one write, and the memory for its plaintext.
pub(crate) struct StripeSealer<'a> {
    cipher: &'a FrameCipher,
    shape: BlobShape,
    /// Paid for by `base`; one permit for each buffer.
    buffers: Arc<Semaphore>,
    base: Arc<Held>,
}

/// Bytes of plaintext that a write of `shape` holds for its whole life.
pub(crate) fn base_bytes(shape: BlobShape) -> usize {
    shape.stripes().min(BASE_BUFFERS) as usize * buffer_bytes(shape)
}

/// The pool reuses only buffers of equal size, so short bodies share a few sizes.
fn buffer_bytes(shape: BlobShape) -> usize {
    shape.len.next_power_of_two().min(shape.stripe_bytes()) as usize
}

impl<'a> StripeSealer<'a> {
    /// `base` includes [`base_bytes`].
    pub(crate) fn new(cipher: &'a FrameCipher, shape: BlobShape, base: Arc<Held>) -> Self {
        Self { cipher, shape, buffers: Arc::new(Semaphore::new(BASE_BUFFERS as usize)), base }
    }

    /// Fills `sealed`, the blob's bytes in stripe `number`, and passes their plaintext to the digests.
    pub(crate) async fn fill(
        &self,
        store: &Inner,
        input: &mut BodyInput<'_>,
        number: u64,
        sealed: &mut [u8],
    ) -> Result<(), BodyError> {
        let size = buffer_bytes(self.shape);
        let extra = || store.budget.try_extra(size).map(|held| Box::new(held) as Credit);
        let mut credit = self.base_credit().or_else(extra);
        if credit.is_none() {
            // Only the digests hold these buffers.
            input.digests.settle().await;
            credit = self.base_credit();
        }
        let (mut buffer, mut len) = (store.pool.take(size, credit), 0);
        let first = number * self.shape.geometry.data() as u64;
        for (index, frame) in (first..).zip(sealed.chunks_mut(FRAME_BYTES)) {
            let plain = &mut buffer.as_mut()[len..][..frame.len() - TAG_BYTES];
            input.fill(plain).await?;
            self.cipher.seal(index, plain, frame);
            len += plain.len();
        }
        input.digests.update(Bytes::from_owner(buffer).slice(..len)).await;
        Ok(())
    }

    fn base_credit(&self) -> Option<Credit> {
        let permit = self.buffers.clone().try_acquire_owned().ok()?;
        Some(Box::new((permit, self.base.clone())))
    }
}
