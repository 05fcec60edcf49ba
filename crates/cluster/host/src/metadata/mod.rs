//! Where the records of a cluster are: in one store in the metadata directory, in replicas on drives, or in a store of
//! somebody else's. Finds out which, opens it, and keeps replicas on the drives that are there. Not here: what is in
//! the records.

mod abandoned_sessions;
mod choice;
pub mod cluster_move;
mod convert;
mod ended_sessions;
mod location;
mod marker;
pub mod moved;
pub mod outside;
mod own_drives;
mod owner;
mod replicas;
pub(crate) mod restore_note;
mod survey;
mod url;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kv::{Kv, KvError, SessionInfo};
use kv_local::Lsm;
use kv_raft::Raft;
use types::SessionId;

use crate::farewell::Farewell;
use crate::memory::MetadataMemory;

pub use crate::places::SINGLE;
pub use abandoned_sessions::AbandonedSessions;
pub use choice::wanted;
pub(crate) use choice::{REPLICAS_MAX, Unclear, odd_at_most, other_engine};
pub use convert::copy_at_rest;
pub(crate) use convert::{Conversion, Step, remove_tree};
pub use ended_sessions::EndedSessions;
pub use location::{Location, Whereabouts};
pub use marker::{Engine, MARKER, Marker, NotMarked, read_file};
pub(crate) use marker::{remove as remove_marker, write_file};
pub use outside::Outside;
pub use owner::SessionOwner;
pub use replicas::{Keeper, ReplicaCount, replica_dir};
pub(crate) use replicas::{REPLICA, site_of};
pub use survey::set_aside;
pub(crate) use survey::{Survey, Which};
pub use url::{Foreign, MetadataUrl};

/// How a person wants metadata to be kept.
#[derive(Clone, Debug, Default)]
pub struct Wishes {
    /// `--metadata-replicas`.
    pub replicas: Option<usize>,
    /// `--metadata`.
    pub url: Option<MetadataUrl>,
    /// How long a replica may be away before there is another one for it, if that was said.
    pub replace_after: Option<Duration>,
    /// The share of the memory budget that the local stores divide.
    pub memory: MetadataMemory,
    /// Whether replicas take snapshots and merge their tables after a few commits, for tests.
    pub has_small_limits: bool,
}

/// An open store.
#[derive(Clone)]
pub enum Store {
    /// One, in the metadata directory.
    Single(Arc<Lsm>),
    /// Replicas on drives.
    Replicas(Arc<Raft>),
    /// Somebody else's; its URL without the password.
    Outside(Outside, String),
}

impl Store {
    /// The number of guards and writes that it accepts in one batch.
    pub fn batch_max_ops(&self) -> usize {
        match self {
            Self::Outside(store, _) => store.engine().batch_max_ops(),
            Self::Single(_) | Self::Replicas(_) => types::limits::KV_BATCH_MAX_OPS,
        }
    }

    /// As what it is to everybody.
    pub fn kv(&self) -> Arc<dyn Kv> {
        match self {
            Self::Single(store) => store.clone(),
            Self::Replicas(store) => store.clone(),
            Self::Outside(store, _) => store.kv(),
        }
    }

    /// For the marker.
    pub fn engine(&self) -> Engine {
        match self {
            Self::Single(_) => Engine::Single { moves: false },
            Self::Replicas(store) => Engine::Replicas(store.history()),
            Self::Outside(_, url) => Engine::Outside(url.clone()),
        }
    }

    /// Where it is, in words; `meta` is the metadata directory.
    pub fn place(&self, meta: &Path) -> String {
        match self {
            Self::Single(_) => meta.display().to_string(),
            Self::Replicas(_) => format!("replicas on drives (and {})", meta.display()),
            Self::Outside(_, url) => url.clone(),
        }
    }

    /// Ends the writer sessions of former processes, which are all of a store that is ours alone: its lock is held. For one
    /// that others use, too, there is [`end_sessions_of`].
    ///
    /// # Errors
    /// When the store does not answer.
    pub(crate) async fn end_former_sessions(&self) -> Result<(), KvError> {
        match self {
            Self::Single(store) => store.end_all_sessions().await,
            Self::Replicas(store) => store.end_all_sessions().await,
            Self::Outside(..) => Ok(()),
        }
    }

    /// Closes it.
    ///
    /// # Errors
    /// When it still has work at the end of `deadline`.
    #[runtime::boxed]
    pub async fn close(&self, deadline: Duration) -> anyhow::Result<()> {
        self.kv().close(deadline).await.context("closing the metadata store")
    }

    /// Closes it at the end of a server, which has answered all requests. It waits `disk_time` for this machine's disks,
    /// and for other machines at most the time of `farewell`.
    pub(crate) async fn leave(
        &self,
        farewell: &Farewell,
        disk_time: Duration,
    ) -> anyhow::Result<()> {
        match self {
            Self::Single(_) => self.close(disk_time).await,
            Self::Replicas(replicas) => {
                replicas.abandon_proposals();
                self.close(disk_time).await
            }
            Self::Outside(..) => {
                if let Err(error) = self.close(farewell.time_left()).await {
                    tracing::warn!("{error:#}. The database has all acknowledged writes");
                }
                Ok(())
            }
        }
    }
}

/// Ends the writer sessions of former processes of `owner` in a store that others use, too, and those of first starts and
/// copies. The caller holds the locks of the owner's drives, so that no other process of it runs, and keeps the session of
/// its `own` start.
///
/// # Errors
/// When the store does not answer.
#[runtime::boxed]
pub async fn end_sessions_of(
    store: &dyn Kv,
    owner: SessionOwner,
    own: Option<SessionId>,
) -> Result<(), KvError> {
    let is_former = |session: &SessionInfo| {
        session.ended.is_none() && owner.may_end(session) && Some(session.id) != own
    };
    for session in store.sessions().await?.iter().filter(|session| is_former(session)) {
        store.end_session(session.id).await?;
    }
    Ok(())
}

/// The place of the single store.
pub fn single_dir(meta: &Path) -> std::path::PathBuf {
    meta.join(SINGLE)
}
