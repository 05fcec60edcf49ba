//! A checkpoint that is missing, damaged, too old or too new changes nothing that a drive answers.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use crate::common::*;
use runtime::disk::{Disk, Fault, SimDisk};
use shards::codec::{self, PAGE_BYTES, TRAILER_BYTES};
use shards::{DriveState, ScrubBudget, ShardHeader, Store, StoreOptions};

const FIRST_SEGMENT: &str = "/drive/segments/0000000000000001.seg";
const LARGE_BYTES: u64 = 1 << 20;

fn open_inline(disk: &SimDisk, seed: u64) -> Arc<Store> {
    let inline = StoreOptions { read_threads: 0, write_threads: 0, ..options() };
    open_with(disk, seed, StoreOptions { segment_records: 4, ..inline }).expect("opened")
}

fn contents(disk: &SimDisk, path: &str) -> Vec<u8> {
    let file = disk.open(Path::new(path), false).expect("opened");
    file.read_vec(file.len().expect("a length") as usize, 0, true).expect("read")
}

/// Replaces the checkpoint, durably.
fn set_checkpoint(disk: &SimDisk, bytes: &[u8]) {
    disk.wipe(Path::new(CHECKPOINT));
    let file = disk.create(Path::new(CHECKPOINT)).expect("created");
    file.write_at(&[IoSlice::new(bytes)], 0).expect("written");
    file.sync().expect("synced");
    disk.sync_dir(Path::new("/drive/temp")).expect("synced");
}

/// One run of a store that writes, deletes and compacts small shards.
async fn live(disk: &SimDisk, model: &mut Model, session: u64) {
    let store = open_inline(disk, session);
    let rolls = Rolls::new(session);
    for sequence in 0..10 {
        let header = shard(session, sequence, rolls.below(9000));
        model.after_put(header, &put(&store, &header).await);
        if sequence % 2 == 1 {
            let doomed = model.shards.keys().nth(rolls.below(model.shards.len() as u64) as usize);
            let id = *doomed.expect("in range");
            model.after_delete(id, &store.delete(id).await);
        }
    }
    while store.compact(1 << 20).await.expect("compacted").more {}
    store.close().await;
}

#[tokio::test]
async fn any_checkpoint_of_a_drive_goes_with_any_state_of_it() {
    let disk = sim_drive(64 << 20, 1);
    let mut model = Model::default();
    let mut states = Vec::new();
    let mut checkpoints = Vec::new();
    for session in 1..=4 {
        live(&disk, &mut model, session).await;
        states.push((disk.fork(session), model.clone()));
        checkpoints.push(contents(&disk, CHECKPOINT));
    }
    // A copy of the drive goes its own way, and gives the same numbers to other segments.
    let copy = states[0].0.fork(9);
    let mut model = states[0].1.clone();
    live(&copy, &mut model, 9).await;
    checkpoints.push(contents(&copy, CHECKPOINT));
    states.push((copy, model));
    for (state, model) in &states {
        for checkpoint in &checkpoints {
            let disk = state.fork(1);
            set_checkpoint(&disk, checkpoint);
            model.check(&open_inline(&disk, 1)).await;
        }
    }
}

#[tokio::test]
async fn a_damaged_or_cut_checkpoint_is_completed_again() {
    let whole = sim_drive(64 << 20, 1);
    let mut model = Model::default();
    live(&whole, &mut model, 1).await;
    let bytes = contents(&whole, CHECKPOINT);
    for at in (0..bytes.len()).step_by(41) {
        let mut flipped = bytes.clone();
        flipped[at] ^= 0x10;
        for damaged in [&flipped[..], &bytes[..at]] {
            let disk = whole.fork(1);
            set_checkpoint(&disk, damaged);
            model.check(&open_inline(&disk, 1)).await;
            let completed = contents(&disk, CHECKPOINT);
            model.check(&open_inline(&disk, 2)).await;
            assert!(!completed.is_empty() && contents(&disk, CHECKPOINT) == completed);
        }
    }
}

#[tokio::test]
async fn a_segment_that_changed_while_the_store_was_closed_is_read_again() {
    let disk = sim_drive(64 << 20, 1);
    let store = open_inline(&disk, 1);
    let headers: Vec<_> = (0..3).map(|number| shard(1, number, 2000)).collect();
    for header in &headers {
        put(&store, header).await.expect("committed");
    }
    store.close().await;
    // A copy from the time when it had one record, restored over it.
    disk.open(Path::new(FIRST_SEGMENT), true).and_then(|file| file.set_len(3200)).expect("cut");
    let store = open_inline(&disk, 2);
    assert_eq!(store.status().shards, 1);
    assert_eq!(list_all(&store, 10).await, headers[..1]);
}

