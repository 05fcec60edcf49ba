//! `undercroft user`.

use clap::Subcommand;
use control::identities::users::{CreateUser, ListUsers, RemoveUser, ShowUser};

use super::{NamedArgs, TenantArgs, pair};

/// `user`.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Creates a user. It may do only what policies allow it. `key create --user NAME` gives it an access key.
    Create {
        /// Attaches a policy: readonly, readwrite, writeonly, admin, or one from `policy list`. Repeatable.
        #[arg(long = "policy", value_name = "POLICY")]
        policies: Vec<String>,
        /// Adds it to a group. Repeatable.
        #[arg(long = "group", value_name = "GROUP")]
        groups: Vec<String>,
        /// Its permissions boundary: a policy that limits what its other policies allow.
        #[arg(long, value_name = "POLICY")]
        boundary: Option<String>,
        /// A tag, which conditions read as aws:PrincipalTag/KEY. Repeatable.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = pair)]
        tags: Vec<(String, String)>,
        #[command(flatten)]
        user: NamedArgs,
    },
    /// Lists a tenant's users.
    List(TenantArgs),
    /// Shows a user with its groups, policies and access keys.
    Show(NamedArgs),
    /// Removes a user. Refused while it has access keys, policies or groups.
    Delete {
        /// Also deletes its access keys and inline policies, and takes it out of its groups.
        #[arg(long, alias = "force")]
        forced: bool,
        #[command(flatten)]
        user: NamedArgs,
    },
}

impl UserCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { policies, groups, boundary, tags, user } => {
                let tags = tags.into_iter().collect();
                user.run(|name, tenant| CreateUser {
                    name,
                    policies,
                    groups,
                    boundary,
                    tags,
                    tenant,
                })
            }
            Self::List(of) => of.run(|tenant| ListUsers { tenant }),
            Self::Show(user) => user.run(|name, tenant| ShowUser { name, tenant }),
            Self::Delete { forced, user } => {
                user.run(|name, tenant| RemoveUser { name, forced, tenant })
            }
        }
    }
}
