//! `undercroft tenant` and `undercroft key`.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand};
use control::encryption::{exposed, rewrite, rotations};
use control::{identities::keys, tenants};

use super::keyring::{SaveArgs, UnlockArgs};
use super::shares::SharesCommand;
use super::{CallArgs, document};

const ROOT_NOTICE: &str = "Notice: this is a key of the tenant's root, which may do everything in the tenant. Prefer the key of a user: \
    `undercroft user create NAME --policy readwrite`, then `undercroft key create --user NAME`. With --root this notice is not shown.";

const NO_KEYS: &str = "No keys were made with `undercroft key create`. The first root key is not listed: it is in \
    credentials.json in the metadata directory (with `dev`, in --dir), unless the server got it from --credentials or \
    UNDERCROFT_ACCESS_KEY_ID.";
const SAVE_AGAIN: &str = "\nThe keyring has new keys, which your copy lacks. Save it again now: `undercroft key save FILE`. \
    With shares, the rotation waits for that. Without them, your copy stops opening the data within seconds.";
const OLD_OBJECTS: &str = "Existing objects keep their data keys until you run `undercroft key rewrite`. \
    `undercroft key exposed` lists the secrets that you must replace yourself.";
const REWRITE_INCOMPLETE: &str = "Warning: some objects still have their former keys. The server's log names the failed \
    versions. Mend or delete them, let the open uploads end, and run `undercroft key rewrite` again.";

