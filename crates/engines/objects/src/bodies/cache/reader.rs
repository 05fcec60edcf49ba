//! Reads a range of a blob's plaintext: cached stripes from memory, and each run of other stripes as one read of the drives.
//!
//! A stripe that is not admitted passes through in the pieces of the drives, without a copy.

use std::ops::Range;
use std::sync::Arc;

use blobs::ReadBase;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use keys::frames::PLAIN_FRAME_BYTES;
use object_records::{BlobLocation, Home};
use tokio::task::coop;
use types::limits::FRAME_BYTES;

use super::{ObjectCache, StripeFill, StripeKey};
use crate::bodies::stream::{Shared, as_read_error};
use crate::engine::Engine;
use crate::error::{Failure, ReadError};
use crate::model::OutputStream;
use crate::sealing::BodyKey;

/// If none of so many stripes is cached, one read of the drives serves the rest of the range.
const LOOKAHEAD_STRIPES: usize = 256;

/// The way from a blob to its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadPath {
    /// The read may use and fill the cache.
    Cache,
    /// Every byte comes from the drives, and none is kept.
    Drives,
}

/// A read of a blob's plaintext.
pub(crate) struct BlobRead<'a> {
    pub(crate) home: Home,
    pub(crate) blob: &'a BlobLocation,
    pub(crate) key: Option<&'a BodyKey>,
    /// The length of the whole plaintext.
    pub(crate) len: u64,
    /// Not empty.
    pub(crate) range: Range<u64>,
    /// Pays for a read that begins with the first poll.
    pub(crate) base: Option<Arc<ReadBase>>,
}

impl Engine {
    /// As [`Self::open_plaintext`], on `path`.
    pub(crate) async fn open_stripes(
        &self,
        read: BlobRead<'_>,
        path: ReadPath,
    ) -> Result<OutputStream, Failure> {
        let BlobRead { home, blob, key, len, range, base } = read;
        let Some(cache) = self.inner.cache.clone().filter(|_| path == ReadPath::Cache) else {
            let cipher = key.map(|key| key.cipher(len));
            return self.open_plaintext((home, blob), cipher, range, base).await;
        };
        let frame_bytes = if key.is_some() { PLAIN_FRAME_BYTES } else { FRAME_BYTES };
        let is_lazy = base.is_some();
        let mut reader = Box::new(StripeReader {
            engine: self.clone(),
            binding: cache.binding((key, len)),
            cache,
            home,
            blob: blob.clone(),
            key: key.map(|key| key.with_id(key.seal_id)),
            len,
            stripe_bytes: (blob.geometry.data() * frame_bytes) as u64,
            missed_until: range.start,
            range,
            run: None,
            base,
        });
        let first = if is_lazy { None } else { Some(reader.first_piece().await?) };
        let first = stream::iter(first.map(Ok));
        if reader.range.is_empty() && reader.run.is_none() {
            return Ok(Box::pin(first));
        }
        let rest = stream::try_unfold(reader, StripeReader::next);
        Ok(Box::pin(Shared::new(first.chain(rest))))
    }
}

struct StripeReader {
    engine: Engine,
    cache: Arc<ObjectCache>,
    binding: u64,
    home: Home,
    blob: BlobLocation,
    key: Option<BodyKey>,
    len: u64,
    /// Plaintext bytes in a full stripe.
    stripe_bytes: u64,
    /// The plaintext that is still to come.
    range: Range<u64>,
    /// The end of the last stripe that was counted as a miss.
    missed_until: u64,
    run: Option<DriveRun>,
    /// Pays for each run that begins after the first piece.
    base: Option<Arc<ReadBase>>,
}

/// One read of the drives. It is consumed to its end even if others fill its stripes meanwhile, because it has read ahead.
struct DriveRun {
    stream: OutputStream,
    unread: Bytes,
    end: u64,
}

impl DriveRun {
    async fn take(&mut self, max_bytes: u64) -> Result<Bytes, ReadError> {
        while self.unread.is_empty() {
            self.unread = self.stream.next().await.unwrap_or(Err(ReadError::Corrupt))?;
        }
        if self.unread.len() as u64 <= max_bytes {
            // An empty slice would keep its buffer in memory.
            return Ok(std::mem::take(&mut self.unread));
        }
        Ok(self.unread.split_to(max_bytes as usize))
    }
}

