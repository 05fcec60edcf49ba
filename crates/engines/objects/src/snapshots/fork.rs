//! Forks: a new bucket gets a record for each object of a snapshot, and shares the bytes as a copy does.
//!
//! The fork serves nothing until it is filled, and its snapshot cannot be deleted meanwhile. Afterwards it depends on
//! neither the snapshot nor the source.

use std::time::Duration;

use bucket_rules::ChangeKind;
use futures::{StreamExt as _, future, stream};
use kv::{Batch, Guard};
use object_records::bucket::{self, Bucket};
use object_records::object::{Body, Object};
use object_records::seal::Seal;
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, SnapshotList, SnapshotWork};
use object_records::{Home, Place, Record as _};
use tenancy::action::{CreateBucket, ReadAllVersions};
use tenancy::metering::Growth;
use tenancy::{Author, Authorized, BucketRef, Gate, Refusal};
use types::{BucketId, Revision, limits};

use crate::engine::Engine;
use crate::error::{CreateBucketError, Failure, GetError, SNAPSHOTS_MAX, SnapshotError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::{Displaced, StoredObject};
use crate::model::{BucketInfo, ListRequest, ListedObject};
use crate::ops::create_bucket::BucketSetup;
use crate::ops::get::inline_bytes;

/// Each object takes four guards and two writes, and may have two counters of its class.
pub(super) const OBJECTS_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 8) / 8;
pub(super) const BATCHES_PER_STEP: usize = 32;
/// A request measures this many pages of a snapshot. The quota stops a larger fork while it is filled.
const MEASURED_PAGES_MAX: usize = 100;
const QUOTA_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The two ends of a fork that is being filled.
struct ForkFill<'a> {
    engine: &'a Engine,
    source: Home,
    snapshot: String,
    fork: BucketRef,
    state: BucketState,
    obeys_quotas: bool,
}

impl Engine {
    /// Makes a versioned bucket from the snapshot with this id or name, or else from the source as it is now. The bucket
    /// serves requests once [`Self::advance_snapshot_work`] has filled it, with the rights of `author`. An operator's fork
    /// has no author.
    ///
    /// # Errors
    /// As [`Self::create_bucket_with`]; [`Failure::Snapshot`], [`Failure::NeedsFormat3`], [`Failure::Quota`].
    #[runtime::boxed]
    pub async fn fork_bucket(
        &self,
        proof: Authorized<CreateBucket>,
        setup: BucketSetup,
        source: Authorized<ReadAllVersions>,
        snapshot: Option<&str>,
        author: Option<&Author>,
    ) -> Result<BucketInfo, CreateBucketError> {
        let source = &source.into_resource();
        if source.owner != proof.resource().owner {
            return Err(Failure::from(SnapshotError::OtherTenant).into());
        }
        self.require_format_3("a fork").await?;
        Box::pin(self.admit_fork(source, snapshot)).await?;
        let setup = BucketSetup { is_versioned: true, ..setup };
        self.create_bucket_after(proof, setup, &|id, record| {
            Box::pin(self.begin_fork(Home::of(id), record, source, snapshot, author))
        })
        .await
    }

