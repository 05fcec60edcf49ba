//! Finds the versions of a key, and reads what a change to them depends on. [`crate::metadata::ledger`] makes the changes.

use bucket_rules::ChangeKind;
use bytes::Bytes;
use kv::{Direction, ReadFloor, Versioned};
use object_records::bucket::Versioning;
use object_records::name::{self, NameRecord};
use object_records::object::Object;
use object_records::replica::ReplicationFacts;
use object_records::version::{self, Version, VersionName, VersionNaming};
use object_records::{Etag, Place, Record as _, body};
use types::{Revision, UnixMillis, VersionId};

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::proof::VersionTarget;
use crate::metadata::read_horizon::LOOKS_MAX;

/// A version as it was read.
#[derive(Clone, Debug)]
pub(crate) struct StoredVersion {
    pub(crate) version: Version,
    pub(crate) revision: Revision,
    pub(crate) is_head: bool,
}

/// An object as it was read, with its bucket.
#[derive(Clone, Debug)]
pub(crate) struct StoredObject {
    pub(crate) bucket: BucketState,
    pub(crate) object: Object,
    pub(crate) revision: Revision,
    pub(crate) is_head: bool,
    /// The record of its inline body, if the reader asked for it.
    pub(crate) beside: Option<Versioned>,
}

/// A key's bucket and head at one revision.
#[derive(Clone, Debug)]
pub(crate) struct KeyState {
    pub(crate) bucket: BucketState,
    pub(crate) head: Option<StoredVersion>,
}

/// The records that a new head displaces.
pub(crate) struct Displaced {
    pub(crate) key: KeyState,
    /// The noncurrent null version, if the new head is a null version.
    pub(crate) null: Option<StoredVersion>,
    /// The inline body of an unversioned head that becomes noncurrent.
    pub(crate) moving_body: Bytes,
}

impl StoredVersion {
    /// From a look-up.
    pub(crate) fn from_look_up(
        found: Option<Versioned>,
        is_head: bool,
    ) -> Result<Option<Self>, Failure> {
        let Some(found) = found else { return Ok(None) };
        Ok(Some(Self {
            version: Version::decode(&found.value)?,
            revision: found.revision,
            is_head,
        }))
    }

    /// From a look-up of a key's current object, and of the noncurrent and the kept version of `id`.
    pub(crate) fn of_id(
        [current, noncurrent, kept]: [Option<Versioned>; 3],
        id: VersionId,
    ) -> Result<Option<Self>, Failure> {
        match noncurrent.or(kept) {
            Some(found) => Self::from_look_up(Some(found), false),
            None => Ok(Self::from_look_up(current, true)?.filter(|head| head.version.id() == id)),
        }
    }
}

impl StoredObject {
    /// Its name in replies.
    pub(crate) fn shown_name(&self) -> Option<VersionName> {
        self.bucket.shown_name(self.object.lineage.name(self.object.version))
    }
}

impl KeyState {
    /// From a look-up of [`Place::head_keys`].
    pub(crate) fn from_look_up(
        place: Place<'_>,
        [bucket, object, marker]: [Option<Versioned>; 3],
    ) -> Result<Self, Failure> {
        let bucket = BucketState::from_look_up(place.home, bucket)?;
        if object.is_some() && marker.is_some() {
            return Err(Failure::Damaged("head of a key"));
        }
        Ok(Self { bucket, head: StoredVersion::from_look_up(object.or(marker), true)? })
    }

    /// The current object; a marker counts as none.
    pub(crate) fn object(&self) -> Option<&Object> {
        self.head.as_ref()?.version.object()
    }

    /// The ETag of the current object.
    pub(crate) fn etag(&self) -> Option<Etag> {
        self.object().map(|object| object.etag)
    }
}

impl Displaced {
    /// The object that a new head replaces for good.
    pub(crate) fn destroyed(&self) -> Option<&Object> {
        if self.key.bucket.flags.versioning == Versioning::Enabled {
            return None;
        }
        let is_null = |it: &&Object| it.lineage.name(it.version) == VersionName::Null;
        self.key.object().filter(is_null).or_else(|| self.null.as_ref()?.version.object())
    }

