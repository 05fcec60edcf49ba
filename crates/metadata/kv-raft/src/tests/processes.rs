//! Engines that share nothing but wires, as if each were a process on a machine of its own: replicas come to those that
//! join, move, and are made anew, wherever the leader is.

use super::wires::Wires;
use super::*;

/// Machines with a drive each.
struct Machines {
    bed: Bed,
    wires: Arc<Wires>,
    stores: Vec<Arc<Raft>>,
    history: HistoryId,
}

impl Machines {
    /// The first of `count` has a replica, the others know of nothing but the history.
    async fn begin(count: u64) -> Self {
        Self::begin_with(count, |_| {}).await
    }

    async fn begin_with(count: u64, change: impl FnOnce(&mut RaftOptions)) -> Self {
        let mut bed = Bed::new(count);
        change(&mut bed.options);
        bed.options.replace_after = Duration::from_secs(2);
        for (place, number) in bed.options.places.iter_mut().zip(1..) {
            place.node = NodeId::new(number);
        }
        let wires = Arc::new(Wires::default());
        bed.options.peers = Some(wires.clone());
        let first = RaftOptions { places: vec![bed.place(0).clone()], ..bed.options.clone() };
        let first = Raft::create(first, Runtime::real()).await.expect("is made");
        wires.lead_to(bed.place(0).node, &first);
        let mut machines = Self { history: first.history(), bed, wires, stores: vec![first] };
        open_session(&machines.stores[0]).await;
        for number in 1..count as usize {
            let store = machines.open(number).await;
            machines.stores.push(store);
        }
        machines
    }

    async fn open(&self, number: usize) -> Arc<Raft> {
        let place = self.bed.place(number).clone();
        let (node, history) = (place.node, Some(self.history));
        let options = RaftOptions { places: vec![place], history, ..self.bed.options.clone() };
        let store = Raft::open(options, Runtime::real()).await.expect("opens");
        self.wires.lead_to(node, &store);
        store
    }

    /// All are told that replicas are wanted on these machines.
    fn want(&self, numbers: &[usize], wanted: usize) {
        let site = |number: &usize| Site::of(self.bed.place(*number));
        let sites: Vec<Site> = numbers.iter().map(site).collect();
        for (number, store) in self.stores.iter().enumerate() {
            store.set_sites(sites.clone());
            store.set_places(vec![self.bed.place(number).clone()], BTreeSet::new(), wanted);
        }
    }

    /// Waits until just these machines have voters, as this one knows.
    async fn reach(&self, on: usize, numbers: &[usize]) {
        let drives: BTreeSet<DriveId> =
            numbers.iter().map(|number| self.bed.place(*number).drive).collect();
        settled(&self.stores[on], numbers.len()).await;
        until("the replicas are where they are wanted", async || {
            let status = self.stores[on].status().await.expect("answers");
            status.members.iter().map(|member| member.drive).collect::<BTreeSet<_>>() == drives
        })
        .await;
    }

