//! `undercroft join`, `status`, `token`, `node`, `drive` and `upgrade`: a machine joins a cluster; a running server is asked
//! about its cluster.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use api_admin::{Ask, Wanted};
use clap::{Args, Subcommand};
use host::cluster::{Found, look_at};
use host::metadata::{replica_dir, single_dir};
use host::node::{NodeFiles, become_node};
use membership::tokens::Token;
use runtime::disk::{Disk, RealDisk};
use serde_json::Value;
use tenancy::Secret;
use types::{DriveId, JoinTokenId, NodeId};

use super::show;
use crate::config::MachineArgs;
use crate::meta::{StoreArgs, ask_server, say_progress};

/// `join`.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// What `undercroft token create` printed on a machine of the cluster. It lets one machine in, once.
    #[arg(
        long,
        value_name = "TOKEN",
        env = "UNDERCROFT_JOIN_TOKEN",
        hide_env_values = true,
        value_parser = crate::cli::secret
    )]
    token: Secret,
    /// The drives that it brings, which must be empty, and how others reach it.
    #[command(flatten)]
    machine: MachineArgs,
}

/// Which server is asked, and how it answers.
#[derive(Debug, Args)]
pub(crate) struct AskArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Prints one JSON document.
    #[arg(long)]
    pub(super) json: bool,
}

/// `status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    ask: AskArgs,
}

/// `token`.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Makes a token by which one machine can join, and prints it. Whoever has it can join: treat it as a password.
    Create {
        /// How long it can be used: 10m, 1h, 7d.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = crate::cli::time)]
        valid: Duration,
        /// What it is for, in a word.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Lists tokens, and who joined by them.
    List(AskArgs),
    /// Makes a token worthless.
    Revoke {
        /// Its id, as listed.
        id: JoinTokenId,
        #[command(flatten)]
        ask: AskArgs,
    },
}

/// `node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Lists the machines of the cluster.
    List(AskArgs),
    /// Shows one machine, with its drives.
    Show(OneNode),
    /// Lets a machine serve (again).
    Enable(OneNode),
    /// Moves all data of a machine to the others. It goes on serving meanwhile; `status` shows how much is left.
    Drain(OneNode),
    /// Sends nothing new to a machine, and leaves what it has where it is, also while it is away: it is being worked on.
    Disable(OneNode),
    /// Shuts a machine out: nobody talks to it any more, and its data is made again on the others.
    Ban(OneNode),
    /// Takes a machine out of the cluster for ever. Refused while its drives have data.
    Remove {
        #[command(flatten)]
        node: OneNode,
        /// Gives up what its drives still have. What has too few copies elsewhere is lost.
        #[arg(long)]
        forced: bool,
    },
}

/// A node.
#[derive(Debug, Args)]
pub(crate) struct OneNode {
    /// Its id, as `node list` shows it, or its number in cluster.toml.
    #[arg(value_parser = crate::cli::node_id)]
    id: NodeId,
    #[command(flatten)]
    ask: AskArgs,
}

