//! The parts of a completed upload, found and read lazily: a page of part records at a time, whatever the number
//! of parts, beginning at the part that the first byte wanted is in.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use blobs::Held;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kv::{Direction, KeyRange};
use object_records::manifest::{self, Manifest};
use object_records::object::PartSet;
use object_records::part::{self, Part};
use object_records::{Home, Record as _, body};
use tracing::Instrument as _;

use crate::bodies::cache::{BlobRead, ReadPath};
use crate::bodies::stream::{Shared, as_read_error};
use crate::engine::Engine;
use crate::error::{Failure, GetError, ReadError};
use crate::metadata::spans;
use crate::model::{OutputStream, PartInfo, PartsAfter};
use crate::sealing::{BodyKey, open_inline};

/// Part records per look-up.
const PAGE_PARTS: usize = 32;

/// One part, and where it begins in the whole.
#[derive(Clone, Debug)]
pub(crate) struct Located {
    pub(crate) number: u16,
    pub(crate) begins: u64,
    pub(crate) part: Part,
}

impl Located {
    fn range(&self) -> Range<u64> {
        self.begins..self.begins.saturating_add(self.part.len)
    }
}

/// Which parts a set has, and where to begin looking for one.
enum Index {
    /// Numbered from 1 on, all but the last of this length.
    Uniform(u64),
    /// As the manifest says.
    Manifest(Arc<Manifest>),
}

/// Walks over the parts of a set in order.
pub(crate) struct Cursor {
    engine: Engine,
    set: PartSet,
    index: Index,
    /// The next record to look up, and where the next part begins.
    next: u16,
    begins: u64,
    page: VecDeque<(u16, Part)>,
    done: bool,
}

impl Engine {
    async fn index_of(&self, set: PartSet) -> Result<Index, Failure> {
        if set.uniform_len > 0 {
            return Ok(Index::Uniform(set.uniform_len));
        }
        let key = manifest::key(Home::of(set.home), set.upload);
        let found = self.inner.kv.get(&key).instrument(spans::metadata_read()).await?;
        let found = found.ok_or(Failure::Damaged("manifest"))?;
        Ok(Index::Manifest(Arc::new(Manifest::decode(&found.value)?)))
    }

    /// A cursor over the parts that hold `range`. It may begin shortly before the first.
    async fn parts_in(&self, set: PartSet, range: &Range<u64>) -> Result<Cursor, Failure> {
        let (index, offset) = (self.index_of(set).await?, range.start);
        let (next, begins) = match &index {
            Index::Uniform(len) => {
                let before = (offset / *len).min(u64::from(set.count.saturating_sub(1)));
                let number = u16::try_from(before + 1).map_err(|_| Failure::Damaged("object"))?;
                (number, before * len)
            }
            Index::Manifest(manifest) => {
                manifest.checkpoint_at(offset).ok_or(Failure::Damaged("manifest"))?
            }
        };
        let is_one = matches!(index, Index::Uniform(len) if range.end - begins <= len);
        let mut cursor = Cursor::new(self, set, index, (next, begins));
        if is_one {
            cursor.fetch_last().await?;
        }
        Ok(cursor)
    }

    /// Part `number` of a set.
    ///
    /// # Errors
    /// [`GetError::NoSuchPart`] when the set has none of this number.
    pub(crate) async fn find_part(&self, set: PartSet, number: u16) -> Result<Located, GetError> {
        let missing = || GetError::NoSuchPart { parts: set.count };
        let index = self.index_of(set).await?;
        let (next, begins) = match &index {
            Index::Uniform(_) if u32::from(number) > set.count => return Err(missing()),
            Index::Uniform(len) => (number, u64::from(number.saturating_sub(1)) * len),
            Index::Manifest(manifest) if !manifest.contains(number) => return Err(missing()),
            Index::Manifest(manifest) => {
                manifest.checkpoint_of(number).ok_or(Failure::Damaged("manifest"))?
            }
        };
        let mut cursor = Cursor::new(self, set, index, (next, begins));
        if next == number {
            cursor.fetch_last().await?;
        }
        while let Some(located) = cursor.next().await? {
            if located.number == number {
                return Ok(located);
            }
        }
        Err(Failure::Damaged("part").into())
    }

