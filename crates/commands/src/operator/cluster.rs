//! `undercroft status`, `token`, `node`, `drive`, `class`, `upgrade` and `clock`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use control::drives::DriveTier;
use control::health::Status;
use control::{classes, clock, drives, losses, nodes, sealing, status, tokens, upgrade};
use types::{DriveId, JoinTokenId, NodeId};

use super::CallArgs;

/// `status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    call: CallArgs,
}

/// `token`.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Makes a token by which one machine can join, and prints it. Any machine with it can join: treat it as a password.
    Create {
        /// How long it can be used: 10m, 1h, 7d.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = crate::values::time)]
        valid: Duration,
        /// What it is for, in a word.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lists tokens, and who joined by them.
    List(CallArgs),
    /// Revokes a token.
    Revoke {
        /// Its id, as listed.
        id: JoinTokenId,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// `node`.
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Lists the machines of the cluster.
    List(CallArgs),
    /// Shows one machine, with its drives.
    Show(OneNode),
    /// Says whether the others serve all reads and writes if a machine stops now. The exit code is 0 if so, else 1.
    OkToStop {
        /// Its id, as `node list` shows it, or its number in cluster.toml. [default: this machine]
        #[arg(value_parser = crate::values::node_id)]
        id: Option<NodeId>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lets a machine serve (again).
    Enable(OneNode),
    /// Moves all data of a machine to the others. It goes on serving meanwhile; `status` shows how much is left.
    Drain(OneNode),
    /// Sends nothing new to a machine, and leaves what it has where it is, also while it is away: it is being worked on.
    Disable(OneNode),
    /// Shuts a machine out: the others refuse its connections, and repair rebuilds its data on them.
    Ban(OneNode),
    /// Takes a machine out of the cluster permanently. Refused while its drives have data.
    Remove {
        #[command(flatten)]
        node: OneNode,
        /// Gives up what its drives still have. Counts the objects that this loses first, and asks on a terminal.
        #[arg(long)]
        forced: bool,
    },
}

/// A node.
#[derive(Debug, Args)]
pub struct OneNode {
    /// Its id, as `node list` shows it, or its number in cluster.toml.
    #[arg(value_parser = crate::values::node_id)]
    id: NodeId,
    #[command(flatten)]
    call: CallArgs,
}

/// `drive`.
#[derive(Debug, Subcommand)]
pub enum DriveCommand {
    /// Lists all drives of the cluster.
    List(CallArgs),
    /// Makes an empty directory a drive of this machine, without a restart. Name it with --data from the next start on.
    ///
    /// A removed drive of this cluster, also one of a removed machine, returns with its shards.
    Add {
        /// The directory, on a file system of its own.
        #[arg(value_name = "DIR")]
        new: PathBuf,
        /// Its tier: hot (the default), warm or cold.
        #[arg(long)]
        tier: Option<DriveTier>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lets a drive take new data (again).
    Enable(OneDrive),
    /// Moves all data of a drive to the others.
    Drain(OneDrive),
    /// Sends nothing new to a drive, and leaves what it has where it is, also while it is away: it is being worked on.
    Disable(OneDrive),
    /// Assigns a drive to a tier. Objects move to the drives of their storage class's tier.
    Tier {
        #[command(flatten)]
        drive: OneDrive,
        /// hot, warm or cold.
        tier: DriveTier,
    },
    /// Recreates a lost drive of this machine on the new and empty disk that is mounted in its place. Repair refills it.
    Replace(OneDrive),
    /// Takes a drive out of the cluster. Refused while it has data; leave its --data out of the next start.
    Remove {
        #[command(flatten)]
        drive: OneDrive,
        /// Gives up what it still has. Counts the objects that this loses first, and asks on a terminal.
        #[arg(long)]
        forced: bool,
    },
}

/// A drive.
#[derive(Debug, Args)]
pub struct OneDrive {
    /// Its id, as `drive list` shows it.
    id: DriveId,
    #[command(flatten)]
    call: CallArgs,
}

/// `class`.
#[derive(Debug, Subcommand)]
pub enum ClassCommand {
    /// Lists storage classes, and how their objects are cut.
    List(CallArgs),
    /// Makes a storage class, or changes how its objects are cut from now on. STANDARD is that of requests that name none.
    Set {
        /// Its name, as requests say it in x-amz-storage-class.
        name: String,
        /// Data and parity shards: 4+2 bears the loss of any two drives.
        #[arg(value_name = "K+M")]
        geometry: String,
        /// The drives for its objects: hot, warm or cold. Without it the class keeps its tier.
        #[arg(long)]
        tier: Option<DriveTier>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Removes a storage class. Its objects stay as they are. STANDARD follows the number of drives again.
    Remove {
        /// Its name.
        name: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Chooses the storage class of a bucket's objects whose requests name none.
    Use {
        /// The class.
        name: String,
        /// The bucket.
        bucket: String,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// `upgrade`.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Says which version of formats and messages each machine speaks, and which one the cluster uses.
    Status(CallArgs),
    /// Lets the cluster use what only the newer release understands, once all machines run it. There is no way back.
    Finalize(CallArgs),
    /// Starts to encrypt, in the background, the objects that were stored before `finalize`.
    Seal(CallArgs),
    /// Shows the progress of `seal`.
    Sealing(CallArgs),
}

/// `clock`.
#[derive(Debug, Subcommand)]
pub enum ClockCommand {
    /// Shows the time of this machine, and up to when it is certain.
    Status(CallArgs),
    /// Says that the clock of this machine is right, when neither a time server nor another machine can. What has expired by
    /// it is removed then: look at the time first.
    Confirm(CallArgs),
}

impl StatusArgs {
    /// Sends the request to the running server and prints its reply. The exit code is 1 if the cluster is unhealthy.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        Ok(match self.call.run_for_reply(status::GetStatus)?.health.status {
            Status::Healthy | Status::Degraded => ExitCode::SUCCESS,
            Status::Unhealthy => ExitCode::FAILURE,
        })
    }
}

impl TokenCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { valid, label, call } => {
                call.run(tokens::CreateToken { valid_s: valid.as_secs(), label })
            }
            Self::List(call) => call.run(tokens::ListTokens),
            Self::Revoke { id, call } => call.run(tokens::RevokeToken { id }),
        }
    }
}

