//! Replicas that cannot be read, stop again and again, or hold something else than the others: the others go on, and
//! nobody is given up whom they need.

use kv::{Event, Write, decode_counter};
use kv_fjall::record::encode_value;
use runtime::disk::{Call, Fault};
use tokio::sync::watch as signal;

use super::super::machine::Faults;
use super::*;

/// Three replicas or more that have settled, with a session.
async fn settled_bed(replicas: u64) -> (Bed, Arc<Raft>) {
    settle(Bed::new(replicas)).await
}

async fn settle(bed: Bed) -> (Bed, Arc<Raft>) {
    let store = bed.create().await;
    open_session(&store).await;
    settled(&store, bed.disks.len()).await;
    // A follower that has applied nothing does not count for the majority that continues without a failed replica.
    level(&store).await;
    (bed, store)
}

fn leads(store: &Raft) -> ReplicaId {
    store.shared.leader.borrow().as_ref().expect("leads").id
}

/// The number of a place whose replica leads, and of one whose replica does not.
fn leading_and_not(bed: &Bed, store: &Raft) -> (usize, usize) {
    let drive = leads(store).drive;
    let number = |is: bool| bed.options.places.iter().position(|at| (at.drive == drive) == is);
    (number(true).expect("is a place"), number(false).expect("is a place"))
}

fn id_at(bed: &Bed, number: usize) -> ReplicaId {
    match identity::read_at(bed.place(number), "c", None) {
        Found::Replica(identity) => identity.id,
        other => panic!("{other:?}"),
    }
}

fn fail(bed: &Bed, number: usize, faults: Faults) {
    let volatile = bed.options.volatile.as_ref().expect("in memory");
    volatile.place(&bed.place(number).dir).set_faults(faults);
}

fn unreadable(text: &str) -> Faults {
    let unreadable = [key(text).as_bytes().to_vec()].into();
    Faults { unreadable, ..Faults::default() }
}

/// A replica holds what nobody wrote.
fn tamper(bed: &Bed, number: usize, text: &str) {
    let volatile = bed.options.volatile.as_ref().expect("in memory");
    let stored = encode_value(Revision(1), b"something else");
    volatile.place(&bed.place(number).dir).tamper(key(text).as_bytes(), stored);
}

/// Waits until all that are open have applied the same: what is done to one then is not overwritten.
async fn level(store: &Raft) {
    until("all have applied the same", async || {
        let applied: BTreeSet<_> =
            store.shared.open_replicas().iter().map(|replica| replica.applied()).collect();
        applied.len() == 1
    })
    .await;
}

fn add(text: &str) -> Batch {
    let mut batch = Batch::default();
    batch.write(Write::Add(key(text), 1));
    batch
}

