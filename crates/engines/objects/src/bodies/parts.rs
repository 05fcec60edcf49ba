//! The parts of a completed upload, found lazily: a page of part records at a time, whatever the number
//! of parts, beginning at the part that the first byte wanted is in.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use kv::{Direction, KeyRange, ReadFloor};
use object_records::manifest::{self, Manifest};
use object_records::object::PartSet;
use object_records::part::{self, Part};
use object_records::{Home, Record as _};
use tracing::Instrument as _;
use types::Revision;

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::spans;
use crate::model::{OutputStream, PartInfo, PartsAfter};

/// Part records per look-up.
const PAGE_PARTS: usize = 32;

/// One part, and where it begins in the whole.
#[derive(Clone, Debug)]
pub(crate) struct Located {
    pub(crate) number: u16,
    pub(crate) begins: u64,
    pub(crate) part: Part,
    /// The revision under which a read of its blob registers: the one noted before its look-up.
    pub(crate) noted: Revision,
}

impl Located {
    pub(crate) fn range(&self) -> Range<u64> {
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
    floor: ReadFloor,
    /// The next record to look up, and where the next part begins.
    next: u16,
    begins: u64,
    page: VecDeque<(u16, Part)>,
    /// See [`Located::noted`].
    page_noted: Revision,
    done: bool,
}

impl Engine {
    async fn index_of(&self, set: PartSet, floor: ReadFloor) -> Result<Index, Failure> {
        if set.uniform_len > 0 {
            return Ok(Index::Uniform(set.uniform_len));
        }
        let key = manifest::key(Home::of(set.home), set.upload);
        let [found] = self.look_from([key], floor).await?;
        let found = found.ok_or(Failure::Damaged("manifest"))?;
        Ok(Index::Manifest(Arc::new(Manifest::decode(&found.value)?)))
    }

    /// A cursor over the parts that hold `range`. It may begin shortly before the first.
    pub(crate) async fn parts_in(
        &self,
        set: PartSet,
        range: &Range<u64>,
        floor: ReadFloor,
    ) -> Result<Cursor, Failure> {
        let index = self.index_of(set, floor).await?;
        let offset = range.start;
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
        let mut cursor = Cursor::new(self, set, index, floor, (next, begins));
        if is_one {
            cursor.fetch_last().await?;
        }
        Ok(cursor)
    }

    /// Part `number` of a set.
    ///
    /// # Errors
    /// [`GetError::NoSuchPart`] when the set has none of this number.
    pub(crate) async fn find_part(
        &self,
        set: PartSet,
        number: u16,
        floor: ReadFloor,
    ) -> Result<Located, GetError> {
        let missing = || GetError::NoSuchPart { parts: set.count };
        let index = self.index_of(set, floor).await?;
        let (next, begins) = match &index {
            Index::Uniform(_) if u32::from(number) > set.count => return Err(missing()),
            Index::Uniform(len) => (number, u64::from(number.saturating_sub(1)) * len),
            Index::Manifest(manifest) if !manifest.contains(number) => return Err(missing()),
            Index::Manifest(manifest) => {
                manifest.checkpoint_of(number).ok_or(Failure::Damaged("manifest"))?
            }
        };
        let mut cursor = Cursor::new(self, set, index, floor, (next, begins));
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
        let floor = ReadFloor::default();
        let index = self.index_of(set, floor).await?;
        // Where parts begin does not matter here.
        let mut cursor = Cursor::new(self, set, index, floor, (page.after.saturating_add(1), 0));
        let mut parts = Vec::new();
        while let Some(Located { number, part, .. }) = cursor.next().await? {
            if parts.len() == page.max {
                return Ok((parts, true));
            }
            parts.push(PartInfo::of(number, part)?);
        }
        Ok((parts, false))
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

impl Cursor {
    fn new(
        engine: &Engine,
        set: PartSet,
        index: Index,
        floor: ReadFloor,
        (next, begins): (u16, u64),
    ) -> Self {
        Self {
            engine: engine.clone(),
            set,
            index,
            floor,
            next,
            begins,
            page: VecDeque::new(),
            page_noted: Revision(0),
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
                let located = Located { number, begins: self.begins, part, noted: self.page_noted };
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
        self.page_noted = self.engine.inner.reads.begin();
        let [found] = self.engine.look_from([key], self.floor).await?;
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
        // An older part could name a blob that was collected before this read registered.
        self.page_noted = self.engine.inner.reads.begin();
        let floor = self.floor.including(self.page_noted);
        let page = self.engine.inner.kv.scan_from(&range, PAGE_PARTS, Direction::Forward, floor);
        let (page, _) = page.instrument(spans::metadata_read()).await?;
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
