//! Watching.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use kv::{Batch, Direction, Event, Key, KeyRange, Slices, Watcher, Write};
use types::Revision;

use super::{Client, at_once, path};

/// Reads events until the one of `last`'s key.
async fn read_until(watcher: &mut Box<dyn Watcher>, last: &Key) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    loop {
        match watcher.next().await.expect("the history is kept") {
            ControlFlow::Continue(more) => {
                assert!(!more.is_empty(), "a page without events");
                events.extend(more);
            }
            ControlFlow::Break(()) => panic!("the store has not closed"),
        }
        if events.iter().any(|event| event.key == *last) {
            return events;
        }
    }
}

fn is_in_order(events: &[Event]) -> bool {
    events
        .windows(2)
        .all(|pair| (pair[0].revision, &pair[0].key) < (pair[1].revision, &pair[1].key))
}

pub(super) async fn changes_come_once_and_in_order(client: &Client) {
    client.put(&path("/w/before"), "x").await;
    let after = client.store.revision().await.expect("the store answers");
    let mut watcher = client.store.watch(&path("/w/"), after).await.expect("watches");
    let mut revisions: Vec<Revision> = at_once(16, |writer| {
        let client = client.clone();
        async move {
            let mut revisions = Vec::new();
            for round in 0..soak::size(4, 10) {
                let mut batch = Batch::default();
                batch.put(path(&format!("/w/{writer}/b")), format!("{round}"));
                batch.put(path(&format!("/w/{writer}/a")), format!("{round}"));
                batch.put(path(&format!("/x/{writer}")), "not watched");
                revisions.push(client.must(batch).await);
            }
            revisions
        }
    })
    .await
    .concat();
    revisions.sort();
    let end = path("/w/zzz");
    client.put(&end, "end").await;
    let events = read_until(&mut watcher, &end).await;
    assert!(is_in_order(&events), "events are out of order or doubled");
    assert_eq!(events.len(), 2 * revisions.len() + 1);
    for (pair, revision) in events.chunks(2).zip(&revisions) {
        assert!(pair.iter().all(|event| event.revision == *revision && event.value.is_some()));
    }
}

pub(super) async fn watchers_may_begin_in_the_past(client: &Client) {
    let key = path("/w/key");
    let first = client.put(&key, "1").await;
    let second = client.put(&key, "2").await;
    let mut batch = Batch::default();
    batch.write(Write::Delete(key.clone())).write(Write::Delete(path("/w/never")));
    let deleted = client.must(batch).await;
    let end = path("/w/zzz");
    let last = client.put(&end, "end").await;
    let event = |key: &Key, value: Option<&str>, revision| Event {
        key: key.clone(),
        value: value.map(|text| text.to_owned().into()),
        revision,
    };
    let all = [
        event(&key, Some("1"), first),
        event(&key, Some("2"), second),
        event(&key, None, deleted),
        event(&end, Some("end"), last),
    ];
    for (skip, after) in [(1, first), (2, second), (3, deleted)] {
        let mut watcher = client.store.watch(&path("/w/"), after).await.expect("watches");
        assert_eq!(read_until(&mut watcher, &end).await, all[skip..]);
    }
}

/// Writers of one key each under `/w/`, until the end key; which revision put which key.
fn writers(
    client: &Client,
    count: u64,
    rounds: u64,
) -> tokio::task::JoinHandle<Vec<(Revision, Key)>> {
    let client = client.clone();
    tokio::spawn(async move {
        let all = at_once(count, |writer| {
            let client = client.clone();
            async move {
                let mut done = Vec::new();
                for round in 0..rounds {
                    let key = path(&format!("/w/{writer}"));
                    let mut batch = Batch::default();
                    match round % 5 {
                        4 => batch.write(Write::Delete(key.clone())),
                        _ => batch.put(key.clone(), round.to_be_bytes().to_vec()),
                    };
                    batch.put(path(&format!("/x/{writer}")), "not watched");
                    done.push((client.must(batch).await, key));
                }
                done
            }
        })
        .await;
        let mut done = all.concat();
        let end = path("/w/zzz");
        done.push((client.put(&end, "end").await, end));
        done.sort();
        done
    })
}

