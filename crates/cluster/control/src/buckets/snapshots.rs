//! Operations on the snapshots and forks of buckets.

use object_records::snapshot::Snapshot;
use objects::{BucketSetup, CreateBucketError, Failure, WorkStep};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::action::{OperatorAction, ReadAllVersions};
use tenancy::{Authorized, Refusal};
use types::{BucketName, ErrorKind, InvalidName};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Takes a snapshot of a versioned bucket's current objects.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CreateSnapshot {
    /// The bucket.
    pub bucket: String,
    /// A name that may stand for the snapshot's id.
    pub name: Option<String>,
}

/// Lists a bucket's snapshots, the oldest first.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListSnapshots {
    /// The bucket.
    pub bucket: String,
}

/// Deletes a snapshot. A job then frees what only it has kept.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveSnapshot {
    /// The bucket.
    pub bucket: String,
    /// The snapshot's id or name.
    pub snapshot: String,
}

/// Makes a writable bucket of the same tenant from a snapshot, and waits until it has all objects. It copies no shards.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ForkBucket {
    /// The source.
    pub bucket: String,
    /// The name of the new bucket.
    pub fork: String,
    /// The snapshot's id or name; by default the source as it is now.
    pub snapshot: Option<String>,
}

/// A snapshot.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotInfo {
    /// Its id, a decimal number.
    pub id: String,
    /// Its name, if it has one.
    pub name: Option<String>,
    /// Its time in milliseconds since 1970.
    pub created_at_ms: u64,
    /// The number of forks that are being filled from it.
    pub filling_forks: usize,
}

/// A bucket's snapshots.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BucketSnapshots {
    /// The oldest first.
    pub snapshots: Vec<SnapshotInfo>,
    /// The deleted versions that only snapshots keep. Usage counts them as noncurrent.
    pub kept_versions: u64,
    /// Their size.
    pub kept_bytes: u64,
}

/// A snapshot that was deleted.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemovedSnapshot {
    /// Its id or name, as requested.
    pub removed: String,
}

/// A fork that has all its objects.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ForkedBucket {
    /// The new bucket.
    pub fork: String,
    /// Its source.
    pub source: String,
}

/// An operation on snapshots has failed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotsError {
    /// A bucket's name is not valid.
    #[error("{0:?} is no bucket's name: {1}")]
    Name(String, InvalidName),
    /// The bucket was not found.
    #[error(transparent)]
    Bucket(#[from] Refusal),
    /// The fork's name is taken.
    #[error("bucket {0} exists; give the fork another name")]
    Taken(String),
    /// The fork exists, but lacks objects.
    #[error("the fork is not complete yet, and the job `snapshots` continues it: {0}")]
    Unfinished(Failure),
    /// The engine has refused or failed.
    #[error(transparent)]
    Engine(#[from] Failure),
}

impl OperationError for SnapshotsError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Name(..) => ErrorKind::Invalid,
            Self::Bucket(refusal) => refusal.kind(),
            Self::Taken(_) => ErrorKind::Conflict,
            Self::Unfinished(failure) | Self::Engine(failure) => failure.kind(),
        }
    }
}

impl From<Snapshot> for SnapshotInfo {
    fn from(snapshot: Snapshot) -> Self {
        Self {
            id: snapshot.id.to_string(),
            created_at_ms: snapshot.created_at().0,
            filling_forks: snapshot.forks.len(),
            name: Some(snapshot.name).filter(|name| !name.is_empty()),
        }
    }
}

fn bucket_name(text: &str) -> Result<BucketName, SnapshotsError> {
    BucketName::new(text).map_err(|cause| SnapshotsError::Name(text.to_owned(), cause))
}

async fn proof<A: OperatorAction>(
    control: &Control,
    bucket: &str,
) -> Result<Authorized<A>, SnapshotsError> {
    Ok(control.gate.for_operator(bucket_name(bucket)?).await?)
}

impl Operation for CreateSnapshot {
    const NAME: &'static str = "create_snapshot";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = SnapshotInfo;
    type Error = SnapshotsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (proof, name) = (proof(control, &self.bucket).await?, self.name.unwrap_or_default());
        Ok(control.engine.create_snapshot(proof, &name).await?.into())
    }
}

impl Operation for ListSnapshots {
    const NAME: &'static str = "snapshots";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = BucketSnapshots;
    type Error = SnapshotsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let all = control.engine.list_snapshots(proof(control, &self.bucket).await?).await?;
        let kept = control.engine.bucket_usage_of(&bucket_name(&self.bucket)?).await?.kept;
        let snapshots = all.into_iter().map(SnapshotInfo::from).collect();
        Ok(BucketSnapshots { snapshots, kept_versions: kept.count, kept_bytes: kept.bytes })
    }
}

impl Operation for RemoveSnapshot {
    const NAME: &'static str = "remove_snapshot";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = RemovedSnapshot;
    type Error = SnapshotsError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.engine.delete_snapshot(proof(control, &self.bucket).await?, &self.snapshot).await?;
        Ok(RemovedSnapshot { removed: self.snapshot })
    }
}

impl Operation for ForkBucket {
    const NAME: &'static str = "fork_bucket";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = ForkedBucket;
    type Error = SnapshotsError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        let (engine, source) =
            (&control.engine, proof::<ReadAllVersions>(control, &self.bucket).await?);
        let new =
            control.gate.own_new_bucket(bucket_name(&self.fork)?, source.resource().owner).await?;
        let made =
            engine.fork_bucket(new, BucketSetup::default(), source, self.snapshot.as_deref(), None);
        let fork = Box::pin(made).await.map_err(|error| match error {
            CreateBucketError::OwnedByYou | CreateBucketError::Taken => {
                SnapshotsError::Taken(self.fork.clone())
            }
            CreateBucketError::Failure(failure) => failure.into(),
        })?;
        let mut done = 0;
        let last_error = loop {
            match engine.advance_snapshot_work(fork.id, &control.gate).await {
                Ok(WorkStep::Advanced(count)) => done += count,
                Ok(WorkStep::Done) => break None,
                Err(error) => break Some(error),
            }
            progress(&format!("filling {}: {done} objects", self.fork));
        };
        engine.conclude_fork(fork.id, last_error.as_ref()).await?;
        if let Some(error) = last_error {
            return Err(SnapshotsError::Unfinished(error));
        }
        Ok(ForkedBucket { fork: self.fork, source: self.bucket })
    }
}
