//! The bytes of a backup file, as drawn in `docs/internals/formats/backup.md`: writing and reading them. Pure: no files, no
//! stores. Nothing is taken on trust: every frame has a checksum that depends on its place, lengths are bounded
//! before they are believed, and records must come in the order of their keys.

use bytes::Bytes;
use types::{Revision, SessionId, UnixMillis, limits};

use super::Damage;
use super::hash::Xxh3;
use crate::{Entry, Key, SessionInfo};

/// First bytes of a backup: magic, and the version of the format.
pub(super) const MAGIC: [u8; 8] = *b"UCMB\0\0\0\x01";
/// Bytes of a frame in front of its payload: kind, length, checksum.
pub(super) const FRAME_HEAD_LEN: usize = 1 + 4 + 8;
/// A frame of records or sessions ends with the one that reaches this many bytes.
pub(super) const FRAME_FILL_BYTES: usize = 1 << 20;
/// No frame is longer: what fills it, and one more of the longest.
pub(super) const FRAME_MAX_BYTES: usize =
    FRAME_FILL_BYTES + RECORD_HEAD_LEN + limits::KV_KEY_MAX_BYTES + limits::KV_VALUE_MAX_BYTES;
const RECORD_HEAD_LEN: usize = 8 + 2 + 4;
const SESSION_HEAD_LEN: usize = 8 * 5 + 2;
/// Longest name of a cluster, an engine or a session in a backup.
const NAME_MAX_BYTES: usize = u16::MAX as usize;
/// Seed of the checksum over the whole file; those of frames are seeded with their numbers.
const FILE_SEED: u64 = u64::from_be_bytes(*b"backup-1");

/// What a backup is of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster's id, as the owner of the store calls it.
    pub cluster: String,
    /// When it was made.
    pub made_at: UnixMillis,
    /// The revision that everything in it is as of.
    pub revision: Revision,
    /// The engine that it was read from.
    pub engine: String,
}

/// What a whole backup was found to hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// What it is of.
    pub header: Header,
    /// Its records.
    pub digest: super::Digest,
    /// How many sessions it knows.
    pub sessions: u64,
    /// Its length in bytes.
    pub len_bytes: u64,
}

/// The kinds of frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Header = 1,
    Records = 2,
    Sessions = 3,
    End = 4,
}

impl Kind {
    fn of(byte: u8) -> Option<Self> {
        [Self::Header, Self::Records, Self::Sessions, Self::End]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

fn checksum(number: u64, kind: u8, payload: &[u8]) -> u64 {
    let mut hasher = Xxh3::new(number);
    hasher.add(&[kind]);
    hasher.add(payload);
    hasher.value()
}

/// Writes a backup, frame by frame.
pub(super) struct Encoder {
    /// Number of the next frame.
    number: u64,
    whole: Xxh3,
    len_bytes: u64,
}

impl Encoder {
    /// Begins, and gives the first bytes.
    pub(super) fn begin(header: &Header) -> (Self, Vec<u8>) {
        let mut encoder = Self { number: 0, whole: Xxh3::new(FILE_SEED), len_bytes: 0 };
        let mut payload = Vec::new();
        payload.extend_from_slice(&header.made_at.0.to_be_bytes());
        payload.extend_from_slice(&header.revision.0.to_be_bytes());
        put_name(&header.cluster, &mut payload);
        put_name(&header.engine, &mut payload);
        let mut bytes = MAGIC.to_vec();
        encoder.count(&MAGIC);
        bytes.extend(encoder.frame(Kind::Header, &payload));
        (encoder, bytes)
    }

    /// The next frame.
    pub(super) fn frame(&mut self, kind: Kind, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(FRAME_HEAD_LEN + payload.len());
        bytes.push(kind as u8);
        // Payloads are bounded by `FRAME_MAX_BYTES`.
        bytes.extend_from_slice(&(payload.len() as u32).to_be_bytes());
        bytes.extend_from_slice(&checksum(self.number, kind as u8, payload).to_be_bytes());
        bytes.extend_from_slice(payload);
        self.number += 1;
        self.count(&bytes);
        bytes
    }

    /// The last frame, and the length of the whole.
    pub(super) fn end(mut self, records: super::Digest, sessions: u64) -> (Vec<u8>, u64) {
        let mut payload = Vec::with_capacity(5 * 8);
        for number in [records.count, records.hash, sessions, self.len_bytes, self.whole.value()] {
            payload.extend_from_slice(&number.to_be_bytes());
        }
        let bytes = self.frame(Kind::End, &payload);
        (bytes, self.len_bytes)
    }

    fn count(&mut self, bytes: &[u8]) {
        self.whole.add(bytes);
        self.len_bytes += bytes.len() as u64;
    }
}

fn put_name(name: &str, out: &mut Vec<u8>) {
    let cut = (0..=name.len().min(NAME_MAX_BYTES)).rev().find(|at| name.is_char_boundary(*at));
    let name = name.get(..cut.unwrap_or(0)).unwrap_or_default();
    out.extend_from_slice(&(name.len() as u16).to_be_bytes());
    out.extend_from_slice(name.as_bytes());
}

/// revision · length of the key · length of the value · key · value
pub(super) fn put_record(key: &[u8], value: &[u8], revision: Revision, out: &mut Vec<u8>) {
    out.extend_from_slice(&revision.0.to_be_bytes());
    out.extend_from_slice(&(key.len() as u16).to_be_bytes());
    out.extend_from_slice(&(value.len() as u32).to_be_bytes());
    out.extend_from_slice(key);
    out.extend_from_slice(value);
}

/// id · opened at · oldest read · ended (0: lives) · last sequence · label
pub(super) fn put_session(info: &SessionInfo, out: &mut Vec<u8>) {
    let ended = info.ended.map_or(0, |revision| revision.0);
    for number in [info.id.get(), info.opened_at.0, info.oldest_read.0, ended, info.last_sequence] {
        out.extend_from_slice(&number.to_be_bytes());
    }
    put_name(&info.label, out);
}

/// A frame that was read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Part {
    Header(Header),
    Records(Vec<Entry>),
    Sessions(Vec<SessionInfo>),
    End(Summary),
}

/// Reads a backup, frame by frame: whoever calls it brings as many bytes as it asks for.
pub(super) struct Decoder {
    number: u64,
    whole: Xxh3,
    len_bytes: u64,
    header: Option<Header>,
    last_key: Option<Key>,
    last_session: Option<SessionId>,
    digest: super::Digester,
    sessions: u64,
}

/// The head of a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    kind: Kind,
    checksum: u64,
    /// Length of what follows.
    pub(super) len: usize,
}

