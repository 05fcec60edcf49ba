//! `undercroft meta`: the flags, the questions to the operator and the exit codes. The operations are in `control::metadata`.

mod text;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use control::client;
use control::metadata::{self, Backup, ForcePlan, KeepOrphans, RemoveHold, RestorePlan, Verify};
use tenancy::Secret;
use types::NodeId;

use crate::check::{self, CheckArgs};
use crate::output::{WithText, print, progress};
use crate::store::{RequestScope, StoreArgs};

/// The reason that `reconcile --hold-back` records.
const SET_BACK: &str = "metadata that was set back to an older state (reconcile --hold-back)";

const LOST: &str = "Machines that you declare lost must stay off: if they still run, they may acknowledge writes \
                    that the restored cluster never sees.";

/// What can be done with metadata.
#[derive(Debug, Subcommand)]
pub enum MetaCommand {
    /// Says where metadata is, and how each replica is. Exit code 1 when it does not answer.
    Status(PlainArgs),
    /// Writes a consistent copy of all metadata into a new file, and verifies it. The store may be running.
    Backup(BackupArgs),
    /// Puts metadata back from a backup, or makes a new start from a single replica. Stop all machines first,
    /// and run it on one of them.
    Restore(RestoreArgs),
    /// Checks every record, every reference, every counter, and that each blob's copies are there.
    Verify(VerifyArgs),
    /// After a restore: shows what no record names, and once that is agreed to lets it be collected. Exit code 1 if
    /// the operator does not agree.
    Reconcile(ReconcileArgs),
    /// Lists what holds collection back, each backup for one, and removes it.
    Holds(HoldsArgs),
    /// Moves metadata to another engine: from its own directories to PostgreSQL or etcd, or back. A store that is
    /// running can be moved to PostgreSQL or etcd while it is in use; stop it for the way back.
    Copy(CopyArgs),
}

/// Options of commands that need no others.
#[derive(Debug, Args)]
pub struct PlainArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Prints one JSON document.
    #[arg(long)]
    json: bool,
}

/// `verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    plain: PlainArgs,
    /// File of the keys that tables are sealed under, where it was given to `serve`; for a store that is stopped. [default: as `serve` and `dev` find it]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
}

/// `backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The new file. It holds names and small objects, so keep it as private as the drives; never a file that exists.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// How long the shards that the backup names are kept for it: 12h, 7d. Collection of what is deleted meanwhile
    /// waits so long. 0 keeps nothing: after a restore, what was deleted since is lost.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = crate::values::long_time)]
    retain: Duration,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// A backup that `undercroft meta backup` made.
    #[arg(
        value_name = "FILE",
        required_unless_present_any = ["force_from", "lost"],
        conflicts_with = "force_from"
    )]
    file: Option<PathBuf>,
    /// Instead of a backup: makes a new beginning from this replica, when most replicas are lost for good. What only
    /// the others had is lost, the newest writes that were acknowledged among it.
    #[arg(long, value_name = "REPLICA")]
    force_from: Option<PathBuf>,
    /// A machine that is lost for good, so that the restore does not wait for it. Repeat it for each one. Without a
    /// backup or --force-from, it applies to the restore that waits on this machine.
    #[arg(long, value_name = "ID", value_parser = crate::values::node_id)]
    lost: Vec<NodeId>,
    /// How many replicas are made: 1, 3 or 5. [default: as for a first start]
    #[arg(long, value_name = "N", conflicts_with = "force_from")]
    metadata_replicas: Option<usize>,
    /// Agrees to what would be asked.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `reconcile`.
