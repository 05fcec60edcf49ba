//! The places that a mirror reads and writes. They report facts, and decide nothing.

mod drives;
pub(crate) mod folder;
mod hidden;
mod listing;
pub(crate) mod location;
pub(crate) mod server;

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use http::Method;
use minio_drives::{FoundVersion, OpenError, SYSTEM_FOLDER};
use minio_forms::identities::IdentityExport;
use outbound::{Endpoint, OutboundClient};
use runtime::Clock;
use s3_client::{ClientKey, Credentials, Observed};
use tokio::sync::mpsc;

use self::drives::DriveStore;
use self::folder::FolderStore;
use self::server::ServerStore;
use crate::details::{VersionChecksum, VersionDetails};
use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::plan::Permit;
use crate::report::{Findings, Severity};

/// The id of a version that was written without versioning.
pub(crate) const NULL_ID: &str = "null";

pub(crate) type ByteStream = BoxStream<'static, MirrorResult<Bytes>>;

/// A source or a target, as the operator names it.
pub enum MirrorPlace {
    /// An S3 server.
    Server(ServerPlace),
    /// One directory of files, or the drives of a MinIO.
    Directories(Vec<PathBuf>),
}

/// A server, or a part of it.
pub struct ServerPlace {
    /// Its address.
    pub endpoint: Endpoint,
    /// Empty, `BUCKET` or `BUCKET/PREFIX`.
    pub path: String,
    /// The key that signs.
    pub key: ClientKey,
    /// Its kind, if a proxy hides that.
    pub kind: Option<StoreKind>,
    /// The region to sign for until the server names another.
    pub region: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreSide {
    Source,
    Target,
}

impl StoreSide {
    fn name(self) -> &'static str {
        match self {
            Self::Source => "the source",
            Self::Target => "the target",
        }
    }
}

impl fmt::Display for StoreSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The program behind a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// Undercroft.
    Undercroft,
    /// MinIO.
    Minio,
    /// Any other S3 server.
    S3,
    /// The drives of a MinIO.
    Drives,
    /// A directory of files.
    Folder,
}

impl StoreKind {
    /// Whether it takes versions with their ids, dates and ETags.
    pub(crate) fn takes_versions(self) -> bool {
        matches!(self, Self::Undercroft | Self::Minio)
    }

    /// Whether the server may be a MinIO, which a proxy can disguise.
    pub(crate) fn may_be_minio(self) -> bool {
        matches!(self, Self::Minio | Self::S3)
    }

    pub(crate) fn is_minios(self) -> bool {
        matches!(self, Self::Minio | Self::Drives)
    }
}

/// A key in a bucket. The bucket of a directory is one of its folders, or empty for the directory itself.
#[derive(Clone, Debug)]
pub(crate) struct KeyAddress {
    pub(crate) bucket: Arc<str>,
    pub(crate) key: String,
}

/// A version or a delete marker in a listing.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListedVersion {
    pub(crate) id: String,
    pub(crate) date_ns: i128,
    pub(crate) is_marker: bool,
    pub(crate) size: u64,
    /// Without quotes; empty for a file.
    pub(crate) etag: String,
    /// Set if the listing has them.
    pub(crate) details: Option<Box<VersionDetails>>,
    pub(crate) unreadable: Option<Box<MirrorFault>>,
    /// Set if reads must omit its id: servers without versions refuse even `null`.
    pub(crate) is_read_by_key: bool,
    /// The time of a file's last change, which no program can set back.
    pub(crate) changed_ns: i128,
    pub(crate) on_drives: Option<Arc<FoundVersion>>,
}

#[derive(Debug)]
pub(crate) struct ListedKey {
    pub(crate) key: String,
    /// Newest first.
    pub(crate) versions: Vec<ListedVersion>,
}

/// Keys that a store cannot list, such as those in an unreadable folder.
#[derive(Clone, Debug)]
pub(crate) struct UnknownKeys {
    /// Any key that begins with this may exist. It includes the prefix of the listing.
    pub(crate) prefix: String,
    pub(crate) cause: MirrorFault,
}

/// An item of a listing. An unknown range stands where a key with the name of its prefix would.
#[derive(Debug)]
pub(crate) enum ListedEntry {
    Key(ListedKey),
    Unknown(UnknownKeys),
}

