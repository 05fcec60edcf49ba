//! Storage classes: what objects of them are cut like, and what operators may do.

use std::sync::Arc;
use std::time::Duration;

use erasure::Geometry;
use objects::*;
use runtime::SimClock;
use types::{BucketName, StorageClass};

use crate::copies::{copy, copy_with, plain};
use crate::reencode::{geometries, grow, shrink};
use crate::repair::{Crew, all_is_whole, blobs};
use crate::support::*;

fn class(name: &str) -> StorageClass {
    StorageClass::new(name).expect("a name")
}

fn geometry(text: &str) -> Geometry {
    text.parse().expect("a geometry")
}

fn of(name: &str, bytes: &[u8]) -> PutRequest {
    PutRequest { class: Some(class(name)), ..request(bytes) }
}

/// With the class `SAFE`, 2+2, and the class `THRIFTY`, 4+1.
async fn world() -> World {
    let world = World::new().await;
    for (name, cut) in [("SAFE", "2+2"), ("THRIFTY", "4+1")] {
        world.engine.set_storage_class(&class(name), geometry(cut), None).await.expect("made");
    }
    world
}

async fn give_bucket(engine: &Engine, name: &str) -> Result<(), ClassError> {
    let bucket = BucketName::new("first").expect("a name");
    engine.set_bucket_class(&bucket, &class(name)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_has_the_class_that_its_request_or_its_bucket_names() {
    let world = world().await;
    let unknown = world.try_put("a", of("COLD", b"x")).await;
    assert!(matches!(unknown, Err(PutError::Failure(Failure::NoSuchClass(_)))), "{unknown:?}");
    let mut cut = Vec::new();
    for (bucket, named, expected, geometry) in [
        ("STANDARD", None, "STANDARD", "3+2"),
        ("STANDARD", Some("SAFE"), "SAFE", "2+2"),
        ("THRIFTY", None, "THRIFTY", "4+1"),
        ("THRIFTY", Some("SAFE"), "SAFE", "2+2"),
        ("THRIFTY", Some("STANDARD"), "STANDARD", "3+2"),
        ("STANDARD", None, "STANDARD", "3+2"),
    ] {
        give_bucket(&world.engine, bucket).await.expect("a class");
        for len in [0, SMALL, LARGE] {
            let (key, content) = (format!("{}/{len}", cut.len()), bytes(len, 1));
            let request = PutRequest { class: named.map(class), ..request(&content) };
            world.try_put(&key, request).await.expect("a put");
            assert_eq!(world.get(&key).await, Some(content));
            assert_eq!(world.head(&key).await.class, class(expected));
            let listed = world.list(ListRequest { prefix: key, max: 1, ..Default::default() });
            assert_eq!(listed.await.objects[0].class, class(expected));
        }
        cut.push(geometry);
    }
    let mut found = geometries(&world).await;
    found.sort_unstable();
    cut.sort_unstable();
    assert_eq!(found, cut);
    all_is_whole(&world).await;
    crate::collect::ends_clean(&world).await;
}

/// Clients name AWS's classes without asking an operator.
#[tokio::test(flavor = "multi_thread")]
async fn classes_of_aws_are_cut_like_standard_until_an_operator_makes_them() {
    let world = World::new().await;
    let large = bytes(LARGE, 1);
    for (name, expected) in [
        ("REDUCED_REDUNDANCY", "REDUCED_REDUNDANCY"),
        ("STANDARD_IA", "STANDARD_IA"),
        // Clients refuse to read what they take for archived.
        ("GLACIER", "STANDARD"),
        ("DEEP_ARCHIVE", "STANDARD"),
    ] {
        world.try_put(name, of(name, &large)).await.expect("a put");
        assert_eq!(world.head(name).await.class, class(expected));
        assert_eq!(world.get(name).await, Some(large.clone()));
    }
    assert_eq!(geometries(&world).await, ["3+2"; 4]);
    world.engine.set_storage_class(&class("GLACIER"), geometry("2+2"), None).await.expect("made");
    world.try_put("GLACIER", of("GLACIER", &large)).await.expect("a put");
    assert_eq!(world.head("GLACIER").await.class, class("GLACIER"));
    assert!(geometries(&world).await.contains(&"2+2".to_owned()));
    world.engine.remove_storage_class(&class("GLACIER")).await.expect("removed");
    world.try_put("GLACIER", of("GLACIER", &large)).await.expect("a put");
    assert_eq!(world.head("GLACIER").await.class, StorageClass::STANDARD);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_processes_hear_of_changes() {
    let world = World::new().await;
    let clock = Arc::new(SimClock::default());
    let other = world.engine_with(|config| config.runtime.clock = clock.clone()).await;
    let put = async |request| other.put_object(world.on("a").await, request).await.expect("a put");
    put(request(b"x")).await;
    world.engine.set_storage_class(&class("SAFE"), geometry("2+2"), None).await.expect("made");
    // A class that is asked for by name is looked up when it is not known.
    put(of("SAFE", b"x")).await;
    give_bucket(&world.engine, "SAFE").await.expect("a class");
    clock.advance(Duration::from_secs(2));
    put(request(b"x")).await;
    assert_eq!(world.head("a").await.class, class("SAFE"));
    give_bucket(&world.engine, "STANDARD").await.expect("a class");
    world.engine.remove_storage_class(&class("SAFE")).await.expect("removed");
    clock.advance(Duration::from_secs(2));
    put(request(b"x")).await;
    assert_eq!(world.head("a").await.class, StorageClass::STANDARD);
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_are_told_what_cannot_be() {
    let world = world().await;
    let engine = &world.engine;
    let refused = engine.set_storage_class(&class("WIDE"), geometry("4+2"), None).await;
    assert_eq!(
        refused.expect_err("five drives").to_string(),
        "storage class WIDE cannot be 4+2: that takes 6 drives, and there are 5"
    );
    give_bucket(engine, "SAFE").await.expect("a class");
    let refused = engine.remove_storage_class(&class("SAFE")).await.expect_err("in use");
    assert_eq!(
        refused.to_string(),
        "storage class SAFE is that of bucket first: give the bucket another one first"
    );
    let unknown = |result: Result<(), ClassError>| {
        assert!(matches!(result, Err(ClassError::Failure(Failure::NoSuchClass(_)))), "{result:?}");
    };
    unknown(give_bucket(engine, "COLD").await);
    unknown(engine.remove_storage_class(&class("COLD")).await);
    let nowhere = BucketName::new("nowhere").expect("a name");
    let nowhere = engine.set_bucket_class(&nowhere, &class("SAFE")).await;
    assert!(matches!(nowhere, Err(ClassError::Failure(Failure::NoSuchBucket))));
    give_bucket(engine, "STANDARD").await.expect("a class");
    engine.remove_storage_class(&class("SAFE")).await.expect("removed");
    unknown(engine.remove_storage_class(&class("SAFE")).await);
    unknown(give_bucket(engine, "SAFE").await);
    world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_class_that_changes_or_goes_leaves_its_objects_alone() {
    let world = world().await;
    let engine = &world.engine;
    let standard = StorageClass::STANDARD;
    let content = bytes(LARGE, 1);
    world.try_put("old", of("SAFE", &content)).await.expect("a put");
    let safe = NewUpload { class: Some(class("SAFE")), ..NewUpload::default() };
    let upload = world.begin_with("parts", safe).await;
    engine.set_storage_class(&class("SAFE"), geometry("1+3"), None).await.expect("changed");
    engine.set_storage_class(&standard, geometry("2+1"), None).await.expect("changed");
    world.try_put("new", of("SAFE", &content)).await.expect("a put");
    world.put("usual", &content).await;
    let all = |classes: Vec<ClassInfo>| {
        let class = |info: &ClassInfo| format!("{} {}", info.name, info.geometry);
        classes.iter().map(class).collect::<Vec<_>>()
    };
    let classes = all(engine.storage_classes().await.expect("a list"));
    assert_eq!(classes, ["STANDARD 2+1", "SAFE 1+3", "THRIFTY 4+1"]);
    for name in ["SAFE", "STANDARD", "STANDARD"] {
        engine.remove_storage_class(&class(name)).await.expect("removed");
    }
    let classes = all(engine.storage_classes().await.expect("a list"));
    assert_eq!(classes, ["STANDARD 3+2", "THRIFTY 4+1"]);
    assert!(world.try_put("none", of("SAFE", &content)).await.is_err());
    // An upload ends as it began.
    let etag = world.part("parts", upload, 1, &content).await.etag;
    world.complete("parts", upload, &[(1, &etag)]).await.expect("made");
    world.put("last", &content).await;
    for key in ["old", "new", "parts"] {
        assert_eq!(world.head(key).await.class, class("SAFE"));
        assert_eq!(world.get(key).await.as_ref(), Some(&content));
    }
    let mut found = geometries(&world).await;
    found.sort_unstable();
    assert_eq!(found, ["1+3", "2+1", "2+2", "2+2", "3+2"]);
    let mut crew = Crew::of(engine);
    crew.sweep().await;
    assert_eq!(geometries(&world).await.len(), 5);
    crate::collect::ends_clean(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_written_with_too_few_drives_becomes_what_its_class_asks_for() {
    let world = world().await;
    let mut crew = Crew::of(&world.engine);
    let away = shrink(&world);
    let content = bytes(LARGE, 1);
    world.try_put("a", of("SAFE", &content)).await.expect("a put");
    copy_with(&world, "a", "b", CopyRequest { class: Some(class("SAFE")), ..plain() })
        .await
        .expect("a copy");
    world.try_put("usual", request(&content)).await.expect("a put");
    let safe = NewUpload { class: Some(class("SAFE")), ..NewUpload::default() };
    let upload = world.begin_with("parts", safe).await;
    let etag = world.part("parts", upload, 1, &content).await.etag;
    let sorted = async || {
        let mut found = geometries(&world).await;
        found.sort_unstable();
        found
    };
    // With three drives the class keeps its parity.
    assert_eq!(sorted().await, ["1+2", "1+2", "2+1"]);
    crew.repair().await;
    assert_eq!(sorted().await, ["1+2", "1+2", "2+1"], "not while drives are away");
    grow(&world, away);
    tokio::time::sleep(Duration::from_millis(1100)).await;
    crew.run("repair").await;
    crate::collect::collect(&world.engine).await;
    assert_eq!(sorted().await, ["2+2", "2+2", "3+2"]);
    all_is_whole(&world).await;
    world.complete("parts", upload, &[(1, &etag)]).await.expect("made");
    for key in ["a", "b", "usual", "parts"] {
        assert_eq!(world.get(key).await.as_ref(), Some(&content), "{key}");
    }
    crate::collect::ends_clean(&world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_copy_of_another_class_is_written_anew() {
    let world = world().await;
    let to = |name| CopyRequest { class: Some(class(name)), ..plain() };
    for len in [0, SMALL, LARGE] {
        let (content, large) = (bytes(len, 1), usize::from(len == LARGE));
        let put = world.put("a", &content).await;
        copy_with(&world, "a", "b", to("STANDARD")).await.expect("a copy");
        assert_eq!(world.check().await.blobs, large, "shared");
        assert!(matches!(
            copy_with(&world, "a", "a", to("STANDARD")).await,
            Err(CopyError::Nothing)
        ));
        let copied = copy_with(&world, "a", "a", to("SAFE")).await.expect("another class");
        assert_eq!((copied.etag, copied.len), (put.etag, len as u64));
        assert_eq!(world.head("a").await.class, class("SAFE"));
        copy_with(&world, "a", "c", to("SAFE")).await.expect("a copy");
        crate::collect::collect(&world.engine).await;
        assert_eq!(world.check().await.blobs, 2 * large, "of each class one");
        // Without a class the copy has that of its bucket, whatever the source has.
        copy(&world, "a", "d").await.expect("a copy");
        assert_eq!(world.head("d").await.class, StorageClass::STANDARD);
        for key in ["a", "b", "c", "d"] {
            assert_eq!(world.get(key).await.as_ref(), Some(&content), "{key}");
            assert!(world.delete(key).await);
        }
        crate::collect::ends_clean(&world).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_completed_upload_that_changes_its_class_becomes_one_blob() {
    let world = world().await;
    let parts = [bytes(PART, 1), bytes(SMALL, 2)];
    let checksum = Some((ChecksumAlgorithm::Crc32, ChecksumKind::Composite));
    let upload = world.begin_with("a", NewUpload { checksum, ..NewUpload::default() }).await;
    let one = world.part("a", upload, 1, &parts[0]).await.etag;
    let two = world.part("a", upload, 2, &parts[1]).await.etag;
    let made = world.complete("a", upload, &[(1, &one), (2, &two)]).await.expect("made");
    let request = CopyRequest { class: Some(class("THRIFTY")), ..plain() };
    let copied = copy_with(&world, "a", "a", request).await.expect("a copy");
    // As on AWS, it is an object like any other then.
    assert_ne!(copied.etag, made.etag);
    assert_eq!(copied.checksum.map(|checksum| checksum.kind), Some(ChecksumKind::FullObject));
    crate::collect::collect(&world.engine).await;
    assert_eq!(geometries(&world).await, ["4+1"]);
    assert_eq!((world.get("a").await, world.head("a").await.parts), (Some(parts.concat()), None));
    crate::collect::ends_clean(&world).await;
}

/// What is copied onto itself may be replaced meanwhile: the new object stays.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_change_of_class_never_undoes_a_write() {
    let world = world().await;
    for round in 0..20 {
        world.put("a", &bytes(LARGE, 1)).await;
        let request = CopyRequest { class: Some(class("SAFE")), ..plain() };
        let new = bytes(LARGE, 100 + round);
        let (copied, _) =
            futures::join!(copy_with(&world, "a", "a", request), world.put("a", &new));
        copied.expect("a copy");
        assert_eq!(world.get("a").await, Some(new));
    }
    crate::collect::ends_clean(&world).await;
}

/// One gives the bucket a class while another removes that: never both.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_bucket_is_left_with_a_class_that_is_no_more() {
    let world = world().await;
    let other = world.second_engine().await;
    for _ in 0..50 {
        world.engine.set_storage_class(&class("SAFE"), geometry("2+2"), None).await.expect("made");
        let name = class("SAFE");
        let (given, removed) =
            futures::join!(give_bucket(&other, "SAFE"), world.engine.remove_storage_class(&name));
        assert!(given.is_ok() != removed.is_ok(), "{given:?} {removed:?}");
        world.put("a", b"x").await;
        give_bucket(&other, "STANDARD").await.expect("a class");
    }
    assert!(blobs(&world).await.is_empty());
    other.stop().await;
}
