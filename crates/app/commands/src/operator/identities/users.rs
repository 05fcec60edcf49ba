//! `undercroft user`.

use std::path::PathBuf;

use clap::Subcommand;
use control::identities::users::{
    CreateUser, ListUsers, PasswordText, RemovePassword, RemoveUser, SetPassword, ShowUser,
};

use super::{NamedArgs, TenantArgs, pair};
use crate::operator::document;

/// `user`.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user.
    ///
    /// A user can do only what its policies allow. Give it an access key with `key create --user NAME`.
    Create {
        /// Attach readonly, readwrite, writeonly, admin or your own policy.
        #[arg(long = "policy", value_name = "POLICY")]
        policies: Vec<String>,
        /// Add the user to this group.
        #[arg(long = "group", value_name = "GROUP")]
        groups: Vec<String>,
        /// Permissions boundary: a policy that limits all its other policies.
        #[arg(long, value_name = "POLICY")]
        boundary: Option<String>,
        /// Add a tag, which policies read as aws:PrincipalTag/KEY.
        #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = pair)]
        tags: Vec<(String, String)>,
        #[command(flatten)]
        user: NamedArgs,
    },
    /// List a tenant's users.
    List(TenantArgs),
    /// Show a user's groups, policies and access keys.
    Show(NamedArgs),
    /// Set a user's password for the console.
    ///
    /// Without --file, makes up a password and prints it once. Logins with the old password end.
    Password {
        /// File whose first line is the password, or - for standard input.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Make the user choose another password at the next sign-in.
        #[arg(long)]
        temporary: bool,
        /// Remove the password.
        #[arg(long, conflicts_with_all = ["file", "temporary"])]
        remove: bool,
        #[command(flatten)]
        user: NamedArgs,
    },
    /// Delete a user.
    ///
    /// Fails while it has access keys, a password, policies or groups.
    Delete {
        /// Delete it even if it has access keys, a password, policies or groups.
        ///
        /// Also deletes its access keys and inline policies.
        #[arg(long)]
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
            Self::Password { remove: true, user, .. } => {
                user.run(|name, tenant| RemovePassword { name, tenant })
            }
            Self::Password { file, temporary, user, .. } => {
                let text = file.map(|file| document::read_as("password", &file)).transpose()?;
                let password = text.map(|text| PasswordText(text.lines().take(1).collect()));
                user.run(|name, tenant| SetPassword { name, password, temporary, tenant })
            }
            Self::Delete { forced, user } => {
                user.run(|name, tenant| RemoveUser { name, forced, tenant })
            }
        }
    }
}
