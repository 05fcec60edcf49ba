//! No commit gives a blob a copy on a drive that a removal has judged empty, or has removed.

use std::sync::Arc;

use erasure::Geometry;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use kv::interpose::{Call, Interposed, Interposer};
use kv::{Batch, Kv, KvError, Outcome, Slices, Write, control};
use object_records::{Kind, blob, kind_of};
use objects::*;
use parking_lot::Mutex;
use placement::{DriveRole, Layout};
use types::{BatchId, DriveId};

use crate::repair::{Crew, blobs};
use crate::sealing::write;
use crate::support::*;

const ONE: DriveId = DriveId::new(1);
const TWO: DriveId = DriveId::new(2);

/// Watches the batches that put the record of a blob.
#[derive(Default)]
struct BlobCommits {
    /// Runs before the next one reaches the store.
    before_next: Mutex<Option<BoxFuture<'static, ()>>>,
    slices: Mutex<Vec<Slices>>,
}

#[async_trait::async_trait]
impl Interposer for BlobCommits {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let is_blob = |write: &Write| matches!(write, Write::Put(key, _) if blob::parse_key(key.as_bytes()).is_some());
        if batch.writes.iter().any(is_blob) {
            self.slices.lock().push(Slices::of_batch(&batch));
            let before = self.before_next.lock().take();
            if let Some(before) = before {
                before.await;
            }
        }
        inner.commit(id, batch).await
    }
}

/// Five drives at 3+2, whose write quorum is 4. The world's engine never learns of a change of the layout.
struct Bed {
    world: World,
    /// Another machine.
    operator: Engine,
    commits: Arc<BlobCommits>,
}

impl Bed {
    async fn new() -> Self {
        let commits = Arc::new(BlobCommits::default());
        let mut world = World::over(|kv| Interposed::new(kv, commits.clone())).await;
        store(&world, &world.layout).await;
        world.engine = world.second_engine().await;
        let operator = world.second_engine().await;
        Self { world, operator, commits }
    }

    async fn assign(&self, drive: DriveId, role: DriveRole) {
        let layout = stored(&self.world).await.with_change(drive, |drive| drive.state = role);
        store(&self.world, &layout.expect("a drive")).await;
    }

    async fn judge(&self, drive: DriveId) -> Result<DriveRemoval, RemovalError> {
        self.operator.judge_removal(Leaving::Drive(drive)).await
    }

    async fn drain_and_remove(&self, drive: DriveId) {
        self.assign(drive, DriveRole::Draining).await;
        let removal = self.judge(drive).await.expect("an empty drive");
        removal.commit().await.expect("a commit").expect("no conflict");
    }

    fn force_before_next_commit(&self, drive: DriveId) {
        let operator = self.operator.clone();
        let force = async move {
            let removal = operator.force_removal(Leaving::Drive(drive)).await.expect("a drive");
            removal.commit().await.expect("a commit").expect("no conflict");
        };
        *self.commits.before_next.lock() = Some(force.boxed());
    }

    /// A PUT whose body pauses half-way until `meanwhile` is done.
    async fn put_during(
        &self,
        meanwhile: impl Future<Output = ()>,
    ) -> Result<WriteResult, PutError> {
        let content = bytes(LARGE, 1);
        let (pause, paused) = tokio::sync::oneshot::channel();
        let (resume, resumed) = tokio::sync::oneshot::channel();
        let rest = body(&content[LARGE / 2..]);
        let rest = stream::once(async move {
            pause.send(()).expect("a receiver");
            resumed.await.expect("a sender");
            rest
        });
        let body = Box::pin(body(&content[..LARGE / 2]).chain(rest.flatten()));
        let put = self.world.try_put("a", PutRequest { body, ..request(&content) });
        let operate = async {
            paused.await.expect("a sender");
            meanwhile.await;
            resume.send(()).expect("a receiver");
        };
        tokio::join!(put, operate).0
    }

    async fn copies_on(&self, drive: DriveId) -> usize {
        let all = blobs(&self.world).await.into_iter().flat_map(|blob| blob.location.copies);
        all.filter(|copy| copy.drive == drive).count()
    }

    async fn repair_tasks(&self) -> usize {
        let records = self.world.records().await;
        records.iter().filter(|(key, _)| matches!(kind_of(key), Some((_, Kind::Repair)))).count()
    }
}

pub async fn store(world: &World, layout: &Layout) {
    let value = control::encode(layout).expect("JSON");
    write(world, control::LAYOUT.key(&[]).expect("a key"), value.into()).await;
}

