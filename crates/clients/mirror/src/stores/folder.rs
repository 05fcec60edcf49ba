//! A directory of files, as a source and as a target. A file has the bytes and the date of its key's current version.

#![allow(clippy::disallowed_methods, reason = "an operator's files, with their dates and links")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::stream::{BoxStream, TryStreamExt as _};
use md5_lanes::Md5State;
use minio_drives::SYSTEM_FOLDER;
use parking_lot::{Mutex, RwLock};
use runtime::off_the_runtime;
use s3_client::Observed;

use super::location::resolved;
use super::{
    ByteStream, KeyAddress, ListedEntry, ListedKey, ListedVersion, NULL_ID, ObjectStore, StoreKind,
    StoreSide, UnknownKeys, from_thread,
};
use crate::details::{HEADERS, VersionDetails};
use crate::fault::{FaultKind, MirrorFault, MirrorResult};

/// Begins the name of an unfinished file. The next run overwrites it.
const UNFINISHED: &str = ".undercroft-unfinished-";
const PIECE_BYTES: u64 = 256 << 10;

pub(crate) struct FolderStore {
    root: PathBuf,
    side: StoreSide,
    /// The identity of a source's directory when it was opened.
    opened: Option<FolderId>,
    /// The folders on which a file system was mounted at some time in this run.
    mounts: Mutex<BTreeSet<PathBuf>>,
    /// Keeps the removal of emptied folders from taking one that was just made for a file.
    pruning: RwLock<()>,
    /// See [`Self::create_harmless`].
    naming: Mutex<()>,
}

/// The identity of a folder, whatever its path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FolderId {
    device: u64,
    inode: u64,
}

impl FolderId {
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map(|it| Self { device: it.dev(), inode: it.ino() })
    }
}

type EntrySink<'a> = &'a dyn Fn(MirrorResult<ListedEntry>) -> bool;

pub(super) fn drive_as_target() -> MirrorFault {
    let message = "the target is a server's drive, lies in one, or holds one: name the running server, or another directory";
    MirrorFault::new(FaultKind::Refused, message)
}

/// Whether MinIO or Undercroft keeps its own files in `dir`.
fn is_drive(dir: &Path) -> bool {
    dir.join(SYSTEM_FOLDER).exists() || is_own_drive(dir)
}

/// A metadata directory has the keyring in plain, or a share of it.
const KEYRING_FILES: [&str; 2] = ["meta/keyring.json", "meta/keyring.shares.json"];

/// Whether `dir` is a drive or a data directory of Undercroft.
pub(super) fn is_own_drive(dir: &Path) -> bool {
    let has = |name| dir.join(name).exists();
    (has("drive.json") && has("segments")) || KEYRING_FILES.into_iter().any(has)
}

fn is_mount(dir: &Path) -> io::Result<bool> {
    Ok(FolderId::of(dir)?.device != FolderId::of(&dir.join(".."))?.device)
}

/// Removes a folder that holds nothing but empty folders.
fn remove_empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        remove_empty(&entry.path())?;
    }
    fs::remove_dir(dir)
}

fn fault(error: io::Error) -> MirrorFault {
    let (kind, message) = match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof => {
            (FaultKind::Gone, "the file has changed".to_owned())
        }
        ErrorKind::InvalidInput => (FaultKind::Impossible, error.to_string()),
        ErrorKind::InvalidFilename => {
            (FaultKind::Impossible, "a part of the key is too long for a file's name".to_owned())
        }
        ErrorKind::IsADirectory | ErrorKind::NotADirectory | ErrorKind::DirectoryNotEmpty => (
            FaultKind::Impossible,
            "a file and a folder would have the same name, or a link is in the way".to_owned(),
        ),
        _ => (FaultKind::Refused, format!("the directory failed: {error}")),
    };
    MirrorFault::new(kind, message)
}

fn version_of(facts: &fs::Metadata) -> ListedVersion {
    let nanos = |seconds: i64, rest: i64| i128::from(seconds) * 1_000_000_000 + i128::from(rest);
    ListedVersion {
        id: NULL_ID.to_owned(),
        date_ns: nanos(facts.mtime(), facts.mtime_nsec()),
        changed_ns: nanos(facts.ctime(), facts.ctime_nsec()),
        size: facts.len(),
        ..ListedVersion::default()
    }
}

