//! `undercroft meta`: the flags, the questions to the operator and the exit codes. The operations are in `control::metadata`.

mod text;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use control::StorePlace;
use control::metadata::{
    self, Backup, ForcePlan, KeepOrphans, RemoveHold, RestorePlan, STANDARD_OUTPUT, Verify,
};
use control::transport::client;
use keys::Keyring;
use tenancy::Secret;
use types::NodeId;

use crate::backup_source::BackupSourceArgs;
use crate::check::{self, CheckArgs};
use crate::fetched_backup::copy_dirs;
use crate::output::{WithText, print, progress, rendered};
use crate::pipes::{self, BackupOutput};
use crate::places::{home_paths, keyring_at};
use crate::store::{RequestScope, StoreArgs};

/// The reason that `reconcile --hold-back` records.
const SET_BACK: &str = "metadata that was set back to an older state (reconcile --hold-back)";

const LOST: &str = "Machines that you declare lost must stay off: if they still run, they may acknowledge writes \
                    that the restored cluster never sees.";

/// What can be done with metadata.
#[derive(Debug, Subcommand)]
pub enum MetaCommand {
    /// Show the metadata's location and replicas.
    ///
    /// Exits with 1 if the metadata is unavailable.
    Status(PlainArgs),
    /// Write a verified backup of the metadata.
    ///
    /// The backup is consistent even while the server runs. It includes all tables, but neither the contents of objects
    /// over 1 KiB nor the keyring. It places a backup hold: deleted objects keep their space until that hold ends. See
    /// docs/operate/backups.md.
    Backup(BackupArgs),
    /// Restore metadata from a backup or one replica.
    ///
    /// Stop all machines first, then run it on one of them. See docs/operate/restore.md.
    Restore(RestoreArgs),
    /// Verify records, references and counters.
    ///
    /// Also verifies that the shards of each object exist.
    Verify(VerifyArgs),
    /// Release unreferenced data after a restore.
    ///
    /// Lists the data that no record refers to. If you confirm, garbage collection deletes it. Exits with 1 if you
    /// decline.
    Reconcile(ReconcileArgs),
    /// List or remove the holds that keep data for backups.
    ///
    /// A backup hold keeps the shards of a backup's objects on the drives, even after clients delete those objects. The
    /// default backups have no hold. A backup without a hold cannot restore deleted objects.
    Holds(HoldsArgs),
    /// Move metadata to or from PostgreSQL, MongoDB or etcd.
    ///
    /// The server may run during a move to PostgreSQL, MongoDB or etcd. Stop it for the move back.
    Copy(CopyArgs),
}

/// Options of commands that need no others.
#[derive(Debug, Args)]
pub struct PlainArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// `verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    plain: PlainArgs,
    /// Keyring file of a stopped store, if `serve` uses --keyring.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
}

/// `backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// New file to create, or - for standard output.
    ///
    /// It contains names and small objects, so protect it like the drives. With -, the summary goes to standard error.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// How long to keep the shards that the backup needs.
    ///
    /// Deleted objects take space for this long. With 0, a restore cannot recover objects that were deleted after the
    /// backup.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = crate::values::long_time)]
    retain: Duration,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup: a file, a directory, drive or bucket URL with backups, or - for standard input.
    #[arg(
        value_name = "FILE",
        required_unless_present_any = ["force_from", "lost"],
        conflicts_with = "force_from"
    )]
    file: Option<PathBuf>,
    /// Restore from this replica; may lose recent writes.
    ///
    /// Use it in place of a backup when most replicas are permanently lost. You lose the writes that only they had,
    /// even acknowledged ones.
    #[arg(long, value_name = "REPLICA")]
    force_from: Option<PathBuf>,
    /// Do not wait for this permanently lost machine.
    ///
    /// Without FILE or --force-from, it applies to the restore that is waiting on this machine.
    #[arg(long, value_name = "ID", value_parser = crate::values::node_id)]
    lost: Vec<NodeId>,
    /// Number of replicas to create: 1, 3 or 5. [default: as for `serve`]
    #[arg(long, value_name = "N", conflicts_with = "force_from")]
    metadata_replicas: Option<usize>,
    /// Keyring for an encrypted backup. [default: that on the drives]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
    #[command(flatten)]
    source: BackupSourceArgs,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `reconcile`.
