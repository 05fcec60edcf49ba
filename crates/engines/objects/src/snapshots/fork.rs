//! Forks: a new bucket gets a record for each object of a snapshot, and shares the bytes as a copy does.
//!
//! The fork serves nothing until it is filled, and its snapshot cannot be deleted meanwhile. Afterwards it depends on
//! neither the snapshot nor the source.

use bucket_rules::ChangeKind;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use kv::{Batch, Guard};
use object_records::bucket::{self, Bucket};
use object_records::object::{Body, Object};
use object_records::seal::Seal;
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, SnapshotList, SnapshotWork};
use object_records::{Home, Place, Record as _};
use tenancy::action::{CreateBucket, ReadAllVersions};
use tenancy::metering::Growth;
use tenancy::{Authorized, BucketRef};
use types::{BucketId, Revision, limits};

use crate::engine::Engine;
use crate::error::{CreateBucketError, Failure, GetError, SNAPSHOTS_MAX, SnapshotError};
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::{Displaced, StoredObject};
use crate::model::{BucketInfo, ListRequest, ListedObject};
use crate::ops::create_bucket::BucketSetup;
use crate::ops::get::inline_bytes;

/// Each object takes four guards and two writes, and may have two counters of its class.
const OBJECTS_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 8) / 8;
const BATCHES_PER_STEP: usize = 32;

/// The two ends of a fork that is being filled.
struct ForkFill<'a> {
    engine: &'a Engine,
    source: Home,
    snapshot: String,
    fork: BucketRef,
    state: BucketState,
}

impl Engine {
    /// Makes a versioned bucket from the snapshot with this id or name, or else from the source as it is now. The bucket
    /// serves requests once [`Self::advance_snapshot_work`] has filled it.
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
    ) -> Result<BucketInfo, CreateBucketError> {
        let source = &source.into_resource();
        if source.owner != proof.resource().owner {
            return Err(Failure::from(SnapshotError::OtherTenant).into());
        }
        self.require_format_3("a fork").await?;
        if let Some(limit) = self.inner.growth_limit.get() {
            // A fork must end complete, so the quota decides now, by the source's present size.
            let mut growth = Growth { bytes: 1, objects: 1 };
            for class in self.bucket_usage_of(&source.name).await?.classes.values() {
                growth.bytes += class.current.bytes;
                growth.objects += class.current.count;
            }
            limit.check(source.owner, growth).map_err(Failure::from)?;
        }
        let setup = BucketSetup { is_versioned: true, ..setup };
        self.create_bucket_after(proof, setup, &|id, record| {
            Box::pin(self.begin_fork(Home::of(id), record, source, snapshot))
        })
        .await
    }

    /// The part of a fork's first batch that ties it to its snapshot.
    async fn begin_fork(
        &self,
        home: Home,
        mut record: Bucket,
        source: &BucketRef,
        snapshot: Option<&str>,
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
        let work = SnapshotWork::new(home.bucket(), Some((source.id, source_snapshot)));
        ledger.put(snapshot::work_key(home.bucket()), work.encode());
        Ok((record, ledger.finish()))
    }

    /// Copies the records of one page behind `work.after`. Gives their number and the next position; `None` after a conflict.
    pub(super) async fn fill_page(
        &self,
        work: &SnapshotWork,
        (source, snapshot): (BucketId, u64),
    ) -> Result<Option<(usize, Option<String>)>, Failure> {
        let (home, source, snapshot) =
            (Home::of(work.bucket), Home::of(source), snapshot.to_string());
        let [found] = self.look([bucket::key(home)]).await?;
        let state = BucketState::even_if_filling(home, found)?;
        if !state.flags.is_filling {
            return Ok(None);
        }
        let (after, max) = (work.after.clone(), OBJECTS_PER_BATCH * BATCHES_PER_STEP);
        let request = ListRequest { after, max, ..ListRequest::default() };
        let page = self.snapshot_page(source, &snapshot, &request).await?;
        let fork = self.read_bucket_ref(Place { home, key: "" }).await?;
        let fill = ForkFill { engine: self, source, snapshot, fork, state };
        let batches: Vec<_> =
            page.objects.chunks(OBJECTS_PER_BATCH).map(|some| fill.copy(some)).collect();
        let done: Vec<bool> = stream::iter(batches).buffer_unordered(8).try_collect().await?;
        Ok((!done.contains(&false)).then_some((page.objects.len(), page.next)))
    }

    /// Opens a fork for requests, and lets go of its snapshot. `false` after a conflict.
    pub(super) async fn end_fill(
        &self,
        (work, revision): (&SnapshotWork, Revision),
        (source, snapshot): (BucketId, u64),
    ) -> Result<bool, Failure> {
        let mut change = self.begin_list_change(Home::of(source)).await?;
        let at = change.position(&snapshot.to_string())?;
        let taken = &mut change.list.snapshots[at];
        taken.forks.retain(|fork| *fork != work.bucket.get());
        if taken.is_temporary && taken.forks.is_empty() {
            change.remove(at);
        }
        let (mut ledger, key) = (change.finish(), bucket::key(Home::of(work.bucket)));
        let found = self.inner.kv.get(&key).await?.ok_or(Failure::NoSuchBucket)?;
        let mut record = Bucket::decode(&found.value)?;
        record.flags.is_filling = false;
        ledger.guard_unchanged(key.clone(), Some(found.revision));
        ledger.put(key, record.encode());
        ledger.guard_unchanged(snapshot::work_key(work.bucket), Some(revision));
        ledger.delete(snapshot::work_key(work.bucket));
        Ok(self.commit_once(ledger.finish()).await?.is_committed())
    }
}

impl ForkFill<'_> {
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
        Ok(engine.commit_once(ledger.finish()).await?.is_committed())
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
