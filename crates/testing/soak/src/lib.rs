//! How much of a long search a run of the tests makes, where it keeps its files, and what it needs of the machine.
//!
//! `make test` makes a share of each search, with a fixed seed. `make soak` makes all of it, with a random seed that it prints.
//! Only tests and development tools use this crate.
//!
//! | variable | meaning |
//! |---|---|
//! | `SOAK_SEED` | seed of all searches; setting it turns the soak on |
//! | `SOAK_ROUNDS` | rounds of tests that count in rounds, in place of their own number |
//! | `SOAK_WITHHELD_TOOLS` | the tools that the running test's group does not install; `cargo xtask test` sets it |
// Tests read the environment; the product has its configuration for that.
#![allow(clippy::disallowed_methods)]

mod needs;

use std::path::PathBuf;
use std::process::Command;
use std::str::FromStr;

pub use needs::{Need, WITHHELD_TOOLS, skip};

/// Seed of `make test`.
const FIXED_SEED: u64 = 20_261_223;

/// The file system in memory, and the free bytes that it needs to take the files of all tests.
const MEMORY: &str = "/dev/shm";
const MEMORY_MIN_BYTES: u64 = 4 << 30;

/// The value of a variable.
///
/// # Panics
/// When it is set and is no number: a typing error must not pass for a soak.
fn variable<T: FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    let value = text.trim().parse().ok();
    assert!(value.is_some(), "{name} is a whole number, not {text:?}");
    value
}

/// Whether searches are made in full.
pub fn is_on() -> bool {
    variable::<u64>("SOAK_SEED").is_some()
}

/// Seed of this run.
pub fn seed() -> u64 {
    variable("SOAK_SEED").unwrap_or(FIXED_SEED)
}

/// The size of a search or a load: `share` in `make test`, `all` in `make soak`.
pub fn size<T>(share: T, all: T) -> T {
    if is_on() { all } else { share }
}

/// Rounds of a test that makes `share` of them in `make test`, and `all` in `make soak`.
pub fn rounds(share: u64, all: u64) -> u64 {
    variable("SOAK_ROUNDS").unwrap_or(size(share, all))
}

/// The numbers of the cases that [`makes`] accepts, without end.
pub fn cases(one_in: u64) -> impl Iterator<Item = u64> {
    (0..).filter(move |case| makes(*case, one_in))
}

/// Whether a search over numbered cases makes this one: each in a soak, else one in `one_in`, at equal distances.
pub fn makes(case: u64, one_in: u64) -> bool {
    is_on() || case % one_in.max(1) == FIXED_SEED % one_in.max(1)
}

/// A temporary directory for a test that syncs often and does not depend on the file system.
///
/// `make test` puts it in memory if there is room, which saves the kernel's work for each sync. `make soak` puts it on a disk.
///
/// # Panics
/// When the directory cannot be created.
pub fn scratch() -> tempfile::TempDir {
    let free = rustix::fs::statvfs(MEMORY).map_or(0, |room| room.f_bavail * room.f_frsize);
    let mut builder = tempfile::Builder::new();
    builder.prefix("uc-");
    let in_memory = (!is_on() && free >= MEMORY_MIN_BYTES).then(|| builder.tempdir_in(MEMORY));
    in_memory.and_then(Result::ok).unwrap_or_else(|| builder.tempdir().expect("a directory"))
}

/// `target/PROFILE` of the running test or task, which also has the programs of that build.
///
/// # Panics
/// When the running program was moved out of that folder.
pub fn profile_dir() -> PathBuf {
    let running = std::env::current_exe().expect("a running program has a path");
    // Cargo's releases put tests at different depths below its lock.
    let profile = running.ancestors().find(|dir| dir.join(".cargo-lock").exists());
    profile.expect("the program lies below target/PROFILE").to_owned()
}

/// Cargo, without the variables in which it describes the running crate. The build script of `ring` watches them, so it
/// and all its users would compile again after each direct call of cargo.
pub fn cargo_command() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_share_is_spread_over_the_cases() {
        let made = (0..100).filter(|case| super::makes(*case, 10)).count();
        assert_eq!(made, if super::is_on() { 100 } else { 10 });
        assert!((0..100).all(|case| super::makes(case, 1)));
    }
}
