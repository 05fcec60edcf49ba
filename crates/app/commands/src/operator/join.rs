//! `undercroft join`: this machine becomes a node of a cluster that runs elsewhere.

use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use host::forming::check_empty;
use host::node::become_node;
use membership::tokens::Token;
use runtime::disk::{Disk, RealDisk};
use tenancy::Secret;

use crate::machine::MachineArgs;
use crate::process;

/// `join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// Single-use token for `join`, from `token create`.
    #[arg(
        long,
        value_name = "TOKEN",
        env = "UNDERCROFT_JOIN_TOKEN",
        hide_env_values = true,
        value_parser = crate::values::secret
    )]
    token: Secret,
    /// The drives that it brings, which must be empty, and how others reach it.
    #[command(flatten)]
    machine: MachineArgs,
}

/// Makes this machine a node of the cluster that the token is for. It begins to serve with its next start.
///
/// # Errors
/// When the cluster refuses or does not answer, or this machine has data of its own.
pub fn join(args: JoinArgs) -> anyhow::Result<()> {
    process::private_files();
    let token: Token = args.token.expose().parse()?;
    let start = args.machine.as_given();
    let machine = args.machine.machine()?;
    let reach = machine.reach.context("say how the others reach this machine: --node-url")?;
    let (data, meta) = (machine.data, machine.meta);
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    check_empty(&disk, &data, &meta)?;
    let executor = process::single_thread()?;
    let node = executor.block_on(become_node(&disk, &meta, &token, &reach, machine.id))?;
    println!(
        "This machine is node {node} of cluster {} now. Start it: undercroft serve{start}",
        token.cluster
    );
    eprintln!(
        "If the other machines have --keyring, add it: otherwise the drives get the keyring."
    );
    Ok(())
}