    /// A page of a set's parts, and whether there are more behind it.
    pub(crate) async fn parts_after(
        &self,
        set: PartSet,
        page: PartsAfter,
    ) -> Result<(Vec<PartInfo>, bool), Failure> {
        let index = self.index_of(set).await?;
        // Where parts begin does not matter here.
        let mut cursor = Cursor::new(self, set, index, (page.after.saturating_add(1), 0));
        let mut parts = Vec::new();
        while let Some(Located { number, part, .. }) = cursor.next().await? {
            if parts.len() == page.max {
                return Ok((parts, true));
            }
            parts.push(PartInfo::of(number, part)?);
        }
        Ok((parts, false))
    }

    /// Begins to read `range` of a part set of `len` bytes: the first bytes have been read when this returns.
    pub(crate) async fn open_parts(
        &self,
        set: PartSet,
        key: Option<&BodyKey>,
        range: Range<u64>,
        path: ReadPath,
    ) -> Result<OutputStream, Failure> {
        if range.is_empty() {
            return Ok(Box::pin(stream::empty()));
        }
        let mut cursor = self.parts_in(set, &range).await?;
        let first = loop {
            let located = cursor.next().await?.ok_or(Failure::Damaged("part"))?;
            if located.range().end > range.start {
                break located;
            }
        };
        // Before anything is sent: what has begun must never have to wait for others.
        let blob = first.part.blob.as_ref();
        let cut = blob.map_or_else(|| self.topology().geometry, |blob| blob.geometry);
        let base = match first.range().end < range.end {
            true => Some(self.inner.blobs.base(range.end - range.start, cut).await?),
            false => None,
        };
        let read = self.read_part(set, key, &first, &range, None, path).await?;
        let (key, at) = (key.map(|key| key.with_id(key.seal_id)), first.range().end);
        let rest = Rest { engine: self.clone(), cursor, set, key, at, range, base, path };
        let rest = stream::try_unfold(rest, Rest::next).try_flatten();
        Ok(Box::pin(Shared::new(read.chain(rest))))
    }

    /// Reads what `range` of the whole takes from one part: the first bytes now, or, when `base` pays for it, later.
    async fn read_part(
        &self,
        set: PartSet,
        key: Option<&BodyKey>,
        located: &Located,
        range: &Range<u64>,
        base: Option<Arc<Held>>,
        path: ReadPath,
    ) -> Result<OutputStream, Failure> {
        let own = located.range();
        let wanted = range.start.clamp(own.start, own.end) - own.start
            ..range.end.clamp(own.start, own.end) - own.start;
        if wanted.is_empty() {
            return Ok(Box::pin(stream::empty()));
        }
        let home = Home::of(set.home);
        let key = match (key, located.part.seal_id) {
            (Some(key), Some(seal_id)) => Some(key.with_id(seal_id)),
            (None, None) => None,
            _ => return Err(Failure::Damaged("seal of a part")),
        };
        if let Some(blob) = &located.part.blob {
            let (key, len) = (key.as_ref(), located.part.len);
            let read = BlobRead { home, blob, key, len, range: wanted, base };
            return self.open_stripes(read, path).await;
        }
        let record = body::part_key(home, set.upload, located.number);
        let found = self.inner.kv.get(&record).instrument(spans::metadata_read()).await?;
        let found = found.ok_or(Failure::Damaged("body"))?;
        let stored = body::open(body::Context::Part(set.upload, located.number), &found.value)?;
        if stored.len() as u64 != located.part.stored_len() {
            return Err(Failure::Damaged("body"));
        }
        Ok(one(slice(&open_inline(key.as_ref(), stored)?, &wanted)))
    }
}

