//! `undercroft job`.

use std::fmt::{self, Write as _};

use clap::{Args, Subcommand};
use control::jobs::{CancelJob, JobInfo, JobState, ListJobs, ShowJob, StartJob};
use types::units::{ByteSize, TimeSpan};

use super::CallArgs;
use super::tables::{Row, readable};
use crate::output::{self, Render, cell, printable};

/// `job`.
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// List the running and the recently ended jobs.
    List(CallArgs),
    /// Show a job's progress and its last error.
    Show(JobArgs),
    /// Stop a job, or dismiss a failed one.
    Cancel(JobArgs),
    /// Continue a cancelled or failed job.
    Start(JobArgs),
}

/// One job.
#[derive(Debug, Args)]
pub struct JobArgs {
    /// Id of the job, from `job list`.
    id: String,
    #[command(flatten)]
    call: CallArgs,
}

impl JobCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(call) => match call.ask(&ListJobs)? {
                jobs if jobs.is_empty() && !call.json => output::write(b"There are no jobs.\n"),
                jobs if call.json => output::print(&jobs, true),
                jobs => {
                    output::print(&jobs, false)?;
                    output::write(causes(&jobs).as_bytes())
                }
            },
            Self::Show(JobArgs { id, call }) => call.run(ShowJob { id }),
            Self::Cancel(JobArgs { id, call }) => call.run(CancelJob { id }),
            Self::Start(JobArgs { id, call }) => call.run(StartJob { id }),
        }
    }
}

impl Row for JobInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("id", self.id.clone()),
            ("state", cell(&self.state)),
            ("progress", progress(self)),
            readable("began_at_ms", cell(&self.began_at_ms)),
            readable("ended_at_ms", cell(&self.ended_at_ms)),
        ]
    }
}

impl Render for JobInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        vec![self.clone()].render(out)?;
        self.error.iter().try_for_each(|error| writeln!(out, "\nLast error: {}", printable(error)))
    }
}

/// The last error of each job that has one. They are too long for a column.
fn causes(jobs: &[JobInfo]) -> String {
    let cause = |job: &JobInfo| Some(format!("\n{}: {}\n", job.id, printable(job.error.as_ref()?)));
    jobs.iter().filter_map(cause).collect()
}

/// Such as `25 % of 4.0 GiB, 2 minutes left`.
pub(super) fn progress(job: &JobInfo) -> String {
    let amount = |count: u64| match job.unit.as_str() {
        "" if job.state == JobState::Running && job.failures == 0 => {
            "queued to run in the background".to_owned()
        }
        "" => "not started".to_owned(),
        "bytes" => ByteSize(count).to_string(),
        unit => format!("{count} {unit}"),
    };
    let text = match job.total.filter(|total| *total > job.done && job.state != JobState::Done) {
        Some(total) => {
            format!("{} % of {}", 100 * u128::from(job.done) / u128::from(total), amount(total))
        }
        None => amount(job.done),
    };
    match job.time_left_ms {
        Some(ms) => format!("{text}, {} left", TimeSpan::from_millis(ms)),
        None if job.state == JobState::Running && job.failures > 0 => {
            format!("{text}, retrying after an error")
        }
        None if job.is_paused => format!("{text}, paused"),
        None => text,
    }
}
