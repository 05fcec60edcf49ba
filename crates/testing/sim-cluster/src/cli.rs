//! The flags.

use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser};

use crate::key_plan::SharesChoice;
use crate::play::{self, Story, TimedCommand};
use crate::search::SeedSearch;

/// Plays simulated clusters, and prints the seeds that break a promise.
#[derive(Parser)]
struct SimulatorFlags {
    /// Play one seed, and print its timeline.
    #[arg(long, conflicts_with = "seeds", required_unless_present = "seeds")]
    seed: Option<u64>,
    /// Play these seeds, each in a process of its own.
    #[arg(long, value_name = "FIRST..END", value_parser = range)]
    seeds: Option<Range<u64>>,
    /// Play two sites, of which one is the standby or the replication target of the other.
    #[arg(long)]
    pair: bool,
    /// Which seeds keep the keyring as shares, and change keys.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = SharesChoice::Drawn)]
    shares: SharesChoice,
    /// Seeds to play at once.
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// End the search after this many failing seeds.
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    stop_after: usize,
    /// With --seeds, keep the whole log of each failing seed in this folder.
    #[arg(long, value_name = "DIR")]
    keep_logs: Option<PathBuf>,
    /// With --seed, also print the servers' logs and the failed requests. That does not change the run.
    #[arg(long)]
    log: bool,
    /// With --seed, run this command on all machines at that simulated second, such as '90=log level debug'. The run
    /// changes only from then on.
    #[arg(long, value_name = "SECOND=COMMAND", value_parser = timed_command, requires = "seed")]
    at: Vec<TimedCommand>,
    /// With --seed, print no timeline, and the outcome as a last line of JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    programs: ProgramFiles,
}

/// The programs that the machines run.
#[derive(Args, Clone)]
pub(crate) struct ProgramFiles {
    /// The program under test.
    #[arg(long, value_name = "FILE", default_value = "target/quick/undercroft")]
    pub(crate) program: PathBuf,
    /// The previous release, for the seeds that upgrade. [default: the program, acting as that release]
    #[arg(long, value_name = "FILE")]
    pub(crate) former: Option<PathBuf>,
    /// A further variable for all processes, such as a setting.
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = variable)]
    pub(crate) environment: Vec<(String, String)>,
}

impl ProgramFiles {
    /// The flags that select them.
    pub(crate) fn flags(&self) -> Vec<String> {
        let program = format!("--program={}", self.program.display());
        let former = self.former.iter().map(|path| format!("--former={}", path.display()));
        let variables =
            self.environment.iter().map(|(name, value)| format!("--env={name}={value}"));
        former.chain([program]).chain(variables).collect()
    }
}

fn variable(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn timed_command(text: &str) -> Result<TimedCommand, String> {
    let (second, line) = text.split_once('=').ok_or("write SECOND=COMMAND")?;
    let second: f64 = second.parse().map_err(|_| format!("{second} is no number"))?;
    let at = Duration::try_from_secs_f64(second).map_err(|error| error.to_string())?;
    Ok(TimedCommand { at, line: line.to_owned() })
}

fn range(text: &str) -> Result<Range<u64>, String> {
    let parse = |number: &str| number.parse::<u64>().map_err(|error| error.to_string());
    let (first, end) = text.split_once("..").ok_or("write FIRST..END")?;
    Ok(parse(first)?..parse(end)?)
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let flags = SimulatorFlags::parse();
    let programs = flags.programs;
    if let Some(path) = programs.former.iter().chain([&programs.program]).find(|it| !it.is_file()) {
        eprintln!("{} does not exist: build it with `make run`, or name another", path.display());
        return ExitCode::FAILURE;
    }
    let story = if flags.pair { Story::Pair } else { Story::Cluster };
    let has_passed = match flags.seed {
        None => {
            let search = SeedSearch {
                story,
                shares: flags.shares,
                programs,
                jobs: flags.jobs,
                failures_max: flags.stop_after,
                log_dir: flags.keep_logs,
            };
            search.run(flags.seeds.unwrap_or_default())
        }
        Some(seed) => {
            let detail = match (flags.json, flags.log) {
                (true, false) => play::PrintLevel::Nothing,
                (false, false) => play::PrintLevel::Timeline,
                (_, true) => play::PrintLevel::Logs,
            };
            let outcome = match play::run(seed, story, flags.shares, programs, flags.at, detail) {
                Ok(outcome) => outcome,
                Err(error) => {
                    eprintln!("This machine cannot run the simulator: {error}");
                    return ExitCode::FAILURE;
                }
            };
            match flags.json {
                true => println!("{}", serde_json::json!(outcome)),
                false => println!("{outcome}"),
            }
            outcome.finding.is_none()
        }
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
