//! `undercroft join`: this machine becomes a node of a cluster that runs elsewhere.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use host::cluster::{DriveTakeover, Found, look_at};
use host::forming::check_empty;
use host::node::{OldDrives, become_node};
use host::recovery::answers_at;
use membership::tokens::Token;
use runtime::Runtime;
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
    /// The drives that it brings, which are empty or former drives of the cluster, and how others reach it.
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
    let cluster = token.cluster.to_string();
    let is_old_drive = |dir: &PathBuf| matches!(look_at(&disk, dir), Found::Drive(drive) if drive.cluster == cluster);
    let brings_drives = data.iter().any(is_old_drive);
    let takeover: Option<Box<dyn OldDrives>> = if brings_drives {
        let takeover = DriveTakeover::begin(&disk, &data, &meta, &cluster)?;
        anyhow::ensure!(
            !takeover.has_just_joined(),
            "this machine has joined already. Nothing was changed. Start it with `undercroft serve`; to join once more, \
             delete {} first",
            meta.join(host::node::FACTS).display()
        );
        Some(Box::new(takeover))
    } else {
        check_empty(&disk, &data, &meta)?;
        None
    };
    let executor = process::single_thread()?;
    anyhow::ensure!(
        !executor.block_on(answers_at(&reach.url.to_string(), &Runtime::real())),
        "another server answers at {}. Nothing was changed: give --node-url the address of this machine, and a free port",
        reach.url
    );
    let node =
        executor.block_on(become_node(&disk, &meta, &token, &reach, machine.id, takeover))?;
    println!(
        "This machine is node {node} of cluster {} now. Start it: undercroft serve{start}",
        token.cluster
    );
    if brings_drives {
        eprintln!("The former machine's files are in meta/machine.put-aside-* on each old drive.");
    }
    eprintln!(
        "If the other machines have --keyring, add it: otherwise the drives get the keyring."
    );
    Ok(())
}
