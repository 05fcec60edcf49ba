//! Decides whether a key holds another site's version, has removed it, or has room for it.

use bucket_rules::ChangeKind;
use kv::{Key, Versioned};
use object_records::bucket::Versioning;
use object_records::name::{self, NameRecord, VersionStamp};
use object_records::replica::{ChangeCause, ReplicaSource, ReplicaState};
use object_records::version::{self, DeleteMarker, Version, VersionName};
use object_records::{Place, Record as _};
use tenancy::Authorized;
use tenancy::action::ReplicateObject;
use types::{Revision, UnixMillis, VersionId};

use super::ReplicaPlace;
use crate::engine::Engine;
use crate::error::{Failure, ReplicaError};
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::{KeyState, StoredVersion};

/// The records of a key that concern one version of another site.
pub(super) struct NameState {
    pub(super) key: KeyState,
    /// The version of that name. A null version may have another stamp.
    pub(super) stored: Option<StoredVersion>,
    /// The cause of the version's removal.
    pub(super) removed: Option<ChangeCause>,
    /// The id that the version has had here.
    pub(super) id: Option<VersionId>,
    records: Vec<ReadName>,
    expired_marker: ReadName,
}

/// A record as it was read, or its absence.
struct ReadName {
    key: Key,
    revision: Option<Revision>,
    record: Option<NameRecord>,
}

impl ReadName {
    fn new(key: Key, found: Option<Versioned>) -> Result<Self, Failure> {
        let revision = found.as_ref().map(|found| found.revision);
        let record = found.map(|found| NameRecord::decode(&found.value)).transpose()?;
        Ok(Self { key, revision, record })
    }
}

impl NameState {
    /// Guards the records of names. The caller guards the key.
    pub(super) fn guard(&self, ledger: &mut Ledger) {
        for read in self.records.iter().chain([&self.expired_marker]) {
            ledger.guard_unchanged(read.key.clone(), read.revision);
        }
    }

    /// Guards the records of names, and deletes those of the version's removal.
    fn claim(&self, ledger: &mut Ledger) {
        self.guard(ledger);
        if self.removed.is_some() {
            for read in self.records.iter().filter(|read| read.record.is_some()) {
                ledger.delete(read.key.clone());
            }
        }
    }

    /// Whether this site has removed the version, or a null version with its ETag. A repair may correct the milliseconds
    /// of a date along with the bytes, which gives a null version another stamp.
    fn has_removed_like(&self, source: &ReplicaSource) -> bool {
        let mut stamps = self.records.iter().filter_map(|read| read.record?.stamp);
        self.removed.is_some() || stamps.any(|it| it.etag.is_some() && it.etag == source.etag)
    }

    /// The time of an import that undoes the removal. It follows that removal even if the other site's clock is ahead.
    fn revival_time(&self, now: UnixMillis) -> UnixMillis {
        let removals = self.records.iter().filter_map(|read| read.record?.first_removed_at());
        removals.map(|at| UnixMillis(at.0.saturating_add(1))).fold(now, UnixMillis::max)
    }

    /// For a delete marker: whether it has expired here, but would hide the current object.
    pub(super) fn is_needed_again(&self) -> bool {
        let current = self.key.head.as_ref().filter(|head| head.version.object().is_some());
        self.removed == Some(ChangeCause::Lifecycle)
            && current.is_some_and(|head| Some(head.version.ordered_id()) < self.id)
    }
}

/// The cause of a removal, if `record` is about the version in question. `null` is the stamp of a null version.
fn removal_of(record: &NameRecord, null: Option<VersionStamp>) -> Option<ChangeCause> {
    let (removed_at, cause) = record.removed?;
    let Some(wanted) = null else { return Some(cause) };
    match record.stamp {
        Some(stamp) => (stamp == wanted).then_some(cause),
        // The id of a replica holds its date.
        None if record.id.map(version::time_of) == Some(wanted.date) => Some(cause),
        // The record may be about any earlier version. It must not pass for an expiry, which proves a delivery.
        None => (wanted.date <= removed_at).then_some(ChangeCause::Client),
    }
}

