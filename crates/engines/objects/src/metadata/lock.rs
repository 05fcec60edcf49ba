//! Object lock: decides which versions may be removed, which lock a new version gets, and how a lock may change.
//!
//! A retention ends when the wall clock has passed its date and [`crate::metadata::retention_clock`] its deadline. The ledger asks
//! [`LockWaiver::check_removal`] before it destroys any version.

use bucket_rules::ChangeKind;
use object_records::Home;
use object_records::bucket::Versioning;
use object_records::lock::{DefaultRetention, ObjectLock, Retention, RetentionMode};
use object_records::replica::ReplicaSource;
use tenancy::Authorized;
use tenancy::action::{
    BypassGovernanceRetention, GetBucketObjectLockConfiguration, GetObjectLegalHold,
    GetObjectRetention, PutBucketObjectLockConfiguration, PutObjectLegalHold, PutObjectRetention,
    ReadOwnSettings,
};
use types::{ErrorKind, UnixMillis};

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::proof::{VersionProof, VersionTarget};

/// A retention forgives downtime of up to this part of its length.
const ALLOWANCE_DIVISOR: u64 = 100;
/// No retention forgives more downtime.
const ALLOWANCE_MAX_MS: u64 = 3_600_000;

/// A lock refuses an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LockError {
    /// A retention or a legal hold keeps the version.
    #[error("the version is protected by object lock")]
    Protected,
    /// The date of the retention has passed, but the cluster has not been running for its length.
    #[error("the retention ends after {missing_s} more seconds of running time")]
    NotElapsed {
        /// Seconds that the cluster must still run.
        missing_s: u64,
    },
    /// The bucket has no object lock.
    #[error("the bucket has no object lock configuration")]
    NotEnabled,
    /// Object lock needs enabled versioning.
    #[error("the bucket's versioning is not enabled")]
    NotVersioned,
    /// A body that is to be locked came without a digest.
    #[error("a locked version needs a digest of its body")]
    MissingDigest,
}

impl LockError {
    pub(crate) fn kind(&self) -> ErrorKind {
        match self {
            Self::Protected | Self::NotElapsed { .. } => ErrorKind::Denied,
            Self::NotEnabled | Self::MissingDigest => ErrorKind::Invalid,
            Self::NotVersioned => ErrorKind::Conflict,
        }
    }
}

/// One moment on the wall clock and on the retention clock.
#[derive(Clone, Copy, Debug, Default)]
struct LockTime {
    wall: UnixMillis,
    running_ms: u64,
}

/// The facts that can lift a retention. The default lifts none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LockWaiver {
    now: LockTime,
    bypasses_governance: bool,
}

impl LockTime {
    /// The retention with the deadline that it gets when it is set at this moment.
    fn start(self, retention: Retention) -> Retention {
        let length_ms = retention.until.0.saturating_sub(self.wall.0);
        let allowance_ms = (length_ms / ALLOWANCE_DIVISOR).min(ALLOWANCE_MAX_MS);
        Retention {
            deadline_ms: self.running_ms.saturating_add(length_ms - allowance_ms),
            ..retention
        }
    }
}

fn is_bypassed(retention: Retention, bypasses_governance: bool) -> bool {
    retention.mode == RetentionMode::Governance && bypasses_governance
}

impl LockWaiver {
    fn check_lifted(self, retention: Retention) -> Result<(), LockError> {
        match retention.deadline_ms.saturating_sub(self.now.running_ms) {
            _ if is_bypassed(retention, self.bypasses_governance) => Ok(()),
            _ if retention.until > self.now.wall => Err(LockError::Protected),
            0 => Ok(()),
            missing_ms => Err(LockError::NotElapsed { missing_s: missing_ms.div_ceil(1000) }),
        }
    }

    /// Refuses the removal of a version that is still protected.
    pub(crate) fn check_removal(self, lock: &ObjectLock) -> Result<(), LockError> {
        if lock.legal_hold == Some(true) {
            return Err(LockError::Protected);
        }
        lock.retention.map_or(Ok(()), |retention| self.check_lifted(retention))
    }

    /// Replaces the retention. One that still holds can only be extended, and keeps its deadline if that is later.
    fn retain(self, lock: &mut ObjectLock, new: Option<Retention>) -> Result<(), LockError> {
        let mut new = new.map(|new| self.now.start(new));
        if let Some(old) = lock.retention
            && let Err(refusal) = self.check_lifted(old)
        {
            let extension =
                new.as_mut().filter(|new| new.mode == old.mode && new.until >= old.until);
            let extension = extension.ok_or(refusal)?;
            extension.deadline_ms = extension.deadline_ms.max(old.deadline_ms);
        }
        lock.retention = new;
        Ok(())
    }
}

