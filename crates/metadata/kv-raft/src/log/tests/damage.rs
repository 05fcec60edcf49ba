//! Damage in what was durable is found, named and left alone; never guessed at.

use std::io::IoSlice;
use std::path::{Path, PathBuf};

use runtime::disk::{Disk, SimDisk};

use super::super::format::{decode_header, encode_header};
use super::super::{Log, LogError, OpenError, Stamp};
use super::model::*;

fn path(number: u64) -> PathBuf {
    Path::new(DIR).join(format!("{number:016x}.log"))
}

/// Three segments of a log that was closed.
fn closed() -> (SimDisk, Model) {
    let disk = SimDisk::new(64 << 20, 1);
    let (log, mut model) = (create(&disk), Model::default());
    assert!(model.burst(&log, vec![Act::Vote(vote(1))]));
    for n in 0..24 {
        assert!(model.burst(&log, vec![Act::Append(entry(1, n, 300))]));
    }
    log.close_blocking();
    assert_eq!(files(&disk).len(), 3);
    (disk, model)
}

fn refused(disk: &SimDisk) -> OpenError {
    let before = files(disk);
    let refused = open(disk, 1).map(|log| log.state()).expect_err("refused");
    assert!(files(disk) == before, "something was changed");
    refused
}

#[test]
fn a_flipped_bit_anywhere_is_found() {
    let (disk, model) = closed();
    for (name, bytes) in files(&disk) {
        let path = Path::new(DIR).join(&name);
        // The last record is the mark that the end was orderly; without it nothing is missing.
        let is_last = name.starts_with("0000000000000003");
        let end = if is_last { bytes.len() - 64 } else { bytes.len() };
        for at in (0..end).step_by(7) {
            let copy = disk.fork(1);
            assert!(copy.corrupt(&path, at as u64, 1 << (at % 8)));
            let refused = refused(&copy);
            let OpenError::Damaged { path: named, .. } = &refused else {
                panic!("{name}, byte {at}: {refused}");
            };
            let neighbour = named.file_name() > path.file_name();
            assert!(*named == path || neighbour, "{name}, byte {at}: {refused}");
            assert!(refused.to_string().contains("new incarnation"));
        }
        for at in end..bytes.len() {
            let copy = disk.fork(1);
            assert!(copy.corrupt(&path, at as u64, 4));
            model.clone().check(&open(&copy, 1).expect("opened"), "without its mark");
        }
    }
}

#[test]
fn a_file_cut_short_is_found() {
    let (disk, _) = closed();
    for (name, bytes) in files(&disk) {
        let is_last = name.starts_with("0000000000000003");
        for len in (0..bytes.len()).step_by(41) {
            let copy = disk.fork(1);
            let file = copy.open(&Path::new(DIR).join(&name), true).expect("opened");
            file.set_len(len as u64).expect("cut");
            file.sync().expect("synced");
            // Of the newest segment a power cut may leave as little, but for the header.
            if !is_last || len < 512 {
                let refused = refused(&copy);
                assert!(matches!(refused, OpenError::Damaged { .. }), "{name} of {len}: {refused}");
            }
        }
    }
}

#[test]
fn a_segment_that_is_missing_or_another_s_is_found() {
    let (disk, _) = closed();
    for number in 1..=3 {
        let copy = disk.fork(1);
        copy.wipe(&path(number));
        let refused = refused(&copy);
        let expected =
            OpenError::Damaged { path: path(number), at: 0, what: "this segment is missing" };
        assert_eq!(refused, expected);
    }
    for (from, to) in [(1, 2), (2, 1), (2, 3), (3, 4)] {
        let copy = disk.fork(1);
        let bytes = contents(&copy, &path(from));
        copy.wipe(&path(to));
        let file = copy.create(&path(to)).expect("created");
        file.write_at(&[IoSlice::new(&bytes)], 0).expect("written");
        let refused = refused(&copy);
        assert!(matches!(refused, OpenError::Damaged { .. }), "{from} as {to}: {refused}");
    }
}

#[test]
fn a_log_of_another_replica_or_incarnation_is_foreign() {
    let (disk, _) = closed();
    let others = [
        Stamp { cluster: *b"another--cluster", ..STAMP },
        Stamp { replica: *b"drive001incarn02", ..STAMP },
    ];
    for stamp in others {
        let refused = open_as(&disk, 1, stamp).map(|log| log.state()).expect_err("refused");
        assert_eq!(refused, OpenError::Foreign { path: path(1) });
    }
}

