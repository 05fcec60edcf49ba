//! `undercroft tenant` and `undercroft key`.

use clap::{Args, Subcommand};
use control::{keys, rotations, tenants};

use super::CallArgs;

/// `tenant`.
#[derive(Debug, Subcommand)]
pub enum TenantCommand {
    /// Lists tenants: accounts that have buckets and tables of their own.
    List(CallArgs),
    /// Makes a tenant.
    Create {
        /// Its name, or the number of its account.
        tenant: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Removes a tenant. Refused while it has buckets, tables or access keys.
    Delete {
        /// By its name or its number.
        tenant: String,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// `key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Makes an access key, and prints its secret and a bearer token: now or never. Makes the tenant if there is none.
    Create {
        /// The tenant that it acts for, by its name or the number of its account.
        #[arg(long, value_name = "TENANT")]
        tenant: String,
        /// What it is for, in a word.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lists the access keys that were made with `key create`. Those of a file of keys are not among them.
    List {
        /// Only those of this tenant.
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lets an access key be used no more, until it is enabled. It holds within a second on every machine, and within
    /// 30 seconds on one that is cut off from news.
    Disable {
        /// Its id, as listed.
        id: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lets an access key be used again.
    Enable {
        /// Its id, as listed.
        id: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Removes an access key permanently.
    Delete {
        /// Its id, as listed.
        id: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Replaces the keys that tables and secrets are sealed under, while everything goes on: what is there is resealed in the background.
    /// Access keys stay as they are.
    Rotate {
        #[command(flatten)]
        scope: ScopeArgs,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lists the keys that are being replaced, and how far that is.
    Rotations(CallArgs),
}

/// The keys to rotate.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ScopeArgs {
    /// Those of this tenant's tables, by its name or the number of its account.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Those of all tenants' tables.
    #[arg(long)]
    all_tenants: bool,
    /// Those in keyring.json, and with them those of all tenants. Your copy of the file stops opening objects and tables: copy the file again
    /// at once, and keep the former copy for as long as you keep backups from before.
    #[arg(long)]
    keyring: bool,
}

impl TenantCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(call) => call.run(tenants::ListTenants),
            Self::Create { tenant, call } => call.run(tenants::CreateTenant { tenant }),
            Self::Delete { tenant, call } => call.run(tenants::RemoveTenant { tenant }),
        }
    }
}

impl KeyCommand {
    /// Sends the request to the running server and prints its reply.
    ///
    /// # Errors
    /// When the server refuses, or none is running.
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { tenant, label, call } => call.run(keys::CreateKey { tenant, label }),
            Self::List { tenant, call } => call.run(keys::ListKeys { tenant }),
            Self::Disable { id, call } => call.run(keys::DisableKey { id }),
            Self::Enable { id, call } => call.run(keys::EnableKey { id }),
            Self::Delete { id, call } => call.run(keys::RemoveKey { id }),
            Self::Rotate { scope: ScopeArgs { tenant, all_tenants, keyring }, call } => {
                call.run(rotations::Rotate { tenant, all_tenants, keyring })
            }
            Self::Rotations(call) => call.run(rotations::ListRotations),
        }
    }
}