/// `None` if the file was removed since its folder was read.
fn file_at(path: &Path) -> Option<ListedVersion> {
    let cause = match fs::metadata(path) {
        _ if path.file_name()?.to_str().is_none() => "its name is not UTF-8".to_owned(),
        Ok(facts) if facts.is_file() => return Some(version_of(&facts)),
        Ok(_) => "it is a link to a folder, or a special file".to_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => return None,
        Err(error) => format!("it cannot be read: {error}"),
    };
    let unreadable = Some(Box::new(MirrorFault::new(FaultKind::Impossible, cause)));
    Some(ListedVersion { unreadable, ..ListedVersion::default() })
}

impl FolderStore {
    fn new(dir: &Path, side: StoreSide, opened: Option<FolderId>) -> Self {
        Self {
            root: dir.to_owned(),
            side,
            opened,
            mounts: Mutex::default(),
            pruning: RwLock::default(),
            naming: Mutex::default(),
        }
    }

    /// The directory need not exist yet.
    pub(crate) fn target(dir: &Path) -> MirrorResult<Self> {
        let root = resolved(dir)?;
        let mut below = fs::read_dir(&root).into_iter().flatten().flatten();
        if root.join(".undercroft").exists()
            || root.ancestors().any(is_drive)
            || below.any(|it| is_drive(&it.path()))
        {
            return Err(drive_as_target());
        }
        Ok(Self::new(&root, StoreSide::Target, None))
    }

    pub(crate) fn existing(dir: &Path) -> MirrorResult<Self> {
        let refusal = |error| {
            format!(
                "{} is no alias of mc, no URL, and no directory that can be read: {error}",
                dir.display()
            )
        };
        let opened = fs::read_dir(dir)
            .and_then(|_| FolderId::of(dir))
            .map_err(|error| MirrorFault::new(FaultKind::Refused, refusal(error)))?;
        Ok(Self::new(dir, StoreSide::Source, Some(opened)))
    }