/// A part that a version was uploaded in.
#[derive(Clone, Debug)]
pub(crate) struct SourcePart {
    pub(crate) len: u64,
    pub(crate) checksum: Option<VersionChecksum>,
}

/// The reading side of a place. Its calls make one attempt, except for listings.
#[async_trait::async_trait]
pub(crate) trait ObjectStore: Send + Sync + 'static {
    fn kind(&self) -> StoreKind;

    async fn buckets(&self) -> MirrorResult<Vec<String>>;

    /// The last failure that may pass, if there was one since the former call.
    fn take_trouble(&self) -> Option<String> {
        None
    }

    /// Fails if the bucket does not exist, so that a mistyped name creates nothing in the target.
    async fn require(&self, _: &KeyAddress) -> MirrorResult<()> {
        Ok(())
    }

    /// The keys that begin with `from.key`, in the order of their bytes. The stream ends after a failure.
    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedEntry>>;

    /// Fails unless the store shows now that its listings are complete: a server has a quorum in all its erasure sets,
    /// and a directory is still the one that was opened.
    async fn health(&self) -> MirrorResult<()>;

    /// Looks for the version `id`, or else for the current object, without a listing. A delete marker is present only
    /// under its id.
    async fn holds(&self, at: &KeyAddress, id: Option<&str>) -> Observed<()>;

    /// The directories that it reads; none for a server.
    fn roots(&self) -> &[PathBuf] {
        &[]
    }

    fn as_server(&self) -> Option<&ServerStore> {
        None
    }

    async fn describe(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
    ) -> MirrorResult<VersionDetails>;

    /// Reads a range, or else the whole version with its details.
    async fn read(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        range: Option<Range<u64>>,
    ) -> MirrorResult<(VersionDetails, ByteStream)>;

    /// The part at `index` of a version in parts.
    async fn part(
        &self,
        _: &KeyAddress,
        _: &ListedVersion,
        _index: usize,
    ) -> MirrorResult<Option<SourcePart>> {
        Ok(None)
    }

    /// The document of a setting such as `lifecycle`. It is unknown if the store refuses to show it; a failure
    /// concerns the whole store.
    async fn setting(&self, _bucket: &str, _name: &'static str) -> MirrorResult<Observed<Bytes>> {
        Ok(Observed::Absent)
    }

    /// Its identities, and the key of its root if that is known.
    async fn identities(&self) -> MirrorResult<Option<(IdentityExport, Option<Credentials>)>> {
        Ok(None)
    }

    /// The decrypted reply of an Undercroft to `export-identities`.
    async fn own_identities(&self) -> MirrorResult<Vec<u8>> {
        Err(MirrorFault::new(FaultKind::Impossible, "the source is no Undercroft"))
    }
}

/// The writing side.
#[derive(Clone)]
pub(crate) enum MirrorTarget {
    Server(Arc<ServerStore>),
    Folder(Arc<FolderStore>),
}

impl MirrorTarget {
    pub(crate) fn store(&self) -> Arc<dyn ObjectStore> {
        match self {
            Self::Server(server) => server.clone(),
            Self::Folder(folder) => folder.clone(),
        }
    }

    /// Removes the version `id`, or else the current object. It bypasses no lock.
    pub(crate) async fn remove(
        &self,
        at: &KeyAddress,
        id: Option<&str>,
        _permit: &Permit,
    ) -> MirrorResult<()> {
        match (self, id) {
            (Self::Folder(folder), _) => folder.remove(at),
            (Self::Server(server), Some(id)) => {
                server.send(|| server.version(Method::DELETE, at, id)).await.map(drop)
            }
            (Self::Server(server), None) => {
                server.send(|| server.object(Method::DELETE, at)).await.map(drop)
            }
        }
    }
}

impl MirrorPlace {
    /// The bucket and the prefix that it names; `None` for a whole server or a directory.
    pub(crate) fn scope(&self) -> Option<KeyAddress> {
        let Self::Server(ServerPlace { path, .. }) = self else { return None };
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let slash = if prefix.is_empty() || prefix.ends_with('/') { "" } else { "/" };
        (!bucket.is_empty())
            .then(|| KeyAddress { bucket: bucket.into(), key: format!("{prefix}{slash}") })
    }

