//! `undercroft tenant` and `undercroft key`.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand};
use control::{keys, rotations, tenants};

use super::keyring::SaveArgs;
use super::{CallArgs, document};

const ROOT_NOTICE: &str = "Notice: this is a key of the tenant's root, which may do everything in the tenant. Prefer the key of a user: \
    `undercroft user create NAME --policy readwrite`, then `undercroft key create --user NAME`. With --root this notice is not shown.";

const NO_KEYS: &str = "No keys were made with `undercroft key create`. The first root key is not listed: it is in \
    credentials.json in the metadata directory (with `dev`, in --dir), unless the server got it from --credentials or \
    UNDERCROFT_ACCESS_KEY_ID.";
const SAVE_AGAIN: &str = "\nThe keyring has new keys, and your copy of it stops opening the data within seconds. Save it \
    again now: `undercroft key save FILE`.";

/// `tenant`.
#[derive(Debug, Subcommand)]
pub enum TenantCommand {
    /// Lists tenants: accounts that have buckets and tables of their own.
    List(CallArgs),
    /// Makes a tenant.
    Create {
        /// Its name, or the number of its account.
        tenant: String,
        /// The e-mail address by which ACLs may name it. No other tenant may have it.
        #[arg(long, value_name = "ADDRESS")]
        email: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Shows a tenant with its settings.
    Show {
        /// By its name or its number.
        tenant: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Changes the settings of a tenant.
    Set {
        /// By its name or its number.
        tenant: String,
        #[command(flatten)]
        settings: SettingArgs,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Removes a tenant. Refused while it has buckets, tables, identities or access keys.
    ///
    /// Policies and ACLs of other tenants keep its number, and a new tenant with that number inherits their grants. Remove those first.
    Delete {
        /// By its name or its number.
        tenant: String,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// The settings of a tenant.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct SettingArgs {
    /// With on, its new buckets take ACLs such as public-read and have no public access block. Existing buckets stay as they are.
    #[arg(long, value_name = "on|off", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    acls: Option<bool>,
    /// A policy that limits every caller of the tenant, root included, and every access to its resources: a JSON file, or - for
    /// standard input. It grants nothing.
    #[arg(long, value_name = "FILE")]
    limit: Option<PathBuf>,
    /// Removes the limit.
    #[arg(long, conflicts_with = "limit")]
    no_limit: bool,
    /// The e-mail address by which ACLs may name it. No other tenant may have it.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Removes the e-mail address. Existing grants stay.
    #[arg(long, conflicts_with = "email")]
    no_email: bool,
}

/// `key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Makes an access key, and prints its secret and a bearer token: now or never. Without --user it is a key of the tenant's root.
    Create {
        /// The user whose policies say what the key may do.
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        /// Makes a key that may do everything in its tenant, and the tenant if there is none.
        #[arg(long, conflicts_with = "user")]
        root: bool,
        /// The tenant that it acts for, by its name or the number of its account. [default: the root account]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        /// What it is for, in a word.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Lists the access keys with their users and last uses. Those of a file of keys are not among them.
    List {
        /// Only those of this tenant.
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Refuses an access key and its sessions from the next request on, until it is enabled.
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
    /// Writes a verified copy of the keyring, without which no data can be read. Health reports when the copy is stale.
    Save(SaveArgs),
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
    /// Those in keyring.json, and with them those of all tenants. Your copy of the file stops opening objects and tables: run `key save`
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
            Self::Create { tenant, email, call } => {
                call.run(tenants::CreateTenant { tenant, email })
            }
            Self::Show { tenant, call } => call.run(tenants::ShowTenant { tenant }),
            Self::Set {
                tenant,
                settings: SettingArgs { acls: uses_acls, limit, no_limit, email, no_email },
                call,
            } => {
                let limit = limit.as_deref().map(document::read).transpose()?;
                call.run(tenants::SetTenant { tenant, uses_acls, limit, no_limit, email, no_email })
            }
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
            Self::Create { user: Some(user), tenant, label, call, .. } => {
                call.run(keys::CreateUserKey { user, tenant, label })
            }
            Self::Create { user: None, root, tenant, label, call } => {
                call.run(keys::CreateKey { tenant, label })?;
                if !root {
                    eprintln!("{ROOT_NOTICE}");
                }
                Ok(())
            }
            Self::List { tenant, call } => {
                if call.run_for_reply(keys::ListKeys { tenant })?.is_empty() {
                    eprintln!("{NO_KEYS}");
                }
                Ok(())
            }
            Self::Disable { id, call } => call.run(keys::DisableKey { id }),
            Self::Enable { id, call } => call.run(keys::EnableKey { id }),
            Self::Delete { id, call } => call.run(keys::RemoveKey { id }),
            Self::Rotate { scope: ScopeArgs { tenant, all_tenants, keyring }, call } => {
                call.run(rotations::Rotate { tenant, all_tenants, keyring })?;
                if keyring {
                    eprintln!("{SAVE_AGAIN}");
                }
                Ok(())
            }
            Self::Rotations(call) => {
                if call.run_for_reply(rotations::ListRotations)?.is_empty() {
                    eprintln!("No rotation is in progress.");
                }
                Ok(())
            }
            Self::Save(args) => args.run(),
        }
    }
}
