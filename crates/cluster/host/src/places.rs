//! Where the drives and the metadata directory of this machine are.

use std::path::PathBuf;

/// Name of the metadata directory inside a drive's directory.
pub const META_INSIDE: &str = "meta";

/// Name of the directory with the default backups, in the metadata directory of a drive.
pub const BACKUPS: &str = "backups";

/// Name of the single store's directory, in the metadata directory.
pub const SINGLE: &str = "kv";

/// How the command names the drives: `dev` and `serve` differ in defaults and in messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Drives are the folders `node-*` of this directory.
    Dev {
        /// Where everything is.
        dir: PathBuf,
        /// How many nodes were asked for.
        nodes: Option<u16>,
    },
    /// Drives are these directories.
    Serve {
        /// Absolute, in the order given.
        data: Vec<PathBuf>,
        /// Absolute: places of lost drives that may be filled again.
        accept_empty: Vec<PathBuf>,
    },
}
