//! Plays simulated clusters: `cargo run --release -p sim -- --seeds 1000..2000`, or one with `--seed N --trace`.

use std::ops::Range;
use std::process::ExitCode;

use clap::Parser;
use sim::{Plan, replay, run};

/// Plays simulated clusters, and says which seeds fail.
#[derive(Parser)]
struct Args {
    /// Seeds to be played, as FIRST..END.
    #[arg(long, value_parser = range, default_value = "0..1000")]
    seeds: Range<u64>,
    /// One seed, in their place.
    #[arg(long)]
    seed: Option<u64>,
    /// Prints each step.
    #[arg(long)]
    trace: bool,
    /// Adds a client that works with snapshots.
    #[arg(long)]
    snapshots: bool,
    /// Cuts the metadata store into slices.
    #[arg(long)]
    sliced: bool,
}

fn range(text: &str) -> Result<Range<u64>, String> {
    let parse = |number: &str| number.parse::<u64>().map_err(|error| error.to_string());
    let (first, end) = text.split_once("..").ok_or("say FIRST..END")?;
    Ok(parse(first)?..parse(end)?)
}

fn main() -> ExitCode {
    let args = Args::parse();
    let seeds = args.seed.map_or(args.seeds, |seed| seed..seed + 1);
    let (mut failed, count) = (0, seeds.end.saturating_sub(seeds.start));
    for seed in seeds {
        let plan = Plan {
            is_told: args.trace,
            has_snapshots: args.snapshots,
            is_sliced: args.sliced,
            ..Plan::default()
        };
        let outcome = run(seed, plan);
        if let Some(failure) = outcome.failure {
            failed += 1;
            println!("seed {seed} fails: {failure}\n  {}", replay(seed));
        }
    }
    println!("{count} seeds, {failed} failed");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
