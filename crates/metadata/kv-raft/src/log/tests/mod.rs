//! What the log promises, without faults; the other modules bring them.

mod damage;
mod formats;
mod model;
mod suite;
mod walk;

use std::path::Path;
use std::sync::Arc;

use proptest::prelude::*;
use runtime::Runtime;
use runtime::disk::{Disk, RealDisk, SimDisk};

use super::{Log, LogError, LogOptions, OpenError};
use model::*;

fn disk() -> SimDisk {
    SimDisk::new(64 << 20, 1)
}

/// Asks for the acts one by one, and waits for each.
fn one_by_one(model: &mut Model, log: &Log, acts: Vec<Act>) {
    for act in acts {
        assert!(model.burst(log, vec![act]));
    }
}

#[test]
fn entries_are_there_at_once_and_after_a_start() {
    let disk = disk();
    let log = create(&disk);
    let mut model = Model::default();
    let acts = [Act::Vote(vote(1))].into_iter();
    let entries = (0..50).map(|n| Act::Append(entry(1, n, 100 * n as usize)));
    for act in acts.chain(entries) {
        assert!(model.burst(&log, vec![act]));
    }
    assert_eq!(model.acked, 51);
    model.check(&log, "before the start");
    log.close_blocking();
    let log = open(&disk, 1).expect("opened");
    model.check(&log, "after it");
    assert!(log.status().segments > 10);
    one_by_one(&mut model, &log, vec![Act::Append(entry(1, 50, 10))]);
    model.check(&log, "it goes on");
}

#[test]
fn an_entry_can_be_read_before_it_is_written() {
    let log = create(&disk());
    let gate = hold(&log).expect("taken");
    log.append(vec![entry(1, 0, 9000), entry(1, 1, 9)], Box::new(|_| ())).expect("taken");
    assert_eq!(log.read_now(0..2, u64::MAX), Some(vec![entry(1, 0, 9000), entry(1, 1, 9)]));
    assert_eq!(log.read_now(0..2, 10), Some(vec![entry(1, 0, 9000)]), "one at least");
    log.truncate(Some(id(1, 0))).expect("taken");
    log.append(vec![entry(2, 1, 7)], Box::new(|_| ())).expect("taken");
    assert_eq!(log.read_now(1..9, u64::MAX), Some(vec![entry(2, 1, 7)]));
    drop(gate);
}

#[test]
fn what_waits_for_the_disk_is_seen() {
    let disk = disk();
    let (log, mut model) = (create(&disk), Model::default());
    one_by_one(&mut model, &log, vec![Act::Vote(vote(1)), Act::Append(entry(1, 0, 9))]);
    assert_eq!(log.behind(), None);
    disk.stall(None);
    let (done, told) = std::sync::mpsc::channel::<()>();
    let appended = log.append(vec![entry(1, 1, 9)], Box::new(move |_| drop(done)));
    appended.expect("taken");
    let before = log.behind();
    assert!(before.is_some());
    log.save_committed(id(1, 0)).expect("taken");
    assert_eq!(log.behind(), before, "nothing has moved");
    disk.wake();
    assert!(told.recv().is_err(), "it was answered");
    assert_eq!(log.behind(), None);
}

#[test]
fn what_is_queued_travels_together() {
    let disk = disk();
    let log = create(&disk);
    let before = log.status();
    let entries: Vec<Act> = (0..20).map(|n| Act::Append(entry(1, n, 100))).collect();
    let mut model = Model::default();
    assert!(model.burst(&log, [vec![Act::Vote(vote(1))], entries].concat()));
    let status = log.status();
    assert_eq!((status.syncs - before.syncs, status.payload_bytes), (1, 2000));
    assert_eq!(status.written_bytes, 64 + 20 * (64 + 104));
}

#[test]
fn small_groups_overwrite_zeroes_and_a_closed_log_has_none() {
    let disk = disk();
    let (log, mut model) = (create(&disk), Model::default());
    let path = Path::new(DIR).join("0000000000000001.log");
    let file_len = |disk: &SimDisk| contents(disk, &path).len();
    one_by_one(&mut model, &log, vec![Act::Vote(vote(1))]);
    let blank_end = 512 + 64 + SMALL.blank_bytes as usize;
    for index in 0..5 {
        one_by_one(&mut model, &log, vec![Act::Append(entry(1, index, 40))]);
        assert_eq!(file_len(&disk), blank_end);
    }
    let (cut, records_end) = (disk.fork(1), 512 + 64 + 5 * (64 + 40));
    let recovered = open(&cut, 1).expect("opened");
    model.clone().check(&recovered, "after a power cut");
    assert_eq!(file_len(&cut), records_end);
    log.close_blocking();
    assert_eq!(file_len(&disk), records_end + 64, "the mark ends the file");
}