/// Waits until the replica at a place is another one, which votes.
async fn replaced(bed: &Bed, store: &Raft, number: usize, was: ReplicaId) {
    expelled(store, was).await;
    settled(store, bed.disks.len()).await;
    assert_ne!(id_at(bed, number), was);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_that_differs_is_made_anew() {
    let (bed, store) = settled_bed(3).await;
    must(&store, 1, put("/a", b"1")).await;
    let (_, number) = leading_and_not(&bed, &store);
    let was = id_at(&bed, number);
    level(&store).await;
    tamper(&bed, number, "/a");
    let compared = store.compare_now().await.expect("compares");
    assert_eq!((compared.compared.len(), compared.differed), (3, vec![was]));
    replaced(&bed, &store, number, was).await;
    assert!(store.compare_now().await.expect("compares").differed.is_empty());
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_that_differs_and_is_needed_stays() {
    let (bed, store) = settled_bed(5).await;
    must(&store, 1, put("/a", b"1")).await;
    let (leading, tampered) = leading_and_not(&bed, &store);
    let others = (0..5).filter(|number| ![leading, tampered].contains(number));
    let down: Vec<usize> = others.take(2).collect();
    for number in &down {
        let error = std::io::ErrorKind::Other;
        bed.disks[*number].inject(Fault { call: None, after: 0, error, forever: true });
    }
    let mut sequence = 1;
    until("two are down", async || {
        sequence += 1;
        must(&store, sequence, put("/b", b"2")).await;
        store.shared.open_replicas().len() == 3
    })
    .await;
    level(&store).await;
    tamper(&bed, tampered, "/a");
    let compared = store.compare_now().await;
    assert!(matches!(compared, Err(KvError::Corrupt(_))), "{compared:?}");
    // Three of five, and one of them is wrong about a record: they still are a majority.
    assert!(store.shared.setup.fence.lost().borrow().is_empty());
    must(&store, sequence + 1, put("/c", b"3")).await;
    assert_eq!(value(&store, "/c").await.as_deref(), Some(&b"3"[..]));
    bed.disks.iter().for_each(SimDisk::heal);
    settled(&store, 5).await;
    let was = id_at(&bed, tampered);
    let compared = store.compare_now().await.expect("compares");
    assert_eq!(compared.differed, [was], "now that it is not needed");
    replaced(&bed, &store, tampered, was).await;
    close(&store).await;
}

/// Under load no two replicas are at one entry when one is looked at after the other.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replicas_are_compared_while_much_is_written() {
    let bed = Bed::steady(3);
    let store = bed.create().await;
    // So much that it takes a while to be read.
    let mut import = store.import().await.expect("begins");
    let event = |n: u64| Event {
        key: key(&format!("/{n}")),
        value: Some(n.to_be_bytes().to_vec().into()),
        revision: Revision(n),
    };
    import.apply((1..=20_000).map(event).collect()).await.expect("takes them");
    import.finish(Revision(20_000), Vec::new()).await.expect("ends");
    settled(&store, 3).await;
    let (stop, stopping) = signal::channel(false);
    let (wrote, mut written) = signal::channel(0);
    let writer = |number: u64| {
        let (store, stopping, wrote) = (store.clone(), stopping.clone(), wrote.clone());
        tokio::spawn(async move {
            let session = SessionId::new(number);
            store.open_session(session, "test", UnixMillis(1)).await.expect("a session");
            for sequence in 1u64.. {
                if *stopping.borrow() {
                    return;
                }
                let batch = put(&format!("/w/{number}"), &sequence.to_be_bytes());
                let done = store.commit(BatchId { session, sequence }, batch).await;
                assert!(matches!(done, Ok(Outcome::Committed(_))), "{done:?}");
                wrote.send_modify(|count| *count += 1);
            }
        })
    };
    let writers: Vec<_> = (1..=8).map(writer).collect();
    runtime::until(&mut written, |count| *count > 100).await.expect("they write");
    let before = *written.borrow();
    let mut compared = store.compare_now().await.expect("compares");
    // A comparison leaves out a replica that a busy machine keeps far behind.
    for _ in 0..10 {
        if compared.compared.len() == 3 || !compared.differed.is_empty() {
            break;
        }
        compared = store.compare_now().await.expect("compares");
    }
    let meanwhile = *written.borrow() - before;
    assert_eq!((compared.compared.len(), compared.differed.len()), (3, 0));
    println!("compared at {} while {meanwhile} batches were written", compared.at);
    stop.send_replace(true);
    for writer in writers {
        writer.await.expect("writes");
    }
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_one_replica_cannot_read_another_one_does() {
    let (bed, store) = settled_bed(3).await;
    must(&store, 1, put("/a", b"1")).await;
    let (leading, _) = leading_and_not(&bed, &store);
    let was = id_at(&bed, leading);
    fail(&bed, leading, unreadable("/a"));
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"1"[..]));
    let range = KeyRange::prefix(&key("/"));
    let page = store.scan(&range, 10, Direction::Forward).await.expect("answers");
    assert_eq!(page.entries.len(), 1);
    // The others have entries that it lacks, and it cannot be relied on.
    must(&store, 2, put("/b", b"2")).await;
    replaced(&bed, &store, leading, was).await;
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"1"[..]));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_snapshot_that_cannot_be_read_is_followed_by_one_that_can() {
    let (bed, store) = settled_bed(3).await;
    must(&store, 1, put("/a", b"1")).await;
    let (leading, _) = leading_and_not(&bed, &store);
    fail(&bed, leading, unreadable("/a"));
    let broken = store.snapshot().await.expect("answers");
    let lost = broken.get(&key("/a")).await;
    assert!(
        matches!(lost, Err(KvError::SnapshotExpired)),
        "others may lack its revision: {lost:?}"
    );
    let next = store.snapshot().await.expect("answers");
    let found = next.get(&key("/a")).await.expect("reads").expect("is there");
    assert_eq!(found.value[..], *b"1");
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_read_starts_over_when_the_disk_of_its_snapshot_fills() {
    let (bed, store) = settle(Bed::steady(3)).await;
    must(&store, 1, put("/a", b"1")).await;
    let (bed, store, runs) = (&bed, &store, &AtomicU64::new(0));
    let read = kv::read_snapshot(&**store, |reader| async move {
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            let replica = store.shared.fresh().await?;
            let error = std::io::ErrorKind::StorageFull;
            let fault = Fault { call: Some(Call::Sync), after: 0, error, forever: true };
            bed.disks[bed.number(replica.id.drive)].inject(fault);
            must(store, 2, put("/a", b"2")).await;
            until("its files are closed", async || !replica.machine.is_open()).await;
        }
        reader.get(&key("/a")).await
    });
    assert_eq!(read.await.expect("reads").expect("is there").value[..], *b"2");
    close(store).await;
}