impl BucketState {
    pub(crate) fn require_lock(&self) -> Result<(), Failure> {
        if self.flags.has_lock { Ok(()) } else { Err(LockError::NotEnabled.into()) }
    }
}

impl Engine {
    /// The time that the dates of retentions are compared with. [`Engine::now`] can be later, and would end them early; the
    /// retention clock already guards against a wall clock that is behind.
    pub(crate) fn lock_date(&self) -> UnixMillis {
        self.inner.runtime.clock.now()
    }

    async fn lock_time(&self) -> Result<LockTime, Failure> {
        let running_ms = self.running_ms().await?;
        Ok(LockTime { wall: self.lock_date(), running_ms })
    }

    /// The waiver for the removal of a version with this lock. Reads the retention clock only if it decides.
    pub(crate) async fn lock_waiver(
        &self,
        lock: &ObjectLock,
        bypasses_governance: bool,
    ) -> Result<LockWaiver, Failure> {
        let may_have_ended = lock.retention.is_some_and(|retention| {
            retention.until <= self.lock_date() && !is_bypassed(retention, bypasses_governance)
        });
        let now = if may_have_ended { self.lock_time().await? } else { LockTime::default() };
        Ok(LockWaiver { now, bypasses_governance })
    }

    /// The lock of a new version. `has_digest`: the client declared a digest of the body, or sent no body.
    pub(crate) async fn lock_for_write(
        &self,
        bucket: &BucketState,
        asked: ObjectLock,
        has_digest: bool,
    ) -> Result<ObjectLock, Failure> {
        if asked != ObjectLock::default() {
            bucket.require_lock()?;
        }
        let default = bucket.flags.default_retention;
        let is_retained = asked.retention.is_some() || default.is_some();
        if !has_digest && (is_retained || asked.legal_hold == Some(true)) {
            return Err(LockError::MissingDigest.into());
        }
        if !is_retained {
            return Ok(asked);
        }
        let now = self.lock_time().await?;
        let retention = asked.retention.or(default.map(|default| default.counted_from(now.wall)));
        Ok(ObjectLock { retention: retention.map(|retention| now.start(retention)), ..asked })
    }

    /// The retention of a version after another site has sent `new`. It is never weaker than `old`. A version has one
    /// retention, so compliance over a longer governance retention takes the later date: the earlier one would let a
    /// sender end that retention.
    pub(crate) async fn merge_retention(
        &self,
        bucket: &BucketState,
        old: Option<Retention>,
        new: Option<Retention>,
        source: &ReplicaSource,
    ) -> Result<Option<Retention>, Failure> {
        let differs =
            |new: &Retention| old.is_none_or(|old| (old.mode, old.until) != (new.mode, new.until));
        let Some(new) = new.filter(differs) else { return Ok(old) };
        bucket.require_lock()?;
        let now = self.lock_time().await?;
        let new = now.start(new);
        let Some(old) = old else { return Ok(Some(new)) };
        let has_ended = LockWaiver { now, bypasses_governance: false }.check_lifted(old).is_ok();
        let is_stricter =
            new.mode == RetentionMode::Compliance && new.mode != old.mode && new.until > now.wall;
        if (new.until < old.until && !is_stricter)
            || (new.mode == RetentionMode::Governance && new.mode != old.mode && !has_ended)
        {
            return Ok(Some(old));
        }
        let mode = if source.is_bypass_denied && !has_ended { old.mode } else { new.mode };
        let until = new.until.max(old.until);
        Ok(Some(Retention { mode, until, deadline_ms: new.deadline_ms.max(old.deadline_ms) }))
    }

    /// The lock of a version at a standby site, after the primary has `sent` its own. A compliance retention that holds here
    /// only grows.
    pub(crate) async fn follow_lock(
        &self,
        old: ObjectLock,
        sent: ObjectLock,
    ) -> Result<ObjectLock, Failure> {
        let terms = |retention: Retention| (retention.mode, retention.until);
        let unchanged = ObjectLock { retention: old.retention, ..sent };
        if old.retention.map(terms) == sent.retention.map(terms) {
            return Ok(unchanged);
        }
        let waiver = LockWaiver { now: self.lock_time().await?, bypasses_governance: true };
        let mut lock = unchanged;
        Ok(waiver.retain(&mut lock, sent.retention).map_or(unchanged, |()| lock))
    }

