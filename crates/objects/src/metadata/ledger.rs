//! The ledger of one batch: it makes every change to a version, and keeps references, garbage records and counters
//! in step with it, so that every operation does so in the same way.

use std::collections::BTreeSet;

use blobs::{StoredBlob, Topology};
use bytes::Bytes;
use kv::{Batch, Guard, Key, Write};
use object_records::bucket::{Counting, Versioning};
use object_records::counter::Counter;
use object_records::garbage::{self, Candidate, Garbage};
use object_records::object::Object;
use object_records::reference::{Owner, Target, target_of};
use object_records::repair::{Reason, Repair};
use object_records::version::{self, DeleteMarker, Lineage, Version, VersionName, VersionNaming};
use object_records::{
    BlobLocation, CopyPlace, Home, Place, Record as _, blob, body, bucket, counter, reference,
    repair,
};
use types::{BlobId, Revision, StorageClass, UnixMillis, VersionId};

use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::counts::CounterChanges;
use crate::metadata::lock::LockWaiver;
use crate::metadata::versions::{Displaced, KeyState, StoredVersion};

/// A batch in the making.
pub(crate) struct Ledger {
    batch: Batch,
    pub(crate) counts: CounterChanges,
    /// The bucket that the batch guards. Its flags say which counters it keeps.
    bucket: Option<BucketState>,
    /// A batch may file one candidate only once.
    filed: BTreeSet<Candidate>,
    now: UnixMillis,
}

impl Ledger {
    pub(crate) fn new(now: UnixMillis) -> Self {
        Self {
            batch: Batch::default(),
            counts: CounterChanges::default(),
            bucket: None,
            filed: BTreeSet::new(),
            now,
        }
    }

    /// The position that the next guard will have.
    pub(crate) fn next_guard(&self) -> usize {
        self.batch.guards.len()
    }

    pub(crate) fn guard(&mut self, guard: Guard) {
        self.batch.guard(guard);
    }

    /// See [`Batch::use_reserve`]. It adds a guard.
    pub(crate) fn use_reserve(&mut self) {
        self.batch.use_reserve();
    }

    pub(crate) fn put(&mut self, key: Key, value: Bytes) {
        self.batch.put(key, value);
    }

    pub(crate) fn delete(&mut self, key: Key) {
        self.batch.write(Write::Delete(key));
    }

    /// The key still has the revision that was read; `None` for no record.
    pub(crate) fn guard_unchanged(&mut self, key: Key, read: Option<Revision>) {
        self.batch.unchanged(key, read);
    }

    /// Gives the bucket's counter of bytes a new revision: the witness that an upload began (see [`crate::ops::buckets`]).
    pub(crate) fn touch_bytes(&mut self, home: Home) {
        self.batch.write(Write::Add(counter::key(home, Counter::Bytes), 0));
    }

    /// The bucket is still the one that was read. Every batch that counts calls this, and does so before it adds a version.
    pub(crate) fn bucket_unchanged(&mut self, read: &BucketState) {
        self.guard(Guard::Revision(bucket::key(read.home), read.revision));
        self.bucket = Some(*read);
    }

    pub(crate) fn bucket(&self) -> Option<BucketState> {
        self.bucket
    }

    /// Makes `new` the head of its key, and gives it its id and lineage. `bytes` are its stored body, if that is inline. Guards the bucket.
    pub(crate) fn push(
        &mut self,
        place: Place<'_>,
        displaced: &Displaced,
        new: &mut Object,
        bytes: &[u8],
    ) -> Result<(), Failure> {
        (new.version, new.lineage) = self.displace(place, displaced, new.version, false)?;
        self.mark(new);
        self.overwrite(place.current_key(), new.encode());
        self.attach(place, new, bytes);
        self.counts.object(place.home, new, true, 1);
        Ok(())
    }

    /// Makes a delete marker the head of its key, and gives its name. Guards the bucket.
    pub(crate) fn push_marker(
        &mut self,
        place: Place<'_>,
        displaced: &Displaced,
        marker: DeleteMarker,
    ) -> Result<VersionName, Failure> {
        let (id, lineage) = self.displace(place, displaced, marker.version, true)?;
        self.enter(place, Version::Marker(marker).placed(id, lineage), true);
        self.use_reserve();
        Ok(lineage.name(id))
    }

