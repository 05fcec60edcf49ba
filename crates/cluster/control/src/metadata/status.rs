//! The location of the metadata and the state of its replicas.

use host::cluster::{metadata_found, metadata_set_aside};
use kv::Kv;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

use super::error::MetadataError;
use super::orphans::{self, OrphanCollection};
use crate::handles::Control;
use crate::health::{MemberReport, MetadataShard, Replica};
use crate::operation::{Operation, Progress};
use crate::place::StorePlace;
use crate::transport::client;

/// Shows where the metadata is and the state of each replica.
#[derive(Debug, Serialize, Deserialize)]
pub struct GetMetadataStatus;

/// The state of a metadata store.
#[derive(Debug, Serialize, Deserialize)]
pub struct MetadataStatus {
    /// Whether the store answers.
    pub available: bool,
    /// Why it does not.
    pub error: Option<String>,
    /// `None` if the store could not be opened.
    #[serde(flatten)]
    pub store: Option<StoreDetails>,
}

/// An open metadata store.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoreDetails {
    /// Whether a server has it open.
    pub running: bool,
    /// The cluster's id.
    pub cluster: String,
    /// The engine's name.
    pub engine: String,
    /// Its location, without a password.
    pub path: String,
    /// Its current revision, if it answers.
    pub revision: Option<Revision>,
    /// Copies of every record.
    pub replicas: u32,
    /// Its size on disk.
    pub disk_bytes: u64,
    /// Whether orphans are collected.
    pub orphan_collection: OrphanCollection,
    /// Its replicas on drives.
    pub members: Vec<Replica>,
    /// Its shards, if it has slices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<MetadataShard>,
}

/// The state of a metadata store, and the metadata found in its directories.
#[derive(Debug, Serialize)]
pub struct MetadataSurvey {
    /// The store.
    #[serde(flatten)]
    pub status: MetadataStatus,
    /// One line for each directory with a store or a replica.
    pub found: Vec<String>,
    /// Lost replicas that still take disk space.
    pub set_aside: Vec<SetAsideReplica>,
}

/// A lost replica that is kept for some days.
#[derive(Debug, Serialize)]
pub struct SetAsideReplica {
    /// Its directory.
    pub path: String,
    /// Its size.
    pub bytes: u64,
    /// When it was set aside, if known.
    pub since_ms: Option<UnixMillis>,
}

/// Surveys a running or stopped store. The directories are listed even if the store cannot be opened.
///
/// # Errors
/// When an open store does not report its figures, or does not close.
pub async fn survey(place: &StorePlace) -> Result<MetadataSurvey, MetadataError> {
    let mut status = match client::call(&place.meta, &GetMetadataStatus, &|_| {}).await? {
        Some(status) => status,
        None => of_stopped(place).await?,
    };
    let found = metadata_found(&place.disk, &place.mode, &place.meta).unwrap_or_else(|error| {
        status.error.get_or_insert_with(|| format!("{error:#}"));
        Vec::new()
    });
    let set_aside = metadata_set_aside(&place.disk, &place.mode).unwrap_or_default();
    let set_aside = set_aside.into_iter().map(|replica| SetAsideReplica {
        path: replica.dir.display().to_string(),
        bytes: replica.bytes,
        since_ms: replica.since,
    });
    Ok(MetadataSurvey { status, found, set_aside: set_aside.collect() })
}

impl Operation for GetMetadataStatus {
    const NAME: &'static str = "metadata_status";
    type Reply = MetadataStatus;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let store = &control.store;
        of_open(&*control.kv, store.whereabouts.now().path, store.cluster.clone(), true).await
    }
}

async fn of_stopped(place: &StorePlace) -> Result<MetadataStatus, MetadataError> {
    let at_rest = match place.open().await {
        Ok(at_rest) => at_rest,
        Err(error) => {
            return Ok(MetadataStatus {
                available: false,
                error: Some(format!("{error:#}")),
                store: None,
            });
        }
    };
    let cluster = at_rest.record.as_ref().map(|record| record.id.clone()).unwrap_or_default();
    let status = of_open(&*at_rest.kv(), at_rest.store.place(&place.meta), cluster, false).await;
    let closed = at_rest.close().await;
    let status = status?;
    closed?;
    Ok(status)
}

async fn of_open(
    kv: &dyn Kv,
    path: String,
    cluster: String,
    running: bool,
) -> Result<MetadataStatus, MetadataError> {
    let status = match kv.status().await {
        Err(error @ kv::KvError::Unavailable(_)) => {
            let error = Some(error.to_string());
            return Ok(MetadataStatus { available: false, error, store: None });
        }
        status => status?,
    };
    let shards = Vec::from_iter(kv.shards().into_iter().map(MetadataShard::from));
    let revision = match shards.iter().any(|shard| shard.trouble.is_some()) {
        true => Err(kv::KvError::Unavailable("a shard is away".to_owned())),
        false => kv.revision().await,
    };
    let error = revision.as_ref().err().map(ToString::to_string);
    let store = StoreDetails {
        running,
        cluster,
        engine: status.engine.to_owned(),
        path,
        revision: revision.ok(),
        replicas: status.replicas,
        disk_bytes: status.disk_bytes,
        orphan_collection: orphans::collection(kv).await,
        members: status.members.iter().map(|member| MemberReport::from(member).into()).collect(),
        shards,
    };
    Ok(MetadataStatus { available: error.is_none(), error, store: Some(store) })
}
