//! What happens when replicas do not hear each other, stop, or lie.

use runtime::disk::{Call, Fault};

use super::super::transport::ReadIndex;
use super::faulty::{Faulty, Rates};
use super::*;

/// An engine on a transport with faults.
async fn faulty(bed: &Bed, seed: u64) -> (Arc<Raft>, Arc<Faulty>) {
    let (paths, faults) = Faulty::paths(seed);
    let built = build(bed.options.clone(), Runtime::real(), paths).expect("is built");
    let store = Raft::create_in(built).await;
    (store.expect("is made"), faults)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_deposed_leader_answers_no_read_and_the_others_go_on() {
    let bed = Bed::new(3);
    let (store, faults) = faulty(&bed, 1).await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    let prefix = key("/");
    let mut watcher = store.watch(&prefix, Revision(0)).await.expect("watches");
    let deposed = leader(&store).expect("leads");
    faults.isolate(deposed.drive, bed.options.places.iter().map(|place| place.drive));
    let replica = store.shared.replica(deposed).expect("is open");
    assert!(
        matches!(replica.reads.read_index(None).await, ReadIndex::NotHere(_)),
        "it cannot confirm"
    );
    // The call waits for a new leader.
    must(&store, 2, put("/a", b"2")).await;
    assert_ne!(leader(&store), Some(deposed));
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"2"[..]));
    assert!(matches!(replica.reads.read_index(None).await, ReadIndex::NotHere(_)));
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let Ok(std::ops::ControlFlow::Continue(events)) = watcher.next().await else {
            panic!("the watch goes on at another replica")
        };
        seen.extend(events.into_iter().filter_map(|event| event.value).map(|value| value.to_vec()));
    }
    assert_eq!(seen, [b"1".to_vec(), b"2".to_vec()], "without a gap, and nothing twice");
    faults.heal();
    settled(&store, 3).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_among_neighbours_answers_no_read_after_a_later_vote() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    let replicas = store.shared.open_replicas();
    let confirmed = || replicas.iter().position(|one| one.reads.confirmed(&[]).is_some());
    let mut leads = None;
    until("the leader needs no round", async || {
        leads = confirmed();
        leads.is_some()
    })
    .await;
    let (leader, others): (Vec<_>, Vec<_>) =
        replicas.iter().enumerate().partition(|(number, _)| Some(*number) == leads);
    // The followers vote in a later term, which the leader has not learned.
    for (_, follower) in others {
        let mut vote = follower.log.state().vote.expect("has voted");
        vote.term += 1;
        follower.log.save_vote(vote, Box::new(drop)).expect("is taken");
    }
    assert_eq!(leader[0].1.reads.confirmed(&[]), None);
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_waited_beyond_its_deadline_is_not_begun() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    let demand = Demand::Commit { id: id(1), batch: put("/a", b"1") };
    let late = store.shared.queue.ask_until(demand, Duration::ZERO).await;
    assert!(matches!(late, Err(KvError::Unavailable(_))), "{late:?}");
    assert_eq!(value(&store, "/a").await, None);
    // It is as if it had never been asked.
    must(&store, 1, put("/a", b"2")).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn without_a_majority_calls_fail_within_their_deadline() {
    let mut bed = Bed::new(3);
    bed.options.deadline = Duration::from_secs(2);
    let (store, faults) = faulty(&bed, 2).await;
    settled(&store, 3).await;
    until("the session is open", async || {
        let _ = store.open_session(SESSION, "test", UnixMillis(1)).await;
        store.sessions().await.is_ok_and(|sessions| sessions.len() == 1)
    })
    .await;
    insist(&store, 1, put("/a", b"1")).await;
    for place in &bed.options.places {
        faults.isolate(place.drive, bed.options.places.iter().map(|place| place.drive));
    }
    let clock = Runtime::real().clock;
    let begun = clock.monotonic();
    let a = key("/a");
    let (read, committed) = futures::join!(store.get(&a), store.commit(id(2), put("/a", b"2")));
    assert!(matches!(read, Err(KvError::Unavailable(_))), "{read:?}");
    assert!(!matches!(committed, Ok(Outcome::Committed(_))), "{committed:?}");
    assert!(clock.monotonic() - begun < Duration::from_secs(10));
    faults.heal();
    // Whatever became of it, asking again says so, and once only.
    let again = insist(&store, 2, put("/a", b"2")).await;
    assert_eq!(again, Revision(2));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sessions_open_once_though_messages_are_lost_and_doubled() {
    let bed = Bed::steady(3);
    let (store, faults) = faulty(&bed, 3).await;
    faults.set(Rates { lost: 100, reply_lost: 100, twice: 100, late: 200 });
    for number in 1..=20 {
        let session = SessionId::new(number);
        store.open_session(session, "test", UnixMillis(number)).await.expect("opens");
        let again = store.open_session(session, "test", UnixMillis(number)).await;
        assert!(again.is_err(), "the id is taken");
        let id = BatchId { session, sequence: 1 };
        let mut batch = Batch::default();
        batch.write(kv::Write::Add(key("/count"), 1));
        assert!(matches!(store.commit(id, batch).await, Ok(Outcome::Committed(_))));
    }
    faults.heal();
    let count = value(&store, "/count").await.expect("is there");
    assert_eq!(kv::decode_counter(&count), Some(20));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_disk_that_fails_stops_its_replica_only() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    let leads = leader(&store).expect("leads");
    let number = bed.options.places.iter().position(|place| place.drive == leads.drive);
    let number = number.expect("is a place");
    let fault =
        Fault { call: Some(Call::Sync), after: 0, error: std::io::ErrorKind::Other, forever: true };
    bed.disks[number].inject(fault);
    for sequence in 2..50 {
        must(&store, sequence, put("/a", b"2")).await;
    }
    until("the status names the trouble", async || {
        let status = store.status().await.expect("answers");
        let member = status.members.iter().find(|member| member.drive == leads.drive);
        let member = member.expect("is still a member");
        member.state != MemberState::Leader && member.trouble.is_some()
    })
    .await;
    bed.disks[number].heal();
    settled(&store, 3).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_that_lost_what_it_acknowledged_is_replaced() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    settled(&store, 3).await;
    let leads = leader(&store).expect("leads");
    let number = bed.options.places.iter().position(|place| place.drive != leads.drive);
    let number = number.expect("is a place");
    let drive = bed.place(number).drive;
    let old = bed.disks[number].fork(7);
    for sequence in 1..=50 {
        must(&store, sequence, put("/a", b"2")).await;
    }
    settled(&store, 3).await;
    // Its process ends and its disk turns out to have forgotten all since.
    let victim = store.shared.replicas.read().keys().copied().find(|id| id.drive == drive);
    let victim = victim.expect("is open");
    let newest = store.shared.fresh().await.expect("answers").applied().expect("has applied");
    assert!(store.shared.replica(victim).expect("is open").has_applied(newest).await);
    // The disk is exchanged first, because the supervisor may reopen the replica at once.
    let mut places = bed.options.places.clone();
    places[number].disk = Arc::new(old);
    store.set_places(places, BTreeSet::new(), 3);
    store.shared.let_go(victim).expect("is open").stop().await;
    expelled(&store, victim).await;
    settled(&store, 3).await;
    must(&store, 51, put("/a", b"3")).await;
    close(&store).await;
}

/// Each node is an engine of its own, and asks the leader on another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_read_moves_on_when_its_leader_is_replaced() {
    let mut bed = Bed::new(3);
    close(&*bed.create().await).await;
    // No read may be saved by its deadline.
    bed.options.deadline = Duration::from_secs(300);
    let (paths, faults) = Faulty::paths(4);
    let mut stores = Vec::new();
    for place in &bed.options.places {
        let mut options = bed.options.clone();
        (options.places, options.supervises) = (vec![place.clone()], false);
        let paths =
            Paths { local: paths.local.clone(), transport: paths.transport.clone(), lines: None };
        let node = build(options, Runtime::real(), paths).expect("is built");
        stores.push(Raft::open_in(node).await.expect("opens"));
    }
    open_session(&stores[0]).await;
    must(&stores[0], 1, put("/a", b"1")).await;
    let leads = leader(&stores[0]).expect("leads");
    let reader = bed.options.places.iter().position(|place| place.drive != leads.drive);
    let reader = &stores[reader.expect("is a place")];
    until("the reader knows the leader", async || leader(reader) == leader(&stores[0])).await;
    faults.silence(leads.drive);
    let read = reader.shared.within(Duration::from_secs(90), value(reader, "/a")).await;
    assert_eq!(read.expect("another leader was asked").as_deref(), Some(&b"1"[..]));
    faults.heal();
    for store in &stores {
        close(store).await;
    }
}
