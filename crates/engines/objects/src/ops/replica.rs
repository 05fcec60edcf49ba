//! Stores what another site sends: versions with their own name, date and ETag, their later tags and locks, delete
//! markers, and removals.
//!
//! Each of these writes may be repeated, and they commute: the ids order the versions, the later tags win, a lock only
//! grows, and a removed name stays removed. So two sites that have exchanged their writes hold the same versions.

use bucket_rules::ChangeKind;
use object_records::Place;
use object_records::bucket::Versioning;
use object_records::lock::ObjectLock;
use object_records::object::Object;
use object_records::replica::{ChangeCause, ReplicaSource, ReplicationFacts};
use object_records::version::{self, DeleteMarker, Lineage, Version, VersionName, VersionNaming};
use object_records::{Tags, name};
use tenancy::Authorized;
use tenancy::action::{ReplicateDelete, ReplicateObject};
use types::{UnixMillis, VersionId};

use crate::engine::Engine;
use crate::error::{Failure, GetError, ReplicaError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::{Displaced, StoredVersion};
use crate::model::WriteResult;
use crate::ops::delete::DeleteOutcome;

pub(crate) const FEATURE: &str = "a replica";
/// The end of the year 9999. Ids that other servers make at random lie far beyond it.
const ID_TIME_MAX: UnixMillis = UnixMillis(253_402_300_799_999);

/// The state of a replica's name in its key.
pub(crate) enum ReplicaPlace {
    /// No version has it. The ledger guards that.
    Free(Box<Ledger>, Box<Displaced>),
    /// This version has it.
    Taken(BucketState, Box<StoredVersion>),
}

impl Engine {
    /// Finds the place of a replica. `None`: the head has changed.
    pub(crate) async fn place_replica(
        &self,
        place: Place<'_>,
        source: &ReplicaSource,
    ) -> Result<Option<ReplicaPlace>, Failure> {
        let (record, read) = self.read_name(place, source.name).await?.unzip();
        // The record spares the search by UUID its own read.
        let name = match (source.name, record.and_then(|record| record.id)) {
            (VersionName::Null, _) => VersionName::Null,
            (name, id) => VersionName::Id(id.unwrap_or(VersionId::new(name.number()))),
        };
        let (mut key, mut found) = self.find_by_name_or_id(place, Some(name)).await?;
        match key.bucket.flags.versioning {
            Versioning::Enabled => {}
            // An import places its versions as if versioning were enabled.
            Versioning::Suspended if source.is_import => {
                key.bucket.flags.versioning = Versioning::Enabled
            }
            // It replaces the object, as any write does.
            Versioning::Off if source.is_import && name == VersionName::Null => found = None,
            _ => return Err(ReplicaError::NotVersioned.into()),
        }
        if let Some(found) = found {
            if !found.version.has_name(source.name) {
                return Err(ReplicaError::Differs.into());
            }
            return Ok(Some(ReplicaPlace::Taken(key.bucket, Box::new(found))));
        }
        let mut ledger = Ledger::new(self.now()).caused_by(source.cause());
        ledger.guard_unchanged(name::key(place, source.name), read);
        if let Some(record) = record {
            if record.removed.is_some() && !source.revives && !source.is_import {
                return Err(ReplicaError::Removed.into());
            }
            ledger.delete(name::key(place, source.name));
        }
        let displaced = self.read_displaced(place, key).await?;
        Ok(displaced.map(|displaced| ReplicaPlace::Free(Box::new(ledger), Box::new(displaced))))
    }

    /// The date, the id and the lineage that `source` has here.
    fn identify(
        &self,
        source: &ReplicaSource,
    ) -> Result<(UnixMillis, VersionId, Lineage), Failure> {
        let (date, id) = source.date_and_id(self.now(), self.new_version());
        let naming = match source.name {
            VersionName::Null => VersionNaming::Null,
            name if name.number() == 0 || version::time_of(id) > ID_TIME_MAX => {
                return Err(ReplicaError::UnusableId.into());
            }
            VersionName::Id(_) => VersionNaming::Id,
            VersionName::Uuid(name) => VersionNaming::Foreign(name),
        };
        Ok((date, id, Lineage { naming, ..Lineage::default() }))
    }

    /// `object` with the identity of `source`.
    pub(crate) fn as_replica(
        &self,
        object: Object,
        source: &ReplicaSource,
    ) -> Result<Object, Failure> {
        let (last_modified, version, lineage) = self.identify(source)?;
        let etag = source.etag.unwrap_or(object.etag);
        let replication = ReplicationFacts {
            tags_at: source.tags_at,
            hold_at: source.hold_at,
            has_foreign_etag: etag != object.etag,
            is_imported: source.is_import,
            ..ReplicationFacts::default()
        };
        Ok(Object { last_modified, version, lineage, etag, replication, ..object })
    }

    /// The lock of a new replica. An import keeps exactly the lock that it had.
    pub(crate) async fn lock_for_replica(
        &self,
        mut bucket: BucketState,
        asked: ObjectLock,
        source: Option<&ReplicaSource>,
    ) -> Result<ObjectLock, Failure> {
        bucket.flags.default_retention.take_if(|_| source.is_some_and(|it| it.is_import));
        self.lock_for_write(&bucket, asked, true).await
    }

    /// Merges the tags and the lock of `sent` into the stored version of its name. `None` after a conflict.
    pub(crate) async fn merge_replica(
        &self,
        place: Place<'_>,
        bucket: &BucketState,
        stored: StoredVersion,
        sent: &Object,
        source: &ReplicaSource,
        committer: &Committer<'_>,
    ) -> Result<Option<WriteResult>, Failure> {
        let is_same = |old: &&Object| (old.len, old.etag) == (sent.len, sent.etag);
        let old = stored.version.object().filter(is_same).ok_or(ReplicaError::Differs)?;
        let (mut new, mut kinds, facts) = (old.clone(), Vec::new(), sent.replication);
        if (facts.tags_at, &sent.tags) > (old.replication.tags_at, &old.tags) {
            (new.tags, new.replication.tags_at) = (sent.tags.clone(), facts.tags_at);
            let kind = if new.tags.is_empty() { ChangeKind::Untagged } else { ChangeKind::Tagged };
            kinds.extend((new.tags != old.tags).then_some(kind));
        }
        // A hold that was released here stays released, unless the other site has set it again since.
        let is_later = old.lock.legal_hold.is_none() || facts.hold_at > old.replication.hold_at;
        if sent.lock.legal_hold == Some(true) && old.lock.legal_hold != Some(true) && is_later {
            bucket.require_lock()?;
            (new.lock.legal_hold, new.replication.hold_at) = (Some(true), facts.hold_at);
            kinds.push(ChangeKind::Held);
        }
        new.lock.retention =
            self.merge_retention(bucket, old.lock.retention, sent.lock.retention, source).await?;
        kinds.extend((new.lock.retention != old.lock.retention).then_some(ChangeKind::Retained));
        if new != *old {
            let mut ledger = Ledger::new(self.now()).caused_by(ChangeCause::Replica);
            ledger.bucket_unchanged(bucket);
            ledger.update(place, &new, stored.revision, stored.is_head);
            ledger.use_reserve();
            kinds.into_iter().for_each(|kind| ledger.announce_object(place, kind, &new));
            if !committer.commit(ledger.finish()).await?.is_committed() {
                return Ok(None);
            }
        }
        // The refusal follows the commit, so that a Deny never withholds a later date or a hold.
        if source.is_bypass_denied
            && let Some((kept, wanted)) = new.lock.retention.zip(sent.lock.retention)
            && kept.until == wanted.until
            && kept.mode != wanted.mode
        {
            return Err(ReplicaError::ModeKept.into());
        }
        Ok(Some(self.result_of(place, bucket, new).await))
    }

    /// Takes the tags and the lock that a stored version has on another site. It never shortens a retention or lifts a
    /// hold.
    ///
    /// # Errors
    /// [`GetError::NoSuchVersion`], or a [`Failure`].
    #[runtime::boxed]
    pub async fn update_replica(
        &self,
        proof: Authorized<ReplicateObject>,
        source: &ReplicaSource,
        tags: &Tags,
        lock: ObjectLock,
    ) -> Result<WriteResult, GetError> {
        self.require_format_3(FEATURE).await?;
        let target = proof.into_resource();
        let place = Place::of(&target);
        let committer = &Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let (key, found) = self.find_version(place, Some(source.name.as_uuid())).await?;
            let missing = || GetError::NoSuchVersion(source.name);
            let stored = found.ok_or_else(missing)?;
            let mut sent = stored.version.object().ok_or_else(missing)?.clone();
            (sent.tags, sent.lock, sent.etag) =
                (tags.clone(), lock, source.etag.unwrap_or(sent.etag));
            (sent.replication.tags_at, sent.replication.hold_at) = (source.tags_at, source.hold_at);
            Ok(self.merge_replica(place, &key.bucket, stored, &sent, source, committer).await?)
        })
        .await
    }

    /// Stores another site's delete marker.
    ///
    /// # Errors
    /// [`ReplicaError::Stored`] if the key has it already, or another [`Failure`].
    #[runtime::boxed]
    pub async fn mark_replica(
        &self,
        proof: Authorized<ReplicateDelete>,
        source: &ReplicaSource,
    ) -> Result<DeleteOutcome, Failure> {
        self.require_format_3(FEATURE).await?;
        let (target, (last_modified, version, lineage)) =
            (proof.into_resource(), self.identify(source)?);
        let marker =
            DeleteMarker { version, last_modified, lineage, replication: Default::default() };
        let place = Place::of(&target);
        let committer = &Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let (ledger, outcome) = match self.place_replica(place, source).await {
                Ok(Some(ReplicaPlace::Free(mut ledger, displaced))) => {
                    ledger.import(
                        place,
                        &displaced,
                        Version::Marker(marker),
                        &[],
                        ChangeKind::Marked,
                    )?;
                    (*ledger, DeleteOutcome::Marked(source.name))
                }
                Ok(Some(ReplicaPlace::Taken(_, stored))) => match stored.version {
                    Version::Object(_) => return Err(ReplicaError::Differs.into()),
                    Version::Marker(_) => return Err(ReplicaError::Stored.into()),
                },
                Ok(None) => return Ok(None),
                Err(Failure::Replica(ReplicaError::Removed)) => {
                    return Ok(Some(DeleteOutcome::Absent));
                }
                Err(failure) => return Err(failure),
            };
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(outcome))
        })
        .await
    }

    /// Removes a version that another site has removed, unless its lock keeps it. One that has not arrived yet never will.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn remove_replica(
        &self,
        proof: Authorized<ReplicateDelete>,
        source: &ReplicaSource,
    ) -> Result<DeleteOutcome, Failure> {
        self.require_format_3(FEATURE).await?;
        let (target, source) =
            (proof.into_resource(), &ReplicaSource { revives: false, ..*source });
        let place = Place::of(&target);
        let committer = &Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let (ledger, outcome) = match self.place_replica(place, source).await {
                Ok(Some(ReplicaPlace::Taken(bucket, stored))) => {
                    self.plan_removal(place, &bucket, &stored, false, ChangeCause::Replica).await?
                }
                Ok(Some(ReplicaPlace::Free(mut ledger, displaced))) => {
                    ledger.key_unchanged(place, &displaced.key);
                    ledger.bury(place, source.name, None);
                    (*ledger, DeleteOutcome::Absent)
                }
                Ok(None) => return Ok(None),
                Err(Failure::Replica(ReplicaError::Removed)) => {
                    return Ok(Some(DeleteOutcome::Absent));
                }
                Err(failure) => return Err(failure),
            };
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(outcome))
        })
        .await
    }
}
