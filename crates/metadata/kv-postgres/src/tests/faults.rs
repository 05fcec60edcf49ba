//! Servers that stop, connections that break, replies that are lost.

use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use kv::{Event, decode_counter};
use kv_testing::linear;

use super::proxy::{Mode, Proxy};
use super::*;

async fn door(url: &str, deadline: Duration) -> Arc<Postgres> {
    let options = PostgresOptions { deadline, ..options() };
    Postgres::open(url, Runtime::real(), options).await.expect("opens")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_whose_reply_is_lost_is_done_once() {
    soak::needs!(Postgres);
    let server = Server::start();
    let proxy = Proxy::start(server.socket()).await;
    let bench = Bench::new(open(&proxy.url("s")).await).await;
    for round in 1..=12 {
        proxy.set(if round % 2 == 0 { Mode::LoseReply } else { Mode::LoseRequest });
        let outcome = bench.add("/n").await;
        assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
        assert_eq!(bench.count("/n").await, round);
    }
    assert_eq!(proxy.harmed(), 12);
    proxy.set(Mode::LoseReply);
    let opened = bench.store.open_session(SessionId::new(99), "x", UnixMillis(7)).await;
    opened.expect("its own success is no collision");
    proxy.set(Mode::LoseReply);
    let ended = bench.store.end_session(SessionId::new(99)).await.expect("ends");
    assert_eq!(bench.store.end_session(SessionId::new(99)).await.expect("ends"), ended);
    assert_eq!(proxy.harmed(), 14);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_says_nothing_is_unavailable_within_the_deadline() {
    soak::needs!(Postgres);
    let server = Server::start();
    let proxy = Proxy::start(server.socket()).await;
    let deadline = Duration::from_secs(2);
    let bench = Bench::new(door(&proxy.url("s"), deadline).await).await;
    bench.add("/n").await.expect("commits");
    let after = bench.store.revision().await.expect("answers");
    let mut watcher = bench.store.watch(&key("/n"), after).await.expect("watches");
    proxy.set(Mode::Silent);
    let (begin, counter) = (Instant::now(), key("/n"));
    let (read, written, snapshot) =
        futures::join!(bench.store.get(&counter), bench.add("/n"), bench.store.snapshot());
    assert!(matches!(read, Err(KvError::Unavailable(_))), "{read:?}");
    assert!(matches!(written, Err(KvError::Unavailable(_)) | Ok(Outcome::Unknown)), "{written:?}");
    assert!(matches!(snapshot, Err(KvError::Unavailable(_))));
    assert!(begin.elapsed() < 3 * deadline, "it took {:?}", begin.elapsed());
    proxy.set(Mode::Pass);
    let revision = bench.must_add("/n").await;
    assert!(bench.count("/n").await >= 2);
    // The watcher is where it was, and missed nothing.
    let mut last = Revision(0);
    while last < revision {
        match watcher.next().await.expect("the log is kept") {
            ControlFlow::Continue(events) => last = events.last().map_or(last, |e| e.revision),
            ControlFlow::Break(()) => panic!("it is open"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_went_silent_are_left() {
    soak::needs!(Postgres);
    let server = Server::start();
    let proxy = Proxy::start(server.socket()).await;
    // A frozen connection holds the store's row for 5 s.
    let bench = Bench::new(door(&proxy.url("s"), Duration::from_secs(10)).await).await;
    bench.must_add("/n").await;
    let after = bench.store.revision().await.expect("answers");
    let mut watcher = bench.store.watch(&key("/n"), after).await.expect("watches");
    // Those of reads, of commits and the one that listens. What asks them is told nothing, for ever.
    proxy.freeze();
    let second = Bench::again(open(&server.url("s")).await, 2).await;
    let added = second.must_add("/n").await;
    let seen = events_upto(&mut watcher, added).await;
    assert_eq!(seen.len(), 1);
    // Now it waits until it is woken, and nothing of this process's own does that.
    let add = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        second.must_add("/n").await
    };
    let (woken, added) = futures::join!(watcher.next(), add);
    match woken.expect("the log is kept") {
        ControlFlow::Continue(events) => assert_eq!(events[0].revision, added),
        ControlFlow::Break(()) => panic!("it is open"),
    }
    assert_eq!(bench.count("/n").await, 3);
    proxy.freeze();
    let counter = key("/n");
    let (read, written) = futures::join!(bench.store.get(&counter), bench.add("/n"));
    assert!(read.is_ok(), "half of the time was for another connection: {read:?}");
    assert!(matches!(written, Ok(Outcome::Committed(_))), "{written:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_says_nothing_does_not_keep_the_others_from_being_tried() {
    soak::needs!(Postgres);
    let server = Server::start();
    let proxy = Proxy::start(server.socket()).await;
    // The system takes connections for it, and nobody ever answers.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let first = format!("{},", silent.local_addr().expect("is bound"));
    let bench = Bench::new(open(&proxy.url_behind(&first, "s")).await).await;
    let revision = bench.must_add("/n").await;
    assert_eq!(bench.count("/n").await, 1);
    let mut watcher = bench.store.watch(&key("/n"), Revision(0)).await.expect("watches");
    assert_eq!(events_upto(&mut watcher, revision).await.len(), 1);
}

/// Writers that add to one counter and note what they were told.
struct Load {
    stop: Arc<AtomicBool>,
    writers: Vec<tokio::task::JoinHandle<(Vec<Revision>, u64)>>,
}

impl Load {
    fn start(benches: &[Arc<Bench>]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let writer = |number: usize| {
            let (bench, stop) = (benches[number % benches.len()].clone(), stop.clone());
            tokio::spawn(async move {
                let (mut committed, mut unknown) = (Vec::new(), 0);
                while !stop.load(Ordering::Relaxed) {
                    match bench.add("/n").await {
                        Ok(Outcome::Committed(revision)) => committed.push(revision),
                        Ok(Outcome::Unknown) => unknown += 1,
                        Ok(other) => panic!("{other:?}"),
                        Err(KvError::Unavailable(_)) => {}
                        Err(error) => panic!("{error:?}"),
                    }
                }
                (committed, unknown)
            })
        };
        Self { stop: stop.clone(), writers: (0..8).map(writer).collect() }
    }

    /// What was told in all: the revisions in order, and how many nobody knows.
    async fn end(self) -> (Vec<Revision>, u64) {
        self.stop.store(true, Ordering::Relaxed);
        let (mut committed, mut unknown) = (Vec::new(), 0);
        for writer in self.writers {
            let (revisions, doubts) = writer.await.expect("ends");
            committed.extend(revisions);
            unknown += doubts;
        }
        committed.sort();
        (committed, unknown)
    }
}

/// All events of the counter up to a revision.
async fn events_upto(watcher: &mut Box<dyn Watcher>, last: Revision) -> Vec<Event> {
    let mut seen: Vec<Event> = Vec::new();
    while seen.last().is_none_or(|event| event.revision < last) {
        match watcher.next().await.expect("the log is kept") {
            ControlFlow::Continue(events) => seen.extend(events),
            ControlFlow::Break(()) => panic!("it is open"),
        }
    }
    seen
}

/// The server does harm while two processes write: what was acknowledged is there, once, and watchers saw it all.
async fn under_load(server: &mut Server, harm: impl AsyncFn(&mut Server)) {
    let deadline = Duration::from_secs(20);
    let first = Arc::new(Bench::new(door(&server.url("s"), deadline).await).await);
    let second = Arc::new(Bench::again(door(&server.url("s"), deadline).await, 2).await);
    let mut watcher = second.store.watch(&key("/n"), Revision(0)).await.expect("watches");
    let load = Load::start(&[first.clone(), second.clone()]);
    harm(server).await;
    let (committed, unknown) = load.end().await;
    let last = first.must_add("/n").await;
    let (acknowledged, count) = (committed.len() as u64 + 1, first.count("/n").await as u64);
    assert!(acknowledged > 20, "there was no load: {acknowledged}");
    assert!(committed.windows(2).all(|pair| pair[0] < pair[1]), "two have one revision");
    assert!(
        (acknowledged..=acknowledged + unknown).contains(&count),
        "{count} of {acknowledged} acknowledged and {unknown} unknown"
    );
    let seen = events_upto(&mut watcher, last).await;
    assert_eq!(seen.len() as u64, count, "watchers saw each change once");
    for (number, event) in (1..).zip(&seen) {
        assert_eq!(event.value.as_deref().and_then(decode_counter), Some(number));
    }
    let told: std::collections::BTreeSet<Revision> =
        seen.iter().map(|event| event.revision).collect();
    assert!(committed.iter().all(|revision| told.contains(revision)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_crashes_loses_nothing_that_was_acknowledged() {
    soak::needs!(Postgres);
    let mut server = Server::start();
    under_load(&mut server, async |server| {
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(400)).await;
            tokio::task::block_in_place(|| {
                server.crash();
                server.resume(&[]);
            });
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    })
    .await;
}

const KILL: &str = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
    WHERE application_name = 'undercroft' AND random() < 0.5";

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_are_killed_lose_nothing_that_was_acknowledged() {
    soak::needs!(Postgres);
    let mut server = Server::start();
    under_load(&mut server, async |server| {
        for _ in 0..12 {
            tokio::time::sleep(Duration::from_millis(60)).await;
            tokio::task::block_in_place(|| server.sql("postgres", KILL));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_processes_are_linearizable() {
    soak::needs!(Postgres);
    let server = Server::start();
    let mut doors: Vec<Arc<dyn Kv>> = Vec::new();
    for _ in 0..2 {
        doors.push(open(&server.url("s")).await);
    }
    let summary = linear::run(doors, linear::Options::new(31)).await;
    assert!(summary.committed > 200, "{summary:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_stay_linearizable_while_the_server_crashes() {
    soak::needs!(Postgres);
    let mut server = Server::start();
    // Creating the schema can take longer than the short deadline.
    drop(open(&server.url("s")).await);
    let mut doors: Vec<Arc<dyn Kv>> = Vec::new();
    for _ in 0..2 {
        doors.push(door(&server.url("s"), Duration::from_secs(1)).await);
    }
    let (progress, mut started) = tokio::sync::watch::channel(0);
    let run = linear::Options { progress: Some(progress), ..linear::Options::new(32) };
    let harm = async {
        for part in 1..=3 {
            let _ = runtime::until(&mut started, |count| *count > 400 * part).await;
            tokio::task::block_in_place(|| {
                server.sql("postgres", KILL);
                server.crash();
                server.resume(&[]);
            });
        }
    };
    let (summary, ()) = futures::join!(linear::run(doors, run), harm);
    assert!(summary.committed > 100, "{summary:?}");
    assert!(summary.failed_calls > 0, "the harm was not felt: {summary:?}");
}
