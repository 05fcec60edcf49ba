//! Reads a range of a completed upload as one stream. Parts begin before the client reaches them, as far as its pace asks.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use blobs::ReadBase;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_records::object::PartSet;
use object_records::part::{self, Part};
use object_records::{Home, Record as _, body};

use crate::bodies::cache::BlobRead;
use crate::bodies::parts::{Cursor, Located, one, slice};
use crate::bodies::route::ReadRoute;
use crate::bodies::stream::{Open, Shared, as_read_error};
use crate::engine::Engine;
use crate::error::{Failure, ReadError};
use crate::metadata::read_horizon::{LOOKS_MAX, OpenRead};
use crate::model::OutputStream;
use crate::sealing::{BodyKey, open_inline};

/// Most parts that are open at once, however short they are.
const BEGUN_MAX: usize = 8;

impl Engine {
    /// Begins to read `range` of a part set: the first bytes have been read when this returns.
    pub(crate) async fn open_parts(
        &self,
        set: PartSet,
        key: Option<&BodyKey>,
        range: Range<u64>,
        route: ReadRoute,
    ) -> Result<OutputStream, Failure> {
        if range.is_empty() {
            return Ok(Box::pin(stream::empty()));
        }
        let mut cursor = self.parts_in(set, &range, route.floor).await?;
        let first = loop {
            let located = cursor.next().await?.ok_or(Failure::Damaged("part"))?;
            if located.range().end > range.start {
                break located;
            }
        };
        let key = key.map(|key| key.with_id(key.seal_id));
        let parts = PartsRead { engine: self.clone(), set, key, range: range.clone(), route };
        if first.range().end >= range.end {
            return parts.open(&first, None).await;
        }
        // Before anything is sent: what has begun must never have to wait for others.
        let blob = first.part.blob.as_ref();
        let cut = blob.map_or_else(|| self.topology().geometry, |blob| blob.geometry);
        let base = self.inner.blobs.base(range.end - range.start, cut).await?;
        let mut current = parts.open(&first, Some(base.clone())).await?;
        let piece = current.try_next().await.map_err(|error| self.first_read_failure(error))?;
        let reader = Box::new(PartsReader {
            parts,
            cursor,
            base,
            begun: VecDeque::from([Box::pin(stream::iter(piece.map(Ok)).chain(current)) as _]),
            begun_until: first.range().end,
            sent_until: range.start,
        });
        Ok(Box::pin(Shared::new(stream::try_unfold(reader, PartsReader::next))))
    }
}

/// A range of a part set.
struct PartsRead {
    engine: Engine,
    set: PartSet,
    key: Option<BodyKey>,
    range: Range<u64>,
    route: ReadRoute,
}

/// The record of a part, and the read that keeps its blob from collection.
struct OpenPart {
    part: Part,
    read: Option<OpenRead>,
}

impl PartsRead {
    /// Registers the read of a part's blob. A slow download reaches a part long after its look-up, when that blob may
    /// have been replaced and collected, so it looks again.
    async fn register(&self, located: &Located) -> Result<OpenPart, Failure> {
        let reads = &self.engine.inner.reads;
        let mut part = located.part.clone();
        let mut noted = located.noted;
        for _ in 0..LOOKS_MAX {
            let Some(blob) = &part.blob else { return Ok(OpenPart { part, read: None }) };
            if let Some(read) = reads.open_part(noted, blob.id) {
                return Ok(OpenPart { part, read: Some(read) });
            }
            noted = reads.begin();
            let key = part::key(Home::of(self.set.home), self.set.upload, located.number);
            let [found] = self.engine.look_from([key], self.route.floor).await?;
            part = Part::decode(&found.ok_or(Failure::Damaged("part"))?.value)?;
        }
        Err(Failure::Contended)
    }