fn as_seen(events: &[Event]) -> Vec<(Revision, Key)> {
    events.iter().map(|event| (event.revision, event.key.clone())).collect()
}

/// A watcher that is dropped after some pages, and another one from the last revision seen.
pub(super) async fn watchers_resume_without_gaps_or_doubles(client: &Client) {
    let mut after = client.store.revision().await.expect("the store answers");
    let writing = writers(client, 8, 15);
    let (end, mut seen) = (path("/w/zzz"), Vec::new());
    while !seen.iter().any(|event: &Event| event.key == end) {
        let mut watcher = client.store.watch(&path("/w/"), after).await.expect("watches");
        for _ in 0..=client.below(3) {
            match watcher.next().await.expect("the history is kept") {
                ControlFlow::Continue(events) => seen.extend(events),
                ControlFlow::Break(()) => panic!("the store has not closed"),
            }
            if seen.iter().any(|event| event.key == end) {
                break;
            }
        }
        after = seen.last().expect("pages have events").revision;
    }
    let written = writing.await.expect("the writers do not panic");
    assert_eq!(as_seen(&seen), written, "events are missing, doubled or out of order");
}

pub(super) async fn watchers_begin_while_writers_race(client: &Client) {
    let writing = writers(client, 8, 15);
    let watchers = at_once(12, |number| {
        let client = client.clone();
        async move {
            for _ in 0..number * 5 {
                tokio::task::yield_now().await;
            }
            let after = client.store.revision().await.expect("the store answers");
            let mut watcher = client.store.watch(&path("/w/"), after).await.expect("watches");
            // The end may have been before.
            let late = client.get(&path("/w/zzz")).await.is_some_and(|end| end.revision <= after);
            if late {
                (after, vec![])
            } else {
                (after, read_until(&mut watcher, &path("/w/zzz")).await)
            }
        }
    })
    .await;
    let written = writing.await.expect("the writers do not panic");
    for (after, events) in watchers {
        let behind = written.iter().filter(|(revision, _)| *revision > after);
        assert!(as_seen(&events).iter().eq(behind), "from {after} on: {events:?}");
    }
}

/// What a cache does: a snapshot, and all changes since.
pub(super) async fn a_snapshot_and_a_watch_join(client: &Client) {
    let range = KeyRange::prefix(&path("/w/"));
    let writing = writers(client, 6, 15);
    let mut caches = Vec::new();
    for _ in 0..4 {
        let settled = client.store.settled(Slices::CONTROL).await.expect("answers");
        let reader = client.store.snapshot().await.expect("a snapshot");
        let page = reader.scan(&range, 100, Direction::Forward).await.expect("answers");
        let after = if client.store.is_sliced() { settled } else { reader.revision() };
        let watcher = client.store.watch(&path("/w/"), after).await.expect("watches");
        let cache: BTreeMap<Key, _> = page
            .entries
            .into_iter()
            .map(|entry| (entry.key, (entry.value, entry.revision)))
            .collect();
        caches.push((cache, watcher));
        tokio::task::yield_now().await;
    }
    writing.await.expect("the writers do not panic");
    // So that the watchers have an end also where they began behind all that was written.
    let end = path("/w/zzzz");
    client.put(&end, "end").await;
    let held = client.all(&range).await;
    for (mut cache, mut watcher) in caches {
        for event in read_until(&mut watcher, &end).await {
            match event.value {
                Some(value) => cache.insert(event.key, (value, event.revision)),
                None => cache.remove(&event.key),
            };
        }
        let expected = held.iter().map(|entry| (&entry.key, (&entry.value, entry.revision)));
        assert!(cache.iter().map(|(key, (value, at))| (key, (value, *at))).eq(expected));
    }
}
