//! The ledger of one batch: it makes every change to a version, and keeps references, garbage records, counters
//! and the feed in step with it, so that every operation does so in the same way.

use std::collections::BTreeSet;

use blobs::{StoredBlob, Topology};
use bucket_rules::ChangeKind;
use bytes::Bytes;
use feed::Feed;
use kv::{Batch, Guard, Key, Write};
use object_records::bucket::{Counting, Versioning};
use object_records::change::{ChangeDetails, ObjectChange, ReplicationNote};
use object_records::counter::Counter;
use object_records::garbage::{self, Candidate, Garbage};
use object_records::name::{self, NameRecord, VersionStamp};
use object_records::object::Object;
use object_records::reference::{Owner, Target, target_of};
use object_records::repair::{Reason, Repair};
use object_records::replica::{ChangeCause, ReplicationFacts};
use object_records::setting::BucketSetting;
use object_records::snapshot::{self, FormerHead, SnapshotFacts};
use object_records::version::{self, DeleteMarker, Lineage, Version, VersionName, VersionNaming};
use object_records::{
    BlobLocation, CopyPlace, Home, Place, Record as _, blob, body, bucket, counter, reference,
    repair,
};
use types::{BlobId, Revision, StorageClass, UnixMillis, VersionId};

use crate::error::{Failure, ReplicaError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::changes;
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
    cause: ChangeCause,
    /// Set when the batch imports a version that this site has removed.
    pub(crate) revived_at: Option<UnixMillis>,
    /// Set when the batch repeats a removal that another site has dated.
    pub(crate) removed_elsewhere_at: Option<UnixMillis>,
    /// Set when the batch removes a version whose bytes cannot be read.
    pub(crate) was_unreadable: bool,
    /// See [`Self::past_fence`].
    passes_fence: bool,
    /// See [`ReplicationFacts::received_in`].
    pub(crate) received_in: u64,
    /// See [`Self::take_from_snapshots`].
    pub(crate) returning: Option<VersionId>,
    /// The entries for the bucket's feed.
    changes: Vec<Bytes>,
}

impl Ledger {
    pub(crate) fn new(now: UnixMillis) -> Self {
        Self {
            batch: Batch::default(),
            counts: CounterChanges::default(),
            bucket: None,
            filed: BTreeSet::new(),
            now,
            cause: ChangeCause::Client,
            revived_at: None,
            removed_elsewhere_at: None,
            was_unreadable: false,
            passes_fence: false,
            returning: None,
            received_in: 0,
            changes: Vec::new(),
        }
    }

    /// The same ledger for the changes of another actor than a client.
    pub(crate) fn caused_by(self, cause: ChangeCause) -> Self {
        Self { cause, ..self }
    }

