//! The bytes of a raft log's segment files: headers and records, without files and without meaning.
//!
//! The drawing is in `docs/internals/formats/raft-log.md`. What a sequence of records means is in `state.rs`.

use twox_hash::XxHash3_64;

/// Length of a segment's header.
pub const HEADER_BYTES: usize = 512;
/// Length of what stands in front of a record's payload.
pub const RECORD_BYTES: usize = 64;
/// Records begin at multiples of this.
pub const ALIGN_BYTES: usize = 8;
/// Longest payload of an entry.
pub const PAYLOAD_MAX_BYTES: usize = 64 << 20;
/// Most zeroes that a writer puts behind its last record.
pub const BLANK_MAX_BYTES: u64 = 256 << 10;

const MAGIC: [u8; 4] = *b"UCrl";
const VERSION: u8 = 1;
const RECORD_MAGIC: [u8; 2] = *b"Ur";
const HEADER_SUM_AT: usize = HEADER_BYTES - 8;
const RECORD_SUM_AT: usize = RECORD_BYTES - 8;

const HAS_VOTE: u8 = 1;
const VOTE_COMMITTED: u8 = 2;
const HAS_PURGED: u8 = 4;
const HAS_LAST: u8 = 8;
const HAS_COMMITTED: u8 = 16;

/// Who leads a term; opaque here.
pub type Leader = [u8; 16];

/// Names an entry: where it stands, and under which leader it was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryId {
    /// Place in the log.
    pub index: u64,
    /// Term of the leader that made it.
    pub term: u64,
    /// That leader.
    pub leader: Leader,
}

/// For whom this replica has voted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vote {
    /// In which term.
    pub term: u64,
    /// For whom.
    pub leader: Leader,
    /// Whether a majority has, too.
    pub committed: bool,
}

/// What the records so far add up to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The newest vote.
    pub vote: Option<Vote>,
    /// The newest entry that was purged: the log begins behind it.
    pub purged: Option<EntryId>,
    /// The newest entry, or the one that `purged` names.
    pub last: Option<EntryId>,
    /// An entry that is known to be committed; a hint, and seldom the newest such.
    pub committed: Option<EntryId>,
}

/// Whose log it is: a segment with another stamp is not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The cluster.
    pub cluster: [u8; 16],
    /// The replica and its incarnation.
    pub replica: [u8; 16],
}

/// The head of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Whose it is.
    pub stamp: Stamp,
    /// Its place in the sequence of files.
    pub number: u64,
    /// Random; part of the seed of its records' checksums.
    pub salt: u64,
    /// What all earlier segments add up to.
    pub state: State,
    /// [`Tag`] of the last record of the segment before, but for its seal; 0 in the first.
    pub before: Tag,
}

/// The low half of a record's checksum, by which the next one names it.
pub type Tag = u32;

/// What a record says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// An entry; its payload stands behind the record's head.
    Entry {
        /// Its name, one behind the last.
        id: EntryId,
        /// What is in the payload; opaque here.
        kind: u8,
    },
    /// All entries behind this one (`None`: all there are) were never committed and are gone.
    Truncate {
        /// The last that stays.
        last: Option<EntryId>,
    },
    /// A vote.
    Vote(Vote),
    /// All entries up to this one are in the state machine's keeping.
    Purge(EntryId),
    /// Entries up to this one are committed.
    Committed(EntryId),
    /// The last record of a segment that has a successor.
    Seal {
        /// Number of the successor.
        next: u64,
    },
    /// Nothing, but that all before it is durable; written when the log closes.
    Mark,
}

/// The head of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// What it says.
    pub op: Op,
    /// Of the record before it, or of the segment's header.
    pub before: Tag,
    /// How far before it its group begins: everything up to there was durable before it was written.
    pub group: u32,
    /// Length of its payload; 0 but for entries.
    pub len: u32,
    /// XXH3-64 of its payload.
    pub payload_sum: u64,
}

/// Why bytes are not what they should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undecodable {
    /// They do not verify, or hold what is never written.
    Damaged,
    /// They verify, and are of this newer version.
    Newer(u8),
}

impl Record {
    /// Bytes of the record with its payload and the zeroes behind it.
    pub fn disk_len(&self) -> u64 {
        disk_len(self.len as usize)
    }
}

