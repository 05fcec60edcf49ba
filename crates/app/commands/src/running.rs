//! Finds the servers that run on this machine.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::bail;
use control::transport::client::is_listening;
use control::transport::registry::{RunningServer, ServerRegistry};
use control::words::shell_word;
use host::cluster::on_thread;
use host::places::META_INSIDE;
use rustix::process::geteuid;
use settings::refusal;

use crate::places::{DEV_DIR, absolute};

pub(crate) const HOW_TO_NAME: &str =
    "name the store with --data, --meta, --dir or --config, or in the settings file";

/// A server opens its control socket and registers itself only when it serves.
pub(crate) const STILL_STARTING: &str = "A server that is starting, or waits for other machines, answers no command \
    yet: see its log";

/// A directory that takes longer counts as hanging, and the next one is tried.
const PROBE_PATIENCE: Duration = Duration::from_secs(3);

/// The servers that this user has registered in `XDG_RUNTIME_DIR`.
pub fn servers() -> Vec<RunningServer> {
    runtime_registry().map(|registry| registry.list()).unwrap_or_default()
}

/// A running server, as a command names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalServer {
    /// Its metadata directory.
    pub meta: PathBuf,
    /// Its drives, as far as they are known.
    pub drives: Vec<PathBuf>,
    /// The directory of `dev`.
    pub dev_dir: Option<PathBuf>,
}

impl LocalServer {
    /// The flag that chooses it, ready for a shell: the one with which it was started.
    pub fn store_flag(&self) -> String {
        let home = self.drives.iter().find(|drive| drive.join(META_INSIDE) == self.meta);
        let (flag, path) = match (&self.dev_dir, home) {
            (Some(dir), _) => ("--dir", dir),
            (None, Some(drive)) => ("--data", drive),
            (None, None) => ("--meta", &self.meta),
        };
        format!("{flag} {}", shell_word(&path.to_string_lossy()))
    }
}

/// The registered servers, and a `dev` that runs in the working directory.
pub fn local_servers() -> Vec<LocalServer> {
    // Another user's directory, as in /tmp, could lead a command to that user's socket.
    let is_own = |dir: &PathBuf| dir.metadata().is_ok_and(|dir| dir.uid() == geteuid().as_raw());
    let dev = Some(Path::new(DEV_DIR).join("meta")).filter(|dir| is_own(dir) && is_listening(dir));
    // Without a runtime directory, that `dev` wins over other servers.
    let servers = if dev.is_some() { servers() } else { registry().list() };
    let local = |RunningServer { meta, drives, dev_dir, .. }| LocalServer { meta, drives, dev_dir };
    let mut all = Vec::from_iter(servers.into_iter().map(local));
    if let Some(meta) = dev.and_then(|dev| dev.canonicalize().ok())
        && !all.iter().any(|server| server.meta.canonicalize().is_ok_and(|dir| dir == meta))
    {
        all.push(LocalServer {
            meta,
            drives: Vec::new(),
            dev_dir: absolute(DEV_DIR.as_ref()).ok(),
        });
    }
    all.sort_by(|a, b| a.meta.cmp(&b.meta));
    all.dedup_by(|a, b| a.meta == b.meta);
    all
}

/// The server that a command means if it names no store.
///
/// # Errors
/// When no server runs, or several.
pub fn only_server() -> anyhow::Result<LocalServer> {
    let found = only(local_servers(), LocalServer::store_flag)?;
    let none = || refusal(format!("found no running server: {HOW_TO_NAME}. {STILL_STARTING}"));
    Ok(found.ok_or_else(none)?)
}

/// The drive that `--data` means. In MinIO's dialect, a drive lies in a folder of its volume.
pub(crate) fn drive_in(volume: &Path) -> PathBuf {
    let inner = volume.join(container::DRIVE_FOLDER);
    if probe(&inner, Path::is_dir) { inner } else { volume.to_owned() }
}

/// A directory with a control socket of the server that uses `meta` or one of `drives`, even if their disks are dead.
pub fn socket_dir(meta: Option<&Path>, drives: &[PathBuf]) -> Option<PathBuf> {
    let inside = drives.iter().map(|drive| drive.join(META_INSIDE));
    let named = meta.map(Path::to_owned).into_iter().chain(inside);
    let named: Vec<_> = named.filter_map(|dir| absolute(&dir).ok()).collect();
    let registered = server_of(&named).into_iter().flat_map(|it| [it.meta, it.socket_dir]);
    registered.chain(named).find(|dir| probe(dir, is_listening))
}

/// Whether `test` holds for a path, whose disk may hang.
fn probe(path: &Path, test: fn(&Path) -> bool) -> bool {
    let path = path.to_owned();
    let (sender, answer) = mpsc::channel();
    drop(on_thread("probe", move || sender.send(test(&path))));
    answer.recv_timeout(PROBE_PATIENCE).unwrap_or(false)
}

/// The registered server that has, or had, a socket in one of `dirs`. Touches no drive.
pub(crate) fn server_of(dirs: &[PathBuf]) -> Option<RunningServer> {
    let all = [servers(), temporary_registry().list()].concat();
    let uses = |server: &RunningServer, dir: &PathBuf| {
        [&server.meta, &server.socket_dir].contains(&dir)
            || server.drives.iter().any(|drive| drive.join(META_INSIDE) == *dir)
    };
    dirs.iter().find_map(|dir| {
        // A drive may have moved from one server to another. Its own socket decides then.
        let mut users = all.iter().filter(|server| uses(server, dir));
        let first = users.next()?;
        users.all(|other| other == first).then(|| first.clone())
    })
}

/// The single candidate, if there is any.
///
/// # Errors
/// With the `flag` that selects each, if there are several.
pub fn only<T>(mut candidates: Vec<T>, flag: impl Fn(&T) -> String) -> anyhow::Result<Option<T>> {
    if candidates.len() > 1 {
        let flags: Vec<_> = candidates.iter().map(flag).collect();
        bail!(refusal(format!(
            "several servers are running on this machine; choose one with\n  {}",
            flags.join("\n  ")
        )));
    }
    Ok(candidates.pop())
}

/// See [`RunningServer::admin_variable`].
pub fn admin_variable() -> Option<String> {
    std::env::var_os("UNDERCROFT_ADMIN_LISTEN")?.into_string().ok()
}

/// The registry in the user's runtime directory, else in the directory for temporary files.
pub fn registry() -> ServerRegistry {
    runtime_registry().unwrap_or_else(temporary_registry)
}

fn temporary_registry() -> ServerRegistry {
    ServerRegistry::new(&std::env::temp_dir())
}

fn runtime_registry() -> Option<ServerRegistry> {
    let dir = PathBuf::from(std::env::var_os("XDG_RUNTIME_DIR")?);
    dir.is_absolute().then(|| ServerRegistry::new(&dir))
}