    /// Clears the head's place. Gives the id and lineage of the next head, whose random bits are those of `random`.
    fn displace(
        &mut self,
        place: Place<'_>,
        displaced: &Displaced,
        random: VersionId,
        for_marker: bool,
    ) -> Result<(VersionId, Lineage), Failure> {
        let KeyState { bucket, head } = &displaced.key;
        self.bucket_unchanged(bucket);
        let naming = match bucket.flags.versioning {
            Versioning::Off if for_marker => return Err(Failure::Damaged("delete marker")),
            Versioning::Off => VersionNaming::Unversioned,
            Versioning::Suspended => VersionNaming::Null,
            Versioning::Enabled => VersionNaming::Id,
        };
        let (mut time, mut null_version) = (self.now, None);
        match head {
            None => {
                self.guard(Guard::Absent(place.current_key()));
                if naming != VersionNaming::Unversioned {
                    self.guard(Guard::Absent(place.marker_key()));
                }
            }
            Some(head) => {
                let (is_null, lineage) =
                    (head.version.name() == VersionName::Null, head.version.lineage());
                let id = match lineage.naming {
                    VersionNaming::Unversioned => {
                        version::ordered_id(head.version.last_modified(), head.version.id())
                    }
                    VersionNaming::Null | VersionNaming::Id => head.version.id(),
                };
                time = time.max(UnixMillis(version::time_of(id).0.saturating_add(1)));
                if is_null && naming != VersionNaming::Id {
                    self.destroy(place, head, LockWaiver::default())?;
                } else {
                    self.demote(place, head, id, &displaced.moving_body);
                }
                if naming == VersionNaming::Id {
                    null_version = if is_null { Some(id) } else { lineage.null_version };
                }
            }
        }
        if let Some(null) = &displaced.null {
            self.destroy(place, null, LockWaiver::default())?;
        }
        let id = if naming == VersionNaming::Unversioned {
            random
        } else {
            version::ordered_id(time, random)
        };
        Ok((id, Lineage { naming, null_version, noncurrent_since: None }))
    }

    /// Makes the head noncurrent under `id`. An unversioned object changes its id here, so its reference and its inline body move.
    fn demote(
        &mut self,
        place: Place<'_>,
        head: &StoredVersion,
        id: VersionId,
        moving_body: &[u8],
    ) {
        self.leave(place, head);
        let naming = if head.version.name() == VersionName::Null {
            VersionNaming::Null
        } else {
            VersionNaming::Id
        };
        let lineage = Lineage { naming, null_version: None, noncurrent_since: Some(self.now) };
        let demoted = head.version.clone().placed(id, lineage);
        if let (Some(old), Some(new)) = (head.version.object(), demoted.object())
            && old.lineage.naming == VersionNaming::Unversioned
        {
            self.detach(place, old);
            self.attach(place, new, moving_body);
        }
        self.enter(place, demoted, false);
    }

    /// Removes a version for good, unless its lock keeps it. The `successor` of a head takes its place. The caller guards the bucket.
    pub(crate) fn remove(
        &mut self,
        place: Place<'_>,
        old: &StoredVersion,
        successor: Option<StoredVersion>,
        waiver: LockWaiver,
    ) -> Result<(), Failure> {
        self.destroy(place, old, waiver)?;
        if let Some(successor) = successor {
            self.leave(place, &successor);
            self.use_reserve();
            let id = successor.version.id();
            let null_version = old.version.lineage().null_version.filter(|null| *null != id);
            let lineage =
                Lineage { null_version, noncurrent_since: None, ..successor.version.lineage() };
            self.enter(place, successor.version.placed(id, lineage), true);
        }
        Ok(())
    }

    /// Rewrites the record of an object that was read at `revision`. Its id and length stay; the caller keeps its references right,
    /// and calls [`Self::reclassify`] first if the class may have changed.
    pub(crate) fn update(
        &mut self,
        place: Place<'_>,
        object: &Object,
        revision: Revision,
        is_head: bool,
    ) {
        let key = place.object_key(object, is_head);
        self.guard(Guard::Revision(key.clone(), revision));
        self.put(key, object.encode());
    }

    /// The only place where a version ceases to exist.
    fn destroy(
        &mut self,
        place: Place<'_>,
        old: &StoredVersion,
        waiver: LockWaiver,
    ) -> Result<(), Failure> {
        if let Some(object) = old.version.object() {
            waiver.check_removal(&object.lock)?;
            self.detach(place, object);
        }
        self.leave(place, old);
        Ok(())
    }

    /// Writes a version's record and counts it.
    fn enter(&mut self, place: Place<'_>, mut version: Version, is_head: bool) {
        if let Version::Object(object) = &mut version {
            self.mark(object);
        }
        self.overwrite(place.version_key(&version, is_head), version.encode());
        self.counts.version(place.home, &version, is_head, 1);
    }