impl StripeReader {
    /// Also takes the memory for later runs, because a body that has begun must never wait for it.
    async fn first_piece(&mut self) -> Result<Bytes, Failure> {
        let piece = self.next_piece().await?;
        let covered = self.run.as_ref().map_or(self.range.start, |run| run.end);
        if covered < self.range.end {
            let blobs = &self.engine.inner.blobs;
            self.base = Some(blobs.base(self.range.end - covered, self.blob.geometry).await?);
        }
        Ok(piece)
    }

    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, ReadError> {
        if self.range.is_empty() {
            return Ok(None);
        }
        // Hits never wait: without this, a fast client would keep other tasks off the thread.
        coop::consume_budget().await;
        let piece = self.next_piece().await.map_err(|failure| as_read_error(&failure))?;
        Ok(Some((piece, self)))
    }

    async fn next_piece(&mut self) -> Result<Bytes, Failure> {
        let at = self.range.start;
        self.run.take_if(|run| run.end <= at);
        let (key, stripe) = self.stripe_at(at);
        let wanted = at..self.range.end.min(stripe.end);
        let piece = match self.whole_stripe(key, &stripe, &wanted).await? {
            Some(bytes) => {
                bytes.slice((at - stripe.start) as usize..(wanted.end - stripe.start) as usize)
            }
            None => self.run_from(wanted.clone()).await?.take(wanted.end - at).await?,
        };
        self.range.start += piece.len() as u64;
        Ok(piece)
    }

    /// The stripe, if it is cached or is admitted now.
    async fn whole_stripe(
        &mut self,
        key: StripeKey,
        stripe: &Range<u64>,
        wanted: &Range<u64>,
    ) -> Result<Option<Bytes>, Failure> {
        if wanted.start < self.missed_until {
            return Ok(None);
        }
        if self.run.is_none()
            && let Some(bytes) = self.cache.get(&key)
        {
            return Ok(Some(bytes));
        }
        self.missed_until = stripe.end;
        let len = stripe.end - stripe.start;
        // A run may end within the last stripe of a range. The next read finds the others cached, and begins its run there.
        let is_admitted = self.cache.note_miss(key, wanted.clone(), len)
            && self.run.as_ref().is_none_or(|run| run.end >= stripe.end);
        match is_admitted.then(|| self.cache.begin_fill(key, len)).flatten() {
            Some(fill) => self.fill(fill, stripe).await.map(Some),
            None => Ok(None),
        }
    }

    async fn fill(&mut self, mut fill: StripeFill, stripe: &Range<u64>) -> Result<Bytes, Failure> {
        let (run, mut left) = (self.run_from(stripe.clone()).await?, stripe.end - stripe.start);
        while left > 0 {
            let piece = run.take(left).await?;
            fill.memory.bytes.extend_from_slice(&piece);
            left -= piece.len() as u64;
        }
        Ok(fill.finish())
    }

    /// The current run, or a new one that begins with `first` and ends before the next cached stripe.
    async fn run_from(&mut self, first: Range<u64>) -> Result<&mut DriveRun, Failure> {
        let run = match self.run.take() {
            Some(run) => run,
            None => {
                let later = (first.end..self.range.end).step_by(self.stripe_bytes as usize);
                let is_cached = |at: &u64| self.cache.contains(&self.stripe_at(*at).0);
                let end = later.take(LOOKAHEAD_STRIPES).find(is_cached);
                let end = end.unwrap_or(self.range.end.max(first.end));
                let cipher = self.key.as_ref().map(|key| key.cipher(self.len));
                let (blob, base) = ((self.home, &self.blob), self.base.clone());
                // Boxed, because each piece would otherwise move the state of this large future.
                let open =
                    Box::pin(self.engine.open_plaintext(blob, cipher, first.start..end, base));
                DriveRun { stream: open.await?, unread: Bytes::new(), end }
            }
        };
        Ok(self.run.insert(run))
    }

    fn stripe_at(&self, at: u64) -> (StripeKey, Range<u64>) {
        let index = at / self.stripe_bytes;
        let start = index * self.stripe_bytes;
        let key = StripeKey { blob: self.blob.id, binding: self.binding, index };
        (key, start..self.len.min(start + self.stripe_bytes))
    }
}
