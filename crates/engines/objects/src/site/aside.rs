//! Moves a version into a hidden bucket instead of destroying it. Both share the bytes, as after a copy.
//!
//! Clients empty a bucket before they delete it. So each removal at a standby is collected for a while, and
//! [`super::kept`] puts the collected versions back when an operator recovers the bucket. A collecting bucket takes the
//! removals of one window of time, and is discarded as a whole.

use std::time::Duration;

use bucket_rules::ChangeKind;
use bytes::Bytes;
use kv::{Batch, Guard, control};
use object_records::bucket::{self, Bucket, BucketFlags, Counting, Versioning};
use object_records::object::Object;
use object_records::site::{KeepingCause, KeptBucket, SiteFacts, SiteMark};
use object_records::version::{self, Lineage, Version, VersionName, VersionNaming};
use object_records::{Home, Place, Record as _};
use tenancy::BucketRef;
use tenancy::directory::{self, BucketEntry};
use tenancy::site::SiteRecord;
use types::{BucketId, Revision, StorageClass, UnixMillis};

use super::buckets::new_entry;
use super::kept::{hidden_name, later};
use super::{BucketCopy, SiteError};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::ledger::Ledger;
use crate::metadata::lock::LockWaiver;
use crate::metadata::versions::{Displaced, KeyState, StoredVersion};
use crate::ops::get::inline_bytes;

/// A removed version is collected for this long at least, unless deleted buckets are kept for less.
const REMOVED_KEPT: Duration = Duration::from_secs(12 * 3600);
/// A shorter window would make a bucket for each few removals.
const WINDOW_MIN: Duration = Duration::from_secs(60);

/// The time for which one bucket collects removals.
fn window_of(site: &SiteRecord) -> Duration {
    site.keep_deleted().clamp(WINDOW_MIN, REMOVED_KEPT)
}

/// The end of a bucket that has collected removals `since` then.
pub(super) fn end_of_removals(site: &SiteRecord, since: UnixMillis) -> UnixMillis {
    later(since, window_of(site) + site.keep_deleted().min(REMOVED_KEPT))
}

/// The id that a version has where it is set aside.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AsideId {
    /// Its own, unless the collecting bucket has that.
    Own,
    /// A new one, because its own still names a reference to the same bytes.
    New,
}

/// What becomes of a key whose head leaves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Succession {
    /// The next version becomes current.
    Next,
    /// The same batch adds a new head.
    Replaced,
}

/// A version on its way into another bucket.
pub(super) struct VersionMove<'a> {
    pub(super) engine: &'a Engine,
    pub(super) from: Place<'a>,
    pub(super) stored: &'a StoredVersion,
    pub(super) to: &'a BucketRef,
}

/// A key of the bucket that takes a version.
pub(super) struct Destination {
    pub(super) key: KeyState,
    /// Set if it has the version's id or name already.
    pub(super) is_taken: bool,
}

impl VersionMove<'_> {
    fn place(&self) -> Place<'_> {
        Place { home: Home::of(self.to.id), key: self.from.key }
    }

    /// `None` if the bucket is not set aside any more.
    pub(super) async fn read_destination(&self) -> Result<Option<Destination>, Failure> {
        let id = self.stored.version.ordered_id();
        let by_id = self.engine.find_by_name_or_id(self.place(), Some(VersionName::Id(id)));
        let (key, found) = by_id.await?;
        let mut is_taken = found.is_some();
        is_taken |= key.head.as_ref().is_some_and(|head| head.version.ordered_id() == id);
        if let name @ VersionName::Uuid(_) = self.stored.version.name() {
            is_taken |= self.engine.find_version(self.place(), Some(name)).await?.1.is_some();
        }
        if key.bucket.flags.epoch > 0 {
            is_taken |= self.engine.look([self.place().kept_key(id)]).await?[0].is_some();
        }
        Ok((key.bucket.flags.site.mark == SiteMark::Aside).then_some(Destination { key, is_taken }))
    }

    /// The part of a batch that adds the version there. The other part guards its record here. `None`: one has changed.
    pub(super) async fn plan(&self, key: KeyState, id: AsideId) -> Result<Option<Batch>, Failure> {
        let engine = self.engine;
        let own = self.stored.version.ordered_id();
        // A key may have had several null versions, so each gets its id as its name.
        let (id, naming) = match (id, self.stored.version.lineage().naming) {
            (AsideId::Own, naming @ VersionNaming::Foreign(_)) => (own, naming),
            (AsideId::Own, _) => (own, VersionNaming::Id),
            (AsideId::New, _) => (
                version::ordered_id(version::time_of(own), engine.new_version()),
                VersionNaming::Id,
            ),
        };
        let mut moved = self.stored.version.clone();
        let mut bytes = Bytes::new();
        if let Version::Object(object) = &mut moved {
            let Some(inline) = self.read_inline(object).await? else { return Ok(None) };
            bytes = inline;
            object.restore = None;
            if let Some(seal) = &mut object.seal {
                engine.move_seal(self.from.home.bucket(), seal, self.to).await?;
            }
        }
        let Some(displaced) = engine.read_for_seat(self.place(), key).await? else {
            return Ok(None);
        };
        let moved = moved.placed(id, Lineage { naming, ..Lineage::default() });
        let mut ledger = Ledger::new(engine.now()).past_fence();
        ledger.import(self.place(), &displaced, moved, &bytes, ChangeKind::Copy)?;
        Ok(Some(ledger.finish()))
    }

    /// `None` if the record has changed.
    async fn read_inline(&self, object: &Object) -> Result<Option<Bytes>, Failure> {
        if !object.has_inline_record() {
            return Ok(Some(Bytes::new()));
        }
        let keys = [self.from.object_key(object, self.stored.is_head), self.from.body_key(object)];
        let [record, beside] = self.engine.look(keys).await?;
        let is_same = record.is_some_and(|record| record.revision == self.stored.revision);
        is_same.then(|| inline_bytes(object, beside)).transpose()
    }
}

