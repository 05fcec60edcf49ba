//! The object engine: buckets, objects, listings, copies and multipart uploads over erasure-coded blobs.
//!
//! It knows no HTTP, XML or S3 wire form. What it is asked for comes as typed requests, what it may do it as
//! by a proof from `tenancy`, and the resource is always the proof's. The bytes go to drives through
//! `net::ShardTransport`; everything small is a record in `kv`, whose key space is [`schema::Kind`].

mod archive;
mod audit;
mod blob;
mod body;
mod bucket_settings;
mod buckets;
pub mod check;
mod classes;
mod collect;
mod commit;
mod conditions;
mod copy;
mod damage;
mod delete;
mod digest;
mod engine;
mod error;
mod expiry;
mod formats;
mod get;
mod ledger;
mod list;
mod lock;
mod margin;
mod model;
mod multipart;
mod new_keys;
mod parts;
mod proof;
mod put;
mod read_horizon;
mod reencode;
mod refills;
mod removed;
mod repair;
mod scan;
pub mod schema;
mod scrub;
mod sealing;
mod selection;
mod spans;
pub mod sql;
mod stream;
mod transition;
mod upkeep;
mod versions;

pub use archive::{ArchiveError, RestoreResult};
pub use audit::{Audit, Strays, Tally};
pub use bucket_keys::KeySources;
pub use collect::{Orphan, OrphanJudge};
pub use delete::{DeleteConditions, DeleteOutcome, DeleteRequest};
pub use digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue};
pub use engine::{Engine, EngineConfig, EngineMetrics, Shortage};
pub use error::*;
pub use expiry::ExpiryDate;
pub use lock::LockError;
pub use model::*;
pub use proof::VersionProof;
pub use repair::Remaining;
pub use schema::bucket::Versioning;
pub use schema::lock::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod};
pub use schema::restore::Restore;
pub use schema::version::VersionName;
pub use scrub::ScrubMetrics;
pub use sealing::{CustomerKey, EncryptionInfo, EncryptionRequest, SealError};
pub use upkeep::UpkeepOptions;
