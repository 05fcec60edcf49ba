//! Keys, values and limits.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kv::engine::PAGE_BYTES;
use kv::{Batch, Direction, Guard, Key, KeyRange, KvError, Outcome, Write};
use types::{ErrorKind, limits};

use super::{Client, Profile, data, pages, path, under};

pub(super) async fn keys_are_ordered_by_their_bytes(client: &Client) {
    let mut suffixes: BTreeSet<Vec<u8>> =
        [&b""[..], b"\0", b"\0\0", b"\xff", b"\xff\xff", b"a", b"a\0", b"a\xff", b"b"]
            .map(<[u8]>::to_vec)
            .into();
    while suffixes.len() < 400 {
        let len = client.below(6) as usize;
        suffixes.insert(client.bytes(len));
    }
    let mut shuffled: Vec<&Vec<u8>> = suffixes.iter().collect();
    for index in (1..shuffled.len()).rev() {
        shuffled.swap(index, client.below(index as u64 + 1) as usize);
    }
    for some in shuffled.chunks(50) {
        let mut batch = Batch::default();
        for suffix in some {
            batch.put(data(&[b"k", suffix]), Bytes::copy_from_slice(suffix));
        }
        client.must(batch).await;
    }
    client.put(&data(&[b"j"]), "before").await;
    client.put(&data(&[b"l"]), "behind").await;
    let forward = pages(&*client.store, &under(b"k"), 64, Direction::Forward).await;
    let expected: Vec<Key> = suffixes.iter().map(|suffix| data(&[b"k", suffix])).collect();
    let keys: Vec<Key> = forward.iter().map(|entry| entry.key.clone()).collect();
    assert_eq!(keys, expected);
    for (entry, suffix) in forward.iter().zip(&suffixes) {
        assert_eq!(entry.value, suffix);
    }
    let mut backward = pages(&*client.store, &under(b"k"), 64, Direction::Backward).await;
    backward.reverse();
    assert_eq!(backward, forward);
}

pub(super) async fn the_longest_keys_are_told_apart(client: &Client) {
    let longest = |last: &[u8]| {
        let fixed = data(&[]).as_bytes().len();
        let common = vec![0xff; limits::KV_KEY_MAX_BYTES - fixed - 2];
        data(&[&common[..], last])
    };
    // In order: a prefix comes before what it begins.
    let endings: [&[u8]; 9] =
        [b"", b"\0", b"\0\0", b"\0\x01", b"\0\xff", b"\x01", b"a\0", b"\xff\0", b"\xff\xff"];
    let keys: Vec<Key> = endings.iter().map(|ending| longest(ending)).collect();
    for (number, key) in keys.iter().enumerate().rev() {
        client.put(key, format!("{number}")).await;
    }
    for (number, key) in keys.iter().enumerate() {
        assert_eq!(client.value(key).await, Some(format!("{number}").into()));
    }
    let all = under(b"\xff");
    for direction in [Direction::Forward, Direction::Backward] {
        let mut found = pages(&*client.store, &all, 2, direction).await;
        if direction == Direction::Backward {
            found.reverse();
        }
        assert!(found.iter().map(|entry| &entry.key).eq(&keys), "{direction:?}");
    }
    // From behind a longest key on; and a range that holds exactly one.
    for (number, key) in keys.iter().enumerate() {
        let rest = all.starting_at(key.successor()).expect("a range");
        assert_eq!(client.all(&rest).await.len(), keys.len() - number - 1);
        let alone = KeyRange::new(key.clone(), key.successor()).expect("a range");
        assert_eq!(client.all(&alone).await.len(), 1);
    }
    let mut batch = Batch::default();
    batch.guard(Guard::EmptyRange(all.clone())).put(path("/empty"), "");
    assert_eq!(client.commit(batch).await, Outcome::Conflict(0));
    let mut batch = Batch::default();
    batch.write(Write::DeleteRange(all.ending_before(keys[8].clone()).expect("a range")));
    client.must(batch).await;
    assert_eq!(client.all(&all).await.len(), 1);
}

pub(super) async fn bare_keys_and_empty_values_are_kept(client: &Client) {
    // The shortest keys that there are.
    let keys = [path("/"), data(&[]), path("//"), data(&[b"\0"])];
    for key in &keys {
        assert_eq!(client.get(key).await, None);
        let revision = client.put(key, Bytes::new()).await;
        let found = client.get(key).await.expect("an empty value is not an absent one");
        assert_eq!((found.value.len(), found.revision), (0, revision));
        let mut batch = Batch::default();
        batch.guard(Guard::Exists(key.clone())).guard(Guard::Revision(key.clone(), revision));
        batch.put(path("/noted"), "");
        client.must(batch).await;
        let alone = KeyRange::new(key.clone(), key.successor()).expect("a range");
        assert_eq!(client.all(&alone).await.len(), 1);
    }
    let found = client.store.multi_get(&keys).await.expect("the store answers");
    assert!(found.iter().all(|found| found.as_ref().is_some_and(|found| found.value.is_empty())));
    for key in &keys {
        let mut batch = Batch::default();
        batch.write(Write::Delete(key.clone()));
        client.must(batch).await;
        assert_eq!(client.get(key).await, None);
    }
}

