//! What a stream tells, and for how long.

use std::time::Duration;

use runtime::SimClock;
use tenancy::action::{DescribeStream, GetRecords, GetShardIterator, UpdateTable};

use super::*;
use crate::StreamError;
use crate::settings::{Changes, View};

const DAY: Duration = Duration::from_secs(24 * 3600);

async fn with_stream(bench: &Bench, view: View) {
    let proof = bench.may("music");
    let made = bench.engine.create_table(proof, &plain(), Settings::default(), Some(view)).await;
    assert_eq!(made.expect("made").table.settings.stream().map(|stream| stream.view), Some(view));
}

/// All that a stream tells from there on, by pages of `max`, and where it ends.
pub(super) async fn told(
    bench: &Bench,
    stream: u16,
    from: Position,
    max: usize,
) -> (Vec<Change>, Option<Position>) {
    let (mut next, mut changes, mut before) = (Some(from), Vec::new(), from);
    let proof = bench.may::<DescribeStream>("music");
    let table = bench.engine.table_of_stream(proof).await.expect("it is there").id;
    while let Some(from) = next {
        let proof = bench.may::<GetRecords>("music");
        let page =
            bench.engine.read_stream(proof, (table, stream), from, max).await.expect("is read");
        assert!(page.changes.len() <= max);
        for (at, _) in &page.changes {
            assert!(*at >= before, "in their order");
            before = at.next();
        }
        let is_empty = page.changes.is_empty();
        changes.extend(page.changes.into_iter().map(|(_, change)| change));
        next = page.next;
        if is_empty {
            break;
        }
    }
    (changes, next)
}

#[tokio::test]
async fn a_stream_tells_every_change_once_and_in_order() {
    let bench = Bench::new().await;
    with_stream(&bench, View::NewAndOldImages).await;
    let key = || item([("pk", text("a"))]);
    for _ in 0..3 {
        bench.update(key(), "ADD n :n", item([(":n", number(1))])).await.expect("it adds");
    }
    let same = bench.get(key()).await.expect("is there");
    bench.put(same).await;
    bench.engine.delete_item(bench.may("music"), key(), None).await.expect("it goes");
    for max in [1, 2, 100] {
        let (changes, next) = told(&bench, 0, Position::default(), max).await;
        let kinds: Vec<ChangeKind> = changes.iter().map(|change| change.kind).collect();
        let expected =
            [ChangeKind::Insert, ChangeKind::Modify, ChangeKind::Modify, ChangeKind::Remove];
        assert_eq!(kinds, expected, "what changes nothing is not told");
        let count = |item: &Option<Item>| item.as_ref().map(|item| item[&"n".to_owned()].clone());
        let images: Vec<_> = changes.iter().map(|c| (count(&c.old), count(&c.new))).collect();
        let n = |count| Some(number(count));
        assert_eq!(images, [(None, n(1)), (n(1), n(2)), (n(2), n(3)), (n(3), None)]);
        assert!(changes.iter().all(|change| change.keys == key() && !change.by_service));
        assert!(next.is_some(), "more may come");
    }
    let table = bench.engine.table_of_stream(bench.may("music")).await.expect("it is there").id;
    let end = bench.engine.end_of_stream(bench.may::<GetShardIterator>("music"), (table, 0)).await;
    let end = end.expect("answers");
    assert_eq!(told(&bench, 0, end, 9).await.0, []);
    bench.put(key()).await;
    assert_eq!(told(&bench, 0, end, 9).await.0.len(), 1);
}

#[tokio::test]
async fn changes_that_share_a_commit_are_told_one_by_one() {
    let bench = Arc::new(Bench::new().await);
    with_stream(&bench, View::NewImage).await;
    let adds = (0..64).map(|_| {
        let bench = bench.clone();
        async move {
            let one = item([(":n", number(1))]);
            bench.update(item([("pk", text("a"))]), "ADD n :n", one).await.expect("it adds");
        }
    });
    futures::future::join_all(adds).await;
    let (changes, _) = told(&bench, 0, Position::default(), 1000).await;
    let counts: Vec<Value> = changes
        .iter()
        .map(|change| change.new.as_ref().expect("told")[&"n".to_owned()].clone())
        .collect();
    assert_eq!(counts, (1..=64).map(number).collect::<Vec<_>>());
    assert!(changes.iter().all(|change| change.old.is_none()));
}

#[tokio::test]
async fn changes_that_take_each_other_back_are_told() {
    let bench = Bench::new().await;
    with_stream(&bench, View::KeysOnly).await;
    let key = || item([("pk", text("a"))]);
    // On one thread both wait for the same commit.
    let put = bench.put(key());
    let delete = bench.engine.delete_item(bench.may("music"), key(), None);
    let (_, deleted) = futures::join!(put, delete);
    deleted.expect("it goes");
    let (changes, _) = told(&bench, 0, Position::default(), 9).await;
    let kinds: Vec<ChangeKind> = changes.iter().map(|change| change.kind).collect();
    assert_eq!(kinds, [ChangeKind::Insert, ChangeKind::Remove]);
}

