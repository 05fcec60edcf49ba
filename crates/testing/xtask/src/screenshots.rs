//! `cargo xtask screenshots`: the README's pictures of the console.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use clap::Args;

use crate::setup::MissingTools;

const CLIENTS: &str = "crates/testing/conformance/clients";
const SCRIPT: &str = "crates/testing/conformance/clients/suites/console/screenshots.py";
const PICTURES: &str = "docs/images";
const TOOLS: [&str; 4] = ["python3-venv", "python", "chromium", "chromium-headless-shell"];

/// Options of `cargo xtask screenshots`.
#[derive(Args, Clone)]
pub(crate) struct ScreenshotArgs {
    /// The server to photograph. [default: built in the quick profile]
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// Builds the server, and runs the script that starts, fills and photographs a cluster.
pub(crate) fn run(root: &Path, args: &ScreenshotArgs) -> anyhow::Result<()> {
    MissingTools::among(root, &TOOLS.into())?.confirm()?.install()?;
    let binary = if let Some(named) = &args.binary {
        named.clone()
    } else {
        crate::cargo(root, &["build", "--profile=quick", "--package=undercroft"])?;
        let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        root.join(target).join("quick/undercroft")
    };
    let mut python = Command::new(root.join(".venv/bin/python"));
    python.arg("-B").args([root.join(SCRIPT), binary, root.join(PICTURES)]);
    python.env("PYTHONPATH", root.join(CLIENTS));
    ensure!(python.status().context("Python does not start")?.success(), "{SCRIPT} failed");
    Ok(())
}
