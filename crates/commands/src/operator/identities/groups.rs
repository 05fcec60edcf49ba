//! `undercroft group`.

use clap::{Args, Subcommand};
use control::identities::groups::{
    AddMember, CreateGroup, ListGroups, RemoveGroup, RemoveMember, ShowGroup,
};

use super::{NamedArgs, TenantArgs};

/// `group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Creates a group. Its members get its policies.
    Create {
        /// Attaches a policy: readonly, readwrite, writeonly, admin, or one from `policy list`. Repeatable.
        #[arg(long = "policy", value_name = "POLICY")]
        policies: Vec<String>,
        #[command(flatten)]
        group: NamedArgs,
    },
    /// Lists a tenant's groups.
    List(TenantArgs),
    /// Shows a group with its members and policies.
    Show(NamedArgs),
    /// Removes a group. Refused while it has members or policies.
    Delete {
        /// Also takes its members out, and deletes its inline policies.
        #[arg(long, alias = "force")]
        forced: bool,
        #[command(flatten)]
        group: NamedArgs,
    },
    /// Adds a user to a group.
    Add(MemberArgs),
    /// Takes a user out of a group.
    Remove(MemberArgs),
}

/// A group and a user.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// The group's name.
    group: String,
    /// The user's name.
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
            Self::Remove(MemberArgs { group: name, user, of }) => {
                of.run(|tenant| RemoveMember { name, user, tenant })
            }
        }
    }
}