    /// Reads what the range takes from one part: the first bytes now, or, when `base` pays for it, with the first poll.
    async fn open(
        &self,
        located: &Located,
        base: Option<Arc<ReadBase>>,
    ) -> Result<OutputStream, Failure> {
        let Self { engine, set, key, range, route } = self;
        let own = located.range();
        let wanted = range.start.clamp(own.start, own.end) - own.start
            ..range.end.clamp(own.start, own.end) - own.start;
        if wanted.is_empty() {
            return Ok(Box::pin(stream::empty()));
        }
        let home = Home::of(set.home);
        let OpenPart { part, read } = self.register(located).await?;
        let key = match (key, part.seal_id) {
            (Some(key), Some(seal_id)) => Some(key.with_id(seal_id)),
            (None, None) => None,
            _ => return Err(Failure::Damaged("seal of a part")),
        };
        if let Some((blob, read)) = part.blob.as_ref().zip(read) {
            let stripes =
                BlobRead { home, blob, key: key.as_ref(), len: part.len, range: wanted, base };
            let stream = engine.open_stripes(stripes, route.path).await?;
            return Ok(Box::pin(Open::new(stream, read)));
        }
        let record = body::part_key(home, set.upload, located.number);
        let [found] = engine.look_from([record], route.floor).await?;
        let found = found.ok_or(Failure::Damaged("body"))?;
        let stored = body::open(body::Context::Part(set.upload, located.number), &found.value)?;
        if stored.len() as u64 != part.stored_len() {
            return Err(Failure::Damaged("body"));
        }
        Ok(one(slice(&open_inline(key.as_ref(), stored)?, &wanted)))
    }
}

/// The state of a stream over several parts. Offsets are those of the whole object.
struct PartsReader {
    parts: PartsRead,
    cursor: Cursor,
    /// Pays for a part that the client reaches before it has begun.
    base: Arc<ReadBase>,
    /// The part that is being sent, and those that have begun behind it.
    begun: VecDeque<OutputStream>,
    begun_until: u64,
    sent_until: u64,
}

impl PartsReader {
    async fn next(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, ReadError> {
        loop {
            while let Some(base) = self.base_ahead() {
                // Boxed, because each piece would otherwise move the state of this large future.
                let part = Box::pin(self.next_part(base)).await;
                self.begun.push_back(blobs::prefetch(part));
            }
            let Some(current) = self.begun.front_mut() else {
                if self.begun_until >= self.parts.range.end {
                    return Ok(None);
                }
                let base = self.base.clone();
                let part = Box::pin(self.next_part(base)).await;
                self.begun.push_back(part);
                continue;
            };
            if let Some(piece) = current.try_next().await? {
                self.sent_until += piece.len() as u64;
                return Ok(Some((piece, self)));
            }
            self.begun.pop_front();
        }
    }

    /// What pays for the next part, if that should begin now.
    fn base_ahead(&self) -> Option<Arc<ReadBase>> {
        if !(1..BEGUN_MAX).contains(&self.begun.len()) || self.begun_until >= self.parts.range.end {
            return None;
        }
        self.base.try_ahead(self.begun_until.saturating_sub(self.sent_until))
    }

    /// A failure becomes the last stream, so that the client first gets the parts before it.
    async fn next_part(&mut self, base: Arc<ReadBase>) -> OutputStream {
        self.open_next(base).await.unwrap_or_else(|failure| {
            tracing::error!(upload = %self.parts.set.upload, %failure, "a part could not be read");
            self.begun_until = self.parts.range.end;
            Box::pin(stream::iter([Err(as_read_error(&failure))]))
        })
    }

    async fn open_next(&mut self, base: Arc<ReadBase>) -> Result<OutputStream, Failure> {
        let located = self.cursor.next().await?.ok_or(Failure::Damaged("part"))?;
        if located.begins != self.begun_until {
            return Err(Failure::Damaged("part"));
        }
        self.begun_until = located.range().end;
        self.parts.open(&located, Some(base)).await
    }
}