#[test]
fn a_newer_version_is_named() {
    let (disk, _) = closed();
    let mut bytes = contents(&disk, &path(1)).to_vec();
    bytes[4] = 2;
    let sum = twox_hash::XxHash3_64::oneshot(&bytes[..504]);
    bytes[504..512].copy_from_slice(&sum.to_le_bytes());
    let file = disk.open(&path(1), true).expect("opened");
    file.write_at(&[IoSlice::new(&bytes)], 0).expect("written");
    assert_eq!(refused(&disk), OpenError::Newer { path: path(1), version: 2 });
}

#[test]
fn entries_without_a_vote_are_damage() {
    let disk = SimDisk::new(64 << 20, 1);
    let (log, mut model) = (create(&disk), Model::default());
    assert!(model.burst(&log, vec![Act::Vote(vote(1)), Act::Append(entry(2, 0, 3))]));
    log.close_blocking();
    let refused = refused(&disk);
    assert!(refused.to_string().contains("no vote"), "{refused}");
}

/// A header that verifies but begins from something else: files of two logs were mixed.
#[test]
fn a_segment_that_does_not_continue_the_one_before_is_damage() {
    let (disk, _) = closed();
    let bytes = contents(&disk, &path(2));
    let (header, _) = decode_header(&bytes).expect("a header");
    let mut other = header;
    other.state.vote = Some(vote(9));
    for header in [other, super::super::format::Header { before: header.before ^ 1, ..header }] {
        let copy = disk.fork(1);
        let (head, _) = encode_header(&header);
        let file = copy.open(&path(2), true).expect("opened");
        file.write_at(&[IoSlice::new(&head)], 0).expect("written");
        let refused = refused(&copy);
        assert!(refused.to_string().contains("continue"), "{refused}");
    }
}

/// Files that a purge had removed come back after a power cut, all or some.
#[test]
fn purged_segments_that_come_back_are_removed_again() {
    let (disk, mut model) = closed();
    let log = open(&disk, 1).expect("opened");
    let old = files(&disk);
    assert!(model.burst(&log, vec![Act::Purge(id(1, 23))]));
    log.close_blocking();
    assert_eq!(files(&disk).len(), 1);
    for back in [vec![1], vec![2], vec![1, 2]] {
        let copy = disk.fork(1);
        // The removal was not synced, so the fork has it undone; what is left is as if it were.
        copy.wipe(&path(1));
        copy.wipe(&path(2));
        for number in &back {
            let (_, bytes) = &old[*number as usize - 1];
            let file = copy.create(&path(*number)).expect("created");
            file.write_at(&[IoSlice::new(bytes)], 0).expect("written");
        }
        model.clone().check(&open(&copy, 1).expect("opened"), "with files that came back");
    }
}

#[test]
fn damage_under_an_open_log_is_found_when_it_is_read() {
    let (disk, _) = closed();
    let log: Log = open(&disk, 1).expect("opened");
    assert!(disk.corrupt(&path(1), 512 + 64 + 64 + 10, 1));
    let found = log.read(0..5, u64::MAX);
    let expected = LogError::Damaged { path: path(1), at: 512 + 64 };
    assert_eq!(found, Err(expected));
    assert!(log.read(12..20, u64::MAX).is_ok(), "the rest is readable");
}

/// The end of a torn group that was cut, and is there again behind other records of the same length: a file system
/// may have lost the cut. Its records verify in their place, but they name others before them.
#[test]
fn what_was_cut_does_not_come_back_behind_something_else() {
    let disk = SimDisk::new(64 << 20, 1);
    let (log, mut model) = (create(&disk), Model::default());
    assert!(model.burst(&log, vec![Act::Vote(vote(1))]));
    disk.crash(1);
    drop(log);
    let write = |terms: [u64; 2]| {
        let (copy, mut model) = (disk.fork(1), model.clone());
        let log = open(&copy, 1).expect("opened");
        let acts =
            terms.iter().enumerate().map(|(n, term)| Act::Append(entry(*term, n as u64, 40)));
        assert!(model.burst(&log, [vec![Act::Vote(vote(2))], acts.collect()].concat()));
        copy.crash(1);
        drop(log);
        (contents(&copy, &path(1)), model)
    };
    let ((old, _), (new, mut model)) = (write([1, 1]), write([2, 2]));
    assert_eq!(old.len(), new.len());
    let last = old.len() - 104;
    let file = disk.open(&path(1), true).expect("opened");
    file.write_at(&[IoSlice::new(&new[..last]), IoSlice::new(&old[last..])], 0).expect("written");
    model.acked = 3;
    let log = open(&disk, 1).expect("opened");
    model.check(&log, "with another end");
    assert_eq!(model.acked, 3);
}
