//! The servers that one user runs on this machine, so that commands find them without flags.
//!
//! Each server keeps a file in the user's runtime directory and holds a lock on it. The lock ends with the process, so the file of a
//! killed server is recognised as stale.

#![allow(
    clippy::disallowed_methods,
    reason = "these files are configuration, and need locks and owners"
)]

use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

const ENTRY_MAX_BYTES: u64 = 1 << 20;
const EXTENSION: &str = "json";
const SOCKET_EXTENSION: &str = "d";

/// The entry of a running server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningServer {
    /// Its metadata directory, which has the control socket; absolute.
    pub meta: PathBuf,
    /// The bound address of its admin listener.
    pub admin: SocketAddr,
    /// Whether that listener speaks TLS.
    pub is_tls: bool,
    /// `UNDERCROFT_ADMIN_LISTEN` in its environment, which a flag may have overridden.
    pub admin_variable: Option<String>,
    /// The drives that it started with or was given since; absolute.
    #[serde(default)]
    pub drives: Vec<PathBuf>,
    /// The directory of `dev`; absolute.
    #[serde(default)]
    pub dev_dir: Option<PathBuf>,
    /// A directory in the registry with another control socket, which depends on no drive.
    #[serde(skip)]
    pub socket_dir: PathBuf,
}

/// The directory of the entries.
pub struct ServerRegistry {
    dir: PathBuf,
    user: u32,
}

/// Keeps an entry alive. Dropping it removes the entry.
pub struct RegistryEntry {
    path: PathBuf,
    server: RunningServer,
    /// Every version of the file. A reader that found a former one unlocked would remove the entry as stale.
    locked: Vec<File>,
}

impl ServerRegistry {
    /// This user's registry in `runtime_dir`, which other users may share.
    pub fn new(runtime_dir: &Path) -> Self {
        let user = rustix::process::geteuid().as_raw();
        Self { dir: runtime_dir.join(format!("undercroft-{user}")), user }
    }

    /// Registers this process.
    ///
    /// # Errors
    /// When the directory is not private, or cannot be written.
    pub fn register(&self, server: &RunningServer) -> io::Result<RegistryEntry> {
        match DirBuilder::new().mode(0o700).create(&self.dir) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => self.check_private()?,
        }
        // Listing removes stale entries.
        self.list();
        let path = self.dir.join(std::process::id().to_string()).with_extension(EXTENSION);
        let locked = vec![write_locked(&path, server)?];
        let entry = RegistryEntry { path, server: server.clone(), locked };
        DirBuilder::new().mode(0o700).recursive(true).create(entry.socket_dir())?;
        Ok(entry)
    }

    /// The servers that run now, sorted by directory; none if the registry cannot be read or trusted.
    pub fn list(&self) -> Vec<RunningServer> {
        let entries = self.check_private().and_then(|()| std::fs::read_dir(&self.dir));
        let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
        let paths = paths.filter(|path| path.extension().is_some_and(|own| own == EXTENSION));
        let mut servers: Vec<_> = paths.filter_map(|path| read_if_alive(&path)).collect();
        servers.sort_by(|a, b| a.meta.cmp(&b.meta));
        servers
    }

    /// Another user's entry could lead a command, with its secrets, to that user's socket.
    fn check_private(&self) -> io::Result<()> {
        let dir = self.dir.symlink_metadata()?;
        match dir.is_dir() && dir.uid() == self.user && dir.mode() & 0o077 == 0 {
            true => Ok(()),
            false => Err(io::Error::other(format!("{} is not private", self.dir.display()))),
        }
    }
}

impl RegistryEntry {
    /// See [`RunningServer::socket_dir`].
    pub fn socket_dir(&self) -> PathBuf {
        self.path.with_extension(SOCKET_EXTENSION)
    }

    /// Adds a drive to the entry, unless it is there.
    ///
    /// # Errors
    /// When the directory cannot be written. The entry is unchanged then.
    pub fn add_drive(&mut self, drive: PathBuf) -> io::Result<()> {
        if self.server.drives.contains(&drive) {
            return Ok(());
        }
        let mut server = self.server.clone();
        server.drives.push(drive);
        self.locked.push(runtime::off_the_runtime(|| write_locked(&self.path, &server))?);
        self.server = server;
        Ok(())
    }
}

impl Drop for RegistryEntry {
    fn drop(&mut self) {
        // On failure the next listing removes the file.
        let _ = runtime::off_the_runtime(|| remove(&self.path));
    }
}

fn write_locked(entry: &Path, server: &RunningServer) -> io::Result<File> {
    let new = entry.with_extension("");
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.try_lock()?;
    file.write_all(&serde_json::to_vec(server)?)?;
    std::fs::rename(&new, entry)?;
    Ok(file)
}

fn remove(entry: &Path) -> io::Result<()> {
    let socket = std::fs::remove_dir_all(entry.with_extension(SOCKET_EXTENSION));
    std::fs::remove_file(entry).and(socket)
}

fn read_if_alive(path: &Path) -> Option<RunningServer> {
    let file = File::open(path).ok()?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => {
            let server =
                serde_json::from_reader(io::BufReader::new(file.take(ENTRY_MAX_BYTES))).ok()?;
            Some(RunningServer { socket_dir: path.with_extension(SOCKET_EXTENSION), ..server })
        }
        Err(TryLockError::Error(_)) => None,
        Ok(()) => remove(path).ok().and(None),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_living_servers_in_a_private_directory_are_listed() {
        let dir = tempfile::tempdir().expect("a directory");
        let registry = ServerRegistry::new(dir.path());
        let admin = ([127, 0, 0, 1], 1).into();
        let mut server = RunningServer {
            meta: "/m".into(),
            admin,
            is_tls: false,
            admin_variable: None,
            drives: vec!["/a".into()],
            dev_dir: None,
            socket_dir: registry.dir.join(format!("{}.d", std::process::id())),
        };
        let mut entry = registry.register(&server).expect("registered");
        for drive in ["/a", "/b"] {
            entry.add_drive(drive.into()).expect("added");
        }
        server.drives.push("/b".into());
        let stale = registry.dir.join("0.json");
        std::fs::copy(&entry.path, &stale).expect("copied");
        assert_eq!((registry.list(), stale.exists()), (vec![server.clone()], false));
        let open = std::fs::Permissions::from_mode(0o777);
        std::fs::set_permissions(&registry.dir, open).expect("set");
        assert!(registry.list().is_empty() && registry.register(&server).is_err());
        drop(entry);
        assert_eq!(std::fs::read_dir(&registry.dir).expect("there").count(), 0);
    }
}