    async fn stop(&mut self, number: usize) {
        close(&self.stores[number]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replicas_come_to_those_that_join_and_outlive_the_first_one() {
    let mut machines = Machines::begin(3).await;
    must(&machines.stores[0], 1, put("/a", b"1")).await;
    assert!(!machines.stores[2].answers());
    let blank = machines.stores[2].status().await;
    assert!(matches!(blank, Err(KvError::Unavailable(_))), "it knows no members: {blank:?}");
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    must(&machines.stores[1], 2, put("/b", b"2")).await;
    agree(&machines.stores[1], 3).await;
    assert_eq!(value(&machines.stores[2], "/a").await.as_deref(), Some(&b"1"[..]));
    assert_eq!(value(&machines.stores[2], "/b").await.as_deref(), Some(&b"2"[..]));
    machines.stop(0).await;
    must(&machines.stores[2], 3, put("/c", b"3")).await;
    assert_eq!(value(&machines.stores[1], "/c").await.as_deref(), Some(&b"3"[..]));
    for number in [1, 2] {
        machines.stop(number).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_and_the_leader_confirm_a_read_and_its_floor_needs_neither_again() {
    let mut machines = Machines::begin_with(3, |options| {
        options.deadline = Duration::from_secs(2);
    })
    .await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    must(&machines.stores[0], 1, put("/a", b"1")).await;
    let id = leader(&machines.stores[0]).expect("there is a leader");
    let leading = machines.bed.number(id.drive);
    let (follower, keys) = (machines.stores[(leading + 1) % 3].clone(), [key("/a")]);
    let read = follower.multi_get_from(&keys, kv::ReadFloor::default()).await;
    let (found, floor) = read.expect("reads");
    let written = found[0].as_ref().expect("was acknowledged").revision;
    assert!(floor.revision() >= Some(written));

    let replica = machines.stores[leading].shared.replica(id).expect("is open");
    let term = replica.machine.applied().log_id.expect("has applied").leader_id;
    let voters: Vec<_> = follower.shared.open_replicas().iter().map(|one| one.id).collect();
    let seen = |leader| [crate::transport::Witnesses { leader, voters: voters.clone() }];
    assert_eq!(replica.reads.confirmed(&[]), None, "one of three");
    assert!(replica.reads.confirmed(&seen(term)).is_some());
    let former = crate::types::Vote::new(term.term.wrapping_sub(1), id).leader_id;
    assert_eq!(replica.reads.confirmed(&seen(former)), None, "a witness of another term");
    drop(replica);

    for number in [(leading + 2) % 3, leading] {
        machines.stop(number).await;
    }
    assert_eq!(follower.multi_get_from(&keys, floor).await.expect("reads").0, found);
    let range = KeyRange::prefix(&keys[0]);
    let scan = follower.scan_from(&range, 1, Direction::Forward, floor).await;
    let (page, shown) = scan.expect("scans");
    assert!(page.entries.len() == 1 && shown.revision() >= floor.revision());
    let snapshot = follower.snapshot_from(floor).await.expect("opens");
    assert_eq!(snapshot.multi_get(&keys).await.expect("reads"), found);
    drop(snapshot);
    let later = floor.including(Revision(u64::MAX));
    assert!(follower.multi_get_from(&keys, later).await.is_err(), "it lacks that revision");
    assert!(follower.multi_get(&keys).await.is_err(), "a new request needs a majority");
    close(&follower).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn writes_work_on_a_slow_line_and_the_status_says_when_they_stop() {
    let mut machines = Machines::begin_with(3, |options| {
        let defaults = RaftOptions::new("c", Vec::new(), 3);
        options.heartbeat = defaults.heartbeat;
        options.election = defaults.election;
    })
    .await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    let all_show = async |what, shows: fn(&KvStatus) -> bool| {
        for store in &machines.stores {
            until(what, async || shows(&store.status().await.expect("answers"))).await;
        }
    };

    // Three samples take longer than the lease lasts.
    machines.wires.set_round_trip(Duration::from_millis(500));
    all_show("the line is measured", |status| !status.warnings.is_empty()).await;
    for (sequence, store) in (1..).zip(&machines.stores) {
        must(store, sequence, put("/a", b"1")).await;
        assert!(value(store, "/a").await.is_some());
        assert!(!store.status().await.expect("answers").refuses_writes);
    }

    // Each answer must take longer than the lease lasts. Otherwise one renews it now and then, and writes get through.
    let lease = crate::lease::term(&machines.bed.options);
    machines.wires.set_round_trip(lease + Duration::from_millis(600));
    all_show("the lapse is reported", |status| {
        let mut troubles = status.members.iter().filter_map(|member| member.trouble.as_ref());
        status.refuses_writes && troubles.any(|why| why.contains("ms to node"))
    })
    .await;
    let refused = machines.stores[0].commit(id(4), put("/a", b"2")).await;
    assert!(matches!(refused, Ok(Outcome::Unknown) | Err(KvError::Unavailable(_))), "{refused:?}");

    machines.wires.set_round_trip(Duration::ZERO);
    all_show("all is well", |status| !status.refuses_writes && status.warnings.is_empty()).await;
    must(&machines.stores[1], 5, put("/b", b"2")).await;
    for number in 0..3 {
        machines.stop(number).await;
    }
}

/// Gateways ask any machine for the status.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_machine_with_only_a_learner_says_when_writes_stop() {
    let mut machines = Machines::begin(3).await;
    // The lapse is reported after half of the deadline.
    machines.stop(1).await;
    machines.bed.options.deadline = Duration::from_secs(4);
    machines.stores[1] = machines.open(1).await;
    // One voter becomes three in one step, so the second replica stays a learner while the third is missing.
    let disk = machines.bed.disks[2].clone();
    disk.stall(Some(runtime::disk::Call::MakeDir));
    machines.want(&[0, 1, 2], 3);
    let store = machines.stores[1].clone();
    let shared = &store.shared;
    until("the learner finds the lease", async || {
        let is_learner = shared.any().is_some_and(|replica| shared.is_learner(replica.id));
        is_learner && shared.finds_lease().await
    })
    .await;

    machines.stop(0).await;
    let refuses_writes = async || store.status().await.expect("answers").refuses_writes;
    until("the lapse is reported", refuses_writes).await;
    assert!(!store.answers(), "it has no voter");

    // Another process tells of a newer membership, from which the learner may have been removed.
    *shared.voters.lock() = Some((u64::MAX, BTreeSet::new()));
    until("it no longer speaks for the lease", async || !refuses_writes().await).await;
    disk.wake();
    for number in 1..3 {
        machines.stop(number).await;
    }
}

/// Elections never time out here, so the next leader is the replica that was asked to lead.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_process_that_ends_hands_over_and_comes_back_as_a_follower() {
    let mut machines = Machines::begin_with(3, |options| {
        options.election = Duration::from_secs(600);
    })
    .await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    for round in 1..4 {
        let before = leader(&machines.stores[0]).expect("there is a leader");
        let leading = machines.bed.number(before.drive);
        let next = (leading + 1) % 3;
        must(&machines.stores[next], 2 * round, put("/a", b"1")).await;
        assert!(machines.stores[leading].hand_over(Duration::from_secs(60)).await);
        // It serves on until it ends.
        assert!(value(&machines.stores[leading], "/a").await.is_some());
        machines.stop(leading).await;
        must(&machines.stores[next], 2 * round + 1, put("/b", b"2")).await;
        let after = leader(&machines.stores[next]).expect("there is a leader");
        assert_ne!(after, before);
        machines.stores[leading] = machines.open(leading).await;
        machines.reach(leading, &[0, 1, 2]).await;
        assert_eq!(leader(&machines.stores[leading]), Some(after));
    }
    for number in 0..3 {
        machines.stop(number).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_process_whose_new_replica_is_still_empty_ends_without_waiting_for_a_leader() {
    let mut machines = Machines::begin_with(2, |options| {
        options.deadline = Duration::from_secs(600);
    })
    .await;
    machines.stop(0).await;
    let last = machines.stores[1].clone();
    until("it has an empty replica", async || {
        last.shared.placement.lock().ordered.insert(machines.bed.place(1).drive);
        !last.shared.open_replicas().is_empty()
    })
    .await;
    let leave = async {
        until("the commit waits", async || last.shared.queue.is_pending(id(1))).await;
        last.abandon_proposals();
        close(&last).await;
    };
    let (abandoned, ()) = tokio::join!(last.commit(id(1), put("/a", b"1")), leave);
    let has_failed = matches!(abandoned, Ok(Outcome::Unknown) | Err(KvError::Unavailable(_)));
    assert!(has_failed, "{abandoned:?}");
}

/// The deadline of a commit is far longer than [`close`] waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_last_process_to_end_waits_for_no_quorum_and_keeps_what_was_acknowledged() {
    let mut machines = Machines::begin_with(3, |options| {
        options.deadline = Duration::from_secs(600);
    })
    .await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    let last = machines.stores[0].clone();
    must(&last, 1, put("/a", b"1")).await;
    machines.stop(1).await;
    machines.stop(2).await;
    let leave = async {
        until("the commit waits", async || last.shared.queue.is_pending(id(2))).await;
        last.abandon_proposals();
        close(&last).await;
    };
    let (abandoned, ()) = tokio::join!(last.commit(id(2), put("/b", b"2")), leave);
    let has_failed = matches!(abandoned, Ok(Outcome::Unknown) | Err(KvError::Unavailable(_)));
    assert!(has_failed, "{abandoned:?}");

    for number in 0..3 {
        machines.stores[number] = machines.open(number).await;
    }
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    assert_eq!(value(&machines.stores[0], "/a").await.as_deref(), Some(&b"1"[..]));
    for number in 0..3 {
        machines.stop(number).await;
    }
}

/// The replica of a machine that says nothing for long is replaced; one whose drive is wiped is made anew in its place.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replicas_are_replaced_whatever_process_they_are_in() {
    let mut machines = Machines::begin(4).await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    must(&machines.stores[0], 1, put("/a", b"1")).await;
    machines.want(&[0, 1, 2, 3], 3);
    machines.stop(2).await;
    machines.reach(0, &[0, 1, 3]).await;
    assert_eq!(value(&machines.stores[3], "/a").await.as_deref(), Some(&b"1"[..]));
    // The one that was replaced comes back: it is no member, and is told so.
    machines.stores[2] = machines.open(2).await;
    machines.want(&[0, 1, 2, 3], 3);
    machines.stop(1).await;
    machines.bed.wipe(1);
    machines.stores[1] = machines.open(1).await;
    machines.want(&[0, 1, 3], 3);
    machines.reach(0, &[0, 1, 3]).await;
    must(&machines.stores[3], 2, put("/b", b"2")).await;
    until("it has another one", async || machines.stores[1].answers()).await;
    assert_eq!(value(&machines.stores[1], "/b").await.as_deref(), Some(&b"2"[..]));
    for number in 0..4 {
        machines.stop(number).await;
    }
}

/// The first machine led alone before the others joined, so its copy of that time needs none of their votes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_sole_voter_that_returns_from_a_snapshot_overwrites_nothing() {
    let mut machines = Machines::begin(3).await;
    must(&machines.stores[0], 1, put("/a", b"old")).await;
    let image = machines.bed.disks[0].fork(1);
    let old = leader(&machines.stores[0]).expect("there is a leader");
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    for sequence in 2..20 {
        must(&machines.stores[1], sequence, put("/a", b"new")).await;
    }
    agree(&machines.stores[1], 3).await;
    machines.stop(0).await;

    machines.bed.wipe(0);
    machines.bed.options.places[0].disk = Arc::new(image);
    machines.stores[0] = machines.open(0).await;
    assert!(machines.stores[0].may_be_old_copy());
    machines.want(&[0, 1, 2], 3);
    expelled(&machines.stores[1], old).await;
    machines.reach(1, &[0, 1, 2]).await;
    until("it has a new replica", async || machines.stores[0].answers()).await;
    for store in &machines.stores[..3] {
        assert_eq!(value(store, "/a").await.as_deref(), Some(&b"new"[..]));
    }
    for number in 0..3 {
        machines.stop(number).await;
    }
}

/// The second machine has no replica, so it can neither refute the first one nor agree with it until it gets one.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_that_may_be_an_old_copy_serves_no_other_machine() {
    use crate::transport::{Ask, Proposed, ReadIndex, Told, Witnesses};

    let mut machines = Machines::begin(3).await;
    machines.stop(0).await;
    machines.stores[0] = machines.open(0).await;
    must(&machines.stores[0], 1, put("/a", b"1")).await;
    assert!(machines.stores[0].may_be_old_copy());
    let first = &machines.stores[0].shared;
    let second = &machines.stores[1].shared;
    let applied = || first.open_replicas()[0].machine.applied().log_id.expect("has applied");
    let leader = applied().leader_id;
    let membership = first.membership().expect("has members");
    let node = membership.get_node(&leader.node_id).expect("is a member");
    let ask = |ask| second.setup.transport.ask(None, (leader.node_id, node), ask);
    let proposal = crate::proposal::Proposal::Group(Vec::new()).encode();
    assert!(matches!(ask(Ask::Propose(proposal)).await, Ok(Told::Proposed(Proposed::NotHere))));
    for read in [Ask::ReadIndex, Ask::WitnessedIndex(Witnesses { leader, voters: Vec::new() })] {
        assert!(matches!(ask(read).await, Ok(Told::ReadIndex(ReadIndex::NotHere(_)))));
    }

    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    assert!(!machines.stores[0].may_be_old_copy());
    must(&machines.stores[1], 2, put("/b", b"2")).await;
    assert_eq!(value(&machines.stores[2], "/a").await.as_deref(), Some(&b"1"[..]));
    for number in 0..3 {
        machines.stop(number).await;
    }
}

/// An old copy is refuted by these claims, so they must not wait for a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_that_restarts_alone_tells_what_it_has_committed() {
    let mut machines = Machines::begin(3).await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    must(&machines.stores[0], 1, put("/a", b"1")).await;
    assert_eq!(value(&machines.stores[1], "/a").await.as_deref(), Some(&b"1"[..]));
    let applied = machines.stores[1].shared.open_replicas()[0].applied().expect("has applied");
    for number in 0..3 {
        machines.stop(number).await;
    }
    let alone = machines.open(1).await;
    let committed = alone.shared.open_replicas()[0].durably_committed();
    assert!(committed.is_some_and(|(index, _)| index >= applied), "{committed:?}");
    close(&alone).await;
}

/// Both starts of the first machine begin with the same disk, and the second one reaches no other machine.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_refuses_the_history_that_an_old_copy_has_written_meanwhile() {
    let mut machines = Machines::begin(3).await;
    machines.stop(0).await;
    let image = machines.bed.disks[0].fork(1);
    machines.stores[0] = machines.open(0).await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    must(&machines.stores[1], 1, put("/a", b"true")).await;
    agree(&machines.stores[1], 3).await;
    let sound = machines.stores[1].shared.open_replicas().remove(0);
    let applied = sound.machine.applied().log_id.expect("has applied");
    for number in [0, 2] {
        machines.stop(number).await;
    }

