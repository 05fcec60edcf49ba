//! Plays many seeds. Each gets a process, because a process has one world, and because a wild guest can end it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use clap::ValueEnum as _;

use crate::cli::ProgramFiles;
use crate::key_plan::SharesChoice;
use crate::play::{RunOutcome, Story};
use crate::rare_paths::RARE_PATHS;

/// A seed that takes more processor time has a loop that never waits.
const PROCESSOR_SECONDS_MAX: u64 = 900;

#[derive(Default)]
struct SearchTally {
    seeds: Range<u64>,
    played: usize,
    failed: usize,
    simulated_seconds: u64,
    /// For each rare path, the number of seeds that have reached it.
    reached: BTreeMap<String, usize>,
}

pub(crate) struct SeedSearch {
    pub(crate) story: Story,
    pub(crate) shares: SharesChoice,
    pub(crate) programs: ProgramFiles,
    pub(crate) jobs: usize,
    pub(crate) failures_max: usize,
    /// Gets the log of each failing seed.
    pub(crate) log_dir: Option<PathBuf>,
}

impl SeedSearch {
    /// Returns whether all seeds have passed.
    pub(crate) fn run(&self, seeds: Range<u64>) -> bool {
        let tally = Mutex::new(SearchTally { seeds, ..SearchTally::default() });
        let lock = || tally.lock().expect("no job panics");
        let next = || {
            let mut tally = lock();
            if tally.failed < self.failures_max { tally.seeds.next() } else { None }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while let Some(seed) = next() {
                        let outcome = self.play_apart(seed);
                        lock().add(seed, outcome, &self.flags());
                    }
                });
            }
        });
        let tally = lock();
        tally.print();
        tally.failed == 0
    }

    /// The flags that each seed needs.
    fn flags(&self) -> Vec<String> {
        let mut flags = self.programs.flags();
        flags.extend((self.story == Story::Pair).then(|| "--pair".to_owned()));
        let shares = self.shares.to_possible_value().filter(|_| self.shares != SharesChoice::Drawn);
        flags.extend(shares.map(|value| format!("--shares={}", value.get_name())));
        flags
    }

    fn play_apart(&self, seed: u64) -> Result<RunOutcome, String> {
        // This name works even if a build replaces the file during the search.
        let mut command = Command::new("/proc/self/exe");
        command.args(["--json", "--seed", &seed.to_string()]).args(self.flags());
        command.args(self.log_dir.iter().map(|_| "--log"));
        limit_processor_time(&mut command);
        let output = command.output().map_err(|error| error.to_string())?;
        if let Some(dir) = self.log_dir.as_ref().filter(|_| !output.status.success())
            && let Err(error) = keep_log(dir, seed, &output.stdout)
        {
            eprintln!("The log of seed {seed} is not kept in {}: {error}", dir.display());
        }
        let last_line = output.stdout.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
        serde_json::from_slice(last_line.unwrap_or_default()).map_err(|_| {
            let errors = String::from_utf8_lossy(&output.stderr);
            format!("the simulator ended with {}: {errors}", output.status)
        })
    }
}

#[allow(clippy::disallowed_methods, reason = "this file is no part of the simulation")]
fn keep_log(dir: &Path, seed: u64, log: &[u8]) -> std::io::Result<()> {
    std::fs::create_dir_all(dir)?;
    std::fs::write(dir.join(format!("{seed}.log")), log)
}

#[allow(unsafe_code, reason = "the standard library has no other way to limit a child")]
fn limit_processor_time(command: &mut Command) {
    let limit = libc::rlimit { rlim_cur: PROCESSOR_SECONDS_MAX, rlim_max: PROCESSOR_SECONDS_MAX };
    // SAFETY: `setrlimit` is a plain system call, which a forked child may make.
    unsafe {
        command.pre_exec(move || {
            libc::setrlimit(libc::RLIMIT_CPU, &raw const limit);
            Ok(())
        });
    }
}

impl SearchTally {
    fn add(&mut self, seed: u64, outcome: Result<RunOutcome, String>, flags: &[String]) {
        self.played += 1;
        let failure = match outcome {
            Err(why) => Some(format!("seed {seed} fails: {why}")),
            Ok(outcome) => {
                self.simulated_seconds += outcome.seconds;
                for path in outcome.rare_paths.keys() {
                    *self.reached.entry(path.clone()).or_default() += 1;
                }
                let timeline = outcome.timeline.join("\n");
                outcome.finding.is_some().then(|| format!("{timeline}\n{outcome}"))
            }
        };
        if let Some(failure) = failure {
            self.failed += 1;
            let flags = flags.join(" ");
            println!("{failure}\nTo repeat it: cargo sim --seed {seed} --log {flags}\n");
        }
        if self.played.is_multiple_of(20) {
            eprintln!("{} seeds played, {} failed", self.played, self.failed);
        }
    }

    fn print(&self) {
        let mut reached = self.reached.clone();
        for path in RARE_PATHS {
            reached.entry(path.name.to_owned()).or_default();
        }
        println!("seeds  that reached");
        for (name, seeds) in reached {
            println!("{seeds:>5}  {name}");
        }
        let Self { played, failed, simulated_seconds, .. } = self;
        println!("{played} seeds with {simulated_seconds} simulated seconds, {failed} failed");
    }
}
