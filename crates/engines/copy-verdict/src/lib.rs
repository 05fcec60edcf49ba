//! Decides whether a copy can be read. The standby, replication and recovery all take this one answer.
//!
//! A [`CopyVerdict`] is *readable*, *lost* or *unknown*, and names its evidence and the age of that. Only the examiners of
//! this crate can call a copy readable or lost, and each needs what was seen at the copy itself. An empty queue, a date, an
//! id or a status of 200 is no input to any of them. Anyone may doubt, and unknown never counts as success.
//!
//! | module | examines | by |
//! |---|---|---|
//! | `shards` | a blob | the answers of its drives |
//! | `site` | all blobs of a site | its census of shards, and the verdicts on the blobs that are in doubt |
//! | `replica` | a version at another server | that server's description of what it stores |
//! | `reading` | any bytes | reading them |
//!
//! Not here: asking drives and servers (`objects`, `replication`).

mod reading;
mod replica;
mod shards;
mod site;
mod verdict;

pub use reading::{BodyDigests, PartsReading, compare_bytes, read_whole};
pub use replica::{ReplicaAnswer, ReplicaContent, UploadEcho};
pub use shards::{ReadFailure, ShardTally};
pub use site::{CensusFacts, RepairQueue, SearchScope};
pub use verdict::{CopyDoubt, CopyState, CopyVerdict, ReadableCopy};
