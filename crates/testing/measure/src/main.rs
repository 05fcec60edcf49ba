//! `cargo measure`: the entry point of all benchmarks.

use std::process::ExitCode;

use clap::Parser as _;

fn main() -> ExitCode {
    match measure::MeasureCommand::parse().run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
