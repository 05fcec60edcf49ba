//! `undercroft role`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use control::identities::providers::IssuerUrl;
use control::identities::roles::{CreateRole, ListRoles, RemoveRole, ShowRole, UpdateRole};
use control::identities::trust::TrustSpec;

use super::{NamedArgs, TenantArgs, pair};
use crate::operator::document;

/// `role`.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Creates a role, which trusted callers assume through STS to get temporary keys.
    Create {
        #[command(flatten)]
        settings: RoleArgs,
        /// Attaches a policy: readonly, readwrite, writeonly, admin, or one from `policy list`. Repeatable.
        #[arg(long = "policy", value_name = "POLICY")]
        policies: Vec<String>,
        /// Its permissions boundary: a policy that limits what its other policies allow.
        #[arg(long, value_name = "POLICY")]
        boundary: Option<String>,
        /// A tag, which conditions read as aws:PrincipalTag/KEY. Repeatable.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = pair)]
        tags: Vec<(String, String)>,
        #[command(flatten)]
        role: NamedArgs,
    },
    /// Replaces a role's trust policy, or changes the longest life of its sessions. Sessions that have begun go on.
    Update {
        #[command(flatten)]
        settings: RoleArgs,
        #[command(flatten)]
        role: NamedArgs,
    },
    /// Lists a tenant's roles.
    List(TenantArgs),
    /// Shows a role with its trust and its policies.
    Show(NamedArgs),
    /// Removes a role and ends its sessions. Refused while it has policies.
    Delete {
        /// Also detaches its policies and deletes its inline policies.
        #[arg(long, alias = "force")]
        forced: bool,
        #[command(flatten)]
        role: NamedArgs,
    },
}

/// The callers that may assume a role, and for how long.
#[derive(Debug, Args)]
pub struct RoleArgs {
    /// The trust policy: a JSON file, or - for standard input. The other --trust flags write one for you.
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// Trusts a user: its name, or the ARN of a user or role of any tenant. Repeatable.
    #[arg(long, value_name = "USER", conflicts_with = "trust")]
    trust_user: Vec<String>,
    /// Trusts those users and roles of a tenant whose own policies allow sts:AssumeRole. Repeatable.
    #[arg(long, value_name = "TENANT", conflicts_with = "trust")]
    trust_tenant: Vec<String>,
    /// Trusts the tokens of an OIDC provider from `provider list` that have a --trust-subject.
    #[arg(long, value_name = "URL", conflicts_with = "trust", requires = "trust_subject")]
    trust_provider: Option<String>,
    /// The claim `sub` of a trusted token; * and ? are wildcards. Repeatable.
    #[arg(long, value_name = "PATTERN", requires = "trust_provider")]
    trust_subject: Vec<String>,
    /// The longest life of a session, from 1h to 12h. A new role has 1h.
    #[arg(long, value_name = "TIME", value_parser = session_seconds)]
    max_session: Option<u32>,
}

impl RoleArgs {
    fn trust(self) -> anyhow::Result<TrustSpec> {
        Ok(TrustSpec {
            trust: self.trust.as_deref().map(document::read).transpose()?,
            trust_users: self.trust_user,
            trust_tenants: self.trust_tenant,
            trust_provider: self.trust_provider.map(IssuerUrl),
            trust_subjects: self.trust_subject,
        })
    }
}

fn session_seconds(text: &str) -> Result<u32, String> {
    let time = crate::values::time(text)?;
    let allowed = Duration::from_secs(3600)..=Duration::from_secs(12 * 3600);
    let seconds = u32::try_from(time.as_secs()).ok().filter(|_| allowed.contains(&time));
    seconds.ok_or_else(|| "give a time from 1h to 12h".to_owned())
}

impl RoleCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { settings, policies, boundary, tags, role } => {
                let (max_session_s, trust) = (settings.max_session, settings.trust()?);
                let tags = tags.into_iter().collect();
                role.run(|name, tenant| CreateRole {
                    name,
                    trust,
                    max_session_s,
                    policies,
                    boundary,
                    tags,
                    tenant,
                })
            }
            Self::Update { settings, role } => {
                let (max_session_s, trust) = (settings.max_session, settings.trust()?);
                role.run(|name, tenant| UpdateRole { name, trust, max_session_s, tenant })
            }
            Self::List(of) => of.run(|tenant| ListRoles { tenant }),
            Self::Show(role) => role.run(|name, tenant| ShowRole { name, tenant }),
            Self::Delete { forced, role } => {
                role.run(|name, tenant| RemoveRole { name, forced, tenant })
            }
        }
    }
}
