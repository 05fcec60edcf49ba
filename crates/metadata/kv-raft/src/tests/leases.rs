//! The library's leases and elections, where this crate overrides them.

use super::wires::Wires;
use super::*;
use crate::replica::Replica;
use crate::transport::{Answering as _, AppendAnswer, AppendRequest, Ask, Told, VoteRequest};
use crate::types::{LogId, Vote};

/// Long enough for the library to do what it does at once.
const MOMENT: Duration = Duration::from_millis(500);

/// Three replicas whose leases and election timeouts outlast every wait of a test.
fn timeless() -> Bed {
    let mut bed = Bed::steady(3);
    bed.options.election = Duration::from_secs(600);
    bed
}

/// A store in which all three replicas follow one leader.
async fn led(bed: &Bed) -> Arc<Raft> {
    let store = bed.create().await;
    open_session(&store).await;
    settled(&store, 3).await;
    all_durable(&store).await;
    store
}

fn follower(store: &Raft) -> Arc<Replica> {
    let mut replicas = store.shared.open_replicas().into_iter();
    replicas.find(|replica| Some(replica.id) != leader(store)).expect("one follows")
}

async fn vote_of(replica: &Replica) -> Vote {
    replica.present_vote().await.expect("runs")
}

/// Restarts the two followers of a store, and gives the number of terms that pass until one of them leads.
async fn restart_without_the_leader(mut bed: Bed) -> u64 {
    let store = led(&bed).await;
    let former = vote_of(&follower(&store)).await.leader_id;
    close(&store).await;
    bed.options.places.retain(|place| place.drive != former.node_id.drive);
    let store = bed.open().await;
    until("a follower leads", async || leader(&store).is_some_and(|id| id != former.node_id)).await;
    must(&store, 1, put("/a", b"1")).await;
    let term = vote_of(&follower(&store)).await.leader_id.term;
    close(&store).await;
    term - former.term
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_majority_that_starts_does_not_wait_for_its_last_leader() {
    assert_eq!(restart_without_the_leader(timeless()).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn followers_that_start_as_a_majority_among_peers_skip_terms() {
    let mut bed = timeless();
    bed.options.peers = Some(Arc::new(Wires::default()));
    assert!(restart_without_the_leader(bed).await > 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_sole_voter_does_not_elect_itself_before_it_may() {
    let bed = Bed::steady(1);
    let store = bed.create().await;
    open_session(&store).await;
    close(&store).await;
    let setup = &store.shared.setup;
    let Found::Replica(identity) = setup.found_at(bed.place(0)) else { panic!("it is gone") };
    let replica = Replica::open(setup, bed.place(0), &identity).await.expect("opens");
    setup.runtime.clock.sleep(MOMENT).await;
    assert!(!replica.library.is_leader());
    replica.may_lead(true);
    until("it leads", async || replica.library.is_leader()).await;
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_transfer_that_names_no_leader_overrides_the_lease() {
    let store = led(&timeless()).await;
    let voter = follower(&store);
    let vote = Vote::new(vote_of(&voter).await.leader_id.term + 1, ReplicaId::from(99));
    let last_log_id = Some(LogId { leader_id: vote.leader_id, index: 0 });
    // The second is what the wire's flag becomes.
    for leadership_transfer_from in [None, Some(vote)] {
        let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
        let told = voter.answer(None, Ask::Vote(request)).await;
        let Ok(Told::Vote(answer)) = told else { panic!("it does not answer") };
        assert_eq!(answer.vote_granted, leadership_transfer_from.is_some());
    }
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_whose_log_hangs_does_not_renew_the_lease() {
    let bed = Bed::steady(3);
    let store = led(&bed).await;
    let hung = follower(&store);
    let vote = vote_of(&hung).await;
    let disk = &bed.disks[bed.number(hung.id.drive)];
    disk.stall(Some(runtime::disk::Call::Sync));
    must(&store, 1, put("/a", b"1")).await;
    until("it is stalled", async || hung.is_stalled()).await;
    let request =
        AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let mut heartbeat = hung.answer(None, Ask::Append(request));
    assert!(store.shared.within(MOMENT, &mut heartbeat).await.is_none());
    disk.wake();
    assert!(matches!(heartbeat.await, Ok(Told::Append(AppendAnswer::Success))));
    close(&store).await;
}
