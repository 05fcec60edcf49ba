//! The target, as a link sees it: the questions and the writes that replication needs. `server` sends them over S3.
//!
//! Not here: what to ask, and what to make of the answers (`link`).

mod server;
mod stored;
mod upload;
pub(crate) mod wire;

use std::ops::Range;

use bytes::Bytes;
use copy_verdict::ReplicaAnswer;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use object_records::object::Object;
use object_records::replica::ReplicaState;
use object_records::version::{Version, VersionName};
use objects::{Engine, Failure, PartInfo, Retention, Tags, VersionStamp};
use s3_client::{RemotePage, S3Error, UploadReceipt, VersionQuery};
use types::{PartNumber, UnixMillis};

use crate::fault::SendError;
use crate::handle::SourceProof;

pub(crate) use server::{ServerStore, read_versioning};
pub(crate) use stored::{KMS_KEY_METADATA, StoredHeaders};

/// Bodies that a link streams at once.
pub(crate) const STREAMS_MAX: usize = 4;

/// One copy at the target.
#[derive(Clone, Copy)]
pub(crate) struct CopyPlace<'a> {
    pub(crate) key: &'a str,
    pub(crate) name: CopyName<'a>,
}

#[derive(Clone, Copy)]
pub(crate) enum CopyName<'a> {
    /// The name of a version here. On a target without our ids, it means the current object.
    Ours(VersionName),
    /// The target's own id.
    Theirs(&'a str),
}

/// Whether a plain write or deletion at the target keeps the former object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetVersioning {
    Off,
    /// MinIO can exclude prefixes.
    Partial,
    On,
}

/// The target's answer to HEAD.
pub(crate) enum HeadAnswer {
    Object(StoredHeaders),
    Marker(StoredHeaders),
    /// With the reason, if the target states one.
    Absent(Option<ReplicaState>),
}

/// The details that a HEAD asks for.
#[derive(Clone, Copy, Default)]
pub(crate) struct HeadQuestion {
    /// With a stamp, an Undercroft states why that version is absent.
    pub(crate) stamp: Option<VersionStamp>,
    pub(crate) wants_checksum: bool,
}

#[derive(Clone)]
pub(crate) enum ReadSpan {
    Whole,
    Range(Range<u64>),
    Part(PartNumber),
}

pub(crate) struct Download {
    /// `None` if the target states none.
    pub(crate) len: Option<u64>,
    pub(crate) bytes: BoxStream<'static, Result<Bytes, S3Error>>,
}

/// A change that a client could make too. The target checks it against the lock that it has at that moment.
pub(crate) enum SettingChange<'a> {
    Tags(&'a Tags),
    Hold,
    /// Only a change from governance to compliance needs the bypass.
    Retention {
        retention: Retention,
        bypasses_governance: bool,
    },
}

/// A version here, as the subject of a write.
#[derive(Clone, Copy)]
pub(crate) struct VersionWrite<'a> {
    pub(crate) key: &'a str,
    pub(crate) version: &'a Version,
    /// Set if the target is to take the version even though it has removed it.
    pub(crate) revives: bool,
}

/// The bytes of a version here.
#[derive(Clone, Copy)]
pub(crate) struct VersionBytes<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) proof: &'a SourceProof,
    pub(crate) key: &'a str,
    pub(crate) name: VersionName,
}

pub(crate) struct VersionUpload<'a> {
    pub(crate) write: VersionWrite<'a>,
    /// The version's object, without the properties that this kind of target refuses.
    pub(crate) object: &'a Object,
    /// Empty for an object that is stored whole.
    pub(crate) parts: &'a [PartInfo],
    pub(crate) class: Option<&'a str>,
    pub(crate) bytes: VersionBytes<'a>,
}

/// The removal of a version by its name.
pub(crate) struct VersionRemoval<'a> {
    pub(crate) key: &'a str,
    pub(crate) name: VersionName,
    /// Tells null versions apart.
    pub(crate) stamp: Option<VersionStamp>,
    pub(crate) removed_at: Option<UnixMillis>,
}

/// One bucket on another server.
#[async_trait::async_trait]
pub(crate) trait TargetStore: Send + Sync {
    async fn versioning(&self) -> Result<TargetVersioning, S3Error>;

    /// `true` also if the key may not ask.
    async fn may_have_lock(&self) -> Result<bool, S3Error>;

    /// Whether a request for `key` would reach another key of the target.
    async fn confuses(&self, key: &str) -> Result<bool, S3Error>;

    async fn list(&self, query: &VersionQuery) -> Result<RemotePage, S3Error>;

    async fn head(
        &self,
        place: CopyPlace<'_>,
        question: HeadQuestion,
    ) -> Result<HeadAnswer, S3Error>;

    async fn read(&self, place: CopyPlace<'_>, span: ReadSpan) -> Result<Download, S3Error>;

    async fn tags(&self, place: CopyPlace<'_>) -> Result<Tags, S3Error>;

    /// Fails if a HEAD hides the lock from this key.
    async fn require_visible_lock(&self, place: CopyPlace<'_>) -> Result<(), S3Error>;

    /// `None` if the version has been removed here.
    async fn upload(&self, upload: VersionUpload<'_>) -> Result<Option<UploadReceipt>, SendError>;

    /// Gives an Undercroft one piece that it has lost.
    async fn refill(
        &self,
        write: VersionWrite<'_>,
        bytes: VersionBytes<'_>,
        piece: Range<u64>,
    ) -> Result<(), SendError>;

    async fn change(&self, place: CopyPlace<'_>, change: SettingChange<'_>) -> Result<(), S3Error>;

    /// Sends the tags and the lock of `object` as another site does. An Undercroft merges them with its own, but **MinIO
    /// takes them in place of its lock**.
    async fn replace_settings(
        &self,
        write: VersionWrite<'_>,
        object: &Object,
    ) -> Result<(), S3Error>;

    /// Adds a delete marker. A target without our ids gets a plain DELETE.
    async fn mark(&self, write: VersionWrite<'_>) -> Result<StoredHeaders, S3Error>;

    /// The plain DELETE alone.
    async fn delete_current(&self, key: &str) -> Result<StoredHeaders, S3Error>;

    /// The target refuses this while a lock protects the version there.
    async fn remove(&self, removal: VersionRemoval<'_>) -> Result<(), S3Error>;
}

impl<'a> CopyPlace<'a> {
    pub(crate) fn ours(key: &'a str, name: VersionName) -> Self {
        Self { key, name: CopyName::Ours(name) }
    }
}

impl HeadAnswer {
    pub(crate) fn as_replica(&self) -> ReplicaAnswer {
        match self {
            Self::Object(stored) => ReplicaAnswer::Object(stored.content()),
            Self::Marker(_) => ReplicaAnswer::Marker,
            Self::Absent(_) => ReplicaAnswer::Absent,
        }
    }
}

impl VersionBytes<'_> {
    /// `None` if the version is gone.
    pub(crate) async fn read(
        &self,
        range: Range<u64>,
    ) -> Result<Option<BoxStream<'static, Result<Bytes, Failure>>>, Failure> {
        let bytes = self.engine.export_bytes(self.proof, self.key, self.name, range).await?;
        Ok(bytes.map(|bytes| bytes.map_err(Failure::Read).boxed()))
    }
}
