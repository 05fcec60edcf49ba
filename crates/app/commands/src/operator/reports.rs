//! `undercroft report`.

use std::fmt::{self, Write as _};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use control::SecretUrl;
use control::accounting::reports::{AddReport, ListReports, RemoveReport, ReportInfo, ShowReport};

use super::CallArgs;
use super::document::read_as;
use super::tables::{Row, readable, table};
use crate::output::{self, Render, cell};

/// `report`.
#[derive(Debug, Subcommand)]
pub enum ReportCommand {
    /// Test a sink, then send it the figures of each hour.
    Add(AddReportArgs),
    /// List the reports and their progress.
    List(CallArgs),
    /// Show a report, and why it fails.
    Show(ReportArgs),
    /// Remove a report; its sink keeps the rows.
    Remove(ReportArgs),
}

/// One report.
#[derive(Debug, Args)]
pub struct ReportArgs {
    /// Name of the report.
    name: String,
    #[command(flatten)]
    call: CallArgs,
}

/// `report add`.
#[derive(Debug, Args)]
pub struct AddReportArgs {
    /// Name of the report.
    name: String,
    /// Sink: `s3://BUCKET/PREFIX`, `postgres://USER@HOST/DATABASE` or a webhook's URL.
    #[arg(long, value_name = "URL", required_unless_present = "to_file")]
    to: Option<String>,
    /// File with the sink's URL, or - for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "to")]
    to_file: Option<PathBuf>,
    /// File with the database's password or the webhook's bearer token, or - for standard input.
    #[arg(long, value_name = "FILE", aliases = ["password-file", "token-file"])]
    secret_file: Option<PathBuf>,
    /// Format of a bucket's files. [default: csv]
    #[arg(long, value_name = "FORMAT", value_parser = ["csv", "parquet"], ignore_case = true)]
    format: Option<String>,
    /// Owner of the bucket, who can then read all tenants' figures. [default: the root tenant]
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Start in the past (UTC): 2026-03, 2026-03-15, 2026-03-15T08 or 7d. [default: this hour]
    #[arg(long, value_name = "DATE", alias = "from")]
    since: Option<String>,
    /// Give an existing report this sink, and keep its position.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    call: CallArgs,
}

impl ReportCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(args) => args.run(),
            Self::List(call) => call.run(ListReports),
            Self::Show(it) => it.call.run(ShowReport { name: it.name }),
            Self::Remove(it) => {
                let removed = it.call.ask(&RemoveReport { name: it.name })?;
                if it.call.json {
                    return output::print(&removed, true);
                }
                output::write(format!("Removed report {}.\n", removed.name).as_bytes())
            }
        }
    }
}

impl AddReportArgs {
    fn run(self) -> anyhow::Result<()> {
        let Self { name, to, to_file, secret_file, format, tenant, since, replace, call } = self;
        let read = |what, file: Option<PathBuf>| file.map(|file| read_as(what, &file)).transpose();
        let sink = SecretUrl(read("URL", to_file)?.or(to).unwrap_or_default());
        let secret = read("secret", secret_file)?.map(SecretUrl);
        let format = serde_json::from_value(format.map(|name| name.to_lowercase()).into())?;
        call.run(AddReport { name, sink, secret, format, tenant, since, replace })
    }
}

impl Row for ReportInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("name", cell(&self.name)),
            ("sink", cell(&self.sink)),
            ("format", cell(&self.format)),
            readable("next_hour_ms", cell(&self.next_hour_ms)),
            ("pending_hours", cell(&self.pending_hours)),
            ("rows", cell(&self.rows)),
            readable("failing_since_ms", cell(&self.failing_since_ms)),
        ]
    }

    fn warning(&self) -> Option<String> {
        let failure =
            self.error.as_ref().map(|cause| format!("the report {} fails: {cause}", self.name));
        failure.or_else(|| self.gap.clone())
    }
}

impl Render for ReportInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([self], out)?;
        self.error.iter().chain(&self.gap).try_for_each(|text| writeln!(out, "\nWarning: {text}."))
    }
}
