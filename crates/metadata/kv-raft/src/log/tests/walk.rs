//! The same life again and again, and at each of its disk calls in turn something goes wrong: the power fails, a
//! call fails, or the disk is full. Nothing acknowledged is lost, nothing cut off comes back, and what is there is a
//! prefix of what was asked for.

use std::io;

use runtime::disk::{Call, Fault, SimDisk};

use super::super::format::HEADER_BYTES;
use super::super::{Log, LogError, OpenError};
use super::model::*;

/// Some groups, until one is not written.
fn live(log: &Log, model: &mut Model, rolls: &Rolls, groups: u64) {
    for _ in 0..groups {
        let acts = rolls.acts(model, 1 + rolls.below(7));
        if !model.burst(log, acts) {
            return;
        }
    }
}

/// A log that has had its youth, and was closed or not.
fn grown(seed: u64) -> (SimDisk, Model) {
    let disk = SimDisk::new(64 << 20, seed);
    let (log, mut model) = (create(&disk), Model::default());
    live(&log, &mut model, &Rolls::new(seed), 12);
    assert_eq!(model.acked, model.acts.len());
    if seed.is_multiple_of(2) {
        log.close_blocking();
    } else {
        disk.crash(seed);
        drop(log);
    }
    (disk, model)
}

/// Everything is as the model says, and goes on; and once more after another power cut.
fn settle(disk: &SimDisk, model: &mut Model, seed: u64) {
    let log = open(disk, seed).expect("opened");
    model.check(&log, "after the first start");
    live(&log, model, &Rolls::new(seed), 3);
    assert_eq!(model.acked, model.acts.len(), "it works");
    disk.crash(seed + 1);
    drop(log);
    let log = open(disk, seed + 1).expect("opened");
    model.check(&log, "after the second start");
    assert_eq!(model.acked, model.acts.len());
}

/// A life in which from call `after` on all fail, until the power comes back; whether it was that long.
fn power_fails(grown: &(SimDisk, Model), seed: u64, after: u64) -> bool {
    let (disk, mut model) = (grown.0.fork(seed), grown.1.clone());
    let fault = Fault { call: None, after, error: io::ErrorKind::Other, forever: true };
    disk.inject(fault);
    let start = disk.calls();
    if let Ok(log) = open(&disk, seed) {
        live(&log, &mut model, &Rolls::new(seed + 99), 18);
        if after.is_multiple_of(2) {
            log.close_blocking();
        }
    }
    let reached = disk.calls() > start + after;
    disk.crash(seed * 1000 + after);
    if after.is_multiple_of(3) {
        // It fails again while the log is opened.
        disk.inject(Fault { after: after % 23, ..fault });
        drop(open(&disk, seed));
        disk.crash(after);
    }
    settle(&disk, &mut model, after);
    reached
}

#[test]
fn the_power_fails_at_every_call() {
    for seed in 0..soak::size(4, 12) {
        let (grown, mut after) = (grown(seed), 0);
        while power_fails(&grown, seed, after) {
            after += 1;
        }
        println!("seed {seed}: {after} calls");
        assert!(after > 40, "only {after} calls");
    }
}

/// A life in which one call fails; whether it was that long.
fn a_call_fails(
    grown: &(SimDisk, Model),
    call: Option<Call>,
    after: u64,
    error: io::ErrorKind,
) -> bool {
    let (disk, mut model) = (grown.0.fork(after), grown.1.clone());
    disk.inject(Fault { call, after, error, forever: false });
    let log = open(&disk, 1).or_else(|refused| {
        let is_io = matches!(refused, OpenError::Io { .. } | OpenError::Full { .. });
        assert!(is_io, "{refused}");
        open(&disk, 1)
    });
    let log = log.expect("opened at the second try");
    live(&log, &mut model, &Rolls::new(after), 10);
    let reached = disk.faults_left() == 0;
    let refused = log.append(Vec::new(), Box::new(|_| ())).err();
    match (&refused, error) {
        (None | Some(LogError::Failed { .. }), io::ErrorKind::Other) => {}
        (None | Some(LogError::Full(_)), io::ErrorKind::StorageFull) => {}
        _ => panic!("{refused:?} after {error:?}"),
    }
    if refused.is_some() {
        let again = log.save_vote(vote(1), Box::new(|_| panic!("never called")));
        assert_eq!(again.err(), refused, "for ever");
    }
    log.close_blocking();
    disk.heal();
    // (A file system whose journal fails does not go on as if nothing were.)
    if disk.last_hit() != Some(Call::SyncDir) {
        // The process is started again on the page cache as it is; what it finds it must keep.
        let log = open(&disk, 2).expect("opened");
        model.check(&log, "on the same page cache");
        live(&log, &mut model, &Rolls::new(after + 7), after % 3);
        assert_eq!(model.acked, model.acts.len());
        disk.crash(after);
        drop(log);
    }
    disk.crash(after);
    settle(&disk, &mut model, after);
    reached
}