async fn stored(world: &World) -> Layout {
    let found = world.kv.get(&control::LAYOUT.key(&[]).expect("a key")).await.expect("a read");
    serde_json::from_slice(&found.expect("a layout").value).expect("a layout")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_that_outlasts_a_removal_commits_the_other_copies_and_files_a_repair() {
    let bed = Bed::new().await;
    bed.put_during(bed.drain_and_remove(ONE)).await.expect("a write quorum");
    assert_eq!(bed.copies_on(ONE).await, 0);
    assert_eq!(bed.repair_tasks().await, 1);
    assert_eq!(bed.world.get("a").await, Some(bytes(LARGE, 1)));
    bed.world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_and_a_part_fail_when_removals_leave_no_write_quorum() {
    let bed = Bed::new().await;
    let removals = async {
        bed.drain_and_remove(ONE).await;
        bed.drain_and_remove(TWO).await;
    };
    let put = bed.put_during(removals).await;
    assert!(
        matches!(put, Err(PutError::Failure(Failure::Store(StoreError::TooFewDrives)))),
        "{put:?}"
    );
    let upload = bed.world.begin("b").await;
    assert!(bed.world.try_part("b", upload, 1, &bytes(LARGE, 2)).await.is_err());
    assert!(blobs(&bed.world).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_counts_no_shard_on_the_drives_of_a_banned_machine() {
    let bed = Bed::new().await;
    let ban = async {
        bed.assign(ONE, DriveRole::Out).await;
        bed.assign(TWO, DriveRole::Out).await;
        bed.operator.fence_older_layouts().await.expect("a commit");
    };
    let put = bed.put_during(ban).await;
    assert!(
        matches!(put, Err(PutError::Failure(Failure::Store(StoreError::TooFewDrives)))),
        "{put:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_after_the_scan_stops_the_removal() {
    let bed = Bed::new().await;
    bed.assign(ONE, DriveRole::Draining).await;
    let removal = bed.judge(ONE).await.expect("an empty drive");
    bed.world.put("a", &bytes(LARGE, 1)).await;
    assert_eq!(removal.commit().await.expect("an answer"), None);
    assert!(matches!(bed.judge(ONE).await, Err(RemovalError::NotEmpty(ONE))));
    assert_eq!(bed.copies_on(ONE).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_judges_from_the_stored_layout() {
    let bed = Bed::new().await;
    bed.assign(ONE, DriveRole::Draining).await;
    assert!(bed.operator.set_layout(stored(&bed.world).await, bed.operator.geometry()));
    let removal = bed.judge(ONE).await.expect("an empty drive");
    bed.assign(ONE, DriveRole::Active).await;
    assert_eq!(removal.commit().await.expect("an answer"), None);
    assert!(matches!(bed.judge(ONE).await, Err(RemovalError::InUse(ONE))));
}

#[tokio::test(flavor = "multi_thread")]
async fn drains_abandoned_removals_and_new_drives_fail_no_put() {
    let mut bed = Bed::new().await;
    let drains = async {
        for drive in [ONE, TWO] {
            bed.assign(drive, DriveRole::Draining).await;
            drop(bed.judge(drive).await.expect("an empty drive"));
        }
    };
    bed.put_during(drains).await.expect("a put");
    bed.world.layout = stored(&bed.world).await;
    let added = [6, 7].map(|number| bed.world.add_drive(number));
    for drive in added {
        let active = bed.world.layout.with_change(drive, |it| it.state = DriveRole::Active);
        bed.world.layout = active.expect("a drive");
    }
    store(&bed.world, &bed.world.layout).await;
    assert!(bed.world.engine.set_layout(bed.world.layout.clone(), Geometry::default_for(5)));
    bed.world.put("b", &bytes(LARGE, 2)).await;
    assert_eq!(bed.copies_on(added[0]).await, 1);
    assert_eq!(bed.repair_tasks().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_commits_no_copy_on_a_removed_drive_and_may_keep_an_old_one() {
    let mut bed = Bed::new().await;
    bed.world.put("a", &bytes(LARGE, 1)).await;
    let spare = bed.world.add_drive(6);
    let lost = bed.world.layout.with_change(ONE, |drive| drive.state = DriveRole::Out);
    let layout = lost.expect("a drive");
    store(&bed.world, &layout).await;
    assert!(bed.world.engine.set_layout(layout, Geometry::default_for(5)));
    bed.force_before_next_commit(spare);
    let mut crew = Crew::of(&bed.world.engine);
    crew.run("sweep").await;
    _ = crew.try_run("repair", 1000).await;
    assert!(stored(&bed.world).await.drive(spare).is_none(), "the repair has tried to commit");
    assert_eq!(bed.copies_on(spare).await, 0);

    // The record still names a removed drive when the copy of another is rebuilt.
    let removal = bed.operator.force_removal(Leaving::Drive(TWO)).await.expect("a drive");
    bed.world.layout = removal.commit().await.expect("a commit").expect("no conflict");
    let spare = bed.world.add_drive(7);
    let active = bed.world.layout.with_change(spare, |drive| drive.state = DriveRole::Active);
    let layout = active.expect("a drive");
    store(&bed.world, &layout).await;
    assert!(bed.world.engine.set_layout(layout, Geometry::default_for(5)));
    Crew::of(&bed.world.engine).sweep().await;
    assert!(stored(&bed.world).await.drive(spare).is_some());
    assert_eq!(bed.copies_on(spare).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_put_commits_once_and_in_one_slice() {
    let bed = Bed::new().await;
    bed.world.put("a", &bytes(LARGE, 1)).await;
    let slices = bed.commits.slices.lock().clone();
    assert_eq!(Vec::from_iter(slices.iter().map(|it| it.iter().count())), [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_lost_a_part_with_banned_drives_replaces_no_object() {
    let bed = Bed::new().await;
    let world = &bed.world;
    world.put("a", b"old").await;
    let [first, second] = [world.begin("b").await, world.begin("a").await];
    let etag = world.part("b", first, 1, &bytes(LARGE, 1)).await.etag;
    world.part("a", second, 1, &bytes(LARGE, 1)).await;
    bed.assign(ONE, DriveRole::Out).await;
    bed.assign(TWO, DriveRole::Out).await;
    world.complete("b", first, &[(1, &etag)]).await.expect("three shards remain");
    bed.assign(DriveId::new(3), DriveRole::Out).await;
    let completed = world.complete("a", second, &[(1, &etag)]).await;
    assert!(matches!(completed, Err(CompleteError::InvalidPart { number: 1 })), "{completed:?}");
    assert_eq!(world.get("a").await.as_deref(), Some(&b"old"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_sees_a_read_of_a_deleted_object_that_has_no_pin() {
    let world = World::new().await;
    world.put("film", &bytes(6 << 20, 1)).await;
    let download = world.engine.get_object(world.on("film").await, GetRequest::default()).await;
    world.delete("film").await;
    let draining = world.layout.with_change(ONE, |drive| drive.state = DriveRole::Draining);
    store(&world, &draining.expect("a drive")).await;
    let removal = world.engine.judge_removal(Leaving::Drive(ONE)).await.expect("no object");
    assert!(removal.may_be_read().await.expect("an answer"));
    read(download.expect("an object").body).await.expect("the body");
    assert!(!removal.may_be_read().await.expect("an answer"));
}

/// Runs a task once, before the next scan.
#[derive(Default)]
struct BeforeScan(Mutex<Option<BoxFuture<'static, ()>>>);

#[async_trait::async_trait]
impl Interposer for BeforeScan {
    async fn before(&self, call: Call<'_>) -> Result<(), KvError> {
        let task = self.0.lock().take_if(|_| call == Call::Scan);
        if let Some(task) = task {
            task.await;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_sliced_store_a_removal_sees_a_read_of_an_object_that_is_deleted_during_its_scan() {
    let hook = Arc::new(BeforeScan::default());
    let world = World::over(|_| Interposed::new(kv::memory::Memory::sliced(), hook.clone())).await;
    world.put("film", &bytes(6 << 20, 1)).await;
    let draining = world.layout.with_change(ONE, |drive| drive.state = DriveRole::Draining);
    store(&world, &draining.expect("a drive")).await;
    let (pause, paused) = tokio::sync::oneshot::channel();
    let (resume, resumed) = tokio::sync::oneshot::channel();
    let wait = async move {
        pause.send(()).expect("a receiver");
        resumed.await.expect("a sender");
    };
    *hook.0.lock() = Some(wait.boxed());
    let meanwhile = async {
        paused.await.expect("a sender");
        // The read begins at the revision of the claim, which is still the settled one after the deletion.
        Crew::of(&world.engine).run("oldest-read").await;
        let download = world.engine.get_object(world.on("film").await, GetRequest::default()).await;
        assert!(world.delete("film").await);
        resume.send(()).expect("a receiver");
        download.expect("an object")
    };
    let judge = world.engine.judge_removal(Leaving::Drive(ONE));
    let (removal, download) = tokio::join!(judge, meanwhile);
    let removal = removal.expect("no object");
    assert!(removal.may_be_read().await.expect("an answer"));
    read(download.body).await.expect("the body");
    assert!(!removal.may_be_read().await.expect("an answer"));
}
