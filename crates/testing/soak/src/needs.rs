//! Prerequisites of tests, and the one way to skip a test.
//!
//! Rust's test harness cannot skip at run time, so a skipped test prints a line and passes. `cargo xtask test` counts
//! these lines, and with `--no-skips`, as in CI, it fails if there is one.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

/// The variable that lists, between spaces, the tools that the running test's group does not install.
pub const WITHHELD_TOOLS: &str = "SOAK_WITHHELD_TOOLS";

/// Skips the calling test unless this machine meets each [`Need`], as in `needs!(Python, Program("rclone"))`.
#[macro_export]
macro_rules! needs {
    ($($need:ident $(($argument:expr))?),+ $(,)?) => {
        if let Err(reason) = [$($crate::Need::$need $(($argument))?),+].iter().try_for_each($crate::Need::check) {
            return $crate::skip(&reason);
        }
    };
}

/// A prerequisite beyond Rust, a C compiler and the base programs of Linux.
#[derive(Clone, Copy, Debug)]
pub enum Need {
    /// The Python environment in `.venv`, with boto3 and the other clients.
    Python,
    /// PostgreSQL's server, where Debian installs it.
    Postgres,
    /// A program on the search path, or in `.servers`.
    Program(&'static str),
    /// A folder of `.servers` that holds programs at pinned versions.
    Pinned(&'static str),
    /// A file or folder of the system.
    File(&'static str),
    /// The right to run `unshare` with these flags.
    Namespaces(&'static str),
}

impl Need {
    /// Looks for the prerequisite.
    ///
    /// # Errors
    /// The reason to skip the test.
    ///
    /// # Panics
    /// When the test's group does not install the tool. The test would pass here, and be skipped on a new machine.
    pub fn check(&self) -> Result<(), String> {
        let withheld = std::env::var(WITHHELD_TOOLS).unwrap_or_default();
        if let Some(tool) = withheld.split_whitespace().find(|tool| self.is_met_by(tool)) {
            panic!("this test's group lacks {tool}: change crates/testing/xtask/groups.txt");
        }
        let repository = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.."));
        let (name, is_installed) = match *self {
            Self::Python => {
                ("the Python environment", repository.join(".venv/installed.txt").exists())
            }
            Self::Postgres => {
                let mut versions =
                    std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
                ("PostgreSQL", versions.any(|version| version.path().join("bin/initdb").exists()))
            }
            Self::Program(name) => {
                let path = std::env::var_os("PATH").unwrap_or_default();
                let unpacked = ["usr/bin", "usr/sbin", "mongod/bin", &format!("{name}/bin")]
                    .map(|dir| repository.join(".servers").join(dir));
                (
                    name,
                    std::env::split_paths(&path)
                        .chain(unpacked)
                        .any(|dir| dir.join(name).is_file()),
                )
            }
            Self::Pinned(folder) => {
                (folder, repository.join(".servers").join(folder).join("installed.txt").exists())
            }
            Self::File(path) => (path, Path::new(path).exists()),
            Self::Namespaces(flags) => {
                let trial = Command::new("unshare").args(flags.split(' ')).arg("true").output();
                let is_allowed = trial.is_ok_and(|ended| ended.status.success());
                return is_allowed
                    .then_some(())
                    .ok_or_else(|| format!("this user may not run `unshare {flags}`"));
            }
        };
        is_installed
            .then_some(())
            .ok_or_else(|| format!("{name} is missing; run `cargo xtask setup`"))
    }

    /// Whether the tool that `cargo xtask setup` knows by this name provides the prerequisite.
    fn is_met_by(&self, tool: &str) -> bool {
        match *self {
            Self::Python => tool == "python",
            Self::Postgres => tool == "postgres",
            Self::Program("mongos") => tool == "mongod",
            Self::Program(name) | Self::Pinned(name) => tool == name,
            // The path begins with that of the repository, whose folders may have any name.
            Self::File(path) => {
                path.rsplit('/').take_while(|part| *part != "..").any(|part| part == tool)
            }
            Self::Namespaces(_) => false,
        }
    }
}

/// Reports that the running test cannot run on this machine. The caller then returns.
///
/// # Panics
/// When the line cannot be written.
pub fn skip(reason: &str) {
    let line = format!("skipped test {}: {reason}\n", std::thread::current().name().unwrap_or("?"));
    // The harness captures `eprintln!`, and drops it when the test passes.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_asks_for_a_tool_of_another_group_fails_although_the_machine_has_it() {
        if std::env::var_os("SOAK_CHILD").is_some() {
            needs!(File("/bin/../bin/sh"), Program("sh"));
            return;
        }
        let name = std::thread::current().name().expect("a test has a name").to_owned();
        for (withheld, passes) in [("curl", true), ("curl sh", false), ("bin", false)] {
            let mut child = Command::new(std::env::current_exe().expect("a path"));
            child.args(["--exact", &name]).env("SOAK_CHILD", "1").env(WITHHELD_TOOLS, withheld);
            let ended = child.output().expect("it runs");
            assert_eq!(ended.status.success(), passes, "{withheld}: {ended:?}");
        }
    }

    #[test]
    fn a_test_without_its_program_ends_early_and_says_why_despite_the_capture() {
        if std::env::var_os("SOAK_CHILD").is_some() {
            needs!(Program("sh"), File("/"), Program("no-such-program"));
            panic!("the test went on");
        }
        let name = std::thread::current().name().expect("a test has a name").to_owned();
        let mut child = Command::new(std::env::current_exe().expect("a path"));
        let ended =
            child.args(["--exact", &name]).env("SOAK_CHILD", "1").output().expect("it runs");
        assert!(ended.status.success(), "{ended:?}");
        let line =
            format!("skipped test {name}: no-such-program is missing; run `cargo xtask setup`\n");
        assert_eq!(String::from_utf8_lossy(&ended.stderr), line);
    }
}