    pub(crate) async fn open_source(
        self,
        client: &OutboundClient,
        clock: &Arc<dyn Clock>,
        findings: &mut Findings,
    ) -> MirrorResult<Arc<dyn ObjectStore>> {
        let dirs = match self {
            Self::Server(place) => {
                let server = ServerStore::connect(place, StoreSide::Source, client, clock).await?;
                if server.is_seaweed {
                    let cause = "SeaweedFS lists no key in a folder named .uploads or *.versions, so such keys are not copied";
                    findings.add_once(Severity::Note, cause);
                }
                return Ok(Arc::new(server));
            }
            Self::Directories(dirs) => dirs,
        };
        if let [dir] = &dirs[..]
            && !dir.join(SYSTEM_FOLDER).exists()
        {
            refuse_part_of_drives(dir)?;
            return Ok(Arc::new(FolderStore::existing(dir)?));
        }
        match DriveStore::open(&dirs, findings) {
            Ok(drives) => Ok(Arc::new(drives)),
            Err(OpenError::PlainFiles(dir)) => {
                let cause = "in MinIO's old plain files, only the files are read: no metadata, settings or users";
                findings.add(Severity::Left, cause, "");
                Ok(Arc::new(FolderStore::existing(&dir)?))
            }
            Err(error) => Err(MirrorFault::new(FaultKind::Refused, error)),
        }
    }

    pub(crate) async fn open_target(
        self,
        client: &OutboundClient,
        clock: &Arc<dyn Clock>,
    ) -> MirrorResult<MirrorTarget> {
        match self {
            Self::Server(place) => Ok(MirrorTarget::Server(Arc::new(
                ServerStore::connect(place, StoreSide::Target, client, clock).await?,
            ))),
            Self::Directories(dirs) => match &dirs[..] {
                [dir] => Ok(MirrorTarget::Folder(Arc::new(FolderStore::target(dir)?))),
                _ => Err(folder::drive_as_target()),
            },
        }
    }
}

/// The files in a server's drive are shards and secrets, and must not pass for objects.
#[allow(clippy::disallowed_methods, reason = "an operator's files")]
fn refuse_part_of_drives(dir: &Path) -> MirrorResult<()> {
    let whole = dir.canonicalize().unwrap_or_default();
    if folder::is_own_drive(&dir.join(".undercroft")) || whole.ancestors().any(folder::is_own_drive)
    {
        let message = format!(
            "{} holds Undercroft's own files: name the running server instead",
            dir.display()
        );
        return Err(MirrorFault::new(FaultKind::Refused, message));
    }
    let above = whole.ancestors().map(Path::to_owned);
    let below = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    match above.chain(below).find(|it| it.join(SYSTEM_FOLDER).exists()) {
        Some(drive) => Err(MirrorFault::new(
            FaultKind::Refused,
            format!(
                "{} is a drive of MinIO: name all its drives as the source, and a single bucket in the target",
                drive.display()
            ),
        )),
        None => Ok(()),
    }
}

/// The items that `produce` sends from a thread that may block. It ends when `send` returns `false`.
fn from_thread<T: Send + 'static>(
    ahead: usize,
    produce: impl FnOnce(&dyn Fn(T) -> bool) + Send + 'static,
) -> BoxStream<'static, T> {
    let (sender, mut receiver) = mpsc::channel(ahead);
    let thread =
        tokio::task::spawn_blocking(move || produce(&|item| sender.blocking_send(item).is_ok()));
    // A panic must not pass for the end of the items.
    let end = stream::once(thread).filter_map(|ended| async move {
        ended.err().map(|error| std::panic::resume_unwind(error.into_panic()))
    });
    stream::poll_fn(move |context| receiver.poll_recv(context)).chain(end).boxed()
}

/// The versions of exactly one key, by a listing of its own.
pub(crate) async fn versions_of(
    store: Arc<dyn ObjectStore>,
    at: &KeyAddress,
) -> MirrorResult<Vec<ListedVersion>> {
    if let Some(server) = store.as_server() {
        return Box::pin(listing::one_key(server, at)).await;
    }
    match store.list(at.clone()).next().await.transpose()? {
        Some(ListedEntry::Key(found)) if found.key == at.key => Ok(found.versions),
        Some(ListedEntry::Unknown(range)) if at.key.starts_with(&range.prefix) => Err(range.cause),
        _ => Ok(Vec::new()),
    }
}
