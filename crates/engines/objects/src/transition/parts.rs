//! Moves a body in parts.
//!
//! A part set that only this version uses moves in place, one part in each batch, so an interrupted move keeps its progress.
//! A shared set stays as it is, and the version gets a new one.

use blobs::Busy;
use bytes::Bytes;
use kv::{Cursor, Direction, Guard};
use object_records::manifest::{self, Manifest};
use object_records::object::PartSet;
use object_records::part::{self, Part};
use object_records::reference::{self, Owner, Target};
use object_records::{Home, Record as _, body};
use types::Revision;

use super::{BodyMove, MovedBody, PartSetDraft};
use crate::engine::Engine;
use crate::error::{Failure, StoreError};
use crate::metadata::commit::Committer;
use crate::metadata::pending::TakenBytes;

/// Part records in one read. Few, because they grow stale while their bytes move.
const PAGE_PARTS: usize = 16;

/// The parts that a manifest names, in order.
pub(super) struct PartWalk<'a> {
    cursor: Cursor<'a>,
    manifest: &'a Manifest,
}

impl<'a> PartWalk<'a> {
    pub(super) fn new(engine: &'a Engine, set: PartSet, manifest: &'a Manifest) -> Self {
        let range = part::range(Home::of(set.home), set.upload);
        Self { cursor: Cursor::live(&*engine.inner.kv, range).page_entries(PAGE_PARTS), manifest }
    }

    pub(super) async fn next(&mut self) -> Result<Option<(u16, Part, Revision)>, Failure> {
        while let Some(entry) = self.cursor.next().await? {
            let (_, number) =
                part::parse_key(entry.key.as_bytes()).ok_or(Failure::Damaged("part"))?;
            if self.manifest.contains(number) {
                return Ok(Some((number, Part::decode(&entry.value)?, entry.revision)));
            }
        }
        Ok(None)
    }
}

impl BodyMove<'_> {
    /// `None` after a conflict.
    pub(super) async fn move_parts(&self, set: PartSet) -> Result<Option<MovedBody<'_>>, Failure> {
        let (engine, home) = (self.engine, Home::of(set.home));
        let [found] = engine.look([manifest::key(home, set.upload)]).await?;
        let Some(found) = found else { return Ok(None) };
        let manifest = Manifest::decode(&found.value)?;
        let mut parts = PartWalk::new(engine, set, &manifest);
        while let Some((number, part, revision)) = parts.next().await? {
            if !part.blob.as_ref().is_some_and(|blob| self.must_move(blob)) {
                continue;
            }
            let owners = reference::range(home, Target::PartSet(set.upload));
            if engine.inner.kv.scan(&owners, 2, Direction::Forward).await?.entries.len() > 1 {
                return self.copy_set(set, &manifest).await;
            }
            if !self.move_part(set, number, part, revision).await? {
                return Ok(None);
            }
        }
        Ok(Some(MovedBody::InPlace))
    }

    /// Gives a part a new blob, unless another version has begun to share the set. Whether it did.
    async fn move_part(
        &self,
        set: PartSet,
        number: u16,
        part: Part,
        revision: Revision,
    ) -> Result<bool, Failure> {
        let Some(old) = &part.blob else { return Ok(true) };
        let (home, target) = (Home::of(set.home), Target::PartSet(set.upload));
        let mut bytes = self.copy_blob(home, old, home).await?;
        let mut ledger = self.guarded_ledger()?;
        let owners = reference::range(home, target);
        let own = reference::key(home, target, Owner::Version(self.stored.object.version));
        for others in [owners.beyond(&own, Direction::Forward), owners.ending_before(own)]
            .into_iter()
            .flatten()
        {
            ledger.guard(Guard::EmptyRange(others));
        }
        let key = part::key(home, set.upload, number);
        ledger.guard(Guard::Revision(key.clone(), revision));
        ledger.release(home, Target::Blob(old.id), Owner::Part(set.upload, number));
        super::draft::put_part(&mut ledger, self.place, set, (number, part), &bytes);
        Ok(Committer::new(self.engine, key).commit_body(ledger, &mut bytes).await?.is_committed())
    }

    async fn copy_set(
        &self,
        set: PartSet,
        manifest: &Manifest,
    ) -> Result<Option<MovedBody<'_>>, Failure> {
        let mut draft = PartSetDraft::begin(self.engine, self.place, set, manifest.clone());
        let mut parts = PartWalk::new(self.engine, set, manifest);
        while let Some((number, part, _)) = parts.next().await? {
            let mut bytes = match &part.blob {
                Some(blob) => self.copy_blob(Home::of(set.home), blob, self.place.home).await?,
                None => self.read_inline(set, number, &part).await?,
            };
            if !draft.add(self.guarded_ledger()?, number, part, &mut bytes).await? {
                return Ok(None);
            }
        }
        Ok(draft.is_whole().then_some(MovedBody::Parts(draft)))
    }

    /// The stored bytes of a part without a blob.
    async fn read_inline(
        &self,
        set: PartSet,
        number: u16,
        part: &Part,
    ) -> Result<TakenBytes, Failure> {
        let [found] =
            self.engine.look([body::part_key(Home::of(set.home), set.upload, number)]).await?;
        let bytes = match found {
            Some(found) => body::open(body::Context::Part(set.upload, number), &found.value)?,
            None if part.len == 0 => Bytes::new(),
            None => return Err(Failure::Damaged("body")),
        };
        let held = self.engine.inner.blobs.budget().acquire(bytes.len()).await;
        Ok(TakenBytes::Inline { bytes, _held: held.map_err(|Busy| StoreError::Busy)? })
    }
}
