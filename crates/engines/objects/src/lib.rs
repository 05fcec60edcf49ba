//! The object engine: buckets, objects, listings, copies and multipart uploads over erasure-coded blobs.
//!
//! It knows no HTTP, XML or S3 wire form. What it is asked for comes as typed requests, what it may do it as
//! by a proof from `tenancy`, and the resource is always the proof's. The bytes go to drives through
//! `net::ShardTransport`; everything small is a record in `kv`, whose key space is [`object_records::Kind`].

mod archive;
mod bodies;
mod collect;
mod engine;
mod error;
mod expiry;
mod lost;
mod metadata;
mod model;
mod ops;
mod repair;
mod scrub;
mod sealing;
mod settings;
mod site;
mod snapshots;
mod transition;
mod upkeep;
mod usage;

pub use archive::{ArchiveError, RestoreResult};
pub use blobs::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue};
pub use blobs::{charged_to, default_geometry};
pub use bodies::cache::CacheMetrics;
pub use bucket_keys::KeySources;
pub use collect::{HeldCount, Orphan, OrphanJudge};
pub use engine::{Engine, EngineConfig, EngineMetrics, Shortage};
pub use error::*;
pub use expiry::PutLifecycleError;
pub use lifecycle::ExpiryDate;
pub use lost::{
    ByteLoss, LostPage, LostVersion, RefillError, RefillOutcome, ReplicaReport, SearchPosition,
    UnreadableCopy, UnreadablePage,
};
pub use metadata::changes::{RequestOrigin, on_behalf_of};
pub use metadata::counts::StoredAmount;
pub use metadata::last_copies::{LastCopyNote, UnreadableRemovals};
pub use metadata::lock::LockError;
pub use metadata::proof::{ReadProof, VersionProof, WriteProof};
pub use model::*;
pub use object_records::Etag;
pub use object_records::bucket::Versioning;
pub use object_records::change::ChangeRequest;
pub use object_records::lock::{
    DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod,
};
pub use object_records::logging::{BucketLogging, LogKeyFormat};
pub use object_records::name::VersionStamp;
pub use object_records::replica::{ChangeCause, ReplicaSource, ReplicaState};
pub use object_records::restore::Restore;
pub use object_records::seal::{BucketEncryption, EncryptionInfo, KmsOptions};
pub use object_records::snapshot::Snapshot;
pub use object_records::upkeep::RANGES as UPKEEP_RANGES;
pub use object_records::version::VersionName;
pub use ops::capacity::BucketCapacity;
pub use ops::create_bucket::BucketSetup;
pub use ops::delete::{DeleteConditions, DeleteOutcome, DeleteRequest};
pub use ops::estimated::ESTIMATE_ERROR_MAX_BYTES;
pub use ops::export::{ExportedVersion, RemovedPage, RemovedVersion};
pub use ops::head_start::HeadStart;
pub use ops::inventory::{InventoryPage, InventoryVersion};
pub use ops::list_versions::{ListedVersion, VersionEntry, VersionPage, VersionsRequest};
pub use ops::reader::BodyReader;
pub use ops::tags::{BUCKET_TAGS_MAX, ReadsBucketTags, TagBucketError};
pub use repair::{
    AdoptError, AdoptedPage, DriveRemoval, Leaving, MoveOrder, MoveReport, Remaining, RemovalError,
    has_spare_room,
};
pub use scrub::{DriveScrub, ScrubMetrics, ScrubScope};
pub use sealing::{CustomerKey, EncryptionRequest, SealError};
pub use settings::feeds::{ChangesReplication, ReplicationStatus};
pub use settings::sharing::{ReadsBucketAccess, SharingError};
pub use settings::stored::{StoredSetting, StoredSettingError};
pub use settings::versioning::VersioningError;
pub use site::{
    BodySource, BucketCopy, BucketDescription, BucketSurvey, CopyAddress, Evidence, ExportedSlot,
    FollowedBuckets, LostPieces, RowPage, RowPosition, SiteBucket, SiteError, SitePiece,
    SlotChange, SlotOutcome, Stage, StageName, VersionRow,
};
pub use snapshots::{BucketLineage, WorkStep};
pub use upkeep::CensusSource;
pub use upkeep::audit::{Audit, Strays, Tally};
pub use upkeep::forecast::ClassForecast;
pub use upkeep::recent::RecentShards;
pub use upkeep::shares::UpkeepPeers;
pub use upkeep::survey::{BlobWeights, DriveOutage, LiveBlob, ObjectCount};
pub use upkeep::{RepairWaits, UpkeepOptions};
pub use usage::{BucketUsage, ClassUsage, RecountStep};