    /// Nothing: the key has no head.
    pub(crate) fn nothing(bucket: BucketState) -> Self {
        Self { key: KeyState { bucket, head: None }, null: None, moving_body: Bytes::new() }
    }
}

impl BucketState {
    /// The name of a version in replies: none in a bucket that never had versioning.
    pub(crate) fn shown_name(&self, name: VersionName) -> Option<VersionName> {
        (self.flags.versioning != Versioning::Off).then_some(name)
    }
}

impl Engine {
    pub(crate) async fn read_key(&self, place: Place<'_>) -> Result<KeyState, Failure> {
        self.read_key_from(place, ReadFloor::default()).await
    }

    pub(crate) async fn read_key_from(
        &self,
        place: Place<'_>,
        floor: ReadFloor,
    ) -> Result<KeyState, Failure> {
        KeyState::from_look_up(place, self.look_from(place.head_keys(), floor).await?)
    }

    /// Reads the rest of what a new head displaces; most writes read nothing here. `None`: the head has changed.
    pub(crate) async fn read_displaced(
        &self,
        place: Place<'_>,
        key: KeyState,
    ) -> Result<Option<Displaced>, Failure> {
        let (mut null, mut moving_body) = (None, Bytes::new());
        match (key.bucket.flags.versioning, &key.head) {
            (Versioning::Suspended, Some(head)) => {
                if let Some(id) = head.version.lineage().null_version {
                    null = self.read_noncurrent(place, id).await?;
                }
            }
            (
                Versioning::Enabled,
                Some(head @ StoredVersion { version: Version::Object(object), .. }),
            ) if object.lineage.naming == VersionNaming::Unversioned
                && object.has_inline_record() =>
            {
                let [record, beside] =
                    self.look([place.current_key(), place.body_key(object)]).await?;
                if record.is_none_or(|record| record.revision != head.revision) {
                    return Ok(None);
                }
                let beside = beside.ok_or(Failure::Damaged("body"))?;
                moving_body = body::open(body::Context::Version(object.version), &beside.value)?;
            }
            _ => {}
        }
        Ok(Some(Displaced { key, null, moving_body }))
    }

    /// The length of the object that a write to this key would destroy, if there is one.
    pub(crate) async fn replaced_len(&self, place: Place<'_>) -> Result<Option<u64>, Failure> {
        let (key, null) = self.find_version(place, Some(VersionName::Null)).await?;
        let null = null.filter(|_| key.bucket.flags.versioning != Versioning::Enabled);
        Ok(null.and_then(|null| Some(null.version.object()?.len)))
    }

    pub(crate) async fn read_noncurrent(
        &self,
        place: Place<'_>,
        id: VersionId,
    ) -> Result<Option<StoredVersion>, Failure> {
        let [found] = self.look([place.noncurrent_key(id)]).await?;
        StoredVersion::from_look_up(found, false)
    }

    /// The current, noncurrent or kept version of this id, in one read.
    pub(crate) async fn read_by_id(
        &self,
        place: Place<'_>,
        id: VersionId,
    ) -> Result<Option<StoredVersion>, Failure> {
        let keys = [place.current_key(), place.noncurrent_key(id), place.kept_key(id)];
        StoredVersion::of_id(self.look(keys).await?, id)
    }

    pub(crate) async fn read_name(
        &self,
        place: Place<'_>,
        name: VersionName,
    ) -> Result<Option<(NameRecord, Revision)>, Failure> {
        let [found] = self.look([name::key(place, name)]).await?;
        found.map(|found| Ok((NameRecord::decode(&found.value)?, found.revision))).transpose()
    }