/// `tenant`.
#[derive(Debug, Subcommand)]
pub enum TenantCommand {
    /// List tenants.
    List(CallArgs),
    /// Create a tenant.
    Create {
        /// Tenant name or account id.
        tenant: String,
        /// Unique email address that identifies the tenant in ACLs.
        #[arg(long, value_name = "ADDRESS")]
        email: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Show a tenant's settings.
    Show {
        /// Tenant name or account id.
        tenant: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Change a tenant's settings.
    Set {
        /// Tenant name or account id.
        tenant: String,
        #[command(flatten)]
        settings: SettingArgs,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Delete a tenant.
    ///
    /// Fails while it has buckets, tables, backups of tables, identities or access keys. Its queues, event targets,
    /// functions and named keys go with it. First remove its account id from other tenants'
    /// policies and ACLs: a new tenant with that id would inherit their grants.
    Delete {
        /// Tenant name or account id.
        tenant: String,
        #[command(flatten)]
        call: CallArgs,
    },
}

/// The settings of a tenant.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct SettingArgs {
    /// Allow ACLs such as public-read on new buckets.
    ///
    /// With on, new buckets also have no public access block. Existing buckets do not change.
    #[arg(long, value_name = "on|off", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    acls: Option<bool>,
    /// JSON policy that limits the whole tenant, or - for standard input.
    ///
    /// It limits every caller of the tenant, including root, and all access to its resources. It grants nothing.
    #[arg(long, value_name = "FILE")]
    limit: Option<PathBuf>,
    /// Remove the policy that --limit set.
    #[arg(long, conflicts_with = "limit")]
    no_limit: bool,
    /// Unique email address that identifies the tenant in ACLs.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// Remove the email address; existing grants remain.
    #[arg(long, conflicts_with = "email")]
    no_email: bool,
}

/// `key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create an access key.
    ///
    /// Prints its secret and a bearer token only once. Without --user, the key belongs to the tenant's root.
    Create {
        /// User that owns the key; its policies apply.
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        /// Give the key full access to its tenant, and create the tenant if needed.
        #[arg(long, conflicts_with = "user")]
        root: bool,
        /// Tenant name or account id. [default: the root tenant]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        /// One word that describes the key's purpose.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        /// Give the key this id, as for an application that has a key already.
        #[arg(long, value_name = "ID", requires = "secret_file")]
        id: Option<String>,
        /// File with the secret of --id; - reads standard input.
        #[arg(long, value_name = "FILE", requires = "id")]
        secret_file: Option<std::path::PathBuf>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// List access keys and their last use.
    ///
    /// Omits the keys in the --credentials file.
    List {
        /// List only this tenant's keys.
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Disable an access key and its sessions.
    ///
    /// Takes effect with the next request.
    Disable {
        /// Access key id from `key list`.
        id: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Enable a disabled access key.
    Enable {
        /// Access key id from `key list`.
        id: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Delete an access key permanently.
    Delete {
        /// Access key id from `key list`.
        id: String,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Rotate encryption keys.
    ///
    /// The server keeps serving, and re-encrypts tables and secrets in the background. Access keys do not change. See
    /// docs/operate/keys.md.
    Rotate {
        #[command(flatten)]
        scope: ScopeArgs,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Show the progress of key rotations.
    Rotations(CallArgs),
    /// List the secrets to replace after a theft.
    Exposed(CallArgs),
    /// Re-encrypt old objects after `key rotate --all`.
    ///
    /// The server reads and writes every version from before that rotation, in the background. ETags, version ids, dates and
    /// locks stay. See docs/operate/jobs.md.
    Rewrite {
        /// Show the progress, and start nothing.
        #[arg(long)]
        status: bool,
        #[command(flatten)]
        call: CallArgs,
    },
    /// Save a verified copy of the keyring.
    ///
    /// Without the keyring you cannot read any data. The health report warns when the copy is stale.
    Save(SaveArgs),
    /// Keep the keyring on the drives only as shares.
    ///
    /// Any two machines then open it, or two drives of a single server. See docs/operate/shares.md.
    #[command(subcommand)]
    Shares(SharesCommand),
    /// Unlock a machine with your saved keyring.
    ///
    /// Use it when too few holders of shares are left. The keyring stays in memory.
    Unlock(UnlockArgs),
}

/// The keys to rotate.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ScopeArgs {
    /// Rotate the table keys of this tenant (name or account id).
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Rotate the table keys of all tenants.
    #[arg(long)]
    all_tenants: bool,
    /// Rotate the keyring and all tenants' keys; then run `key save` at once.
    ///
    /// Your saved copy lacks the new keys. Keep it for as long as you keep older backups.
    #[arg(long)]
    keyring: bool,
    /// After a theft: rotate the keyring, give buckets and queues new keys, and end all sessions.
    ///
    /// Ban a stolen machine first, or it gets the new keys too. Then run `key save` at once.
    #[arg(long)]
    all: bool,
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
            Self::Create {
                id: Some(id),
                secret_file: Some(file),
                user,
                root,
                tenant,
                label,
                call,
            } => {
                anyhow::ensure!(
                    user.is_some() || root,
                    "say whose key it is: --user NAME, or --root"
                );
                let secret = document::read(&file)?.trim_end_matches(['\r', '\n']).to_owned();
                call.run(keys::ImportKey {
                    id,
                    secret: control::SecretUrl(secret),
                    user,
                    tenant,
                    label,
                })
            }
            Self::Create { user: Some(user), tenant, label, call, .. } => {
                call.run(keys::CreateUserKey { user, tenant, label })
            }
            Self::Create { user: None, root, tenant, label, call, .. } => {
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
            Self::Disable { id, call } => {
                call.run_for_reply(keys::DisableKey { id }).map(print_warnings)
            }
            Self::Enable { id, call } => call.run(keys::EnableKey { id }),
            Self::Delete { id, call } => {
                call.run_for_reply(keys::RemoveKey { id }).map(print_warnings)
            }
            Self::Rotate { scope, call } => rotate(scope, call),
            Self::Rewrite { status: false, call } => call.run(rewrite::StartRewrite),
            Self::Rewrite { status: true, call } => show_rewrite(call),
            Self::Rotations(call) => {
                if call.run_for_reply(rotations::ListRotations)?.is_empty() {
                    eprintln!("No rotation is in progress.");
                }
                Ok(())
            }
            Self::Exposed(call) => call.run(exposed::ListExposed),
            Self::Shares(command) => command.run(),
            Self::Unlock(args) => args.run(),
            Self::Save(args) => args.run(),
        }
    }
}

fn rotate(scope: ScopeArgs, call: CallArgs) -> anyhow::Result<()> {
    let ScopeArgs { tenant, all_tenants, keyring, all } = scope;
    call.run(rotations::Rotate { tenant, all_tenants, keyring, all })?;
    if keyring || all {
        eprintln!("{SAVE_AGAIN}");
    }
    if all {
        eprintln!("{OLD_OBJECTS}");
    }
    Ok(())
}

fn show_rewrite(call: CallArgs) -> anyhow::Result<()> {
    let status = call.run_for_reply(rewrite::GetRewrite)?;
    if status.ended_at_ms.is_some() && status.failed + status.open_uploads > 0 {
        eprintln!("{REWRITE_INCOMPLETE}");
    }
    Ok(())
}

fn print_warnings(keys: Vec<keys::KeyInfo>) {
    for warning in keys.into_iter().filter_map(|key| key.warning) {
        eprintln!("Warning: {warning}.");
    }
}
