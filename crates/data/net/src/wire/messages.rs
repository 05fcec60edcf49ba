//! The messages, by the field numbers written here: a number is never used again for something else.
//!
//! A client says [`Request`]; after [`Operation::Create`] also [`Feed`], any number of times. A server answers with
//! [`Reply`]: one, or with frames any number and [`Answer::Done`] behind them.

#[cfg(doc)]
use shards::{
    Compacted, DriveState, DriveStatus, Frame, Presence, ScrubSlice, Scrubbed, ShardError,
    ShardHeader, ShardId,
};

/// Begins a call.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Request {
    #[prost(uint32, tag = "1")]
    pub(crate) version: u32,
    #[prost(fixed64, tag = "2")]
    pub(crate) drive: u64,
    #[prost(oneof = "Operation", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12")]
    pub(crate) operation: Option<Operation>,
}

/// What of a [`Request`] is read before all else, whatever its version.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Preamble {
    #[prost(uint32, tag = "1")]
    pub(crate) version: u32,
    #[prost(fixed64, tag = "2")]
    pub(crate) drive: u64,
}

/// A request to a drive: one variant for each method of [`ShardTransport`](crate::ShardTransport).
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Operation {
    #[prost(message, tag = "3")]
    Create(Header),
    #[prost(message, tag = "4")]
    Read(Read),
    #[prost(message, tag = "5")]
    Header(Id),
    #[prost(message, tag = "6")]
    Delete(Id),
    #[prost(message, tag = "7")]
    List(List),
    #[prost(message, tag = "8")]
    Presence(Ids),
    #[prost(message, tag = "9")]
    Scrub(Scrub),
    #[prost(uint64, tag = "10")]
    Compact(u64),
    #[prost(message, tag = "11")]
    Status(Ask),
    /// The number of the refill that is done. Asked only of drives whose [`Status`] has one.
    #[prost(fixed64, tag = "12")]
    Refilled(u64),
}

/// How a drive's figures are wanted.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Ask {
    /// After a look at its file system, and not as they were a moment ago. Older nodes ignore it.
    #[prost(bool, tag = "1")]
    pub(crate) now: bool,
}

/// Continues a call that began with [`Operation::Create`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Feed {
    #[prost(message, optional, tag = "1")]
    pub(crate) frames: Option<Frames>,
    /// The shard is whole. Nothing else commits it, least of all the end of the messages.
    #[prost(bool, tag = "2")]
    pub(crate) commit: bool,
}

/// What a server says.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Reply {
    #[prost(oneof = "Answer", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    pub(crate) answer: Option<Answer>,
}

/// The outcome of a call, or a part of it.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Answer {
    #[prost(message, tag = "1")]
    Failed(Failed),
    /// The shard is begun, or durable, or there are no more frames.
    #[prost(message, tag = "2")]
    Done(Empty),
    #[prost(message, tag = "3")]
    Frames(Frames),
    #[prost(message, tag = "4")]
    Header(Header),
    #[prost(bool, tag = "5")]
    Deleted(bool),
    #[prost(message, tag = "6")]
    Headers(Headers),
    #[prost(message, tag = "7")]
    Presence(Presences),
    #[prost(message, tag = "8")]
    Slice(Slice),
    #[prost(message, tag = "9")]
    Compacted(Moved),
    #[prost(message, tag = "10")]
    Status(Status),
}

/// Nothing more to say.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Empty {}

/// A [`ShardId`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Id {
    #[prost(fixed64, tag = "1")]
    pub(crate) session: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) sequence: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) index: u32,
    #[prost(fixed64, tag = "4")]
    pub(crate) copy: u64,
}

/// Several of them.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Ids {
    #[prost(message, repeated, tag = "1")]
    pub(crate) ids: Vec<Id>,
    /// Set when the drive need not read their headers. Version 0.3 ignores it, and reads them.
    #[prost(bool, tag = "2")]
    pub(crate) names_suffice: bool,
}

/// A [`ShardHeader`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Header {
    #[prost(message, optional, tag = "1")]
    pub(crate) id: Option<Id>,
    #[prost(uint32, tag = "2")]
    pub(crate) data_shards: u32,
    #[prost(uint32, tag = "3")]
    pub(crate) parity_shards: u32,
    #[prost(uint64, tag = "4")]
    pub(crate) blob_len: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) payload_len: u64,
    #[prost(fixed64, tag = "6")]
    pub(crate) home: u64,
}

