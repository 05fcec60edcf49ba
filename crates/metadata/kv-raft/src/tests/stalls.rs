//! Disks whose calls do not fail and do not return: those of the log, and those of the records, which are in memory here.
//! With real files: `hanging_disks.rs` of the black-box tests.

use runtime::disk::Call;

use super::load::Clients;
use super::*;

/// Replicas that wait long enough for a change to come of it.
fn patient() -> Bed {
    let mut bed = Bed::new(3);
    bed.options.deadline = Duration::from_secs(80);
    bed
}

fn is_stalled(store: &Raft, id: ReplicaId) -> bool {
    store.shared.replica(id).is_some_and(|replica| replica.is_stalled())
}

/// The leader's disk hangs in calls of one kind, or all. Nobody else would depose it, for it is heard.
async fn leader_hangs(call: Option<Call>, seed: u64) {
    let bed = patient();
    let store = bed.create().await;
    settled(&store, 3).await;
    let before = ids(&store).await;
    let clients = Clients::start(vec![store.clone()], seed);
    clients.reach(300).await;
    let hung = leader(&store).expect("leads");
    let disk = &bed.disks[bed.number(hung.drive)];
    disk.stall(call);
    let records = call.is_none().then(|| bed.records(bed.number(hung.drive)).hang());
    let phase = clients.phase();
    until("another one leads", async || {
        clients.some_more(phase);
        leader(&store).is_some_and(|now| now != hung)
    })
    .await;
    let begun = clients.begun();
    clients.reach(begun + 300).await;
    assert!(disk.hanging() > 0, "it hangs all the time");
    let status = store.status().await.expect("answers");
    let member = status.members.iter().find(|member| member.drive == hung.drive);
    let member = member.expect("is still a member");
    assert!(member.state == MemberState::Down && member.trouble.is_some(), "{member:?}");
    assert_ne!(leader(&store), Some(hung));
    disk.wake();
    drop(records);
    clients.all_answered().await;
    agree(&store, 3).await;
    assert_eq!(ids(&store).await, before, "it is a replica as before");
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_whose_disk_hangs_is_relieved_and_comes_back() {
    leader_hangs(None, 31).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_whose_syncs_hang_is_relieved_and_comes_back() {
    leader_hangs(Some(Call::Sync), 32).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_whose_disk_hangs_is_waited_for() {
    let bed = Bed::steady(3);
    let store = bed.create().await;
    settled(&store, 3).await;
    let before = ids(&store).await;
    let clients = Clients::start(vec![store.clone()], 33);
    clients.reach(100).await;
    let leads = leader(&store).expect("leads");
    let other = |id: &ReplicaId| *id != leads;
    let hung = store.shared.replicas.read().keys().copied().find(other).expect("another");
    let disk = &bed.disks[bed.number(hung.drive)];
    disk.stall(None);
    let records = bed.records(bed.number(hung.drive)).hang();
    let phase = clients.phase();
    until("it is seen", async || {
        clients.some_more(phase);
        is_stalled(&store, hung)
    })
    .await;
    let begun = clients.begun();
    clients.reach(begun + 300).await;
    assert_eq!(leader(&store), Some(leads));
    disk.wake();
    drop(records);
    clients.all_answered().await;
    agree(&store, 3).await;
    assert_eq!(ids(&store).await, before);
    close(&store).await;
}

/// Nothing is written, and so no log says that the disk hangs.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn reads_go_round_a_leader_whose_records_hang() {
    let bed = Bed::steady(3);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    let leads = leader(&store).expect("leads");
    let records = bed.records(bed.number(leads.drive)).hang();
    let read = || {
        let store = store.clone();
        tokio::spawn(async move { value(&store, "/a").await })
    };
    let reads: Vec<_> = (0..100).map(|_| read()).collect();
    for read in reads {
        assert_eq!(read.await.expect("no panic").as_deref(), Some(&b"1"[..]));
    }
    assert_eq!(leader(&store), Some(leads), "it has nothing to write");
    until("it is late", async || store.shared.replica(leads).expect("is open").is_late()).await;
    drop(records);
    until("it answers again", async || !store.shared.replica(leads).expect("is open").is_late())
        .await;
    agree(&store, 3).await;
    close(&store).await;
}

/// All are on one disk, say: no other leader would do better.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn when_all_disks_hang_nothing_is_changed() {
    let bed = Bed::steady(3);
    let store = bed.create().await;
    open_session(&store).await;
    must(&store, 1, put("/a", b"1")).await;
    settled(&store, 3).await;
    // A leader whose log lags behind the others would hand over.
    all_durable(&store).await;
    let (before, leads) = (ids(&store).await, leader(&store));
    bed.disks.iter().for_each(|disk| disk.stall(None));
    let commit = tokio::spawn({
        let store = store.clone();
        async move { must(&store, 2, put("/a", b"2")).await }
    });
    let all: Vec<ReplicaId> = store.shared.replicas.read().keys().copied().collect();
    until("it is seen of all", async || all.iter().all(|id| is_stalled(&store, *id))).await;
    assert!(!commit.is_finished());
    bed.disks.iter().for_each(SimDisk::wake);
    commit.await.expect("is committed");
    assert_eq!(leader(&store), leads);
    agree(&store, 3).await;
    assert_eq!(ids(&store).await, before);
    close(&store).await;
}
