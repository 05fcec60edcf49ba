//! A snapshot as it travels, version 1: chunks of about [`CHUNK_BYTES`], each with its number and a checksum.
//!
//! All integers are big-endian; `bytes` is a length (4 bytes) and the bytes.
//!
//! ```text
//! chunk    kind (1 byte), number (4, from 0), body: bytes, xxh3-64 of all that (8)
//!  kind 1  the first: `UCSN`, version (4: 1), cluster: bytes, applied: bytes, membership: bytes (see `record.rs`)
//!  kind 2  records in order of their keys, the machine's own first: key: bytes, what is stored: bytes
//!  kind 3  the last: records (8), their hash (8; see `hashes.rs`)
//! ```
//!
//! Not here: files and the network.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use kv::KvError;
use twox_hash::XxHash3_64;

use super::Point;
use super::hashes::Hasher;
use super::record::{Applied, decode_membership, encode_membership};
use super::store::{Changes, MachineView};

/// A chunk of records ends with the record that reaches this many bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// No chunk comes near this.
const CHUNK_MAX_BYTES: usize = 8 << 20;
const MAGIC: [u8; 8] = *b"UCSN\0\0\0\x01";
const HEAD_LEN: usize = 1 + 4 + 4;
const SUM_LEN: usize = 8;
const FIRST: u8 = 1;
const RECORDS: u8 = 2;
const LAST: u8 = 3;

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    // Bounded far below by `types::limits`.
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.extend_from_slice(bytes);
}

fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = input.try_get_u32().ok()? as usize;
    let (bytes, rest) = input.split_at_checked(len)?;
    *input = rest;
    Some(bytes)
}

fn chunk(kind: u8, number: u32, body: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(HEAD_LEN + body.len() + SUM_LEN);
    out.put_u8(kind);
    out.put_u32(number);
    put_bytes(&mut out, body);
    let sum = XxHash3_64::oneshot(&out);
    out.put_u64(sum);
    out.into()
}

/// What a sender makes, chunk by chunk.
pub(super) struct Outgoing {
    view: Arc<dyn MachineView>,
    number: u32,
    /// Body of the first chunk, until it is made.
    first: Option<Vec<u8>>,
    /// Where the next chunk of records begins; `None` behind the last.
    next: Option<Vec<u8>>,
    hasher: Hasher,
    ended: bool,
}

impl Outgoing {
    /// Of this view of this point.
    pub(super) fn new(view: Arc<dyn MachineView>, point: &Point, cluster: &str) -> Self {
        let mut first = MAGIC.to_vec();
        put_bytes(&mut first, cluster.as_bytes());
        put_bytes(&mut first, &point.applied.encode());
        put_bytes(&mut first, &encode_membership(&point.membership));
        let hasher = Hasher::default();
        Self { view, number: 0, first: Some(first), next: Some(Vec::new()), hasher, ended: false }
    }

    /// The next chunk; `None` behind the last. Blocks.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, KvError> {
        let (kind, body) = if let Some(first) = self.first.take() {
            (FIRST, first)
        } else if let Some(start) = self.next.take() {
            (RECORDS, self.records(&start)?)
        } else if !self.ended {
            self.ended = true;
            let numbers = [self.hasher.count(), self.hasher.hash()];
            (LAST, numbers.map(u64::to_be_bytes).concat())
        } else {
            return Ok(None);
        };
        let made = chunk(kind, self.number, &body);
        self.number += 1;
        Ok(Some(made))
    }

    fn records(&mut self, start: &[u8]) -> Result<Vec<u8>, KvError> {
        let mut body = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
        let (hasher, next) = (&mut self.hasher, &mut self.next);
        self.view.walk(start, &mut |key, stored| {
            if body.len() >= CHUNK_BYTES {
                *next = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            hasher.add(key, stored);
            put_bytes(&mut body, key);
            put_bytes(&mut body, stored);
            ControlFlow::Continue(())
        })?;
        Ok(body)
    }
}

/// What a chunk holds.
pub(super) enum Piece {
    /// What the snapshot is of.
    First(Point),
    /// Records to be stored.
    Records(Changes),
    /// No more.
    Last,
}

/// Reads chunks in order and believes nothing.
pub(super) struct Incoming {
    cluster: String,
    number: u32,
    hasher: Hasher,
    newest: Vec<u8>,
    ended: bool,
}

impl Incoming {
    /// Of this cluster only.
    pub(super) fn new(cluster: String) -> Self {
        Self { cluster, number: 0, hasher: Hasher::default(), newest: Vec::new(), ended: false }
    }

    /// Reads the next chunk.
    ///
    /// # Errors
    /// [`KvError::Corrupt`] when it is not the next one, is damaged, or is of another cluster or a newer format.
    pub(super) fn read(&mut self, chunk: &[u8]) -> Result<Piece, KvError> {
        let (kind, body) = self.open(chunk).ok_or_else(|| {
            broken(&format!("chunk {} is missing, repeated or damaged", self.number))
        })?;
        let is_first = self.number == 0;
        self.number += 1;
        match kind {
            FIRST if is_first => self.first(body).map(Piece::First),
            RECORDS if !is_first => {
                let changes = self.records(body);
                changes.map(Piece::Records).ok_or_else(|| broken("its records do not parse"))
            }
            LAST if !is_first => self.last(body),
            _ => Err(broken("a chunk is out of its place")),
        }
    }

