//! Stores another site's delete markers, and repeats its removals.

use bucket_rules::ChangeKind;
use object_records::name::VersionStamp;
use object_records::replica::{ChangeCause, ReplicaSource};
use object_records::version::{Version, VersionName};
use object_records::{Place, Tags};
use tenancy::Authorized;
use tenancy::action::ReplicateDelete;

use super::{FEATURE, ReplicaPlace};
use crate::engine::Engine;
use crate::error::{Failure, ReplicaError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::StoredVersion;
use crate::ops::delete::DeleteOutcome;
use crate::settings::feeds::ReplicationStatus;

/// Whether `stored`, which has the name of `source`, is that version. `None` for a null version without a stamp.
fn is_same_version(stored: &Version, source: &ReplicaSource) -> Option<bool> {
    // A mirror has compared both sides itself.
    if source.name != VersionName::Null || source.is_import {
        return Some(true);
    }
    source.stamp().map(|stamp| stamp == VersionStamp::of(stored))
}

impl Engine {
    /// Stores another site's delete marker. [`DeleteOutcome::Absent`]: this site has removed it.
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
        let target = proof.into_resource();
        let source = &ReplicaSource { etag: None, ..*source };
        let marker = self.marker_of(source)?;
        let place = Place::of(&target);
        let committer = &Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let state = Box::pin(self.read_name_state(place, source)).await?;
            let revives = source.revives || state.is_needed_again();
            let source = ReplicaSource { revives, ..*source };
            let placed = Box::pin(self.place_in(place, &source, state)).await;
            let (mut ledger, displaced) = match placed {
                Ok(Some(ReplicaPlace::Free(ledger, displaced))) => (ledger, displaced),
                Ok(Some(ReplicaPlace::Taken(_, stored))) => {
                    let is_other = stored.version.object().is_some()
                        || is_same_version(&stored.version, &source) == Some(false);
                    let error = if is_other { ReplicaError::Differs } else { ReplicaError::Stored };
                    return Err(error.into());
                }
                Ok(None) => return Ok(None),
                Err(Failure::Replica(ReplicaError::Removed)) => {
                    return Ok(Some(DeleteOutcome::Absent));
                }
                Err(failure) => return Err(failure),
            };
            ledger.import(place, &displaced, Version::Marker(marker), &[], ChangeKind::Marked)?;
            let is_committed = committer.commit(ledger.finish()).await?.is_committed();
            Ok(is_committed.then_some(DeleteOutcome::Marked(source.name)))
        })
        .await
    }

    /// Removes a version that another site has removed, unless its lock keeps it. One that has not arrived yet never will.
    ///
    /// # Errors
    /// [`ReplicaError::Differs`] if a removal without a stamp meets this site's own null version,
    /// [`ReplicaError::Revived`] if an import has undone the removal, or another [`Failure`].
    #[runtime::boxed]
    pub async fn remove_replica(
        &self,
        proof: Authorized<ReplicateDelete>,
        source: &ReplicaSource,
    ) -> Result<DeleteOutcome, Failure> {
        self.require_format_3(FEATURE).await?;
        let target = proof.into_resource();
        let place = Place::of(&target);
        let committer = &Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let planned = Box::pin(self.plan_replica_removal(place, source)).await?;
            let Some((ledger, outcome)) = planned else { return Ok(Some(DeleteOutcome::Absent)) };
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(outcome))
        })
        .await
    }

    /// `None` if the removal is recorded already.
    async fn plan_replica_removal(
        &self,
        place: Place<'_>,
        source: &ReplicaSource,
    ) -> Result<Option<(Ledger, DeleteOutcome)>, Failure> {
        let state = self.read_name_state(place, source).await?;
        let bucket = &state.key.bucket;
        if let Some(stored) = &state.stored {
            let is_same = is_same_version(&stored.version, source);
            let facts = stored.version.replication();
            // MinIO and release 0.3 remove `null` without a stamp, and can mean only a version that they have had.
            let is_own = facts.cause != ChangeCause::Replica && !facts.is_imported;
            if is_same.is_none() && is_own && !self.is_delivered(place, bucket, stored).await? {
                return Err(ReplicaError::Differs.into());
            }
            if is_same != Some(false) {
                if self.precedes_revival(place, bucket, stored, source).await? {
                    return Err(ReplicaError::Revived.into());
                }
                let mut ledger = Ledger::new(self.now()).caused_by(ChangeCause::Replica);
                ledger.removed_elsewhere_at = source.removed_at;
                return self.plan_removal(place, bucket, stored, false, ledger).await.map(Some);
            }
        }
        // A removal replaces the record of an expiry: a marker must not return, and a resync must repeat the removal.
        if state.removed.is_some_and(|cause| cause != ChangeCause::Lifecycle) {
            return Ok(None);
        }
        let mut ledger = Ledger::new(self.now()).caused_by(source.cause());
        ledger.removed_elsewhere_at = source.removed_at;
        state.guard(&mut ledger);
        ledger.key_unchanged(place, &state.key)?;
        ledger.bury(place, source.name, state.id, source.stamp());
        Ok(Some((ledger, DeleteOutcome::Absent)))
    }

    /// Whether `removal` may be older than an import that has brought `stored` back. A resync repeats such removals.
    async fn precedes_revival(
        &self,
        place: Place<'_>,
        bucket: &BucketState,
        stored: &StoredVersion,
        removal: &ReplicaSource,
    ) -> Result<bool, Failure> {
        let revived_at = stored.version.replication().revived_at;
        let Some(revived_at) = revived_at.filter(|_| !removal.is_import) else { return Ok(false) };
        match removal.removed_at {
            Some(removed_at) => Ok(removed_at < revived_at),
            // Until the sender has the version back, it can only repeat the earlier removal.
            None => Ok(!self.is_delivered(place, bucket, stored).await?),
        }
    }

    /// Whether the version has targets, and all have confirmed it.
    async fn is_delivered(
        &self,
        place: Place<'_>,
        bucket: &BucketState,
        stored: &StoredVersion,
    ) -> Result<bool, Failure> {
        let facts = stored.version.replication();
        let untagged = Tags::new();
        let tags = stored.version.object().map_or(&untagged, |object| &object.tags);
        let status = self.sending_status(bucket, place.key, tags, facts, stored.revision);
        Ok(Box::pin(status).await? == Some(ReplicationStatus::Completed))
    }
}
