//! What holds across slices, and so in every store.

use kv::{Batch, Direction, Guard, Key, KeyRange, Outcome, Slices, Write};
use types::Revision;

use super::{Client, at_once, data, pages, path};

/// A key in this slice, as the item of a table has it.
fn item(slice: u64, number: u64) -> Key {
    data(&[&[0x60], &[0; 8], &[(slice << 4) as u8, number as u8]])
}

pub(super) async fn no_later_commit_is_at_or_below_the_settled_revision(client: &Client) {
    let mut newest = client.put(&item(3, 0), "x").await;
    for slice in [3, 3, 9, 0, 15, 9] {
        let own = Slices::one(slice as usize);
        let settled = client.store.settled(Slices::ALL).await.expect("answers");
        let head = client.store.settled(own).await.expect("answers");
        let revision = client.put(&item(slice, 0), "x").await;
        assert!(settled <= head && head < revision, "{settled} {head} {revision}");
        assert!(client.store.settled(own).await.expect("answers") >= revision);
        newest = newest.max(revision);
    }
    client.store.settled(Slices::ALL).await.expect("answers");
    assert!(
        client.store.settled(Slices::ALL).await.expect("answers") >= newest,
        "idle heads stay low"
    );
    client.put(&item(1, 0), "x").await;
    let newest = client.store.revision().await.expect("answers");
    assert!(client.put(&item(12, 0), "x").await > newest);
}

pub(super) async fn an_ordered_commit_is_above_the_earlier_ones_of_all_slices(client: &Client) {
    client.put(&item(9, 0), "x").await;
    let earlier = client.put(&item(9, 0), "x").await;
    let mut batch = Batch { is_ordered: true, ..Batch::default() };
    batch.put(item(2, 0), "x");
    assert!(client.must(batch).await > earlier);
}

pub(super) async fn a_jump_lifts_all_slices_and_watchers_follow_it(client: &Client) {
    const FLOOR: Revision = Revision(1 << 52);
    let jump = |floor| {
        let mut batch = Batch::default();
        batch.jump_above(floor).put(path("/restored"), "x");
        batch
    };
    let before = client.put(&path("/before"), "x").await;
    let mut watcher = client.store.watch(&path("/restored"), before).await.expect("watches");
    let jumped = client.must(jump(FLOOR)).await;
    assert!(jumped > FLOOR, "{jumped}");
    let seen = watcher.next().await.expect("the history is kept").continue_value();
    assert_eq!(seen.expect("the store is open")[0].revision, jumped);
    for slice in [0, 9, 15] {
        assert!(client.put(&item(slice, 0), "x").await > jumped);
    }
    assert!(client.must(jump(Revision(1))).await > jumped, "a jump never goes back");
}

pub(super) async fn pages_cross_slices_in_order(client: &Client) {
    let (mut batch, mut keys) = (Batch::default(), Vec::new());
    for slice in [0, 1, 7, 15] {
        keys.extend((0..20).map(|number| item(slice, number)));
    }
    // Later keys in earlier slices.
    keys.extend([
        data(&[&[0x61], &[0; 8], &[0, 0, 0x70]]),
        data(&[&[0x61], &[0; 8], &[0, 1, 0x10]]),
        data(&[b"z"]),
    ]);
    keys.iter().for_each(|key| batch.writes.push(Write::Put(key.clone(), "x".into())));
    client.must(batch).await;
    for (limit, way) in
        [(7, Direction::Forward), (7, Direction::Backward), (500, Direction::Forward)]
    {
        let mut found = pages(&*client.store, &KeyRange::prefix(&data(&[])), limit, way).await;
        if way == Direction::Backward {
            found.reverse();
        }
        assert!(found.iter().map(|entry| &entry.key).eq(&keys), "{limit} {way:?}");
    }
}

/// One batch adds a reference while its blob exists, and another removes the blob while it has none.
pub(super) async fn guards_on_what_is_only_read_exclude_each_other(client: &Client) {
    for round in 0..soak::size(6, 40) {
        let blob = match round % 3 {
            0 => item(2, round),
            1 => path(&format!("/blobs/{round}")),
            _ => path(&format!("/buckets/{round}")),
        };
        client.put(&blob, "x").await;
        let outcomes = at_once(2, |role| {
            let (client, blob, reference) = (client.clone(), blob.clone(), item(13, round));
            async move {
                let mut batch = Batch::default();
                match role {
                    0 => batch.guard(Guard::Exists(blob)).put(reference, "x"),
                    _ => batch
                        .guard(Guard::EmptyRange(KeyRange::prefix(&reference)))
                        .write(Write::Delete(blob)),
                };
                client.commit(batch).await
            }
        })
        .await;
        assert_eq!(
            outcomes.iter().filter(|outcome| **outcome == Outcome::Conflict(0)).count(),
            1,
            "{outcomes:?}"
        );
    }
}
