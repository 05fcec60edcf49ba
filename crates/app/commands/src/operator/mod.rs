//! The operators' commands. Each but `join` builds a request of `control`, sends it to the running server and prints the reply.

mod access;
mod authority;
mod cluster;
mod costs;
mod document;
mod encryption;
mod events;
mod functions;
mod identities;
mod jobs;
mod join;
mod keyring;
mod kms;
mod logs;
mod losses;
mod one_address;
mod quotas;
pub(crate) mod remote_keys;
pub(crate) mod replicate;
mod reports;
mod setup;
mod shares;
mod site;
mod snapshots;
mod status;
mod tables;
mod tenants;
mod theft;
mod trace;
mod usage;

pub use cluster::StatusArgs;
pub use join::{JoinArgs, join};
pub use setup::{ApplyArgs, ExportArgs};

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use control::{Operation, transport::client};
use host::node::{CERTIFICATE_ADVICE, certificate_fault_at_rest};
use runtime::disk::RealDisk;
use runtime::{Clock as _, RealClock};

use self::cluster::{
    ClassCommand, ClockCommand, DriveCommand, NodeCommand, TokenCommand, UpgradeCommand,
};
use self::costs::{CostsArgs, PriceCommand};
use self::encryption::EncryptionCommand;
use self::identities::{
    GroupCommand, NamedOperatorCommand, PolicyCommand, ProviderCommand, RoleCommand, UserCommand,
};
use self::jobs::JobCommand;
use self::kms::KmsCommand;
use self::logs::LogCommand;
use self::quotas::QuotaCommand;
use self::reports::ReportCommand;
use self::tenants::{KeyCommand, TenantCommand};
use crate::output::{self, Render};
use crate::store::{RequestScope, StoreArgs};
use crate::{process, running};

/// The commands that send one request to a running server.
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Manage the tokens that let machines join.
    #[command(subcommand)]
    Token(TokenCommand),
    /// List, drain and remove machines.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Show or replace the certificate authority of the machines.
    #[command(subcommand)]
    Ca(authority::AuthorityCommand),
    /// Add, replace, drain and remove drives.
    #[command(subcommand)]
    Drive(DriveCommand),
    /// Manage tenants, which own buckets and tables.
    #[command(subcommand)]
    Tenant(TenantCommand),
    /// Show which buckets, tables and tenants use space and requests.
    Usage(self::usage::UsageArgs),
    /// Limit the size of buckets and tenants, and tenants' rates.
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Show the costs of a month, and their forecast.
    Costs(CostsArgs),
    /// Manage the prices from which costs are computed.
    #[command(subcommand)]
    Price(PriceCommand),
    /// Analyse reads: hot objects, idle prefixes and savings.
    ///
    /// For permissions, see `user` and `policy`.
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Manage users.
    #[command(subcommand)]
    User(UserCommand),
    /// Manage groups and their members.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Manage roles for temporary credentials.
    #[command(subcommand)]
    Role(RoleCommand),
    /// Manage policies and explain their decisions.
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Manage OIDC identity providers.
    #[command(subcommand)]
    Provider(ProviderCommand),
    /// Choose who sees the console's Cluster section.
    #[command(subcommand)]
    Operator(NamedOperatorCommand),
    /// Manage clients' access keys, and the keyring that encrypts data.
    ///
    /// An access key lets a client sign requests. The keyring encrypts all stored data; `save`, `shares`, `unlock`,
    /// `rotate` and `rotations` concern it.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Manage SSE-KMS encryption keys.
    #[command(subcommand)]
    Kms(KmsCommand),
    /// Turn the default encryption of objects on or off.
    #[command(subcommand)]
    Encryption(EncryptionCommand),
    /// Manage storage classes and their erasure coding.
    #[command(subcommand)]
    Class(ClassCommand),
    /// Send usage and costs to a bucket, PostgreSQL or a webhook.
    #[command(subcommand)]
    Report(ReportCommand),
    /// Manage the targets of bucket events.
    #[command(subcommand)]
    Event(events::EventCommand),
    /// Copy buckets to another site, and verify the copies.
    #[command(subcommand)]
    Replicate(replicate::ReplicateCommand),
    /// Keep a standby of the whole cluster, and fail over to it.
    #[command(subcommand)]
    Site(site::SiteCommand),
    /// Take snapshots of buckets, and fork them.
    #[command(subcommand)]
    Snapshot(snapshots::SnapshotCommand),
    /// Manage the functions through which objects can be read.
    #[command(subcommand)]
    Function(functions::FunctionCommand),
    /// Watch, cancel and continue long background work.
    #[command(subcommand)]
    Job(JobCommand),
    /// Finish an upgrade to a new release.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Check or confirm this machine's clock.
    #[command(subcommand)]
    Clock(ClockCommand),
    /// Change the log level of a running server.
    #[command(subcommand)]
    Log(LogCommand),
    /// Show the cluster's requests as they end.
    ///
    /// Prints one line for each request until you press Ctrl-C; with --json, one JSON object a line. It shows no
    /// headers, queries or bodies. See docs/operate/observability.md.
    Trace(trace::TraceArgs),
    /// Choose whether the S3 address serves DynamoDB too.
    #[command(subcommand)]
    OneAddress(one_address::OneAddressCommand),
}

