//! The entries of a drive's checkpoint. Each repeats what a file or directory held while it had one stamp.

use runtime::disk::Stamp;
use types::{DriveId, SessionId};

use super::{
    FORMAT_VERSION, FooterTables, Input, TRAILER_BYTES, Trailer, Undecodable, checked,
    decode_tables, decode_trailer, seal,
};

/// Length of an entry's head, which gives the length of the whole entry.
pub const CHECKPOINT_HEAD_BYTES: usize = 12;

/// A longer entry counts as damaged. The footer of a full segment takes about 1 MiB at most.
const ENTRY_MAX_BYTES: usize = 16 << 20;

const MAGIC: [u8; 4] = *b"UCcp";
const KIND_SEGMENT: u8 = 1;
const KIND_DIRECTORY: u8 = 2;

/// One entry of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckpointEntry {
    /// The footer of a sealed segment.
    Segment(Box<SavedFooter>),
    /// The count of a directory of large shards.
    Directory(SavedCount),
}

/// What a start needs of a sealed segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedFooter {
    /// The stamp of the segment's file.
    pub stamp: Stamp,
    /// The salt in its header.
    pub salt: u64,
    /// Its trailer.
    pub trailer: Trailer,
    /// Its tables.
    pub tables: FooterTables,
}

/// What a directory of large shards holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedCount {
    /// The stamp of the directory.
    pub stamp: Stamp,
    /// The writer session in its path.
    pub session: SessionId,
    /// The number in its name.
    pub number: u64,
    /// Files of shards in it.
    pub shards: u64,
    /// The sum of their lengths.
    pub bytes: u64,
}

/// The entry of a segment. `tables` and `trailer` are the last bytes of its file.
pub fn encode_saved_footer(
    drive: DriveId,
    stamp: Stamp,
    salt: u64,
    tables: &[u8],
    trailer: &[u8; TRAILER_BYTES],
) -> Vec<u8> {
    encode(drive, KIND_SEGMENT, stamp, &[&salt.to_le_bytes(), trailer, tables])
}

/// The entry of a directory.
pub fn encode_saved_count(drive: DriveId, count: &SavedCount) -> Vec<u8> {
    let [number, shards, bytes] = [count.number, count.shards, count.bytes].map(u64::to_le_bytes);
    let fields: [&[u8]; 4] = [&count.session.to_bytes(), &number, &shards, &bytes];
    encode(drive, KIND_DIRECTORY, count.stamp, &fields)
}

fn encode(drive: DriveId, kind: u8, stamp: Stamp, fields: &[&[u8]]) -> Vec<u8> {
    let stamp = [stamp.len, stamp.modified_ns].map(u64::to_le_bytes);
    let stamp = stamp.as_flattened();
    let fields_len: usize = fields.iter().map(|field| field.len()).sum();
    let len = CHECKPOINT_HEAD_BYTES + stamp.len() + fields_len + size_of::<u64>();
    let mut bytes = Vec::with_capacity(len);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&[FORMAT_VERSION, kind, 0, 0]);
    bytes.extend_from_slice(&(len as u32).to_le_bytes());
    bytes.extend_from_slice(stamp);
    fields.iter().for_each(|field| bytes.extend_from_slice(field));
    seal(&mut bytes, drive.get());
    bytes
}

/// The length of the entry that begins with `head`, unverified; `None` if no entry begins so.
pub fn checkpoint_entry_len(head: &[u8]) -> Option<usize> {
    decode_head(&mut Input(head)).map(|(_, len)| len)
}

/// The kind and the length of an entry.
fn decode_head(input: &mut Input<'_>) -> Option<(u8, usize)> {
    (input.take()? == MAGIC && input.u8()? == FORMAT_VERSION).then_some(())?;
    let kind = input.u8()?;
    input.zeroes::<2>()?;
    let len = input.u32()? as usize;
    (len <= ENTRY_MAX_BYTES).then_some((kind, len))
}

/// The entry that fills `bytes`, if `drive` wrote it.
///
/// # Errors
/// [`Undecodable::Damaged`], also for a newer version: a checkpoint can be made again.
pub fn decode_checkpoint_entry(
    drive: DriveId,
    bytes: &[u8],
) -> Result<CheckpointEntry, Undecodable> {
    let fields = || {
        let mut input = Input(checked(bytes, drive.get())?);
        let (kind, len) = decode_head(&mut input)?;
        (len == bytes.len()).then_some(())?;
        let stamp = Stamp { len: input.u64()?, modified_ns: input.u64()? };
        match kind {
            KIND_SEGMENT => Some(CheckpointEntry::Segment(Box::new(footer(stamp, input)?))),
            KIND_DIRECTORY => count(stamp, input).map(CheckpointEntry::Directory),
            _ => None,
        }
    };
    fields().ok_or(Undecodable::Damaged)
}

fn footer(stamp: Stamp, mut input: Input<'_>) -> Option<SavedFooter> {
    let salt = input.u64()?;
    let trailer = decode_trailer(&input.take::<TRAILER_BYTES>()?, salt).ok()?;
    let tables = decode_tables(&trailer, input.0).ok()?;
    Some(SavedFooter { stamp, salt, trailer, tables })
}

fn count(stamp: Stamp, mut input: Input<'_>) -> Option<SavedCount> {
    let count = SavedCount {
        stamp,
        session: SessionId::from_bytes(input.take()?),
        number: input.u64()?,
        shards: input.u64()?,
        bytes: input.u64()?,
    };
    input.0.is_empty().then_some(count)
}
