//! Every record of the object engine: one file each, with its key, its codec and its golden bytes.
//!
//! [`Kind`] documents the whole key space. A key is `t`, the token of a bucket (4 bytes), a kind (1 byte),
//! and what the kind's file says. The token is always that of the bucket under which the thing was first
//! written, its *home*: a blob or part set that a copy shares stays at home, and so do its references and
//! garbage records, wherever the objects that point to it are.
//!
//! A value is one byte of format version, then a protobuf message (bodies excepted: see [`body`]). Unknown
//! fields are skipped and unknown versions refused. Not here: what the records are used for.

mod acl;
pub mod blob;
pub mod body;
pub mod bucket;
pub mod bucket_tags;
pub mod change;
mod checksum;
pub mod class;
mod codec;
pub mod counter;
pub mod documents;
mod etag;
pub mod garbage;
mod headers;
pub mod hold;
mod key;
mod lifecycle_rules;
pub mod lifecycle_scan;
mod location;
pub mod lock;
pub mod logging;
pub mod manifest;
pub mod name;
pub mod object;
pub mod part;
pub mod pins;
mod place;
pub mod pulse;
pub mod rebalance;
pub mod reference;
pub mod repair;
pub mod replica;
pub mod restore;
mod rules;
pub mod scrub;
pub mod seal;
pub mod sealing_scan;
pub mod setting;
pub mod site;
pub mod snapshot;
pub mod sql;
pub mod upkeep;
pub mod upload;
pub mod usage;
pub mod version;
mod web;

pub use acl::ObjectOwner;
pub use blobs::BlobSpec;
pub use bucket_tags::Tags;
pub use checksum::StoredChecksum;
pub use codec::{Record, Undecodable};
pub use etag::Etag;
pub use headers::ObjectHeaders;
pub use key::{Home, kind_of, kind_range, range as prefix_range};
pub use location::{BlobLocation, CopyPlace};
pub use place::Place;

/// From this byte behind the token on, records are those of tables.
pub const TABLES_FROM: u8 = 0x60;

/// What a key is of: the byte behind the token. This is the whole key space of the crate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Kind {
    /// A bucket: `bucket id (8)`. Every write into the bucket guards its revision. See [`bucket`].
    Bucket = 0x01,
    /// A counter of a bucket: `bucket id (8), which (1)`. See [`counter`] and [`usage`].
    Counter = 0x02,
    /// A setting of a bucket: `bucket id (8), which (1)`. See [`setting`].
    Setting = 0x03,
    /// The current object of a key: `bucket id (8), key (raw)`. See [`object`].
    Current = 0x10,
    /// The body of a small current object: as [`Kind::Current`]. See [`body`].
    CurrentBody = 0x11,
    /// A noncurrent object or delete marker: `bucket id (8), key (escaped), inverted version id (16)`. See [`version`].
    Noncurrent = 0x12,
    /// The current delete marker of a key: as [`Kind::Current`]. See [`version`].
    Marker = 0x13,
    /// The body of a small version in a versioned bucket: as [`Kind::Noncurrent`]. See [`body`].
    VersionBody = 0x14,
    /// The name of a foreign or removed version: `bucket id (8), key (escaped), name (16)`. See [`name`].
    Name = 0x15,
    /// A version that a snapshot saw as current: `bucket id (8), key (escaped), last epoch (8)`. See [`snapshot`].
    FormerHead = 0x16,
    /// A deleted object that a snapshot still sees: as [`Kind::Noncurrent`]. See [`snapshot`].
    Kept = 0x17,
    /// An upload in progress: `bucket id (8), key (escaped), upload id (16)`. See [`upload`].
    Upload = 0x20,
    /// Changes whenever a part of an upload does: `upload id (16)`. See [`pulse`].
    Pulse = 0x21,
    /// A part, for as long as its part set lives: `upload id (16), number (2)`. See [`part`].
    Part = 0x22,
    /// What a completed upload is made of: `upload id (16)`. See [`manifest`].
    Manifest = 0x23,
    /// The body of a small part: as [`Kind::Part`]. See [`body`].
    PartBody = 0x24,
    /// A blob, the truth about where its shards are: `blob id (16)`. See [`blob`].
    Blob = 0x30,
    /// Who uses a blob or part set: `what (1), its id (16), owner kind (1), owner id (16) [, part (2)]`.
    /// See [`reference`].
    Reference = 0x31,
    /// What may have lost its last reference: `revision (8), what (1), its id (16)`. See [`garbage`].
    Garbage = 0x40,
    /// A blob that has fewer whole shards than it should: `margin (1), blob id (16)`. See [`repair`].
    Repair = 0x50,
    /// The changes of a bucket, which outlive it. The crate `feed` owns the keys; see [`change`] for the entries.
    Feed = feed::KEY_KIND,
    /// The messages of a queue, under the queue's own token. The crate `events` owns them.
    Queue = 0x59,
}

impl Kind {
    /// All kinds, in the order of their bytes.
    pub const ALL: [Self; 22] = [
        Self::Bucket,
        Self::Counter,
        Self::Setting,
        Self::Current,
        Self::CurrentBody,
        Self::Noncurrent,
        Self::Marker,
        Self::VersionBody,
        Self::Name,
        Self::FormerHead,
        Self::Kept,
        Self::Upload,
        Self::Pulse,
        Self::Part,
        Self::Manifest,
        Self::PartBody,
        Self::Blob,
        Self::Reference,
        Self::Garbage,
        Self::Repair,
        Self::Feed,
        Self::Queue,
    ];

    /// Its byte.
    pub const fn byte(self) -> u8 {
        self as u8
    }

    /// From its byte.
    pub fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.byte() == byte)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_distinct_and_in_order() {
        assert!(Kind::ALL.windows(2).all(|pair| pair[0].byte() < pair[1].byte()));
        for byte in 0..=255 {
            assert_eq!(Kind::from_byte(byte).map(Kind::byte).unwrap_or(byte), byte);
        }
    }
}