#[derive(Debug, Args)]
pub struct ReconcileArgs {
    /// Agrees to what is shown.
    #[arg(long, conflicts_with = "hold_back")]
    yes: bool,
    /// Shows nothing, and lets nothing be collected that no record names, until reconcile was agreed to. For metadata
    /// that was set back to an older state by other means than `restore`, before the store is started again on it.
    #[arg(long)]
    hold_back: bool,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `holds`.
#[derive(Debug, Args)]
pub struct HoldsArgs {
    /// Removes this hold: what the backup names and is deleted since may be collected, and the backup then restores
    /// objects whose bytes are gone.
    #[arg(long, value_name = "ID")]
    remove: Option<String>,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `copy`.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// Where metadata is: a URL as for --metadata of `serve`, or `local` for the store's own directories.
    #[arg(long, value_name = "URL", value_parser = crate::values::secret)]
    from: Secret,
    /// Where it is to be: the same. Nothing may be there yet.
    #[arg(long, value_name = "URL", value_parser = crate::values::secret)]
    to: Secret,
    /// How many replicas are made with `--to local`: 1, 3 or 5. [default: as for a first start]
    #[arg(long, value_name = "N")]
    metadata_replicas: Option<usize>,
    #[command(flatten)]
    plain: PlainArgs,
}

/// Runs a command and prints its reply.
///
/// # Errors
/// With what happened, what was kept and what to do, for a person.
pub fn run(command: MetaCommand) -> anyhow::Result<ExitCode> {
    crate::process::private_files();
    let executor = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start threads")?;
    match command {
        MetaCommand::Status(args) => executor.block_on(status(args)),
        MetaCommand::Reconcile(args) => executor.block_on(reconcile(args)),
        MetaCommand::Verify(args) => verify(&executor, args),
        MetaCommand::Backup(args) => executor.block_on(backup(args)).map(|()| ExitCode::SUCCESS),
        MetaCommand::Restore(args) => executor.block_on(restore(args)).map(|()| ExitCode::SUCCESS),
        MetaCommand::Holds(args) => executor.block_on(holds(args)).map(|()| ExitCode::SUCCESS),
        MetaCommand::Copy(args) => executor.block_on(copy(args)).map(|()| ExitCode::SUCCESS),
    }
}

async fn status(args: PlainArgs) -> anyhow::Result<ExitCode> {
    let survey = metadata::survey(&args.store.resolve_running(RequestScope::Cluster)?).await?;
    print(&survey, args.json)?;
    Ok(if survey.status.available { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn backup(BackupArgs { file, retain, plain }: BackupArgs) -> anyhow::Result<()> {
    let file = std::path::absolute(&file)
        .with_context(|| format!("{} is no usable path", file.display()))?;
    let request = Backup { file: file.clone(), retain_s: retain.as_secs() };
    let summary =
        metadata::backup(&plain.store.resolve_running(RequestScope::Cluster)?, request, &progress)
            .await?;
    print(&WithText { text: text::backup(&file, &summary), reply: &summary }, plain.json)
}

async fn restore(args: RestoreArgs) -> anyhow::Result<()> {
    let RestoreArgs { file, force_from, lost, metadata_replicas, yes, plain } = args;
    let place = plain.store.resolve()?;
    let accept = |warnings: &[String], question| {
        warnings.iter().for_each(|warning| eprintln!("{warning}"));
        if !lost.is_empty() {
            eprintln!("{LOST}");
        }
        if (warnings.is_empty() && lost.is_empty()) || yes || confirmed(question)? {
            Ok(())
        } else {
            bail!("nothing was changed")
        }
    };
    if let Some(replica) = force_from {
        let plan = ForcePlan::new(&place, &replica, &lost).await?;
        accept(&plan.warnings, "Go on?")?;
        return print(&plan.execute().await?, plain.json);
    }
    let Some(file) = file else {
        accept(&[], "Go on without them?")?;
        return print(&metadata::declare_lost(&place, lost).await?, plain.json);
    };
    let plan = RestorePlan::new(&place, &file, metadata_replicas, &lost).await?;
    eprintln!("{}", plan.notice());
    accept(&plan.warnings, "Restore?")?;
    print(&plan.execute(&progress).await?, plain.json)
}

/// The exit code is that of `undercroft check`.
fn verify(executor: &tokio::runtime::Runtime, args: VerifyArgs) -> anyhow::Result<ExitCode> {
    let VerifyArgs { plain: PlainArgs { store, json }, keyring } = args;
    let meta = store.clone().resolve_running(RequestScope::Cluster)?.meta;
    let Some(verified) = executor.block_on(client::call(&meta, &Verify, &progress))? else {
        // The check of a stopped store reads every frame, too.
        return Ok(check::run(CheckArgs { store, keyring, json }));
    };
    // The server's text, because only its copy of the document knows how to rank the problems.
    print(&WithText { reply: &verified.document, text: verified.text }, json)?;
    Ok(ExitCode::from(verified.exit_code))
}

async fn reconcile(
    ReconcileArgs { yes, hold_back, plain }: ReconcileArgs,
) -> anyhow::Result<ExitCode> {
    let place = plain.store.resolve()?;
    if hold_back {
        let request = KeepOrphans { reason: SET_BACK.to_owned() };
        print(&metadata::keep_orphans(&place, request).await?, plain.json)?;
        return Ok(ExitCode::SUCCESS);
    }
    let orphans = metadata::find_orphans(&place, &progress).await?;
    print(&orphans, plain.json)?;
    if !yes && !confirmed("Delete the unreferenced shards that no object needs?")? {
        eprintln!("Nothing was changed: the unreferenced shards stay.");
        return Ok(ExitCode::FAILURE);
    }
    metadata::release_orphans(&place, orphans).await?;
    eprintln!("Done. Collection deletes them in the background.");
    Ok(ExitCode::SUCCESS)
}

async fn holds(HoldsArgs { remove, plain }: HoldsArgs) -> anyhow::Result<()> {
    let place = plain.store.resolve_running(RequestScope::Cluster)?;
    match remove {
        Some(id) => print(&metadata::remove_hold(&place, RemoveHold { id }).await?, plain.json),
        None => print(&metadata::list_holds(&place).await?, plain.json),
    }
}

async fn copy(CopyArgs { from, to, metadata_replicas, plain }: CopyArgs) -> anyhow::Result<()> {
    let from = metadata::parse_location(from.expose()).context("--from")?;
    let to = metadata::parse_location(to.expose()).context("--to")?;
    let place = plain.store.resolve()?;
    print(&metadata::copy(&place, from, to, metadata_replicas, &progress).await?, plain.json)
}

/// Asks the operator. Without a terminal the answer is no.
pub(crate) fn confirmed(question: &str) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        eprintln!("{question} There is no terminal to answer on: give --yes to agree.");
        return Ok(false);
    }
    eprint!("{question} Type yes to agree: ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("standard input cannot be read")?;
    Ok(answer.trim() == "yes")
}
