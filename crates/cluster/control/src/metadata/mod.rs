//! Operations on the metadata store: status, backups, holds, restores, moves and verification.
//!
//! The request types run on a server and are offered on its control socket alone. The functions are what the command line calls: each sends its request if the store is
//! running, and otherwise opens the stopped store.
//!
//! Not here: the formats of backups and the copying of records (`kv::transfer`).

mod adoption;
mod backup;
mod cluster_move;
mod copy;
mod error;
mod holds;
mod live_move;
mod orphans;
pub(crate) mod outbound;
mod recover;
mod restore;
mod status;
mod streamed_backup;
mod verify;

pub use adoption::ShardSearch;
pub use backup::{Backup, BackupSummary, STANDARD_OUTPUT, backup, stream_backup};
pub use copy::{CopiedAtRest, CopySummary, copy, parse_location};
pub use error::MetadataError;
pub use holds::{HoldInfo, HoldList, ListHolds, RemoveHold, RemovedHold, list_holds, remove_hold};
pub use kv::transfer::Sink as BackupSink;
pub use live_move::{CHANGES_WAIT, MoveMetadata, MovedLive};
pub use orphans::{
    FindOrphans, KeepOrphans, OrphanCollection, OrphanReport, OrphansKept, OrphansReleased,
    ReleaseOrphans, ShardTally, find_orphans, keep_orphans, release_orphans,
};
pub use recover::{
    DoubtfulVersions, Drill, DrillReport, ExamineTableBackups, Founded, GetRecovery,
    KeyringSources, Keyrings, LaterVersions, ListMissing, MissingVersion, OnMissing,
    OtherSiteOfPair, Recovered, RecoveryNote, RecoveryPlan, RecoveryStatus, RootKeys, SearchDrives,
    finish_recovery, recovery_status,
};
pub use replication::RehearsalDepth;
pub use restore::{ForcePlan, ForcedReplica, LostMachines, RestorePlan, Restored, declare_lost};
pub use status::{
    GetMetadataStatus, MetadataStatus, MetadataSurvey, SetAsideReplica, StoreDetails, survey,
};
pub(crate) use streamed_backup::StreamRequest;
pub use verify::{Verification, Verify};

use std::path::PathBuf;
use std::time::Duration;

use host::cluster::AtRest;
use runtime::Runtime;

use crate::operation::Progress;
use crate::place::StorePlace;
use crate::transport::client;

/// The shortest time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Opens the stopped store, runs `work` and closes the store. An error of `work` takes precedence over one of closing.
async fn with_stopped<T>(
    place: &StorePlace,
    work: impl AsyncFnOnce(&AtRest) -> Result<T, MetadataError>,
) -> Result<T, MetadataError> {
    let at_rest = place.open().await?;
    let result = work(&at_rest).await;
    let closed = at_rest.close().await;
    let value = result?;
    closed?;
    Ok(value)
}

/// Fails if a server answers on the store's control socket.
async fn require_stopped(place: &StorePlace) -> Result<(), MetadataError> {
    match client::call(&place.meta, &ListHolds, &|_| {}).await? {
        Some(_) => Err(MetadataError::Running),
        None => Ok(()),
    }
}

/// Reports the progress of a backup or a restore once per [`PROGRESS_INTERVAL`].
fn record_progress<'a>(
    what: &'static str,
    runtime: &Runtime,
    progress: &'a Progress,
) -> impl FnMut(kv::transfer::Progress) + Send + use<'a> {
    let clock = runtime.clock.clone();
    let mut reported = clock.monotonic();
    move |done| {
        if clock.monotonic() >= reported + PROGRESS_INTERVAL {
            reported = clock.monotonic();
            progress(&format!("{what}: {} records, {} bytes", done.records, done.bytes));
        }
    }
}

fn displayed(paths: &[PathBuf]) -> Vec<String> {
    paths.iter().map(|path| path.display().to_string()).collect()
}
