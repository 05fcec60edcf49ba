//! The operators' commands. Each but `join` builds a request of `control`, sends it to the running server and prints the reply.

mod cluster;
mod document;
mod identities;
mod join;
mod keyring;
mod kms;
mod logs;
mod losses;
mod status;
mod tables;
mod tenants;

pub use cluster::StatusArgs;
pub use join::{JoinArgs, join};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use control::{Operation, client};

use self::cluster::{
    ClassCommand, ClockCommand, DriveCommand, NodeCommand, TokenCommand, UpgradeCommand,
};
use self::identities::{GroupCommand, PolicyCommand, ProviderCommand, RoleCommand, UserCommand};
use self::kms::KmsCommand;
use self::logs::LogCommand;
use self::tenants::{KeyCommand, TenantCommand};
use crate::output::{self, Render};
use crate::store::{RequestScope, StoreArgs};
use crate::{process, running};

/// The commands that send one request to a running server.
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Makes, lists and revokes the tokens by which machines join.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Lists the machines of the cluster, and says what is wanted of them. Asks a running server.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Lists the drives of the cluster, and says what is wanted of them. Asks a running server.
    #[command(subcommand)]
    Drive(DriveCommand),
    /// Makes, lists and removes tenants, which have buckets and tables of their own. Asks a running server.
    #[command(subcommand)]
    Tenant(TenantCommand),
    /// Creates, lists and removes a tenant's users. Asks a running server.
    #[command(subcommand)]
    User(UserCommand),
    /// Creates groups of users, and changes their members. Asks a running server.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Creates, lists and removes the roles that STS gives temporary keys for. Asks a running server.
    #[command(subcommand)]
    Role(RoleCommand),
    /// Creates and attaches policies, and explains their decisions. Asks a running server.
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Registers the OIDC providers whose tokens roles may trust. Asks a running server.
    #[command(subcommand)]
    Provider(ProviderCommand),
    /// Makes, lists, disables and removes access keys; saves and rotates the keyring. Asks a running server.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Creates, lists, disables and enables the keys of SSE-KMS. Asks a running server.
    #[command(subcommand)]
    Kms(KmsCommand),
    /// Storage classes: how the objects of each are cut, and which buckets use them. Asks a running server.
    #[command(subcommand)]
    Class(ClassCommand),
    /// Ends an upgrade of all machines to a newer release. Asks a running server.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Shows whether the clock of this machine is believed, or confirms it. Asks a running server.
    #[command(subcommand)]
    Clock(ClockCommand),
    /// Shows or changes how much the server logs. Asks a running server.
    #[command(subcommand)]
    Log(LogCommand),
}

impl OperatorCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Tenant(command) => command.run(),
            Self::User(command) => command.run(),
            Self::Group(command) => command.run(),
            Self::Role(command) => command.run(),
            Self::Policy(command) => command.run(),
            Self::Provider(command) => command.run(),
            Self::Key(command) => command.run(),
            Self::Kms(command) => command.run(),
            Self::Class(command) => command.run(),
            Self::Upgrade(command) => command.run(),
            Self::Clock(command) => command.run(),
            Self::Log(command) => command.run(),
            Self::Token(command) => command.run(),
            Self::Node(command) => command.run(),
            Self::Drive(command) => command.run(),
        }
    }
}

/// The server that receives the request, and the form of the output.
#[derive(Debug, Args)]
pub struct CallArgs {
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
        let reply = self.ask(&request)?;
        output::print(&reply, self.json)?;
        Ok(reply)
    }

    fn ask<O: Operation>(&self, request: &O) -> anyhow::Result<O::Reply> {
        let meta = self.store.clone().resolve_running(self.scope)?.meta;
        let reply =
            process::single_thread()?.block_on(client::call(&meta, request, &output::progress))?;
        reply.with_context(|| {
            let others = running::metadata_dirs().into_iter();
            let others: String =
                others.map(|meta| format!("; one runs with --meta {}", meta.display())).collect();
            format!("no server is running here: {} has no control socket{others}", meta.display())
        })
    }
}
