//! A *job* is one process of a test program. It runs one test, or all tests of a row that is marked `together`.

use std::cmp::Reverse;
use std::io::{Read as _, Seek as _};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use rustix::process::{Pid, WaitId, WaitIdOptions};

use super::programs::TestProgram;
use super::summary::JobOutcome;
use crate::groups::{FILE, GroupTable, TestGroup, TestPlace};

/// Makes glibc keep large freed buffers. Faulting them in again takes up to half of the time of tests that move bytes.
const MALLOC_TUNING: &str =
    "glibc.malloc.mmap_threshold=33554432:glibc.malloc.trim_threshold=268435456";

/// The unit of the times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// The tests that the command line selects.
pub(super) struct TestSelection<'a> {
    pub(super) groups: &'a [&'a TestGroup],
    /// A part of their names.
    pub(super) filter: Option<&'a str>,
}

pub(super) struct TestJob<'a> {
    pub(super) program: &'a TestProgram,
    pub(super) place: TestPlace<'a>,
    /// The paths of its tests within the program.
    pub(super) paths: Vec<&'a str>,
}

/// The jobs of the selected tests, the longest first.
///
/// # Errors
/// When a test has no place, or when no test is selected.
pub(super) fn plan<'a>(
    table: &'a GroupTable,
    programs: &'a [TestProgram],
    selection: &TestSelection<'_>,
) -> anyhow::Result<Vec<TestJob<'a>>> {
    let mut jobs = Vec::<TestJob<'_>>::new();
    for program in programs {
        let first_of_program = jobs.len();
        for path in &program.paths {
            let name = format!("{}::{path}", program.package);
            let place = table.place(&name);
            let place = place.with_context(|| format!("{name} has no group: add it to {FILE}"))?;
            if !selection.has(&name, place.group) {
                continue;
            }
            let is_shared = |job: &&mut TestJob<'_>| {
                place.row.is_together && job.place.row.line == place.row.line
            };
            match jobs[first_of_program..].iter_mut().find(is_shared) {
                Some(job) => job.paths.push(path),
                None => jobs.push(TestJob { program, place, paths: vec![path] }),
            }
        }
    }
    if jobs.is_empty() {
        bail!("no test of these groups matches; `make check TEST_FLAGS=NAME` searches all groups");
    }
    // Heavy jobs come first, because light ones would never leave enough slots free for them.
    jobs.sort_by_cached_key(|job| {
        (Reverse(job.place.row.is_heavy), Reverse(job.place.row.expected_s), job.name())
    });
    Ok(jobs)
}

impl TestSelection<'_> {
    fn has(&self, name: &str, group: &TestGroup) -> bool {
        let is_in_group = self.groups.iter().any(|selected| selected.name == group.name);
        is_in_group && self.filter.is_none_or(|part| name.contains(part))
    }
}

impl TestJob<'_> {
    /// The name of its test, or the prefix of its tests.
    pub(super) fn name(&self) -> String {
        match self.paths[..] {
            [path] => format!("{}::{path}", self.program.package),
            _ => self.place.row.prefix.clone(),
        }
    }

    /// Runs the process to its end. A `seed` turns the soak on.
    pub(super) fn run(&self, table: &GroupTable, seed: Option<u64>) -> JobOutcome {
        let started = Instant::now();
        let ended = execute(self.command(table, seed)).unwrap_or_else(|error| EndedProcess {
            is_success: false,
            processor: Duration::ZERO,
            output: format!("{} does not run: {error:#}\n", self.program.executable.display()),
        });
        // The exit code alone is no evidence: a process that runs no test, or exits early, also returns 0.
        let verdict = format!("test result: ok. {} passed", self.paths.len());
        JobOutcome {
            name: self.name(),
            group: self.place.group.name.clone(),
            tests: self.paths.len(),
            passed: ended.is_success && ended.output.contains(&verdict),
            elapsed: started.elapsed(),
            processor: ended.processor,
            output: ended.output,
        }
    }

    fn command(&self, table: &GroupTable, seed: Option<u64>) -> Command {
        let TestProgram { package, dir, executable, .. } = self.program;
        let mut command = Command::new(executable);
        command.args(["--color=never", "--exact"]).args(&self.paths);
        command.current_dir(dir).env("CARGO_MANIFEST_DIR", dir);
        // `.cargo/config.toml` sets it for the compiler.
        command.env_remove("MALLOC_CONF");
        // The clients that conformance starts keep their defaults.
        if package != "conformance" {
            command.env("GLIBC_TUNABLES", MALLOC_TUNING);
        } else if std::env::var_os("UNDERCROFT_BINARY").is_none() {
            // Otherwise conformance may build the server a second time, without the wrapper.
            command.env("UNDERCROFT_BINARY", soak::profile_dir().join("undercroft"));
        }
        if let Some(seed) = seed {
            command.env("SOAK_SEED", seed.to_string());
        } else {
            let withheld = &crate::setup::all_tools() - &table.tools_of(self.place.group);
            command.env(soak::WITHHELD_TOOLS, Vec::from_iter(withheld).join(" "));
        }
        command
    }
}

struct EndedProcess {
    is_success: bool,
    processor: Duration,
    /// Standard output and standard error, in the order in which they were written.
    output: String,
}