    /// Sends the files below `dir` in the order of their keys. Returns `false` when the receiver has left.
    fn walk(&self, dir: &Path, prefix: &str, send: EntrySink<'_>) -> io::Result<bool> {
        // The top was checked when it was opened. It may hold MinIO's old plain files.
        if dir != self.root && is_drive(dir) {
            return Err(io::Error::other("it is a server's drive"));
        } else if is_mount(dir)? {
            self.mounts.lock().insert(dir.to_owned());
        } else if self.mounts.lock().contains(dir) {
            return Err(io::Error::other("its file system is no longer mounted"));
        }
        for (key, path) in self.children(dir, prefix)? {
            let entry = if key.ends_with('/') {
                let cause = match self.walk_child(&path, &key, send) {
                    Ok(true) => continue,
                    Ok(false) => return Ok(false),
                    Err(cause) => cause,
                };
                ListedEntry::Unknown(UnknownKeys { prefix: key, cause })
            } else {
                let Some(version) = file_at(&path) else { continue };
                ListedEntry::Key(ListedKey { key, versions: vec![version] })
            };
            if !send(Ok(entry)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn walk_child(&self, dir: &Path, prefix: &str, send: EntrySink<'_>) -> MirrorResult<bool> {
        let cause = if dir.is_symlink() {
            "a mirror follows no link to a folder".to_owned()
        } else if dir.file_name().and_then(|it| it.to_str()).is_none() {
            "its name is not UTF-8".to_owned()
        } else {
            match self.walk(dir, prefix, send) {
                Ok(goes_on) => return Ok(goes_on),
                // The mirror itself removes emptied folders.
                Err(error)
                    if error.kind() == ErrorKind::NotFound && self.side == StoreSide::Target =>
                {
                    return Ok(true);
                }
                Err(error) => format!("the folder cannot be listed: {error}"),
            }
        };
        Err(MirrorFault::new(FaultKind::Impossible, cause))
    }

    /// The paths in a folder by their keys, in order. The key of a folder ends in a slash.
    fn children(&self, dir: &Path, prefix: &str) -> io::Result<Vec<(String, PathBuf)>> {
        let mut children = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with(UNFINISHED) || name == SYSTEM_FOLDER {
                continue;
            }
            let kind = entry.file_type()?;
            // A broken link may stand for a file or for a folder, so it gets both keys.
            let may_hide_keys =
                self.side == StoreSide::Source && kind.is_symlink() && !entry.path().is_file();
            if kind.is_dir() || may_hide_keys {
                children.push((format!("{prefix}{name}/"), entry.path()));
            }
            if !kind.is_dir() {
                children.push((format!("{prefix}{name}"), entry.path()));
            }
        }
        children.sort_unstable();
        Ok(children)
    }

    /// The file of a key. No key leads out of the directory.
    pub(crate) fn path_of(&self, at: &KeyAddress) -> MirrorResult<PathBuf> {
        let key = at.key.strip_suffix('/').unwrap_or(&at.key);
        let names =
            [&*at.bucket, key].into_iter().filter(|it| !it.is_empty()).flat_map(|it| it.split('/'));
        let is_odd = |name: &str| {
            ["", ".", ".."].contains(&name) || name.contains('\0') || name.starts_with(UNFINISHED)
        };
        if names.clone().any(is_odd) || at.key == "/" {
            return Err(MirrorFault::new(
                FaultKind::Impossible,
                "a key with `..`, `.` or an empty part has no file's name",
            ));
        }
        Ok(names.fold(self.root.clone(), |path, name| path.join(name)))
    }

    /// Runs `create`, unless `path` would make a later run take a folder for a drive, and refuse to copy anything.
    fn create_harmless(&self, path: &Path, create: impl Fn() -> io::Result<()>) -> io::Result<()> {
        let has_sibling = |name| path.with_file_name(name).exists();
        // Two names mark a drive together, so they take turns.
        let _turn = (path.ends_with("drive.json") || path.ends_with("segments"))
            .then(|| self.naming.lock());
        let marks_drive = path.ends_with(SYSTEM_FOLDER)
            || KEYRING_FILES.iter().any(|file| path.ends_with(file))
            || path == self.root.join(".undercroft")
            || (path.ends_with("drive.json") && has_sibling("segments"))
            || (path.ends_with("segments") && has_sibling("drive.json"));
        if marks_drive {
            let cause = "its name would make the directory look like a server's drive";
            return Err(io::Error::new(ErrorKind::InvalidInput, cause));
        }
        create()
    }

    /// Makes a folder below the directory. It follows no link, which could lead out.
    fn make_folder(&self, path: &Path) -> io::Result<()> {
        let Some(parent) = path.parent().filter(|_| path != self.root) else {
            return fs::create_dir_all(path);
        };
        self.make_folder(parent)?;
        match self.create_harmless(path, || fs::create_dir(path)) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            Err(_) if is_drive(path) => Err(io::Error::other("a server's drive is in the way")),
            _ => fs::symlink_metadata(path)?
                .is_dir()
                .then_some(())
                .ok_or(ErrorKind::NotADirectory.into()),
        }
    }

    /// Makes the folder of a bucket, or of a key that ends in a slash.
    pub(crate) fn ensure_folder(&self, at: &KeyAddress) -> MirrorResult<()> {
        let path = self.path_of(at)?;
        off_the_runtime(|| self.make_folder(&path)).map_err(fault)
    }

    /// Replaces the file of a key once all its bytes are synced. A failure of `bytes` leaves the old file.
    pub(crate) async fn write(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        mut bytes: ByteStream,
    ) -> MirrorResult<()> {
        let path = self.path_of(at)?;
        let unfinished = path.with_file_name(format!(
            "{UNFINISHED}{}",
            types::hex::encode(&Md5State::digest(at.key.as_bytes()))
        ));
        let written = async {
            let create = || {
                let _kept = self.pruning.read();
                self.make_folder(path.parent().unwrap_or(&self.root))?;
                _ = fs::remove_file(&unfinished);
                File::create_new(&unfinished)
            };
            let mut file = off_the_runtime(create).map_err(fault)?;
            while let Some(piece) = bytes.try_next().await? {
                off_the_runtime(|| file.write_all(&piece)).map_err(fault)?;
            }
            let date = SystemTime::UNIX_EPOCH
                + Duration::from_nanos(version.date_ns.try_into().unwrap_or(0));
            off_the_runtime(|| {
                file.set_modified(date)?;
                file.sync_all()?;
                if fs::symlink_metadata(&path).is_ok_and(|it| it.is_dir()) && !is_drive(&path) {
                    let _alone = self.pruning.write();
                    remove_empty(&path)?;
                }
                self.create_harmless(&path, || fs::rename(&unfinished, &path))
            })
            .map_err(fault)
        };
        written.await.inspect_err(|_| _ = fs::remove_file(&unfinished))
    }

    /// Removes the file of a key, and the folders that this empties.
    pub(super) fn remove(&self, at: &KeyAddress) -> MirrorResult<()> {
        let path = self.path_of(at)?;
        off_the_runtime(|| {
            fs::remove_file(&path).map_err(fault)?;
            let _alone = self.pruning.write();
            let mut folders = path.ancestors().skip(1).take(at.key.matches('/').count());
            // The first folder with other files ends this.
            _ = folders.try_for_each(fs::remove_dir);
            Ok(())
        })
    }
}

#[async_trait::async_trait]
impl ObjectStore for FolderStore {
    fn kind(&self) -> StoreKind {
        StoreKind::Folder
    }

