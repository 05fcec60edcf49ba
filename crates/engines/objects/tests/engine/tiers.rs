//! Tiers of drives: where shards lie after puts, repairs, drains and restores.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use erasure::Geometry;
use kv::{Batch, control};
use object_records::object::{self, Body, Object};
use object_records::{BlobLocation, Record as _, part};
use objects::*;
use placement::DriveTier::{Cold, Hot, Warm};
use placement::{DriveRole, DriveTier};
use runtime::{Clock as _, SimClock};
use tenancy::action::{GetObject, RestoreObject};
use types::{DriveId, StorageClass};

use crate::collect::ends_clean;
use crate::copies::copy;
use crate::repair::{Crew, all_is_whole, blobs};
use crate::support::*;

pub const DAY: Duration = Duration::from_secs(24 * 3600);

pub fn class(name: &str) -> StorageClass {
    StorageClass::new(name).expect("a name")
}

/// A cluster of format 2 whose first drives are hot and whose others are cold.
pub struct TieredWorld {
    pub world: World,
    pub clock: Arc<SimClock>,
    geometry: Geometry,
}

impl TieredWorld {
    /// Three hot and four cold drives, and 2+1.
    pub async fn new() -> Self {
        Self::of(World::sized(7, |kv| kv).await, "2+1").await
    }

    /// As many hot drives as `geometry` takes.
    pub async fn of(mut world: World, geometry: &str) -> Self {
        let geometry: Geometry = geometry.parse().expect("a geometry");
        world.layout.drives.iter_mut().skip(geometry.total()).for_each(|drive| drive.tier = Cold);
        finalize(&world).await;
        let mut tiered = Self { world, clock: Arc::default(), geometry };
        tiered.restart().await;
        tiered
    }

    async fn restart(&mut self) {
        self.world.engine.stop().await;
        let change = |config: &mut EngineConfig| {
            config.runtime.clock = self.clock.clone();
            config.geometry = self.geometry;
        };
        self.world.engine = self.world.engine_with(change).await;
    }

    fn change_drive(&mut self, id: DriveId, change: impl FnOnce(&mut placement::Drive)) {
        self.world.layout = self.world.layout.with_change(id, change).expect("a drive");
        assert!(self.world.engine.set_layout(self.world.layout.clone(), self.geometry));
    }

    pub async fn run(&self, worker: &str) {
        Crew::of(&self.world.engine).run(worker).await;
    }

    async fn put(&self, key: &str, name: &str, content: &[u8]) {
        let request = PutRequest { class: Some(class(name)), ..request(content) };
        self.world.try_put(key, request).await.expect("a put");
    }

    /// Uploads a part on the drives and an inline one, and gives their bytes.
    pub async fn put_parts(&self, key: &str, name: &str) -> Vec<u8> {
        let (world, content) = (&self.world, bytes(PART + SMALL, 7));
        let new = NewUpload { class: Some(class(name)), ..NewUpload::default() };
        let upload = world.begin_with(key, new).await;
        let first = world.part(key, upload, 2, &content[..PART]).await.etag;
        let last = world.part(key, upload, 5, &content[PART..]).await.etag;
        world.complete(key, upload, &[(2, &first), (5, &last)]).await.expect("an object");
        content
    }

    pub async fn object(&self, key: &str) -> Object {
        let records = self.world.records().await;
        let is_it = |record: &[u8]| object::parse_key(record).is_some_and(|(_, name)| name == key);
        let (_, value) = records.iter().find(|(record, _)| is_it(record)).expect("a record");
        Object::decode(value).expect("an object")
    }

    /// The blobs of an object, as their own records have them.
    async fn blobs(&self, key: &str) -> Vec<BlobLocation> {
        let ids: Vec<_> = match self.object(key).await.body {
            Body::Inline => Vec::new(),
            Body::Blob { blob, .. } => vec![blob.id],
            Body::Parts(set) => {
                let records = self.world.records().await.into_iter();
                let is_its =
                    |record: &[u8]| part::parse_key(record).is_some_and(|(id, _)| id == set.upload);
                let parts = records.filter(|(record, _)| is_its(record));
                parts
                    .filter_map(|(_, value)| {
                        Some(part::Part::decode(&value).expect("a part").blob?.id)
                    })
                    .collect()
            }
        };
        let all = blobs(&self.world).await.into_iter().map(|blob| blob.location);
        all.filter(|blob| ids.contains(&blob.id)).collect()
    }

