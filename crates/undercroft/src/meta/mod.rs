//! `undercroft meta`: looks after the records of a store, running or stopped. A running one is asked through the control
//! socket in its metadata directory; a stopped one is opened here. Not here: what the operations do to records, which
//! is in `kv::transfer` and `objects`.

mod copy;
mod holds;
mod moving;
mod offline;
mod online;
mod place;
mod reconcile;
mod restore;
mod status;

use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use runtime::disk::{Disk, RealDisk};
use serde_json::Value;

pub(crate) use moving::CHANGES_WAIT;
pub(crate) use online::{ControlSocket, Operations};
pub(crate) use place::{StoreArgs, StorePlace};

use online::Ask;

/// Asks the server whose metadata directory this is about its cluster; `None` when none is running there.
///
/// # Errors
/// What the server says, or that it ended in the middle.
pub(crate) async fn ask_server(
    meta: &Path,
    question: api_admin::Ask,
    on_progress: &mut (dyn FnMut(&str) + Send),
) -> anyhow::Result<Option<Value>> {
    online::ask(meta, &Ask::Fleet(question), on_progress).await
}

/// What can be done with metadata.
#[derive(Debug, Subcommand)]
pub(crate) enum MetaCommand {
    /// Says where metadata is, and how each replica is. Exit code 1 when it does not answer.
    Status(PlainArgs),
    /// Writes a consistent copy of all metadata into a new file, and verifies it. The store may be running.
    Backup(BackupArgs),
    /// Puts metadata back from a backup, or makes a new start from a single replica. The store must be stopped.
    Restore(restore::RestoreArgs),
    /// Checks every record, every reference, every counter, and that each blob's copies are there.
    Verify(VerifyArgs),
    /// After a restore: shows what no record names, and once that is agreed to lets it be collected. Exit code 1 when
    /// nobody has agreed.
    Reconcile(reconcile::ReconcileArgs),
    /// Lists what holds collection back, each backup for one, and removes it.
    Holds(holds::HoldsArgs),
    /// Moves metadata to another engine: from its own directories to PostgreSQL or etcd, or back. A store that is
    /// running can be moved to PostgreSQL or etcd while it is in use; stop it for the way back.
    Copy(copy::CopyArgs),
}

/// Options of commands that need no others.
#[derive(Debug, Args)]
pub(crate) struct PlainArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Prints one JSON document.
    #[arg(long)]
    json: bool,
}

/// `verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    plain: PlainArgs,
    /// File of the keys that tables are sealed under, where it was given to `serve`; for a store that is stopped. [default: as `serve` and `dev` find it]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
}

/// `backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The new file. It holds names and small objects, so keep it as private as the drives; never a file that exists.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// How long the shards that the backup names are kept for it: 12h, 7d. Collection of what is deleted meanwhile
    /// waits so long. 0 keeps nothing: after a restore, what was deleted since is lost.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = crate::cli::time)]
    retain: Duration,
    #[command(flatten)]
    plain: PlainArgs,
}

/// Carries out a command; what it says goes to standard output.
///
/// # Errors
/// With what happened, what was kept and what to do, for a person.
pub(crate) fn run(command: MetaCommand) -> anyhow::Result<ExitCode> {
    crate::process::private_files();
    let executor = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("the system gives no threads")?;
    match command {
        MetaCommand::Verify(args) => verify(&executor, args),
        other => executor.block_on(carry_out(other)),
    }
}

async fn carry_out(command: MetaCommand) -> anyhow::Result<ExitCode> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    match command {
        MetaCommand::Status(args) => return status::run(&disk, args).await,
        MetaCommand::Reconcile(args) => return reconcile::run(&disk, args).await,
        MetaCommand::Backup(args) => backup(&disk, args).await?,
        MetaCommand::Restore(args) => restore::run(&disk, args).await?,
        MetaCommand::Holds(args) => holds::run(&disk, args).await?,
        MetaCommand::Copy(args) => copy::run(&disk, args).await?,
        MetaCommand::Verify(_) => bail!("verify is carried out elsewhere"),
    }
    Ok(ExitCode::SUCCESS)
}

async fn backup(disk: &Arc<dyn Disk>, args: BackupArgs) -> anyhow::Result<()> {
    let file = std::path::absolute(&args.file)
        .with_context(|| format!("{} is no usable path", args.file.display()))?;
    let (place, json) = (args.plain.store.resolve()?, args.plain.json);
    let retain_s = args.retain.as_secs();
    let ask = Ask::Backup { file: file.display().to_string(), retain_s };
    let done = match online::ask(&place.meta, &ask, &mut say_progress).await? {
        Some(done) => done,
        None => offline::backup(disk, &place, &file, args.retain, &mut say_progress).await?,
    };
    show(json, &done, || {
        let figure = |name: &str| done[name].to_string();
        let mut text = format!(
            "{}: {} records as of revision {}, {} bytes, verified.\n",
            file.display(),
            figure("records"),
            figure("revision"),
            figure("bytes"),
        );
        if let Some(hold) = done["hold"].as_str() {
            text += &format!(
                "Shards that it names are kept for {} s (hold {hold}; see undercroft meta holds).\n",
                figure("retain_s"),
            );
        }
        text
    })
}

/// The exit code is that of `undercroft check`: 0 clean, 1 damaged, 2 lost or records wrong, 3 not checked.
fn verify(executor: &tokio::runtime::Runtime, args: VerifyArgs) -> anyhow::Result<ExitCode> {
    let VerifyArgs { plain: args, keyring } = args;
    let (place, json) = (args.store.clone().resolve()?, args.json);
    let done = executor.block_on(online::ask(&place.meta, &Ask::Verify, &mut say_progress));
    let Some(done) = done? else {
        // A check of a stopped store reads every frame, too.
        return Ok(crate::check::run(crate::check::CheckArgs::new(args.store, keyring, json)));
    };
    let code = done["exit_code"].as_u64().and_then(|code| u8::try_from(code).ok()).unwrap_or(3);
    let text = done["text"].as_str().unwrap_or_default().to_owned();
    show(json, &done["document"], || text)?;
    Ok(ExitCode::from(code))
}

/// Prints the document, or what `text` makes of it.
///
/// # Errors
/// When standard output is closed.
pub(crate) fn show(
    json: bool,
    document: &Value,
    text: impl FnOnce() -> String,
) -> anyhow::Result<()> {
    let text = if json { format!("{document:#}\n") } else { text() };
    std::io::stdout().write_all(text.as_bytes()).context("standard output cannot be written")
}

/// Says on standard error how far something is.
pub(crate) fn say_progress(text: &str) {
    eprintln!("{text}");
}

/// Asks a person; without a terminal nobody agrees.
fn confirmed(question: &str) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        eprintln!("{question} Nobody is there to ask: give --yes to agree.");
        return Ok(false);
    }
    eprint!("{question} Type yes to agree: ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("standard input cannot be read")?;
    Ok(answer.trim() == "yes")
}
