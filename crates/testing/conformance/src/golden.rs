//! Stores as older versions wrote them, kept in git.

use std::path::Path;
use std::process::Command;

use crate::scratch::Scratch;

/// Unpacks the store of this name as the data folder of `scratch`.
///
/// # Panics
/// When that is not possible.
pub fn unpack_golden(name: &str, scratch: &Scratch) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    let mut tar = Command::new("tar");
    tar.arg("-xJf").arg(&archive).current_dir(scratch.path());
    let status = tar.status().expect("tar can be started");
    assert!(status.success(), "{} cannot be unpacked: {status}", archive.display());
    assert!(scratch.data().is_dir(), "{} holds no data folder", archive.display());
}
