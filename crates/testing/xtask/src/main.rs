//! Development tasks: `cargo xtask verify | fix | tidy | setup | test | measure | screenshots | package`.
//!
//! A tool for the people who work on Undercroft; nothing of it is in the product, so the rule that only
//! `runtime` touches files and the environment does not bind it.
#![allow(clippy::disallowed_methods, reason = "a development tool, not part of the product")]

#[cfg(test)]
mod build_tests;
mod groups;
mod package;
mod screenshots;
mod setup;
mod test;
mod tidy;

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::bail;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Development tasks")]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Clone, Subcommand)]
enum Task {
    /// Read-only: formatting, clippy with warnings denied, tidy.
    Verify,
    /// Mutating: formats everything, applies clippy's fixes and lowers the ratchet.
    Fix,
    /// Layers, library fences, sizes, import circles, language, module docs, banned text, groups of tests, links and widths of the manual.
    Tidy,
    /// Lists the tools that the tests lack, asks on a terminal, and installs them.
    Setup(setup::SetupArgs),
    /// Installs the tools of some groups of tests, builds their tests and runs them side by side.
    Test(test::TestArgs),
    /// Runs `cargo measure`, the entry point of all benchmarks.
    #[command(disable_help_flag = true)]
    Measure {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Photographs the console with sample data, into docs/images. Install the font Inter first.
    Screenshots(screenshots::ScreenshotArgs),
    /// Builds the tarball, the .deb, the .rpm, the image and the chart into target/package.
    Package(package::PackageArgs),
}

fn main() -> ExitCode {
    match run(Cli::parse().task) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Clippy takes the profile of the tests, whose build scripts and macros are already compiled.
const CLIPPY: [&str; 4] = ["clippy", "--workspace", "--all-targets", "--profile=quick"];

fn run(task: Task) -> anyhow::Result<()> {
    let root = workspace_root();
    match task {
        Task::Verify => {
            cargo(&root, &["fmt", "--all", "--check"])?;
            cargo(&root, &[&CLIPPY[..], &["--", "-D", "warnings"]].concat())?;
            run_tidy(&root)
        }
        Task::Fix => {
            cargo(&root, &[&CLIPPY[..], &["--fix", "--allow-dirty", "--allow-staged"]].concat())?;
            cargo(&root, &["fmt", "--all"])?;
            tidy::lower_ratchet(&root)
        }
        Task::Tidy => run_tidy(&root),
        Task::Setup(args) => setup::run(&root, &args),
        Task::Test(args) => test::run(&root, &args),
        Task::Measure { arguments } => {
            // The arguments may name files relative to the current directory, so it stays.
            Err(soak::cargo_command().arg("measure").args(arguments).exec().into())
        }
        Task::Screenshots(args) => screenshots::run(&root, &args),
        Task::Package(args) => package::run(&root, &args),
    }
}

fn run_tidy(root: &Path) -> anyhow::Result<()> {
    let tidy::TidyReport { violations, notes } = tidy::check(root)?;
    for note in &notes {
        eprintln!("note: {note}");
    }
    for violation in &violations {
        eprintln!("{violation}");
    }
    match violations.len() {
        0 => Ok(()),
        count => bail!(
            "{count} violation(s); the rules are explained in ARCHITECTURE.md and CONTRIBUTING.md"
        ),
    }
}

fn cargo(root: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    let started = Instant::now();
    let status = soak::cargo_command().args(arguments).current_dir(root).status()?;
    eprintln!("cargo {}: {:.1} s", arguments.join(" "), started.elapsed().as_secs_f64());
    if !status.success() {
        bail!("cargo {} failed", arguments.join(" "));
    }
    Ok(())
}

/// The directory of the workspace's manifest: three above this crate's, which cargo names when it runs us.
fn workspace_root() -> PathBuf {
    let named = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let here = named.unwrap_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")));
    here.ancestors().nth(3).map_or_else(|| here.clone(), Path::to_owned)
}