    /// Asserts that the object's shards are on drives of exactly these tiers.
    pub async fn assert_on(&self, key: &str, tiers: &[DriveTier]) {
        self.world.check_copies().await;
        let copies = self.blobs(key).await.into_iter().flat_map(|blob| blob.copies);
        let tier_of = |drive| self.world.layout.drive(drive).expect("a drive").tier.as_str();
        let found: BTreeSet<_> = copies.map(|copy| tier_of(copy.drive)).collect();
        assert_eq!(found, tiers.iter().map(|tier| tier.as_str()).collect(), "{key}");
    }

    pub async fn restore(&self, key: &str, days: u32) -> Result<Restore, ArchiveError> {
        let (proof, days) = (self.world.on::<RestoreObject>(key).await, NonZeroU32::new(days));
        match self.world.engine.restore_object(proof, days.expect("days")).await {
            Ok(result) => Ok(result.state),
            Err(GetError::Failure(Failure::Archive(error))) => Err(error),
            Err(error) => panic!("{error}"),
        }
    }

    async fn assert_archived(&self, key: &str) {
        let proof = self.world.on::<GetObject>(key).await;
        let refused = self.world.engine.get_object(proof, GetRequest::default()).await.err();
        assert!(matches!(refused, Some(GetError::Failure(Failure::Archive(_)))), "{refused:?}");
    }

    async fn restore_tasks(&self) -> usize {
        let tasks = control::read_all::<object_records::restore::RestoreTask>(
            &*self.world.kv,
            control::RESTORE,
        );
        tasks.await.expect("tasks").len()
    }
}

