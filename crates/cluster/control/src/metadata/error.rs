//! The error of operations on the metadata store.

use kv::KvError;
use kv::transfer::TransferError;
use objects::Failure;
use types::ErrorKind;

use crate::operation::OperationError;
use crate::transport::client::ClientError;

/// An operation on the metadata store failed.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    /// The operation needs a stopped store.
    #[error("the store is running: stop it first. Nothing was changed")]
    Running,
    /// Reconciling needs a running store.
    #[error(
        "the store is not running. Nothing was changed. Start it, then reconcile. If you set the metadata back \
         without `meta restore`, run `undercroft meta reconcile --hold-back` before that start"
    )]
    Stopped,
    /// The server stopped between the two steps of reconciling.
    #[error("the server has ended meanwhile. Nothing was changed; start it and reconcile again")]
    StoppedMeanwhile,
    /// The store lacks the record that names its cluster.
    #[error("the metadata has no record of its cluster")]
    NoClusterRecord,
    /// A hold's id is malformed.
    #[error("{0:?} is not the id of a hold, which has 16 hexadecimal digits")]
    MalformedHold(String),
    /// No hold has this id.
    #[error("there is no hold {0}; undercroft meta holds lists them")]
    UnknownHold(String),
    /// An operator removed a backup's hold while the backup was written.
    #[error("the hold was removed meanwhile: shards that the backup names may have been collected")]
    HoldRemoved,
    /// The layout in a backup is not valid.
    #[error("the backup's record of the drives cannot be understood. Nothing was changed")]
    BackupLayout(#[source] serde_json::Error),
    /// No start could use the restored metadata.
    #[error(
        "the backup is of a cluster of several machines, and this machine has lost its identity. Nothing was changed. \
         Restore on another machine, give the --meta of the last start, or run `undercroft recover`, which needs no \
         file of a machine"
    )]
    NoIdentity,
    /// A new beginning from this replica would lose writes that another one has.
    #[error(
        "the replica in {} has lost its vote, and lacks all writes since then. Nothing was changed. Restore from {}, \
         which is newer", chosen.display(), voter.display()
    )]
    RetiredReplica {
        /// The directory that the operator named.
        chosen: std::path::PathBuf,
        /// The directory of the newest voter on this machine.
        voter: std::path::PathBuf,
    },
    /// A recovery needs the drives of `serve`.
    #[error(
        "a recovery needs the drives of this machine: name them with --data, or with --config and --node. Nothing was \
         changed"
    )]
    NoDrives,
    /// A backup is useless without its keyring.
    #[error(
        "the backup's tables, keys and objects are encrypted under the cluster's keyring, and none was found. Nothing \
         was changed. Give the copy that `key save` wrote with --saved-keyring"
    )]
    NoKeyring,
    /// No keyring has the keys of a backup.
    #[error(
        "the keyring in {files} does not open this backup: it is of another cluster, was saved too long before or \
         after it, or has a damaged or mistyped secret. Nothing was changed. The backup needs the keys {keys}"
    )]
    WrongKeyring {
        /// The files that were tried.
        files: String,
        /// The ids of the keys that the backup needs.
        keys: String,
    },
    /// The cluster that is to be recovered is alive.
    #[error(
        "machines answer at addresses of the backup's cluster: {0}. Nothing was changed. Stop them first. To test the \
         backup beside a living cluster, use --drill"
    )]
    ClusterRuns(String),
    /// Reconciling would release shards before the objects are back.
    #[error("the recovery is not finished. Nothing was changed. Run `undercroft recover` first")]
    RecoveryUnfinished,
    /// The operator's keyring file would be overwritten.
    #[error(
        "{0} holds another keyring than the saved one. Nothing was changed. Move it away, or leave --saved-keyring out"
    )]
    KeyringInTheWay(String),
    /// The server stopped while a command waited for it.
    #[error("the server has ended")]
    ServerEnded,
    /// A copy's source is its target.
    #[error("--from and --to are the same. Nothing was changed")]
    SameLocation,
    /// A move names a source that the store does not use.
    #[error("the metadata is not in {named}, but in {actual}. Nothing was changed")]
    WrongSource {
        /// The source in the request.
        named: String,
        /// The location in use.
        actual: String,
    },
    /// A machine of a cluster has not made its replicas yet.
    #[error(
        "the metadata of this machine is not in replicas yet. Nothing was changed: restart it, and try again"
    )]
    SingleStore,
    /// The next start would not find the marker of the move.
    #[error(
        "the metadata directory of this machine takes no writes, or its drive is offline or was removed. Nothing was \
         changed: restart the server, and try again"
    )]
    NoHome,
    /// The move would prevent a rollback.
    #[error(
        "this move needs format 3. Nothing was changed: run `undercroft upgrade finalize` first"
    )]
    NotFinalized,
    /// Machines may still write to a store that is moved at rest.
    #[error(
        "other machines still use the metadata ({0}). Nothing was changed. Stop them; start and stop one that has crashed"
    )]
    InUse(String),
    /// The target's transactions are too small for tables.
    #[error(
        "there are tables, and the transactions of etcd are too small for them (see docs/operate/etcd.md). Nothing was \
         changed: delete them first, or choose PostgreSQL"
    )]
    TablesInEtcd,
    /// A thread for a long scan did not start.
    #[error("cannot start a thread")]
    NoThread,
    /// A step failed; `outcome` states what that left behind and what to do.
    #[error("{outcome}")]
    Step {
        /// The consequence for the operator.
        outcome: String,
        /// The step's error.
        source: Box<MetadataError>,
    },
    /// The running server refused, or could not be reached.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] KvError),
    /// Writing, reading or copying records failed.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// The object engine failed.
    #[error(transparent)]
    Engine(#[from] Failure),
    /// Reading or writing a control record failed.
    #[error(transparent)]
    Record(#[from] host::records::RecordError),
    /// The machine's directories or stores could not be opened or changed.
    #[error(transparent)]
    Host(#[from] anyhow::Error),
}

impl OperationError for MetadataError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::MalformedHold(_)
            | Self::SameLocation
            | Self::WrongSource { .. }
            | Self::SingleStore
            | Self::NoHome
            | Self::NotFinalized
            | Self::InUse(_)
            | Self::NoDrives
            | Self::NoKeyring
            | Self::WrongKeyring { .. }
            | Self::TablesInEtcd => ErrorKind::Invalid,
            Self::Running
            | Self::Stopped
            | Self::StoppedMeanwhile
            | Self::HoldRemoved
            | Self::ClusterRuns(_)
            | Self::RecoveryUnfinished
            | Self::KeyringInTheWay(_)
            | Self::ServerEnded
            | Self::RetiredReplica { .. }
            | Self::NoIdentity => ErrorKind::Conflict,
            Self::UnknownHold(_) => ErrorKind::NotFound,
            Self::NoClusterRecord | Self::BackupLayout(_) => ErrorKind::Corrupt,
            Self::NoThread | Self::Client(_) | Self::Host(_) => ErrorKind::Unavailable,
            Self::Step { source, .. } => source.kind(),
            Self::Store(error) => error.kind(),
            Self::Transfer(error) => error.kind(),
            Self::Engine(error) => error.kind(),
            Self::Record(error) => error.kind(),
        }
    }
}

impl MetadataError {
    /// Wraps the error in [`Self::Step`].
    pub(super) fn leaving(self, outcome: impl Into<String>) -> Self {
        Self::Step { outcome: outcome.into(), source: Box::new(self) }
    }
}

/// States the consequence of a failed step.
pub(super) trait Outcome<T> {
    fn or_outcome(self, outcome: impl Into<String>) -> Result<T, MetadataError>;
}

impl<T, E: Into<MetadataError>> Outcome<T> for Result<T, E> {
    fn or_outcome(self, outcome: impl Into<String>) -> Result<T, MetadataError> {
        self.map_err(|error| error.into().leaving(outcome))
    }
}