#[derive(Debug, Args)]
pub struct ReconcileArgs {
    /// Release the data without asking for confirmation.
    #[arg(long, conflicts_with = "hold_back")]
    yes: bool,
    /// Keep unreferenced data until you confirm a later reconcile.
    ///
    /// If you rolled the metadata back without `meta restore`, run this before you start the server.
    #[arg(long)]
    hold_back: bool,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `holds`.
#[derive(Debug, Args)]
pub struct HoldsArgs {
    /// Remove this hold.
    ///
    /// Its backup can then no longer recover objects that were deleted after it.
    #[arg(long, value_name = "ID")]
    remove: Option<String>,
    #[command(flatten)]
    plain: PlainArgs,
}

/// `copy`.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// Source: a URL as for --metadata, or `local` for the drives.
    #[arg(long, value_name = "URL", value_parser = crate::values::secret)]
    from: Secret,
    /// Destination, in the same form; it must be empty.
    #[arg(long, value_name = "URL", value_parser = crate::values::secret)]
    to: Secret,
    /// Number of replicas for `--to local`: 1, 3 or 5. [default: as for `serve`]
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
    if pipes::is_dash(&file) {
        return backup_to_stdout(retain, plain).await;
    }
    let file = std::path::absolute(&file)
        .with_context(|| format!("{} is no usable path", file.display()))?;
    let request = Backup { file: file.clone(), retain_s: retain.as_secs() };
    let summary =
        metadata::backup(&plain.store.resolve_running(RequestScope::Cluster)?, request, &progress)
            .await?;
    print(&WithText { text: text::backup(&file, &summary), reply: &summary }, plain.json)
}

async fn backup_to_stdout(retain: Duration, plain: PlainArgs) -> anyhow::Result<()> {
    let mut output = BackupOutput::new(std::io::stdout())?;
    let place = plain.store.resolve_running(RequestScope::Cluster)?;
    let summary = metadata::stream_backup(&place, retain.as_secs(), &mut output, &progress).await?;
    let text = text::backup(Path::new(STANDARD_OUTPUT), &summary);
    eprint!("{}", rendered(&WithText { text, reply: &summary }, plain.json)?);
    Ok(())
}

async fn restore(args: RestoreArgs) -> anyhow::Result<()> {
    let RestoreArgs { file, force_from, lost, metadata_replicas, keyring, source, yes, plain } =
        args;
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
    let keyring = backup_keyring(&place, keyring)?;
    let backup =
        source.fetch(&file, keyring.as_ref(), &copy_dirs(&place.meta), &place.runtime).await?;
    let plan = RestorePlan::new(&place, backup.path(), metadata_replicas, &lost).await?;
    eprintln!("{}", plan.notice());
    accept(&plan.warnings, "Restore?")?;
    print(&plan.execute(&progress).await?, plain.json)
}

/// The keyring that decrypts a backup: the `named` file, else that of the store. A plain backup needs none, so the
/// decryption reports a missing one.
fn backup_keyring(place: &StorePlace, named: Option<PathBuf>) -> anyhow::Result<Option<Keyring>> {
    if let Some(file) = &named {
        // Whatever its mode: Docker and Kubernetes mount secrets readable by all users, and no server gets this file.
        match host::keyring::read_saved(&*place.disk, file) {
            Ok(keyring) => return Ok(Some(keyring)),
            Err(error) => eprintln!("{} is no usable keyring: {error:#}", file.display()),
        }
    }
    let file = named.unwrap_or_else(|| keyring_at(&place.mode, &place.meta));
    let drives = home_paths(&place.mode, &place.meta)?.drives;
    Ok(host::keyring::at_rest(&*place.disk, &file, &drives).into_iter().next())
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
    let place = match hold_back {
        true => plain.store.resolve()?,
        false => plain.store.resolve_running(RequestScope::Cluster)?,
    };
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
    let is_complete = orphans.drives_away.is_empty();
    metadata::release_orphans(&place, orphans).await?;
    eprintln!("Done. Collection deletes them in the background.");
    if !is_complete {
        eprintln!(
            "The drives that did not answer may keep their unreferenced shards until you run this command again."
        );
    }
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

/// Asks the operator. Without a terminal the answer is no, so a stream with a backup can never agree.
pub(crate) fn confirmed(question: &str) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        eprintln!(
            "{question} Standard input is no terminal, so you cannot answer: give --yes to agree."
        );
        return Ok(false);
    }
    eprint!("{question} Type yes to agree: ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("standard input cannot be read")?;
    Ok(answer.trim() == "yes")
}