#[test]
fn a_disk_without_room_for_the_zeroes_takes_the_records() {
    let disk = SimDisk::new(64 << 10, 1);
    let options = LogOptions { segment_bytes: 1 << 20, blank_bytes: 128 << 10, ..SMALL };
    let (files, runtime) = (Arc::new(disk.clone()), Runtime::simulated(1));
    let log = Log::create(files, &runtime, Path::new(DIR), STAMP, options).expect("created");
    let mut model = Model::default();
    one_by_one(&mut model, &log, vec![Act::Vote(vote(1)), Act::Append(entry(1, 0, 40))]);
    model.check(&open(&disk.fork(1), 1).expect("opened"), "after a power cut");
}

#[test]
fn old_entries_come_from_files_and_memory_is_bounded() {
    let log = create(&disk());
    let mut model = Model::default();
    one_by_one(&mut model, &log, vec![Act::Vote(vote(1))]);
    one_by_one(&mut model, &log, (0..200).map(|n| Act::Append(entry(1, n, 90))).collect());
    assert!(log.status().recent_bytes <= SMALL.recent_bytes, "{:?}", log.status());
    assert_eq!(log.read_now(0..10, u64::MAX), None);
    assert!(log.read_now(195..300, u64::MAX).is_some_and(|entries| entries.len() == 5));
    for (from, end) in [(0, 1), (7, 60), (180, 200), (199, 500), (50, 50), (300, 400)] {
        let found = log.read(from..end, u64::MAX).expect("readable");
        let expected: Vec<_> = (from..end.min(200)).map(|n| entry(1, n, 90)).collect();
        assert_eq!(found, expected, "{from}..{end}");
    }
    let some = log.read(3..200, 300).expect("readable");
    assert_eq!(some, (3..7).map(|n| entry(1, n, 90)).collect::<Vec<_>>());
}

#[test]
fn purging_gives_room_back_and_is_remembered() {
    let disk = disk();
    let log = create(&disk);
    let mut model = Model::default();
    one_by_one(&mut model, &log, vec![Act::Vote(vote(3))]);
    one_by_one(&mut model, &log, (0..99).map(|n| Act::Append(entry(3, n, 500))).collect());
    let before = files(&disk).len();
    one_by_one(&mut model, &log, vec![Act::Purge(id(3, 90))]);
    model.check(&log, "purged");
    let left = files(&disk);
    assert!(before > 10 && left.len() <= 3, "{before} files, then {}", left.len());
    assert_eq!(log.status().segments, left.len());
    log.close_blocking();
    let log = open(&disk, 2).expect("opened");
    model.check(&log, "purged, after a start");
    one_by_one(&mut model, &log, vec![Act::Purge(id(5, 1000)), Act::Vote(vote(5))]);
    model.check(&log, "everything is purged, and more");
    one_by_one(&mut model, &log, vec![Act::Append(entry(5, 1001, 5))]);
    log.close_blocking();
    model.check(&open(&disk, 3).expect("opened"), "it goes on behind that");
}

#[test]
fn what_is_committed_is_remembered_with_what_follows() {
    let disk = disk();
    let log = create(&disk);
    let mut model = Model::default();
    one_by_one(&mut model, &log, vec![Act::Vote(vote(1)), Act::Append(entry(1, 0, 5))]);
    log.save_committed(id(1, 0)).expect("taken");
    one_by_one(&mut model, &log, vec![Act::Append(entry(1, 1, 5))]);
    disk.crash(1);
    drop(log);
    let log = open(&disk, 1).expect("opened");
    assert_eq!(log.state().committed, Some(id(1, 0)));
    log.save_committed(id(1, 1)).expect("taken");
    log.close_blocking();
    let log = open(&disk, 2).expect("opened");
    assert_eq!(log.state().committed, Some(id(1, 1)), "an orderly end writes it, too");
    log.save_committed(id(1, 7)).expect("taken");
    assert_eq!(log.state().committed, None, "of what is not here nothing is known");
}