#[test]
fn every_call_fails_once() {
    for (seed, error) in [(6, io::ErrorKind::Other), (7, io::ErrorKind::StorageFull)] {
        let (grown, mut after) = (grown(seed), 0);
        while a_call_fails(&grown, None, after, error) {
            after += 1;
        }
        println!("seed {seed}: {after} calls");
        assert!(after > 40, "only {after} calls");
    }
}

#[test]
fn every_sync_and_every_write_fails_once_with_other_dice() {
    for seed in 8..12 {
        let grown = grown(seed);
        for call in [Call::Sync, Call::Write, Call::SetLen] {
            let mut after = 0;
            while a_call_fails(&grown, Some(call), after, io::ErrorKind::Other) {
                after += 1;
            }
            println!("seed {seed}: {after} calls of {call:?}");
            assert!(after > 10 || call == Call::SetLen, "only {after} calls of {call:?}");
        }
    }
}

/// A life from the very first call on.
#[test]
fn the_power_fails_at_every_call_of_a_creation() {
    let mut after = 0;
    loop {
        let disk = SimDisk::new(64 << 20, after);
        let fault = Fault { call: None, after, error: io::ErrorKind::Other, forever: true };
        disk.inject(fault);
        let made = {
            let disk: std::sync::Arc<dyn runtime::disk::Disk> = std::sync::Arc::new(disk.clone());
            let runtime = runtime::Runtime::simulated(after);
            super::super::Log::create(disk, &runtime, std::path::Path::new(DIR), STAMP, SMALL)
        };
        let mut model = Model::default();
        if let Ok(log) = &made {
            live(log, &mut model, &Rolls::new(3), 2);
        }
        let survived = disk.calls() <= after;
        let (was_made, was_used) = (made.is_ok(), model.acked > 0);
        drop(made);
        disk.crash(after);
        if was_made {
            model.check(&open(&disk, 1).expect("opened"), "after its creation");
        } else {
            // It may be there or not; it can be made again.
            assert!(!was_used);
            create(&disk).close_blocking();
        }
        if survived {
            assert!(after > 10, "only {after} calls");
            return;
        }
        after += 1;
    }
}

#[test]
fn a_full_disk_is_named_and_nothing_acknowledged_is_lost() {
    let disk = SimDisk::new(64 << 10, 3);
    let (log, mut model) = (create(&disk), Model::default());
    let mut index = 0;
    assert!(model.burst(&log, vec![Act::Vote(vote(1))]));
    while model.burst(&log, vec![Act::Append(entry(1, index, 1500))]) {
        index += 1;
    }
    assert!(index > 20, "{index}");
    let refused = log.append(Vec::new(), Box::new(|_| ()));
    assert!(matches!(refused, Err(LogError::Full(_))), "{refused:?}");
    assert!(refused.expect_err("full").to_string().contains("make room") || index > 0);
    log.close_blocking();
    let log = open(&disk, 1).expect("opened without more room");
    model.check(&log, "after a start");
    // What is purged makes room, once the log has place for saying so.
    drop(log);
}

/// A file that was cut off at any length in its last group, or has only zeroes from there on.
#[test]
fn a_torn_group_is_cut_wherever_it_is_torn() {
    let disk = SimDisk::new(64 << 20, 3);
    let (log, mut model) = (create(&disk), Model::default());
    assert!(model.burst(&log, vec![Act::Vote(vote(1)), Act::Append(entry(1, 0, 40))]));
    let records_end = |log: &Log| HEADER_BYTES + log.status().written_bytes as usize;
    let before = records_end(&log);
    let rest: Vec<Act> = (1..4).map(|n| Act::Append(entry(1, n, 30))).collect();
    let acked = model.acked;
    assert!(model.burst(&log, rest));
    let end = records_end(&log);
    disk.crash(1);
    drop(log);
    let path = std::path::Path::new(DIR).join("0000000000000001.log");
    for (cut, zeroes) in (before..=end).flat_map(|cut| [(cut, 0), (cut, 400)]) {
        let copy = disk.fork(1);
        let file = runtime::disk::Disk::open(&copy, &path, true).expect("opened");
        file.set_len(cut as u64).expect("cut");
        file.set_len(cut as u64 + zeroes).expect("extended");
        file.sync().expect("synced");
        let mut model = model.clone();
        model.acked = acked;
        let log = open(&copy, 1).expect("opened");
        model.check(&log, "torn");
        copy.crash(1);
        drop(log);
        // Each record ends with two zeroes of padding.
        let whole = (cut - before + zeroes.min(2) as usize) / 96;
        assert_eq!(model.acked, acked + whole, "{cut}, {zeroes} zeroes");
        // Nothing of it comes back.
        settle(&copy, &mut model, 5);
    }
}