    /// The version that becomes current when `head` is removed. The scan begins at the head's id, behind all newer versions that were deleted.
    pub(crate) async fn read_successor(
        &self,
        place: Place<'_>,
        head: &StoredVersion,
    ) -> Result<Option<StoredVersion>, Failure> {
        if head.version.lineage().naming == VersionNaming::Unversioned {
            return Ok(None);
        }
        let all = version::noncurrent_range_of_key(place.home, place.key);
        let Some(older) = all.starting_at(place.noncurrent_key(head.version.id()).successor())
        else {
            return Ok(None);
        };
        let page = self.inner.kv.scan(&older, 1, Direction::Forward).await?;
        let found = page.entries.into_iter().next();
        let found = found.map(|entry| Versioned { value: entry.value, revision: entry.revision });
        StoredVersion::from_look_up(found, false)
    }

    /// A key's state and its version of this name (`None`: the head), at one revision. One read, or two for a UUID and for a noncurrent null version.
    pub(crate) async fn find_version(
        &self,
        place: Place<'_>,
        name: Option<VersionName>,
    ) -> Result<(KeyState, Option<StoredVersion>), Failure> {
        let (key, found) = self.find_by_name_or_id(place, name).await?;
        Ok((key, found.filter(|stored| name.is_none_or(|name| stored.version.has_name(name)))))
    }

