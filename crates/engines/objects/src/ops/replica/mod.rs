//! Stores what another site sends: versions with their own name, date and ETag, their later tags and locks, delete
//! markers, and removals.
//!
//! # Why two sites converge
//!
//! The *history* of a key is the set of objects and delete markers that clients have written on any site, without those
//! that clients have removed. Once all writes are delivered, each site holds that history, less the versions for which
//! one of its own lifecycle rules was due. The order of delivery and repetitions do not matter:
//!
//! 1. **A version has one identity.** That is its id or UUID. Every version from before versioning is named `null`, so
//!    its identity is its stamp: the date and the ETag. A removal and its record name one identity, and affect no other.
//! 2. **Versions have one order.** Each site derives it from the identity, so equal sets have the same current version.
//! 3. **A removal wins over a write.** It leaves a record, even if the version has not arrived or has expired here.
//!    Only an operator undoes it: by a resync that revives, or by an import. An imported version is then sent as a
//!    revival. Each removal carries the time at which its client made it, and the imported version refuses earlier ones.
//! 4. **Changes to a version merge.** The later tags win, and a lock only grows.
//!
//! Lifecycle is a third writer. Its changes are never sent, and it judges a history that may be incomplete. So each of
//! its actions must stay right when more versions arrive:
//!
//! 5. **Its marker hides only the version that was due**, and older ones. The marker sorts directly behind that version
//!    ([`version::expiry_id`]), so a newer write of another site lands above it, however late it arrives.
//! 6. **An expired delete marker returns when it has something to hide.** A marker may expire alone because it overtook
//!    its version. The site restores it before it stores an older version. It also takes any expired marker again that
//!    would hide the current object.
//! 7. **An expired object stays removed**, and the site reports it as expired, so no comparison sends it again.
//! 8. **It spares a version that a target has not confirmed**, so no write leaves the history before it is delivered.
//!
//! # The limits of the argument
//!
//! * A key has room for one null version. If two sites have different ones, each keeps its own and refuses the other,
//!   which is then `FAILED`. With equal bytes, each stands for the other, but only its own removal ends it.
//! * Records of removals last 180 days, and a restore of metadata loses the latest. A resync from the other site
//!   repeats the removals that it knows, those that it has received included.
//! * A site whose clock is behind may date a new removal before an import. The refusal then keeps the version, and the
//!   sender names it. A removal without a time counts as new once the imported version has reached its targets.
//! * The removal of a version whose bytes are unreadable is not sent, because the target may hold the last copy.
//! * A lock refuses a removal, and the loosening of a lock is not sent.
//! * A machine of release 0.3 keeps rules 2 to 4 only.

mod deletes;
mod names;

use bucket_rules::ChangeKind;
use object_records::lock::ObjectLock;
use object_records::object::Object;
use object_records::replica::{ChangeCause, ReplicaSource, ReplicationFacts};
use object_records::version::{self, DeleteMarker, Lineage, VersionName, VersionNaming};
use object_records::{Place, Tags};
use tenancy::Authorized;
use tenancy::action::ReplicateObject;
use types::{UnixMillis, VersionId};

use crate::engine::Engine;
use crate::error::{Failure, GetError, ReplicaError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::{Displaced, StoredVersion};
use crate::model::WriteResult;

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

    /// A delete marker with the identity of `source`.
    fn marker_of(&self, source: &ReplicaSource) -> Result<DeleteMarker, Failure> {
        let (last_modified, version, lineage) = self.identify(source)?;
        let replication = ReplicationFacts { origin: source.origin, ..ReplicationFacts::default() };
        Ok(DeleteMarker { version, last_modified, lineage, replication })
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
            origin: source.origin,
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
            ledger.bucket_unchanged(bucket)?;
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
            && (kept.until == wanted.until || wanted.until > self.lock_date())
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
}