/// Bytes that an entry with this payload takes.
pub fn disk_len(payload: usize) -> u64 {
    (RECORD_BYTES + payload.next_multiple_of(ALIGN_BYTES)) as u64
}

/// The checksum of a payload.
pub fn payload_sum(payload: &[u8]) -> u64 {
    XxHash3_64::oneshot(payload)
}

/// Writes fields one behind the other.
struct Pen<'a> {
    bytes: &'a mut [u8],
    at: usize,
}

impl Pen<'_> {
    fn put(&mut self, field: &[u8]) {
        let end = self.at + field.len();
        if let Some(place) = self.bytes.get_mut(self.at..end) {
            place.copy_from_slice(field);
        }
        self.at = end;
    }

    fn id(&mut self, id: &EntryId) {
        self.put(&id.index.to_le_bytes());
        self.put(&id.term.to_le_bytes());
        self.put(&id.leader);
    }
}

/// Reads fields one behind the other; past the end they are zero, which no checksum lets happen.
struct Eye<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Eye<'_> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        let field = self.bytes.get(self.at..).and_then(|rest| rest.first_chunk::<N>());
        self.at += N;
        field.copied().unwrap_or([0; N])
    }

    fn u64(&mut self) -> u64 {
        u64::from_le_bytes(self.take())
    }

    fn u32(&mut self) -> u32 {
        u32::from_le_bytes(self.take())
    }

    fn id(&mut self) -> EntryId {
        EntryId { index: self.u64(), term: self.u64(), leader: self.take() }
    }
}

/// The low half of a checksum.
fn tag(sum: u64) -> Tag {
    sum as u32
}

/// The bytes of a segment's header, and its tag.
pub fn encode_header(header: &Header) -> ([u8; HEADER_BYTES], Tag) {
    let mut bytes = [0; HEADER_BYTES];
    let State { vote, purged, last, committed } = &header.state;
    let flag = |is: bool, bit: u8| if is { bit } else { 0 };
    let flags = flag(vote.is_some(), HAS_VOTE)
        | flag(vote.is_some_and(|vote| vote.committed), VOTE_COMMITTED)
        | flag(purged.is_some(), HAS_PURGED)
        | flag(last.is_some(), HAS_LAST)
        | flag(committed.is_some(), HAS_COMMITTED);
    let mut pen = Pen { bytes: &mut bytes, at: 0 };
    pen.put(&MAGIC);
    pen.put(&[VERSION, 0, 0, 0]);
    pen.put(&header.stamp.cluster);
    pen.put(&header.stamp.replica);
    pen.put(&header.number.to_le_bytes());
    pen.put(&header.salt.to_le_bytes());
    pen.put(&[flags, 0, 0, 0]);
    pen.put(&header.before.to_le_bytes());
    let vote = vote.unwrap_or_default();
    pen.put(&vote.term.to_le_bytes());
    pen.put(&vote.leader);
    for id in [purged, last, committed] {
        pen.id(&id.unwrap_or_default());
    }
    let sum = XxHash3_64::oneshot(bytes.get(..HEADER_SUM_AT).unwrap_or_default());
    Pen { bytes: &mut bytes, at: HEADER_SUM_AT }.put(&sum.to_le_bytes());
    (bytes, tag(sum))
}

/// Reads what [`encode_header`] wrote.
///
/// # Errors
/// When it does not verify, or is of a newer version.
pub fn decode_header(bytes: &[u8]) -> Result<(Header, Tag), Undecodable> {
    let bytes = bytes.first_chunk::<HEADER_BYTES>().ok_or(Undecodable::Damaged)?;
    let sum = Eye { bytes, at: HEADER_SUM_AT }.u64();
    let mut eye = Eye { bytes, at: 0 };
    let magic: [u8; 4] = eye.take();
    let [version, ..] = eye.take::<4>();
    if magic != MAGIC || sum != XxHash3_64::oneshot(bytes.get(..HEADER_SUM_AT).unwrap_or_default())
    {
        return Err(Undecodable::Damaged);
    }
    if version > VERSION {
        return Err(Undecodable::Newer(version));
    }
    let stamp = Stamp { cluster: eye.take(), replica: eye.take() };
    let (number, salt) = (eye.u64(), eye.u64());
    let [flags, ..] = eye.take::<4>();
    let before = eye.u32();
    let has = |bit| flags & bit != 0;
    let vote = Vote { term: eye.u64(), leader: eye.take(), committed: has(VOTE_COMMITTED) };
    let (purged, last, committed) = (eye.id(), eye.id(), eye.id());
    let state = State {
        vote: has(HAS_VOTE).then_some(vote),
        purged: has(HAS_PURGED).then_some(purged),
        last: has(HAS_LAST).then_some(last),
        committed: has(HAS_COMMITTED).then_some(committed),
    };
    let header = Header { stamp, number, salt, state, before };
    // Whatever is written in another way than ours is not ours.
    let (again, tag) = encode_header(&header);
    if again == *bytes { Ok((header, tag)) } else { Err(Undecodable::Damaged) }
}