#[test]
fn what_no_log_can_hold_is_refused_and_changes_nothing() {
    let log = create(&disk());
    let mut model = Model::default();
    let acts = vec![Act::Vote(vote(2)), Act::Append(entry(2, 5, 1)), Act::Append(entry(2, 6, 1))];
    one_by_one(&mut model, &log, acts);
    let misuse = |outcome: Result<(), LogError>| {
        assert!(matches!(outcome, Err(LogError::Misuse(_))), "{outcome:?}");
    };
    misuse(log.append(vec![entry(2, 8, 1)], Box::new(|_| panic!("never called"))));
    misuse(log.append(vec![entry(2, 7, 1), entry(1, 8, 1)], Box::new(|_| panic!("never called"))));
    assert_eq!(log.truncate(Some(id(2, 7))), Ok(()), "nothing to cut");
    log.purge(id(2, 5)).expect("taken");
    model.acts.push(Act::Purge(id(2, 5)));
    misuse(log.truncate(None));
    misuse(log.truncate(Some(id(2, 4))));
    one_by_one(&mut model, &log, vec![Act::Truncate(Some(id(2, 5)))]);
    model.check(&log, "as before");
}

#[test]
fn a_closed_log_takes_nothing() {
    let disk = disk();
    let log = create(&disk);
    let refused = open(&disk, 1).err();
    assert_eq!(refused, Some(OpenError::InUse { dir: DIR.into() }));
    log.shared.shut();
    let outcome = log.save_vote(vote(1), Box::new(|_| panic!("never called")));
    assert_eq!(outcome, Err(LogError::Closed));
    log.close_blocking();
    open(&disk, 1).expect("the lock is free");
}

#[tokio::test]
async fn closing_waits_until_the_files_are_free() {
    let disk = disk();
    let log = create(&disk);
    log.save_vote(vote(1), Box::new(|outcome| assert_eq!(outcome, Ok(())))).expect("taken");
    log.close().await;
    let log = open(&disk, 1).expect("the lock is free");
    assert_eq!(log.state().vote, Some(vote(1)));
}

#[test]
fn a_log_is_made_once() {
    let disk = disk();
    assert_eq!(open(&disk, 1).err(), Some(OpenError::Missing { dir: DIR.into() }));
    let make = || {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        Log::create(disk, &Runtime::simulated(1), Path::new(DIR), STAMP, SMALL)
    };
    let log = make().expect("made");
    assert_eq!(make().err(), Some(OpenError::InUse { dir: DIR.into() }));
    // A power cut: nothing was ever promised.
    disk.crash(1);
    drop(log);
    let log = make().expect("made again");
    log.close_blocking();
    assert_eq!(make().err(), Some(OpenError::Exists { dir: DIR.into() }));
    open(&disk, 1).expect("opened");
}

#[test]
fn on_a_real_disk_it_is_the_same() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("log");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let runtime = Runtime::real();
    let log = Log::create(disk.clone(), &runtime, &path, STAMP, SMALL).expect("created");
    let (mut model, rolls) = (Model::default(), Rolls::new(5));
    for _ in 0..20 {
        let acts = rolls.acts(&model, 9);
        assert!(model.burst(&log, acts));
        model.check(&log, "before a start");
    }
    log.close_blocking();
    let log = Log::open(disk, &runtime, &path, STAMP, LogOptions::default()).expect("opened");
    model.check(&log, "after a start");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, ..ProptestConfig::default() })]

    /// Any acts, in groups of any size, with a start now and then.
    #[test]
    fn it_holds_what_the_simplest_log_holds(seed: u64, groups in 1u64..25) {
        let disk = disk();
        let (mut log, mut model, rolls) = (create(&disk), Model::default(), Rolls::new(seed));
        for group in 0..groups {
            let acts = rolls.acts(&model, 1 + rolls.below(12));
            prop_assert!(model.burst(&log, acts));
            prop_assert_eq!(model.acked, model.acts.len());
            if rolls.below(4) == 0 {
                log.close_blocking();
                log = open(&disk, group).expect("opened");
            }
            model.check(&log, "at every step");
            prop_assert_eq!(model.acked, model.acts.len());
        }
    }
}