#[tokio::test]
async fn a_stream_and_an_index_may_begin_together() {
    let bench = Bench::new().await;
    bench.create("music", &plain()).await;
    bench.put(item([("pk", text("a")), ("g", text("x"))])).await;
    let index = IndexSpec {
        name: "by-g".to_owned(),
        keys: vec![("g".to_owned(), KeyRole::Partition)],
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let attributes = vec![("g".to_owned(), KeyKind::String)];
    let changes = Changes {
        stream: Some(Some(View::NewImage)),
        index: Some(IndexChange::Add { index, attributes }),
        ..Changes::default()
    };
    let updated = bench.engine.update_table(bench.may::<UpdateTable>("music"), &changes).await;
    updated.expect("both begin");
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    let table = bench.engine.describe_table(bench.may("music")).await.expect("is there").table;
    assert!(table.settings.stream().is_some());
    assert!(table.definition.global.iter().all(|index| !index.is_filling));
}

#[tokio::test]
async fn the_largest_items_are_told_whole() {
    let bench = Bench::new().await;
    with_stream(&bench, View::NewAndOldImages).await;
    let large =
        |letter: &str| item([("pk", text("a")), ("x", text(letter.repeat(400 * 1024 - 10)))]);
    let puts = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
    futures::future::join_all(puts.map(|letter| bench.put(large(letter)))).await;
    let (changes, _) = told(&bench, 0, Position::default(), 1000).await;
    assert_eq!(changes.len(), puts.len());
    for (before, after) in changes.iter().zip(changes.iter().skip(1)) {
        assert!(before.new.is_some() && before.new == after.old);
    }
}

#[tokio::test]
async fn changes_are_kept_for_a_day_and_a_stream_that_has_ended_too() {
    let clock = Arc::new(SimClock::default());
    clock.advance(10 * DAY);
    let bench = Bench::with_clock(clock.clone()).await;
    with_stream(&bench, View::KeysOnly).await;
    let put = async |key: &str| bench.put(item([("pk", text(key))])).await;
    put("a").await;
    clock.advance(DAY / 2);
    put("b").await;
    let change = async |stream| {
        let changes = Changes { stream: Some(stream), ..Changes::default() };
        bench.engine.update_table(bench.may::<UpdateTable>("music"), &changes).await
    };
    let tend = async || while bench.engine.tend_indexes().await.expect("it goes on") > 0 {};
    assert!(change(Some(View::NewImage)).await.is_err(), "there is one already");
    tend().await;
    assert_eq!(told(&bench, 0, Position::default(), 9).await.0.len(), 2);
    clock.advance(DAY / 2 + Duration::from_secs(1));
    tend().await;
    let (changes, _) = told(&bench, 0, Position::default(), 9).await;
    assert_eq!(changes.iter().map(|c| &c.keys).collect::<Vec<_>>(), [&item([("pk", text("b"))])]);
    change(None).await.expect("it ends");
    assert!(change(None).await.is_err(), "there is none");
    put("c").await;
    let (changes, next) = told(&bench, 0, Position::default(), 9).await;
    assert_eq!((changes.len(), next), (1, None));
    change(Some(View::NewImage)).await.expect("another one begins");
    put("d").await;
    assert_eq!(told(&bench, 1, Position::default(), 9).await.0.len(), 1);
    clock.advance(DAY + Duration::from_secs(1));
    tend().await;
    let table = bench.engine.describe_table(bench.may("music")).await.expect("is there").table;
    let numbers: Vec<u16> = table.settings.streams.iter().map(|stream| stream.number).collect();
    assert_eq!(numbers, [1], "the first one is forgotten");
    assert_eq!(told(&bench, 1, Position::default(), 9).await.0.len(), 0);
}

#[tokio::test]
async fn a_change_that_a_slow_clock_has_written_is_kept_for_a_day() {
    const WEEK_MS: i64 = 7 * 24 * 3600 * 1000;
    let wall = Arc::new(SimClock::default());
    let bench = Bench::with_clock(Arc::new(ProvenClock::new(wall.clone(), None))).await;
    with_stream(&bench, View::KeysOnly).await;
    wall.jump_wall_ms(-WEEK_MS);
    bench.put(item([("pk", text("a"))])).await;
    wall.jump_wall_ms(WEEK_MS);
    wall.advance(DAY / 2);
    while bench.engine.tend_indexes().await.expect("it goes on") > 0 {}
    assert_eq!(told(&bench, 0, Position::default(), 9).await.0.len(), 1);
}

#[tokio::test]
async fn a_consumer_that_missed_nothing_resumes_after_any_time() {
    let clock = Arc::new(SimClock::default());
    clock.advance(10 * DAY);
    let bench = Bench::with_clock(clock.clone()).await;
    with_stream(&bench, View::KeysOnly).await;
    let put = async |key: &str| bench.put(item([("pk", text(key))])).await;
    let tend = async || while bench.engine.tend_indexes().await.expect("it goes on") > 0 {};
    let table = bench.engine.describe_table(bench.may("music")).await.expect("is there").table.id;
    let read = async |from| {
        let proof = bench.may::<GetRecords>("music");
        bench.engine.read_stream(proof, (table, 0), from, 9).await
    };
    let can_resume = async |at, has_read| {
        let proof = bench.may::<GetShardIterator>("music");
        bench.engine.can_resume_stream(proof, (table, 0), at, has_read).await.expect("answers")
    };
    put("a").await;
    put("b").await;
    let changes = read(Position::default()).await.expect("is read").changes;
    let [a, b] = [changes[0].0, changes[1].0];
    assert!(can_resume(a, true).await && can_resume(b, true).await && can_resume(b, false).await);
    assert!(!can_resume(b.next(), true).await, "there is no such change");
    for _ in 0..2 {
        clock.advance(DAY + Duration::from_secs(1));
        tend().await;
        assert!(can_resume(b, true).await, "it has all that there was");
        assert!(!can_resume(b, false).await && !can_resume(a, true).await, "b is gone");
        assert_eq!(read(b.next()).await.expect("is read").changes, []);
        assert!(matches!(read(a.next()).await, Err(StreamError::Trimmed)), "it would miss b");
        bench.assert_clean().await;
    }
    put("c").await;
    assert!(can_resume(b, true).await);
    let changes = read(b.next()).await.expect("is read").changes;
    assert_eq!(changes.len(), 1);
    assert_eq!(told(&bench, 0, Position::default(), 9).await.0.len(), 1);
    clock.advance(DAY + Duration::from_secs(1));
    tend().await;
    assert!(can_resume(changes[0].0, true).await && !can_resume(b, true).await, "c is gone, too");
    assert!(matches!(read(b.next()).await, Err(StreamError::Trimmed)));
}

#[tokio::test]
async fn a_stream_is_read_from_a_time_on() {
    let clock = Arc::new(SimClock::default());
    clock.advance(10 * DAY);
    let bench = Bench::with_clock(clock.clone()).await;
    with_stream(&bench, View::KeysOnly).await;
    let table = bench.engine.describe_table(bench.may("music")).await.expect("is there").table.id;
    let since = async |time| {
        let proof = bench.may::<GetShardIterator>("music");
        let found =
            bench.engine.stream_position_at(proof, (table, 0), time).await.expect("answers");
        told(&bench, 0, found, 100).await.0.len()
    };
    let begin = clock.now();
    assert_eq!(since(begin).await, 0);
    bench.create("notes", &plain()).await;
    for pk in 0..20 {
        bench.put(item([("pk", text(pk))])).await;
        for note in 0..pk % 4 {
            let note = item([("pk", text(note))]);
            bench.engine.put_item(bench.may("notes"), note, None).await.expect("it is put");
        }
        clock.advance(Duration::from_secs(10));
    }
    for (seconds, left) in [(0, 20), (1, 19), (10, 19), (95, 10), (190, 1), (191, 0), (1000, 0)] {
        assert_eq!(since(UnixMillis(begin.0 + seconds * 1000)).await, left, "{seconds} s");
    }
}

#[tokio::test]
async fn what_expires_is_told_as_the_services() {
    let bench = Bench::new().await;
    with_stream(&bench, View::OldImage).await;
    let expiry = ExpiryChange { attribute: "t".to_owned(), is_on: true };
    bench.engine.set_expiry(bench.may("music"), expiry).await.expect("set");
    let past = Runtime::real().clock.now().seconds() - 60;
    bench.put(item([("pk", text("a")), ("t", Value::Number(past.into()))])).await;
    while bench.get(item([("pk", text("a"))])).await.is_some() {
        bench.engine.tend_indexes().await.expect("it goes on");
    }
    let (changes, _) = told(&bench, 0, Position::default(), 9).await;
    let last = changes.last().expect("it went");
    assert_eq!((last.kind, last.by_service, last.old.is_some()), (ChangeKind::Remove, true, true));
}

#[tokio::test]
async fn a_table_has_no_more_streams_than_it_can_remember() {
    let bench = Bench::new().await;
    with_stream(&bench, View::KeysOnly).await;
    let change = async |stream| {
        let changes = Changes { stream: Some(stream), ..Changes::default() };
        bench.engine.update_table(bench.may::<UpdateTable>("music"), &changes).await
    };
    for _ in 1..crate::settings::STREAMS_MAX {
        change(None).await.expect("it ends");
        change(Some(View::KeysOnly)).await.expect("another one begins");
    }
    change(None).await.expect("it ends");
    let refused = change(Some(View::KeysOnly)).await.expect_err("too many");
    assert!(matches!(refused, crate::UpdateTableError::TooManyStreams), "{refused}");
}
