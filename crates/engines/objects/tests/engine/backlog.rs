//! The worker that seals the versions of format 1.

use object_records::object::{self, Body, Object};
use object_records::sealing_scan::{ScanKind, SealingScan};
use object_records::{Kind, Record as _, kind_of};
use objects::*;
use runtime::Progress;

use crate::collect::all_is_clean;
use crate::sealing::{copy_request, finalize, write};
use crate::support::*;

/// Each step runs in a new worker, as after a restart.
async fn seal_all(engine: &Engine) -> SealingScan {
    loop {
        let worker = engine.workers().into_iter().find(|worker| worker.name() == "seal");
        if worker.expect("a worker").step().await.expect("a step") != Progress::More {
            return engine
                .sealing_progress(ScanKind::Plain)
                .await
                .expect("a read")
                .expect("a scan");
        }
    }
}

/// All current objects without their bodies and seals, and how many are sealed.
async fn metadata(world: &World) -> (Vec<Object>, usize) {
    let records = world.records().await;
    let current = records.iter().filter(|(key, _)| object::parse_key(key).is_some());
    let objects: Vec<_> = current.map(|(_, v)| Object::decode(v).expect("an object")).collect();
    let sealed = objects.iter().filter(|object| object.seal.is_some()).count();
    let bare = |object| Object { body: Body::Inline, seal: None, ..object };
    (objects.into_iter().map(bare).collect(), sealed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_body_is_sealed_and_keeps_its_metadata() {
    let world = World::new().await;
    let mut contents: Vec<_> = (0..70).map(|len| (format!("n{len}"), bytes(len, 1))).collect();
    contents.push(("blob".to_owned(), bytes(LARGE, 2)));
    for (key, content) in &contents {
        world.put(key, content).await;
    }
    let (upload, whole) = (world.begin("parts").await, bytes(PART + SMALL, 3));
    let first = world.part("parts", upload, 1, &whole[..PART]).await.etag;
    let last = world.part("parts", upload, 3, &whole[PART..]).await.etag;
    world.complete("parts", upload, &[(1, &first), (3, &last)]).await.expect("an object");
    contents.push(("parts".to_owned(), whole.clone()));
    for (key, content) in contents.clone().into_iter().skip(70) {
        let (copy, how) = (format!("{key}-copy"), EncryptionRequest::default());
        let source = world.on::<tenancy::action::GetObject>(&key).await;
        let (target, request) = (world.on(&copy).await, copy_request(&how, &how));
        world.engine.copy_object(source, target, request).await.expect("a copy");
        contents.push((copy, content));
    }
    assert!(matches!(world.engine.start_sealing().await, Err(Failure::NotFinalized(_))));
    let (before, _) = metadata(&world).await;
    let proof = world.on::<tenancy::action::GetObject>("parts").await;
    let open = world.engine.get_object(proof, GetRequest::default()).await.expect("an object");

    finalize(&world).await;
    world.engine.start_sealing().await.expect("a scan");
    let scan = seal_all(&world.engine).await;
    assert_eq!((scan.sealed, scan.failed), (contents.len() as u64, 0));
    assert_eq!(metadata(&world).await, (before, contents.len()));
    assert!(read(open.body).await.expect("the old bytes") == whole);
    all_is_clean(&world).await;
    for (key, content) in &contents {
        assert!(world.get(key).await.as_ref() == Some(content), "{key}");
    }
}

#[tokio::test]
async fn two_workers_skip_a_damaged_version_and_seal_the_others() {
    let world = World::new().await;
    world.put("damaged", b"content").await;
    let is_body = |key: &Vec<u8>| matches!(kind_of(key), Some((_, Kind::CurrentBody)));
    let body = world.records().await.into_iter().map(|(key, _)| key).find(is_body);
    write(&world, kv::Key::new(body.expect("a body")).expect("a key"), "rot".into()).await;
    world.put("whole", &bytes(LARGE, 4)).await;

    finalize(&world).await;
    world.engine.start_sealing().await.expect("a scan");
    let other = world.second_engine().await;
    let (scan, _) = tokio::join!(seal_all(&world.engine), seal_all(&other));
    assert_eq!((scan.examined, scan.failed), (2, 1));
    assert_eq!(metadata(&world).await.1, 1);
    assert!(world.get("whole").await == Some(bytes(LARGE, 4)));
}
