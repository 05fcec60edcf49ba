//! Encoding blobs again that were written with a smaller geometry than was wanted, because too few drives were up; or
//! with a larger one than there is room for, now that a drive leaves; or with one that does not survive a machine or zone.
//!
//! A blob's geometry never changes: its bytes are written as a new blob, and then its owners (versions, and parts of
//! uploads) are switched over to that one, each by a guarded batch of its own in which nothing else about it
//! changes. The old blob loses its references one by one, and is garbage with the last. A stop in between leaves
//! two blobs with fewer owners each.
//!
//! Bytes move as they are stored, so a sealed blob needs no key. An unversioned object gets a new reference when it
//! becomes noncurrent; if the walk misses that reference, the last batch finds it and the blob keeps its repair task.
//!
//! Not here: when that is done (`repair`).

use std::ops::ControlFlow;

use blobs::digest::Hasher;
use blobs::{BlobSpec, ListedBlob, StoredBlob};
use futures::{SinkExt as _, StreamExt as _};
use kv::{Cursor, Direction, Guard};
use object_records::blob::{self, Blob};
use object_records::bucket::{self, Bucket};
use object_records::manifest::{self, Manifest};
use object_records::object::Body;
use object_records::part::{self, Part};
use object_records::reference::{self, Owner, Reference, Target};
use object_records::version::Version;
use object_records::{BlobLocation, Home, Place, Record as _, upload};
use runtime::Urgency;
use types::{BlobId, UploadId};

use crate::engine::Engine;
use crate::error::{BodyError, Failure, ReadError};
use crate::metadata::commit::Verdict;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::Pending;
use crate::metadata::versions::StoredVersion;
use crate::model::{BodyStream, OutputStream};
use crate::repair::{TURN, replace_tasks};

/// Owners looked up at once.
const PAGE_OWNERS: usize = 64;
/// How often one owner is looked at again because it has changed.
const ATTEMPTS: usize = 8;
/// Owners that are named to people.
const NAMED_MAX: usize = 4;

/// A blob whose owners get another one with the same plaintext.
pub(crate) struct BlobReplacement {
    pub(crate) home: Home,
    pub(crate) old: BlobId,
    /// The seal id of the new blob, if it has another than the old one.
    pub(crate) seal_id: Option<u128>,
    /// The reference that is switched after all others.
    pub(crate) last: Option<kv::Key>,
}

/// The blob that an owner gets.
#[derive(Clone, Copy)]
struct NewBlob<'a> {
    location: &'a BlobLocation,
    /// See [`BlobReplacement::seal_id`].
    seal_id: Option<u128>,
}

/// A blob on its way from one encoding to another.
struct Move<'a> {
    home: Home,
    old: BlobId,
    seal_id: Option<u128>,
    new: StoredBlob,
    /// The new blob until its record is committed.
    pending: Option<&'a mut Pending>,
    /// Owners that are about to go themselves.
    left: usize,
}

/// An owner and all that changes when it is switched, but for the blobs' own records.
type Switch = Option<Ledger>;

