//! Finds the server's binary: built once for each test process, in the profile that the tests are built in.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

/// Folder of the whole repository.
pub(crate) fn repository() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(3).unwrap_or(here)
}

/// Path of the server's binary, after making sure that it is built from the sources as they are now.
///
/// `cargo test --workspace` has built it by then. With this crate alone it may be absent or old, and is built. `UNDERCROFT_BINARY` names another
/// one, which is taken as it is.
///
/// # Panics
/// When it does not build.
pub fn server_binary() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| {
        if let Some(named) = std::env::var_os("UNDERCROFT_BINARY") {
            return PathBuf::from(named);
        }
        let profile_dir = soak::profile_dir();
        let binary = profile_dir.join("undercroft");
        if !is_current(&binary) {
            build(&profile_dir);
        }
        assert!(binary.is_file(), "no binary at {}", binary.display());
        binary
    })
}

/// Whether the binary is newer than every file of ours that it can be made of, templates and scripts included.
fn is_current(binary: &Path) -> bool {
    let Some(built) = modified(binary) else { return false };
    let is_older = |path: &Path| modified(path).is_some_and(|at| at <= built);
    let root = repository();
    let manifests = ["Cargo.lock", "Cargo.toml"].map(|name| root.join(name));
    let layers = files_in(&root.join("crates")).into_iter().filter(|dir| !dir.ends_with("testing"));
    let crates = layers.flat_map(|layer| files_in(&layer));
    let mut parts = crates.flat_map(|dir| files_in(&dir)).filter(|part| !part.ends_with("tests"));
    manifests.iter().all(|path| is_older(path)) && parts.all(|part| all(&part, &is_older))
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|metadata| metadata.modified()).ok()
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Whether something is so of all files below `path`.
fn all(path: &Path, is_so: &dyn Fn(&Path) -> bool) -> bool {
    if path.is_dir() { files_in(path).iter().all(|path| all(path, is_so)) } else { is_so(path) }
}

fn build(profile_dir: &Path) {
    let profile = profile_dir.file_name().and_then(|name| name.to_str());
    let profile = profile.filter(|name| *name != "debug").unwrap_or("dev");
    let mut command = soak::cargo_command();
    let wanted = ["build", "--package", "undercroft", "--profile", profile];
    command.current_dir(repository()).args(wanted);
    if let Some(target) = profile_dir.parent() {
        command.arg("--target-dir").arg(target);
    }
    let built = command.output().expect("cargo runs, as it is running this test");
    let said = String::from_utf8_lossy(&built.stderr);
    assert!(built.status.success(), "the server does not build:\n{said}");
}