pub async fn finalize(world: &World) {
    let mut batch = Batch::default();
    let record = bytes::Bytes::from_static(br#"{"v":1,"uses":2}"#);
    batch.put(control::VERSION.key(&[]).expect("a key"), record);
    world.kv.commit(world.engine.next_batch_id(), batch).await.expect("a commit");
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_stay_on_their_tier_through_repair_and_drain() {
    let mut tiered = TieredWorld::new().await;
    let (engine, content) = (tiered.world.engine.clone(), bytes(20_000, 1));
    engine.set_storage_class(&class("SCANS"), tiered.geometry, Some(Cold)).await.expect("a class");
    let wide = "4+1".parse().expect("a geometry");
    engine.set_storage_class(&class("WIDE"), wide, Some(Warm)).await.expect("a class");
    let cold = ["STANDARD_IA", "ONEZONE_IA", "GLACIER_IR", "SCANS"];
    for name in cold.into_iter().chain(["STANDARD", "WIDE"]) {
        tiered.put(name, name, &content).await;
    }
    let assert_placed = async |tiered: &TieredWorld| {
        tiered.assert_on("STANDARD", &[Hot]).await;
        tiered.assert_on("WIDE", &[Cold, Hot]).await;
        for key in cold {
            tiered.assert_on(key, &[Cold]).await;
            assert_eq!(tiered.world.get(key).await.as_ref(), Some(&content));
        }
        all_is_whole(&tiered.world).await;
    };
    assert_placed(&tiered).await;
    let lost = tiered.blobs("SCANS").await[0].copies[0].drive;
    tiered.change_drive(lost, |drive| drive.state = DriveRole::Out);
    Crew::of(&engine).sweep().await;
    assert!(!engine.is_needed(lost).await.expect("a look"));
    assert_placed(&tiered).await;
    tiered.change_drive(lost, |drive| drive.state = DriveRole::Active);
    let leaving = tiered.blobs("SCANS").await[0].copies[0].drive;
    tiered.change_drive(leaving, |drive| drive.state = DriveRole::Draining);
    tiered.run("rebalance").await;
    assert!(!engine.is_needed(leaving).await.expect("a look"));
    assert_placed(&tiered).await;
    // A hot drive and a cold one trade their tiers.
    tiered.change_drive(DriveId::new(1), |drive| drive.tier = Cold);
    tiered.change_drive(lost, |drive| drive.tier = Hot);
    tiered.run("rebalance").await;
    assert_placed(&tiered).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_makes_an_archive_readable_for_its_days() {
    let mut tiered = TieredWorld::new().await;
    let (small, large) = (bytes(SMALL, 1), bytes(LARGE, 2));
    tiered.put("inline", "GLACIER", &small).await;
    tiered.put("blob", "DEEP_ARCHIVE", &large).await;
    let parts = tiered.put_parts("parts", "GLACIER").await;
    let objects = [("inline", small), ("blob", large), ("parts", parts)];
    let assert_on = async |tiered: &TieredWorld, tier| {
        tiered.assert_on("blob", &[tier]).await;
        tiered.assert_on("parts", &[tier]).await;
    };
    assert_on(&tiered, Cold).await;
    let mut before = Vec::new();
    for (key, _) in &objects {
        before.push(tiered.world.head(key).await);
        tiered.assert_archived(key).await;
        assert!(copy(&tiered.world, key, "copy").await.is_err());
        assert_eq!(tiered.restore(key, 2).await, Ok(Restore::Running { days: 2 }));
        assert_eq!(tiered.restore(key, 2).await, Err(ArchiveError::RestoreRunning));
        tiered.assert_archived(key).await;
    }
    tiered.restart().await;
    tiered.run("restore").await;
    assert_on(&tiered, Hot).await;
    for (key, content) in &objects {
        assert_eq!(tiered.world.get(key).await.as_ref(), Some(content));
    }
    let Ok(Restore::Ready { until }) = tiered.restore("blob", 5).await else {
        panic!("not restored")
    };
    let (day_ms, left_ms) = (DAY.as_millis() as u64, until.0 - tiered.clock.now().0);
    assert!(until.0 % day_ms == 0 && (5 * day_ms..6 * day_ms).contains(&left_ms), "{until:?}");
    assert_eq!(tiered.restore_tasks().await, 3);
    tiered.clock.advance(3 * DAY);
    tiered.assert_archived("parts").await;
    tiered.run("restore").await;
    tiered.assert_on("parts", &[Cold]).await;
    assert!(tiered.world.get("blob").await.is_some());
    tiered.clock.advance(3 * DAY);
    tiered.run("restore").await;
    assert_on(&tiered, Cold).await;
    for ((key, _), before) in objects.iter().zip(before) {
        tiered.assert_archived(key).await;
        let now = tiered.world.head(key).await;
        assert_eq!(ObjectInfo { revision: before.revision, ..now }, before);
    }
    // A task outlives its object.
    tiered.restore("blob", 1).await.expect("a restore");
    tiered.world.delete("blob").await;
    tiered.run("restore").await;
    assert_eq!(tiered.restore_tasks().await, 0);
    ends_clean(&tiered.world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operators_glacier_from_before_the_upgrade_is_no_archive() {
    let world = World::new().await;
    let (glacier, geometry) = (class("GLACIER"), "1+1".parse().expect("a geometry"));
    let refused = world.engine.set_storage_class(&glacier, geometry, Some(Cold)).await;
    assert!(matches!(refused, Err(ClassError::Failure(Failure::NotFinalized(_)))), "{refused:?}");
    world.engine.set_storage_class(&glacier, geometry, None).await.expect("a class");
    let request = PutRequest { class: Some(glacier.clone()), ..request(&bytes(LARGE, 1)) };
    world.try_put("old", request).await.expect("a put");
    assert_eq!(blobs(&world).await[0].location.asked.tier, Hot);
    let tiered = TieredWorld::of(world, "1+1").await;
    for name in ["GLACIER", "DEEP_ARCHIVE"] {
        tiered.world.engine.set_storage_class(&class(name), geometry, None).await.expect("a class");
        tiered.put(name, name, &bytes(LARGE, 2)).await;
        tiered.assert_on(name, &[Cold]).await;
    }
    assert_eq!(tiered.world.get("old").await, Some(bytes(LARGE, 1)));
    assert_eq!(tiered.restore("GLACIER", 1).await, Err(ArchiveError::NotArchived(glacier)));
    tiered.assert_archived("DEEP_ARCHIVE").await;
}
