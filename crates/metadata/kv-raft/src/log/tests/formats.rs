//! The bytes on disk, against files in git: a change of these is a change of the format.

use std::io::IoSlice;
use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;
use runtime::disk::{Disk, SimDisk};

use super::super::format::*;
use super::super::{Log, State};
use super::model::*;

const SEGMENTS: [(&str, &[u8]); 2] = [
    ("0000000000000001.log", include_bytes!("../../../tests/golden/raft-log-v1-1.log")),
    ("0000000000000002.log", include_bytes!("../../../tests/golden/raft-log-v1-2.log")),
];

/// One of each kind of record, in two segments.
fn acts() -> Vec<Vec<Act>> {
    vec![
        vec![Act::Vote(vote(1))],
        (0..5).map(|n| Act::Append(entry(1, n, 700))).collect(),
        vec![Act::Truncate(Some(id(1, 3))), Act::Vote(vote(2)), Act::Append(entry(2, 4, 5))],
        vec![Act::Append(entry(2, 5, 0)), Act::Append(entry(2, 6, 11))],
        vec![Act::Purge(id(1, 2))],
    ]
}

fn written() -> (SimDisk, Model) {
    let disk = SimDisk::new(64 << 20, 1);
    let (log, mut model): (Log, _) = (create(&disk), Model::default());
    for (n, acts) in acts().into_iter().enumerate() {
        assert!(model.burst(&log, acts));
        if n == 2 {
            log.save_committed(id(1, 3)).expect("taken");
        }
    }
    log.close_blocking();
    (disk, model)
}

#[test]
fn the_bytes_are_those_in_git() {
    let (disk, _) = written();
    let files = files(&disk);
    assert_eq!(files.len(), SEGMENTS.len());
    for ((name, actual), (golden_name, golden)) in files.iter().zip(SEGMENTS) {
        assert_eq!(name, golden_name);
        if golden != *actual {
            let path = std::env::temp_dir().join(format!("raft-log-{name}"));
            #[allow(clippy::disallowed_methods, reason = "for whoever changes the format")]
            std::fs::write(&path, actual).expect("written");
            panic!("{name} is not what is in git; see {}", path.display());
        }
    }
}

#[test]
fn an_old_log_opens() {
    let disk = SimDisk::new(64 << 20, 1);
    disk.create_dir_all(Path::new(DIR)).expect("made");
    for (name, bytes) in SEGMENTS {
        let file = disk.create(&Path::new(DIR).join(name)).expect("created");
        file.write_at(&[IoSlice::new(bytes)], 0).expect("written");
    }
    let log = open(&disk, 1).expect("opened");
    let (_, mut model) = written();
    model.check(&log, "an old log");
    assert_eq!(log.state().committed, Some(id(1, 3)));
}

