//! How a reader of the banner calls this program, so that the command reaches this server from any directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use control::words::shell_word;

const NAME: &str = "undercroft";
/// The files by which Docker and Podman mark their containers.
const CONTAINER_MARKS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// The parts of a command for this server.
pub(crate) struct LocalCaller {
    /// The program's name, or its path if `PATH` leads to another file or to none.
    pub(crate) program: String,
    /// The flag that chooses this server among those of the machine.
    pub(crate) store_flag: String,
    /// Whether the reader's shell probably runs outside the server's container.
    pub(crate) is_in_container: bool,
}

impl LocalCaller {
    /// Looks at this process's surroundings. Blocks.
    pub(crate) fn find(store_flag: String) -> Self {
        let exists = |path: &str| Path::new(path).exists();
        let is_in_container = !exists("/bin/sh") || CONTAINER_MARKS.into_iter().any(exists);
        let own = std::env::current_exe().ok().filter(|own| !is_on_path(own));
        let program = own.map_or(NAME.to_owned(), |own| shell_word(&own.to_string_lossy()));
        Self { program, store_flag, is_in_container }
    }

    /// The whole command line for `words`, such as `status`.
    pub(crate) fn command(&self, words: &str) -> String {
        format!("{} {words} {}", self.program, self.store_flag)
    }
}

fn is_on_path(own: &Path) -> bool {
    let identity = |path: PathBuf| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    let dirs = std::env::var_os("PATH").unwrap_or_default();
    let first = std::env::split_paths(&dirs).find_map(|dir| identity(dir.join(NAME)));
    first.is_some() && first == identity(own.to_owned())
}