impl Engine {
    /// Encodes a blob again, and removes its repair tasks, if that gives it more shards, spreads it better or takes it
    /// off drives that leave. Whether that is done; else it is to be tried again later.
    ///
    /// # Errors
    /// As the metadata store has them; what has been done is kept.
    pub(crate) async fn reencode(&self, home: Home, id: BlobId) -> Result<bool, Failure> {
        let Some(_mark) = self.inner.upkeep.in_repair.begin(id) else { return Ok(false) };
        let Some(found) = self.inner.kv.get(&blob::key(home, id)).await? else { return Ok(true) };
        let location = Blob::decode(&found.value)?.location;
        if !self.has_owner(home, &location).await? {
            return Ok(false);
        }
        let began = self.inner.runtime.clock.monotonic();
        let new = match self.write_again(home, &location, home, location.asked).await {
            Ok(new) => new,
            Err(failure @ (Failure::Read(_) | Failure::Store(_))) => {
                tracing::info!(blob = %id, %failure, "a blob could not be encoded again now");
                return Ok(false);
            }
            Err(failure) => return Err(failure),
        };
        let mut pending = Pending::new(new, self.clone(), home, began);
        let new = pending.blob().clone();
        let topology = self.topology();
        let leaves = location.copies.iter().any(|copy| {
            let drive = topology.layout.drive(copy.drive);
            drive.is_some_and(|drive| drive.state.sheds_shards())
        });
        let spreads =
            location.is_exposed(&topology) && !BlobLocation::of(&new).is_exposed(&topology);
        let is_wider = new.geometry.total() > location.geometry.total();
        if !(is_wider || leaves || spreads || topology.is_too_wide(location.geometry)) {
            return Ok(false);
        }
        let replacement = BlobReplacement { home, old: id, seal_id: None, last: None };
        if !self.replace_blob(replacement, &mut pending).await? {
            return Ok(false);
        }
        tracing::info!(blob = %id, geometry = %location.geometry, into = %new.id,
            as_geometry = %new.geometry, "a blob was encoded again");
        let tasks = self.tasks_of(home, &location).await?;
        let mut ledger = Ledger::new(self.now());
        // A copy that was made meanwhile has the old blob, too, and is to be switched another time.
        ledger.guard(Guard::EmptyRange(reference::range(home, Target::Blob(id))));
        // A backup still needs the shards that the old blob lacks.
        if tasks.iter().all(|stored| stored.task.missed.is_empty()) || !self.keeps_retired().await?
        {
            replace_tasks(&mut ledger, home, id, &tasks, None);
        }
        Ok(self.commit_once(ledger.finish()).await?.is_committed())
    }

    /// Writes the stored bytes of a blob at `home` as a new blob at `to`, in throttled turns.
    pub(crate) async fn write_again(
        &self,
        home: Home,
        old: &BlobLocation,
        to: Home,
        asked: BlobSpec,
    ) -> Result<ListedBlob, Failure> {
        let blobs = &self.inner.blobs;
        blobs.forget_drives();
        let (on_damage, relocate) = self.callbacks(home);
        let stream = blobs.open(old.to_stored(), 0..old.len, on_damage, Some(relocate)).await?;
        let (send, receive) = futures::channel::mpsc::channel(0);
        let write = async move {
            let mut body: BodyStream = Box::pin(receive);
            // With the body the channel ends, so that nobody goes on reading for nothing.
            let mut hasher = Hasher::new(false, None);
            blobs.write_sealed(to.bucket(), asked, old.len, &mut body, &mut hasher, None).await
        };
        let (read, written) = futures::join!(self.pump(stream, send), write);
        match (read, written) {
            (Err(error), written) => {
                if let Ok(written) = written {
                    blobs.discard(&written.blob).await;
                }
                Err(error.into())
            }
            (Ok(()), written) => Ok(written?),
        }
    }

    /// Reads in turns with other background work.
    pub(crate) async fn pump(
        &self,
        mut stream: OutputStream,
        mut send: futures::channel::mpsc::Sender<Result<bytes::Bytes, BodyError>>,
    ) -> Result<(), ReadError> {
        let clock = &self.inner.runtime.clock;
        loop {
            let _turn = self.inner.throttle.turn(Urgency::Upkeep).await;
            let until = clock.monotonic() + TURN;
            while clock.monotonic() < until {
                let (piece, error) = match stream.next().await {
                    Some(Ok(bytes)) => (Ok(bytes), None),
                    Some(Err(error)) => (Err(BodyError::Incomplete), Some(error)),
                    None => return Ok(()),
                };
                // Nobody listens when the write has failed: it says why.
                let ended = send.send(piece).await.is_err();
                match error {
                    Some(error) => return Err(error),
                    None if ended => return Ok(()),
                    None => {}
                }
            }
        }
    }

    /// Tells the owners of a blob where its copies are now: whoever reads by an old hint finds them, too, but has to look.
    /// When there are very many, or one changes meanwhile, some are not told.
    pub(crate) async fn tell_owners(&self, home: Home, id: BlobId) -> Result<(), Failure> {
        let Some(found) = self.inner.kv.get(&blob::key(home, id)).await? else { return Ok(()) };
        let location = Blob::decode(&found.value)?.location;
        let range = reference::range(home, Target::Blob(id));
        let page = self.inner.kv.scan(&range, PAGE_OWNERS, Direction::Forward).await?;
        for entry in &page.entries {
            let (key, value) = (entry.key.as_bytes(), &entry.value);
            let new = NewBlob { location: &location, seal_id: None };
            if let Some(ledger) = self.switch(home, key, value, id, new).await? {
                self.commit_once(ledger.finish()).await?;
            }
        }
        Ok(())
    }