impl Engine {
    /// What a version displaces that keeps its id. It destroys no null version, even if versioning is suspended.
    pub(super) async fn read_for_seat(
        &self,
        place: Place<'_>,
        mut key: KeyState,
    ) -> Result<Option<Displaced>, Failure> {
        if key.bucket.flags.versioning == Versioning::Suspended {
            key.bucket.flags.versioning = Versioning::Enabled;
        }
        self.read_displaced(place, key).await
    }

    /// Takes `old` from its key, whatever its lock says. The caller sets a locked version aside in the same batch.
    pub(super) async fn plan_leaving(
        &self,
        place: Place<'_>,
        bucket: &BucketState,
        old: &StoredVersion,
        succession: Succession,
        ledger: &mut Ledger,
    ) -> Result<(), Failure> {
        let mut old = old.clone();
        if let Version::Object(object) = &mut old.version {
            object.lock = Default::default();
        }
        ledger.bucket_unchanged(bucket)?;
        let successor = match succession {
            Succession::Next if old.is_head => self.read_successor(place, &old).await?,
            _ => None,
        };
        let kept = match bucket.flags.newest_snapshot {
            0 => None,
            newest => self.read_keeping(place, &old, newest, ledger).await?,
        };
        ledger.remove(place, &old, successor, LockWaiver::default(), kept.as_deref())
    }
}

impl BucketCopy {
    /// The part of a batch that adds `stored` to the bucket that collects for `cause`. `None` after a change.
    pub(super) async fn plan_aside(
        &self,
        place: Place<'_>,
        source: &BucketState,
        stored: &StoredVersion,
        cause: KeepingCause,
        id: AsideId,
    ) -> Result<Option<Batch>, SiteError> {
        let Some(to) = &self.collector(source, cause).await? else { return Ok(None) };
        let aside = VersionMove { engine: &self.engine, from: place, stored, to };
        let Some(Destination { key, is_taken }) = aside.read_destination().await? else {
            return Ok(None);
        };
        // A snapshot may keep the version under its id.
        let is_in_use = is_taken || source.flags.newest_snapshot > 0;
        Ok(aside.plan(key, if is_in_use { AsideId::New } else { id }).await?)
    }

    /// The bucket that collects for `cause` now. `None` if it was missing, and another attempt will find it.
    async fn collector(
        &self,
        source: &BucketState,
        cause: KeepingCause,
    ) -> Result<Option<BucketRef>, SiteError> {
        let now = self.engine.inner.runtime.clock.timestamp();
        let window = window_of(&self.site);
        let all = self.engine.kept_of(self.bucket.id).await?;
        let is_open = |kept: &&KeptBucket| {
            let is_current = match cause {
                KeepingCause::Removed => now < later(kept.kept_at_ms, window),
                KeepingCause::Unsent | KeepingCause::Deleted => kept.term == self.term,
            };
            let is_untouched = kept.discard.is_none() && kept.shown_as.is_none();
            kept.number > 0 && kept.cause == cause && is_current && is_untouched
        };
        if let Some(kept) = all.iter().rfind(is_open) {
            let name = hidden_name(kept.bucket)?;
            let directory_revision = Revision::default();
            return Ok(Some(BucketRef {
                name,
                id: kept.bucket,
                directory_revision,
                ..self.bucket.clone()
            }));
        }
        let kept = KeptBucket {
            v: control::FORMAT_VERSION,
            bucket: BucketId::new(self.engine.inner.runtime.entropy.nonzero_u64()),
            source: self.bucket.id,
            number: all.last().map_or(0, |last| last.number) + 1,
            name: self.bucket.name.clone(),
            account: self.bucket.owner,
            cause,
            term: self.term,
            kept_at_ms: now,
            expires_at_ms: (cause == KeepingCause::Removed)
                .then(|| end_of_removals(&self.site, now)),
            access: None,
            shown_as: None,
            discard: None,
        };
        self.engine.commit_once(plan_collector(&kept, source, now)?).await?;
        Ok(None)
    }
}

/// Two calls that both miss the collector choose the same number, so one of them conflicts.
fn plan_collector(
    kept: &KeptBucket,
    source: &BucketState,
    now: UnixMillis,
) -> Result<Batch, Failure> {
    let flags = BucketFlags {
        versioning: Versioning::Enabled,
        has_lock: source.flags.has_lock,
        counting: Counting::Complete,
        site: SiteFacts { mark: SiteMark::Aside, ..SiteFacts::default() },
        ..BucketFlags::default()
    };
    let name = hidden_name(kept.bucket)?;
    let record =
        Bucket { name, owner: kept.account, created_at: now, class: StorageClass::STANDARD, flags };
    let key = bucket::key(Home::of(kept.bucket));
    let mut batch = Batch::default();
    // The source keeps its tenant from being deleted.
    batch.guard(Guard::Exists(bucket::key(source.home)));
    batch.guard(Guard::Absent(key.clone())).put(key, record.encode());
    let entry = BucketEntry { is_internal: true, ..new_entry(kept.bucket, &record) };
    directory::claim(&mut batch, &record.name, &entry)?;
    control::put(&mut batch, kept.key()?, None, kept)?;
    Ok(batch)
}