/// A stream of these bytes.
pub(crate) fn one(bytes: Bytes) -> OutputStream {
    Box::pin(stream::iter((!bytes.is_empty()).then_some(Ok(bytes))))
}

/// `range` of `bytes`, cut at their end.
pub(crate) fn slice(bytes: &Bytes, range: &Range<u64>) -> Bytes {
    let at = |offset: u64| usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
    bytes.slice(at(range.start)..at(range.end).max(at(range.start)))
}

/// What is left to read behind the first part.
struct Rest {
    engine: Engine,
    cursor: Cursor,
    set: PartSet,
    key: Option<BodyKey>,
    at: u64,
    range: Range<u64>,
    /// Pays for all of it; `None` when there is nothing.
    base: Option<Arc<Held>>,
    path: ReadPath,
}

impl Rest {
    async fn next(mut self) -> Result<Option<(OutputStream, Self)>, ReadError> {
        if self.at >= self.range.end {
            return Ok(None);
        }
        let part = self.next_part().await.map_err(|failure| {
            tracing::error!(upload = %self.set.upload, %failure, "a part could not be read");
            as_read_error(&failure)
        })?;
        Ok(Some((part, self)))
    }

    async fn next_part(&mut self) -> Result<OutputStream, Failure> {
        let located = self.cursor.next().await?.ok_or(Failure::Damaged("part"))?;
        if located.begins != self.at {
            return Err(Failure::Damaged("part"));
        }
        self.at = located.range().end;
        let (key, base) = (self.key.as_ref(), self.base.clone());
        self.engine.read_part(self.set, key, &located, &self.range, base, self.path).await
    }
}

impl Cursor {
    fn new(engine: &Engine, set: PartSet, index: Index, (next, begins): (u16, u64)) -> Self {
        Self {
            engine: engine.clone(),
            set,
            index,
            next,
            begins,
            page: VecDeque::new(),
            done: false,
        }
    }

    /// The next part of the set.
    pub(crate) async fn next(&mut self) -> Result<Option<Located>, Failure> {
        loop {
            while let Some((number, part)) = self.page.pop_front() {
                if !self.includes(number) {
                    continue;
                }
                let located = Located { number, begins: self.begins, part };
                self.begins = located.range().end;
                return Ok(Some(located));
            }
            if self.done {
                return Ok(None);
            }
            self.fetch().await?;
        }
    }

    fn includes(&self, number: u16) -> bool {
        match &self.index {
            Index::Uniform(_) => number >= 1 && u32::from(number) <= self.set.count,
            Index::Manifest(manifest) => manifest.contains(number),
        }
    }

    /// Looks up the next part alone, and ends the cursor behind it. A point read is cached; a scan is not.
    async fn fetch_last(&mut self) -> Result<(), Failure> {
        let key = part::key(Home::of(self.set.home), self.set.upload, self.next);
        let found = self.engine.inner.kv.get(&key).instrument(spans::metadata_read()).await?;
        let found = found.ok_or(Failure::Damaged("part"))?;
        self.page.push_back((self.next, Part::decode(&found.value)?));
        self.done = true;
        Ok(())
    }

    async fn fetch(&mut self) -> Result<(), Failure> {
        let home = Home::of(self.set.home);
        let first = part::key(home, self.set.upload, self.next);
        let end = part::range(home, self.set.upload).end().clone();
        let Some(range) = KeyRange::new(first, end) else {
            self.done = true;
            return Ok(());
        };
        let page = self.engine.inner.kv.scan(&range, PAGE_PARTS, Direction::Forward);
        let page = page.instrument(spans::metadata_read()).await?;
        for entry in &page.entries {
            let (_, number) =
                part::parse_key(entry.key.as_bytes()).ok_or(Failure::Damaged("part"))?;
            self.page.push_back((number, Part::decode(&entry.value)?));
            self.next = number.saturating_add(1);
        }
        self.done = !page.more || page.entries.is_empty();
        Ok(())
    }
}
