//! Replicas whose records change under them: who differs from the majority, the leader too, is found without being asked
//! for and made anew; where there is no majority nobody is touched.

use kv_fjall::reads::Extent;
use kv_fjall::record::encode_value;

use super::*;

/// A cluster with a few records.
async fn written(bed: &Bed, voters: usize) -> Arc<Raft> {
    let store = bed.create().await;
    open_session(&store).await;
    for sequence in 1..=20 {
        must(&store, sequence, put(&format!("/{}", sequence % 7), b"right")).await;
    }
    settled(&store, voters).await;
    // Behind this entry no other comes.
    let newest = store.shared.fresh().await.expect("answers").applied().expect("has applied");
    for replica in store.shared.open_replicas() {
        assert!(replica.has_applied(newest).await);
    }
    store
}

/// Somebody changes a record of a replica.
fn tamper(bed: &Bed, number: usize, value: &[u8]) {
    bed.records(number).tamper(key("/3").as_bytes(), encode_value(Revision(1), value));
}

/// The comparison that comes by itself finds it.
async fn is_found(victim: impl Fn(ReplicaId, &[ReplicaId]) -> ReplicaId) {
    let mut bed = Bed::new(3);
    bed.options.compare_every = Duration::from_millis(100);
    let store = written(&bed, 3).await;
    let (leads, all) = (
        leader(&store).expect("leads"),
        store.shared.replicas.read().keys().copied().collect::<Vec<_>>(),
    );
    let victim = victim(leads, &all);
    let number = bed.number(victim.drive);
    tamper(&bed, number, b"wrong");
    expelled(&store, victim).await;
    agree(&store, 3).await;
    assert!(
        identity::set_aside_from(bed.place(number)).contains(&victim.incarnation),
        "what it held is kept"
    );
    let Found::Replica(now) = identity::read_at(bed.place(number), "c", None) else {
        panic!("is made")
    };
    assert_ne!(now.id, victim);
    for replica in store.shared.open_replicas() {
        let found = replica.machine.read(Extent::Keys, |view| view.get(&key("/3"))).await;
        let found = found.map_err(KvError::from);
        let found = found.expect("reads").expect("is there");
        assert_eq!(found.value, &b"right"[..], "{}", replica.id);
    }
    must(&store, 21, put("/a", b"x")).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_that_differs_is_found_and_made_anew() {
    let other = |leads, all: &[ReplicaId]| *all.iter().find(|id| **id != leads).expect("another");
    is_found(other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_that_differs_is_found_and_made_anew() {
    is_found(|leads, _| leads).await;
}

/// Nobody is lost, nobody is missing, and everybody answers.
async fn nothing_was_touched(store: &Raft, before: &[String]) {
    assert_eq!(ids(store).await, before);
    assert!(store.shared.setup.fence.lost().borrow().is_empty());
    must(store, 100, put("/a", b"x")).await;
    assert_eq!(value(store, "/a").await.as_deref(), Some(&b"x"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn where_all_differ_nothing_is_touched() {
    let bed = Bed::new(3);
    let store = written(&bed, 3).await;
    let before = ids(&store).await;
    tamper(&bed, 0, b"wrong");
    tamper(&bed, 1, b"wrong, too");
    let compared = store.compare_now().await;
    assert!(matches!(compared, Err(KvError::Corrupt(_))), "{compared:?}");
    nothing_was_touched(&store, &before).await;
    close(&store).await;
}
