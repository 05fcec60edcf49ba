//! `undercroft group`.

use clap::{Args, Subcommand};
use control::identities::groups::{
    AddMember, CreateGroup, ListGroups, RemoveGroup, RemoveMember, ShowGroup,
};

use super::{NamedArgs, TenantArgs};

/// `group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Create a group.
    ///
    /// Its policies apply to all its members.
    Create {
        /// Attach readonly, readwrite, writeonly, admin or your own policy.
        #[arg(long = "policy", value_name = "POLICY")]
        policies: Vec<String>,
        #[command(flatten)]
        group: NamedArgs,
    },
    /// List a tenant's groups.
    List(TenantArgs),
    /// Show a group's members and policies.
    Show(NamedArgs),
    /// Delete a group.
    ///
    /// Fails while it has members or policies.
    Delete {
        /// Delete it even if it has members or policies.
        ///
        /// Also deletes its inline policies. The users remain.
        #[arg(long)]
        forced: bool,
        #[command(flatten)]
        group: NamedArgs,
    },
    /// Add a user to a group.
    Add(MemberArgs),
    /// Remove a user from a group; without USER, delete the group.
    Remove {
        /// Name of the group.
        group: String,
        /// Name of the user.
        user: Option<String>,
        /// Without USER, delete the group even if it has members or policies.
        #[arg(long, conflicts_with = "user")]
        forced: bool,
        #[command(flatten)]
        of: TenantArgs,
    },
}

/// A group and a user.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// Name of the group.
    group: String,
    /// Name of the user.
    user: String,
    #[command(flatten)]
    of: TenantArgs,
}

impl GroupCommand {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { policies, group } => {
                group.run(|name, tenant| CreateGroup { name, policies, tenant })
            }
            Self::List(of) => of.run(|tenant| ListGroups { tenant }),
            Self::Show(group) => group.run(|name, tenant| ShowGroup { name, tenant }),
            Self::Delete { forced, group } => {
                group.run(|name, tenant| RemoveGroup { name, forced, tenant })
            }
            Self::Add(MemberArgs { group: name, user, of }) => {
                of.run(|tenant| AddMember { name, user, tenant })
            }
            Self::Remove { group: name, user: None, forced, of } => {
                of.run(|tenant| RemoveGroup { name, forced, tenant })
            }
            Self::Remove { group: name, user: Some(user), of, .. } => {
                of.run(|tenant| RemoveMember { name, user, tenant })
            }
        }
    }
}
