//! Replicas that are lost, made anew, moved and compared.

use super::*;

/// Writes a few more, and reads all that were ever written.
async fn write_and_read(store: &Raft, sequence: &mut u64) {
    for _ in 0..20 {
        *sequence += 1;
        must(store, *sequence, put(&format!("/{sequence}"), b"x")).await;
    }
    for number in 1..=*sequence {
        assert!(value(store, &format!("/{number}")).await.is_some(), "{number} is gone");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_of_five_may_vanish_and_then_another_two() {
    let bed = Bed::new(5);
    let store = bed.create().await;
    open_session(&store).await;
    let mut sequence = 0;
    write_and_read(&store, &mut sequence).await;
    close(&store).await;
    for lost in [[0, 1], [2, 3], [4, 0]] {
        lost.into_iter().for_each(|number| bed.wipe(number));
        let store = bed.open().await;
        write_and_read(&store, &mut sequence).await;
        settled(&store, 5).await;
        let compared = store.compare_now().await.expect("compares");
        assert_eq!((compared.compared.len(), compared.differed.len()), (5, 0));
        close(&store).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_empty_place_is_left_alone_until_it_is_given_anew() {
    let mut bed = Bed::new(3);
    bed.options.heals = false;
    let store = bed.create().await;
    open_session(&store).await;
    close(&store).await;
    bed.wipe(1);
    let store = bed.open().await;
    must(&store, 1, put("/a", b"1")).await;
    Runtime::real().clock.sleep(Duration::from_secs(3)).await;
    until("only the wiped replica is down", async || {
        let members = store.status().await.expect("answers").members.into_iter();
        let down = members.filter(|member| member.state == MemberState::Down);
        down.map(|member| (member.drive, member.trouble.is_some())).eq([(bed.place(1).drive, true)])
    })
    .await;
    store.replace(bed.place(1).drive);
    settled(&store, 3).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_moves_when_its_drive_leaves() {
    let mut bed = Bed::new(4);
    bed.options.wanted = 3;
    let store = bed.create().await;
    open_session(&store).await;
    let mut sequence = 0;
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    let staying: Vec<Place> = bed.options.places[1..].to_vec();
    store.set_places(staying.clone(), BTreeSet::new(), 3);
    let drives: BTreeSet<DriveId> = staying.iter().map(|place| place.drive).collect();
    until("the replica moves", async || {
        let status = store.status().await.expect("answers");
        let members: BTreeSet<DriveId> = status.members.iter().map(|member| member.drive).collect();
        members == drives
    })
    .await;
    settled(&store, 3).await;
    write_and_read(&store, &mut sequence).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replica_with_a_damaged_log_is_set_aside_and_made_anew() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    let mut sequence = 0;
    write_and_read(&store, &mut sequence).await;
    close(&store).await;
    let place = bed.place(0);
    let Found::Replica(was) = identity::read_at(place, "c", None) else { panic!("is there") };
    let log = place.dir.join("log");
    let segments = place.disk.list(&log).expect("lists");
    let segment = segments.iter().find(|entry| entry.name != "lock").expect("a segment");
    assert!(bed.disks[0].corrupt(&log.join(&segment.name), 200, 0xff));
    let store = bed.open().await;
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    let Found::Replica(now) = identity::read_at(place, "c", None) else { panic!("is there") };
    assert_ne!(was.id, now.id, "it never votes again under its old name");
    assert!(identity::set_aside_from(place).contains(&was.id.incarnation), "what it held is kept");
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_old_copy_of_a_directory_is_found_out() {
    let bed = Bed::new(3);
    let store = bed.create().await;
    open_session(&store).await;
    let mut sequence = 0;
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    close(&store).await;
    let old = bed.disks[2].fork(1);
    let store = bed.open().await;
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    // The copy is old only if its replica has synced more since.
    all_durable(&store).await;
    write_and_read(&store, &mut sequence).await;
    all_durable(&store).await;
    close(&store).await;
    // Somebody puts yesterday's copy of the drive in place.
    let mut options = bed.options.clone();
    options.places[2].disk = Arc::new(old);
    let Found::Replica(was) = identity::read_at(&options.places[2], "c", None) else {
        panic!("is there")
    };
    let store = Raft::open(options.clone(), Runtime::real()).await.expect("opens");
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    expelled(&store, was.id).await;
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_old_sole_voter_that_returns_beside_open_replicas_is_set_aside() {
    let bed = Bed::new(2);
    let options =
        RaftOptions { wanted: 1, places: vec![bed.place(0).clone()], ..bed.options.clone() };
    let store = Raft::create(options, Runtime::real()).await.expect("is made");
    open_session(&store).await;
    must(&store, 1, put("/a", b"old")).await;
    let image = bed.disks[0].fork(1);
    let old = leader(&store).expect("there is a leader");
    store.set_places(vec![bed.place(1).clone()], BTreeSet::new(), 1);
    expelled(&store, old).await;
    until("the old replica has stopped", async || store.shared.replica(old).is_none()).await;
    must(&store, 2, put("/a", b"new")).await;
    // As after restarts of all who knew it.
    store.shared.setup.fence.forget(old);

    bed.wipe(0);
    let returned = Place { disk: Arc::new(image), ..bed.place(0).clone() };
    store.set_places(vec![returned.clone(), bed.place(1).clone()], BTreeSet::new(), 1);
    until("it is set aside", async || !Raft::set_aside(&returned).is_empty()).await;
    assert_eq!(value(&store, "/a").await.as_deref(), Some(&b"new"[..]));
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_that_is_left_begins_again_when_it_is_forced_to() {
    let dir = soak::scratch();
    let mut options = real(dir.path(), 3);
    // For the opens without a majority, whose calls fail at the deadline.
    let impatient =
        |options: &RaftOptions| RaftOptions { deadline: Duration::from_secs(2), ..options.clone() };
    let store = Raft::create(options.clone(), Runtime::real()).await.expect("is made");
    open_session(&store).await;
    let mut sequence = 0;
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    close(&store).await;
    for place in &options.places[1..] {
        place.disk.rename(&place.dir, &place.dir.with_file_name("gone")).expect("moves");
    }
    let store =
        Raft::open(impatient(&options), Runtime::real()).await.expect("opens without a majority");
    let error = store.get(&key("/1")).await.expect_err("nobody answers");
    let text = error.to_string();
    assert!(text.contains("missing") && text.contains("force-from"), "{text}");
    let commit = store.commit(id(1000), put("/x", b"y")).await;
    assert!(!matches!(commit, Ok(Outcome::Committed(_))), "{commit:?}");
    close(&store).await;
    let first = options.places[0].clone();
    let forced = Raft::force_from(first, "c", Runtime::real()).await.expect("is forced");
    let (history, revision) = forced;
    assert!(revision > Revision(0));
    let store = Raft::open(options.clone(), Runtime::real()).await.expect("opens");
    assert_eq!(store.history(), history);
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    close(&store).await;
    // The others come back, a majority of what there was: in place of those that were made anew meanwhile.
    let mut were = Vec::new();
    for place in &options.places[1..] {
        let (dir, gone) = (&place.dir, place.dir.with_file_name("gone"));
        place.disk.rename(dir, &place.dir.with_file_name("new")).expect("moves");
        place.disk.rename(&gone, dir).expect("moves");
        let Found::Replica(was) = identity::read_at(place, "c", None) else { panic!("is there") };
        assert_ne!(was.history, history);
        were.push(was.id.to_string());
    }
    let unclear = Raft::open(options.clone(), Runtime::real()).await.map(drop);
    let text = unclear.expect_err("which one counts?").to_string();
    assert!(text.contains("different histories") && text.contains(&history.to_string()), "{text}");
    // Whoever remembers does not take them for what they were.
    options.history = Some(history);
    options.heals = false;
    let store = Raft::open(impatient(&options), Runtime::real()).await.expect("opens");
    let error = store.get(&key("/1")).await.expect_err("one of three is no majority");
    assert!(error.to_string().contains("missing"), "{error}");
    let status = store.status().await.expect("answers");
    let troubles = status.members.iter().filter_map(|member| member.trouble.as_deref());
    assert!(troubles.filter(|why| why.contains("another history")).count() >= 1, "{status:?}");
    close(&store).await;
    for place in &options.places[1..] {
        let (dir, new) = (&place.dir, place.dir.with_file_name("new"));
        place.disk.rename(dir, &place.dir.with_file_name("gone")).expect("moves");
        place.disk.rename(&new, dir).expect("moves");
    }
    // One of them beside a majority: it is put aside, and another one is made there.
    let place = &options.places[1];
    place.disk.rename(&place.dir, &place.dir.with_file_name("new")).expect("moves");
    place.disk.rename(&place.dir.with_file_name("gone"), &place.dir).expect("moves");
    options.heals = true;
    let store = Raft::open(options, Runtime::real()).await.expect("opens");
    write_and_read(&store, &mut sequence).await;
    settled(&store, 3).await;
    let status = store.status().await.expect("answers");
    assert!(status.members.iter().all(|member| !were.contains(&member.id)), "{status:?}");
    close(&store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_replica_is_made_in_an_empty_mount_point() {
    let mut bed = Bed::new(4);
    bed.options.wanted = 3;
    bed.options.is_mounted = |_| false;
    let store = bed.create().await;
    settled(&store, 3).await;
    store.set_places(bed.options.places[1..].to_vec(), BTreeSet::new(), 3);
    let spare = bed.place(3);
    until("the spare drive is refused", async || {
        let troubles = store.shared.troubles.lock();
        troubles.get(&spare.drive).is_some_and(|why| why.contains("not mounted"))
    })
    .await;
    assert!(!spare.disk.exists(&spare.dir).expect("the disk answers"));
    close(&store).await;
}
