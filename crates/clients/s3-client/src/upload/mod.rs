//! The uploader of mirror and replication.
//!
//! It sends an object whole, or in its original parts, so that the ETag and the checksum stay. When the target refuses a
//! feature, the uploader makes a *concession* and begins again, and the receipt names the loss.
//!
//! Only a reply with an ETag counts as success. The uploader retries parts; the caller retries the whole, because a
//! repeated PUT may add a version.

mod body;
mod concessions;
mod description;
mod plan;
mod transfer;

use std::io;
use std::sync::Arc;

use futures::TryStreamExt as _;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use outbound::RequestBody;
use tokio::sync::Semaphore;

pub(crate) use self::concessions::ConcessionMemory;
pub use self::description::{
    SourceBytes, UploadChecksum, UploadDescription, UploadError, UploadFeature, UploadLayout,
    UploadPart, UploadReceipt, UploadSource, UploadStep,
};
use self::plan::UploadPlan;
pub use self::plan::even_parts;
use self::transfer::UploadTransfer;
use crate::pace::{BandwidthLimit, paced};
use crate::request::CORRECTIONS_MAX;
use crate::{S3Error, S3Request};

/// A body of up to this length is sent from memory, on a kept connection.
pub const BUFFERED_MAX_BYTES: u64 = 512 << 10;

/// Uploads objects within shared limits.
pub struct Uploader {
    streams: Semaphore,
    limit: Option<Arc<BandwidthLimit>>,
}

impl Uploader {
    /// At most `streams_max` bodies of more than [`BUFFERED_MAX_BYTES`] are in transit at once.
    pub fn new(streams_max: usize, limit: Option<Arc<BandwidthLimit>>) -> Self {
        Self { streams: Semaphore::new(streams_max), limit }
    }

    /// Sends `request` once with a body of `len` bytes, within the limits. `open` runs when it is the body's turn.
    ///
    /// # Errors
    /// That of `open`, or of the request.
    pub async fn send_stream<E: From<S3Error>>(
        &self,
        request: S3Request,
        len: u64,
        open: impl Future<Output = Result<SourceBytes<io::Error>, E>>,
    ) -> Result<(), E> {
        let _place =
            if len > BUFFERED_MAX_BYTES { self.streams.acquire().await.ok() } else { None };
        let frames = paced(open.await?, self.limit.clone()).map_ok(Frame::data);
        let body = RequestBody::Streamed(StreamBody::new(frames).boxed_unsync());
        request.body(body, len).send().await?;
        Ok(())
    }

    /// Stores one object. A multipart upload that fails or is cancelled is aborted.
    ///
    /// # Errors
    /// [`UploadError`].
    pub async fn upload<S: UploadSource>(
        &self,
        description: &UploadDescription,
        source: &S,
    ) -> Result<UploadReceipt, UploadError<S::Error>> {
        let mut put = source.request(UploadStep::Put);
        let client = put.client.clone();
        let mut concessions = client.0.concessions.recall(client.0.clock.monotonic());
        let mut lesson = None;
        let mut guesses = None;
        let mut guess = Vec::new();
        let mut corrections = 0;
        loop {
            let route = client.route();
            let plan = UploadPlan::new(
                description,
                &put.headers,
                &[concessions.as_slice(), guess.as_slice()].concat(),
            );
            let transfer =
                UploadTransfer { uploader: self, clock: &*client.0.clock, plan: &plan, source };
            let error = match Box::pin(transfer.run(put)).await {
                Ok(receipt) => {
                    // The success proves only that the last concession and the guess were needed.
                    for lesson in guess.into_iter().chain(lesson) {
                        client.0.concessions.remember(lesson, client.0.clock.monotonic());
                    }
                    return Ok(receipt);
                }
                Err(UploadError::Target(error)) => error,
                Err(other) => return Err(other),
            };
            if !error.is_passing() && client.route() != route && corrections < CORRECTIONS_MAX {
                corrections += 1;
            } else if let Some(next) =
                plan.concession_to(&error).filter(|it| !concessions.contains(it))
            {
                lesson = next.concerns_bucket(&error).then(|| next.clone());
                concessions.push(next);
            } else if error.is_unsupported()
                && let Some(next) = guesses.get_or_insert_with(|| plan.guesses()).pop_front()
            {
                guess = next;
            } else if concessions::is_mismatch(&error) {
                return Err(UploadError::WrongDigest);
            } else {
                return Err(error.into());
            }
            put = source.request(UploadStep::Put);
        }
    }
}