    fn roots(&self) -> &[PathBuf] {
        std::slice::from_ref(&self.root)
    }

    async fn health(&self) -> MirrorResult<()> {
        let lost = off_the_runtime(|| {
            if self.opened.is_some() && FolderId::of(&self.root).ok() != self.opened {
                return Some(self.root.clone());
            }
            self.mounts.lock().iter().find(|it| !is_mount(it).unwrap_or(false)).cloned()
        });
        let Some(dir) = lost else { return Ok(()) };
        let message = format!(
            "{} was unmounted or replaced during the run: mount it, and start the mirror again",
            dir.display()
        );
        Err(MirrorFault::new(FaultKind::Refused, message))
    }

    async fn holds(&self, at: &KeyAddress, _: Option<&str>) -> Observed<()> {
        let Ok(path) = self.path_of(at) else { return Observed::Absent };
        let no_such_file =
            [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::InvalidFilename];
        match off_the_runtime(|| fs::symlink_metadata(&path)) {
            Ok(facts) if facts.is_dir() || at.key.ends_with('/') => Observed::Absent,
            Ok(_) => Observed::Present(()),
            Err(error) if no_such_file.contains(&error.kind()) => {
                self.health().await.map(|()| None).map_err(|fault| fault.message).into()
            }
            Err(error) => Observed::Unknown(fault(error).message),
        }
    }

    /// Its folders, and the files among them, which [`Self::require`] then names.
    async fn buckets(&self) -> MirrorResult<Vec<String>> {
        let names = off_the_runtime(|| {
            fs::read_dir(&self.root)?
                .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
                .collect::<io::Result<Vec<_>>>()
        });
        let mut names = names.map_err(fault)?;
        names.retain(|name| name != SYSTEM_FOLDER && name != "lost+found");
        names.sort();
        Ok(names)
    }

    async fn require(&self, at: &KeyAddress) -> MirrorResult<()> {
        if at.bucket.starts_with('.') {
            return Err(MirrorFault::new(
                FaultKind::Impossible,
                "no bucket's name can begin with a dot",
            ));
        }
        let refusal = MirrorFault::new(
            FaultKind::Impossible,
            "it is a file, and only a folder can stand for a bucket",
        );
        let facts = fs::metadata(self.path_of(at)?).map_err(|error| {
            MirrorFault::new(FaultKind::Refused, format!("the folder cannot be read: {error}"))
        })?;
        facts.is_dir().then_some(()).ok_or(refusal)
    }

    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedEntry>> {
        from_thread(1000, move |send| {
            let walked =
                self.path_of(&from).and_then(|dir| self.walk(&dir, &from.key, send).map_err(fault));
            walked.err().map(|fault| send(Err(fault)));
        })
    }

    async fn describe(&self, at: &KeyAddress, _: &ListedVersion) -> MirrorResult<VersionDetails> {
        let media_type = mime_guess::from_path(&at.key).first_raw();
        Ok(VersionDetails::of(media_type.map(|it| (HEADERS[0], it.as_bytes())).into_iter()))
    }

    async fn read(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        range: Option<Range<u64>>,
    ) -> MirrorResult<(VersionDetails, ByteStream)> {
        let (path, range) =
            (self.root.join(&*at.bucket).join(&at.key), range.unwrap_or(0..version.size));
        let listed = (version.size, version.date_ns, version.changed_ns);
        let bytes = from_thread(4, move |send| {
            let read = || {
                let file = File::open(path)?;
                for offset in range.clone().step_by(PIECE_BYTES as usize) {
                    let mut piece = vec![0; PIECE_BYTES.min(range.end - offset) as usize];
                    file.read_exact_at(&mut piece, offset)?;
                    // The last piece is withheld if the file has changed, so that no mixture is stored.
                    let now = version_of(&file.metadata()?);
                    if (now.size, now.date_ns, now.changed_ns) != listed || !send(Ok(piece.into()))
                    {
                        return Err(io::Error::from(ErrorKind::UnexpectedEof));
                    }
                }
                Ok(())
            };
            read().err().map(|error| send(Err(fault(error))));
        });
        Ok((self.describe(at, version).await?, bytes))
    }
}