/// The bytes of a record's head at `offset` of a segment with this salt, and its tag.
pub fn encode_record(record: &Record, salt: u64, offset: u64) -> ([u8; RECORD_BYTES], Tag) {
    let nobody = EntryId::default();
    let (number, kind, id) = match record.op {
        Op::Entry { id, kind } => (1, kind, id),
        Op::Truncate { last } => (2, u8::from(last.is_some()), last.unwrap_or_default()),
        Op::Vote(vote) => {
            let id = EntryId { index: 0, term: vote.term, leader: vote.leader };
            (3, u8::from(vote.committed), id)
        }
        Op::Purge(id) => (4, 0, id),
        Op::Committed(id) => (5, 0, id),
        Op::Seal { next } => (6, 0, EntryId { index: next, ..nobody }),
        Op::Mark => (7, 0, nobody),
    };
    let mut bytes = [0; RECORD_BYTES];
    let mut pen = Pen { bytes: &mut bytes, at: 0 };
    pen.put(&RECORD_MAGIC);
    pen.put(&[number, kind]);
    pen.put(&record.before.to_le_bytes());
    pen.put(&record.group.to_le_bytes());
    pen.put(&record.len.to_le_bytes());
    pen.id(&id);
    pen.put(&record.payload_sum.to_le_bytes());
    let sum = record_sum(&bytes, salt, offset);
    Pen { bytes: &mut bytes, at: RECORD_SUM_AT }.put(&sum.to_le_bytes());
    (bytes, tag(sum))
}

/// Records verify only at their own place in their own file.
fn record_sum(bytes: &[u8; RECORD_BYTES], salt: u64, offset: u64) -> u64 {
    let seed = salt.wrapping_add(offset);
    XxHash3_64::oneshot_with_seed(seed, bytes.get(..RECORD_SUM_AT).unwrap_or_default())
}

/// Reads what [`encode_record`] wrote.
///
/// # Errors
/// When it does not verify, or has a meaning that only a newer version knows.
pub fn decode_record(bytes: &[u8], salt: u64, offset: u64) -> Result<(Record, Tag), Undecodable> {
    let bytes = bytes.first_chunk::<RECORD_BYTES>().ok_or(Undecodable::Damaged)?;
    let mut eye = Eye { bytes, at: 0 };
    if eye.take() != RECORD_MAGIC {
        return Err(Undecodable::Damaged);
    }
    let sum = Eye { bytes, at: RECORD_SUM_AT }.u64();
    if sum != record_sum(bytes, salt, offset) {
        return Err(Undecodable::Damaged);
    }
    let [number, kind] = eye.take();
    let (before, group, len) = (eye.u32(), eye.u32(), eye.u32());
    let (id, payload_sum) = (eye.id(), eye.u64());
    let op = match number {
        1 => Op::Entry { id, kind },
        2 => Op::Truncate { last: (kind == 1).then_some(id) },
        3 => Op::Vote(Vote { term: id.term, leader: id.leader, committed: kind == 1 }),
        4 => Op::Purge(id),
        5 => Op::Committed(id),
        6 => Op::Seal { next: id.index },
        7 => Op::Mark,
        _ => return Err(Undecodable::Newer(VERSION.saturating_add(1))),
    };
    let record = Record { op, before, group, len, payload_sum };
    let fits = match op {
        Op::Entry { .. } => len as usize <= PAYLOAD_MAX_BYTES,
        _ => len == 0 && payload_sum == self::payload_sum(&[]),
    };
    let (again, tag) = encode_record(&record, salt, offset);
    if fits && again == *bytes { Ok((record, tag)) } else { Err(Undecodable::Damaged) }
}