    machines.bed.wipe(0);
    machines.bed.options.places[0].disk = Arc::new(image);
    machines.bed.options.peers = Some(Arc::new(Wires::default()));
    let options = RaftOptions {
        places: vec![machines.bed.place(0).clone()],
        history: Some(machines.history),
        ..machines.bed.options.clone()
    };
    let old = Raft::open(options, Runtime::real()).await.expect("opens");
    must(&old, 1, put("/a", b"other")).await;
    let forked = old.shared.open_replicas().remove(0).machine.applied().log_id;
    let forked = forked.expect("has applied");
    assert_ne!(forked.leader_id.term, applied.leader_id.term);

    let term = 1 + forked.leader_id.term.max(applied.leader_id.term);
    let request = crate::transport::AppendRequest {
        vote: crate::types::Vote::new_committed(term, forked.leader_id.node_id),
        prev_log_id: Some(forked),
        entries: Vec::new(),
        leader_commit: None,
    };
    let ask = crate::transport::Ask::Append(request);
    assert!(crate::transport::Answering::answer(&*sound, None, ask).await.is_err());
    assert!(sound.trouble().is_some_and(|why| why.contains("old copy")));
    assert!(sound.log.state().last.is_some_and(|last| last.index >= applied.index));
    drop(sound);
    close(&old).await;
    machines.stop(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_process_hears_the_others_while_the_disk_of_a_new_replica_hangs() {
    let mut machines = Machines::begin(4).await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(1, &[0, 1, 2]).await;
    let store = machines.stores[1].clone();
    let own = machines.bed.place(1).clone();
    let hung = Place { node: own.node, ..machines.bed.place(3).clone() };
    let disk = machines.bed.disks[3].clone();
    disk.stall(Some(runtime::disk::Call::MakeDir));
    store.set_places(vec![own, hung.clone()], BTreeSet::new(), 3);
    until("the creation of a replica hangs", async || {
        store.shared.placement.lock().ordered.insert(hung.drive);
        disk.hanging() > 0
    })
    .await;
    let since = store.clock().monotonic();
    let other = machines.bed.place(0).drive;
    until("another process answers", async || store.shared.census.last_heard(other) > Some(since))
        .await;
    let has_given_up = store.shared.troubles.lock().contains_key(&hung.drive);
    assert!(!has_given_up, "it asked only after the wait for the disk");
    disk.wake();
    for number in 0..4 {
        machines.stop(number).await;
    }
}

/// Its machine has no other replica, and so asks no other machine.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_from_before_a_restore_makes_room_for_a_new_one() {
    let mut machines = Machines::begin_with(3, |options| options.heals = false).await;
    machines.stop(2).await;
    let places = vec![machines.bed.place(2).clone()];
    let former = RaftOptions { places, peers: None, ..machines.bed.options.clone() };
    close(&Raft::create(former, Runtime::real()).await.expect("is made")).await;
    machines.stores[2] = machines.open(2).await;
    machines.want(&[0, 1, 2], 3);
    machines.reach(0, &[0, 1, 2]).await;
    assert_eq!(Raft::set_aside(machines.bed.place(2)).len(), 1);
    for number in 0..3 {
        machines.stop(number).await;
    }
}
