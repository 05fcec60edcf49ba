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
    /// Create a role.
    ///
    /// Trusted callers assume it through STS to get temporary keys. See docs/access/sts.md.
    Create {
        #[command(flatten)]
        settings: RoleArgs,
        /// Attach readonly, readwrite, writeonly, admin or your own policy.
        #[arg(long = "policy", value_name = "POLICY")]
        policies: Vec<String>,
        /// Permissions boundary: a policy that limits all its other policies.
        #[arg(long, value_name = "POLICY")]
        boundary: Option<String>,
        /// Add a tag, which policies read as aws:PrincipalTag/KEY.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = pair)]
        tags: Vec<(String, String)>,
        #[command(flatten)]
        role: NamedArgs,
    },
    /// Change a role's trust policy or session limit.
    ///
    /// Existing sessions continue.
    Update {
        #[command(flatten)]
        settings: RoleArgs,
        #[command(flatten)]
        role: NamedArgs,
    },
    /// List a tenant's roles.
    List(TenantArgs),
    /// Show a role's trust policy and permissions.
    Show(NamedArgs),
    /// Delete a role and end its sessions.
    ///
    /// Fails while it has policies.
    Delete {
        /// Delete it even if it has policies.
        ///
        /// Also deletes its inline policies.
        #[arg(long)]
        forced: bool,
        #[command(flatten)]
        role: NamedArgs,
    },
}

/// The callers that may assume a role, and for how long.
#[derive(Debug, Args)]
pub struct RoleArgs {
    /// JSON file with the trust policy, or - for standard input.
    ///
    /// The other --trust options write a policy for you.
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// Trust this user, by name or ARN.
    ///
    /// The ARN may name a user or role of any tenant.
    #[arg(long, value_name = "USER", conflicts_with = "trust")]
    trust_user: Vec<String>,
    /// Trust this tenant's users and roles.
    ///
    /// Their own policies must allow sts:AssumeRole.
    #[arg(long, value_name = "TENANT", conflicts_with = "trust")]
    trust_tenant: Vec<String>,
    /// Trust this OIDC provider's tokens that match --trust-subject.
    #[arg(long, value_name = "URL", conflicts_with = "trust", requires = "trust_subject")]
    trust_provider: Option<String>,
    /// Pattern for the `sub` claim; * and ? are wildcards.
    #[arg(long, value_name = "PATTERN", requires = "trust_provider")]
    trust_subject: Vec<String>,
    /// Maximum session length, 1h to 12h. [default: 1h for a new role]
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
