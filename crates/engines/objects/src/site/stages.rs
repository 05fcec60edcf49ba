//! Collects the bytes of a version that no single call can carry.
//!
//! A *stage* is a closed upload, which clients can only abort. Its one condition key names the version, so any machine can
//! continue it after any interruption. It gets each piece of the version as a part. A piece that exceeds a call travels in
//! chunks, which a stage of their own collects, and is then written again as one blob.
//!
//! Stages need no order: the bytes of a version never change, and only [`BucketCopy::apply`] makes them visible.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use kv::{Attempt, Cursor, Guard, Key, Versioned};
use object_records::bucket::{self, Counting};
use object_records::manifest::{self, Manifest};
use object_records::object::{Body, Object, PartSet};
use object_records::part::{self, Part};
use object_records::pulse::{self, Pulse};
use object_records::reference::{self, Owner, Target};
use object_records::seal::Seal;
use object_records::site::SiteMark;
use object_records::upload::{self, Upload};
use object_records::version::Version;
use object_records::{Home, Kind, Place, Record as _};
use parking_lot::Mutex;
use types::{ObjectKey, Revision, UploadId, limits};

use super::kept::later;
use super::rows::comparable;
use super::{BucketCopy, SiteError, SitePiece, digest};
use crate::bodies::intake::BodyTarget;
use crate::bodies::route::ReadRoute;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::counts::StoredAmount;
use crate::metadata::ledger::Ledger;
use crate::metadata::scan;
use crate::model::{BodyStream, DeclaredChecksum, DeclaredDigests, DeclaredValue};
use crate::ops::multipart::as_body;
use crate::transition::put_part;

/// The condition key of a stage. Its value is the version's name, a digest of the version, and the [`StageName`].
const LABEL: &str = "undercroft:stage";
/// A stage that gets no piece for this long is given up.
const IDLE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Which of a version's stages is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StageName {
    /// That of its pieces.
    Pieces,
    /// That of the chunks of one piece.
    Chunks {
        /// The piece.
        number: u16,
        /// The length of each chunk but the last, in bytes.
        chunk_len: u64,
    },
}

/// An open stage.
#[derive(Clone, Debug)]
pub struct Stage {
    /// Its id.
    pub id: UploadId,
    /// The numbers of the parts that it has.
    pub present: Vec<u16>,
}

/// The record of a stage.
struct StoredStage {
    upload: Upload,
    revision: Revision,
}

struct StagedPart {
    number: u16,
    part: Part,
    revision: Revision,
}

/// The front of the labels of a version's stages. Tags, ACL and lock may change during a transfer.
fn version_label(version: &Version) -> String {
    let mut fixed = comparable(version.clone());
    if let Version::Object(object) = &mut fixed {
        object.tags.clear();
        object.acl = None;
        object.lock = Default::default();
    }
    format!("{} {:032x} ", version.name(), digest(&fixed.encode()))
}

fn label(version: &Version, name: StageName) -> String {
    match name {
        StageName::Pieces => format!("{}pieces", version_label(version)),
        StageName::Chunks { number, chunk_len } => {
            format!("{}{number}/{chunk_len}", version_label(version))
        }
    }
}

fn label_of(upload: &Upload) -> Option<&str> {
    let (key, value) = upload.condition_keys.first().filter(|_| upload.is_closed)?;
    (key == LABEL).then_some(value.as_str())
}

pub(super) fn body_of(bytes: Bytes) -> BodyStream {
    Box::pin(stream::iter((!bytes.is_empty()).then_some(Ok(bytes))))
}

/// The digest that verifies a piece: its MD5, or else its checksum.
pub(super) fn declared(piece: &SitePiece) -> DeclaredDigests {
    let checksum = piece.part.checksum.clone().filter(|_| !piece.has_md5);
    DeclaredDigests {
        md5: piece.has_md5.then_some(piece.part.md5),
        checksum: checksum.map(|value| DeclaredChecksum {
            algorithm: value.algorithm(),
            value: DeclaredValue::Given(value),
        }),
    }
}