/// `drive`.
#[derive(Debug, Subcommand)]
pub(crate) enum DriveCommand {
    /// Lists all drives of the cluster.
    List(AskArgs),
    /// Makes an empty directory a drive of this machine, without a restart. Name it with --data from the next start on.
    Add {
        /// The directory, on a file system of its own.
        #[arg(value_name = "DIR")]
        new: PathBuf,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Lets a drive take new data (again).
    Enable(OneDrive),
    /// Moves all data of a drive to the others.
    Drain(OneDrive),
    /// Sends nothing new to a drive, and leaves what it has where it is, also while it is away: it is being worked on.
    Disable(OneDrive),
    /// Makes a lost drive of this machine anew, on the new and empty disk that is mounted in its place. Repair refills it.
    Replace(OneDrive),
    /// Takes a drive out of the cluster. Refused while it has data; leave its --data out of the next start.
    Remove {
        #[command(flatten)]
        drive: OneDrive,
        /// Gives up what it still has. What has too few copies elsewhere is lost.
        #[arg(long)]
        forced: bool,
    },
}

/// A drive.
#[derive(Debug, Args)]
pub(crate) struct OneDrive {
    /// Its id, as `drive list` shows it.
    id: DriveId,
    #[command(flatten)]
    ask: AskArgs,
}

/// `class`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClassCommand {
    /// Lists storage classes, and how their objects are cut.
    List(AskArgs),
    /// Makes a storage class, or changes how its objects are cut from now on. STANDARD is that of requests that name none.
    Set {
        /// Its name, as requests say it in x-amz-storage-class.
        name: String,
        /// Data and parity shards: 4+2 bears the loss of any two drives.
        #[arg(value_name = "K+M")]
        geometry: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Removes a storage class. Its objects stay as they are. STANDARD follows the number of drives again.
    Remove {
        /// Its name.
        name: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Chooses the storage class of a bucket's objects whose requests name none.
    Use {
        /// The class.
        name: String,
        /// The bucket.
        bucket: String,
        #[command(flatten)]
        ask: AskArgs,
    },
}

/// `upgrade`.
#[derive(Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Says which version of formats and messages each machine speaks, and which one the cluster uses.
    Status(AskArgs),
    /// Lets the cluster use what only the newer release understands, once all machines run it. There is no way back.
    Finalize(AskArgs),
}

/// `clock`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClockCommand {
    /// Shows the time of this machine, and up to when it is certain.
    Status(AskArgs),
    /// Says that the clock of this machine is right, when neither a time server nor another machine can. What has expired by
    /// it is removed then: look at the time first.
    Confirm(AskArgs),
}

impl StatusArgs {
    /// Asks the server. Exit code 1 when the cluster is unhealthy.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let json = self.ask.json;
        let answer = ask(self.ask, Ask::Status)?;
        crate::meta::show(json, &answer, || show::status(&answer))?;
        Ok(if answer["status"] == "unhealthy" { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}

impl TokenCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (ask, question) = match self {
            Self::Create { valid, label, ask } => {
                (ask, Ask::CreateToken { valid_s: valid.as_secs(), label })
            }
            Self::List(ask) => (ask, Ask::Tokens),
            Self::Revoke { id, ask } => (ask, Ask::RevokeToken { id }),
        };
        run(ask, question, &["id", "label", "expires_at_ms", "used_by"])
    }
}

const NODE_COLUMNS: [&str; 6] = ["id", "state", "is_up", "zone", "roles", "urls"];
const DRIVE_COLUMNS: [&str; 7] =
    ["id", "node", "wanted", "state", "used_bytes", "capacity_bytes", "path"];

impl NodeCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let order = |OneNode { id, ask }, order| (ask, Ask::Node { id, order });
        let (ask, question) = match self {
            Self::List(ask) => (ask, Ask::Nodes),
            Self::Show(OneNode { id, ask }) => (ask, Ask::ShowNode { id }),
            Self::Enable(node) => order(node, Wanted::Enable),
            Self::Drain(node) => order(node, Wanted::Drain),
            Self::Disable(node) => order(node, Wanted::Disable),
            Self::Ban(node) => order(node, Wanted::Ban),
            Self::Remove { node, forced } => order(node, Wanted::Remove { forced }),
        };
        run(ask, question, &NODE_COLUMNS)
    }
}

impl DriveCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let order = |OneDrive { id, ask }, order| (ask, Ask::Drive { id, order });
        let (ask, question) = match self {
            Self::List(ask) => (ask, Ask::Drives),
            Self::Add { new, ask } => {
                let path = std::path::absolute(&new);
                let path = path.with_context(|| format!("{} is no usable path", new.display()))?;
                (ask, Ask::AddDrive { path: path.display().to_string() })
            }
            Self::Enable(drive) => order(drive, Wanted::Enable),
            Self::Drain(drive) => order(drive, Wanted::Drain),
            Self::Disable(drive) => order(drive, Wanted::Disable),
            Self::Replace(OneDrive { id, ask }) => (ask, Ask::ReplaceDrive { id }),
            Self::Remove { drive, forced } => order(drive, Wanted::Remove { forced }),
        };
        run(ask, question, &DRIVE_COLUMNS)
    }
}

