//! Tenants and their access keys: `undercroft tenant`, `undercroft key`, and what a running server does when it is asked about them.

use std::process::ExitCode;

use anyhow::Context as _;
use api_admin::{Ask, Whose};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tenancy::access_keys::{AccessKeys, Listed};
use tenancy::account::{self, Account, Tenant, TenantError};
use types::AccessKeyId;

use super::command::{AskArgs, ask, run};
use super::desk::Desk;

/// `tenant`.
#[derive(Debug, Subcommand)]
pub(crate) enum TenantCommand {
    /// Lists tenants: accounts that have buckets and tables of their own.
    List(AskArgs),
    /// Makes a tenant.
    Create {
        /// Its name, or the number of its account.
        tenant: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Removes a tenant. Refused while it has buckets, tables or access keys.
    Delete {
        /// By its name or its number.
        tenant: String,
        #[command(flatten)]
        ask: AskArgs,
    },
}

/// `key`.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Makes an access key, and prints its secret and a bearer token: now or never. Makes the tenant if there is none.
    Create {
        /// The tenant that it acts for, by its name or the number of its account.
        #[arg(long, value_name = "TENANT")]
        tenant: String,
        /// What it is for, in a word.
        #[arg(long, value_name = "LABEL", default_value = "")]
        label: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Lists the access keys that were made with `key create`. Those of a file of keys are not among them.
    List {
        /// Only those of this tenant.
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Lets an access key be used no more, until it is enabled. It holds within a second on every machine, and within
    /// 30 seconds on one that is cut off from news.
    Disable {
        /// Its id, as listed.
        id: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Lets an access key be used again.
    Enable {
        /// Its id, as listed.
        id: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Removes an access key for ever.
    Delete {
        /// Its id, as listed.
        id: String,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Replaces the keys that tables and secrets are sealed under, while everything goes on: what is there is sealed anew in the background.
    /// Access keys stay as they are.
    Rotate {
        #[command(flatten)]
        whose: WhoseArgs,
        #[command(flatten)]
        ask: AskArgs,
    },
    /// Lists the keys that are being replaced, and how far that is.
    Rotations(AskArgs),
}

/// Whose keys are replaced.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct WhoseArgs {
    /// Those of this tenant's tables, by its name or the number of its account.
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Those of all tenants' tables.
    #[arg(long)]
    all_tenants: bool,
    /// Those in keyring.json, and with them those of all tenants. Copy the file anew when `key rotations` lists nothing any more, and keep the former
    /// copy for as long as you keep backups from before.
    #[arg(long)]
    keyring: bool,
}

impl WhoseArgs {
    fn whose(self) -> Whose {
        match self.tenant {
            Some(tenant) => Whose::Tenant(tenant),
            None if self.keyring => Whose::Keyring,
            None => Whose::AllTenants,
        }
    }
}

impl TenantCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (ask, question) = match self {
            Self::List(ask) => (ask, Ask::Tenants),
            Self::Create { tenant, ask } => (ask, Ask::CreateTenant { tenant }),
            Self::Delete { tenant, ask } => (ask, Ask::RemoveTenant { tenant }),
        };
        run(ask, question, &["tenant", "name", "created_at_ms"])
    }
}

impl KeyCommand {
    /// Asks the server.
    ///
    /// # Errors
    /// What it says, or that there is none.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let (args, question) = match self {
            Self::Create { tenant, label, ask: args } => {
                let json = args.json;
                let made = ask(args, Ask::CreateKey { tenant, label })?;
                crate::meta::show(json, &made, || shown(&made))?;
                return Ok(ExitCode::SUCCESS);
            }
            Self::List { tenant, ask } => (ask, Ask::Keys { tenant }),
            Self::Disable { id, ask } => (ask, Ask::SwitchKey { id, is_disabled: true }),
            Self::Enable { id, ask } => (ask, Ask::SwitchKey { id, is_disabled: false }),
            Self::Delete { id, ask } => (ask, Ask::RemoveKey { id }),
            Self::Rotate { whose, ask } => (ask, Ask::Rotate { whose: whose.whose() }),
            Self::Rotations(ask) => (ask, Ask::Rotations),
        };
        let columns =
            ["id", "tenant", "label", "is_disabled", "of", "state", "began_at_ms", "created_at_ms"];
        run(args, question, &columns)
    }
}

