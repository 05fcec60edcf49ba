//! A directory of files, as a source and as a target. A file has the bytes and the date of its key's current version.

#![allow(clippy::disallowed_methods, reason = "an operator's files, with their dates and links")]

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::stream::{BoxStream, TryStreamExt as _};
use md5_lanes::Md5State;
use runtime::off_the_runtime;

use super::{
    ByteStream, KeyAddress, ListedKey, ListedVersion, NULL_ID, ObjectStore, StoreKind, from_thread,
};
use crate::details::{HEADERS, VersionDetails};
use crate::fault::{FaultKind, MirrorFault, MirrorResult};

/// Begins the name of an unfinished file. The next run overwrites it.
const UNFINISHED: &str = ".undercroft-unfinished-";
const PIECE_BYTES: u64 = 256 << 10;

pub(crate) struct FolderStore(pub(super) PathBuf);

fn fault(error: io::Error) -> MirrorFault {
    let (kind, message) = match error.kind() {
        ErrorKind::NotFound | ErrorKind::UnexpectedEof => {
            (FaultKind::Gone, "the file has changed".to_owned())
        }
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
    let date_ns = i128::from(facts.mtime()) * 1_000_000_000 + i128::from(facts.mtime_nsec());
    ListedVersion { id: NULL_ID.to_owned(), date_ns, size: facts.len(), ..ListedVersion::default() }
}

/// Sends the files below `dir` in the order of their keys. Returns `false` when the receiver has left.
fn walk(
    dir: &Path,
    prefix: &str,
    send: &dyn Fn(MirrorResult<ListedKey>) -> bool,
) -> io::Result<bool> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let (name, is_dir) =
            entry.and_then(|entry| Ok((entry.file_name(), entry.file_type()?.is_dir())))?;
        names.push((
            format!("{prefix}{}{}", name.to_string_lossy(), if is_dir { "/" } else { "" }),
            name,
        ));
    }
    names.sort_unstable();
    for (key, name) in
        names.into_iter().filter(|(_, name)| !name.to_string_lossy().starts_with(UNFINISHED))
    {
        let (path, unreadable) = (dir.join(&name), |why: String| ListedVersion {
            unreadable: Some(Box::new(MirrorFault::new(FaultKind::Impossible, why))),
            ..ListedVersion::default()
        });
        let version = match fs::metadata(&path) {
            _ if name.to_str().is_none() => unreadable("its name is not UTF-8".to_owned()),
            Ok(_) if key.ends_with('/') => match walk(&path, &key, send) {
                Ok(true) => continue,
                Ok(false) => return Ok(false),
                Err(error) => unreadable(format!("the folder cannot be listed: {error}")),
            },
            Ok(facts) if facts.is_file() => version_of(&facts),
            Ok(_) => unreadable("it is a link to a folder, or a special file".to_owned()),
            Err(error) => unreadable(format!("it cannot be read: {error}")),
        };
        if !send(Ok(ListedKey { key, versions: vec![version] })) {
            return Ok(false);
        }
    }
    Ok(true)
}

impl FolderStore {
    pub(super) fn existing(dir: &Path) -> MirrorResult<Self> {
        let refusal = |error| {
            format!(
                "{} is no alias of mc, no URL, and no directory that can be read: {error}",
                dir.display()
            )
        };
        fs::read_dir(dir).map_err(|error| MirrorFault::new(FaultKind::Refused, refusal(error)))?;
        Ok(Self(dir.to_owned()))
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
        Ok(names.fold(self.0.clone(), |path, name| path.join(name)))
    }

    /// Makes a folder below the directory. It follows no link, which could lead out.
    fn make_folder(&self, path: &Path) -> io::Result<()> {
        let Some(parent) = path.parent().filter(|_| path != self.0) else {
            return fs::create_dir_all(path);
        };
        self.make_folder(parent)?;
        match fs::create_dir(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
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

    /// Replaces the file of a key once all its bytes are synced. `md5` is their expected digest.
    pub(crate) async fn write(
        &self,
        at: &KeyAddress,
        version: &ListedVersion,
        mut bytes: ByteStream,
        md5: Option<&[u8]>,
    ) -> MirrorResult<()> {
        let path = self.path_of(at)?;
        let unfinished = path.with_file_name(format!(
            "{UNFINISHED}{}",
            types::hex::encode(&Md5State::digest(at.key.as_bytes()))
        ));
        let written = async {
            let create = || {
                self.make_folder(path.parent().unwrap_or(&self.0))?;
                _ = fs::remove_file(&unfinished);
                File::create_new(&unfinished)
            };
            let (mut file, mut digest, mut len) =
                (off_the_runtime(create).map_err(fault)?, Md5State::default(), 0);
            while let Some(piece) = bytes.try_next().await? {
                digest.update(&piece);
                len += piece.len() as u64;
                off_the_runtime(|| file.write_all(&piece)).map_err(fault)?;
            }
            if len != version.size {
                return Err(fault(ErrorKind::UnexpectedEof.into()));
            } else if md5.is_some_and(|md5| md5 != digest.finish()) {
                return Err(crate::copy::wrong_digest());
            }
            let date = SystemTime::UNIX_EPOCH
                + Duration::from_nanos(version.date_ns.try_into().unwrap_or(0));
            off_the_runtime(|| {
                file.set_modified(date)
                    .and_then(|()| file.sync_all())
                    .and_then(|()| fs::rename(&unfinished, &path))
            })
            .map_err(fault)
        };
        written.await.inspect_err(|_| _ = fs::remove_file(&unfinished))
    }

    pub(crate) fn remove(&self, at: &KeyAddress) -> MirrorResult<()> {
        let path = self.path_of(at)?;
        off_the_runtime(|| fs::remove_file(path)).map_err(fault)
    }
}

#[async_trait::async_trait]
impl ObjectStore for FolderStore {
    fn kind(&self) -> StoreKind {
        StoreKind::Folder
    }

    /// Its folders, and the files among them, which [`Self::require`] then names.
    async fn buckets(&self) -> MirrorResult<Vec<String>> {
        let names = off_the_runtime(|| {
            fs::read_dir(&self.0)?
                .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
                .collect::<io::Result<Vec<_>>>()
        });
        let mut names = names.map_err(fault)?;
        names.retain(|name| !name.starts_with('.') && name != "lost+found");
        names.sort();
        Ok(names)
    }

    async fn require(&self, at: &KeyAddress) -> MirrorResult<()> {
        let refusal = MirrorFault::new(
            FaultKind::Impossible,
            "it is a file, and only a folder can stand for a bucket",
        );
        self.path_of(at)?.is_dir().then_some(()).ok_or(refusal)
    }

    fn list(self: Arc<Self>, from: KeyAddress) -> BoxStream<'static, MirrorResult<ListedKey>> {
        from_thread(1000, move |send| {
            let walked =
                self.path_of(&from).and_then(|dir| walk(&dir, &from.key, send).map_err(fault));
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
            (self.0.join(&*at.bucket).join(&at.key), range.unwrap_or(0..version.size));
        let listed = (version.size, version.date_ns);
        let bytes = from_thread(4, move |send| {
            let read = || {
                let file = File::open(path)?;
                for offset in range.clone().step_by(PIECE_BYTES as usize) {
                    let mut piece = vec![0; PIECE_BYTES.min(range.end - offset) as usize];
                    file.read_exact_at(&mut piece, offset)?;
                    // The last piece is withheld if the file has changed, so that no mixture is stored.
                    let now = version_of(&file.metadata()?);
                    if (now.size, now.date_ns) != listed || !send(Ok(piece.into())) {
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