impl Engine {
    /// The state of another site's version that a read has not found; `None` if a version has its name by now.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn absent_replica(
        &self,
        proof: Authorized<ReplicateObject>,
        name: VersionName,
        stamp: VersionStamp,
    ) -> Result<Option<ReplicaState>, Failure> {
        let target = proof.into_resource();
        let source = ReplicaSource::stamped(name, stamp);
        let state = self.read_name_state(Place::of(&target), &source).await?;
        let answer = match state.removed {
            None => ReplicaState::Lacking,
            Some(_) if stamp.etag.is_none() && state.is_needed_again() => ReplicaState::Lacking,
            Some(ChangeCause::Lifecycle) => ReplicaState::Expired,
            Some(ChangeCause::Client | ChangeCause::Replica) => ReplicaState::Deleted,
        };
        Ok(state.stored.is_none().then_some(answer))
    }

    pub(super) async fn read_name_state(
        &self,
        place: Place<'_>,
        source: &ReplicaSource,
    ) -> Result<NameState, Failure> {
        if name::is_reserved(source.name) {
            return Err(ReplicaError::UnusableId.into());
        }
        let name_key = name::key(place, source.name);
        let marker_key = name::expired_marker_key(place);
        let null = source.stamp().filter(|_| source.name == VersionName::Null);
        let mut records = Vec::new();
        let [named, marker] = match null {
            Some(stamp) => {
                let null_key = name::null_key(place, stamp);
                let keys = [null_key.clone(), name_key.clone(), marker_key.clone()];
                let [stamped, named, marker] = self.look(keys).await?;
                records.push(ReadName::new(null_key, stamped)?);
                [named, marker]
            }
            None => self.look([name_key.clone(), marker_key.clone()]).await?,
        };
        records.push(ReadName::new(name_key, named)?);
        let record = records.iter().find_map(|read| read.record);
        let removed = record.and_then(|record| removal_of(&record, null));
        let id = record.filter(|_| null.is_none() || removed.is_some()).and_then(|it| it.id);
        // The record spares the search by UUID its own read.
        let name = match source.name {
            VersionName::Null => VersionName::Null,
            name => VersionName::Id(id.unwrap_or(VersionId::new(name.number()))),
        };
        let (mut key, mut stored) = self.find_by_name_or_id(place, Some(name)).await?;
        match key.bucket.flags.versioning {
            Versioning::Enabled => {}
            // An import places its versions as if versioning were enabled.
            Versioning::Suspended if source.is_import => {
                key.bucket.flags.versioning = Versioning::Enabled
            }
            // It replaces the object, as any write does.
            Versioning::Off if source.is_import && name == VersionName::Null => stored = None,
            _ => return Err(ReplicaError::NotVersioned.into()),
        }
        if stored.as_ref().is_some_and(|stored| !stored.version.has_name(source.name)) {
            return Err(ReplicaError::Differs.into());
        }
        let expired_marker = ReadName::new(marker_key, marker)?;
        Ok(NameState { key, stored, removed, id, records, expired_marker })
    }

    /// Finds the place of an object. `None`: the key has changed.
    #[runtime::boxed]
    pub(crate) async fn place_replica<'a>(
        &'a self,
        place: Place<'a>,
        source: &'a ReplicaSource,
    ) -> Result<Option<ReplicaPlace>, Failure> {
        let state = self.read_name_state(place, source).await?;
        self.place_in(place, source, state).await
    }

    /// Finds the place of an object or a marker in `state`. `None`: the key has changed.
    pub(super) async fn place_in(
        &self,
        place: Place<'_>,
        source: &ReplicaSource,
        mut state: NameState,
    ) -> Result<Option<ReplicaPlace>, Failure> {
        if let Some(stored) = state.stored.take() {
            return Ok(Some(ReplicaPlace::Taken(state.key.bucket, Box::new(stored))));
        }
        if state.removed.is_some() && !source.revives && !source.is_import {
            return Err(ReplicaError::Removed.into());
        }
        let mut kept = None;
        // A null version gets a new id.
        if let Some(id) = state.id.filter(|_| source.name != VersionName::Null) {
            let [found] = self.look([place.kept_key(id)]).await?;
            kept = StoredVersion::from_look_up(found, false)?;
        }
        // A snapshot must keep its content. An import may be a repair, which brings other bytes under the same ETag.
        let is_same = |kept: &StoredVersion| {
            let etag = kept.version.object().map(|object| object.etag);
            !source.is_import && etag.is_some() && etag == source.etag
        };
        if !kept.as_ref().is_none_or(is_same) {
            return Err(ReplicaError::InSnapshot.into());
        }
        // The marker commits first, so the deleted version is never current.
        if let Some(marker) = state.expired_marker.record.filter(|_| !source.is_import)
            && let Some(ledger) = Box::pin(self.plan_return(place, marker, source)).await?
        {
            Box::pin(self.commit_once(ledger.finish())).await?;
            return Ok(None);
        }
        let mut ledger = Ledger::new(self.now()).caused_by(source.cause());
        if source.is_import && state.has_removed_like(source) {
            ledger.revived_at = Some(state.revival_time(self.now()));
        }
        state.claim(&mut ledger);
        if let Some(kept) = &kept {
            ledger.take_from_snapshots(place, kept);
        }
        let displaced = self.read_displaced(place, state.key).await?;
        Ok(displaced.map(|displaced| ReplicaPlace::Free(Box::new(ledger), Box::new(displaced))))
    }

    /// The batch that restores an expired delete marker, if it hides `arriving` and no client has removed it since.
    async fn plan_return(
        &self,
        place: Place<'_>,
        expired: NameRecord,
        arriving: &ReplicaSource,
    ) -> Result<Option<Ledger>, Failure> {
        let Some((id, stamp)) = expired.id.zip(expired.stamp) else { return Ok(None) };
        let (_, arriving_id) = arriving.date_and_id(self.now(), VersionId::new(0));
        if arriving_id >= id || arriving.name.number() == expired.name.number() {
            return Ok(None);
        }
        let source = ReplicaSource::stamped(expired.name, stamp);
        let state = self.read_name_state(place, &source).await?;
        if state.stored.is_some() || state.removed != Some(ChangeCause::Lifecycle) {
            return Ok(None);
        }
        let marker = DeleteMarker { version: id, ..self.marker_of(&source)? };
        let mut ledger = Ledger::new(self.now()).caused_by(ChangeCause::Replica);
        state.claim(&mut ledger);
        let displaced = self.read_displaced(place, state.key).await?.ok_or(Failure::Contended)?;
        ledger.import(place, &displaced, Version::Marker(marker), &[], ChangeKind::Marked)?;
        Ok(Some(ledger))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_without_a_stamp_proves_only_the_expiry_of_its_own_date() {
        let record = NameRecord {
            name: VersionName::Null,
            id: Some(version::ordered_id(UnixMillis(10), VersionId::new(7))),
            removed: Some((UnixMillis(20), ChangeCause::Lifecycle)),
            stamp: None,
            removed_elsewhere_at: None,
            was_unreadable: false,
            has_foreign_etag: false,
            had_customer_key: false,
        };
        let of = |ms| removal_of(&record, Some(VersionStamp { date: UnixMillis(ms), etag: None }));
        assert_eq!(of(10), Some(ChangeCause::Lifecycle));
        assert_eq!(of(15), Some(ChangeCause::Client));
        assert_eq!(of(21), None);
    }
}
