//! What the files of a raft log may hold after everything that can happen to them.

use std::io::IoSlice;
use std::path::Path;
use std::sync::{Arc, OnceLock, mpsc};

use kv_raft::log::format::{
    Header, Op, Record, decode_header, decode_record, encode_header, encode_record, payload_sum,
};
use kv_raft::log::{Entry, EntryId, Log, LogOptions, Stamp, State, Vote};
use runtime::Runtime;
use runtime::disk::{Disk, SimDisk};

use super::draw::Draw;

const DIR: &str = "/log";
const STAMP: Stamp = Stamp { cluster: [1; 16], replica: [2; 16] };
const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 900, recent_bytes: 0, sparse_bytes: 200, blank_bytes: 4096 };
/// Salt and offset under which the byte targets are read.
const SALT: u64 = 0;

/// Any bytes under every decoder: none panics, and what one accepts it writes back as it was.
pub(super) fn bytes(data: &[u8]) {
    if let Ok((header, tag)) = decode_header(data) {
        let (again, tag_again) = encode_header(&header);
        assert_eq!((data.get(..again.len()), tag), (Some(&again[..]), tag_again));
    }
    if let Ok((record, tag)) = decode_record(data, SALT, 0) {
        let (again, tag_again) = encode_record(&record, SALT, 0);
        assert_eq!((data.get(..again.len()), tag), (Some(&again[..]), tag_again));
        assert!(record.disk_len() >= again.len() as u64);
    }
}

/// One of each structure.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    let id = EntryId { index: 5, term: 2, leader: [7; 16] };
    let vote = Vote { term: 2, leader: [7; 16], committed: true };
    let ops = [
        Op::Entry { id, kind: 1 },
        Op::Truncate { last: Some(id) },
        Op::Truncate { last: None },
        Op::Vote(vote),
        Op::Purge(id),
        Op::Committed(id),
        Op::Seal { next: 3 },
        Op::Mark,
    ];
    let record = |op| Record { op, before: 1, group: 64, len: 0, payload_sum: payload_sum(&[]) };
    let mut seeds: Vec<Vec<u8>> =
        ops.iter().map(|op| encode_record(&record(*op), SALT, 0).0.to_vec()).collect();
    let state = State { vote: Some(vote), purged: Some(id), last: Some(id), committed: Some(id) };
    let header = Header { stamp: STAMP, number: 9, salt: 4, state, before: 6 };
    seeds.push(encode_header(&header).0.to_vec());
    seeds
}

/// The files of a log, and its entries.
struct Whole {
    disk: SimDisk,
    entries: Vec<Entry>,
}

/// A log of several segments whose last life ended in a power cut.
fn whole() -> &'static Whole {
    static WHOLE: OnceLock<Whole> = OnceLock::new();
    WHOLE.get_or_init(|| {
        let disk = SimDisk::new(1 << 20, 1);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let runtime = Runtime::simulated(1);
        let log = Log::create(shared, &runtime, Path::new(DIR), STAMP, OPTIONS).expect("created");
        let vote = Vote { term: 1, leader: [1; 16], committed: true };
        durable(|done| log.save_vote(vote, done));
        let entry = |index: u64| Entry {
            id: EntryId { index, term: 1, leader: [1; 16] },
            kind: 1,
            payload: vec![index as u8; 20 * index as usize % 130].into(),
        };
        let entries: Vec<Entry> = (0..15).map(entry).collect();
        for group in entries.chunks(3) {
            durable(|done| log.append(group.to_vec(), done));
        }
        disk.crash(1);
        Whole { disk, entries }
    })
}

fn durable(ask: impl FnOnce(kv_raft::log::Done) -> Result<(), kv_raft::log::LogError>) {
    let (sender, done) = mpsc::channel();
    ask(Box::new(move |outcome| sender.send(outcome).expect("awaited"))).expect("taken");
    done.recv().expect("answered").expect("durable");
}

/// A log of which some bytes were changed or some files cut: it is refused, or what is there is the beginning of what
/// was. It takes new entries then, and they are there after another start.
pub(super) fn files(data: &[u8]) {
    let whole = whole();
    let disk = whole.disk.fork(1);
    let names = disk.list(Path::new(DIR)).expect("listed");
    let mut draw = Draw(data);
    for _ in 0..draw.u8() % 4 {
        let entry = &names[usize::from(draw.u8()) % names.len()];
        let file = disk.open(&Path::new(DIR).join(&entry.name), true).expect("opened");
        let len = file.len().expect("a length");
        let at = u64::from(draw.u16()) % (len + 1);
        match draw.u8() % 4 {
            0 => file.set_len(at).expect("cut"),
            _ => file.write_at(&[IoSlice::new(&draw.bytes::<3>())], at).expect("written"),
        }
    }
    let open = || {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        Log::open(shared, &Runtime::simulated(2), Path::new(DIR), STAMP, OPTIONS)
    };
    let Ok(log) = open() else { return };
    let mut entries = log.read(0..u64::MAX, u64::MAX).expect("what was opened is readable");
    assert!(whole.entries.starts_with(&entries), "what was never written is there");
    let index = entries.last().map_or(0, |entry| entry.id.index + 1);
    let vote = Vote { term: 2, leader: [3; 16], committed: false };
    durable(|done| log.save_vote(vote, done));
    let id = EntryId { index, term: 2, leader: [3; 16] };
    let added = Entry { id, kind: 2, payload: vec![5; 30].into() };
    durable(|done| log.append(vec![added.clone()], done));
    entries.push(added);
    log.close_blocking();
    let log = open().expect("opened again");
    assert_eq!(log.read(0..u64::MAX, u64::MAX), Ok(entries));
    log.close_blocking();
}