    /// The same ledger for changes that a site makes in every role: those of its primary, and its own upkeep.
    pub(crate) fn past_fence(self) -> Self {
        Self { passes_fence: true, ..self }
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
    /// This is also the fence of a site that takes no writes.
    pub(crate) fn bucket_unchanged(&mut self, read: &BucketState) -> Result<(), Failure> {
        if !self.passes_fence {
            read.require_writable()?;
        }
        self.guard(Guard::Revision(bucket::key(read.home), read.revision));
        self.bucket = Some(*read);
        Ok(())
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
        kind: ChangeKind,
    ) -> Result<(), Failure> {
        (new.version, new.lineage) = self.displace(place, displaced, new.version, false)?;
        // A copy keeps the ETag of its source.
        let has_foreign_etag = new.replication.has_foreign_etag;
        new.replication = ReplicationFacts { has_foreign_etag, ..self.new_facts() };
        new.snapshot = self.new_head();
        self.announce_object(place, kind, new);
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
        let (mut id, lineage) = self.displace(place, displaced, marker.version, true)?;
        let mut marker = DeleteMarker { replication: self.new_facts(), ..marker };
        let is_expiry = self.cause == ChangeCause::Lifecycle;
        if let Some(expired) = displaced.key.head.as_ref().filter(|_| is_expiry) {
            // The rule is due for this version only, and a newer one may still be on its way here.
            if lineage.naming == VersionNaming::Id {
                id = version::expiry_id(expired.version.ordered_id(), marker.version);
            }
            // A link back to the replica's site may be added later, and must not send this marker.
            if expired.version.replication().cause == ChangeCause::Replica {
                marker.replication.cause = ChangeCause::Lifecycle;
            }
        }
        self.enter(place, Version::Marker(marker).placed(id, lineage), true);
        self.use_reserve();
        let kind = if is_expiry { ChangeKind::ExpiryMarked } else { ChangeKind::Marked };
        self.announce(place, kind, lineage.name(id), None, None);
        Ok(lineage.name(id))
    }

    /// Adds another site's version at the place of its id, which may lie below the head. The key has no version of its
    /// name, unless the bucket has no versioning: then it replaces the object. Guards the bucket.
    pub(crate) fn import(
        &mut self,
        place: Place<'_>,
        displaced: &Displaced,
        new: Version,
        bytes: &[u8],
        kind: ChangeKind,
    ) -> Result<(), Failure> {
        let key = &displaced.key;
        if key.bucket.flags.versioning == Versioning::Off {
            let Version::Object(mut object) = new else {
                return Err(ReplicaError::NotVersioned.into());
            };
            return self.push(place, displaced, &mut object, bytes, kind);
        }
        self.key_unchanged(place, key)?;
        self.seat(place, displaced, new, bytes, kind)
    }

    /// As [`Self::import`] in a bucket with versioning, for a caller that has guarded the bucket and the key's head.
    pub(crate) fn seat(
        &mut self,
        place: Place<'_>,
        displaced: &Displaced,
        new: Version,
        bytes: &[u8],
        kind: ChangeKind,
    ) -> Result<(), Failure> {
        let Displaced { key, moving_body, .. } = displaced;
        let (id, name, naming) = (new.id(), new.name(), new.lineage().naming);
        let mut null_version = key.head.as_ref().and_then(|it| it.version.lineage().null_version);
        let mut is_head = true;
        if let Some(head) = &key.head {
            let head_id = head.version.ordered_id();
            if head_id == id {
                return Err(ReplicaError::Differs.into());
            }
            is_head = head_id < id;
            match (is_head, head.version.name(), name) {
                (true, VersionName::Null, _) => null_version = Some(head_id),
                (_, _, VersionName::Null) => null_version = (!is_head).then_some(id),
                // A removed null version may return under its id as its name.
                _ => null_version = null_version.filter(|null| *null != id),
            }
            // A head that stays is rewritten too: its revision tells others that the key has no new version.
            let lineage = self.lineage(head.version.lineage().naming, !is_head, null_version);
            self.reseat(place, head, head_id, lineage, moving_body);
        }
        self.guard(Guard::Absent(place.noncurrent_key(id)));
        if key.bucket.flags.epoch > 0 && self.returning != Some(id) {
            self.guard(Guard::Absent(place.kept_key(id)));
        }
        let mut lineage = self.lineage(naming, is_head, null_version);
        // A standby keeps the primary's date, from which lifecycle rules count.
        if let Some(since) = new.lineage().noncurrent_since.filter(|_| !is_head) {
            lineage.noncurrent_since = Some(since);
        }
        let mut new = new.placed(id, lineage);
        let ReplicationFacts { cause, written_under, revived_at, received_in, .. } =
            self.new_facts();
        match &mut new {
            Version::Object(object) => {
                object.replication = ReplicationFacts {
                    cause,
                    written_under,
                    revived_at,
                    received_in,
                    ..object.replication
                };
                object.snapshot = self.new_head();
                self.attach(place, object, bytes);
            }
            Version::Marker(marker) => {
                let origin = marker.replication.origin;
                marker.replication = ReplicationFacts { origin, ..self.new_facts() };
                self.use_reserve();
            }
        }
        if let VersionName::Uuid(_) = name {
            let record = NameRecord {
                name,
                id: Some(id),
                removed: None,
                stamp: None,
                removed_elsewhere_at: None,
                was_unreadable: false,
                has_foreign_etag: false,
                had_customer_key: false,
            };
            self.overwrite(name::key(place, name), record.encode());
        }
        self.announce(place, kind, name, new.object(), None);
        self.enter(place, new, is_head);
        Ok(())
    }

    /// The lineage of a version in a bucket with versioning. Only a head names the null version.
    fn lineage(&self, naming: VersionNaming, is_head: bool, null: Option<VersionId>) -> Lineage {
        Lineage {
            naming: if naming == VersionNaming::Unversioned { VersionNaming::Null } else { naming },
            null_version: null.filter(|_| is_head),
            noncurrent_since: (!is_head).then_some(self.now),
        }
    }

    /// The facts of a version that this batch adds.
    fn new_facts(&self) -> ReplicationFacts {
        let replicated = self.bucket.filter(BucketState::is_replicated);
        // Other buckets may be of format 2, and lifecycle rules matter only to replication.
        let is_noted = replicated.is_some() || self.cause == ChangeCause::Replica;
        ReplicationFacts {
            cause: if is_noted { self.cause } else { ChangeCause::Client },
            written_under: replicated.map_or(0, |bucket| bucket.revision.0),
            revived_at: self.revived_at,
            received_in: self.received_in,
            ..ReplicationFacts::default()
        }
    }

    /// Adds a change to the bucket's feed, if it has one. The caller has guarded the bucket.
    pub(crate) fn announce_object(&mut self, place: Place<'_>, kind: ChangeKind, object: &Object) {
        self.announce(place, kind, object.lineage.name(object.version), Some(object), None);
    }

    /// As [`Self::announce_object`], for the outcome of the object's replication.
    pub(crate) fn announce_replication(
        &mut self,
        place: Place<'_>,
        object: &Object,
        note: ReplicationNote,
    ) {
        let kind = match note.failure {
            Some(_) => ChangeKind::ReplicationFailed,
            None => ChangeKind::Replicated,
        };
        self.announce(place, kind, object.lineage.name(object.version), Some(object), Some(note));
    }

    fn announce(
        &mut self,
        place: Place<'_>,
        kind: ChangeKind,
        name: VersionName,
        object: Option<&Object>,
        note: Option<ReplicationNote>,
    ) {
        // The primary has announced what a standby receives.
        let announces = |it: &BucketState| it.flags.has_feed && !it.flags.site.mark.is_fenced();
        let Some(bucket) = self.bucket.filter(announces) else { return };
        let mut origin = changes::origin();
        // Only rules for events use the details, so the feed of a link or a watch stays small.
        let has_rules = bucket.flags.settings.contains(BucketSetting::Notification);
        origin.request.trace_header.take_if(|_| !has_rules);
        let details = match (note, object.filter(|_| has_rules)) {
            (Some(note), _) => Some(ChangeDetails::Replication(note)),
            (None, object) => object.and_then(|object| changes::details_of(kind, object)),
        };
        let change = ObjectChange {
            kind: if origin.is_form && kind == ChangeKind::Put { ChangeKind::Post } else { kind },
            cause: self.cause,
            key: place.key.to_owned(),
            version: bucket.shown_name(name),
            content: object.map(|object| (object.len, object.etag)),
            content_type: object.and_then(|it| it.headers.content_type.clone()).unwrap_or_default(),
            request: origin.request,
            details,
        };
        self.changes.push(change.encode());
    }

    /// Ends a version that only snapshots keep, because the same batch seats it again. They name it by its id, and so go on
    /// seeing it.
    pub(crate) fn take_from_snapshots(&mut self, place: Place<'_>, kept: &StoredVersion) {
        if let Some(object) = kept.version.object() {
            self.detach(place, object);
        }
        self.leave(place, kept);
        self.returning = Some(kept.version.id());
    }

    /// Records that the version `name` is removed, so that no other site brings it back.
    pub(crate) fn bury(
        &mut self,
        place: Place<'_>,
        name: VersionName,
        id: Option<VersionId>,
        stamp: Option<VersionStamp>,
    ) {
        self.write_removal(place, self.removal(name, id, stamp));
    }

    /// The same for a version that this site has had.
    pub(crate) fn bury_stored(&mut self, place: Place<'_>, name: VersionName, version: &Version) {
        let record =
            self.removal(name, Some(version.ordered_id()), Some(VersionStamp::of(version)));
        let has_foreign_etag = version.replication().has_foreign_etag;
        let had_customer_key = version.object().is_some_and(Object::has_customer_key);
        self.write_removal(place, NameRecord { has_foreign_etag, had_customer_key, ..record });
    }

    fn removal(
        &self,
        name: VersionName,
        id: Option<VersionId>,
        stamp: Option<VersionStamp>,
    ) -> NameRecord {
        NameRecord {
            name,
            id,
            removed: Some((self.now, self.cause)),
            stamp,
            removed_elsewhere_at: self.removed_elsewhere_at,
            was_unreadable: self.was_unreadable,
            has_foreign_etag: false,
            had_customer_key: false,
        }
    }

    fn write_removal(&mut self, place: Place<'_>, record: NameRecord) {
        // Release 0.3 reads only this record, also for a null version.
        self.overwrite(name::key(place, record.name), record.encode());
        if let Some(stamp) = record.stamp.filter(|_| record.name == VersionName::Null) {
            self.overwrite(name::null_key(place, stamp), record.encode());
        }
    }

    /// Remembers a client's delete marker that hides nothing here, because an older version may still arrive.
    fn note_expired_marker(&mut self, place: Place<'_>, head: &Version) {
        if head.object().is_some() || head.replication().cause == ChangeCause::Lifecycle {
            return;
        }
        let record = NameRecord {
            name: head.name(),
            id: Some(head.id()),
            removed: Some((self.now, self.cause)),
            stamp: Some(VersionStamp::of(head)),
            removed_elsewhere_at: None,
            was_unreadable: false,
            has_foreign_etag: false,
            had_customer_key: false,
        };
        self.put(name::expired_marker_key(place), record.encode());
    }

    /// The bucket is unchanged, and the key has got no version.
    pub(crate) fn key_unchanged(
        &mut self,
        place: Place<'_>,
        key: &KeyState,
    ) -> Result<(), Failure> {
        self.bucket_unchanged(&key.bucket)?;
        match &key.head {
            Some(head) => {
                self.guard(Guard::Revision(place.version_key(&head.version, true), head.revision))
            }
            None => [place.current_key(), place.marker_key()]
                .into_iter()
                .for_each(|key| self.guard(Guard::Absent(key))),
        }
        Ok(())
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
        self.bucket_unchanged(bucket)?;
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
                let id = head.version.ordered_id();
                time = time.max(UnixMillis(version::time_of(id).0.saturating_add(1)));
                if is_null && naming != VersionNaming::Id {
                    self.destroy(place, head, LockWaiver::default())?;
                } else {
                    let demoted = self.lineage(lineage.naming, false, None);
                    self.reseat(place, head, id, demoted, &displaced.moving_body);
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

    /// Gives the head `id` and `lineage`, which may make it noncurrent. An unversioned object changes its id here, so its
    /// reference and its inline body move.
    fn reseat(
        &mut self,
        place: Place<'_>,
        head: &StoredVersion,
        id: VersionId,
        lineage: Lineage,
        moving_body: &[u8],
    ) {
        self.leave(place, head);
        let seated = head.version.clone().placed(id, lineage);
        if let (Some(old), Some(new)) = (head.version.object(), seated.object())
            && old.lineage.naming == VersionNaming::Unversioned
        {
            self.detach(place, old);
            self.attach(place, new, moving_body);
        }
        if lineage.noncurrent_since.is_some() {
            self.note_former_head(place, &seated);
        }
        self.enter(place, seated, lineage.noncurrent_since.is_none());
    }

    /// Removes a version for good, unless its lock keeps it. The `successor` of a head takes its place. The caller guards the bucket.
    /// `kept` is set if a snapshot sees the version, and has the inline body of an unversioned object.
    pub(crate) fn remove(
        &mut self,
        place: Place<'_>,
        old: &StoredVersion,
        successor: Option<StoredVersion>,
        waiver: LockWaiver,
        kept: Option<&[u8]>,
    ) -> Result<(), Failure> {
        match (old.version.object(), kept) {
            (Some(object), Some(moving_body)) => {
                waiver.check_removal(&object.lock)?;
                self.keep(place, old, object, moving_body);
            }
            _ => self.destroy(place, old, waiver)?,
        }
        let (name, is_expiry) = (old.version.name(), self.cause == ChangeCause::Lifecycle);
        let kind = if is_expiry { ChangeKind::Expired } else { ChangeKind::Removed };
        self.announce(place, kind, name, None, None);
        let facts = old.version.replication();
        let has_name_record = matches!(name, VersionName::Uuid(_));
        let was_shared =
            facts.cause == ChangeCause::Replica || facts.written_under > 0 || has_name_record;
        // A replica with the id of a kept version would take its reference.
        if was_shared
            || self.was_unreadable
            || kept.is_some()
            || self.cause == ChangeCause::Replica
            || self.bucket.is_some_and(|it| it.is_replicated())
        {
            self.bury_stored(place, name, &old.version);
            if is_expiry && old.is_head {
                self.note_expired_marker(place, &old.version);
            }
        }
        if let Some(successor) = successor {
            self.leave(place, &successor);
            self.batch.frees_room();
            let id = successor.version.id();
            let null_version = old.version.lineage().null_version.filter(|null| *null != id);
            let lineage =
                Lineage { null_version, noncurrent_since: None, ..successor.version.lineage() };
            let mut head = successor.version.placed(id, lineage);
            if let Version::Object(object) = &mut head {
                object.snapshot = self.new_head();
            }
            self.enter(place, head, true);
        }
        Ok(())
    }

    /// Takes a version from its key, and leaves it to the snapshots.
    fn keep(&mut self, place: Place<'_>, old: &StoredVersion, object: &Object, moving_body: &[u8]) {
        self.leave(place, old);
        let kept = Object {
            version: old.version.ordered_id(),
            lineage: self.lineage(object.lineage.naming, false, None),
            lock: Default::default(),
            snapshot: SnapshotFacts { is_kept: true, ..object.snapshot },
            ..object.clone()
        };
        if object.lineage.naming == VersionNaming::Unversioned {
            self.detach(place, object);
            self.attach(place, &kept, moving_body);
        }
        let kept = Version::Object(kept);
        if old.is_head {
            self.note_former_head(place, &kept);
        }
        // The removal of the snapshots frees only versions that were deleted.
        self.batch.frees_room();
        self.enter(place, kept, false);
    }

    /// Ends a kept version that no snapshot sees, or an object of a failed fork. The caller guards the bucket.
    pub(crate) fn free(&mut self, place: Place<'_>, kept: &StoredVersion) -> Result<(), Failure> {
        self.destroy(place, kept, LockWaiver::default())
    }

    /// The facts of an object that becomes current in this batch.
    fn new_head(&self) -> SnapshotFacts {
        SnapshotFacts { since: self.bucket.map_or(0, |it| it.flags.epoch), is_kept: false }
    }

    /// Records a head that leaves its place in this batch, if a snapshot sees it.
    fn note_former_head(&mut self, place: Place<'_>, head: &Version) {
        let (Some(bucket), Some(object)) = (self.bucket, head.object()) else { return };
        let (since, until) = (object.snapshot.since, bucket.flags.epoch);
        if since < bucket.flags.newest_snapshot {
            let former = FormerHead { since, until, version: object.version };
            self.put(snapshot::former_key(place, until), former.encode());
        }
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

    /// Rewrites the record of an object or a marker, of which only the facts of replication have changed.
    pub(crate) fn update_facts(&mut self, place: Place<'_>, changed: &StoredVersion) {
        let key = place.version_key(&changed.version, changed.is_head);
        self.guard(Guard::Revision(key.clone(), changed.revision));
        self.put(key, changed.version.encode());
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

    /// Adds the batch of another bucket's ledger, which may take over a reference that this one has released.
    pub(crate) fn absorb(&mut self, other: Batch) {
        self.batch.guards.extend(other.guards);
        for write in other.writes {
            match write {
                Write::Put(key, value) => self.overwrite(key, value),
                write => self.batch.writes.push(write),
            }
        }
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
        if let Some(bucket) = self.bucket.filter(|_| !self.changes.is_empty()) {
            Feed(bucket.home.bucket().get()).append(&mut self.batch, self.now, &self.changes);
        }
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
