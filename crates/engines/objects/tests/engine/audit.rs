//! The look at a store that is running: exact although clients write, and what a restore leaves is found and settled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kv::Batch;
use net::ShardTransport as _;
use object_check::{Problem, ProblemKind as Kind};
use object_records::Record as _;
use object_records::hold::{self, Orphans, Switch};
use objects::{Audit, Engine, Orphan, Tally};
use types::{BatchId, BlobId, DriveId, Revision, SessionId, UnixMillis};

use crate::collect::{collect, commit, judge_all, lone_shard};
use crate::repair::Crew;
use crate::support::*;

async fn audit(engine: &Engine) -> (Audit, Vec<Problem>) {
    let mut problems = Vec::new();
    let audit = engine.audit(&mut |problem| problems.push(problem)).await.expect("an audit");
    (audit, problems)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_written_and_deleted_meanwhile_is_no_problem() {
    let world = Arc::new(World::new().await);
    for key in ["a", "b", "c"] {
        world.put(key, &bytes(LARGE, 1)).await;
    }
    let over = Arc::new(AtomicBool::new(false));
    let client = |number: u8| {
        let (world, over) = (world.clone(), over.clone());
        tokio::spawn(async move {
            let mut turn = number;
            while !over.load(Ordering::Relaxed) {
                let key = ["a", "b", "c", "d"][usize::from(turn % 4)];
                world
                    .put(
                        key,
                        &bytes(if turn.is_multiple_of(2) { LARGE } else { SMALL }, u64::from(turn)),
                    )
                    .await;
                world.delete(["b", "d"][usize::from(turn % 2)]).await;
                if turn.is_multiple_of(3) {
                    collect(&world.engine).await;
                }
                turn = turn.wrapping_add(1);
            }
        })
    };
    let clients = [client(1), client(2)];
    for _ in 0..12 {
        let (audit, problems) = audit(&world.engine).await;
        assert_eq!(problems, []);
        assert_eq!(audit.strays.unknown, Tally::default());
        assert!(audit.away.is_empty() && audit.counts.shards > 0);
    }
    over.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("a client");
    }
    assert_eq!(world.engine.holds().await.expect("holds"), [], "the audits' holds are gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_copy_and_a_drive_that_is_away_are_told() {
    let world = World::new().await;
    world.put("a", &bytes(LARGE, 1)).await;
    let drive = DriveId::new(2);
    let copy = world.carrier.list(drive, None, 10).await.expect("a list")[0];
    assert!(world.carrier.delete(drive, copy.id).await.expect("deleted"));
    let (_, problems) = audit(&world.engine).await;
    let kinds: Vec<Kind> = problems.iter().map(|problem| problem.kind).collect();
    assert_eq!(kinds, [Kind::CopyMissing]);
    world.carrier.detach(drive).expect("a drive");
    let (audit, problems) = audit(&world.engine).await;
    assert_eq!(audit.away, [drive]);
    assert_eq!(problems.iter().map(|p| p.kind).collect::<Vec<_>>(), [Kind::DriveMissing]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_restore_leaves_is_kept_until_it_is_settled() {
    let world = World::new().await;
    let content = bytes(LARGE, 1);
    world.put("a", &content).await;
    // As metadata does that was restored: the switch is off, and nobody knows who wrote these two.
    let session = SessionId::new(99);
    world.kv.open_session(session, "restore", UnixMillis(0)).await.expect("opened");
    let switch =
        Switch { v: 1, orphans: Orphans::Off, reason: "restored".to_owned(), adoption: None };
    let mut batch = Batch::default();
    batch.put(hold::switch_key(), switch.encode());
    world.kv.commit(BatchId { session, sequence: 1 }, batch).await.expect("committed");
    let lost = [SessionId::new(77), SessionId::new(78)];
    for session in lost {
        lone_shard(&world, BlobId { session, sequence: 1 }).await;
    }
    lone_shard(&world, BlobId { session: world.engine.session(), sequence: 1_000_000 }).await;
    let (found, problems) = audit(&world.engine).await;
    assert_eq!(problems, []);
    let one = Tally { shards: 1, bytes: 18 };
    assert_eq!(
        (found.strays.unknown, found.strays.in_flight),
        (Tally { shards: 2, bytes: 36 }, one)
    );
    assert_eq!(found.strays.unknown_sessions, lost.into());
    assert_eq!((found.counts.orphan_shards, found.counts.kept_orphan_shards), (3, 2));
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Kept; 3]);

    // Once, and once more, as after a reply that was lost.
    for _ in 0..2 {
        world.engine.settle_strays_of(&found.strays.unknown_sessions).await.expect("settled");
    }
    let (found, _) = audit(&world.engine).await;
    assert_eq!(found.strays.collectable, Tally { shards: 2, bytes: 36 });
    let mut judged = judge_all(&world, &world.engine).await;
    judged.sort_by_key(|orphan| format!("{orphan:?}"));
    assert_eq!(judged, [Orphan::Deleted, Orphan::Deleted, Orphan::Kept]);
    assert_eq!(world.get("a").await, Some(content));
}

#[tokio::test(flavor = "multi_thread")]
async fn settling_again_ends_the_session_that_an_interrupted_attempt_has_opened() {
    let world = World::new().await;
    let session = SessionId::new(77);
    lone_shard(&world, BlobId { session, sequence: 1 }).await;
    let label = "unknown since metadata was restored";
    world.kv.open_session(session, label, UnixMillis(0)).await.expect("opened");
    let (found, _) = audit(&world.engine).await;
    world.engine.settle_strays_of(&found.strays.unknown_sessions).await.expect("settled");
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Deleted]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_session_has_ended_unless_a_restore_has_ended_it() {
    let world = World::new().await;
    let [plain, restored, unknown] = [77, 78, 79].map(SessionId::new);
    let mut forgetting = Batch::default();
    for session in [plain, restored] {
        world.kv.open_session(session, "a gateway", UnixMillis(0)).await.expect("opened");
        world.kv.end_session(session).await.expect("ended");
        forgetting.forget_session(session).expect("has a mark");
    }
    for session in [plain, restored, unknown] {
        lone_shard(&world, BlobId { session, sequence: 1 }).await;
    }
    let adoption = Some(hold::Adoption { writers: [restored].into(), ..Default::default() });
    let switch = Switch { v: 1, orphans: Orphans::Off, reason: "restored".to_owned(), adoption };
    forgetting.put(hold::switch_key(), switch.encode());
    commit(&world, forgetting).await;
    let (found, problems) = audit(&world.engine).await;
    assert_eq!(problems, []);
    assert_eq!(found.strays.collectable.shards, 1);
    assert_eq!(found.strays.unknown_sessions, [restored, unknown].into());
    assert_eq!(judge_all(&world, &world.engine).await, [Orphan::Kept; 3]);

    world.engine.settle_strays_of(&[restored].into()).await.expect("settled");
    let mut judged = judge_all(&world, &world.engine).await;
    judged.sort_by_key(|orphan| format!("{orphan:?}"));
    assert_eq!(judged, [Orphan::Deleted, Orphan::Deleted, Orphan::Kept]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_whose_session_is_forgotten_notices_its_end() {
    let world = World::new().await;
    world.kv.end_session(world.engine.session()).await.expect("ended");
    let mut forgetting = Batch::default();
    forgetting.forget_session(world.engine.session()).expect("has a mark");
    commit(&world, forgetting).await;
    assert!(Crew::of(&world.engine).try_run("oldest-read", 1).await.is_err());
    let fenced = futures::FutureExt::now_or_never(world.engine.fenced());
    assert!(fenced.is_some());
}

/// What a process held that was killed ends with its session, and not before.
#[tokio::test(flavor = "multi_thread")]
async fn what_died_holds_nothing() {
    let world = World::new().await;
    let hold = |session| hold::Hold {
        v: 1,
        revision: Revision(1),
        reason: "a verification".to_owned(),
        created_at_ms: UnixMillis(1),
        until_ms: UnixMillis(u64::MAX),
        session: Some(session),
    };
    let (lives, dead) = (SessionId::new(77), SessionId::new(78));
    for session in [lives, dead] {
        world.kv.open_session(session, "another process", UnixMillis(1)).await.expect("opened");
        let mut batch = Batch::default();
        batch.put(hold::key(session.get()), hold(session).encode());
        commit(&world, batch).await;
    }
    assert_eq!(world.engine.drop_ended_holds().await.expect("nothing to do"), 0);
    world.kv.end_session(dead).await.expect("ended");
    assert_eq!(world.engine.drop_ended_holds().await.expect("removed"), 1);
    let holds = world.engine.holds().await.expect("holds");
    assert_eq!(holds.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [lives.get()]);
    let until = UnixMillis(9);
    let amended = world.engine.amend_hold(lives.get(), "finished".to_owned(), until).await;
    assert!(amended.expect("answers"));
    let (_, hold) = &world.engine.holds().await.expect("holds")[0];
    assert_eq!(hold.reason, "finished");
    assert_eq!(hold.until_ms, until);
}

#[tokio::test(flavor = "multi_thread")]
async fn more_strays_than_concurrent_lookups_are_each_counted_once() {
    let world = World::new().await;
    for sequence in 1..=70 {
        lone_shard(&world, BlobId { session: SessionId::new(77), sequence }).await;
    }
    assert_eq!(audit(&world.engine).await.0.strays.unknown, Tally { shards: 70, bytes: 70 * 18 });
}
