//! Members that are killed, replies that are lost, and room that runs out.

use kv::engine::Demand;
use kv::engine::remote::{Needs, RemoteStore, Trouble, evaluate};

use super::proxy::{Harm, Proxy};
use super::*;

/// Commits until an answer says that it is so, under one id. A batch that is repeated must not be done twice.
async fn persist(bench: &Bench, batch: Batch) -> Revision {
    let id = bench.next_id();
    loop {
        match bench.store.commit(id, batch.clone()).await {
            Ok(Outcome::Committed(revision)) => return revision,
            Ok(Outcome::Unknown) | Err(KvError::Unavailable(_)) => {}
            other => panic!("a batch without a reason to fail was {other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_reply_is_found_out() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let proxy = Proxy::start(cluster.members[0].address()).await;
    let options = cluster.options_via(&proxy.address);
    let bench = Arc::new(Bench::new(options.clone(), 1).await);
    let direct = EtcdOptions { members: vec![cluster.members[0].address().to_owned()], ..options };
    let direct = Etcd::open(direct, Runtime::real()).await.expect("opens");
    let counter = path("/n");
    for round in 1..=5 {
        let before = direct.revision().await.expect("answers");
        proxy.plan(Harm::DropReply);
        let commit = tokio::spawn({
            let (bench, counter) = (bench.clone(), counter.clone());
            async move { bench.must(add(&counter)).await }
        });
        // The member does it; the client will never hear of it on this connection.
        while direct.revision().await.expect("answers") == before {
            tokio::task::yield_now().await;
        }
        assert!(proxy.is_done());
        proxy.cut();
        assert_eq!(commit.await.expect("ends"), Revision(before.0 + 1), "its first revision");
        proxy.plan(Harm::DropRequest);
        bench.must(add(&counter)).await;
        assert!(proxy.is_done());
        assert_eq!(bench.count(&counter).await, 2 * round);
    }
    proxy.plan(Harm::DropRequest);
    let opened = bench.store.open_session(SessionId::new(2), "x", UnixMillis(1)).await;
    opened.expect("opens");
    let again = bench.store.open_session(SessionId::new(2), "x", UnixMillis(1)).await;
    assert!(again.is_err(), "the id is taken");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_done_when_the_room_ran_out_is_told_from_what_was_not() {
    soak::needs!(Program("etcd"));
    let mut cluster = Cluster::start(1, &[]);
    let options = EtcdOptions { deadline: Duration::from_secs(5), ..cluster.options() };
    let bench = Bench::new(options, 1).await;
    let store = &bench.store.shared.store;
    let (turn, _) = store.begin(&Needs::default()).await.expect("begins");
    let refused = store.after_no_space(turn.state_put_by, "no space").await;
    assert!(matches!(refused, Trouble::Refused(KvError::Full(_))), "{refused:?}");
    bench.put(&path("/a"), "1").await;
    let done = store.after_no_space(turn.state_put_by, "no space").await;
    assert!(matches!(done, Trouble::Lost(_)), "{done:?}");
    cluster.members[0].kill();
    let silent = store.after_no_space(turn.state_put_by, "no space").await;
    assert!(matches!(silent, Trouble::Lost(_)), "{silent:?}");
}

/// The members carry out what others sent before, and find that the room is used up when they come to the commit:
/// they say so, and have done it.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_took_the_last_room_is_not_refused() {
    soak::needs!(Program("etcd"));
    // With this limit the size of the database is known behind each request.
    let extra = ["--quota-backend-bytes", "6000000", "--backend-batch-limit", "1"];
    let cluster = Cluster::start(2, &[&extra[..], &["--election-timeout", "5000"]].concat());
    let index = leader(&cluster).await;
    let (leader, other) = (&cluster.members[index], &cluster.members[1 - index]);
    let bench = Bench::new(cluster.options_via(leader.address()), 1).await;
    let store = &bench.store.shared.store;
    let demand = Demand::Commit { id: bench.next_id(), batch: add(&path("/n")) };
    let (turn, fetched) = store.begin(&Needs::of([&demand])).await.expect("begins");
    let (_, decided) = evaluate(&fetched, [(&demand, false)]).expect("all was fetched");
    // Nothing is carried out while one of two stands still. Each is looked at by itself and would have room.
    other.signal("-STOP");
    let fillers = join_all((0..8).map(|number| {
        let put = PutRequest {
            key: format!("/fill/{number}").into(),
            value: vec![0; 1_300_000].into(),
            lease: 0,
        };
        let client = &store.client;
        async move { client.write(&PUT, &put).await }
    }));
    let commit = async {
        while leader.proposals() < 8 {
            tokio::task::yield_now().await;
        }
        store.write(turn, &decided).await
    };
    let go_on = async {
        while leader.proposals() < 9 {
            tokio::task::yield_now().await;
        }
        other.signal("-CONT");
    };
    let (fillers, committed, ()) = futures::join!(fillers, commit, go_on);
    assert!(fillers.iter().any(|filled| matches!(filled, Err(CallError::NoSpace(_)))));
    assert!(matches!(committed, Err(Trouble::Lost(_))), "{committed:?}");
    assert_eq!(bench.count(&path("/n")).await, 1, "it was done");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_is_not_served() {
    soak::needs!(Program("etcd"));
    let mut cluster = Cluster::start(1, &[]);
    let options = cluster.options();
    let bench = Bench::new(options.clone(), 1).await;
    let reader = Etcd::open(options.clone(), Runtime::real()).await.expect("opens");
    bench.put(&path("/a"), "old").await;
    cluster.members[0].kill();
    cluster.save();
    cluster.members[0].restart();
    bench.put(&path("/a"), "new").await;
    let revision = bench.store.revision().await.expect("answers");
    let found = reader.get(&path("/a")).await.expect("answers").expect("is there");
    assert_eq!((found.value, found.revision), (Bytes::from("new"), revision));
    let mut watcher = reader.watch(&path("/a"), revision).await.expect("watches");
    let snapshot = reader.snapshot().await.expect("opens");
    cluster.members[0].kill();
    cluster.go_back();
    cluster.members[0].restart();
    let read = reader.get(&path("/a")).await;
    let Err(KvError::Corrupt(why)) = &read else { panic!("{read:?}") };
    assert!(why.contains("lacks acknowledged commits") && !why.contains('\n'), "{why}");
    assert!(matches!(reader.multi_get(&[path("/a")]).await, Err(KvError::Corrupt(_))));
    assert!(matches!(snapshot.get(&path("/a")).await, Err(KvError::Corrupt(_))));
    assert!(matches!(watcher.next().await, Err(KvError::Corrupt(_))));
    let written = bench.commit(add(&path("/n"))).await;
    assert!(matches!(written, Err(KvError::Corrupt(_))), "{written:?}");
    // Whoever comes afterwards cannot know.
    let fresh = Etcd::open(options, Runtime::real()).await.expect("opens");
    let found = fresh.get(&path("/a")).await.expect("answers").expect("is there");
    assert_eq!(found.value, Bytes::from("old"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_nobody_reads_holds_up_nobody() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &[]);
    let options = EtcdOptions { deadline: Duration::from_secs(20), ..cluster.options() };
    let bench = Bench::new(options, 1).await;
    let store = &bench.store.shared.store;
    let (key, count) = (data(b"long"), 24);
    let (_, _, before) = store.state().await.expect("answers");
    for _ in 0..count {
        let mut batch = Batch::default();
        batch.put(key.clone(), vec![7; 500_000]);
        bench.must(batch).await;
    }
    let watch = || store.client.watch(store.layout.key(&key), before + 1);
    // More than is sent before it is taken.
    let mut unread = watch().await.expect("watches");
    assert!(unread.message().await.expect("answers").expect("answers").created);
    for _ in 0..2 {
        let (mut stream, mut versions) = (watch().await.expect("watches"), 0);
        while versions < count {
            let response = stream.message().await.expect("goes on").expect("goes on");
            let bytes = prost::Message::encoded_len(&response);
            assert!(bytes < 4_000_000, "{bytes} bytes at once, and it could be any number");
            versions += response.events.len();
        }
    }
    bench.must(add(&path("/n"))).await;
    for _ in 0..6 {
        assert!(bench.store.get(&key).await.expect("answers").is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn while_nobody_answers_nothing_is_served() {
    soak::needs!(Program("etcd"));
    let mut cluster = Cluster::start(1, &[]);
    let options = EtcdOptions { deadline: Duration::from_secs(2), ..cluster.options() };
    let bench = Bench::new(options, 1).await;
    let key = path("/key");
    let first = bench.put(&key, "1").await;
    let mut watcher = bench.store.watch(&key, first).await.expect("watches");
    cluster.members[0].kill();
    let (read, write) = futures::join!(bench.store.get(&key), bench.commit(add(&path("/n"))));
    assert!(matches!(read, Err(KvError::Unavailable(_))), "{read:?}");
    assert!(matches!(write, Err(KvError::Unavailable(_))), "{write:?}");
    assert!(matches!(bench.store.revision().await, Err(KvError::Unavailable(_))));
    cluster.members[0].restart();
    let mut batch = Batch::default();
    batch.put(key.clone(), "2");
    let second = persist(&bench, batch).await;
    assert_eq!(second, Revision(first.0 + 1));
    // The watcher connects again and misses nothing.
    let seen = events(&mut watcher, 1).await;
    assert_eq!(seen.first().map(|event| event.revision), Some(second));
    bench.store.close(Duration::from_secs(10)).await.expect("closes");
    assert!(matches!(watcher.next().await, Ok(ControlFlow::Break(()))));
}

/// The only member of a cluster, as the suite takes it away.
struct Only(tokio::sync::Mutex<Cluster>);

#[async_trait::async_trait]
impl conformance::Switch for Only {
    async fn take_away(&self) {
        self.0.lock().await.members[0].kill();
    }

    async fn bring_back(&self) {
        self.0.lock().await.members[0].restart();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conforms_while_away() {
    soak::needs!(Program("etcd"));
    conformance::away(|| async {
        let cluster = Cluster::start(1, &[]);
        let options = EtcdOptions { deadline: Duration::from_secs(4), ..cluster.options() };
        let store = Etcd::open(options, Runtime::real()).await.expect("opens");
        let switch = Only(tokio::sync::Mutex::new(cluster));
        (store as Arc<dyn Kv>, Arc::new(switch) as Arc<dyn conformance::Switch>)
    })
    .await;
}

/// Which member leads, by asking each for its figures.
async fn leader(cluster: &Cluster) -> usize {
    #[derive(Clone, PartialEq, prost::Message)]
    struct Figures {
        #[prost(message, optional, tag = "1")]
        header: Option<Header>,
        #[prost(uint64, tag = "4")]
        leader: u64,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    struct Header {
        #[prost(uint64, tag = "2")]
        member: u64,
    }
    let status = client::test_method::<Empty, Figures>("/etcdserverpb.Maintenance/Status");
    loop {
        for (index, member) in cluster.members.iter().enumerate() {
            let clock = Arc::new(runtime::RealClock::new());
            let addresses = [member.address().to_owned()];
            let deadline = Duration::from_secs(1);
            let client = Client::new(&addresses, None, deadline, clock).expect("an address");
            let Ok(figures) = client.read(&status, &Empty {}).await else { continue };
            if figures.header.is_some_and(|header| header.member == figures.leader) {
                return index;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_is_killed_in_mid_load() {
    soak::needs!(Program("etcd"));
    let mut cluster = Cluster::start(3, &[]);
    let options = cluster.options();
    let bench = Arc::new(Bench::new(options.clone(), 1).await);
    let second = Arc::new(Bench::new(options.clone(), 2).await);
    let (counter, each) = (data(b"n"), 40);
    let mut watcher = bench.store.watch(&data(b"w/"), Revision(0)).await.expect("watches");
    let writers: Vec<_> = (0..8_u8)
        .map(|writer| {
            let bench = if writer % 2 == 0 { bench.clone() } else { second.clone() };
            let counter = counter.clone();
            tokio::spawn(async move {
                let mut revisions = Vec::new();
                for round in 0..each {
                    let mut batch = add(&counter);
                    batch.put(data(&[b'w', b'/', writer, round]), "x");
                    revisions.push(persist(&bench, batch).await);
                }
                revisions
            })
        })
        .collect();
    // Once some is done, and then once more with the other two.
    for part in 1..=2 {
        while bench.count(&counter).await < 60 * part {
            tokio::task::yield_now().await;
        }
        let index = leader(&cluster).await;
        cluster.members[index].kill();
        while bench.store.revision().await.is_err() {}
        cluster.members[index].restart();
    }
    let mut revisions = Vec::new();
    for writer in writers {
        revisions.extend(writer.await.expect("ends"));
    }
    revisions.sort();
    let all = revisions.len();
    assert_eq!(bench.count(&counter).await, all as i64, "each was done once");
    let seen = events(&mut watcher, all).await;
    let told: Vec<Revision> = seen.iter().map(|event| event.revision).collect();
    assert_eq!(told, revisions, "watchers missed nothing and saw nothing twice");
    let range = KeyRange::prefix(&data(b"w/"));
    let page = second.store.scan(&range, 4096, Direction::Forward).await.expect("answers");
    assert_eq!(page.entries.len(), all);
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_stay_linearizable_when_the_leader_is_killed() {
    soak::needs!(Program("etcd"));
    let mut cluster = Cluster::start(3, &[]);
    // On a busy machine the first election outlasts the deadline below.
    leader(&cluster).await;
    let options = EtcdOptions { deadline: Duration::from_secs(3), ..cluster.options() };
    let mut doors: Vec<Arc<dyn Kv>> = Vec::new();
    for _ in 0..2 {
        doors.push(Etcd::open(options.clone(), Runtime::real()).await.expect("opens"));
    }
    let (progress, mut started) = tokio::sync::watch::channel(0);
    let run =
        linear::Options { operations: 1500, progress: Some(progress), ..linear::Options::new(22) };
    let harm = async {
        for part in 1..=2 {
            let _ = runtime::until(&mut started, |count| *count > 400 * part).await;
            let index = leader(&cluster).await;
            cluster.members[index].kill();
            let _ = runtime::until(&mut started, |count| *count > 400 * part + 100).await;
            cluster.members[index].restart();
        }
    };
    let (summary, ()) = futures::join!(linear::run(doors, run), harm);
    assert!(summary.committed > 100, "{summary:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_quota_says_what_to_do_and_reads_go_on() {
    soak::needs!(Program("etcd"));
    let cluster = Cluster::start(1, &["--quota-backend-bytes", "4000000"]);
    let bench = Bench::new(cluster.options(), 1).await;
    let mut written = Vec::new();
    let error = loop {
        let key = data(&(written.len() as u32).to_be_bytes());
        let mut batch = Batch::default();
        batch.put(key.clone(), vec![7; 300_000]);
        match bench.commit(batch).await {
            Ok(Outcome::Committed(_)) => written.push(key),
            Ok(other) => panic!("{other:?}"),
            Err(error) => break error,
        }
        assert!(written.len() < 100, "the quota does not hold");
    };
    let KvError::Full(why) = &error else { panic!("{error:?}") };
    assert!(why.contains("alarm disarm"), "{why}");
    let found = bench.store.multi_get(&written).await.expect("reads go on");
    assert!(!written.is_empty() && found.iter().all(Option::is_some));
    // etcd may raise its alarm just after the refusal.
    let clock = runtime::Runtime::real().clock;
    while !bench.store.status().await.expect("answers").refuses_writes {
        assert!(clock.monotonic().as_secs() < 60, "health misses the alarm");
        clock.sleep(std::time::Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_a_role_on_the_prefix_is_enough() {
    soak::needs!(Program("etcd"));
    #[derive(Clone, PartialEq, prost::Message)]
    struct Pair {
        #[prost(string, tag = "1")]
        first: String,
        #[prost(string, tag = "2")]
        second: String,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    struct Grant {
        #[prost(string, tag = "1")]
        role: String,
        #[prost(message, optional, tag = "2")]
        permission: Option<Permission>,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    struct Permission {
        /// 2: read and write.
        #[prost(int32, tag = "1")]
        kind: i32,
        #[prost(bytes = "bytes", tag = "2")]
        key: Bytes,
        #[prost(bytes = "bytes", tag = "3")]
        range_end: Bytes,
    }
    let cluster = Cluster::start(1, &[]);
    let options = cluster.options();
    let clock = Arc::new(runtime::RealClock::new());
    let client =
        Client::new(&options.members, None, Duration::from_secs(10), clock).expect("an address");
    let pairs = [
        ("/etcdserverpb.Auth/UserAdd", "root", "r:@"),
        ("/etcdserverpb.Auth/UserGrantRole", "root", "root"),
        ("/etcdserverpb.Auth/UserAdd", "keeper", "p:@/"),
        ("/etcdserverpb.Auth/RoleAdd", "keeper", ""),
        ("/etcdserverpb.Auth/UserGrantRole", "keeper", "keeper"),
    ];
    let method = |path| client::test_method::<Pair, Empty>(path);
    client
        .read(
            &method("/etcdserverpb.Auth/RoleAdd"),
            &Pair { first: "root".into(), second: String::new() },
        )
        .await
        .expect("answers");
    for (path, first, second) in pairs {
        let pair = Pair { first: first.to_owned(), second: second.to_owned() };
        client.read(&method(path), &pair).await.expect("answers");
        if path.ends_with("RoleAdd") {
            let (key, range_end) = Layout::new(&options).everything();
            let permission = Some(Permission { kind: 2, key, range_end });
            let grant = Grant { role: "keeper".to_owned(), permission };
            let path = "/etcdserverpb.Auth/RoleGrantPermission";
            client.read(&client::test_method::<Grant, Empty>(path), &grant).await.expect("answers");
        }
    }
    let enable = method("/etcdserverpb.Auth/AuthEnable");
    client.read(&enable, &Pair::default()).await.expect("answers");
    let refused = Etcd::open(options.clone(), Runtime::real()).await.err();
    assert!(
        matches!(&refused, Some(KvError::Unavailable(why)) if why.contains("refuses")),
        "{refused:?}"
    );
    let address = &options.members[0];
    let with = |user: &str| {
        EtcdOptions::parse(&format!("etcd://{user}@{address}{}", options.prefix)).expect("parses")
    };
    let wrong = Etcd::open(with("keeper:wrong"), Runtime::real()).await.err();
    assert!(
        matches!(&wrong, Some(KvError::Unavailable(why)) if !why.contains("wrong")),
        "{wrong:?}"
    );
    let bench = Bench::new(with("keeper:p%3a%40%2f"), 1).await;
    let revision = bench.put(&path("/a"), "1").await;
    let mut watcher = bench.store.watch(&path("/a"), Revision(0)).await.expect("watches");
    assert_eq!(events(&mut watcher, 1).await[0].revision, revision);
    drop(bench.store.snapshot_for(Duration::from_secs(3600)).await.expect("holds"));
    let (_, _, newest) = bench.store.shared.store.state().await.expect("answers");
    bench.store.shared.store.compact_to(newest).await.expect("compacts");
    bench.store.status().await.expect("answers");
}