/// A new key, for a person.
fn shown(made: &Value) -> String {
    let text = |name: &str| made[name].as_str().unwrap_or_default().to_owned();
    format!(
        "Tenant:             {}\nAccess key:         {}\nSecret access key:  {}\nBearer token:       {}\n\nKeep them now: nobody can tell them again.\n",
        text("tenant"),
        text("access_key_id"),
        text("secret_access_key"),
        text("bearer_token"),
    )
}

impl Desk {
    /// Answers what is asked of tenants and their keys.
    ///
    /// # Errors
    /// Why not, for people.
    pub(super) async fn of_tenants(&self, ask: Ask) -> anyhow::Result<Value> {
        let (kv, keys) = (&*self.kv, &self.custodian.access_keys);
        match ask {
            Ask::Tenants => Ok(account::list(kv).await?.iter().map(tenant).collect()),
            Ask::ShowTenant { tenant: called } => {
                Ok(tenant(&account::called(kv, &called.parse()?).await?))
            }
            Ask::CreateTenant { tenant: called } => {
                let made =
                    account::create(kv, &self.runtime, &self.writer, &called.parse()?).await?;
                Ok(tenant(&made))
            }
            Ask::RemoveTenant { tenant: called } => {
                let called: Tenant = called.parse()?;
                let removed = account::called(kv, &called).await?;
                account::delete(kv, &self.writer, &called, |id| keys.has_any(id)).await?;
                Ok(tenant(&removed))
            }
            Ask::Keys { tenant } => {
                let of = match tenant {
                    Some(tenant) => Some(account::called(kv, &tenant.parse()?).await?.id),
                    None => None,
                };
                Ok(keys.list(of).await?.iter().map(key).collect())
            }
            Ask::CreateKey { tenant, label } => self.create_key(&tenant.parse()?, &label).await,
            Ask::SwitchKey { id, is_disabled } => {
                let id = AccessKeyId::new(&id).context("this is no id of an access key")?;
                keys.set_disabled(&id, is_disabled).await?;
                one_of(keys, &id).await
            }
            Ask::RemoveKey { id } => {
                let id = AccessKeyId::new(&id).context("this is no id of an access key")?;
                let removed = one_of(keys, &id).await?;
                keys.delete(&id).await?;
                Ok(removed)
            }
            _ => anyhow::bail!("this is no question about tenants"),
        }
    }

    /// Begins to replace keys, and lists what is being replaced then.
    ///
    /// # Errors
    /// Why not, for people.
    pub(super) async fn rotate(&self, whose: Whose) -> anyhow::Result<Value> {
        let keychain = &self.custodian.keychain;
        match whose {
            Whose::Tenant(tenant) => {
                let account = account::called(&*self.kv, &tenant.parse()?).await?;
                keychain.rotate(account.id).await?;
            }
            Whose::AllTenants => keychain.rotate_all().await?,
            Whose::Keyring => self.custodian.renew().await?,
        }
        self.custodian.rotations().await
    }

    async fn create_key(&self, tenant: &Tenant, label: &str) -> anyhow::Result<Value> {
        let kv = &*self.kv;
        let account = match account::called(kv, tenant).await {
            Err(TenantError::Unknown(_)) => {
                account::create(kv, &self.runtime, &self.writer, tenant).await
            }
            known => known,
        }?;
        let made = self.custodian.access_keys.create(account.id, label).await?;
        let called = match &account.name {
            Some(name) => format!("{name} ({})", account.id),
            None => account.id.to_string(),
        };
        Ok(json!({
            "tenant": called,
            "access_key_id": made.key.id.as_str(),
            "secret_access_key": made.key.secret.expose(),
            "bearer_token": made.token.expose(),
        }))
    }
}

/// A key, as a list with it alone.
async fn one_of(keys: &AccessKeys, id: &AccessKeyId) -> anyhow::Result<Value> {
    let all = keys.list(None).await?;
    Ok(all.iter().filter(|listed| listed.id == *id).map(key).collect())
}

fn tenant(account: &Account) -> Value {
    json!({
        "tenant": account.id,
        "name": account.name,
        "created_at_ms": account.created_at_ms,
    })
}

fn key(listed: &Listed) -> Value {
    json!({
        "id": listed.id.as_str(),
        "tenant": listed.account,
        "label": listed.label,
        "is_disabled": listed.is_disabled,
        "created_at_ms": listed.created_at,
    })
}