    fn open<'a>(&self, chunk: &'a [u8]) -> Option<(u8, &'a [u8])> {
        if chunk.len() > CHUNK_MAX_BYTES || self.ended {
            return None;
        }
        let (whole, sum) = chunk.split_last_chunk::<SUM_LEN>()?;
        if XxHash3_64::oneshot(whole) != u64::from_be_bytes(*sum) {
            return None;
        }
        let mut input = whole;
        let kind = input.try_get_u8().ok()?;
        let number = input.try_get_u32().ok()?;
        let body = take_bytes(&mut input)?;
        (input.is_empty() && number == self.number).then_some((kind, body))
    }

    fn first(&self, body: &[u8]) -> Result<Point, KvError> {
        let Some(mut input) = body.strip_prefix(&MAGIC) else {
            return Err(broken("it is of another format; use the newer program"));
        };
        let fields = (|| {
            let fields =
                (take_bytes(&mut input)?, take_bytes(&mut input)?, take_bytes(&mut input)?);
            input.is_empty().then_some(fields)
        })();
        let (cluster, applied, membership) =
            fields.ok_or_else(|| broken("its first chunk does not parse"))?;
        if cluster != self.cluster.as_bytes() {
            return Err(broken(&format!(
                "it is of cluster {:?}, and this is {:?}",
                String::from_utf8_lossy(cluster),
                self.cluster
            )));
        }
        Ok(Point { applied: Applied::decode(applied)?, membership: decode_membership(membership)? })
    }

    fn records(&mut self, body: &[u8]) -> Option<Changes> {
        let mut input = body;
        let mut changes = Changes::new();
        while !input.is_empty() {
            let (key, stored) = (take_bytes(&mut input)?, take_bytes(&mut input)?);
            if *key <= *self.newest {
                return None;
            }
            self.newest = key.to_vec();
            self.hasher.add(key, stored);
            changes.push((key.into(), Some(stored.into())));
        }
        Some(changes)
    }

    fn last(&mut self, body: &[u8]) -> Result<Piece, KvError> {
        if body != [self.hasher.count(), self.hasher.hash()].map(u64::to_be_bytes).concat() {
            return Err(broken("its records are not those that were sent"));
        }
        self.ended = true;
        Ok(Piece::Last)
    }
}

fn broken(what: &str) -> KvError {
    KvError::Corrupt(format!("a snapshot was refused: {what}; nothing of it is used"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_first_chunk() {
        let place = super::super::MemoryPlace::default();
        let store = super::super::store::MachinePlace::open(&place).expect("opens");
        let view = store.view(types::Revision(0));
        let point = Point { applied: Applied::default(), membership: Default::default() };
        let bytes = Outgoing::new(view, &point, "c").next().expect("reads").expect("is one");
        let expected: &[u8] = b"\x01\0\0\0\0\0\0\0\x2b\
            UCSN\0\0\0\x01\0\0\0\x01c\
            \0\0\0\x0b\x01\0\0\0\0\0\0\0\0\0\0\
            \0\0\0\x0b\x01\0\x01\0\0\0\0\0\0\0\0";
        assert_eq!(bytes[..bytes.len() - SUM_LEN], *expected);
    }

    /// The records and the last chunk, with their checksums and the hash of all records.
    #[test]
    fn golden_chunks() {
        let place = super::super::MemoryPlace::default();
        let store = super::super::store::MachinePlace::open(&place).expect("opens");
        let records = [("k".into(), Some("v".into())), ("kk".into(), Some("".into()))];
        store.write(records.to_vec()).expect("writes");
        let point = Point { applied: Applied::default(), membership: Default::default() };
        let mut outgoing = Outgoing::new(store.view(types::Revision(0)), &point, "c");
        let mut next = || outgoing.next().expect("reads");
        let first = next().expect("is one");
        let expected: [&[u8]; 2] = [
            b"\x02\0\0\0\x01\0\0\0\x14\0\0\0\x01k\0\0\0\x01v\0\0\0\x02kk\0\0\0\0\x95v<\xd5\xe77\xf7?",
            b"\x03\0\0\0\x02\0\0\0\x10\0\0\0\0\0\0\0\x02?#\xe1/\xbe:v\x8c\xc0\xd3\xc5u\x01\xb1\xa7t",
        ];
        let chunks = [next().expect("is one"), next().expect("is one")];
        assert_eq!(chunks, expected);
        assert_eq!(next(), None);
        let mut incoming = Incoming::new("c".to_owned());
        assert!(matches!(incoming.read(&first), Ok(Piece::First(_))));
        let Ok(Piece::Records(changes)) = incoming.read(expected[0]) else { panic!("records") };
        assert_eq!(changes, records);
        assert!(matches!(incoming.read(expected[1]), Ok(Piece::Last)));
    }
}
