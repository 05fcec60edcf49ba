//! `undercroft snapshot`.

use std::fmt::{self, Write as _};

use clap::{Args, Subcommand};
use control::buckets::snapshots::{
    BucketSnapshots, CreateSnapshot, ForkBucket, ForkedBucket, ListSnapshots, RemoveSnapshot,
    RemovedSnapshot, SnapshotInfo,
};
use types::units::ByteSize;

use super::CallArgs;
use super::tables::{Row, columns, readable};
use crate::output::{Render, cell};

/// `snapshot`.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Take a snapshot of a versioned bucket.
    Create {
        #[command(flatten)]
        of: SnapshotBucket,
        /// Name that may stand for the snapshot's id.
        name: Option<String>,
    },
    /// List a bucket's snapshots.
    List(SnapshotBucket),
    /// Make a writable bucket from a snapshot, without copying shards.
    Fork {
        #[command(flatten)]
        of: SnapshotBucket,
        /// Name of the new bucket.
        fork: String,
        /// Id or name of the snapshot. [default: the bucket as it is now]
        #[arg(long, value_name = "SNAPSHOT")]
        from: Option<String>,
    },
    /// Delete a snapshot, and free what only it has kept.
    Remove {
        #[command(flatten)]
        of: SnapshotBucket,
        /// Id or name of the snapshot.
        snapshot: String,
    },
}

/// The bucket whose snapshots a command concerns.
#[derive(Debug, Args)]
pub struct SnapshotBucket {
    /// Name of the bucket.
    bucket: String,
    #[command(flatten)]
    call: CallArgs,
}

impl SnapshotCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { of, name } => of.call.run(CreateSnapshot { bucket: of.bucket, name }),
            Self::List(of) => of.call.run(ListSnapshots { bucket: of.bucket }),
            Self::Fork { of, fork, from } => {
                of.call.run(ForkBucket { bucket: of.bucket, fork, snapshot: from })
            }
            Self::Remove { of, snapshot } => {
                of.call.run(RemoveSnapshot { bucket: of.bucket, snapshot })
            }
        }
    }
}

columns!(SnapshotInfo: id, name, created_at_ms, filling_forks);

impl Render for BucketSnapshots {
    fn render(&self, out: &mut String) -> fmt::Result {
        self.snapshots.render(out)?;
        writeln!(
            out,
            "\nDeleted versions that only snapshots keep: {} ({}).",
            self.kept_versions,
            ByteSize(self.kept_bytes)
        )
    }
}

/// Only a creation answers with one snapshot.
impl Render for SnapshotInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        // A header holds only ASCII.
        let named = self.name.as_ref().filter(|name| name.is_ascii()).unwrap_or(&self.id);
        writeln!(
            out,
            "Took snapshot {}. Read it with the header `X-Tigris-Snapshot-Version: {named}`.",
            self.id
        )
    }
}

impl Render for RemovedSnapshot {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(
            out,
            "Deleted snapshot {}. The job `snapshots` frees what only it has kept.",
            self.removed
        )
    }
}

impl Render for ForkedBucket {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "Made bucket {} from {}.", self.fork, self.source)
    }
}