impl ClassCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (ask, question) = match self {
            Self::List(ask) => (ask, Ask::Classes),
            Self::Set { name, geometry, ask } => (ask, Ask::SetClass { name, geometry }),
            Self::Remove { name, ask } => (ask, Ask::RemoveClass { name }),
            Self::Use { name, bucket, ask } => (ask, Ask::SetBucketClass { bucket, class: name }),
        };
        run(ask, question, &["name", "geometry", "follows_drives", "bucket", "class"])
    }
}

impl UpgradeCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (ask, question) = match self {
            Self::Status(ask) => (ask, Ask::Upgrade),
            Self::Finalize(ask) => (ask, Ask::FinalizeUpgrade),
        };
        run(ask, question, &["cluster", "possible"])
    }
}

impl ClockCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (ask, question) = match self {
            Self::Status(ask) => (ask, Ask::Clock { is_right: false }),
            Self::Confirm(ask) => (ask, Ask::Clock { is_right: true }),
        };
        run(ask, question, &["now_ms", "certain_ms", "is_believed"])
    }
}

pub(super) fn ask(args: AskArgs, question: Ask) -> anyhow::Result<Value> {
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let executor = executor.context("the system gives no threads")?;
    let place = args.store.resolve()?;
    let answer = executor.block_on(ask_server(&place.meta, question, &mut say_progress))?;
    answer.with_context(|| {
        format!("no server is running here: {} has no control socket", place.meta.display())
    })
}

/// Asks the server and prints what it says; lists as tables with these columns.
pub(super) fn run(args: AskArgs, question: Ask, columns: &[&str]) -> anyhow::Result<ExitCode> {
    let json = args.json;
    let answer = ask(args, question)?;
    crate::meta::show(json, &answer, || match &answer {
        Value::Array(rows) => show::table(rows, columns),
        Value::Object(one) if one.contains_key("token") => {
            format!("{}\n", show::cell(&one["token"]))
        }
        one => {
            let mut text = show::table(std::slice::from_ref(one), columns);
            for (name, columns) in
                [("drives", &DRIVE_COLUMNS[..]), ("nodes", &["id", "name", "speaks"])]
            {
                if let Some(rows) = one[name].as_array() {
                    text += &format!("\n{}", show::table(rows, columns));
                }
            }
            text + &one["note"].as_str().map(|note| format!("\n{note}\n")).unwrap_or_default()
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Makes this machine a node of the cluster that the token is for. It begins to serve with its next start.
///
/// # Errors
/// When the cluster refuses or does not answer, or this machine has data of its own.
pub(crate) fn join(args: JoinArgs) -> anyhow::Result<ExitCode> {
    crate::process::private_files();
    let token: Token = args.token.expose().parse()?;
    let start = args.machine.as_given();
    let machine = args.machine.machine()?;
    let reach = machine.reach.context("say how the others reach this machine: --node-url")?;
    let (data, meta) = (machine.data, machine.meta);
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    check_fresh(&disk, &data, &meta)?;
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let executor = executor.context("the system gives no threads")?;
    let node = executor.block_on(become_node(&disk, &meta, &token, &reach, machine.id))?;
    println!(
        "This machine is node {node} of cluster {} now. Start it: undercroft serve{start}",
        token.cluster
    );
    Ok(ExitCode::SUCCESS)
}

fn check_fresh(disk: &Arc<dyn Disk>, data: &[PathBuf], meta: &Path) -> anyhow::Result<()> {
    if let Some((facts, _)) = NodeFiles::new(disk.clone(), meta).read()? {
        bail!("this machine is node {} of cluster {} already", facts.node, facts.cluster);
    }
    let replicas = data.iter().map(|dir| replica_dir(dir));
    let stores = replicas.chain([single_dir(meta)]).map(|dir| disk.exists(&dir));
    // A marker alone is what an attempt to join has left.
    if stores.collect::<std::io::Result<Vec<bool>>>()?.contains(&true) {
        bail!(
            "{} has the metadata of a cluster of its own: a machine joins with nothing",
            meta.display()
        );
    }
    for dir in data {
        if look_at(disk, dir) != Found::Empty {
            bail!("{} is not empty: a machine joins with empty drives", dir.display());
        }
    }
    Ok(())
}