impl BucketCopy {
    /// Finds or begins a stage of an exported object. The stages of a former version of the same name end.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn open_stage(
        &self,
        key: &ObjectKey,
        version: &Version,
        name: StageName,
    ) -> Result<Stage, SiteError> {
        let place = Place { home: self.home, key: key.as_str() };
        let wanted = label(version, name);
        let of_name = format!("{} ", version.name());
        let of_version = version_label(version);
        let mut uploads =
            Cursor::live(&*self.engine.inner.kv, upload::range_of_key(self.home, place.key));
        while let Some(entry) = uploads.next().await? {
            let Ok(upload) = Upload::decode(&entry.value) else { continue };
            let Some((_, _, id)) = upload::parse_key(entry.key.as_bytes()) else { continue };
            match label_of(&upload) {
                Some(found) if found == wanted => {
                    let parts = self.read_parts(id).await?;
                    return Ok(Stage { id, present: parts.iter().map(|it| it.number).collect() });
                }
                Some(found) if found.starts_with(&of_name) && !found.starts_with(&of_version) => {
                    self.engine.end_stage(&entry.key).await?;
                }
                _ => {}
            }
        }
        let object = version.object().ok_or(SiteError::Mismatch)?;
        let id = Box::pin(self.begin_stage(place, object, wanted)).await?;
        Ok(Stage { id, present: Vec::new() })
    }

    async fn begin_stage(
        &self,
        place: Place<'_>,
        object: &Object,
        label: String,
    ) -> Result<UploadId, SiteError> {
        let engine = &self.engine;
        let seal =
            engine.seal_for_copy(&self.bucket, object.seal.as_ref()).await?.map(|it| it.seal);
        let record = &Upload {
            initiated: engine.now(),
            initiator: self.bucket.owner,
            headers: Default::default(),
            checksum: None,
            class: object.class.clone(),
            asked: self.spec_of(&object.class).await?,
            tags: Default::default(),
            lock: Default::default(),
            seal,
            acl: None,
            condition_keys: vec![(LABEL.to_owned(), label)],
            is_counted: false,
            is_closed: true,
            replica: None,
        };
        let id = engine.new_upload();
        kv::transact(&engine.inner.runtime, || async {
            let bucket = engine.read_bucket(self.home).await?;
            self.admit(&bucket)?;
            let record =
                Upload { is_counted: bucket.flags.counting != Counting::Off, ..record.clone() };
            let key = upload::key(self.home, place.key, id);
            let mut ledger = self.ledger();
            ledger.bucket_unchanged(&bucket)?;
            ledger.guard(Guard::Absent(key.clone()));
            ledger.put(key, record.encode());
            ledger.touch_bytes(self.home);
            ledger.counts.upload(self.home, &record, StoredAmount::default(), 1);
            Ok(engine.commit_once(ledger.finish()).await?.is_committed().then_some(id))
        })
        .await
    }

    /// Adds a piece or a chunk to a stage, unless it has that number.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn put_piece(
        &self,
        key: &ObjectKey,
        stage: UploadId,
        piece: &SitePiece,
        bytes: Bytes,
    ) -> Result<(), SiteError> {
        let place = Place { home: self.home, key: key.as_str() };
        if self.has_piece(stage, piece.number).await? {
            return Ok(());
        }
        self.store_piece(place, stage, piece, body_of(bytes)).await
    }

    /// Writes the chunks of the stage `chunks` as one piece of `stage`, and ends the former. It takes as long as the piece is.
    ///
    /// # Errors
    /// [`SiteError`].
    #[runtime::boxed]
    pub async fn join_chunks(
        &self,
        key: &ObjectKey,
        chunks: UploadId,
        stage: UploadId,
        piece: &SitePiece,
    ) -> Result<(), SiteError> {
        let place = Place { home: self.home, key: key.as_str() };
        let mut joined = Ok(());
        if !self.has_piece(stage, piece.number).await? {
            joined = Box::pin(self.store_chunks(place, chunks, stage, piece)).await;
        }
        // Chunks that do not verify, or cannot be read, must be sent again.
        if matches!(
            joined,
            Ok(()) | Err(SiteError::Mismatch | SiteError::Failure(Failure::Read(_)))
        ) {
            self.engine.end_stage(&upload::key(self.home, place.key, chunks)).await?;
        }
        joined
    }

    async fn store_chunks(
        &self,
        place: Place<'_>,
        chunks: UploadId,
        stage: UploadId,
        piece: &SitePiece,
    ) -> Result<(), SiteError> {
        let engine = &self.engine;
        let reads = &engine.inner.reads;
        let _read = reads.open(reads.begin(), Target::PartSet(chunks)).ok_or(Failure::Contended)?;
        let source = self.read_stage(place, chunks).await?.ok_or(SiteError::NoStage)?;
        let parts = self.read_parts(chunks).await?;
        let len = piece.part.len;
        if parts.iter().map(|it| it.part.len).sum::<u64>() != len {
            return Err(SiteError::NoStage);
        }
        let set = PartSet {
            home: self.home.bucket(),
            upload: chunks,
            count: parts.len() as u32,
            uniform_len: parts.first().map_or(0, |first| first.part.len),
        };
        let key = engine.key_for_upkeep(self.home.bucket(), source.upload.seal.as_ref()).await?;
        let bytes = engine.open_parts(set, key.as_ref(), 0..len, ReadRoute::direct()).await?;
        let failed = Arc::new(Mutex::new(None));
        let stored = self.store_piece(place, stage, piece, as_body(bytes, failed.clone())).await;
        let failed = failed.lock().take();
        failed.map_or(stored, |error| Err(Failure::Read(error).into()))
    }

    async fn has_piece(&self, stage: UploadId, number: u16) -> Result<bool, Failure> {
        Ok(self.engine.look([part::key(self.home, stage, number)]).await?[0].is_some())
    }

    #[runtime::boxed]
    async fn store_piece<'a>(
        &'a self,
        place: Place<'a>,
        stage: UploadId,
        piece: &'a SitePiece,
        body: BodyStream,
    ) -> Result<(), SiteError> {
        let engine = &self.engine;
        if !(1..=limits::PART_NUMBER_MAX).contains(&piece.number) {
            return Err(SiteError::Mismatch);
        }
        let upload = self.read_stage(place, stage).await?.ok_or(SiteError::NoStage)?.upload;
        let key = engine.key_for_upkeep(self.home.bucket(), upload.seal.as_ref()).await?;
        let key = key.map(|key| key.for_part(engine.inner.runtime.entropy.as_ref()));
        let target = BodyTarget { home: self.home, asked: upload.asked, key: key.as_ref() };
        let mut taken =
            engine.take_body(target, piece.part.len, body, declared(piece), None).await?;
        let md5 = taken.md5.unwrap_or(piece.part.md5);
        let part = &Part { md5, seal_id: key.map(|key| key.seal_id), ..piece.part.clone() };
        let part_key = &part::key(self.home, stage, piece.number);
        let committer = &Committer::new(engine, part_key.clone());
        kv::transact_with(&engine.inner.runtime, &mut taken.bytes, |bytes| async move {
            let stage_key = upload::key(self.home, place.key, stage);
            let keys = [bucket::key(self.home), stage_key.clone(), part_key.clone()];
            let [bucket, found, old] = engine.look(keys).await?;
            let bucket = BucketState::from_look_up(self.home, bucket)?;
            self.admit(&bucket)?;
            let found = as_stage(found)?.ok_or(SiteError::NoStage)?;
            if old.is_some() {
                return Ok(Attempt::Done(()));
            }
            let mut ledger = self.ledger();
            ledger.bucket_unchanged(&bucket)?;
            ledger.guard(Guard::Revision(stage_key, found.revision));
            ledger.guard(Guard::Absent(part_key.clone()));
            let set = PartSet { home: self.home.bucket(), upload: stage, count: 0, uniform_len: 0 };
            put_part(&mut ledger, place, set, (piece.number, part.clone()), bytes);
            ledger.put(pulse::key(self.home, stage), Pulse { at: engine.now() }.encode());
            ledger.counts.parts(self.home, &found.upload, StoredAmount::one(part.len), 1);
            let is_committed = committer.commit_body(ledger, &mut *bytes).await?.is_committed();
            Ok(if is_committed { Attempt::Done(()) } else { Attempt::Retry(bytes) })
        })
        .await
    }

    /// Makes the pieces of a stage the body of `object`, and adds the stage's end to `ledger`. `false` if the stage is gone,
    /// or is that of another version than `sent`.
    pub(super) async fn finish_stage(
        &self,
        place: Place<'_>,
        stage: UploadId,
        sent: &Version,
        object: &mut Object,
        ledger: &mut Ledger,
    ) -> Result<bool, SiteError> {
        let home = self.home;
        let wanted = label(sent, StageName::Pieces);
        let found = self.read_stage(place, stage).await?;
        let Some(found) = found.filter(|it| label_of(&it.upload) == Some(wanted.as_str())) else {
            return Ok(false);
        };
        // A stage never replaces a part and gets none beyond the version's, so a whole one has no pulse to guard.
        let parts = self.read_parts(stage).await?;
        let bytes: u64 = parts.iter().map(|it| it.part.len).sum();
        object.seal.clone_from(&found.upload.seal);
        match (&mut object.body, parts.as_slice()) {
            _ if bytes != object.len => return Err(SiteError::Mismatch),
            (Body::Parts(set), _) if set.count as usize == parts.len() => {
                *set = PartSet { home: home.bucket(), upload: stage, ..*set };
                let lengths = parts.iter().map(|it| (it.number, it.part.len));
                ledger.put(
                    manifest::key(home, stage),
                    Manifest::of(lengths, object.last_modified).encode(),
                );
            }
            (Body::Inline, [only]) => {
                // The blob passes from the part to the version. Both derive their cipher in the same way.
                let blob = only.part.blob.clone().ok_or(SiteError::Mismatch)?;
                let part_key = part::key(home, stage, only.number);
                ledger.guard(Guard::Revision(part_key.clone(), only.revision));
                ledger.delete(part_key);
                ledger.delete(reference::key(
                    home,
                    Target::Blob(blob.id),
                    Owner::Part(stage, only.number),
                ));
                let sealed = object.seal.take().zip(only.part.seal_id);
                object.seal = sealed.map(|(seal, id)| Seal { id, ..seal });
                object.body = Body::Blob { home: home.bucket(), blob };
            }
            _ => return Err(SiteError::Mismatch),
        }
        let key = upload::key(home, place.key, stage);
        ledger.guard(Guard::Revision(key.clone(), found.revision));
        ledger.delete(key);
        ledger.delete(pulse::key(home, stage));
        ledger.counts.upload(
            home,
            &found.upload,
            StoredAmount { count: parts.len() as u64, bytes },
            -1,
        );
        Ok(true)
    }

    async fn read_stage(
        &self,
        place: Place<'_>,
        id: UploadId,
    ) -> Result<Option<StoredStage>, Failure> {
        let [found] = self.engine.look([upload::key(self.home, place.key, id)]).await?;
        as_stage(found)
    }

    async fn read_parts(&self, stage: UploadId) -> Result<Vec<StagedPart>, Failure> {
        let mut entries = Cursor::live(&*self.engine.inner.kv, part::range(self.home, stage));
        let mut parts = Vec::new();
        while let Some(entry) = entries.next().await? {
            let (_, number) =
                part::parse_key(entry.key.as_bytes()).ok_or(Failure::Damaged("part"))?;
            parts.push(StagedPart {
                number,
                part: Part::decode(&entry.value)?,
                revision: entry.revision,
            });
        }
        Ok(parts)
    }
}

