//! One drive's shard store: it knows bytes, not objects or peers.
//!
//! A shard is one of the `k + m` pieces of a blob: a header and a run of checksummed frames, written once
//! and never changed. Small shards share append-only segment files; large ones (from
//! `types::limits::SHARD_FILE_MIN_BYTES` of payload) have a file of their own. See `docs/internals/formats/README.md` for every byte.

mod cache;
pub mod check;
mod checkpoint;
pub mod codec;
mod compact;
mod direct;
mod drive;
mod error;
mod files;
pub mod frame;
mod frame_pool;
mod hang_watch;
mod history;
mod identity;
mod options;
mod pool;
mod quarantine;
mod read;
mod scrub;
mod segments;
mod shard;
mod sink;
mod stop_mark;
mod store;
mod system_entries;
mod window;

pub use error::OpenError;
pub use frame::{Frame, FrameRun, ReadSource};
pub use frame_pool::FramePool;
pub use identity::{DRIVE_VERSION, Identity};
pub use options::{DriveKind, StoreOptions};
pub use scrub::CopyEvidence;
pub use shard::{
    Compacted, DriveState, DriveStatus, Presence, ScrubBudget, ScrubSlice, Scrubbed, ShardError,
    ShardHeader, ShardId,
};
pub use sink::ShardSink;
pub use store::Store;
pub use system_entries::is_system_entry;
