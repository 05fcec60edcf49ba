//! `cargo xtask test`: builds the test programs of some groups, and runs each test as a process, the longest first.
//!
//! `cargo test` runs one program after the other, so cores idle while a program ends on one long test. `cargo-nextest`
//! schedules as this module does, but `make test` could get it only by compiling it, and it reports no processor time.
//!
//! `--soak` makes every long search in full, with a random seed (crate `soak`).

mod jobs;
mod pool;
mod programs;
mod summary;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::bail;
use clap::Args;

use crate::groups::{CORE, GroupTable, TestGroup};
use crate::setup::{self, MissingTools, ToolNames};
use jobs::{TestJob, TestSelection};
use programs::{BuildScope, TestProgram};

/// Tests that run at a time, beyond one for each core. Many tests mostly wait for processes, elections and deadlines.
const WAITING_TESTS: usize = 4;

/// Limits the default on a large machine, because one test may start ten servers.
const MAX_DEFAULT_JOBS: usize = 24;

/// What is tested.
#[derive(Args, Clone)]
pub(crate) struct TestArgs {
    /// Run only the tests whose names contain this.
    filter: Option<String>,
    /// Run this group of crates/testing/xtask/groups.txt, or `all`. It can be repeated.
    #[arg(long = "group", value_name = "NAME", default_value = CORE)]
    groups: Vec<String>,
    /// Build and run only the tests of this crate.
    #[arg(long = "crate", value_name = "NAME")]
    package: Option<String>,
    /// Tests that run at a time. [default: four more than there are cores]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Print the group and name of each test, and run none.
    #[arg(long)]
    list: bool,
    /// Build the tests, and run none.
    #[arg(long)]
    no_run: bool,
    /// Make every long search in full, with random seeds.
    #[arg(long)]
    soak: bool,
    /// Seed of a soak, to repeat what one has found. [default: random]
    #[arg(long, requires = "soak")]
    seed: Option<u64>,
    /// Compile all targets of all crates with clippy, and deny its warnings.
    #[arg(long)]
    clippy: bool,
    /// Install nothing; tests that lack a tool are skipped.
    #[arg(long)]
    no_setup: bool,
    /// Fail if a test cannot run on this machine.
    #[arg(long)]
    no_skips: bool,
}

/// Installs what the tests need, builds them and runs them.
pub(crate) fn run(root: &Path, args: &TestArgs) -> anyhow::Result<()> {
    let table = GroupTable::read(root)?;
    let groups = table.select(&args.groups)?;
    let packages = packages(&groups, args.package.as_deref())?;
    let tools = match args.soak {
        true => setup::all_tools(),
        false => groups.iter().flat_map(|group| table.tools_of(group)).collect(),
    };

    let build_started = Instant::now();
    let mut programs = install_and_build(root, args, &tools, &packages)?;
    let build_s = build_started.elapsed().as_secs();
    if args.no_run {
        return Ok(());
    }
    programs.retain(|program| packages.contains(program.package.as_str()));
    let selection = TestSelection { groups: &groups, filter: args.filter.as_deref() };
    let jobs = jobs::plan(&table, &programs, &selection)?;
    if args.list {
        jobs.iter().for_each(print_tests);
        return Ok(());
    }

    let seed = args.soak.then(|| args.seed.unwrap_or_else(random_seed));
    if let Some(seed) = seed {
        eprintln!("soak with seed {seed}");
    }
    let width = args.jobs.map_or_else(default_width, NonZeroUsize::get);
    let tests_started = Instant::now();
    let outcomes = pool::run(&jobs, width, |job| job.run(&table, seed));
    eprint!("{}", summary::slowest(&outcomes));
    // A budget applies to the usual share of all tests of its group.
    if !args.soak && args.filter.is_none() && args.package.is_none() {
        eprint!("{}", summary::budgets(&groups, &outcomes));
    }
    eprintln!("The build took {build_s} s, and the tests {} s.", tests_started.elapsed().as_secs());
    eprint!("{}", summary::skipped(&outcomes));
    if summary::count_skips(&outcomes) > 0 {
        eprint!("{}", MissingTools::among(root, &tools)?.advice());
    }
    summary::conclude(&outcomes, args.no_skips, seed)
}

/// The crates that have tests in these groups, or just the named one.
fn packages<'a>(
    groups: &[&'a TestGroup],
    named: Option<&str>,
) -> anyhow::Result<BTreeSet<&'a str>> {
    let rows = groups.iter().flat_map(|group| &group.rows);
    let mut packages: BTreeSet<_> = rows.map(|row| row.package()).collect();
    if let Some(name) = named {
        packages.retain(|package| *package == name);
        if packages.is_empty() {
            bail!("these groups have no tests of a crate `{name}`; `make check` takes all groups");
        }
    }
    Ok(packages)
}

/// Installs the tools on a thread of its own while the compiler works.
fn install_and_build(
    root: &Path,
    args: &TestArgs,
    tools: &ToolNames<'_>,
    packages: &BTreeSet<&str>,
) -> anyhow::Result<Vec<TestProgram>> {
    let scope = if args.clippy { BuildScope::AllWithClippy } else { BuildScope::Crates(packages) };
    if args.no_setup || args.list {
        return programs::build(root, &scope);
    }
    let confirmed = MissingTools::among(root, tools)?.confirm();
    std::thread::scope(|threads| {
        let installer = threads.spawn(|| confirmed?.install());
        let programs = programs::build(root, &scope)?;
        match installer.join() {
            Ok(Ok(())) => {}
            Ok(Err(error)) if args.no_skips => return Err(error),
            Ok(Err(error)) => {
                eprintln!("warning: {error:#}\nTests that need a missing tool will be skipped.");
            }
            Err(panic) => std::panic::resume_unwind(panic),
        }
        Ok(programs)
    })
}

fn print_tests(job: &TestJob<'_>) {
    for path in &job.paths {
        println!("{} {}::{path}", job.place.group.name, job.program.package);
    }
}

fn default_width() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores + WAITING_TESTS).min(MAX_DEFAULT_JOBS)
}

fn random_seed() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    now.unwrap_or(Duration::ZERO).as_nanos() as u64 % 1_000_000_000
}
