//! `undercroft log`.

use std::fmt::{self, Write as _};

use clap::Subcommand;
use control::process::logs::{GetLogLevel, LogLevel, SetLogLevel};
use logging::LogFilter;

use super::CallArgs;
use crate::output::Render;

/// `log`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Show or change this machine's log filter.
    ///
    /// A change lasts until the server restarts.
    Level {
        /// New filter, such as debug or info,kv_raft=debug.
        filter: Option<LogFilter>,
        #[command(flatten)]
        call: CallArgs,
    },
}

impl LogCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let Self::Level { filter, call } = self;
        let call = call.on_one_machine();
        match filter {
            Some(filter) => call.on_one_machine().run(SetLogLevel { filter: filter.to_string() }),
            None => call.on_one_machine().run(GetLogLevel),
        }
    }
}

impl Render for LogLevel {
    fn render(&self, out: &mut String) -> fmt::Result {
        match self.filter == self.configured {
            true => writeln!(out, "{}", self.filter),
            false => {
                writeln!(out, "{} (until a restart; configured: {})", self.filter, self.configured)
            }
        }
    }
}