/// Puts of together exactly so many bytes of keys and values.
fn puts_of(name: &str, bytes: usize, value_bytes: usize) -> Batch {
    let (mut batch, mut left) = (Batch::default(), bytes);
    for number in 0.. {
        let key = path(&format!("/heavy/{name}/{number:02}"));
        let Some(room) = left.checked_sub(key.as_bytes().len()) else { break };
        let len = room.min(value_bytes);
        left = room - len;
        batch.put(key, vec![number as u8; len]);
    }
    batch
}

pub(super) async fn a_batch_at_the_limits_commits(client: &Client) {
    let profile = client.profile;
    let written = async |name: &str| {
        let range = KeyRange::prefix(&path(&format!("/heavy/{name}/")));
        // A page has room for no more. With a higher limit, an outside database may send all the rest for each page.
        let limit = PAGE_BYTES / limits::KV_VALUE_MAX_BYTES;
        let entries = pages(&*client.store, &range, limit, Direction::Forward).await;
        entries.iter().map(|entry| entry.key.as_bytes().len() + entry.value.len()).sum::<usize>()
    };
    let heavy = puts_of("own", profile.batch_bytes, profile.value_bytes);
    let expected: usize = heavy.writes.iter().map(bytes).sum();
    assert!(expected + 16 > profile.batch_bytes, "this batch is at the limit");
    client.must(heavy).await;
    assert_eq!(written("own").await, expected);
    // What is over the engine's own limits but within those of all: whole or not at all.
    if profile != Profile::default() {
        let heavy = puts_of("all", limits::KV_BATCH_MAX_BYTES, limits::KV_VALUE_MAX_BYTES);
        let expected: usize = heavy.writes.iter().map(bytes).sum();
        match client.try_commit(heavy).await {
            Ok(Outcome::Committed(_)) => assert_eq!(written("all").await, expected),
            Err(KvError::TooLarge(_)) => assert_eq!(written("all").await, 0),
            other => panic!("{other:?}"),
        }
    }
    // As many operations as there may be, half of them guards.
    let mut many = Batch::default();
    for number in 0..profile.batch_ops / 2 {
        many.guard(Guard::Absent(path(&format!("/many/{number}"))));
        many.put(path(&format!("/many/{number}")), "x");
    }
    client.must(many.clone()).await;
    assert_eq!(client.commit(many).await, Outcome::Conflict(0));
    let all = client.all(&KeyRange::prefix(&path("/many/"))).await;
    assert_eq!(all.len(), profile.batch_ops / 2);
}

fn bytes(write: &Write) -> usize {
    match write {
        Write::Put(key, value) => key.as_bytes().len() + value.len(),
        _ => 0,
    }
}

pub(super) async fn values_of_any_length_come_back(client: &Client) {
    let longest_key =
        Key::control(&"/long".repeat(1000)[..limits::KV_KEY_MAX_BYTES]).expect("a path");
    for len in [0, 1, 7, 8, 9, 4095, 70_000, client.profile.value_bytes] {
        let value = Bytes::from(client.bytes(len));
        let revision = client.put(&longest_key, value.clone()).await;
        let found = client.get(&longest_key).await.expect("is there");
        assert!(found.value == value, "a value of {len} bytes");
        assert_eq!(found.revision, revision);
    }
    assert_eq!(client.get(&path("/absent")).await, None);
}

pub(super) async fn limits_are_kept_and_nothing_is_written(client: &Client) {
    let key = path("/limit");
    let mut many = Batch::default();
    many.put(key.clone(), "x");
    for number in 0..limits::KV_BATCH_MAX_OPS {
        many.guard(Guard::Absent(path(&format!("/limit/{number}"))));
    }
    let mut long = Batch::default();
    long.put(key.clone(), vec![0; limits::KV_VALUE_MAX_BYTES + 1]);
    let mut heavy = Batch::default();
    for number in 0..=limits::KV_BATCH_MAX_BYTES / limits::KV_VALUE_MAX_BYTES {
        heavy.put(path(&format!("/limit/{number}")), vec![0; limits::KV_VALUE_MAX_BYTES]);
    }
    heavy.put(key.clone(), "x");
    for batch in [many, long, heavy] {
        let refused = client.try_commit(batch).await;
        assert!(matches!(refused, Err(KvError::TooLarge(_))), "{refused:?}");
    }
    assert_eq!(client.all(&KeyRange::prefix(&key)).await, vec![]);
}

pub(super) async fn a_closed_store_says_so(client: &Client) {
    let key = path("/closed");
    client.put(&key, "x").await;
    client.store.close(Duration::from_secs(30)).await.expect("closes");
    let unavailable = |result: Result<(), KvError>| match result {
        Ok(()) => panic!("a closed store answered"),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error:?}"),
    };
    unavailable(client.store.get(&key).await.map(drop));
    unavailable(client.store.snapshot().await.map(drop));
    unavailable(client.store.revision().await.map(drop));
    unavailable(client.store.end_session(client.session).await.map(drop));
    let mut batch = Batch::default();
    batch.put(key, "y");
    match client.try_commit(batch).await {
        Ok(Outcome::Unknown) => {}
        other => unavailable(other.map(drop)),
    }
}
