//! Forks: a new bucket gets a record for each object of a snapshot, and shares the bytes as a copy does.
//!
//! The fork serves nothing until it is filled, and its snapshot cannot be deleted meanwhile. Afterwards it depends on
//! neither the snapshot nor the source.

use std::time::Duration;

use bucket_rules::ChangeKind;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use kv::{Batch, Guard, KvError};
use object_records::bucket::{self, Bucket};
use object_records::object::{Body, Object};
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, SnapshotList, SnapshotWork};
use object_records::version::Version;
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
use crate::metadata::versions::{Displaced, StoredObject, StoredVersion};
use crate::model::{BucketInfo, ListRequest, ListedObject};
use crate::ops::create_bucket::BucketSetup;
use crate::ops::get::inline_bytes;

/// Each object takes four guards and two writes, and may have two counters of its class.
const OPS_PER_OBJECT: usize = 8;
/// Objects in a batch that every store takes.
pub(super) const OBJECTS_PER_SMALL_BATCH: usize =
    (limits::SMALL_BATCH_MAX_OPS - 8) / OPS_PER_OBJECT;
/// Objects in a batch for all other stores. More would save little, and delay the commits of clients.
const OBJECTS_PER_BATCH: usize = 125;
const _: () = assert!(OBJECTS_PER_BATCH * OPS_PER_OBJECT + 8 <= limits::KV_BATCH_MAX_OPS);
const BATCHES_AT_ONCE: usize = 8;
/// Objects of one batch that are looked up singly at a time.
const LOOK_UPS_AT_ONCE: usize = 16;
/// A request measures this many pages of a snapshot. The quota stops a larger fork while it is filled.
const MEASURED_PAGES_MAX: usize = 100;
const QUOTA_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The two ends of a fork that is being filled.
struct ForkFill<'a> {
    engine: &'a Engine,
    source: Home,
    snapshot: u64,
    fork: BucketRef,
    state: BucketState,
    obeys_quotas: bool,
}