    /// Refuses a fork for which the tenant's quota has no room.
    async fn admit_fork(&self, source: &BucketRef, snapshot: Option<&str>) -> Result<(), Failure> {
        let Some(limit) = self.inner.growth_limit.get() else { return Ok(()) };
        let usage = self.bucket_usage_of(&source.name).await?;
        let mut growth = Growth::default();
        let Some(snapshot) = snapshot else {
            for class in usage.classes.values() {
                growth.bytes += class.current.bytes;
                growth.objects += class.current.count;
            }
            return Ok(limit.check(source.owner, growth)?);
        };
        // No counter has the size of a snapshot, but it cannot exceed that of all versions.
        if limit
            .check(source.owner, Growth { bytes: usage.bytes(), objects: usage.objects() })
            .is_ok()
        {
            return Ok(());
        }
        let mut request = ListRequest { max: limits::LIST_PAGE_MAX_KEYS, ..ListRequest::default() };
        for _ in 0..MEASURED_PAGES_MAX {
            let page = self.snapshot_page(Home::of(source.id), snapshot, &request).await?;
            growth.bytes += page.objects.iter().map(|object| object.len).sum::<u64>();
            growth.objects += page.objects.len() as u64;
            limit.check(source.owner, growth)?;
            request.after = page.next;
            if request.after.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// The part of a fork's first batch that ties it to its snapshot.
    async fn begin_fork(
        &self,
        home: Home,
        mut record: Bucket,
        source: &BucketRef,
        snapshot: Option<&str>,
        author: Option<&Author>,
    ) -> Result<(Bucket, Batch), Failure> {
        let mut change = self.begin_list_change(Home::of(source.id)).await?;
        let at = match snapshot {
            Some(snapshot) => change.position(snapshot)?,
            None => change.take("", self)?,
        };
        if change.list.snapshots.iter().map(|it| it.forks.len()).sum::<usize>() >= SNAPSHOTS_MAX {
            return Err(SnapshotError::TooMany.into());
        }
        let taken = &mut change.list.snapshots[at];
        taken.is_temporary |= snapshot.is_none();
        taken.forks.push(home.bucket().get());
        let (source_bucket, source_snapshot) = (source.name.to_string(), taken.id);
        (record.class, record.flags.is_filling) = (change.bucket.class.clone(), true);
        record.flags.settings.set(BucketSetting::Snapshots, true);
        let mut ledger = change.finish();
        let list = SnapshotList { snapshots: Vec::new(), source_bucket, source_snapshot };
        ledger.put(setting::key(home, BucketSetting::Snapshots), list.encode());
        let work = SnapshotWork {
            author: author.cloned(),
            may_fail: true,
            ..SnapshotWork::new(home.bucket(), Some((source.id, source_snapshot)))
        };
        ledger.put(snapshot::work_key(home.bucket()), work.encode());
        Ok((record, ledger.finish()))
    }

    /// Copies the records of one page behind `work.after`. Gives their number and the next position; `None` after a conflict.
    pub(super) async fn fill_page(
        &self,
        work: &SnapshotWork,
        (source, snapshot): (BucketId, u64),
        gate: &Gate,
    ) -> Result<Option<(usize, Option<String>)>, Failure> {
        let (home, source, snapshot) =
            (Home::of(work.bucket), Home::of(source), snapshot.to_string());
        let state = self.read_bucket_even_if_filling(home).await?;
        // A later failure rewrites the bucket's record, which each copy guards.
        if !state.flags.is_filling || self.fork_failure(work.bucket).await?.is_some() {
            return Ok(None);
        }
        let (after, max) = (work.after.clone(), OBJECTS_PER_BATCH * BATCHES_PER_STEP);
        let request = ListRequest { after, max, ..ListRequest::default() };
        let page = self.snapshot_page(source, &snapshot, &request).await?;
        let fork = self.read_bucket_ref(Place { home, key: "" }).await?;
        if let Some(author) = &work.author {
            let name = self.read_bucket_ref(Place { home: source, key: "" }).await?.name;
            match gate.authorize_fork(author, name, fork.name.clone(), self.now()).await {
                // The source has a snapshot, so its name cannot have passed to another bucket.
                Ok(_) => {}
                Err(Refusal::AccessDenied) => return Err(Failure::AccessDenied),
                Err(Refusal::NoSuchBucket) => return Err(Failure::NoSuchBucket),
                Err(Refusal::Kv(error)) => return Err(error.into()),
            }
        }
        let fill =
            ForkFill { engine: self, source, snapshot, fork, state, obeys_quotas: work.may_fail };
        let mut copied = fill.copy_page(&page.objects).await;
        if matches!(copied, Err(Failure::Quota(_))) {
            // A request and the job may copy the same page, which then counts twice until one of them has lost.
            self.inner.runtime.clock.sleep(QUOTA_RETRY_PAUSE).await;
            copied = fill.copy_page(&page.objects).await;
        }
        Ok(copied?.then_some((page.objects.len(), page.next)))
    }

    /// Lets go of a fork's snapshot. Opens the fork for requests, or with a `failure` closes it for good. `false` after a
    /// conflict.
    pub(super) async fn end_fill(
        &self,
        (work, revision): (&SnapshotWork, Revision),
        (source, snapshot): (BucketId, u64),
        failure: Option<&str>,
    ) -> Result<bool, Failure> {
        let mut change = self.begin_list_change(Home::of(source)).await?;
        // Another process may have ended the fork, and its snapshot with it.
        if self.read_work(work.bucket).await?.is_none_or(|(_, now)| now != revision) {
            return Ok(false);
        }
        let at = change.position(&snapshot.to_string())?;
        let taken = &mut change.list.snapshots[at];
        taken.forks.retain(|fork| *fork != work.bucket.get());
        if taken.is_temporary && taken.forks.is_empty() {
            change.remove(at);
        }
        let (mut ledger, key) = (change.finish(), bucket::key(Home::of(work.bucket)));
        let found = self.inner.kv.get(&key).await?.ok_or(Failure::NoSuchBucket)?;
        let mut record = Bucket::decode(&found.value)?;
        record.flags.is_filling = failure.is_some();
        record.flags.is_failed_fork = failure.is_some();
        ledger.guard_unchanged(key.clone(), Some(found.revision));
        ledger.put(key, record.encode());
        ledger.guard_unchanged(snapshot::work_key(work.bucket), Some(revision));
        match failure {
            Some(cause) => {
                let failed = SnapshotWork::failed_fork(work.bucket, source, cause);
                ledger.put(snapshot::work_key(work.bucket), failed.encode());
            }
            None => ledger.delete(snapshot::work_key(work.bucket)),
        }
        let mut batch = ledger.finish();
        // Until a fork has ended, neither it nor its snapshot can be deleted.
        batch.frees_room();
        Ok(self.commit_once(batch).await?.is_committed())
    }
}

impl ForkFill<'_> {
    /// `false` after a conflict.
    async fn copy_page(&self, objects: &[ListedObject]) -> Result<bool, Failure> {
        let batches: Vec<_> =
            objects.chunks(OBJECTS_PER_BATCH).map(|some| self.copy(some)).collect();
        // An error drops no other batch, which would keep its part of the quota.
        let outcomes: Vec<_> = stream::iter(batches).buffer_unordered(8).collect().await;
        let done = outcomes.into_iter().collect::<Result<Vec<bool>, Failure>>()?;
        Ok(!done.contains(&false))
    }

    /// Copies those of `objects` that the fork lacks, in one batch. `false` after a conflict.
    async fn copy(&self, objects: &[ListedObject]) -> Result<bool, Failure> {
        let (engine, home) = (self.engine, self.state.home);
        let keys: Vec<_> =
            objects.iter().map(|it| Place { home, key: &it.key }.current_key()).collect();
        let found = engine.inner.kv.multi_get(&keys).await?;
        let missing = objects.iter().zip(found).filter(|(_, found)| found.is_none());
        let reads: Vec<_> = missing.map(|(object, _)| self.read(&object.key)).collect();
        if reads.is_empty() {
            return Ok(true);
        }
        let (mut ledger, displaced) = (Ledger::new(engine.now()), Displaced::nothing(self.state));
        for (key, stored, seal) in future::try_join_all(reads).await? {
            // The source's reference must still be there, as for any copy.
            let source =
                Place { home: self.source, key }.object_key(&stored.object, stored.is_head);
            ledger.guard(Guard::Revision(source, stored.revision));
            let bytes = match stored.object.body {
                Body::Inline => inline_bytes(&stored.object, stored.beside)?,
                _ => bytes::Bytes::new(),
            };
            let (version, lock) = (engine.new_version(), Default::default());
            let mut object =
                Object { version, lock, seal, restore: None, acl: None, ..stored.object };
            ledger.push(Place { home, key }, &displaced, &mut object, &bytes, ChangeKind::Copy)?;
        }
        let verdict = match self.obeys_quotas {
            true => Committer::new(engine, bucket::key(home)).commit_growth(ledger, None).await?,
            false => engine.commit_once(ledger.finish()).await?,
        };
        Ok(verdict.is_committed())
    }

    /// An object of the snapshot, and its seal under the fork's keys.
    async fn read<'k>(
        &self,
        key: &'k str,
    ) -> Result<(&'k str, StoredObject, Option<Seal>), Failure> {
        let place = Place { home: self.source, key };
        let stored = self.engine.find_in_snapshot(place, &self.snapshot).await.map_err(
            |error| match error {
                GetError::Failure(failure) => failure,
                _ => Failure::Damaged("former head"),
            },
        )?;
        let seal = match &stored.object.seal {
            Some(seal) => Some(self.engine.rewrap(self.source.bucket(), seal, &self.fork).await?),
            None => None,
        };
        Ok((key, stored, seal))
    }
}