impl Decoder {
    /// Begins with the first eight bytes.
    pub(super) fn begin(magic: &[u8]) -> Result<Self, Damage> {
        if magic.get(..4) != MAGIC.get(..4) {
            return Err(Damage::NotABackup);
        }
        if magic != MAGIC {
            let version = magic.get(4..8).and_then(|bytes| bytes.try_into().ok());
            return Err(Damage::Version(version.map_or(0, u32::from_be_bytes)));
        }
        let mut whole = Xxh3::new(FILE_SEED);
        whole.add(magic);
        Ok(Self {
            number: 0,
            whole,
            len_bytes: MAGIC.len() as u64,
            header: None,
            last_key: None,
            last_session: None,
            digest: super::Digester::default(),
            sessions: 0,
        })
    }

    fn damaged(&self, what: &'static str) -> Damage {
        Damage::Frame { number: self.number, at: self.len_bytes, what }
    }

    /// Reads the head of the next frame.
    pub(super) fn head(&self, bytes: &[u8; FRAME_HEAD_LEN]) -> Result<Head, Damage> {
        let [kind, l0, l1, l2, l3, checksum @ ..] = *bytes;
        let kind = Kind::of(kind).ok_or_else(|| self.damaged("its kind is none"))?;
        let len = u32::from_be_bytes([l0, l1, l2, l3]) as usize;
        if len > FRAME_MAX_BYTES {
            return Err(self.damaged("it is longer than any frame"));
        }
        Ok(Head { kind, checksum: u64::from_be_bytes(checksum), len })
    }

    /// Reads the frame with this head.
    pub(super) fn part(&mut self, head: Head, payload: Bytes) -> Result<Part, Damage> {
        if payload.len() != head.len
            || checksum(self.number, head.kind as u8, &payload) != head.checksum
        {
            return Err(self.damaged("its checksum is wrong"));
        }
        let expected = match (self.header.is_some(), self.sessions > 0, head.kind) {
            (false, _, kind) => kind == Kind::Header,
            (true, _, Kind::Header) => false,
            (true, true, Kind::Records) => false,
            (true, ..) => true,
        };
        if !expected {
            return Err(self.damaged("it is not in its place"));
        }
        let malformed = self.damaged("it does not parse");
        let part = match head.kind {
            Kind::Header => self.header(&payload).map(Part::Header),
            Kind::Records => self.records(&payload).map(Part::Records),
            Kind::Sessions => self.sessions(&payload).map(Part::Sessions),
            Kind::End => return self.end(&payload),
        };
        let part = part.ok_or(malformed)?;
        let mut bytes = vec![head.kind as u8];
        bytes.extend_from_slice(&(head.len as u32).to_be_bytes());
        bytes.extend_from_slice(&head.checksum.to_be_bytes());
        self.whole.add(&bytes);
        self.whole.add(&payload);
        self.len_bytes += (FRAME_HEAD_LEN + payload.len()) as u64;
        self.number += 1;
        Ok(part)
    }