/// An object as the snapshot sees it.
struct SourceObject<'k> {
    key: &'k str,
    object: Object,
    revision: Revision,
    is_head: bool,
    /// Its stored body, if that is inline.
    bytes: Bytes,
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
        let home = Home::of(work.bucket);
        let source = Home::of(source);
        let state = self.read_bucket_even_if_filling(home).await?;
        // A later failure rewrites the bucket's record, which each copy guards.
        if !state.flags.is_filling || self.fork_failure(work.bucket).await?.is_some() {
            return Ok(None);
        }
        let after = work.after.clone();
        let request =
            ListRequest { after, max: limits::LIST_PAGE_MAX_KEYS, ..ListRequest::default() };
        let page = self.snapshot_page(source, &snapshot.to_string(), &request).await?;
        let fork = self.read_bucket_ref(Place { home, key: "" }).await?;
        if let Some(author) = &work.author {
            let name = self.read_bucket_ref(Place { home: source, key: "" }).await?.name;
            match gate.authorize_fork(author, name, fork.name.clone(), self.now()).await {
                // The source has a snapshot, so its name cannot have passed to another bucket.
                Ok(_) => {}
                Err(Refusal::AccessDenied) => return Err(Failure::AccessDenied),
                Err(Refusal::NoSuchBucket) => return Err(Failure::NoSuchBucket),
                Err(Refusal::NotPrimary(refusal)) => {
                    return Err(kv::KvError::Unavailable(refusal.to_string()).into());
                }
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
        let outcomes: Vec<_> =
            stream::iter(batches).buffer_unordered(BATCHES_AT_ONCE).collect().await;
        let done = outcomes.into_iter().collect::<Result<Vec<bool>, Failure>>()?;
        Ok(!done.contains(&false))
    }

    /// Copies those of `objects` that the fork lacks, in one batch if the store takes it. `false` after a conflict.
    async fn copy(&self, objects: &[ListedObject]) -> Result<bool, Failure> {
        let (engine, home) = (self.engine, self.state.home);
        let keys: Vec<_> =
            objects.iter().map(|it| Place { home, key: &it.key }.current_key()).collect();
        let found = engine.inner.kv.multi_get(&keys).await?;
        let missing = objects.iter().zip(found).filter(|(_, found)| found.is_none());
        let missing: Vec<&str> = missing.map(|(object, _)| object.key.as_str()).collect();
        if missing.is_empty() {
            return Ok(true);
        }
        let mut sources = self.read_all(&missing).await?;
        let rewraps: Vec<_> = sources.iter_mut().map(|it| self.rewrap(&mut it.object)).collect();
        future::try_join_all(rewraps).await?;
        // The store's refusal decides, because the metadata may move to another kind of store while the server runs.
        match self.commit(&sources).await {
            Err(Failure::Kv(KvError::TooLarge(_))) => {}
            committed => return committed,
        }
        let mut is_complete = true;
        for some in sources.chunks(OBJECTS_PER_SMALL_BATCH) {
            is_complete &= self.commit(some).await?;
        }
        Ok(is_complete)
    }

    /// Adds `sources` to the fork in one batch. `false` after a conflict.
    async fn commit(&self, sources: &[SourceObject<'_>]) -> Result<bool, Failure> {
        let engine = self.engine;
        let home = self.state.home;
        let mut ledger = Ledger::new(engine.now());
        let displaced = Displaced::nothing(self.state);
        for &SourceObject { key, ref object, revision, is_head, ref bytes } in sources {
            // The source's reference must still be there, as for any copy.
            ledger
                .guard(Guard::Revision(self.in_source(key).object_key(object, is_head), revision));
            let (version, lock) = (engine.new_version(), Default::default());
            let mut object = Object { version, lock, restore: None, acl: None, ..object.clone() };
            ledger.push(Place { home, key }, &displaced, &mut object, bytes, ChangeKind::Copy)?;
        }
        let verdict = match self.obeys_quotas {
            true => Committer::new(engine, bucket::key(home)).commit_growth(ledger, None).await?,
            false => engine.commit_once(ledger.finish()).await?,
        };
        Ok(verdict.is_committed())
    }

    /// The snapshot's objects of these keys, in no order. Those that are still current take two reads together.
    async fn read_all<'k>(&self, keys: &[&'k str]) -> Result<Vec<SourceObject<'k>>, Failure> {
        let kv = &self.engine.inner.kv;
        let records: Vec<_> = keys.iter().map(|key| self.in_source(key).current_key()).collect();
        let mut sources = Vec::with_capacity(keys.len());
        let mut bodiless = Vec::new();
        let mut changed = Vec::new();
        for (&key, found) in keys.iter().zip(kv.multi_get(&records).await?) {
            match StoredVersion::from_look_up(found, true)? {
                Some(StoredVersion { version: Version::Object(object), revision, is_head })
                    if object.snapshot.since < self.snapshot =>
                {
                    let list =
                        if object.has_inline_record() { &mut bodiless } else { &mut sources };
                    list.push(SourceObject { key, object, revision, is_head, bytes: Bytes::new() });
                }
                _ => changed.push(self.read_one(key)),
            }
        }
        let bodies: Vec<_> =
            bodiless.iter().map(|it| self.in_source(it.key).body_key(&it.object)).collect();
        let bodies = if bodies.is_empty() { Vec::new() } else { kv.multi_get(&bodies).await? };
        for (source, body) in bodiless.into_iter().zip(bodies) {
            // A body changes only with its record, which the batch guards. One that does not fit may have moved between the
            // two reads, so only a read at one revision may call it damaged.
            match inline_bytes(&source.object, body) {
                Ok(bytes) => sources.push(SourceObject { bytes, ..source }),
                Err(_) => changed.push(self.read_one(source.key)),
            }
        }
        let changed: Vec<_> =
            stream::iter(changed).buffered(LOOK_UPS_AT_ONCE).try_collect().await?;
        sources.extend(changed);
        Ok(sources)
    }

    /// An object of the snapshot, wherever its record is now.
    async fn read_one<'k>(&self, key: &'k str) -> Result<SourceObject<'k>, Failure> {
        let found =
            self.engine.find_in_snapshot(self.in_source(key), &self.snapshot.to_string()).await;
        let StoredObject { object, revision, is_head, beside, .. } =
            found.map_err(|error| match error {
                GetError::Failure(failure) => failure,
                _ => Failure::Damaged("former head"),
            })?;
        let bytes = match object.body {
            Body::Inline => inline_bytes(&object, beside)?,
            _ => Bytes::new(),
        };
        Ok(SourceObject { key, object, revision, is_head, bytes })
    }

    /// Puts the seal of `object` under the fork's keys.
    async fn rewrap(&self, object: &mut Object) -> Result<(), Failure> {
        if let Some(seal) = &mut object.seal {
            *seal = self.engine.rewrap(self.source.bucket(), seal, &self.fork).await?;
        }
        Ok(())
    }

    fn in_source<'k>(&self, key: &'k str) -> Place<'k> {
        Place { home: self.source, key }
    }
}