/// Reads in every way until `stop`. Each read must succeed.
async fn read_until(store: Arc<Raft>, stop: Arc<AtomicBool>) {
    let (a, all) = (&key("/a"), &KeyRange::prefix(&key("/")));
    while !stop.load(Ordering::Relaxed) {
        store.get(a).await.expect("get");
        store.scan(all, 10, Direction::Forward).await.expect("scan");
        store.revision().await.expect("revision");
        store.sessions().await.expect("sessions");
        let read = kv::read_snapshot(&*store, |reader| async move {
            reader.get(a).await?;
            reader.scan(all, 10, Direction::Forward).await
        });
        assert_eq!(read.await.expect("snapshot").entries.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_read_fails_while_one_leader_after_another_stops() {
    let mut bed = Bed::new(3);
    bed.options.deadline = Duration::from_secs(80);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    for _ in 0..3 {
        settled(&store, 3).await;
        let replica = store.shared.fresh().await.expect("answers");
        let stop = Arc::new(AtomicBool::new(false));
        let readers: Vec<_> =
            (0..8).map(|_| tokio::spawn(read_until(store.clone(), stop.clone()))).collect();
        value(&store, "/a").await;
        store.shared.let_go(replica.id).expect("is open").stop().await;
        stop.store(true, Ordering::Relaxed);
        drop(replica);
        for reader in readers {
            reader.await.expect("no read fails");
        }
    }
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_no_replica_can_read_stops_none() {
    let (bed, store) = settled_bed(3).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    (0..3).for_each(|number| fail(&bed, number, unreadable("/a")));
    assert!(matches!(store.get(&key("/a")).await, Err(KvError::Corrupt(_))));
    let well = store.shared.open_replicas().iter().filter(|one| one.failure().is_none()).count();
    assert_eq!(well, 3);
    must(&store, 2, put("/b", b"2")).await;
    assert_eq!(value(&store, "/b").await.as_deref(), Some(&b"2"[..]));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_sync_that_fails_in_the_background_stops_no_reads() {
    let (bed, store) = settled_bed(3).await;
    must(&store, 1, put("/a", b"1")).await;
    let (leading, _) = leading_and_not(&bed, &store);
    fail(&bed, leading, Faults { persists: true, ..Faults::default() });
    let replica = store.shared.replica(leads(&store)).expect("is open");
    assert!(replica.machine.persist().is_err());
    // Nobody writes, and so nobody else notices.
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"1"[..]));
    until("it is let go of", async || {
        store.shared.replica(replica.id).is_none_or(|now| !Arc::ptr_eq(&now, &replica))
    })
    .await;
    drop(replica);
    fail(&bed, leading, Faults::default());
    settled(&store, 3).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_with_a_record_that_it_cannot_read_is_made_anew() {
    let (bed, store) = settled_bed(3).await;
    must(&store, 1, add("/count")).await;
    let (_, number) = leading_and_not(&bed, &store);
    let was = id_at(&bed, number);
    fail(&bed, number, unreadable("/count"));
    must(&store, 2, add("/count")).await;
    replaced(&bed, &store, number, was).await;
    must(&store, 3, add("/count")).await;
    let count = value(&store, "/count").await.expect("is there");
    assert_eq!(decode_counter(&count), Some(3));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_that_stops_at_one_entry_again_and_again_is_made_anew() {
    let (bed, store) = settled_bed(3).await;
    let (_, number) = leading_and_not(&bed, &store);
    let was = id_at(&bed, number);
    // No call says that anything is damaged.
    fail(&bed, number, Faults { writes: true, ..Faults::default() });
    must(&store, 1, put("/a", b"1")).await;
    replaced(&bed, &store, number, was).await;
    close(&store).await;
}

/// Its directory cannot be moved when it is found to be lost: it must not come back as if nothing had happened.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lost_replica_that_cannot_be_set_aside_does_not_come_back() {
    let (bed, store) = settled_bed(3).await;
    let (_, number) = leading_and_not(&bed, &store);
    let was = id_at(&bed, number);
    let error = std::io::ErrorKind::Other;
    let fault = Fault { call: Some(Call::Rename), after: 0, error, forever: true };
    bed.disks[number].inject(fault);
    store.shared.setup.fence.report(was, "the test says so".to_owned());
    store.shared.bell.notify_one();
    expelled(&store, was).await;
    assert_eq!(id_at(&bed, number), was, "its directory is still there");
    bed.disks[number].heal();
    settled(&store, 3).await;
    assert_ne!(id_at(&bed, number), was);
    assert!(identity::set_aside_from(bed.place(number)).contains(&was.incarnation));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_attempt_to_open_that_fails_leaves_nothing_open() {
    let (bed, store) = settled_bed(3).await;
    close(&store).await;
    // The third place holds a replica of another cluster.
    let mut mixed = bed.options.clone();
    let other = Bed::new(3);
    let mut options = other.options.clone();
    options.cluster = "d".to_owned();
    close(&Raft::create(options, Runtime::real()).await.expect("is made")).await;
    mixed.places[2] = other.place(2).clone();
    let refused = Raft::open(mixed, Runtime::real()).await.map(drop);
    assert!(refused.expect_err("refuses").to_string().contains("of cluster \"d\""));
    let again = Raft::create(bed.options.clone(), Runtime::real()).await.map(drop);
    assert!(again.expect_err("refuses").to_string().contains("used already"));
    let store = bed.open().await;
    assert_eq!(store.shared.open_replicas().len(), 3, "nobody else has their directories open");
    settled(&store, 3).await;
    close(&store).await;
}
