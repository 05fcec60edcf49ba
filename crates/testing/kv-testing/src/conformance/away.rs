//! What an engine does while its server, or its majority, is away.

use std::future::Future;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use kv::{Batch, Event, Key, KeyRange, Kv, KvError, Outcome, Watcher, Write, decode_counter};
use runtime::{Clock, RealClock};
use types::{BatchId, ErrorKind, SessionId, UnixMillis};

use super::{Client, Profile, path};
use crate::linear::{self, Options};

/// Takes the server of an engine away and brings it back.
#[async_trait::async_trait]
pub trait Switch: Send + Sync + 'static {
    /// Nothing can be reached any more when this is done.
    async fn take_away(&self);

    /// The server is there again when this is done; the engine may need a while to find it.
    async fn bring_back(&self);
}

/// How long anything may take that must end at all.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two tries of what must work again.
const PAUSE: Duration = Duration::from_millis(50);

/// Checks what holds while the server is away and afterwards, on stores that `make` returns: each call an
/// empty one that can be reached, and its switch.
///
/// The store's own deadlines must be shorter than a minute.
///
/// # Panics
/// When a promise is broken.
pub async fn away<F, Fut>(make: F)
where
    F: Fn() -> Fut,
    Fut: Future<Output = (Arc<dyn Kv>, Arc<dyn Switch>)>,
{
    let (store, switch) = make().await;
    nothing_is_served_and_everything_comes_back(store, &*switch).await;
    let (store, switch) = make().await;
    histories_stay_linearizable(store, switch).await;
}

/// What must end, in time.
async fn in_time<T>(what: &str, call: impl Future<Output = T>) -> T {
    let clock = RealClock::new();
    tokio::select! {
        biased;
        answer = call => answer,
        () = clock.sleep(PATIENCE) => panic!("{what} hangs"),
    }
}

async fn is_refused<T>(what: &str, call: impl Future<Output = Result<T, KvError>>) {
    match in_time(what, call).await {
        Ok(_) => panic!("{what} answered while the server was away"),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{what}: {error:?}"),
    }
}

/// Repeats what must work again some time after the server is back.
async fn again<T, F, Fut>(what: &str, call: F) -> T
where
    F: Fn() -> Fut,
    Fut: Future<Output = Result<T, KvError>>,
{
    let clock = RealClock::new();
    in_time(what, async {
        loop {
            match call().await {
                Ok(answer) => return answer,
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "{what}: {error:?}");
                }
            }
            clock.sleep(PAUSE).await;
        }
    })
    .await
}

fn add(counter: &Key) -> Batch {
    let mut batch = Batch::default();
    batch.write(Write::Add(counter.clone(), 1));
    batch
}

/// Repeats a batch until it is known what became of it.
async fn resolve(store: &dyn Kv, id: BatchId, batch: &Batch) -> Outcome {
    again("a repeated batch", || async {
        match store.commit(id, batch.clone()).await {
            Ok(Outcome::Unknown) => Err(KvError::Unavailable("not known yet".to_owned())),
            other => other,
        }
    })
    .await
}

/// Sends three batches at once; returns the ids of those whose outcome is unknown.
async fn commit_while_away(client: &Client, counter: &Key) -> Vec<BatchId> {
    let commit = |id| async move {
        match in_time("commit", client.store.commit(id, add(counter))).await {
            Ok(Outcome::Unknown) => Some(id),
            Ok(other) => panic!("a commit was {other:?} while the server was away"),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}");
                None
            }
        }
    };
    let commits = (0..3).map(|_| commit(client.next_id()));
    futures::future::join_all(commits).await.into_iter().flatten().collect()
}