impl OperatorCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Tenant(command) => command.run(),
            Self::Usage(command) => command.run(),
            Self::Quota(command) => command.run(),
            Self::Costs(command) => command.run(),
            Self::Price(command) => command.run(),
            Self::Access(command) => command.run(),
            Self::User(command) => command.run(),
            Self::Group(command) => command.run(),
            Self::Role(command) => command.run(),
            Self::Policy(command) => command.run(),
            Self::Provider(command) => command.run(),
            Self::Operator(command) => command.run(),
            Self::Key(command) => command.run(),
            Self::Kms(command) => command.run(),
            Self::Encryption(command) => command.run(),
            Self::Class(command) => command.run(),
            Self::Report(command) => command.run(),
            Self::Event(command) => command.run(),
            Self::Replicate(command) => command.run(),
            Self::Site(command) => command.run(),
            Self::Snapshot(command) => command.run(),
            Self::Function(command) => command.run(),
            Self::Job(command) => command.run(),
            Self::Upgrade(command) => command.run(),
            Self::Clock(command) => command.run(),
            Self::Log(command) => command.run(),
            Self::Trace(command) => command.run(),
            Self::OneAddress(command) => command.run(),
            Self::Token(command) => command.run(),
            Self::Node(command) => command.run(),
            Self::Ca(command) => command.run(),
            Self::Drive(command) => command.run(),
        }
    }
}

/// The server that receives the request, and the form of the output.
#[derive(Debug, Args)]
pub struct CallArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// Print JSON.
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
        Self::ask_at(&self.find_server()?, request)
    }

    /// The directory with the server's control socket.
    fn find_server(&self) -> anyhow::Result<PathBuf> {
        Ok(self.store.clone().resolve_running(self.scope)?.meta)
    }

    pub(crate) fn ask_at<O: Operation>(meta: &Path, request: &O) -> anyhow::Result<O::Reply> {
        let reply =
            process::single_thread()?.block_on(client::call(meta, request, &output::progress))?;
        reply.with_context(|| {
            let others = running::local_servers().into_iter();
            let others: String =
                others.map(|server| format!("; one runs with {}", server.store_flag())).collect();
            let fault = certificate_fault_at_rest(&RealDisk, meta, RealClock::new().now());
            let fault = fault.map(|fault| format!(". Also, {fault}; {CERTIFICATE_ADVICE}"));
            let fault = fault.unwrap_or_default();
            let meta = meta.display();
            format!(
                "no server answers here: {meta} has no control socket{others}. {}{fault}",
                running::STILL_STARTING
            )
        })
    }
}
