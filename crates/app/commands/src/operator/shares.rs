//! `undercroft key shares`.

use std::fmt::{self, Write as _};

use anyhow::ensure;
use clap::Subcommand;
use control::encryption::shares::{
    DisableShares, EnableShares, GetShares, SharesState, SharesStatus, SmallestTheft,
};

use super::CallArgs;
use crate::output::Render;

const ROTATE_ONCE: &str = "\nA drive may keep the erased keyring in blocks that no program can overwrite. To make those \
    worthless, run `undercroft key rotate --keyring`, and then `undercroft key save FILE`.";
const UNFINISHED: &str = "the switch is set, but not all machines have followed it yet. It completes by itself once they \
    run: see `undercroft key shares status`";

/// `key shares`.
#[derive(Debug, Subcommand)]
pub enum SharesCommand {
    /// Show who holds a share, and what a theft would open.
    Status(CallArgs),
    /// Replace the keyring on the drives by shares.
    ///
    /// Run `key save` first. A cluster that began with this release does this by itself after that.
    On(CallArgs),
    /// Put the keyring on the drives in plain again.
    Off(CallArgs),
}

impl SharesCommand {
    pub(super) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status(call) => call.run(GetShares),
            Self::On(call) => {
                ensure!(call.run_for_reply(EnableShares)?.state == SharesState::On, UNFINISHED);
                eprintln!("{ROTATE_ONCE}");
                Ok(())
            }
            Self::Off(call) => {
                ensure!(call.run_for_reply(DisableShares)?.state == SharesState::Off, UNFINISHED);
                Ok(())
            }
        }
    }
}

/// Completes "The keyring is opened by the theft of".
pub(super) fn in_words(theft: SmallestTheft) -> &'static str {
    match theft {
        SmallestTheft::OneDrive => "one drive",
        SmallestTheft::OneMachine => "a whole machine, or two holders",
        SmallestTheft::TwoMachines => "two machines, or a drive of each",
        SmallestTheft::KeyringFile => "the file of --keyring",
    }
}

impl Render for SharesStatus {
    fn render(&self, out: &mut String) -> fmt::Result {
        let state = match self.state {
            SharesState::Off => "off",
            SharesState::Waiting => "waiting",
            SharesState::Changing => "changing",
            SharesState::On => "on",
        };
        let epoch = self.epoch.map(|number| format!(" (epoch {number})")).unwrap_or_default();
        writeln!(out, "Shares:     {state}{epoch}")?;
        writeln!(out, "Opened by:  the theft of {}", in_words(self.opened_by))?;
        if let Some(warning) = &self.warning {
            writeln!(out, "Warning:    {warning}")?;
        }
        if let Some(obstacle) = &self.obstacle {
            writeln!(out, "Obstacle:   {obstacle}")?;
        }
        for (at, info) in self.holders.iter().enumerate() {
            let heading = if at == 0 { "Holders:" } else { "" };
            let lack = if info.has_share { "" } else { " (offline, or without its share)" };
            writeln!(out, "{heading:12}{}{lack}", info.holder)?;
        }
        Ok(())
    }
}
