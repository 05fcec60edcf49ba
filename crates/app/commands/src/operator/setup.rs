//! `undercroft apply` and `export`.

use std::fmt::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Args;
use control::setup::{ApplyRevocations, ApplySetup, ExportSecrets, ExportSetup, SetupReport};
use setup_file::{LoadedSetup, MalformedFile};

use super::CallArgs;
use crate::output::{self, WithText, printable};
use crate::store::{RequestScope, StoreArgs};

const NEVER_EXPORTED: &str = "never in a file: data, snapshots, operators, inventories, functions, storage classes, \
                              prices, reports, and the settings that S3 only stores";

/// `apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// The set-up file, in TOML or JSON.
    file: PathBuf,
    /// Check the file and print the changes, but make none.
    #[arg(long)]
    dry_run: bool,
    /// Also remove the identities and settings that the file lacks.
    ///
    /// Buckets, tables, queues and tenants always stay.
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    call: CallArgs,
}

/// `export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Include the secrets of access keys. The audit log records it.
    #[arg(long)]
    secrets: bool,
    /// Only this tenant, by name or account number.
    #[arg(long)]
    tenant: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl ApplyArgs {
    /// Reads the file and its secrets, and sends them to the running server.
    ///
    /// # Errors
    /// When the file is refused, a change fails, or no server is running.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let setup = LoadedSetup::read(&self.file).map_err(|file| self.revoke(*file))?;
        let request = ApplySetup { setup, dry_run: self.dry_run, prune: self.prune };
        let report = self.call.ask(&request)?;
        let mut text = String::new();
        self.render(&report, &mut text)?;
        output::print(&WithText { reply: &report, text }, self.call.json)?;
        let differs = self.dry_run && !report.changes.is_empty();
        Ok(if differs { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }

    /// Applies the revocations of a file that cannot be read whole, and returns its refusal.
    fn revoke(&self, file: MalformedFile) -> anyhow::Error {
        let MalformedFile { mut refusal, revocations } = file;
        let part = revocations.filter(|_| !self.dry_run);
        match part.map(|part| self.call.ask(&ApplyRevocations { part })) {
            Some(Ok(changes)) => {
                refusal.applied = changes.iter().map(ToString::to_string).collect()
            }
            Some(Err(error)) => {
                return anyhow!("{refusal}\nIts revocations may not be applied either: {error:#}");
            }
            None => {}
        }
        refusal.into()
    }

    fn render(&self, report: &SetupReport, out: &mut String) -> fmt::Result {
        for change in &report.changes {
            writeln!(out, "{}", printable(&change.to_string()))?;
        }
        for kept in &report.kept {
            writeln!(out, "keep {}", printable(kept))?;
        }
        let count = report.changes.len();
        let noun = if count == 1 { "change" } else { "changes" };
        match (count, self.dry_run) {
            (0, _) => writeln!(out, "Nothing to change."),
            (_, true) => writeln!(out, "Would make {count} {noun}. Nothing was written."),
            (_, false) => writeln!(out, "Made {count} {noun}."),
        }
    }
}

impl ExportArgs {
    /// Prints the file on standard output, and on standard error what it lacks.
    ///
    /// # Errors
    /// When a part of the cluster cannot be read, or no server is running.
    pub fn run(self) -> anyhow::Result<()> {
        let call = CallArgs { store: self.store, json: true, scope: RequestScope::default() };
        let tenant = self.tenant;
        let export = match self.secrets {
            true => call.ask(&ExportSecrets { tenant, only_identities: false })?,
            false => call.ask(&ExportSetup { tenant })?,
        };
        for note in &export.notes {
            output::progress(&format!("not in the file: {}", printable(note)));
        }
        output::progress(NEVER_EXPORTED);
        output::write((serde_json::to_string_pretty(&export.file)? + "\n").as_bytes())
    }
}