impl NodeCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(call) => call.run(nodes::ListNodes),
            Self::Show(OneNode { id, call }) => call.run(nodes::ShowNode { id }),
            Self::Enable(OneNode { id, call }) => call.run(nodes::EnableNode { id }),
            Self::Drain(OneNode { id, call }) => call.run(nodes::DrainNode { id }),
            Self::Disable(OneNode { id, call }) => call.run(nodes::DisableNode { id }),
            Self::Ban(OneNode { id, call }) => {
                call.give_up(losses::CountNodeLoss { id }, nodes::BanNode { id })
            }
            Self::OkToStop { id, call } => call.ok_to_stop(id),
            Self::Remove { node: OneNode { id, call }, forced: true } => {
                call.give_up(losses::CountNodeLoss { id }, nodes::RemoveNode { id, forced: true })
            }
            Self::Remove { node, forced } => {
                node.call.run(nodes::RemoveNode { id: node.id, forced })
            }
        }
    }
}

impl DriveCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(call) => call.run(drives::ListDrives),
            Self::Add { new, tier, call } => {
                let path = std::path::absolute(&new);
                let path = path.with_context(|| format!("{} is no usable path", new.display()))?;
                call.on_one_machine().run(drives::AddDrive { path, tier })
            }
            Self::Enable(OneDrive { id, call }) => call.run(drives::EnableDrive { id }),
            Self::Drain(OneDrive { id, call }) => call.run(drives::DrainDrive { id }),
            Self::Disable(OneDrive { id, call }) => call.run(drives::DisableDrive { id }),
            Self::Tier { drive, tier } => {
                drive.call.run(drives::SetDriveTier { id: drive.id, tier })
            }
            Self::Replace(OneDrive { id, call }) => call
                .on_one_machine()
                .give_up(losses::CountDriveLoss { id }, drives::ReplaceDrive { id }),
            Self::Remove { drive: OneDrive { id, call }, forced: true } => call
                .give_up(losses::CountDriveLoss { id }, drives::RemoveDrive { id, forced: true }),
            Self::Remove { drive, forced } => {
                drive.call.run(drives::RemoveDrive { id: drive.id, forced })
            }
        }
    }
}

impl ClassCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(call) => call.run(classes::ListClasses),
            Self::Set { name, geometry, tier, call } => {
                call.run(classes::SetClass { name, geometry, tier })
            }
            Self::Remove { name, call } => call.run(classes::RemoveClass { name }),
            Self::Use { name, bucket, call } => {
                call.run(classes::SetBucketClass { bucket, class: name })
            }
        }
    }
}

impl UpgradeCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status(call) => call.run(upgrade::GetUpgrade),
            Self::Finalize(call) => call.run(upgrade::FinalizeUpgrade),
            Self::Seal(call) => call.run(sealing::StartSealing),
            Self::Sealing(call) => call.run(sealing::GetSealing),
        }
    }
}

impl ClockCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status(call) => call.on_one_machine().run(clock::GetClock),
            Self::Confirm(call) => call.on_one_machine().run(clock::ConfirmClock),
        }
    }
}