    /// As [`Self::find_version`], but also finds a version by the id that orders it. No request may reach a version so.
    #[runtime::boxed]
    pub(crate) async fn find_by_name_or_id<'a>(
        &'a self,
        place: Place<'a>,
        name: Option<VersionName>,
    ) -> Result<(KeyState, Option<StoredVersion>), Failure> {
        let mut wanted = match name {
            Some(VersionName::Id(id)) => Some(id),
            Some(name @ VersionName::Uuid(number)) => {
                let record = Box::pin(self.read_name(place, name)).await?;
                record.and_then(|(record, _)| record.id).or(Some(number))
            }
            Some(VersionName::Null) | None => None,
        };
        for _ in 0..LOOKS_MAX {
            let (key, noncurrent) = match wanted {
                None => (self.read_key(place).await?, None),
                Some(id) => {
                    let [bucket, object, marker] = place.head_keys();
                    let [bucket, object, marker, noncurrent] =
                        self.look([bucket, object, marker, place.noncurrent_key(id)]).await?;
                    (KeyState::from_look_up(place, [bucket, object, marker])?, noncurrent)
                }
            };
            let is_it = |stored: &StoredVersion| {
                let id = VersionName::Id(stored.version.id());
                name.is_none_or(|name| name == id || stored.version.has_name(name))
            };
            if let Some(head) = key.head.clone().filter(is_it) {
                return Ok((key, Some(head)));
            }
            let null = key.head.as_ref().and_then(|head| head.version.lineage().null_version);
            if name == Some(VersionName::Null) && wanted != null {
                wanted = null;
                continue;
            }
            return Ok((key, StoredVersion::from_look_up(noncurrent, false)?.filter(is_it)));
        }
        Err(Failure::Contended)
    }

    /// The object of this name (`None`: the current one), without its inline body. Requests use [`Self::find_permitted`].
    pub(crate) async fn find_object(
        &self,
        place: Place<'_>,
        name: Option<VersionName>,
        floor: ReadFloor,
    ) -> Result<StoredObject, GetError> {
        if name.is_none() {
            let key = self.read_key_from(place, floor).await?;
            return as_object(key.bucket, key.head, name);
        }
        let (key, found) = self.find_version(place, name).await?;
        as_object(key.bucket, found, name)
    }

    /// As [`Self::find_object`], with the inline body. An unversioned object takes one read.
    pub(crate) async fn find_object_with_body(
        &self,
        place: Place<'_>,
        name: Option<VersionName>,
        mut floor: ReadFloor,
    ) -> Result<StoredObject, GetError> {
        for _ in 0..LOOKS_MAX {
            let floor = std::mem::take(&mut floor);
            let mut found = match name {
                Some(VersionName::Id(_) | VersionName::Uuid(_)) => {
                    self.find_object(place, name, floor).await?
                }
                Some(VersionName::Null) | None => {
                    let [bucket, object, marker] = place.head_keys();
                    let unversioned = body::current_key(place.home, place.key);
                    let [bucket, object, marker, beside] =
                        self.look_from([bucket, object, marker, unversioned], floor).await?;
                    let key = KeyState::from_look_up(place, [bucket, object, marker])?;
                    let naming = key.object().map(|object| object.lineage.naming);
                    if naming == Some(VersionNaming::Unversioned) {
                        let found = as_object(key.bucket, key.head, name)?;
                        return Ok(StoredObject { beside, ..found });
                    }
                    match name {
                        Some(_) => self.find_object(place, name, floor).await?,
                        None => as_object(key.bucket, key.head, name)?,
                    }
                }
            };
            if !found.object.has_inline_record() {
                return Ok(found);
            }
            let keys =
                [place.object_key(&found.object, found.is_head), place.body_key(&found.object)];
            let [record, beside] = self.look_from(keys, floor).await?;
            found.beside = beside;
            if record.is_some_and(|record| record.revision == found.revision) {
                return Ok(found);
            }
            // A sealed, versioned body changes only with its seal, so it may still fit a record that has changed meanwhile.
            let is_versioned = found.object.lineage.naming != VersionNaming::Unversioned;
            if is_versioned && found.object.seal.is_some() {
                let now = self.read_with_body(place, found.bucket, found.object.version).await?;
                if let Some(now) = now.filter(|now| now.object.seal == found.object.seal) {
                    return Ok(StoredObject { beside: now.beside, ..found });
                }
            }
        }
        Err(Failure::Contended.into())
    }

    /// Changes the metadata of one version in place: its tags, its lock or its ACL. Gives the changed object.
    pub(crate) async fn update_object(
        &self,
        target: &VersionTarget,
        kind: ChangeKind,
        change: impl Fn(&mut Object) -> Result<(), Failure>,
    ) -> Result<StoredObject, GetError> {
        let place = target.place();
        let committer = Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let mut found = self.find_permitted(target).await?;
            change(&mut found.object)?;
            let facts = &mut found.object.replication;
            if found.bucket.is_replicated() || *facts != ReplicationFacts::default() {
                // The change must win over the one that it replaces, whatever the clocks say.
                let later = |at: UnixMillis| self.now().max(UnixMillis(at.0.saturating_add(1)));
                match kind {
                    ChangeKind::Tagged | ChangeKind::Untagged => {
                        facts.tags_at = later(facts.tags_at)
                    }
                    ChangeKind::Held => facts.hold_at = later(facts.hold_at),
                    _ => {}
                }
            }
            let mut ledger = Ledger::new(self.now());
            ledger.bucket_unchanged(&found.bucket)?;
            ledger.announce_object(place, kind, &found.object);
            ledger.update(place, &found.object, found.revision, found.is_head);
            ledger.use_reserve();
            let mut batch = ledger.finish();
            // A version cannot be deleted before its lock is lifted, and a lock has a fixed size.
            if matches!(kind, ChangeKind::Held | ChangeKind::Retained) {
                batch.frees_room();
            }
            Ok(committer.commit(batch).await?.is_committed().then_some(found))
        })
        .await
    }
}

pub(super) fn as_object(
    bucket: BucketState,
    found: Option<StoredVersion>,
    name: Option<VersionName>,
) -> Result<StoredObject, GetError> {
    let Some(StoredVersion { version, revision, is_head }) = found else {
        return Err(name.map_or(GetError::NoSuchKey, GetError::NoSuchVersion));
    };
    match version {
        Version::Object(object) => {
            Ok(StoredObject { bucket, object, revision, is_head, beside: None })
        }
        Version::Marker(marker) => Err(GetError::DeleteMarker {
            version: marker.lineage.name(marker.version),
            last_modified: marker.last_modified,
            was_named: name.is_some(),
        }),
    }
}