    /// Turns object lock on, and replaces the default retention.
    ///
    /// # Errors
    /// [`LockError::NotVersioned`], [`Failure::NotFinalized`], or the store's error.
    #[runtime::boxed]
    pub async fn put_lock_configuration(
        &self,
        proof: Authorized<PutBucketObjectLockConfiguration>,
        default: Option<DefaultRetention>,
    ) -> Result<(), Failure> {
        self.require_format_2("object lock").await?;
        let home = Home::of(proof.into_resource().id);
        self.update_bucket(home, |flags| {
            if flags.versioning != Versioning::Enabled {
                return Err(Failure::from(LockError::NotVersioned));
            }
            (flags.has_lock, flags.default_retention) = (true, default);
            Ok(())
        })
        .await
    }

    /// The bucket's default retention.
    ///
    /// # Errors
    /// [`LockError::NotEnabled`], or the store's error.
    #[runtime::boxed]
    pub async fn lock_configuration(
        &self,
        proof: Authorized<GetBucketObjectLockConfiguration>,
    ) -> Result<Option<DefaultRetention>, Failure> {
        let bucket = self.read_bucket_even_if_filling(Home::of(proof.into_resource().id)).await?;
        bucket.require_lock().map(|()| bucket.flags.default_retention)
    }

    /// [`Self::lock_configuration`] for the server, which applies it to every caller.
    ///
    /// # Errors
    /// [`LockError::NotEnabled`], or the store's error.
    #[runtime::boxed]
    pub async fn own_lock_configuration(
        &self,
        proof: Authorized<ReadOwnSettings>,
    ) -> Result<Option<DefaultRetention>, Failure> {
        let bucket = self.read_bucket(Home::of(proof.into_resource().id)).await?;
        bucket.require_lock().map(|()| bucket.flags.default_retention)
    }

    /// Sets or removes the retention of a version. `bypass` counts if it is a proof for the same object.
    ///
    /// # Errors
    /// [`Failure::Lock`] when the change would weaken a retention that holds, or the bucket has no lock.
    pub async fn put_retention(
        &self,
        proof: impl Into<VersionProof<PutObjectRetention>>,
        retention: Option<Retention>,
        bypass: Option<Authorized<BypassGovernanceRetention>>,
    ) -> Result<(), GetError> {
        let target = proof.into().into_target();
        self.require_lock_of(&target).await?;
        let bypasses_governance = bypass.is_some_and(|proof| *proof.resource() == target.object);
        let waiver = LockWaiver { now: self.lock_time().await?, bypasses_governance };
        let changed = self.update_object(&target, ChangeKind::Retained, |object| {
            Ok(waiver.retain(&mut object.lock, retention)?)
        });
        changed.await.map(drop)
    }

    /// Sets or lifts the legal hold of a version.
    ///
    /// # Errors
    /// [`LockError::NotEnabled`], or those of a read of the version.
    pub async fn put_legal_hold(
        &self,
        proof: impl Into<VersionProof<PutObjectLegalHold>>,
        is_on: bool,
    ) -> Result<(), GetError> {
        let target = proof.into().into_target();
        self.require_lock_of(&target).await?;
        let changed = self.update_object(&target, ChangeKind::Held, |object| {
            object.lock.legal_hold = Some(is_on);
            Ok(())
        });
        changed.await.map(drop)
    }

    /// The retention of a version.
    ///
    /// # Errors
    /// As [`Self::put_legal_hold`].
    pub async fn retention(
        &self,
        proof: impl Into<VersionProof<GetObjectRetention>>,
    ) -> Result<Option<Retention>, GetError> {
        Ok(self.read_lock(proof.into().into_target()).await?.retention)
    }

    /// The legal hold of a version; `None` if it was never set.
    ///
    /// # Errors
    /// As [`Self::put_legal_hold`].
    pub async fn legal_hold(
        &self,
        proof: impl Into<VersionProof<GetObjectLegalHold>>,
    ) -> Result<Option<bool>, GetError> {
        Ok(self.read_lock(proof.into().into_target()).await?.legal_hold)
    }

    async fn read_lock(&self, target: VersionTarget) -> Result<ObjectLock, GetError> {
        self.require_lock_of(&target).await?;
        Ok(self.find_permitted(&target).await?.object.lock)
    }

    /// Refuses a bucket without object lock. A caller whom the gate has not yet allowed learns that only if the object allows it.
    async fn require_lock_of(&self, target: &VersionTarget) -> Result<(), GetError> {
        let found = self.read_bucket(target.place().home).await?.require_lock();
        if found.is_err() && target.is_pending() {
            self.find_permitted(target).await?;
        }
        Ok(found?)
    }
}