/// The drawing in `docs/internals/formats/raft-log.md`.
#[test]
fn the_drawing_is_right() {
    let u64_at = |bytes: &[u8], at: usize| {
        u64::from_le_bytes(*bytes[at..].first_chunk().expect("eight bytes"))
    };
    let u32_at = |bytes: &[u8], at: usize| {
        u32::from_le_bytes(*bytes[at..].first_chunk().expect("four bytes"))
    };
    let (_, first) = SEGMENTS[0];
    let (_, second) = SEGMENTS[1];
    assert_eq!(second[..8], *b"UCrl\x01\0\0\0");
    assert_eq!(second[8..24], STAMP.cluster);
    assert_eq!(second[24..40], STAMP.replica);
    assert_eq!(u64_at(second, 40), 2, "number");
    assert_ne!(u64_at(second, 48), 0, "salt");
    assert_eq!(second[56], 0b01001, "a vote and a last entry");
    assert_eq!(second[57..60], [0; 3]);
    assert_eq!(u64_at(second, 64), 1, "term of the vote");
    assert_eq!(second[72..88], [1; 16], "for whom");
    assert_eq!(second[88..120], [0; 32], "nothing is purged");
    assert_eq!((u64_at(second, 120), u64_at(second, 128)), (4, 1), "the last entry");
    assert_eq!(second[136..152], [1; 16]);
    assert_eq!(second[152..504], [0; 352]);
    assert_eq!(u64_at(second, 504), twox_hash::XxHash3_64::oneshot(&second[..504]));

    // The first record of the first segment is a vote; the second an entry, in the next group.
    assert_eq!(first[512..516], *b"Ur\x03\0");
    assert_eq!(first[516..520], first[504..508], "it names the header");
    assert_eq!((u32_at(first, 520), u32_at(first, 524)), (0, 0), "group and length");
    assert_eq!((u64_at(first, 528), u64_at(first, 536)), (0, 1), "no index, term 1");
    assert_eq!(first[576..580], *b"Ur\x01\0");
    assert_eq!(first[580..584], first[568..572], "it names the vote");
    assert_eq!((u32_at(first, 584), u32_at(first, 588)), (0, 700));
    assert_eq!(u64_at(first, 624), twox_hash::XxHash3_64::oneshot(&first[640..1340]));
    let seed = u64_at(first, 48) + 576;
    let sum = twox_hash::XxHash3_64::oneshot_with_seed(seed, &first[576..632]);
    assert_eq!(u64_at(first, 632), sum);
    assert_eq!(first[1340..1344], [0; 4], "padding");
    assert_eq!(first[1344..1348], *b"Ur\x01\x01", "the second entry, kind 1");
    assert_eq!(u32_at(first, 1352), 1344 - 576, "of the same group");
    // The seal names its successor, and the successor the record before the seal.
    let seal = first.len() - 64;
    assert_eq!(first[seal..seal + 4], *b"Ur\x06\0");
    assert_eq!(u64_at(first, seal + 16), 2);
    assert_eq!(first[seal + 4..seal + 8], second[60..64]);
    assert_eq!(second[second.len() - 64..][..4], *b"Ur\x07\0", "the mark of an orderly end");
}

fn any_id() -> impl Strategy<Value = EntryId> {
    any::<(u64, u64, Leader)>().prop_map(|(index, term, leader)| EntryId { index, term, leader })
}

fn any_vote() -> impl Strategy<Value = Vote> {
    any::<(u64, Leader, bool)>().prop_map(|(term, leader, committed)| Vote {
        term,
        leader,
        committed,
    })
}

fn any_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        (any_id(), any::<u8>()).prop_map(|(id, kind)| Op::Entry { id, kind }),
        proptest::option::of(any_id()).prop_map(|last| Op::Truncate { last }),
        any_vote().prop_map(Op::Vote),
        any_id().prop_map(Op::Purge),
        any_id().prop_map(Op::Committed),
        any::<u64>().prop_map(|next| Op::Seal { next }),
        Just(Op::Mark),
    ]
}

proptest! {
    #[test]
    fn records_round_trip_in_their_own_place_only(
        op in any_op(),
        before: u32,
        group: u32,
        payload: Vec<u8>,
        salt: u64,
        offset in 0u64..1 << 40,
        bit in 0usize..512,
    ) {
        let payload = if matches!(op, Op::Entry { .. }) { Bytes::from(payload) } else { Bytes::new() };
        let (len, payload_sum) = (payload.len() as u32, payload_sum(&payload));
        let record = Record { op, before, group, len, payload_sum };
        let (bytes, tag) = encode_record(&record, salt, offset);
        prop_assert_eq!(decode_record(&bytes, salt, offset), Ok((record, tag)));
        prop_assert!(decode_record(&bytes, salt, offset + 8).is_err());
        prop_assert!(decode_record(&bytes, salt ^ 2, offset).is_err());
        let mut flipped = bytes;
        flipped[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(decode_record(&flipped, salt, offset).is_err());
    }

    #[test]
    fn headers_round_trip(
        stamp: (Leader, Leader),
        numbers: (u64, u64, u32),
        vote in proptest::option::of(any_vote()),
        ids in proptest::array::uniform3(proptest::option::of(any_id())),
        bit in 0usize..4096,
    ) {
        let (number, salt, before) = numbers;
        let [purged, last, committed] = ids;
        let state = State { vote, purged, last, committed };
        let stamp = Stamp { cluster: stamp.0, replica: stamp.1 };
        let header = Header { stamp, number, salt, state, before };
        let (bytes, tag) = encode_header(&header);
        prop_assert_eq!(decode_header(&bytes), Ok((header, tag)));
        let mut flipped = bytes;
        flipped[bit / 8] ^= 1 << (bit % 8);
        prop_assert_eq!(decode_header(&flipped), Err(Undecodable::Damaged));
    }
}