async fn nothing_is_served_and_everything_comes_back(store: Arc<dyn Kv>, switch: &dyn Switch) {
    let client = Client::open(store.clone(), 1, Profile::default()).await;
    let (key, counter) = (path("/w/key"), path("/counter"));
    client.put(&key, "before").await;
    client.must(add(&counter)).await;
    let snapshot = store.snapshot().await.expect("a snapshot");
    let after = store.revision().await.expect("the store answers");
    let mut watcher = store.watch(&path("/w/"), after).await.expect("watches");

    switch.take_away().await;
    is_refused("get", store.get(&key)).await;
    // Each call may wait for the store's deadline, so they wait together.
    let (range, other) = (KeyRange::prefix(&path("/w/")), SessionId::new(0xaaaa));
    let old_read = async {
        // A snapshot may answer from what is at hand, but then with what it always showed.
        if let Ok(found) = in_time("a snapshot's get", snapshot.get(&key)).await {
            assert_eq!(found.map(|found| found.value).as_deref(), Some(&b"before"[..]));
        }
    };
    let (doubtful, ..) = futures::join!(
        commit_while_away(&client, &counter),
        is_refused("multi-get", store.multi_get(std::slice::from_ref(&key))),
        is_refused("scan", store.scan(&range, 10, kv::Direction::Forward)),
        is_refused("revision", store.revision()),
        is_refused("snapshot", store.snapshot()),
        is_refused("sessions", store.sessions()),
        is_refused("open session", store.open_session(other, "away", UnixMillis(1))),
        old_read,
    );

    switch.bring_back().await;
    let found = again("get", || store.get(&key)).await;
    assert_eq!(found.map(|found| found.value).as_deref(), Some(&b"before"[..]));
    let mut added = 1;
    for id in doubtful {
        match resolve(&*store, id, &add(&counter)).await {
            Outcome::Committed(_) => added += 1,
            other => panic!("a doubtful batch was {other:?} in the end"),
        }
    }
    let id = client.next_id();
    assert!(matches!(resolve(&*store, id, &add(&counter)).await, Outcome::Committed(_)));
    let found = again("get", || store.get(&counter)).await.expect("is there");
    assert_eq!(decode_counter(&found.value), Some(added + 1), "a batch was doubled or lost");
    again("open session", || store.open_session(SessionId::new(0xbbbb), "back", UnixMillis(1)))
        .await;
    let mut change = Batch::default();
    change.put(key.clone(), "after");
    let id = client.next_id();
    assert!(matches!(resolve(&*store, id, &change).await, Outcome::Committed(_)));
    match in_time("a watcher of before", watch_for(&mut watcher, &key)).await {
        Ok(event) => assert_eq!(event.value.as_deref(), Some(&b"after"[..])),
        Err(KvError::Compacted(_)) => {}
        Err(error) => panic!("a watcher neither goes on nor says that it cannot: {error:?}"),
    }
    store.close(PATIENCE).await.expect("closes");
}

async fn watch_for(watcher: &mut Box<dyn Watcher>, key: &Key) -> Result<Event, KvError> {
    loop {
        match watcher.next().await? {
            ControlFlow::Continue(events) => {
                if let Some(event) = events.into_iter().find(|event| event.key == *key) {
                    return Ok(event);
                }
            }
            ControlFlow::Break(()) => panic!("the watcher says that the store has closed"),
        }
    }
}

/// The server goes in mid-load, and comes back.
async fn histories_stay_linearizable(store: Arc<dyn Kv>, switch: Arc<dyn Switch>) {
    let (progress, mut started) = tokio::sync::watch::channel(0);
    let options = Options {
        operations: 900,
        progress: Some(progress),
        pause: Duration::from_millis(20),
        ..Options::new(77)
    };
    let run = tokio::spawn(linear::run(vec![store.clone()], options));
    for (away, back) in [(200, 212), (500, 512)] {
        let gone = runtime::until(&mut started, |started| *started >= away).await.is_ok();
        assert!(gone, "the clients stopped early");
        switch.take_away().await;
        let _ = runtime::until(&mut started, |started| *started >= back).await;
        switch.bring_back().await;
    }
    let summary = match run.await {
        Ok(summary) => summary,
        Err(failed) => std::panic::resume_unwind(failed.into_panic()),
    };
    assert!(summary.failed_calls > 0, "nobody noticed that the server was away: {summary:?}");
    assert!(summary.committed > 100, "{summary:?}");
    store.close(PATIENCE).await.expect("closes");
}
