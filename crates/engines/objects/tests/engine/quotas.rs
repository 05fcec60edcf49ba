//! A bucket's quota is exact and refuses only growth, and a tenant's limit sees each growth once.

use std::fmt::Debug;
use std::sync::Arc;

use futures::future::join_all;
use objects::*;
use parking_lot::Mutex;
use tenancy::metering::{Growth, GrowthLimit, Quota, QuotaExceeded, QuotaLimit};
use tenancy::policy::acl::PublicAccessBlock;
use types::{AccountId, UploadId};

use crate::copies::copy;
use crate::support::*;
use crate::usage::first;

const MIB: u64 = 1 << 20;

async fn finalized() -> World {
    let world = World::new().await;
    world.use_format_3().await;
    world
}

#[track_caller]
fn assert_refused(result: Result<impl Debug, impl ToString>, by: &str) {
    let message = result.expect_err("a refusal").to_string();
    assert!(message.contains(by), "{message}");
}

/// A request whose body fails if it is read.
fn unsent(len: u64) -> PutRequest {
    PutRequest { len, ..request(b"") }
}

#[tokio::test(flavor = "multi_thread")]
async fn thirty_two_writers_fill_the_last_mebibyte_exactly() {
    let world = &finalized().await;
    let (other, content) = (&world.second_engine().await, &bytes(MIB as usize / 8, 1));
    world.put("source", content).await;
    let (upload, limit) = (world.begin("parts").await, MIB + MIB / 8);
    world.set_quota(Some(limit), None).await;
    let writers = (1..=32).map(|number: u16| async move {
        let key = &number.to_string();
        match number % 4 {
            0 => world.try_put(key, request(content)).await.map_err(|e| e.to_string()),
            1 => world.try_part("parts", upload, number, content).await.map_err(|e| e.to_string()),
            2 if number < 12 => copy(world, "source", key).await.map_err(|e| e.to_string()),
            _ => other
                .put_object(world.on(key).await, request(content))
                .await
                .map_err(|e| e.to_string()),
        }
    });
    let (stored, refused): (Vec<_>, Vec<_>) =
        join_all(writers).await.into_iter().partition(Result::is_ok);
    refused.into_iter().for_each(|result| assert_refused(result, "bucket's quota"));
    assert_eq!((stored.len(), world.usage().await.bytes()), (8, limit));
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_below_the_usage_refuses_only_growth() {
    let world = World::new().await;
    let quota = Quota { bytes: Some(1), objects: None };
    assert_refused(world.engine.set_bucket_quota(&first(), quota).await, "upgrade finalize");
    for key in ["a", "b", "c"] {
        world.put(key, b"12345").await;
    }
    let (completed, aborted) = (world.begin("d").await, world.begin("e").await);
    world.part("d", completed, 1, b"12345").await;
    world.use_format_3().await;
    world.set_quota(Some(1), Some(1)).await;

    assert_refused(world.try_put("a", unsent(6)).await, "bucket's quota");
    assert_refused(world.try_put("empty", request(b"")).await, "quota of 1 object");
    assert_refused(copy(&world, "a", "copy").await, "bucket's quota");
    assert_refused(world.try_part("d", completed, 1, b"123456").await, "bucket's quota");
    // This rewrites the directory's entry, from which another machine learns of the quota.
    let block = Some(PublicAccessBlock::default());
    world.engine.put_bucket_block(world.on_bucket("first").await, block).await.expect("a block");
    let other = world.second_engine().await;
    assert_refused(other.put_object(world.on("new").await, unsent(1)).await, "bucket's quota");

    world.put("a", b"54321").await;
    world.put("a", b"1").await;
    copy(&world, "a", "b").await.expect("a smaller object");
    let etag = world.part("d", completed, 1, b"123").await.etag;
    world.set_quota(Some(1), Some(4)).await;
    world.complete("d", completed, &[(1, &etag)]).await.expect("an object");
    world.abort("e", aborted).await.expect("an abort");
    assert!(world.delete("c").await);
    world.engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioning");
    assert_refused(world.try_put("d", request(b"1")).await, "bucket's quota");
    world.delete("d").await;
    let usage = world.usage().await;
    assert_eq!((usage.bytes(), usage.objects(), usage.markers), (5, 3, 1));
    world.check().await;

    world.set_quota(None, None).await;
    world.put("f", b"12345").await;
    world.set_quota(Some(11), None).await;
    world.put("g", b"1").await;
    assert_refused(world.try_put("h", request(b"1")).await, "bucket's quota");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_needs_room_for_its_object_unless_it_replaces_one() {
    let world = &finalized().await;
    let finish = |key: &'static str, upload: UploadId| async move {
        let etag = world.part(key, upload, 1, b"123").await.etag;
        world.complete(key, upload, &[(1, &etag)]).await
    };
    world.set_quota(None, Some(1)).await;
    let overtaken = world.begin("b").await;
    world.put("a", b"1").await;
    assert_refused(finish("b", overtaken).await, "1 object");
    let begun = world.engine.create_upload(world.on("c").await, NewUpload::default()).await;
    assert_refused(begun, "1 object");
    let (early, late) = (world.begin("a").await, world.begin("a").await);
    finish("a", early).await.expect("a replacement");
    world.engine.put_versioning(world.on_bucket("first").await, true).await.expect("versioning");
    assert_refused(finish("a", late).await, "1 object");
    world.set_quota(None, Some(2)).await;
    finish("a", late).await.expect("a refused upload stays");
    assert_eq!(world.usage().await.objects(), 2);
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_parts_and_their_abort_meet_no_conflict() {
    let world = finalized().await;
    world.set_quota(Some(300), None).await;
    let upload = world.begin("k").await;
    join_all((1..=300).map(|number| world.part("k", upload, number, b"1"))).await;
    assert_eq!(world.usage().await.bytes(), 300);
    world.abort("k", upload).await.expect("an abort");
    assert_eq!(world.engine.metrics_snapshot().conflicts, 0);
    world.check().await;
}

/// The bytes that the tenant may still add.
struct TenantRoom(Mutex<u64>);

impl GrowthLimit for TenantRoom {
    fn check(&self, tenant: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        assert_eq!(tenant.get(), 1);
        let refusal = QuotaExceeded { is_tenants: true, limit: QuotaLimit::Bytes(100) };
        if growth.bytes <= *self.0.lock() { Ok(()) } else { Err(refusal) }
    }

    fn take(&self, tenant: AccountId, growth: Growth) -> Result<(), QuotaExceeded> {
        self.check(tenant, growth).map(|()| *self.0.lock() -= growth.bytes)
    }

    fn give_back(&self, _: AccountId, growth: Growth) {
        *self.0.lock() += growth.bytes;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_is_charged_for_committed_growth_only() {
    let (world, room) = (finalized().await, Arc::new(TenantRoom(Mutex::new(100))));
    world.engine.set_growth_limit(room.clone());
    join_all((0..8).map(|_| world.put("same", &[0; 10]))).await;
    world.set_quota(Some(10), None).await;
    assert_refused(copy(&world, "same", "copy").await, "bucket's quota");
    assert_eq!(*room.0.lock(), 90);
    world.set_quota(None, None).await;
    let upload = world.begin("parts").await;
    let etag = world.part("parts", upload, 1, &[0; 10]).await.etag;
    // After this run of new keys the engine predicts that the next key is new too.
    for number in 0..80 {
        world.put(&number.to_string(), b"1").await;
    }
    world.put("same", &[1; 10]).await;
    assert_refused(world.try_put("more", unsent(1)).await, "tenant's quota");
    assert_refused(copy(&world, "same", "copy").await, "tenant's quota");
    world.complete("parts", upload, &[(1, &etag)]).await.expect("an object");
    assert_eq!(world.usage().await.bytes(), 100);
    assert_eq!(*room.0.lock(), 0);
}
