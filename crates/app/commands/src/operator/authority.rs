//! `undercroft ca`.

use std::fmt::{self, Write as _};

use anyhow::ensure;
use clap::Subcommand;
use control::topology::authority::{AuthorityStatus, GetAuthority, RotateAuthority};
use types::NodeId;

use super::CallArgs;
use crate::output::Render;

/// `ca`.
#[derive(Debug, Subcommand)]
pub enum AuthorityCommand {
    /// Show the authority, and the machines that lack its certificate.
    Status(CallArgs),
    /// Replace the authority while the cluster serves.
    ///
    /// Each machine renews its certificate within seconds, or when it returns. All join tokens become void.
    Rotate(CallArgs),
}

impl AuthorityCommand {
    pub(super) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status(call) => call.run(GetAuthority),
            Self::Rotate(call) => {
                ensure!(
                    call.run_for_reply(RotateAuthority)?.renewing.is_empty(),
                    "the authority is replaced, but some running machines have not renewed their certificates yet. They \
                     keep serving: see their logs, and `undercroft ca status`"
                );
                Ok(())
            }
        }
    }
}

impl Render for AuthorityStatus {
    fn render(&self, out: &mut String) -> fmt::Result {
        let list = |ids: &[NodeId]| Vec::from_iter(ids.iter().map(NodeId::to_string)).join(", ");
        writeln!(out, "Fingerprint:  {}", self.fingerprint)?;
        writeln!(out, "Generation:   {}", self.generation)?;
        if !self.renewing.is_empty() {
            writeln!(out, "Renewing:     {}", list(&self.renewing))?;
        }
        if !self.offline.is_empty() {
            writeln!(
                out,
                "Offline:      {} (each renews its certificate when it returns)",
                list(&self.offline)
            )?;
        }
        Ok(())
    }
}