    /// Guards and deletes a version's record, and uncounts it.
    fn leave(&mut self, place: Place<'_>, old: &StoredVersion) {
        let key = place.version_key(&old.version, old.is_head);
        self.guard(Guard::Revision(key.clone(), old.revision));
        self.delete(key);
        self.counts.version(place.home, &old.version, old.is_head, -1);
    }

    /// Writes an object's inline body or its reference.
    pub(crate) fn attach(&mut self, place: Place<'_>, object: &Object, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.overwrite(
                place.body_key(object),
                body::seal(body::Context::Version(object.version), bytes),
            );
        }
        if let Some((home, target)) = target_of(&object.body) {
            self.overwrite(
                reference::key(home, target, Owner::Version(object.version)),
                place.reference(),
            );
        }
    }

    /// Deletes an object's inline body, or releases its reference.
    pub(crate) fn detach(&mut self, place: Place<'_>, object: &Object) {
        if object.has_inline_record() {
            self.delete(place.body_key(object));
        }
        if let Some((home, target)) = target_of(&object.body) {
            self.release(home, target, Owner::Version(object.version));
        }
    }

    /// Puts a key in place of an earlier delete of it: a batch writes each key once.
    fn overwrite(&mut self, key: Key, value: Bytes) {
        self.batch
            .writes
            .retain(|write| !matches!(write, Write::Delete(deleted) if *deleted == key));
        self.put(key, value);
    }

    /// Takes a reference away, and files what it was to.
    pub(crate) fn release(&mut self, home: Home, target: Target, owner: Owner) {
        self.delete(reference::key(home, target, owner));
        self.file(home, target.into());
    }

    /// Files a candidate for collection.
    pub(crate) fn file(&mut self, home: Home, candidate: Candidate) {
        self.file_as(candidate, Garbage::filed(home, self.now));
    }

    /// Files copies of a blob that its record has named until this batch, and names no more: once for each blob and
    /// batch.
    pub(crate) fn file_copies(&mut self, home: Home, blob: BlobId, copies: Vec<CopyPlace>) {
        let record = Garbage { copies, ..Garbage::filed(home, self.now) };
        if !record.copies.is_empty() {
            self.file_as(Candidate::Copies(blob), record);
        }
    }

    fn file_as(&mut self, candidate: Candidate, record: Garbage) {
        if self.filed.insert(candidate) {
            let prefix = garbage::prefix(Home::of(record.home));
            self.batch.write(Write::PutStamped(prefix, candidate.suffix(), record.encode()));
        }
    }

    /// Records a blob just written, and what repair has to do about it.
    pub(crate) fn record_blob(&mut self, home: Home, stored: &StoredBlob, topology: &Topology) {
        let record = blob::Blob { location: BlobLocation::of(stored), created_at: self.now };
        self.put(blob::key(home, stored.id), record.encode());
        let reason = match degraded(stored, topology) {
            Some(reason) => reason,
            None => return,
        };
        let margin = stored.copies.len().saturating_sub(stored.geometry.data());
        let task = Repair {
            home: home.bucket(),
            reason,
            missed: stored.missing.clone(),
            filed_at: self.now,
            copies: Vec::new(),
        };
        let margin = u8::try_from(margin).unwrap_or(u8::MAX);
        self.put(repair::key(home, margin, stored.id), task.encode());
    }

    /// Counts `new` in place of `old`, which is the same version. The caller writes its record afterwards.
    pub(crate) fn reclassify(&mut self, home: Home, old: &Object, new: &mut Object, is_head: bool) {
        self.mark(new);
        self.counts.object(home, old, is_head, -1);
        self.counts.object(home, new, is_head, 1);
    }

    /// Decides whether the counters of its class include an object.
    fn mark(&self, object: &mut Object) {
        let is_counting = self.bucket.is_some_and(|it| it.flags.counting != Counting::Off);
        object.is_counted = is_counting && object.class != StorageClass::STANDARD;
    }

    /// The batch.
    pub(crate) fn finish(mut self) -> Batch {
        self.counts.write(&mut self.batch, self.bucket);
        self.batch
    }
}

/// What a blob just written lacks, if anything.
pub(crate) fn degraded(stored: &StoredBlob, topology: &Topology) -> Option<Reason> {
    if !stored.missing.is_empty() {
        Some(Reason::DegradedWrite)
    } else if stored.geometry.total() < topology.wanted(stored.asked).total() {
        Some(Reason::SmallGeometry)
    } else if BlobLocation::of(stored).is_exposed(topology) {
        Some(Reason::DegradedWrite)
    } else {
        None
    }
}