#[tokio::test]
async fn a_file_that_another_program_removes_is_not_counted_at_the_next_start() {
    let disk = sim_drive(64 << 20, 1);
    let headers: Vec<_> = (0..3).map(|number| shard(1, number, LARGE_BYTES)).collect();
    let store = open_inline(&disk, 1);
    put(&store, &headers[0]).await.expect("committed");
    put(&store, &headers[1]).await.expect("committed");
    disk.remove(&large_path(&headers[0])).expect("removed");
    put(&store, &headers[2]).await.expect("committed");
    store.close().await;
    assert_eq!(open_inline(&disk, 2).status().shards, 2);
    disk.remove(&large_path(&headers[1])).expect("removed");
    assert_eq!(open_inline(&disk, 3).status().shards, 1);
}

/// The power fails while a scrub writes a footer again: the new pages are durable, the new length and time are not.
#[tokio::test]
async fn pages_that_are_newer_than_the_saved_fences_hide_no_shard() {
    let disk = sim_drive(64 << 20, 1);
    let store = open(&disk, 1).expect("opened");
    let mut headers: Vec<ShardHeader> = (0..100).map(|number| shard(1, number, 10)).collect();
    for header in &headers {
        put(&store, header).await.expect("committed");
    }
    store.close().await;
    let store = open(&disk, 2).expect("opened");
    assert_eq!(store.delete(headers.remove(0).id).await, Ok(true));
    store.close().await;

    let old = contents(&disk, FIRST_SEGMENT);
    let salt = codec::decode_segment_header(&old).expect("a header").salt;
    let trailer = codec::decode_trailer(&old[old.len() - TRAILER_BYTES..], salt).expect("sealed");
    let scrubbed = disk.fork(1);
    assert!(scrubbed.corrupt(Path::new(FIRST_SEGMENT), trailer.pages_offset, 1));
    let budget = ScrubBudget { bytes: u64::MAX, shards: usize::MAX };
    open_inline(&scrubbed, 3).scrub(None, budget).await.expect("scrubbed");
    let new = contents(&scrubbed, FIRST_SEGMENT);
    for at in (trailer.pages_offset as usize..).take(2 * PAGE_BYTES) {
        disk.corrupt(Path::new(FIRST_SEGMENT), at as u64, old[at] ^ new[at]);
    }

    let store = open_inline(&disk, 4);
    // This one has moved from the second page to the first.
    assert_whole(&store, &headers[codec::PAGE_ENTRIES - 1]).await;
    assert_eq!(list_all(&store, 200).await, headers);
}

#[tokio::test]
async fn outdated_entries_are_dropped_and_a_power_cut_meanwhile_loses_nothing() {
    let bloated = sim_drive(64 << 20, 1);
    let mut model = Model::default();
    live(&bloated, &mut model, 1).await;
    let entries = contents(&bloated, CHECKPOINT);
    set_checkpoint(&bloated, &entries.repeat((140 << 10) / entries.len() + 2));
    for after in 0.. {
        let disk = bloated.fork(after);
        let store = open_inline(&disk, 2);
        let start = disk.calls();
        disk.inject(Fault { call: None, after, error: io::ErrorKind::Other, forever: true });
        assert_eq!(store.status().state, DriveState::Up, "a cache that fails spoils no drive");
        let is_finished = disk.calls() <= start + after;
        disk.heal();
        assert_eq!(contents(&disk, CHECKPOINT).len() <= entries.len(), is_finished);
        drop(store);
        disk.crash(after);
        let store = open_inline(&disk, 3);
        assert!(leftovers(&disk).is_empty());
        model.check(&store).await;
        if is_finished {
            break;
        }
    }
}

#[tokio::test]
async fn the_checkpoint_of_a_running_store_stays_small() {
    let disk = sim_drive(64 << 20, 1);
    let store = open_inline(&disk, 1);
    for sequence in 0..1500 {
        let header = shard(1, sequence, 10);
        put(&store, &header).await.expect("committed");
        assert_eq!(store.delete(header.id).await, Ok(true));
    }
    assert!(contents(&disk, CHECKPOINT).len() < 132 << 10);
}
