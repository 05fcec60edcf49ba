//! The operators' commands. Each but `join` builds a request of `control`, sends it to the running server and prints the reply.

mod cluster;
mod join;
mod status;
mod tables;
mod tenants;

pub(crate) use cluster::{
    ClassCommand, ClockCommand, DriveCommand, NodeCommand, StatusArgs, TokenCommand, UpgradeCommand,
};
pub(crate) use join::{JoinArgs, join};
pub(crate) use tenants::{KeyCommand, TenantCommand};

use anyhow::Context as _;
use clap::Args;
use control::{Operation, client};

use crate::output::{self, Render};
use crate::store::{RequestScope, StoreArgs};
use crate::{process, running};

/// The server that receives the request, and the form of the output.
#[derive(Debug, Args)]
pub(crate) struct CallArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Prints one JSON document.
    #[arg(long)]
    json: bool,
    #[arg(skip)]
    scope: RequestScope,
}

impl CallArgs {
    /// For a request that concerns the machine that receives it.
    pub(crate) fn on_one_machine(self) -> Self {
        Self { scope: RequestScope::Machine, ..self }
    }

    /// Sends `request` and prints the reply.
    pub(crate) fn run(self, request: impl Operation<Reply: Render>) -> anyhow::Result<()> {
        self.run_for_reply(request).map(drop)
    }

    fn run_for_reply<O: Operation<Reply: Render>>(self, request: O) -> anyhow::Result<O::Reply> {
        let meta = self.store.resolve_running(self.scope)?.meta;
        let reply =
            process::single_thread()?.block_on(client::call(&meta, &request, &output::progress))?;
        let reply = reply.with_context(|| {
            let others = running::metadata_dirs().into_iter();
            let others: String =
                others.map(|meta| format!("; one runs with --meta {}", meta.display())).collect();
            format!("no server is running here: {} has no control socket{others}", meta.display())
        })?;
        output::print(&reply, self.json)?;
        Ok(reply)
    }
}
