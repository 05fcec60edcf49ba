//! `undercroft status`, `token`, `node`, `drive`, `class`, `upgrade` and `clock`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use control::health::Status;
use control::topology::dedication::DedicateDrive;
use control::topology::drives::DriveTier;
use control::{
    encryption::sealing, process::clock, status, topology::authority, topology::classes,
    topology::drives, topology::losses, topology::nodes, topology::tokens, topology::upgrade,
};
use types::{DriveId, JoinTokenId, NodeId};

use super::CallArgs;
use super::theft::StolenArgs;

/// `status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    call: CallArgs,
}

/// `token`.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token that lets one machine join.
    ///
    /// Any machine can use it, so treat it as a password.
    Create {
        /// Time until the token expires, such as 10m or 7d.
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = crate::values::time)]
        valid: Duration,
        /// One word that describes the token's purpose.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// List tokens and the machines that used them.
    List(CallArgs),
    /// Revoke a token.
    Revoke {
        /// Token id from `token list`.
        #[arg(value_parser = crate::values::token_id)]
        id: JoinTokenId,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// `node`.
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List the machines.
    List(CallArgs),
    /// Show a machine and its drives.
    Show(OneNode),
    /// Test whether a machine can stop safely.
    ///
    /// Exits with 0 if the other machines can serve all reads and writes, else with 1.
    OkToStop {
        /// Machine id from `node list` or the cluster file. [default: this machine]
        #[arg(value_parser = crate::values::node_id)]
        id: Option<NodeId>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Return a machine to service.
    Enable(OneNode),
    /// Move a machine's data to the others.
    ///
    /// The machine keeps serving. `status` shows the progress.
    Drain(OneNode),
    /// Pause writes to a machine for maintenance.
    ///
    /// Its data stays in place, even while it is offline. Undo it with `node enable`.
    Disable(OneNode),
    /// Block a machine and rebuild its data elsewhere.
    ///
    /// The other machines refuse its connections, and treat its drives as lost. The command first counts the objects that
    /// this makes unreadable. It also voids the join tokens and the join secret, and replaces the certificate authority.
    /// After a theft, use `node stolen`.
    Ban(OneNode),
    /// Ban a stolen machine, and replace the keys it knew.
    ///
    /// Replaces the certificate authority, the keyring, and the keys of buckets, tables and queues for new data. It voids
    /// the join tokens and the join secret, ends all sessions, and lists the secrets that you must replace yourself. It
    /// asks no question, and is safe to repeat. See docs/operate/theft.md.
    Stolen(StolenArgs),
    /// Admit a machine that was restored from an old image.
    ///
    /// A machine replaces its key when one of its disks leaves, and the others then refuse the former key. Take the key
    /// from that machine's own log.
    AcceptKey {
        #[command(flatten)]
        node: OneNode,
        /// Its key, as 64 hexadecimal digits.
        key: net::Fingerprint,
    },
    /// Remove a machine permanently.
    ///
    /// Fails while its drives have data: run `node drain` first.
    Remove {
        #[command(flatten)]
        node: OneNode,
        /// Abandon the data on its drives.
        ///
        /// First counts the objects that you would lose, and asks for confirmation on a terminal.
        #[arg(long)]
        forced: bool,
    },
}

/// A node.
#[derive(Debug, Args)]
pub struct OneNode {
    /// Machine id from `node list` or the cluster file.
    #[arg(value_parser = crate::values::node_id)]
    id: NodeId,
    #[command(flatten)]
    call: CallArgs,
}

/// `drive`.
#[derive(Debug, Subcommand)]
pub enum DriveCommand {
    /// List the drives of all machines.
    List(CallArgs),
    /// Add a drive to this machine without a restart.
    ///
    /// Add it to --data before the next start. The directory must be empty, or be a drive that was removed from this
    /// cluster, alone or with its machine. Such a drive returns with its shards.
    Add {
        /// Directory of the drive, on its own file system.
        #[arg(value_name = "DIR")]
        new: PathBuf,
        /// Tier of the drive: hot, warm or cold. [default: hot]
        #[arg(long)]
        tier: Option<DriveTier>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Return a drive to service.
    Enable(OneDrive),
    /// Move a drive's data to the others.
    ///
    /// `status` shows the progress.
    Drain(OneDrive),
    /// Pause writes to a drive for maintenance.
    ///
    /// Its data stays in place, even while it is offline. Undo it with `drive enable`.
    Disable(OneDrive),
    /// Assign a drive to a tier.
    ///
    /// Objects move to the tier of their storage class. The metadata's replicas prefer the fastest tier.
    Tier {
        #[command(flatten)]
        drive: OneDrive,
        /// New tier: hot, warm or cold.
        tier: DriveTier,
    },
    /// Dedicate a fast drive to metadata.
    ///
    /// Its shards move to the other drives, and a replica of the metadata moves to it, unless that would spread the
    /// replicas over fewer machines or zones. `status` shows whether commits still wait for slow drives.
    Dedicate {
        #[command(flatten)]
        drive: OneDrive,
        /// Let the drive hold shards again.
        #[arg(long)]
        undo: bool,
    },
    /// Rebuild a lost drive on an empty disk.
    ///
    /// Mount the disk at the lost drive's path, then run this on the same machine. If the directory is not empty yet,
    /// the request stays pending for 15 minutes. See docs/operate/replace.md.
    Replace(OneDrive),
    /// Remove a drive.
    ///
    /// Fails while it has data: run `drive drain` first. Remove it from --data before the next start.
    Remove {
        #[command(flatten)]
        drive: OneDrive,
        /// Abandon the data on the drive.
        ///
        /// First counts the objects that you would lose, and asks for confirmation on a terminal.
        #[arg(long)]
        forced: bool,
    },
}

/// A drive.
#[derive(Debug, Args)]
pub struct OneDrive {
    /// Drive id from `drive list`.
    #[arg(value_parser = crate::values::drive_id)]
    id: DriveId,
    #[command(flatten)]
    call: CallArgs,
}

/// `class`.
#[derive(Debug, Subcommand)]
pub enum ClassCommand {
    /// List storage classes and their erasure coding.
    List(CallArgs),
    /// Create or change a storage class.
    ///
    /// The erasure coding applies to new objects. STANDARD is the default class.
    Set {
        /// Name of the class, as clients send it in x-amz-storage-class.
        name: String,
        /// Data and parity shards; 4+2 survives the loss of any two drives.
        #[arg(value_name = "K+M")]
        geometry: String,
        /// Tier for its objects: hot, warm or cold. [default: unchanged]
        #[arg(long)]
        tier: Option<DriveTier>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Remove a storage class.
    ///
    /// Its objects do not change. Removing STANDARD resets it to the default for the number of drives.
    Remove {
        /// Name of the class.
        name: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Set a bucket's default storage class.
    Use {
        /// Name of the class.
        name: String,
        /// Name of the bucket.
        bucket: String,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// `upgrade`.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Show the format of the cluster and each machine.
    Status(CallArgs),
    /// Switch to the newest format; prevents rollback.
    ///
    /// All machines must run the new release first. See docs/operate/upgrade.md.
    Finalize(CallArgs),
    /// Encrypt objects stored before the upgrade.
    ///
    /// Run it after `upgrade finalize`. It works in the background.
    Seal(CallArgs),
    /// Show the progress of `upgrade seal`.
    Sealing(CallArgs),
}

/// `clock`.
#[derive(Debug, Subcommand)]
pub enum ClockCommand {
    /// Show this machine's time and the last trusted time.
    Status(CallArgs),
    /// Confirm that this machine's clock is correct.
    ///
    /// Use it when no time server or other machine can confirm the time. Check `clock status` first: the server then
    /// deletes everything that has expired by this clock.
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
            Self::Stolen(args) => args.run(),
            Self::AcceptKey { node, key } => {
                node.call.run(authority::AcceptNodeKey { id: node.id, key })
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
            Self::Dedicate { drive, undo } => drive.call.run(DedicateDrive { id: drive.id, undo }),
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
