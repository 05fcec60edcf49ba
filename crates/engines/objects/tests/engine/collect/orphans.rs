//! Shards that no record names go only when no writer can still commit them.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn orphans_go_when_their_session_has_ended() {
    let world = World::new().await;
    let content = bytes(LARGE, 1);
    world.put("a", &content).await;
    let session = SessionId::new(99);
    world.kv.open_session(session, "another", UnixMillis(0)).await.expect("opened");
    lone_shard(&world, BlobId { session, sequence: 1 }).await;
    lone_shard(&world, BlobId { session: world.engine.session(), sequence: 1_000_000 }).await;
    lone_shard(&world, BlobId { session: SessionId::new(77), sequence: 1 }).await;
    let kept = [Orphan::Kept; 3];
    assert_eq!(judge_all(&world, &world.engine).await, kept);
    // One that was made before the end knows nothing of it.
    let early = world.engine.orphan_judge().await.expect("a judge");
    world.kv.end_session(session).await.expect("ended");
    for (drive, header) in strays(&world).await {
        assert_eq!(early.judge(drive, &header).await.expect("judged"), Orphan::Kept);
    }
    // After a restore, nothing goes until somebody has said so.
    let set = |orphans| {
        let switch = Switch { v: 1, orphans, reason: "a test".to_owned(), adoption: None };
        let mut batch = Batch::default();
        batch.put(hold::switch_key(), switch.encode());
        batch
    };
    commit(&world, set(Orphans::Off)).await;
    assert_eq!(judge_all(&world, &world.engine).await, kept);
    commit(&world, set(Orphans::On)).await;
    let mut judged = judge_all(&world, &world.engine).await;
    judged.sort_by_key(|orphan| format!("{orphan:?}"));
    assert_eq!(judged, [Orphan::Deleted, Orphan::Kept, Orphan::Kept]);
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Kept; 2]);
    // As after a restart: what this process left may go, what nobody knows may not.
    let next = world.second_engine().await;
    world.engine.stop().await;
    assert_eq!(judge_all(&world, &next).await.len(), 2);
    assert_eq!(judge_all(&world, &next).await, [Orphan::Kept]);
    assert_eq!(world.get("a").await, Some(content));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_copy_of_a_collected_blob_goes_while_the_writer_lives() {
    let world = World::new().await;
    world.put("a", &bytes(LARGE, 1)).await;
    let (_, written) = the_blob(&world).await;
    let blob = written.location.id;
    let lost = written.location.copies[0];
    let lost_id = ShardId { blob, index: lost.index, copy: lost.copy };
    world.carrier.delete(lost.drive, lost_id).await.expect("deleted");
    crate::repair::Crew::of(&world.engine).sweep().await;

    // The rebuilt copy and an original each get a twin that no record names, as a killed process leaves one.
    let (_, repaired) = the_blob(&world).await;
    let copies = repaired.location.copies;
    assert_ne!(copies[0].copy, lost.copy);
    for place in &copies[..2] {
        let id = ShardId { blob, index: place.index, copy: place.copy };
        let header = world.carrier.header(place.drive, id).await.expect("a header");
        let frames = world.carrier.read(place.drive, id, 0, 64).await.expect("frames");
        write_shard(&world, copies[2].drive, header, frames).await;
    }
    assert!(world.delete("a").await);
    collect(&world.engine).await;

    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Deleted, Orphan::Kept]);
    let left = strays(&world).await;
    assert_eq!(left.iter().map(|(_, header)| header.id.copy).collect::<Vec<_>>(), [copies[1].copy]);
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_that_no_record_names_are_filed_and_raise_its_revision() {
    let world = World::new().await;
    let content = bytes(LARGE, 1);
    world.put("a", &content).await;
    let (key, record) = the_blob(&world).await;
    let before = world.kv.get(&key).await.expect("a look").expect("a record");
    lone_shard(&world, record.location.id).await;
    let body = open(&world, "a").await;
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Filed]);
    let after = world.kv.get(&key).await.expect("a look").expect("a record");
    assert!(after.revision > before.revision && after.value == before.value);
    // Somebody may be reading it, by an old hint.
    collect(&world.engine).await;
    assert_eq!(shards(&world).await, 6);
    assert_eq!(read(body).await, Ok(content.clone()));
    all_is_clean(&world).await;
    assert_eq!(shards(&world).await, 5);
    // Whatever is named is never taken, whoever asks.
    let judge = world.engine.orphan_judge().await.expect("a judge");
    for drive in world.carrier.drives() {
        for header in world.carrier.list(drive, None, 10).await.expect("a list") {
            assert_eq!(judge.judge(drive, &header).await.expect("judged"), Orphan::Named);
        }
    }
    assert_eq!(world.get("a").await, Some(content));
}

/// A world whose commits of one session can be held up.
async fn stalling() -> (World, Arc<tokio::sync::Semaphore>, Arc<AtomicU64>) {
    let (gate, whom) = (Arc::new(tokio::sync::Semaphore::new(0)), Arc::new(AtomicU64::new(0)));
    let (waits, stalled) = (gate.clone(), whom.clone());
    let world = World::over(|inner| {
        let hook = Box::new(move |id: BatchId| {
            let (waits, stalled) = (waits.clone(), stalled.load(Ordering::SeqCst));
            async move {
                if id.session.get() == stalled {
                    waits.acquire().await.expect("open").forget();
                }
                Fate::Go
            }
            .boxed()
        });
        hooked(inner, hook)
    })
    .await;
    (world, gate, whom)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_writer_is_fenced_and_never_acknowledged() {
    let (world, gate, whom) = stalling().await;
    let other = world.second_engine().await;
    whom.store(world.engine.session().get(), Ordering::SeqCst);
    let (engine, proof) = (world.engine.clone(), world.on("a").await);
    let put =
        tokio::spawn(async move { engine.put_object(proof, request(&bytes(LARGE, 1))).await });
    while shards(&world).await < 5 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // As long as the session lives, its shards do, too.
    assert_eq!(judge_all(&world, &other).await, [Orphan::Kept; 5]);
    world.kv.end_session(world.engine.session()).await.expect("ended");
    assert_eq!(judge_all(&world, &other).await, [Orphan::Deleted; 5]);
    assert_eq!(shards(&world).await, 0);
    gate.add_permits(1000);
    let result = put.await.expect("no panic");
    assert!(matches!(result, Err(PutError::Failure(Failure::Fenced))), "{result:?}");
    assert_eq!(world.get("a").await, None);
    assert_eq!(world.check().await.blobs, 0);
    // Nor does a collector that was fenced go on.
    assert!(worker(&world.engine, "collect").step().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn void_copies_are_deleted_once_their_drive_answers() {
    let refuse = Arc::new(AtomicU64::new(0));
    let refuses = refuse.clone();
    let world = World::over(|inner| {
        let hook = Box::new(move |_| {
            let refuse = refuses.load(Ordering::SeqCst) > 0;
            async move { if refuse { Fate::Refuse } else { Fate::Go } }.boxed()
        });
        hooked(inner, hook)
    })
    .await;
    world.put("b", &bytes(LARGE, 2)).await;
    refuse.store(1, Ordering::SeqCst);
    let result = world.try_put("a", request(&bytes(LARGE, 1))).await;
    assert!(result.is_err());
    refuse.store(0, Ordering::SeqCst);
    // Whatever could not be deleted at once is by the collector.
    let mut worker = worker(&world.engine, "collect");
    for _ in 0..200 {
        worker.step().await.expect("a step");
        if shards(&world).await == 5 {
            return all_is_clean(&world).await;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("void copies are still there");
}
