//! Why a cluster is not opened: what was found, that nothing was changed, and what to do.

use std::path::{Path, PathBuf};

use kv::KvError;
use shards::OpenError;

use crate::metadata::Unclear;

/// A start that would be wrong.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// Nothing tells which metadata store to use, or the one asked for cannot be used.
    #[error(transparent)]
    Unclear(#[from] Unclear),
    /// Too few replicas of the metadata answer.
    #[error(
        "the metadata does not answer: {}. Nothing was changed. As long as the missing drives may come back, mount them \
         and start again; `undercroft meta restore --force-from REPLICA` first shows which changes you could lose. Replicas that \
         were found: {found}", why.trim_end_matches('.')
    )]
    NoMajority {
        /// The engine's words.
        why: String,
        /// Directories.
        found: String,
    },
    /// Somebody else's store, with records of drives that are not here.
    #[error(
        "the metadata store has the records of cluster {cluster}, and none of its drives is here. Nothing was changed. \
         Start it on the machine that has them, or give another database or prefix for a new cluster"
    )]
    Elsewhere {
        /// The cluster's id.
        cluster: String,
    },
    /// One machine of several that does not know which.
    #[error(
        "the metadata is of a cluster of several machines, and {} does not say that this is one of them. Nothing was \
         changed. Give the --meta of its last start, or bring back node.json and node.pem; if they are lost, take this \
         node out on another machine with `undercroft node remove ID --forced`, and let it join with empty drives",
        meta.display()
    )]
    NoNode {
        /// The metadata directory.
        meta: PathBuf,
    },
    /// The only machine of a cluster has lost its identity, and with it its address.
    #[error(
        "this machine is the only node of its cluster, and its node.json is lost. Nothing was changed. Start it with \
         --node-url {url}: it then gets a new certificate"
    )]
    NoUrl {
        /// Its last address.
        url: String,
    },
    /// The other machines refuse this one.
    #[error(
        "this machine, node {id}, was removed from its cluster or banned: the other machines refuse it. Nothing was \
         changed. `undercroft node show {id}` on one of them says which. A removed machine can only join as a new node, \
         with empty drives, an empty metadata directory and another id"
    )]
    ShutOut {
        /// Its id.
        id: types::NodeId,
    },
    /// The metadata store is in use or cannot be read.
    #[error("the metadata in {} cannot be opened: {error}. Nothing was changed. {advice}", meta.display())]
    Metadata {
        /// The metadata directory.
        meta: PathBuf,
        /// The store's own words.
        error: KvError,
        /// What to do.
        advice: &'static str,
    },
    /// A drive of another cluster.
    #[error(
        "{} is a drive of another cluster ({theirs}; this one is {ours}). Nothing was changed. Leave it out, \
         or start it with the metadata that it belongs to", path.display()
    )]
    ForeignDrive {
        /// Its directory.
        path: PathBuf,
        /// Its cluster.
        theirs: String,
        /// This cluster.
        ours: String,
    },
    /// Two directories that say they are the same drive.
    #[error(
        "{} and {} both say that they are drive {id}: they are the same directory, one is a copy of the \
         other, or one is the old disk of a drive that was made anew and refilled. Nothing was changed. Leave \
         out the one that was not in use last", first.display(), second.display()
    )]
    SameDrive {
        /// One.
        first: PathBuf,
        /// The other.
        second: PathBuf,
        /// The drive.
        id: types::DriveId,
    },
    /// A directory that is neither a drive nor empty.
    #[error(
        "{} is no drive of this system and is not empty (there is {entry:?}). Nothing was changed. Give an \
         empty or new directory. `server --dialect minio` takes a directory's folders as buckets", path.display()
    )]
    NotEmpty {
        /// The directory.
        path: PathBuf,
        /// Something in it.
        entry: String,
    },
    /// A directory was to be filled again that is not the empty place of a lost drive.
    #[error(
        "--accept-empty {} is refused: {why}. Nothing was changed. The flag is for the place of a lost drive \
         that is among --data and empty now; start without it", path.display()
    )]
    NotAccepted {
        /// The directory.
        path: PathBuf,
        /// What is there, or why it is no such place.
        why: String,
    },
    /// A directory was to be filled again on a machine that knows of no drive.
    #[error(
        "--accept-empty {} is refused: this machine has no drive and knows of none, so no lost drive was there. Nothing \
         was changed. A start without the flag can found a new, empty cluster. If a disk is not mounted, mount it. If \
         all are lost, replace the machine or restore a backup: see docs/operate/replace.md", path.display()
    )]
    NothingToRefill {
        /// The directory.
        path: PathBuf,
    },
    /// A directory that cannot be looked into, and is not known to be a drive that failed.
    #[error("{} cannot be used: {why}. Nothing was changed", path.display())]
    Unreadable {
        /// The directory.
        path: PathBuf,
        /// The operating system's words.
        why: String,
    },
    /// A drive is in use, or a new one cannot be made.
    #[error("{0}. Nothing was changed{advice}", advice = drive_advice(.0))]
    Drive(OpenError),
    /// Every drive is missing.
    #[error(
        "none of the {drives} drives of this cluster can be read, so there is nothing to serve. Nothing was \
         changed. Mount or bring back the drives and start again.{}",
        list(notes)
    )]
    NothingLeft {
        /// Drives in the layout.
        drives: usize,
        /// What was said of each.
        notes: Vec<String>,
    },
}

impl Refusal {
    /// The metadata store did not open.
    pub(crate) fn metadata(meta: &Path, error: KvError) -> Self {
        let advice = match &error {
            KvError::Unavailable(_) => "Remove the cause, and try again",
            KvError::Full(_) => "Make room on its disk and start again",
            KvError::Corrupt(_) => {
                "Keep a copy of the directory as it is, and restore it from a backup"
            }
            KvError::TooLarge(_) | KvError::Compacted(_) | KvError::SnapshotExpired => "Try again",
        };
        Self::Metadata { meta: meta.to_owned(), error, advice }
    }
}

const fn drive_advice(error: &OpenError) -> &'static str {
    match error {
        OpenError::Locked { .. } => {
            "; if another undercroft is running on these directories, stop it first"
        }
        _ => "",
    }
}

fn list(notes: &[String]) -> String {
    notes.iter().map(|note| format!("\n  {note}")).collect()
}