fn execute(mut command: Command) -> anyhow::Result<EndedProcess> {
    // A pipe would stay open as long as any process that the test has left behind.
    let mut file = tempfile::tempfile().context("a file for its output")?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?);
    let mut child = command.spawn()?;
    let processor = final_processor_time(&child);
    let status = child.wait()?;
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    let mut output = String::from_utf8_lossy(&bytes).into_owned();
    if status.code().is_none() {
        output += &format!("the process ended with {status}\n");
    }
    Ok(EndedProcess { is_success: status.success(), processor: processor?, output })
}

/// Waits for the child's end, and returns the time that it and its awaited descendants have used.
fn final_processor_time(child: &Child) -> anyhow::Result<Duration> {
    // NOWAIT leaves the child a zombie, so `/proc` still has its times.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    let wait = || rustix::process::waitid(WaitId::Pid(Pid::from_child(child)), options);
    rustix::io::retry_on_intr(wait)?;
    let path = format!("/proc/{}/stat", child.id());
    let stat = std::fs::read_to_string(&path).with_context(|| path.clone())?;
    let (_, after_name) = stat.rsplit_once(')').context(path)?;
    // These fields are utime, stime, cutime and cstime.
    let fields = after_name.split_whitespace().skip(11).take(4);
    let ticks = fields.map(str::parse::<u32>).sum::<Result<u32, _>>()?;
    Ok(TICK * ticks)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::SeqCst;

    use super::*;

    const TABLE: &str = "
        group core budget 1
        kv
        kv::long 50
        kv::shared 20 together
        group outer budget 1
        kv::far 90";

    fn program(executable: &str, paths: &[&str]) -> [TestProgram; 1] {
        [TestProgram {
            package: "kv".to_owned(),
            dir: "/".into(),
            executable: executable.into(),
            paths: paths.iter().map(|path| (*path).to_owned()).collect(),
        }]
    }

    fn planned(table: &str, group: &str, filter: Option<&str>) -> anyhow::Result<Vec<String>> {
        let table = GroupTable::parse(table)?;
        let programs = program("none", &["a", "far", "long", "shared::x", "shared::y"]);
        let groups = table.select(&[group.to_owned()])?;
        let jobs = plan(&table, &programs, &TestSelection { groups: &groups, filter })?;
        Ok(jobs.iter().map(|job| job.paths.join(" ")).collect())
    }

    #[test]
    fn each_selected_test_runs_once_and_the_longest_begins_first() {
        let all = planned(TABLE, "all", None).unwrap();
        assert_eq!(all, ["far", "long", "shared::x shared::y", "a"]);
        assert_eq!(planned(TABLE, "core", None).unwrap(), all[1..]);
        assert_eq!(planned(TABLE, "outer", None).unwrap(), ["far"]);
        assert_eq!(planned(TABLE, "core", Some("::y")).unwrap(), ["shared::y"]);
    }

    #[test]
    fn the_pool_runs_each_job_once_and_never_exceeds_its_width() {
        let table = GroupTable::parse("group core budget 1\nkv\nkv::big 9 heavy").unwrap();
        let groups = table.select(&["core".to_owned()]).unwrap();
        let paths = ["a", "b", "big::x", "big::y", "c", "d", "e", "f", "g"];
        let programs = program("true", &paths);
        let selection = TestSelection { groups: &groups, filter: None };
        let jobs = plan(&table, &programs, &selection).unwrap();
        for width in [1, 3, 6] {
            let used = AtomicUsize::new(0);
            let peak = AtomicUsize::new(0);
            let outcomes = crate::test::pool::run(&jobs, width, |job| {
                let slots = if job.place.row.is_heavy { width.min(4) } else { 1 };
                peak.fetch_max(used.fetch_add(slots, SeqCst) + slots, SeqCst);
                let outcome = job.run(&table, None);
                used.fetch_sub(slots, SeqCst);
                JobOutcome { passed: true, ..outcome }
            });
            let mut names: Vec<_> = outcomes.into_iter().map(|outcome| outcome.name).collect();
            names.sort();
            assert_eq!(names, paths.map(|path| format!("kv::{path}")));
            assert!(peak.into_inner() <= width);
        }
    }

    #[test]
    fn a_test_without_a_place_and_an_empty_selection_are_errors() {
        let unplaced = planned("group core budget 1\nkv::a", "core", None).unwrap_err();
        assert!(unplaced.to_string().starts_with("kv::far has no group"), "{unplaced}");
        assert!(planned(TABLE, "core", Some("far")).is_err());
    }

    #[test]
    fn a_process_that_exits_with_0_and_reports_no_test_has_failed() {
        let table = GroupTable::parse(TABLE).unwrap();
        let groups = table.select(&["core".to_owned()]).unwrap();
        let programs = program("true", &["a"]);
        let jobs = plan(&table, &programs, &TestSelection { groups: &groups, filter: None });
        let outcome = jobs.unwrap()[0].run(&table, None);
        assert!(!outcome.passed && outcome.output.is_empty(), "{}", outcome.output);
    }

    #[test]
    fn the_processor_time_includes_that_of_children() {
        // The kernel ends the inner shell after one second of processor time.
        let mut command = Command::new("sh");
        command.args(["-c", "sh -c 'ulimit -t 1; while :; do :; done'; echo done"]);
        let ended = execute(command).unwrap();
        assert!(ended.is_success && ended.output.ends_with("done\n"), "{}", ended.output);
        assert!((500..2000).contains(&ended.processor.as_millis()), "{:?}", ended.processor);
    }
}