    /// Whether there is an owner that can be switched.
    pub(crate) async fn has_owner(&self, home: Home, old: &BlobLocation) -> Result<bool, Failure> {
        let range = reference::range(home, Target::Blob(old.id));
        let page = self.inner.kv.scan(&range, PAGE_OWNERS, Direction::Forward).await?;
        for entry in &page.entries {
            let new = NewBlob { location: old, seal_id: None };
            if self.switch(home, entry.key.as_bytes(), &entry.value, old.id, new).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(page.more)
    }

    /// Switches all owners to `pending`, one by one. Returns whether none is left with the old blob.
    pub(crate) async fn replace_blob(
        &self,
        replacement: BlobReplacement,
        pending: &mut Pending,
    ) -> Result<bool, Failure> {
        let BlobReplacement { home, old, seal_id, last } = replacement;
        let new = pending.blob().clone();
        let mut moving = Move { home, old, seal_id, new, pending: Some(pending), left: 0 };
        let range = reference::range(home, Target::Blob(old));
        let mut owners = Cursor::live(&*self.inner.kv, range).page_entries(PAGE_OWNERS);
        let mut deferred = None;
        while let Some(entry) = owners.next().await? {
            if last.as_ref() == Some(&entry.key) {
                deferred = Some(entry);
                continue;
            }
            if self.switch_owner(&mut moving, entry.key.as_bytes(), &entry.value).await?.is_break()
            {
                return Ok(false);
            }
        }
        if let Some(entry) = deferred
            && self.switch_owner(&mut moving, entry.key.as_bytes(), &entry.value).await?.is_break()
        {
            return Ok(false);
        }
        Ok(moving.left == 0)
    }

    /// `Break`: the new blob cannot be used any more, or the outcome of a commit is unknown.
    async fn switch_owner(
        &self,
        moving: &mut Move<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<ControlFlow<()>, Failure> {
        for _ in 0..ATTEMPTS {
            if moving.pending.is_some() {
                moving.new = self.staying_copies(&moving.new).await?;
            }
            let location = BlobLocation::of(&moving.new);
            let new = NewBlob { location: &location, seal_id: moving.seal_id };
            let switch = self.switch(moving.home, key, value, moving.old, new).await?;
            let Some(mut ledger) = switch else {
                moving.left += usize::from(self.inner.kv.get(&key_of(key)?).await?.is_some());
                return Ok(ControlFlow::Continue(()));
            };
            if moving.pending.is_some() {
                ledger.record_blob(moving.home, &moving.new, &self.topology());
            } else {
                // Collection rests on it that what has no reference never gets one again.
                let range = reference::range(moving.home, Target::Blob(moving.new.id));
                let page = self.inner.kv.scan(&range, 1, Direction::Forward).await?;
                match page.entries.into_iter().next() {
                    Some(other) => ledger.guard(Guard::Exists(other.key)),
                    // Its owners were all deleted: it is garbage.
                    None => return Ok(ControlFlow::Break(())),
                }
            }
            if let Some(pending) = &mut moving.pending {
                pending.release();
            }
            match self.commit_once(ledger.finish()).await {
                Ok(Verdict::Committed(_)) => {
                    if let Some(pending) = moving.pending.take() {
                        pending.confirm(&moving.new).await;
                    }
                    return Ok(ControlFlow::Continue(()));
                }
                Ok(Verdict::Conflict(_)) => {
                    if let Some(pending) = &mut moving.pending {
                        pending.hold();
                    }
                }
                // If it did happen the owner has its new blob; if not, the collector removes that.
                // Neither is harmed by trying again later.
                Err(Failure::Unknown) => return Ok(ControlFlow::Break(())),
                Err(failure) => {
                    if let Some(pending) = &mut moving.pending {
                        pending.hold();
                    }
                    return Err(failure);
                }
            }
        }
        moving.left += 1;
        Ok(ControlFlow::Continue(()))
    }

    /// All that changes when the owner that a reference names is switched from `old` to the blob at `new`, which may be
    /// the same blob at other places; `None` when it is not an owner any more, or is about to be collected.
    async fn switch(
        &self,
        home: Home,
        key: &[u8],
        value: &[u8],
        old: BlobId,
        new: NewBlob<'_>,
    ) -> Result<Switch, Failure> {
        let (_, owner) = reference::parse_key(key).ok_or(Failure::Damaged("reference"))?;
        let reference = Reference::decode(value)?;
        let mut ledger = Ledger::new(self.now());
        let is_owner = match owner {
            Owner::Version(version) => {
                let place = Place { home: Home::of(reference.bucket), key: &reference.key };
                match self.read_by_id(place, version).await? {
                    Some(StoredVersion {
                        version: Version::Object(mut object),
                        revision,
                        is_head,
                    }) if matches!(&object.body, Body::Blob { blob, .. } if blob.id == old) => {
                        object.body =
                            Body::Blob { home: home.bucket(), blob: new.location.clone() };
                        if let Some((seal, id)) = object.seal.as_mut().zip(new.seal_id) {
                            seal.id = id;
                        }
                        ledger.update(place, &object, revision, is_head);
                        true
                    }
                    _ => false,
                }
            }
            Owner::Part(upload, number) => {
                let at = (upload, number);
                self.switch_part(&mut ledger, home, at, &reference.key, old, new).await?
            }
        };
        if !is_owner {
            return Ok(None);
        }
        if new.location.id != old {
            ledger.put(
                reference::key(home, Target::Blob(new.location.id), owner),
                reference.encode(),
            );
            ledger.release(home, Target::Blob(old), owner);
        }
        Ok(Some(ledger))
    }

    /// Whether the part has the blob, and will not be collected: its upload is going on, or an object includes it.
    /// Completing relies on nothing of a part but its length and digests, so the upload's pulse stays as it is.
    async fn switch_part(
        &self,
        ledger: &mut Ledger,
        home: Home,
        (upload, number): (UploadId, u16),
        object_key: &str,
        old: BlobId,
        new: NewBlob<'_>,
    ) -> Result<bool, Failure> {
        let keys = [
            part::key(home, upload, number),
            upload::key(home, object_key, upload),
            manifest::key(home, upload),
        ];
        let [found, live, manifest] = self.look(keys.clone()).await?;
        let [part_key, upload_key, manifest_key] = keys;
        let Some(found) = found else { return Ok(false) };
        let part = Part::decode(&found.value)?;
        if part.blob.as_ref().is_none_or(|blob| blob.id != old) {
            return Ok(false);
        }
        match (live, manifest) {
            (Some(_), _) => ledger.guard(Guard::Exists(upload_key)),
            (None, Some(manifest)) if Manifest::decode(&manifest.value)?.contains(number) => {
                // A hold keeps the manifest of a deleted object. A set without references never gets one again.
                if !self.is_referenced(home, Target::PartSet(upload)).await? {
                    return Ok(false);
                }
                ledger.guard(Guard::Revision(manifest_key, manifest.revision));
            }
            _ => return Ok(false),
        }
        ledger.guard(Guard::Revision(part_key.clone(), found.revision));
        let seal_id = new.seal_id.or(part.seal_id);
        ledger.put(part_key, Part { blob: Some(new.location.clone()), seal_id, ..part }.encode());
        Ok(true)
    }

    /// Some of the objects that use a blob, by name.
    pub(crate) async fn owners_for_people(
        &self,
        home: Home,
        id: BlobId,
    ) -> Result<String, Failure> {
        let range = reference::range(home, Target::Blob(id));
        let page = self.inner.kv.scan(&range, NAMED_MAX, Direction::Forward).await?;
        let mut names = Vec::with_capacity(page.entries.len() + 1);
        for entry in &page.entries {
            let reference = Reference::decode(&entry.value)?;
            let bucket = self.inner.kv.get(&bucket::key(Home::of(reference.bucket))).await?;
            let bucket = bucket.and_then(|found| Bucket::decode(&found.value).ok());
            let bucket =
                bucket.map_or_else(|| reference.bucket.to_string(), |b| b.name.to_string());
            names.push(format!("{bucket}/{}", reference.key));
        }
        if page.more {
            names.push("and others".to_owned());
        }
        Ok(if names.is_empty() { "none".to_owned() } else { names.join(", ") })
    }
}

fn key_of(bytes: &[u8]) -> Result<kv::Key, Failure> {
    kv::Key::new(bytes.to_vec()).map_err(|_| Failure::Damaged("reference"))
}
