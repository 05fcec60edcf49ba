//! What is taken while disks are short of room.

use runtime::disk::Disk as _;

use super::*;

const ROOM: u64 = 64 << 20;
const RESERVE: u64 = 8 << 20;

/// Resizes a filler until `left` bytes are free. It never removes the filler: a measurement in between would find an empty disk.
fn fill(disk: &SimDisk, left: u64) {
    let path = std::path::Path::new("/filler");
    let file = disk.open(path, true).or_else(|_| disk.create(path)).expect("opens");
    let (len, available) =
        (file.len().expect("answers"), disk.space(path).expect("answers").available);
    if available <= left {
        return file.set_len(len - (left - available)).expect("shrinks");
    }
    let bytes = vec![7; usize::try_from(available - left).expect("is small")];
    file.write_at(&[std::io::IoSlice::new(&bytes)], len).expect("fits");
}

/// Looks at the disks, as the supervisor does from time to time.
async fn look(store: &Raft) {
    store.shared.open_replicas().iter().for_each(|replica| replica.look());
    store.shared.measure_room().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn commits_are_refused_while_the_worst_disk_of_a_majority_is_full() {
    let mut bed = Bed::with_room(3, ROOM);
    bed.options.reserve_bytes = RESERVE;
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    let commit = async |sequence, batch| store.commit(id(sequence), batch).await;
    let delete = || {
        let mut batch = Batch::default();
        batch.write(kv::Write::Delete(key("/a")));
        batch
    };

    // One full disk is not a majority's.
    fill(&bed.disks[0], RESERVE / 16);
    look(&store).await;
    must(&store, 2, put("/a", b"2")).await;
    let status = store.status().await.expect("answers");
    assert!(!status.refuses_writes);
    assert_eq!(status.members.iter().filter(|member| member.is_out_of_room()).count(), 1);

    // Two are. Nobody has to ask for it to be noticed, or for it to be over.
    fill(&bed.disks[1], RESERVE / 16);
    let mut sequence = 2;
    let mut refused = async || {
        sequence += 1;
        match commit(sequence, put("/a", b"3")).await {
            Ok(Outcome::Committed(_)) => false,
            Err(error @ KvError::Full(_)) => {
                assert_eq!(error.kind(), ::types::ErrorKind::Full, "{error}");
                true
            }
            other => panic!("{other:?}"),
        }
    };
    until("commits are refused", &mut refused).await;
    assert!(store.status().await.expect("answers").refuses_writes);
    let before = value(&store, "/a").await;
    assert!(before.is_some(), "reads are answered");
    assert!(matches!(commit(1000, delete()).await, Err(KvError::Full(_))));
    store.report_oldest_read(SESSION, Revision(1)).await.expect("sessions go on");

    // With a little more, what removes something is taken.
    fill(&bed.disks[1], RESERVE / 2);
    until("deletes are taken", async || {
        matches!(commit(1000, delete()).await, Ok(Outcome::Committed(_)))
    })
    .await;
    assert!(matches!(commit(1001, put("/a", b"4")).await, Err(KvError::Full(_))));
    assert_eq!(value(&store, "/a").await, None);
    // What was decided before is known in spite of that.
    assert!(matches!(commit(1000, delete()).await, Ok(Outcome::Committed(_))));

    fill(&bed.disks[1], 2 * RESERVE);
    until("commits are taken", async || {
        matches!(commit(1001, put("/a", b"4")).await, Ok(Outcome::Committed(_)))
    })
    .await;
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"4"[..]));
    agree(&store, 3).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_knows_of_its_full_disk_as_soon_as_it_is_open() {
    let mut bed = Bed::with_room(1, ROOM);
    bed.options.reserve_bytes = RESERVE;
    let store = bed.create().await;
    close(&store).await;
    fill(&bed.disks[0], RESERVE / 2);
    let setup = &store.shared.setup;
    let place = bed.place(0);
    let crate::identity::Found::Replica(identity) = setup.found_at(place) else {
        panic!("the replica is gone");
    };
    let opened = crate::replica::Replica::open(setup, place, &identity).await;
    let Ok(replica) = opened else { panic!("it does not open") };
    assert!(replica.running().room.is_some_and(|room| room < RESERVE));
    assert!(replica.trouble().is_some_and(|why| why.contains("nearly full")));
    replica.stop().await;
}