/// Several of them.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Headers {
    #[prost(message, repeated, tag = "1")]
    pub(crate) headers: Vec<Header>,
}

/// Which frames are read.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Read {
    #[prost(message, optional, tag = "1")]
    pub(crate) id: Option<Id>,
    #[prost(uint64, tag = "2")]
    pub(crate) first: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) count: u32,
}

/// Which headers are listed.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct List {
    #[prost(message, optional, tag = "1")]
    pub(crate) after: Option<Id>,
    #[prost(uint64, tag = "2")]
    pub(crate) limit: u64,
}

/// What is scrubbed.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Scrub {
    #[prost(message, optional, tag = "1")]
    pub(crate) after: Option<Id>,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) shards: u64,
}

/// The heads of the [`Frame`]s whose payloads follow the message's head.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Frames {
    #[prost(uint32, repeated, tag = "1")]
    pub(crate) lens: Vec<u32>,
    #[prost(fixed64, repeated, tag = "2")]
    pub(crate) checksums: Vec<u64>,
    /// Set in an answer that came from the page cache. Version 0.4 never sets it.
    #[prost(bool, tag = "3")]
    pub(crate) are_cached: bool,
}

/// What [`Presence`] says of each copy.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Presences {
    #[prost(enumeration = "Seen", repeated, tag = "1")]
    pub(crate) seen: Vec<i32>,
}

/// A [`Presence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Seen {
    Unknown = 0,
    Whole = 1,
    Damaged = 2,
    Absent = 3,
}

/// A [`ScrubSlice`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Slice {
    #[prost(message, repeated, tag = "1")]
    pub(crate) seen: Vec<Verified>,
    #[prost(message, optional, tag = "2")]
    pub(crate) next: Option<Id>,
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
}

/// A [`Scrubbed`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Verified {
    #[prost(message, optional, tag = "1")]
    pub(crate) id: Option<Id>,
    #[prost(message, optional, tag = "2")]
    pub(crate) header: Option<Header>,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) damaged: Vec<u64>,
}

/// A [`Compacted`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Moved {
    #[prost(uint64, tag = "1")]
    pub(crate) moved_bytes: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) freed_bytes: u64,
    #[prost(bool, tag = "3")]
    pub(crate) more: bool,
}

/// A [`DriveStatus`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Status {
    #[prost(enumeration = "State", tag = "1")]
    pub(crate) state: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) capacity_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) available_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) used_bytes: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) shards: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) quarantine_bytes: u64,
    #[prost(fixed64, optional, tag = "7")]
    pub(crate) refill: Option<u64>,
    /// Older nodes do not say it.
    #[prost(uint64, optional, tag = "8")]
    pub(crate) room_bytes: Option<u64>,
    #[prost(uint64, tag = "9")]
    pub(crate) missing_bytes: u64,
    #[prost(uint64, optional, tag = "10")]
    pub(crate) file_system: Option<u64>,
}

/// A [`DriveState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum State {
    Unknown = 0,
    Up = 1,
    Suspect = 2,
    Full = 3,
    Away = 4,
}

/// A [`ShardError`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Failed {
    #[prost(oneof = "Cause", tags = "1, 2, 3, 4, 5, 6")]
    pub(crate) cause: Option<Cause>,
}

/// Its variants.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Cause {
    #[prost(message, tag = "1")]
    NotFound(Id),
    #[prost(message, tag = "2")]
    Corrupt(Damage),
    #[prost(message, tag = "3")]
    Full(NoRoom),
    #[prost(fixed64, tag = "4")]
    Away(u64),
    #[prost(message, tag = "5")]
    Io(Fault),
    #[prost(message, tag = "6")]
    Misuse(Id),
}

/// Of [`ShardError::Corrupt`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Damage {
    #[prost(message, optional, tag = "1")]
    pub(crate) id: Option<Id>,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) frame: Option<u64>,
}

/// Of [`ShardError::Full`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct NoRoom {
    #[prost(fixed64, tag = "1")]
    pub(crate) drive: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) available: u64,
}

/// Of [`ShardError::Io`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Fault {
    #[prost(fixed64, tag = "1")]
    pub(crate) drive: u64,
    #[prost(string, tag = "2")]
    pub(crate) message: String,
}
