//! `undercroft encryption`.

use std::fmt::{self, Write as _};

use clap::Subcommand;
use control::encryption::switch::{
    DisableEncryption, EnableEncryption, EncryptionStatus, GetEncryption,
};

use super::CallArgs;
use crate::output::Render;

/// `encryption`.
#[derive(Debug, Subcommand)]
pub enum EncryptionCommand {
    /// Show whether new objects are encrypted by default.
    Status(CallArgs),
    /// Encrypt all new objects.
    ///
    /// Stored objects stay as they are; `upgrade seal` encrypts them.
    On(CallArgs),
    /// Encrypt new objects only on request.
    ///
    /// Use it only if all drives, and any outside metadata store, are encrypted. A request or a bucket that asks for
    /// encryption still gets it, and stored objects stay as they are.
    Off(CallArgs),
}

impl EncryptionCommand {
    /// Sends the request to the running server and prints its reply.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status(call) => call.run(GetEncryption),
            Self::On(call) => call.run(EnableEncryption),
            Self::Off(call) => call.run(DisableEncryption),
        }
    }
}

impl Render for EncryptionStatus {
    fn render(&self, out: &mut String) -> fmt::Result {
        let state = match self.is_on {
            true => "on: every new object is encrypted",
            false => "off: a new object is encrypted only if its request or its bucket asks",
        };
        writeln!(out, "Default encryption is {state}.")
    }
}