    fn header(&mut self, payload: &[u8]) -> Option<Header> {
        let mut fields = Fields(payload);
        let (made_at, revision) = (UnixMillis(fields.u64()?), Revision(fields.u64()?));
        let (cluster, engine) = (fields.name()?, fields.name()?);
        let header = Header { cluster, made_at, revision, engine };
        self.header = Some(header.clone());
        fields.0.is_empty().then_some(header)
    }

    fn records(&mut self, payload: &Bytes) -> Option<Vec<Entry>> {
        let newest = self.header.as_ref()?.revision;
        let mut entries = Vec::new();
        let mut fields = Fields(payload);
        while !fields.0.is_empty() {
            let revision = Revision(fields.u64()?);
            let (key_len, value_len) = (fields.u16()?, fields.u32()?);
            let key = Key::new(payload.slice_ref(fields.take(usize::from(key_len))?)).ok()?;
            let value = payload.slice_ref(fields.take(value_len as usize)?);
            let ordered = self.last_key.as_ref().is_none_or(|last| *last < key);
            if !ordered || revision > newest || value.len() > limits::KV_VALUE_MAX_BYTES {
                return None;
            }
            self.digest.add(key.as_bytes(), &value, revision);
            self.last_key = Some(key.clone());
            entries.push(Entry { key, value, revision });
        }
        // A frame without records is never written.
        (!entries.is_empty()).then_some(entries)
    }

    fn sessions(&mut self, payload: &[u8]) -> Option<Vec<SessionInfo>> {
        let newest = self.header.as_ref()?.revision;
        let mut infos = Vec::new();
        let mut fields = Fields(payload);
        while !fields.0.is_empty() {
            let id = SessionId::new(fields.u64()?);
            let opened_at = UnixMillis(fields.u64()?);
            let (oldest_read, ended) = (Revision(fields.u64()?), Revision(fields.u64()?));
            let (last_sequence, label) = (fields.u64()?, fields.name()?);
            if self.last_session.is_some_and(|last| last >= id) || ended > newest {
                return None;
            }
            self.last_session = Some(id);
            self.sessions += 1;
            let ended = (ended.0 != 0).then_some(ended);
            infos.push(SessionInfo { id, label, opened_at, oldest_read, ended, last_sequence });
        }
        // An empty frame of sessions is never written, and one could hide behind it.
        (!infos.is_empty()).then_some(infos)
    }

    fn end(&mut self, payload: &[u8]) -> Result<Part, Damage> {
        let mut fields = Fields(payload);
        let digest = self.digest.digest();
        let found = [digest.count, digest.hash, self.sessions, self.len_bytes, self.whole.value()];
        for found in found {
            if fields.u64() != Some(found) {
                return Err(Damage::Sum);
            }
        }
        let Some(header) = self.header.clone().filter(|_| fields.0.is_empty()) else {
            return Err(self.damaged("it does not parse"));
        };
        self.len_bytes += (FRAME_HEAD_LEN + payload.len()) as u64;
        Ok(Part::End(Summary {
            header,
            digest,
            sessions: self.sessions,
            len_bytes: self.len_bytes,
        }))
    }

    /// What is wrong with a file that ends here.
    pub(super) fn ends_early(&self) -> Damage {
        Damage::EndsEarly { at: self.len_bytes }
    }
}

/// What is left of a payload.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take(8)?.try_into().ok().map(u64::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn u16(&mut self) -> Option<u16> {
        self.take(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    fn name(&mut self) -> Option<String> {
        let len = self.u16()?;
        String::from_utf8(self.take(usize::from(len))?.to_vec()).ok()
    }
}

const _: () = assert!(FRAME_MAX_BYTES < u32::MAX as usize);
const _: () = assert!(limits::KV_KEY_MAX_BYTES < u16::MAX as usize);
const _: () = assert!(SESSION_HEAD_LEN + NAME_MAX_BYTES < FRAME_MAX_BYTES - FRAME_FILL_BYTES);