/// `None` for a client's upload too.
fn as_stage(found: Option<Versioned>) -> Result<Option<StoredStage>, Failure> {
    let Some(found) = found else { return Ok(None) };
    let upload = Upload::decode(&found.value)?;
    Ok(label_of(&upload).is_some().then_some(StoredStage { upload, revision: found.revision }))
}

impl Engine {
    /// Gives up the stages that were abandoned, and those of buckets that follow no more.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn sweep_stages(&self) -> Result<(), Failure> {
        let mut stages = Vec::new();
        let mut visit = |_, key: &[u8], value: &[u8], _| {
            let stage = Upload::decode(value).ok().filter(|upload| label_of(upload).is_some());
            stages.extend(
                stage.and_then(|stage| Some((Key::new(key.to_vec()).ok()?, stage.initiated))),
            );
            ControlFlow::Continue(())
        };
        scan::visit(&*self.inner.kv, &[Kind::Upload], &mut visit).await?;
        for (key, initiated) in stages {
            let Some((bucket, _, id)) = upload::parse_key(key.as_bytes()) else { continue };
            let home = Home::of(bucket);
            let [bucket, pulse] = self.look([bucket::key(home), pulse::key(home, id)]).await?;
            let mark = BucketState::even_if_filling(home, bucket).map(|it| it.flags.site.mark);
            let used_at =
                pulse.and_then(|it| Pulse::decode(&it.value).ok()).map_or(initiated, |it| it.at);
            let is_idle = later(used_at, IDLE_MAX) < self.inner.runtime.clock.certain();
            if is_idle || !matches!(mark, Ok(SiteMark::Following)) {
                self.end_stage(&key).await?;
            }
        }
        Ok(())
    }

    async fn end_stage(&self, key: &Key) -> Result<(), Failure> {
        let (bucket, _, id) =
            upload::parse_key(key.as_bytes()).ok_or(Failure::Damaged("upload"))?;
        kv::transact(&self.inner.runtime, || async {
            let [Some(found)] = self.look([key.clone()]).await? else { return Ok(Some(())) };
            if as_stage(Some(found.clone()))?.is_none() {
                return Ok(Some(()));
            }
            let mut ledger = Ledger::new(self.now()).past_fence();
            self.give_up(&mut ledger, Home::of(bucket), key.clone(), id, &found).await?;
            Ok(self.commit_once(ledger.finish()).await?.is_committed().then_some(()))
        })
        .await
    }
}
