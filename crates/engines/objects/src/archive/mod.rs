//! Archived versions, which clients can read only during a restore.
//!
//! A version has one body at any time. A restore moves it to the hot tier, and its end moves it back. The batch that changes
//! a version's [`Restore`] also files the task for the next step, so a restore survives a crash.
//!
//! Not here: the steps (`worker`), and moving bytes ([`crate::transition`]).

mod worker;

use std::num::NonZeroU32;

use bucket_rules::ChangeKind;
use object_records::object::Object;
use object_records::replica::ChangeCause;
use object_records::restore::{self, Restore, RestoreTask};
use object_records::version::{Version, VersionName};
use object_records::{Place, Record as _};
use tenancy::Authorized;
use tenancy::action::RestoreObject;
use types::{ErrorKind, StorageClass, UnixMillis, VersionId};

pub(crate) use worker::RestoreWorker;

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::proof::{VersionProof, VersionTarget};

/// The state of a version refuses an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The version must be restored first.
    #[error(
        "the object is archived in {0}: call RestoreObject, and wait until the restore has finished"
    )]
    Archived(StorageClass),
    /// Only an archived version can be restored.
    #[error("objects of {0} need no restore: read the object directly")]
    NotArchived(StorageClass),
    /// The version's bytes are still moving.
    #[error(
        "a restore of the object is in progress: wait until HeadObject shows that it has finished"
    )]
    RestoreRunning,
}

impl ArchiveError {
    pub(crate) fn kind(&self) -> ErrorKind {
        match self {
            Self::Archived(_) | Self::NotArchived(_) => ErrorKind::Denied,
            Self::RestoreRunning => ErrorKind::Conflict,
        }
    }
}

/// The outcome of RestoreObject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreResult {
    /// `Running` if the request began a restore, `Ready` if it changed the end of one.
    pub state: Restore,
    /// The version's name, in a bucket with versioning.
    pub version: Option<VersionName>,
}

impl Engine {
    /// Begins to restore an archived version for `days`. If it is restored already, the days count from now.
    ///
    /// # Errors
    /// [`ArchiveError`] inside [`GetError::Failure`], and those of a read.
    pub async fn restore_object(
        &self,
        proof: impl Into<VersionProof<RestoreObject>>,
        days: NonZeroU32,
    ) -> Result<RestoreResult, GetError> {
        self.restore_target(proof.into().into_target(), days).await
    }

    /// As [`Self::restore_object`], for the version that a snapshot sees. A deleted version has no other name.
    ///
    /// # Errors
    /// As [`Self::restore_object`].
    #[runtime::boxed]
    pub async fn restore_in_snapshot(
        &self,
        proof: Authorized<RestoreObject>,
        snapshot: &str,
        days: NonZeroU32,
    ) -> Result<RestoreResult, GetError> {
        let target = VersionProof::<RestoreObject>::target_in_snapshot(proof, snapshot);
        self.restore_target(target, days).await
    }

    #[runtime::boxed]
    async fn restore_target(
        &self,
        target: VersionTarget,
        days: NonZeroU32,
    ) -> Result<RestoreResult, GetError> {
        self.require_format_2("a restore").await?;
        let (place, days) = (target.place(), days.get());
        let committer = Committer::new(self, place.current_key());
        kv::transact(&self.inner.runtime, || async {
            let mut found = self.find_permitted(&target).await?;
            let object = &mut found.object;
            let state = match object.restore {
                _ if !self.is_archive(&object.class) => {
                    Err(ArchiveError::NotArchived(object.class.clone()))
                }
                // A version that was deleted during a restore of release 0.3 has lost its task, so a request files it again.
                Some(Restore::Running { .. }) if !object.snapshot.is_kept => {
                    Err(ArchiveError::RestoreRunning)
                }
                _ if self.is_restored(object) => Ok(self.ready_for(days)),
                _ => Ok(Restore::Running { days }),
            };
            let state = state.map_err(Failure::from)?;
            let mut ledger = Ledger::new(self.now());
            ledger.bucket_unchanged(&found.bucket)?;
            ledger.announce_object(place, ChangeKind::RestoreBegun, object);
            if let Some(old) = object.restore.filter(|old| old.due() != state.due()) {
                ledger.delete(restore::task_key(old.due(), task_id(place, object)));
            }
            set_restore(&mut ledger, place, object, state);
            ledger.update(place, object, found.revision, found.is_head);
            let version = found.bucket.shown_name(object.lineage.name(object.version));
            let result = RestoreResult { state, version };
            Ok(committer.commit(ledger.finish()).await?.is_committed().then_some(result))
        })
        .await
    }

    /// Refuses to read the bytes of an archived version that is not restored.
    pub(crate) fn check_readable(&self, object: &Object) -> Result<(), Failure> {
        if self.is_archive(&object.class) && !self.is_restored(object) {
            return Err(ArchiveError::Archived(object.class.clone()).into());
        }
        Ok(())
    }

    fn is_restored(&self, object: &Object) -> bool {
        matches!(object.restore, Some(Restore::Ready { until }) if self.now() < until)
    }

    /// A restore that lasts `days` from now, and on to the next midnight, as on AWS.
    fn ready_for(&self, days: u32) -> Restore {
        let day_ms = u64::try_from(self.inner.options.day.as_millis()).unwrap_or(u64::MAX).max(1);
        let last_day = self.now().0.div_ceil(day_ms).saturating_add(days.into());
        Restore::Ready { until: UnixMillis(last_day.saturating_mul(day_ms)) }
    }
}

/// Gives `object` the state, and files the task that ends the state. The caller writes the object's record.
fn set_restore(ledger: &mut Ledger, place: Place<'_>, object: &mut Object, state: Restore) {
    object.restore = Some(state);
    let version = match object.lineage.name(object.version) {
        VersionName::Id(_) | VersionName::Uuid(_) => Some(object.version),
        // The name `null` of a deleted version may have passed to another.
        VersionName::Null => object.snapshot.is_kept.then_some(object.version),
    };
    let kept_as = version.is_none().then(|| Version::Object(object.clone()).ordered_id());
    let (bucket, key) = (place.home.bucket(), place.key.to_owned());
    let task = RestoreTask { v: 1, due_ms: state.due(), bucket, key, version, kept_as };
    ledger.put(restore::task_key(task.due_ms, task_id(place, object)), task.encode());
}

/// A replica shares its id with its source, which may lie in another bucket of this cluster.
fn task_id(place: Place<'_>, object: &Object) -> VersionId {
    let is_replica =
        object.replication.cause == ChangeCause::Replica || object.replication.is_imported;
    let bucket = if is_replica { place.home.bucket().get() } else { 0 };
    VersionId::new(object.version.get() ^ u128::from(bucket))
}
